//! Writes one section of a snapshot. It is the only writer of history blocks, for parts and backups.

use std::fs::File;
use std::io::{self, Write};

use md5::{Digest, Md5};
use prost::encoding::{encode_varint, encoded_len_varint};

use super::block::{self, BlockHeader, CompressedBlock};
use super::block_cipher::BlockCipher;
use super::parts::{BlockSource, StoredPart, short_digest};
use super::{
    BLOCK_BYTES, ENCRYPTED_VERSION, END_MAGIC, MAGIC, MAX_ROW_BYTES, SectionId, Throttle, VERSION,
};
use crate::encryption::{FileCipher, Keys};
use crate::proto::{self, encode_exact};
use crate::store::HistoryEntry;
use crate::store::id_map::IdMap;
use crate::store::state::HistoryIndex;

/// A fast zstd level, because the writer may share two cores with the entire server. On text, the
/// negative levels save at most a quarter of the time, and write up to half as much again.
const ZSTD_LEVEL: i32 = 1;
/// Size below which a block of history entries is not copied but merged with others, so that small
/// blocks, which compress badly, do not accumulate.
const MIN_COPIED_BYTES: usize = BLOCK_BYTES / 2;
/// Bytes written to a file between fsyncs.
const SYNC_BYTES: usize = 1024 * 1024;

/// The destination of a section's bytes.
pub(super) enum SectionSink<'a> {
    /// A file, which is synced after each MiB. Its owner syncs the rest.
    File(&'a File),
    /// A destination that is not on a disk.
    Stream(&'a mut dyn Write),
}

impl SectionSink<'_> {
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::File(file) => file.write_all(bytes),
            Self::Stream(stream) => stream.write_all(bytes),
        }
    }
}

/// The summary of a complete section.
pub(super) struct WrittenSection {
    pub(super) id: SectionId,
    pub(super) rows: u64,
    /// The section's history entries. Their places are valid only if it has no other rows.
    pub(super) blocks: Vec<proto::BlockEntries>,
}

pub(super) struct SectionWriter<'a> {
    sink: SectionSink<'a>,
    throttle: Throttle<'a>,
    hash: Md5,
    crc: u32,
    zstd: zstd::bulk::Compressor<'static>,
    /// The cipher of the blocks that follow the header block.
    cipher: Option<BlockCipher>,
    bytes: u64,
    unsynced: usize,
    /// The rows of the current block. `out` holds the encoded bytes to write.
    rows: Vec<u8>,
    out: Vec<u8>,
    /// Whether the current block starts with the rest of a row.
    continues_row: bool,
    /// The history entries that end in the current block.
    entries: proto::BlockEntries,
    blocks: Vec<proto::BlockEntries>,
    row_count: u64,
    row_blocks: u64,
}

impl<'a> SectionWriter<'a> {
    /// Writes the headers of a section.
    pub(super) fn begin(
        sink: SectionSink<'a>,
        throttle: Throttle<'a>,
        header: &proto::SnapshotHeader,
        cipher: Option<FileCipher>,
    ) -> io::Result<Self> {
        let mut writer = Self {
            sink,
            throttle,
            hash: Md5::new(),
            crc: 0,
            zstd: zstd::bulk::Compressor::new(ZSTD_LEVEL)?,
            cipher: None,
            bytes: 0,
            unsynced: 0,
            rows: Vec::with_capacity(BLOCK_BYTES),
            out: MAGIC.to_vec(),
            continues_row: false,
            entries: proto::BlockEntries::default(),
            blocks: Vec::new(),
            row_count: 0,
            row_blocks: 0,
        };
        if let Some(cipher) = &cipher {
            writer.out.extend_from_slice(&ENCRYPTED_VERSION.to_le_bytes());
            writer.out.extend_from_slice(&cipher.header().encode());
        } else {
            writer.out.extend_from_slice(&VERSION.to_le_bytes());
        }
        let header = encode_exact(header);
        let compressed = CompressedBlock::new(&header, &mut writer.zstd)?;
        writer.block(&compressed)?;
        writer.cipher = cipher.map(|cipher| BlockCipher::new(cipher, &header));
        Ok(writer)
    }

    /// Writes the entries of `history` that are not in `stored`. Copies the blocks of `sources` that
    /// have only live entries, and reads the other entries from the store, or from `sources` where
    /// the store is damaged.
    pub(super) fn history(
        &mut self,
        history: &HistoryIndex,
        mut stored: IdMap<()>,
        sources: &[StoredPart],
        keys: &Keys,
    ) -> io::Result<()> {
        for part in sources {
            self.copy_blocks(part, keys, &mut stored)?;
        }
        let mut unreadable = IdMap::default();
        let mut first_error = None;
        for entry in history.all().filter(|entry| stored.get(entry.id).is_none()) {
            match entry.row() {
                Ok(row) => self.history_entry(entry, &row)?,
                Err(error) => {
                    unreadable.insert(entry.id, ());
                    first_error.get_or_insert(error);
                }
            }
        }
        let Some(error) = first_error else { return Ok(()) };
        tracing::error!(%error, entries = unreadable.len(), "reading history entries from the previous snapshot");
        for part in sources {
            part.read_rows(&unreadable.clone(), keys, |id, row| {
                let entry = unreadable.remove(id).and_then(|()| history.get(id));
                entry.map_or(Ok(()), |entry| self.history_entry(entry, &row))
            })
            .map_err(|cause| io::Error::other(format!("{error}; copying it failed: {cause}")))?;
        }
        if unreadable.len() > 0 { Err(io::Error::other(error)) } else { Ok(()) }
    }

    /// Copies the intact blocks without removed entries, and adds their entries to `stored`.
    fn copy_blocks(
        &mut self,
        part: &StoredPart,
        keys: &Keys,
        stored: &mut IdMap<()>,
    ) -> io::Result<()> {
        // The part may be damaged, or deleted after a newer snapshot. The state has its entries too.
        let Ok(source) = BlockSource::open(&part.place, keys) else { return Ok(()) };
        for entries in &part.entries.blocks {
            let Some(Ok(compressed)) = entries.place.map(|place| source.read(place)) else {
                continue;
            };
            self.finish_block()?;
            for id in &entries.ids {
                stored.insert(*id, ());
            }
            self.row_count += entries.ids.len() as u64;
            let place = Some(self.row_block(&compressed)?);
            self.blocks.push(proto::BlockEntries { place, ..entries.clone() });
        }
        Ok(())
    }

    /// Adds a history entry. Splits it across blocks only if it is larger than one.
    fn history_entry(&mut self, entry: &HistoryEntry, row: &[u8]) -> io::Result<()> {
        if self.rows.len() + encoded_len_varint(row.len() as u64) + row.len() > BLOCK_BYTES {
            self.finish_block()?;
        }
        self.row(row)?;
        self.entries.ids.push(entry.id);
        self.entries.digests.push(short_digest(entry));
        Ok(())
    }

    pub(super) fn row(&mut self, row: &[u8]) -> io::Result<()> {
        if row.len() > MAX_ROW_BYTES {
            // The row exceeds the size that readers accept. Fail the snapshot, so that the log is
            // not purged behind an unreadable file.
            return Err(io::Error::other(format!(
                "a row of {} bytes exceeds the maximum row size",
                row.len()
            )));
        }
        if self.rows.len() + encoded_len_varint(row.len() as u64) > BLOCK_BYTES {
            self.finish_block()?;
        }
        self.row_count += 1;
        encode_varint(row.len() as u64, &mut self.rows);
        let mut rest = row;
        // A full block is written only when more bytes follow, so the row ends in the current one.
        while rest.len() > BLOCK_BYTES - self.rows.len() {
            let (fitting, overflow) = rest.split_at(BLOCK_BYTES - self.rows.len());
            self.rows.extend_from_slice(fitting);
            self.finish_block()?;
            self.continues_row = true;
            rest = overflow;
        }
        self.rows.extend_from_slice(rest);
        Ok(())
    }

    /// Writes the current block, unless it is empty.
    fn finish_block(&mut self) -> io::Result<()> {
        if self.rows.is_empty() {
            return Ok(());
        }
        let compressed = CompressedBlock::new(&self.rows, &mut self.zstd)?;
        let can_be_copied = !self.continues_row && self.rows.len() >= MIN_COPIED_BYTES;
        self.rows.clear();
        self.continues_row = false;
        let place = Some(self.row_block(&compressed)?).filter(|_| can_be_copied);
        if !self.entries.ids.is_empty() {
            self.blocks.push(proto::BlockEntries { place, ..std::mem::take(&mut self.entries) });
        }
        Ok(())
    }

    fn row_block(&mut self, compressed: &CompressedBlock) -> io::Result<proto::BlockPlace> {
        let BlockHeader { length, crc, flags } = self.block(compressed)?;
        let number = self.row_blocks;
        self.row_blocks += 1;
        let offset = self.bytes - length as u64;
        let length = u32::try_from(length).map_err(io::Error::other)?;
        Ok(proto::BlockPlace { number, offset, length, crc, flags: flags.into() })
    }

    fn block(&mut self, compressed: &CompressedBlock) -> io::Result<BlockHeader> {
        let header = compressed.encode(self.cipher.as_mut(), &mut self.out)?;
        self.flush()?;
        Ok(header)
    }

    /// Writes the encoded bytes. After every `SYNC_BYTES`, syncs the file and calls `throttle`.
    fn flush(&mut self) -> io::Result<()> {
        self.sink.write_all(&self.out)?;
        self.hash.update(&self.out);
        self.crc = crc32c::crc32c_append(self.crc, &self.out);
        self.bytes += self.out.len() as u64;
        self.unsynced += self.out.len();
        self.out.clear();
        if self.unsynced >= SYNC_BYTES {
            if let SectionSink::File(file) = &self.sink {
                file.sync_data()?;
            }
            (self.throttle)(std::mem::take(&mut self.unsynced))?;
        }
        Ok(())
    }

    /// Writes the last block and the trailer.
    pub(super) fn finish(mut self) -> io::Result<WrittenSection> {
        self.finish_block()?;
        if let Some(cipher) = &mut self.cipher {
            block::encode_last(cipher, &mut self.out)?;
        }
        self.out.extend_from_slice(&0_u32.to_le_bytes());
        self.flush()?;
        let hash: [u8; 16] = self.hash.finalize_reset().into();
        let body = [self.row_count.to_le_bytes().as_slice(), &hash].concat();
        let trailer = [body.as_slice(), &crc32c::crc32c(&body).to_le_bytes(), &END_MAGIC].concat();
        self.sink.write_all(&trailer)?;
        let bytes = self.bytes + trailer.len() as u64;
        let id = SectionId { hash, bytes, crc: crc32c::crc32c_append(self.crc, &trailer) };
        Ok(WrittenSection { id, rows: self.row_count, blocks: self.blocks })
    }
}
