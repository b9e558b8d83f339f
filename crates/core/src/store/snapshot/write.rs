//! Writes snapshot files.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use bytes::Bytes;
use md5::{Digest, Md5};
use prost::encoding::{encode_varint, encoded_len_varint};

use super::block::{BlockHeader, CompressedBlock};
use super::block_cipher::BlockCipher;
use super::reuse::{BlockLocation, HistoryBlock, HistoryBlocks, HistoryRange, PreviousSnapshot};
use super::{
    BLOCK_BYTES, ENCRYPTED_VERSION, END_MAGIC, MAGIC, MAX_ROW_BYTES, SnapshotFileError,
    SnapshotFileHeader, SnapshotFileInfo, State, VERSION, block,
};
use crate::encryption::{FileCipher, FileKind, Keys};
use crate::failpoint;
use crate::file_io::retry_on_fd_exhaustion;
use crate::file_io::slow_delete::discard;
use crate::proto::{self, encode_exact};
use crate::store::HistoryEntry;
use crate::store::disk::directory;
use crate::store::state::HistoryIndex;

/// A fast zstd level, because the writer may share two cores with the entire server. On text, the
/// negative levels save at most a quarter of the time, and write up to half as much again.
const ZSTD_LEVEL: i32 = 1;
/// Size below which a block of history entries is not reused. The next snapshot merges it with its
/// neighbors if they have changed, so that removals do not leave ever more small blocks.
const MIN_REUSED_BYTES: usize = BLOCK_BYTES / 2;
/// Bytes written to the snapshot file between fsyncs.
const SYNC_BYTES: usize = 1024 * 1024;

/// Writes a state that has no active encryption key. See [`write_with_keys`].
///
/// # Errors
/// Fails like [`write_with_keys`].
pub fn write(
    state: &State,
    cluster_id: u64,
    path: &Path,
    throttle: impl FnMut(usize) -> io::Result<()>,
) -> Result<SnapshotFileInfo, SnapshotFileError> {
    write_with_keys(state, cluster_id, path, &Keys::default(), throttle)
}

/// Creates or replaces the snapshot file at `path` and syncs it. The file is encrypted with the
/// state's active key, if it has one. Blocks. The caller then calls [`finish_rename`].
///
/// After each MiB, syncs the file and calls `throttle` with the bytes written since its last call.
/// `throttle` may sleep, so that Raft log syncs do not queue behind this file. An error from
/// `throttle` aborts the write.
///
/// # Errors
/// Returns [`SnapshotFileError::Io`] and discards the partial file.
pub fn write_with_keys(
    state: &State,
    cluster_id: u64,
    path: &Path,
    keys: &Keys,
    throttle: impl FnMut(usize) -> io::Result<()>,
) -> Result<SnapshotFileInfo, SnapshotFileError> {
    write_reusing(state.clone(), cluster_id, path, keys, None, throttle).map(|(info, _)| info)
}

/// Writes like [`write_with_keys`], but copies the unchanged history blocks of `previous`. They are
/// encrypted anew, like the rest of the file. Also returns the blocks for the next call.
///
/// Releases the configs of `state` before it writes the history, which takes much longer. Unless the
/// caller keeps a clone, contents that are overwritten meanwhile then leave memory at once.
///
/// # Errors
/// Fails like [`write_with_keys`]. A missing or corrupt `previous` file is not an error.
pub fn write_reusing(
    state: State,
    cluster_id: u64,
    path: &Path,
    keys: &Keys,
    previous: Option<&PreviousSnapshot>,
    throttle: impl FnMut(usize) -> io::Result<()>,
) -> Result<(SnapshotFileInfo, HistoryBlocks), SnapshotFileError> {
    let cipher = keys
        .create(FileKind::Snapshot, state.active_key().as_ref())
        .map_err(SnapshotFileError::io(path, "encrypt"))?;
    let result = retry_on_fd_exhaustion(|| File::create(path))
        .and_then(|file| SnapshotFileWriter::new(file, throttle))
        .and_then(|writer| writer.state(state, cluster_id, cipher, previous))
        .map_err(SnapshotFileError::io(path, "write"));
    if result.is_err()
        && let Err(error) = discard(path)
    {
        tracing::debug!(path = %path.display(), %error, "failed to delete an incomplete snapshot");
    }
    result
}

/// Writes a snapshot to `out` instead of a file, and returns its size. Blocks. Each call for one state
/// writes the same number of bytes, but encrypts them differently.
///
/// # Errors
/// Fails if `out` does, or if a history entry cannot be read.
pub fn write_stream(
    state: State,
    cluster_id: u64,
    keys: &Keys,
    out: impl Write,
) -> io::Result<u64> {
    let cipher = keys.create(FileKind::Snapshot, state.active_key().as_ref())?;
    let writer = SnapshotFileWriter::new(Unsynced(out), |_| Ok(()))?;
    Ok(writer.state(state, cluster_id, cipher, None)?.0.bytes)
}

/// Durably renames a written or received snapshot file to its final path.
///
/// # Errors
/// Returns [`SnapshotFileError::Io`] if the rename or the directory sync fails.
pub fn finish_rename(tmp: &Path, path: &Path) -> Result<(), SnapshotFileError> {
    fs::rename(tmp, path).map_err(SnapshotFileError::io(path, "rename to"))?;
    failpoint::point("snapshot-named");
    directory::sync_parent(path).map_err(SnapshotFileError::io(path, "sync the directory of"))
}

/// The destination of a snapshot's bytes.
trait SnapshotSink {
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()>;
    fn sync_data(&self) -> io::Result<()>;
    fn sync_all(&self) -> io::Result<()>;
}

impl SnapshotSink for File {
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        Write::write_all(self, bytes)
    }

    fn sync_data(&self) -> io::Result<()> {
        Self::sync_data(self)
    }

    fn sync_all(&self) -> io::Result<()> {
        Self::sync_all(self)
    }
}

/// A destination that is not on a disk.
struct Unsynced<W>(W);

impl<W: Write> SnapshotSink for Unsynced<W> {
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all(bytes)
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn sync_all(&self) -> io::Result<()> {
        Ok(())
    }
}

struct SnapshotFileWriter<S, P> {
    file: S,
    throttle: P,
    hash: Md5,
    zstd: zstd::bulk::Compressor<'static>,
    /// The cipher of the blocks that follow the header block.
    cipher: Option<BlockCipher>,
    bytes: u64,
    unsynced: usize,
    /// The rows of the current block. `out` holds the encoded bytes to write.
    rows: Vec<u8>,
    out: Vec<u8>,
    /// The entries of the current block, if it holds only whole history entries.
    entries: Option<HistoryRange>,
    row_count: u64,
    row_blocks: u64,
    reusable: Vec<HistoryBlock>,
}

impl<S: SnapshotSink, P: FnMut(usize) -> io::Result<()>> SnapshotFileWriter<S, P> {
    fn new(file: S, throttle: P) -> io::Result<Self> {
        Ok(Self {
            file,
            throttle,
            hash: Md5::new(),
            zstd: zstd::bulk::Compressor::new(ZSTD_LEVEL)?,
            cipher: None,
            bytes: 0,
            unsynced: 0,
            rows: Vec::with_capacity(BLOCK_BYTES),
            out: Vec::new(),
            entries: None,
            row_count: 0,
            row_blocks: 0,
            reusable: Vec::new(),
        })
    }

    fn state(
        mut self,
        state: State,
        cluster_id: u64,
        cipher: Option<FileCipher>,
        previous: Option<&PreviousSnapshot>,
    ) -> io::Result<(SnapshotFileInfo, HistoryBlocks)> {
        let header = encode_exact(&proto::SnapshotHeader {
            cluster_id,
            store_header: state.header_record(),
        });
        let key = cipher.as_ref().map(|cipher| cipher.header().key.clone());
        let file_header =
            SnapshotFileHeader::decode(header.clone(), key).map_err(io::Error::other)?;
        self.out.extend_from_slice(&MAGIC);
        if let Some(cipher) = &cipher {
            self.out.extend_from_slice(&ENCRYPTED_VERSION.to_le_bytes());
            self.out.extend_from_slice(&cipher.header().encode());
        } else {
            self.out.extend_from_slice(&VERSION.to_le_bytes());
        }
        let compressed = CompressedBlock::new(&header, &mut self.zstd)?;
        self.block(&compressed)?;
        self.cipher = cipher.map(|cipher| BlockCipher::new(cipher, &header));
        for row in state.rows_without_history() {
            self.row(&row)?;
        }
        self.history(&state.into_history(), previous)?;
        self.finish_block()?;
        if let Some(cipher) = &mut self.cipher {
            block::encode_last(cipher, &mut self.out)?;
        }
        self.out.extend_from_slice(&0_u32.to_le_bytes());
        self.flush()?;
        let hash = self.trailer()?;
        self.file.sync_all()?;
        let info =
            SnapshotFileInfo { header: file_header, rows: self.row_count, bytes: self.bytes, hash };
        Ok((info, HistoryBlocks { blocks: self.reusable, cipher: self.cipher }))
    }

    fn history(
        &mut self,
        history: &HistoryIndex,
        previous: Option<&PreviousSnapshot>,
    ) -> io::Result<()> {
        let mut last_copied_id = 0;
        for entry in history.all() {
            if entry.id <= last_copied_id {
                continue;
            }
            match previous.and_then(|previous| previous.unchanged_block(entry.id, history)) {
                Some((entries, compressed)) => {
                    self.finish_block()?;
                    last_copied_id = *entries.ids.end();
                    self.row_count += entries.count;
                    self.row_block(&compressed, Some(entries))?;
                }
                None => self.history_entry(entry)?,
            }
        }
        Ok(())
    }

    /// Adds a history entry. Splits it across blocks only if it is larger than one.
    fn history_entry(&mut self, entry: &HistoryEntry) -> io::Result<()> {
        let row = entry.row().map_err(io::Error::other)?;
        let bytes = encoded_len_varint(row.len() as u64) + row.len();
        if self.rows.len() + bytes > BLOCK_BYTES {
            self.finish_block()?;
        }
        if let Some(entries) = &mut self.entries {
            entries.push(entry);
        } else if self.rows.is_empty() && bytes <= BLOCK_BYTES {
            self.entries = Some(HistoryRange::new(entry));
        }
        self.row(&row)
    }

    fn row(&mut self, row: &Bytes) -> io::Result<()> {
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
        let mut rest: &[u8] = row;
        loop {
            let remaining = BLOCK_BYTES.saturating_sub(self.rows.len());
            let Some((fitting, overflow)) = rest.split_at_checked(remaining) else { break };
            self.rows.extend_from_slice(fitting);
            self.finish_block()?;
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
        let entries = self.entries.take().filter(|_| self.rows.len() >= MIN_REUSED_BYTES);
        self.rows.clear();
        self.row_block(&compressed, entries)
    }

    /// Writes a block of rows, and records it as reusable if `entries` describes it.
    fn row_block(
        &mut self,
        compressed: &CompressedBlock,
        entries: Option<HistoryRange>,
    ) -> io::Result<()> {
        let header = self.block(compressed)?;
        let offset = self.bytes - header.length as u64;
        let location = BlockLocation { number: self.row_blocks, offset, header };
        self.row_blocks += 1;
        self.reusable.extend(entries.map(|entries| HistoryBlock { entries, location }));
        Ok(())
    }

    fn block(&mut self, compressed: &CompressedBlock) -> io::Result<BlockHeader> {
        let header = compressed.encode(self.cipher.as_mut(), &mut self.out)?;
        self.flush()?;
        Ok(header)
    }

    /// Writes the encoded bytes. After every `SYNC_BYTES`, syncs the file and calls `throttle`.
    fn flush(&mut self) -> io::Result<()> {
        self.file.write_all(&self.out)?;
        self.hash.update(&self.out);
        self.bytes += self.out.len() as u64;
        self.unsynced += self.out.len();
        self.out.clear();
        if self.unsynced >= SYNC_BYTES {
            self.file.sync_data()?;
            (self.throttle)(std::mem::take(&mut self.unsynced))?;
        }
        Ok(())
    }

    fn trailer(&mut self) -> io::Result<[u8; 16]> {
        let hash: [u8; 16] = self.hash.finalize_reset().into();
        let body = [self.row_count.to_le_bytes().as_slice(), &hash].concat();
        let crc = crc32c::crc32c(&body).to_le_bytes();
        let trailer = [body.as_slice(), &crc, &END_MAGIC].concat();
        self.file.write_all(&trailer)?;
        self.bytes += trailer.len() as u64;
        Ok(hash)
    }
}
