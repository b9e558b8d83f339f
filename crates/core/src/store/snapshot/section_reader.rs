//! Reads and verifies one section of a snapshot: its headers, blocks and trailer.

use std::io::{self, Read};
use std::path::Path;

use bytes::Bytes;
use md5::{Digest, Md5};

use super::block::BlockHeader;
use super::block_cipher::BlockCipher;
use super::corruption::SnapshotCorruption;
use super::row_splitter::RowSplitter;
use super::{
    BLOCK_BYTES, ENCRYPTED_VERSION, END_MAGIC, MAGIC, SectionId, SnapshotFileError,
    SnapshotFileHeader, VERSION,
};
use crate::encryption::{EncryptionHeader, FileKind, Keys, OVERHEAD_BYTES};

/// Maximum size of the block that holds the snapshot's header. Its largest field, the membership,
/// normally takes a few kilobytes.
const MAX_HEADER_BYTES: usize = 16 * 1024 * 1024;
/// Maximum accepted size of a block of rows. Releases up to 0.2 could exceed `BLOCK_BYTES` by three
/// bytes, because they never split a row's length prefix of up to four bytes.
pub(super) const MAX_BLOCK_BYTES: usize = BLOCK_BYTES + 3;

pub(super) fn corrupt(path: &Path, offset: u64, reason: SnapshotCorruption) -> SnapshotFileError {
    SnapshotFileError::Corrupt { path: path.to_path_buf(), offset, reason }
}

/// The fields of a section that precede its rows.
pub(super) struct FileHeaders {
    pub(super) header: SnapshotFileHeader,
    /// The encoded form of `header`.
    pub(super) data: Bytes,
    encryption: Option<EncryptionHeader>,
}

/// A reader of one section, from its first byte on.
pub(super) struct SectionReader<'a, R> {
    source: R,
    path: &'a Path,
    zstd: zstd::bulk::Decompressor<'static>,
    /// The cipher of an encrypted file's blocks, once its headers are read.
    cipher: Option<BlockCipher>,
    hash: Md5,
    crc: u32,
    /// The offset of the section in its file.
    start: u64,
    /// The offset of the next byte. `field_start` is the start of the current block or field.
    offset: u64,
    field_start: u64,
}

impl<'a, R: Read> SectionReader<'a, R> {
    /// Creates the reader of a section that is at offset `start` of the file at `path`.
    pub(super) fn new(source: R, path: &'a Path, start: u64) -> Result<Self, SnapshotFileError> {
        let zstd =
            zstd::bulk::Decompressor::new().map_err(SnapshotFileError::io(path, "decompress"))?;
        Ok(Self {
            source,
            path,
            zstd,
            cipher: None,
            hash: Md5::new(),
            crc: 0,
            start,
            offset: start,
            field_start: start,
        })
    }

    pub(super) fn corrupt(&self, reason: SnapshotCorruption) -> SnapshotFileError {
        corrupt(self.path, self.field_start, reason)
    }

    fn read_exact(&mut self, buffer: &mut [u8]) -> Result<(), SnapshotFileError> {
        self.source.read_exact(buffer).map_err(|error| {
            if error.kind() == io::ErrorKind::UnexpectedEof {
                self.corrupt(SnapshotCorruption::UnexpectedEnd)
            } else {
                SnapshotFileError::io(self.path, "read")(error)
            }
        })?;
        self.offset += buffer.len() as u64;
        self.crc = crc32c::crc32c_append(self.crc, buffer);
        Ok(())
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], SnapshotFileError> {
        let mut array = [0; N];
        self.read_exact(&mut array)?;
        Ok(array)
    }

    /// Reads `N` bytes and adds them to the file hash.
    fn read_hashed<const N: usize>(&mut self) -> Result<[u8; N], SnapshotFileError> {
        let array = self.array()?;
        self.hash.update(array);
        Ok(array)
    }

    /// Reads the headers, without decrypting or authenticating anything.
    pub(super) fn read_headers(&mut self) -> Result<FileHeaders, SnapshotFileError> {
        if self.read_hashed()? != MAGIC {
            return Err(self.corrupt(SnapshotCorruption::NotASnapshot));
        }
        let encryption = match u32::from_le_bytes(self.read_hashed()?) {
            VERSION => None,
            ENCRYPTED_VERSION => {
                let bytes: [u8; EncryptionHeader::BYTES] = self.read_hashed()?;
                let invalid = || self.corrupt(SnapshotCorruption::InvalidEncryptionHeader);
                Some(EncryptionHeader::decode(&bytes).ok_or_else(invalid)?)
            }
            0 => return Err(self.corrupt(SnapshotCorruption::InvalidVersion)),
            version => return Err(SnapshotFileError::NewerFormat { version }),
        };
        let data = self
            .block(MAX_HEADER_BYTES)?
            .ok_or_else(|| self.corrupt(SnapshotCorruption::MissingHeader))?;
        let data = Bytes::from(data);
        let key = encryption.as_ref().map(|it| it.key.clone());
        let header = SnapshotFileHeader::decode(data.clone(), key)
            .map_err(|_| self.corrupt(SnapshotCorruption::InvalidHeader))?;
        Ok(FileHeaders { header, data, encryption })
    }

    /// Reads the headers, and prepares to decrypt the rows if they are encrypted.
    pub(super) fn unlock(&mut self, keys: &Keys) -> Result<SnapshotFileHeader, SnapshotFileError> {
        let FileHeaders { header, data, encryption } = self.read_headers()?;
        if let Some(encryption) = encryption {
            let cipher = keys.open(FileKind::Snapshot, encryption, self.path)?;
            self.cipher = Some(BlockCipher::new(cipher, &data));
        }
        Ok(header)
    }

    /// Returns the cipher that [`Self::unlock`] has prepared.
    pub(super) fn into_cipher(self) -> Option<BlockCipher> {
        self.cipher
    }

    /// Returns the next block's data, or `None` after the last block.
    pub(super) fn block(&mut self, limit: usize) -> Result<Option<Vec<u8>>, SnapshotFileError> {
        let overhead = if self.cipher.is_some() { OVERHEAD_BYTES } else { 0 };
        let Some((prefix, mut data)) = self.stored_block(limit + overhead)? else {
            if self.cipher.is_some() {
                return Err(self.corrupt(SnapshotCorruption::LastBlock));
            }
            return Ok(None);
        };
        if let Some(cipher) = &mut self.cipher {
            data = cipher.decrypt(prefix.flags, &data, self.path)?;
            if prefix.is_last() {
                return match self.stored_block(limit + overhead)? {
                    Some(_) => Err(self.corrupt(SnapshotCorruption::LastBlock)),
                    None => Ok(None),
                };
            }
        }
        match prefix.decompress(data, &mut self.zstd, limit) {
            Ok(data) => Ok(Some(data)),
            Err(reason) => Err(self.corrupt(reason)),
        }
    }

    /// Returns the next block as stored, after verifying its checksum, or `None` at the end of the
    /// blocks.
    fn stored_block(
        &mut self,
        limit: usize,
    ) -> Result<Option<(BlockHeader, Vec<u8>)>, SnapshotFileError> {
        self.field_start = self.offset;
        let length = u32::from_le_bytes(self.read_hashed()?);
        if length == 0 {
            return Ok(None);
        }
        let rest = self.read_hashed()?;
        let prefix =
            BlockHeader::decode(length, rest, limit).map_err(|reason| self.corrupt(reason))?;
        let mut data = vec![0; prefix.length];
        self.read_exact(&mut data)?;
        self.hash.update(&data);
        prefix.verify(&data).map_err(|reason| self.corrupt(reason))?;
        Ok(Some((prefix, data)))
    }

    /// Passes each row to `take`, and verifies the trailer. Returns the section and its row count.
    pub(super) fn read_rows(
        &mut self,
        mut take: impl FnMut(Bytes) -> Result<(), SnapshotCorruption>,
    ) -> Result<(SectionId, u64), SnapshotFileError> {
        let mut rows = RowSplitter::default();
        while let Some(data) = self.block(MAX_BLOCK_BYTES)? {
            rows.feed(&data, &mut take).map_err(|reason| self.corrupt(reason))?;
        }
        if !rows.partial.is_empty() {
            return Err(self.corrupt(SnapshotCorruption::TruncatedRow));
        }
        Ok((self.trailer(Some(rows.count))?, rows.count))
    }

    /// Verifies the checksums of the remaining blocks and the trailer, without decrypting.
    pub(super) fn skip_rows(&mut self) -> Result<SectionId, SnapshotFileError> {
        while self.stored_block(MAX_BLOCK_BYTES + OVERHEAD_BYTES)?.is_some() {}
        self.trailer(None)
    }

    /// Verifies the trailer. `rows` is `None` if they were not counted.
    fn trailer(&mut self, rows: Option<u64>) -> Result<SectionId, SnapshotFileError> {
        self.field_start = self.offset;
        let count: [u8; 8] = self.array()?;
        let hash: [u8; 16] = self.array()?;
        let crc = u32::from_le_bytes(self.array()?);
        let magic: [u8; 8] = self.array()?;
        if crc != crc32c::crc32c_append(crc32c::crc32c(&count), &hash) || magic != END_MAGIC {
            return Err(self.corrupt(SnapshotCorruption::InvalidTrailer));
        }
        if rows.is_some_and(|rows| rows != u64::from_le_bytes(count)) {
            return Err(self.corrupt(SnapshotCorruption::RowCount));
        }
        if hash != <[u8; 16]>::from(self.hash.finalize_reset()) {
            return Err(self.corrupt(SnapshotCorruption::FileHash));
        }
        Ok(SectionId { hash, bytes: self.offset - self.start, crc: self.crc })
    }

    /// Checks that no data follows the trailer.
    pub(super) fn expect_end(&mut self) -> Result<(), SnapshotFileError> {
        match self.source.read(&mut [0]) {
            Ok(0) => Ok(()),
            Ok(_) => Err(self.corrupt(SnapshotCorruption::TrailingData)),
            Err(error) => Err(SnapshotFileError::io(self.path, "read")(error)),
        }
    }
}
