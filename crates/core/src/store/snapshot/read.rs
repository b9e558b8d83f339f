//! Reads snapshot files. A state is returned only after the entire file is verified.

use std::fs::File;
use std::hint::black_box;
use std::io::{self, Read};
use std::path::Path;

use bytes::Bytes;
use md5::{Digest, Md5};

use super::block::BlockHeader;
use super::corruption::SnapshotCorruption;
use super::{
    BLOCK_BYTES, END_MAGIC, MAGIC, MAX_ROW_BYTES, SnapshotFileError, SnapshotFileHeader,
    SnapshotFileInfo, State, VERSION,
};
use crate::file_io::retry_on_fd_exhaustion;
use crate::proto::RecordError;
use crate::store::StateBuilder;

/// Maximum size of the block that holds the snapshot's header. Its largest field, the membership,
/// normally takes a few kilobytes.
const MAX_HEADER_BYTES: usize = 16 * 1024 * 1024;
/// Maximum accepted size of a block of rows. Releases up to 0.2 could exceed `BLOCK_BYTES` by three
/// bytes, because they never split a row's length prefix of up to four bytes.
const MAX_BLOCK_BYTES: usize = BLOCK_BYTES + 3;

/// Reads and verifies a snapshot file. Blocks. Uses memory for the state, one block and one row.
/// History payloads go to an unlinked temporary file next to `path`, if one can be created.
///
/// # Errors
/// Returns [`SnapshotFileError`] if the file is unreadable, corrupt or from a newer release.
pub fn read(path: &Path) -> Result<(State, SnapshotFileInfo), SnapshotFileError> {
    let file =
        retry_on_fd_exhaustion(|| File::open(path)).map_err(SnapshotFileError::io(path, "open"))?;
    let mut builder = StateBuilder::with_temp_file(path);
    let mut is_newer = false;
    let read = Reader::new(file, path)?.read_all(|row| {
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

/// Verifies a file like [`read`], but does not decode the rows. Calls `throttle` with the byte
/// count after each MiB; an error from `throttle` aborts the read.
///
/// # Errors
/// Returns [`SnapshotFileError`] if the file is unreadable, corrupt or from a newer release.
pub fn verify(
    path: &Path,
    throttle: impl FnMut(usize) -> io::Result<()>,
) -> Result<SnapshotFileInfo, SnapshotFileError> {
    let file =
        retry_on_fd_exhaustion(|| File::open(path)).map_err(SnapshotFileError::io(path, "open"))?;
    let throttled = ThrottledReader { file, throttle, bytes: 0 };
    Reader::new(throttled, path)?.read_all(|_| Ok(())).map(|(info, _)| info)
}

/// Reads and verifies only the header of a snapshot file.
///
/// # Errors
/// Returns [`SnapshotFileError`] if the header is unreadable, corrupt or from a newer release.
pub fn read_header(path: &Path) -> Result<SnapshotFileHeader, SnapshotFileError> {
    let file =
        retry_on_fd_exhaustion(|| File::open(path)).map_err(SnapshotFileError::io(path, "open"))?;
    Reader::new(file, path)?.read_header()
}

/// Fuzzing entry point: parses `bytes` as a file, as a block and as rows. It must return without
/// panicking.
#[doc(hidden)]
pub fn fuzz_block(bytes: &[u8]) {
    let path = Path::new("fuzz");
    let mut builder = StateBuilder::default();
    if let Ok(reader) = Reader::new(bytes, path)
        && let Ok((info, _)) =
            reader.read_all(|row| builder.row(row).map_err(|_| SnapshotCorruption::InvalidRow))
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

struct Reader<'a, R> {
    source: R,
    path: &'a Path,
    zstd: zstd::bulk::Decompressor<'static>,
    hash: Md5,
    /// Bytes read so far. `field_start` is the start of the current block or field.
    offset: u64,
    field_start: u64,
}

impl<'a, R: Read> Reader<'a, R> {
    fn new(source: R, path: &'a Path) -> Result<Self, SnapshotFileError> {
        let zstd =
            zstd::bulk::Decompressor::new().map_err(SnapshotFileError::io(path, "decompress"))?;
        Ok(Self { source, path, zstd, hash: Md5::new(), offset: 0, field_start: 0 })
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

    fn read_header(&mut self) -> Result<SnapshotFileHeader, SnapshotFileError> {
        if self.read_hashed()? != MAGIC {
            return Err(self.corrupt(SnapshotCorruption::NotASnapshot));
        }
        match u32::from_le_bytes(self.read_hashed()?) {
            VERSION => {}
            version if version > VERSION => return Err(SnapshotFileError::NewerFormat { version }),
            _ => return Err(self.corrupt(SnapshotCorruption::InvalidVersion)),
        }
        let data = self
            .block(MAX_HEADER_BYTES)?
            .ok_or_else(|| self.corrupt(SnapshotCorruption::MissingHeader))?;
        SnapshotFileHeader::decode(data.into())
            .map_err(|_| self.corrupt(SnapshotCorruption::InvalidHeader))
    }

    /// Returns the next block's data, or `None` after the last block.
    fn block(&mut self, limit: usize) -> Result<Option<Vec<u8>>, SnapshotFileError> {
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
        match prefix.verify_and_decompress(data, &mut self.zstd, limit) {
            Ok(data) => Ok(Some(data)),
            Err(reason) => Err(self.corrupt(reason)),
        }
    }

    /// Reads the entire file. Returns its summary and the offset at which the rows end.
    fn read_all(
        mut self,
        mut take: impl FnMut(Bytes) -> Result<(), SnapshotCorruption>,
    ) -> Result<(SnapshotFileInfo, u64), SnapshotFileError> {
        let header = self.read_header()?;
        let mut rows = RowSplitter::default();
        while let Some(data) = self.block(MAX_BLOCK_BYTES)? {
            rows.feed(&data, &mut take).map_err(|reason| self.corrupt(reason))?;
        }
        let end = self.field_start;
        if !rows.partial.is_empty() {
            return Err(self.corrupt(SnapshotCorruption::TruncatedRow));
        }
        self.trailer(rows.count).map(|hash| {
            (SnapshotFileInfo { header, rows: rows.count, bytes: self.offset, hash }, end)
        })
    }

    fn trailer(&mut self, rows: u64) -> Result<[u8; 16], SnapshotFileError> {
        self.field_start = self.offset;
        let count: [u8; 8] = self.array()?;
        let hash: [u8; 16] = self.array()?;
        let crc = u32::from_le_bytes(self.array()?);
        let magic: [u8; 8] = self.array()?;
        if crc != crc32c::crc32c_append(crc32c::crc32c(&count), &hash) || magic != END_MAGIC {
            return Err(self.corrupt(SnapshotCorruption::InvalidTrailer));
        }
        if u64::from_le_bytes(count) != rows {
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
