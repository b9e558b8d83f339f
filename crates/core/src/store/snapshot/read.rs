//! Reads snapshot files. A state is returned only after the entire file is verified.

use std::fs::File;
use std::hint::black_box;
use std::io::{self, Read};
use std::path::Path;

use bytes::Bytes;
use md5::{Digest, Md5};

use super::block::BlockHeader;
use super::block_cipher::BlockCipher;
use super::corruption::SnapshotCorruption;
use super::{
    BLOCK_BYTES, ENCRYPTED_VERSION, END_MAGIC, MAGIC, MAX_ROW_BYTES, SnapshotFileError,
    SnapshotFileHeader, SnapshotFileInfo, State, VERSION,
};
use crate::encryption::{EncryptionHeader, FileKind, Keys, OVERHEAD_BYTES};
use crate::file_io::retry_on_fd_exhaustion;
use crate::proto::RecordError;
use crate::store::StateBuilder;
use crate::store::disk::history::HistoryKeys;

/// Maximum size of the block that holds the snapshot's header. Its largest field, the membership,
/// normally takes a few kilobytes.
const MAX_HEADER_BYTES: usize = 16 * 1024 * 1024;
/// Maximum accepted size of a block of rows. Releases up to 0.2 could exceed `BLOCK_BYTES` by three
/// bytes, because they never split a row's length prefix of up to four bytes.
const MAX_BLOCK_BYTES: usize = BLOCK_BYTES + 3;

/// Reads an unencrypted snapshot file. See [`read_with_keys`].
///
/// # Errors
/// Fails like [`read_with_keys`].
pub fn read(path: &Path) -> Result<(State, SnapshotFileInfo), SnapshotFileError> {
    read_with_keys(path, &Keys::default())
}

/// Reads and verifies a snapshot file. Blocks. Uses memory for the state, one block and one row.
/// History payloads go to an unlinked temporary file next to `path`, if one can be created.
///
/// # Errors
/// Returns [`SnapshotFileError`] if the file is unreadable, corrupt, from a newer release or
/// cannot be decrypted.
pub fn read_with_keys(
    path: &Path,
    keys: &Keys,
) -> Result<(State, SnapshotFileInfo), SnapshotFileError> {
    let file =
        retry_on_fd_exhaustion(|| File::open(path)).map_err(SnapshotFileError::io(path, "open"))?;
    let mut reader = Reader::new(file, path)?;
    let header = reader.unlock(keys)?;
    let history_keys = HistoryKeys { keys: keys.clone(), key: header.key.clone() };
    let mut builder = StateBuilder::with_temp_file(path, &history_keys);
    let mut is_newer = false;
    let read = reader.read_rows(header, |row| {
        builder.row(row).map_err(|error| {
            is_newer = error == RecordError::UnknownKind;
            SnapshotCorruption::InvalidRow
        })
    });
    if is_newer {
        return Err(SnapshotFileError::NewerRow { path: path.to_path_buf() });
    }
    let (info, end) = read?;
    let state = builder
        .finish(&info.header.store_header)
        .map_err(|_| corrupt(path, end, SnapshotCorruption::RowTotals))?;
    Ok((state, info))
}

/// Verifies an unencrypted snapshot file. See [`verify_with_keys`].
///
/// # Errors
/// Fails like [`read_with_keys`].
pub fn verify(
    path: &Path,
    throttle: impl FnMut(usize) -> io::Result<()>,
) -> Result<SnapshotFileInfo, SnapshotFileError> {
    verify_with_keys(path, &Keys::default(), throttle)
}

/// Verifies a file like [`read_with_keys`], but does not decode the rows. Calls `throttle` with the
/// byte count after each MiB; an error from `throttle` aborts the read.
///
/// # Errors
/// Fails like [`read_with_keys`].
pub fn verify_with_keys(
    path: &Path,
    keys: &Keys,
    throttle: impl FnMut(usize) -> io::Result<()>,
) -> Result<SnapshotFileInfo, SnapshotFileError> {
    let file =
        retry_on_fd_exhaustion(|| File::open(path)).map_err(SnapshotFileError::io(path, "open"))?;
    let throttled = ThrottledReader { file, throttle, bytes: 0 };
    let mut reader = Reader::new(throttled, path)?;
    let header = reader.unlock(keys)?;
    reader.read_rows(header, |_| Ok(())).map(|(info, _)| info)
}

/// Verifies the checksums of a file without decrypting it, and returns its header. This detects
/// corruption, but not deliberate modification.
///
/// # Errors
/// Returns [`SnapshotFileError`] if the file is unreadable, corrupt or from a newer release.
pub fn verify_checksums(path: &Path) -> Result<SnapshotFileHeader, SnapshotFileError> {
    let file =
        retry_on_fd_exhaustion(|| File::open(path)).map_err(SnapshotFileError::io(path, "open"))?;
    verify_stream(file, path)
}

/// Like [`verify_checksums`], but reads `source` to its end. Errors call it `name`.
///
/// # Errors
/// Fails like [`verify_checksums`].
pub fn verify_stream(
    source: impl Read,
    name: &Path,
) -> Result<SnapshotFileHeader, SnapshotFileError> {
    let mut reader = Reader::new(source, name)?;
    let header = reader.read_headers()?.header;
    while reader.stored_block(MAX_BLOCK_BYTES + OVERHEAD_BYTES)?.is_some() {}
    reader.trailer(None)?;
    Ok(header)
}

/// Reads and verifies only the header of a snapshot file.
///
/// # Errors
/// Returns [`SnapshotFileError`] if the header is unreadable, corrupt or from a newer release.
pub fn read_header(path: &Path) -> Result<SnapshotFileHeader, SnapshotFileError> {
    let file =
        retry_on_fd_exhaustion(|| File::open(path)).map_err(SnapshotFileError::io(path, "open"))?;
    Ok(Reader::new(file, path)?.read_headers()?.header)
}

/// Fuzzing entry point: parses `bytes` as a file, as a block and as rows. It must return without
/// panicking.
#[doc(hidden)]
pub fn fuzz_block(bytes: &[u8]) {
    let path = Path::new("fuzz");
    let mut builder = StateBuilder::default();
    if let Ok(mut reader) = Reader::new(bytes, path)
        && let Ok(header) = reader.unlock(&Keys::default())
        && let Ok((info, _)) = reader
            .read_rows(header, |row| builder.row(row).map_err(|_| SnapshotCorruption::InvalidRow))
    {
        drop(builder.finish(&info.header.store_header));
    }
    if let Ok(mut reader) = Reader::new(bytes, path)
        && let Ok(Some(data)) = reader.block(MAX_BLOCK_BYTES)
    {
        let mut rows = RowSplitter::default();
        let mut builder = StateBuilder::default();
        black_box(
            rows.feed(&data, &mut |row| {
                builder.row(row).map_err(|_| SnapshotCorruption::InvalidRow)
            })
            .is_ok(),
        );
    }
    let mut rows = RowSplitter::default();
    let mut take =
        |row| StateBuilder::default().row(row).map_err(|_| SnapshotCorruption::InvalidRow);
    black_box(rows.feed(bytes, &mut take).is_ok());
}

/// A file reader throttled by a callback.
struct ThrottledReader<P> {
    file: File,
    throttle: P,
    /// Bytes read since the last call to `throttle`.
    bytes: usize,
}

impl<P: FnMut(usize) -> io::Result<()>> Read for ThrottledReader<P> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.bytes >= BLOCK_BYTES {
            (self.throttle)(std::mem::take(&mut self.bytes))?;
        }
        let read = self.file.read(buffer)?;
        self.bytes += read;
        Ok(read)
    }
}

fn corrupt(path: &Path, offset: u64, reason: SnapshotCorruption) -> SnapshotFileError {
    SnapshotFileError::Corrupt { path: path.to_path_buf(), offset, reason }
}

/// The parts of a file that precede its rows.
struct FileHeaders {
    header: SnapshotFileHeader,
    /// The encoded form of `header`.
    data: Bytes,
    encryption: Option<EncryptionHeader>,
}

struct Reader<'a, R> {
    source: R,
    path: &'a Path,
    zstd: zstd::bulk::Decompressor<'static>,
    /// The cipher of an encrypted file's blocks, once its headers are read.
    cipher: Option<BlockCipher>,
    hash: Md5,
    /// Bytes read so far. `field_start` is the start of the current block or field.
    offset: u64,
    field_start: u64,
}

impl<'a, R: Read> Reader<'a, R> {
    fn new(source: R, path: &'a Path) -> Result<Self, SnapshotFileError> {
        let zstd =
            zstd::bulk::Decompressor::new().map_err(SnapshotFileError::io(path, "decompress"))?;
        Ok(Self { source, path, zstd, cipher: None, hash: Md5::new(), offset: 0, field_start: 0 })
    }

    fn corrupt(&self, reason: SnapshotCorruption) -> SnapshotFileError {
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

    fn read_headers(&mut self) -> Result<FileHeaders, SnapshotFileError> {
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
    fn unlock(&mut self, keys: &Keys) -> Result<SnapshotFileHeader, SnapshotFileError> {
        let FileHeaders { header, data, encryption } = self.read_headers()?;
        if let Some(encryption) = encryption {
            let cipher = keys.open(FileKind::Snapshot, encryption, self.path)?;
            self.cipher = Some(BlockCipher::new(cipher, &data));
        }
        Ok(header)
    }

    /// Returns the next block's data, or `None` after the last block.
    fn block(&mut self, limit: usize) -> Result<Option<Vec<u8>>, SnapshotFileError> {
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

    /// Reads the rest of the file. Returns its summary and the offset at which the rows end.
    fn read_rows(
        mut self,
        header: SnapshotFileHeader,
        mut take: impl FnMut(Bytes) -> Result<(), SnapshotCorruption>,
    ) -> Result<(SnapshotFileInfo, u64), SnapshotFileError> {
        let mut rows = RowSplitter::default();
        while let Some(data) = self.block(MAX_BLOCK_BYTES)? {
            rows.feed(&data, &mut take).map_err(|reason| self.corrupt(reason))?;
        }
        let end = self.field_start;
        if !rows.partial.is_empty() {
            return Err(self.corrupt(SnapshotCorruption::TruncatedRow));
        }
        self.trailer(Some(rows.count)).map(|hash| {
            (SnapshotFileInfo { header, rows: rows.count, bytes: self.offset, hash }, end)
        })
    }

    /// Verifies the trailer and returns the file's hash. `rows` is `None` if they were not counted.
    fn trailer(&mut self, rows: Option<u64>) -> Result<[u8; 16], SnapshotFileError> {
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
        match self.source.read(&mut [0]) {
            Ok(0) => Ok(hash),
            Ok(_) => Err(self.corrupt(SnapshotCorruption::TrailingData)),
            Err(error) => Err(SnapshotFileError::io(self.path, "read")(error)),
        }
    }
}

/// Splits blocks into rows.
#[derive(Default)]
struct RowSplitter {
    /// The start of a row that continues in the next block, including its length prefix.
    partial: Vec<u8>,
    count: u64,
}

impl RowSplitter {
    fn feed(
        &mut self,
        data: &[u8],
        take: &mut impl FnMut(Bytes) -> Result<(), SnapshotCorruption>,
    ) -> Result<(), SnapshotCorruption> {
        let mut rest = data;
        while !self.partial.is_empty() {
            // Read byte by byte until the length prefix is complete, then take the rest of the row
            // at once.
            let missing = match row_bounds(&self.partial)? {
                Some((start, length)) => (start + length).saturating_sub(self.partial.len()),
                None => 1,
            };
            let Some((more, remainder)) = rest.split_at_checked(missing) else {
                self.partial.extend_from_slice(rest);
                return Ok(());
            };
            self.partial.extend_from_slice(more);
            rest = remainder;
            if let Some((start, length)) = row_bounds(&self.partial)?
                && self.partial.len() == start + length
            {
                let row = std::mem::take(&mut self.partial);
                self.take(Bytes::from(row).split_off(start), take)?;
            }
        }
        while let Some((start, length)) = row_bounds(rest)?
            && let Some((framed, remainder)) = rest.split_at_checked(start + length)
        {
            let row = framed.get(start..).unwrap_or_default();
            self.take(Bytes::copy_from_slice(row), take)?;
            rest = remainder;
        }
        self.partial.extend_from_slice(rest);
        Ok(())
    }

    fn take(
        &mut self,
        row: Bytes,
        take: &mut impl FnMut(Bytes) -> Result<(), SnapshotCorruption>,
    ) -> Result<(), SnapshotCorruption> {
        self.count += 1;
        take(row)
    }
}

/// Parses the length prefix at the start of `bytes`. Returns the row's offset and length, or `None`
/// if the prefix is incomplete.
fn row_bounds(bytes: &[u8]) -> Result<Option<(usize, usize)>, SnapshotCorruption> {
    // A row's length is below 2^28, so its varint has at most four bytes.
    let mut length = 0;
    for (index, byte) in bytes.iter().take(4).enumerate() {
        length |= usize::from(byte & 0x7f) << (7 * index);
        if byte & 0x80 == 0 {
            if length > MAX_ROW_BYTES {
                return Err(SnapshotCorruption::RowLength);
            }
            return Ok(Some((index + 1, length)));
        }
    }
    if bytes.len() >= 4 { Err(SnapshotCorruption::RowLength) } else { Ok(None) }
}
