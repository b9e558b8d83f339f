//! Reads snapshot files. A state is returned only after the entire file is verified.

use std::fs::File;
use std::hint::black_box;
use std::io::{self, Read};
use std::path::Path;

use bytes::Bytes;
use md5::{Digest, Md5};

use super::block::BlockHead;
use super::{
    BLOCK_BYTES, DumpError, DumpHead, DumpInfo, END_MAGIC, MAGIC, MAX_ROW_BYTES, State, VERSION,
};
use crate::files::patiently;
use crate::store::StateBuilder;
use crate::wire::RecordError;

/// Maximum size of the header block. The membership takes a few kilobytes.
const MAX_HEAD_BYTES: usize = 16 * 1024 * 1024;
/// Maximum size of a row block. Releases up to 0.2 let a row's length prefix (at most four bytes)
/// extend past the end of a block.
const MAX_BLOCK_BYTES: usize = BLOCK_BYTES + 3;

/// Reads and verifies a snapshot file. Blocks. Uses memory for the state, one block and one row.
/// History payloads go to an unlinked temporary file next to `path`, if one can be created.
///
/// # Errors
/// Returns [`DumpError`] if the file is unreadable, corrupt or from a newer release.
pub fn read(path: &Path) -> Result<(State, DumpInfo), DumpError> {
    let file = patiently(|| File::open(path)).map_err(DumpError::io(path, "open"))?;
    let mut builder = StateBuilder::beside(path);
    let mut is_newer = false;
    let read = Reader::new(file, path)?.all(|row| {
        builder.row(row).map_err(|error| {
            is_newer = error == RecordError::UnknownKind;
            "row"
        })
    });
    if is_newer {
        return Err(DumpError::NewerRow { path: path.to_path_buf() });
    }
    let (info, end) = read?;
    let state = builder
        .finish(&info.head.store_header)
        .map_err(|_| corrupt(path, end, "the rows do not match the totals in the header"))?;
    Ok((state, info))
}

/// Verifies a file like [`read`], but does not decode the rows. Calls `pace` with the byte count
/// after each MiB; an error from `pace` aborts the read.
///
/// # Errors
/// Returns [`DumpError`] if the file is unreadable, corrupt or from a newer release.
pub fn verify(
    path: &Path,
    pace: impl FnMut(usize) -> io::Result<()>,
) -> Result<DumpInfo, DumpError> {
    let file = patiently(|| File::open(path)).map_err(DumpError::io(path, "open"))?;
    let paced = Paced { file, pace, bytes: 0 };
    Reader::new(paced, path)?.all(|_| Ok(())).map(|(info, _)| info)
}

/// Reads and verifies only the header of a snapshot file.
///
/// # Errors
/// Returns [`DumpError`] if the header is unreadable, corrupt or from a newer release.
pub fn head(path: &Path) -> Result<DumpHead, DumpError> {
    let file = patiently(|| File::open(path)).map_err(DumpError::io(path, "open"))?;
    Reader::new(file, path)?.head()
}

/// Fuzzing entry point: parses `bytes` as a file, as a block and as rows. It must return without
/// panicking.
#[doc(hidden)]
pub fn fuzz_block(bytes: &[u8]) {
    let path = Path::new("fuzz");
    let mut builder = StateBuilder::default();
    if let Ok(reader) = Reader::new(bytes, path)
        && let Ok((info, _)) = reader.all(|row| builder.row(row).map_err(|_| "row"))
    {
        drop(builder.finish(&info.head.store_header));
    }
    if let Ok(mut reader) = Reader::new(bytes, path)
        && let Ok(Some(data)) = reader.block(MAX_BLOCK_BYTES)
    {
        let mut rows = Rows::default();
        let mut builder = StateBuilder::default();
        black_box(rows.feed(&data, &mut |row| builder.row(row).map_err(|_| "row")).is_ok());
    }
    let mut rows = Rows::default();
    let mut take = |row| StateBuilder::default().row(row).map_err(|_| "row");
    black_box(rows.feed(bytes, &mut take).is_ok());
}

/// A file reader throttled by a callback.
struct Paced<P> {
    file: File,
    pace: P,
    /// Bytes read since the last call to `pace`.
    bytes: usize,
}

impl<P: FnMut(usize) -> io::Result<()>> Read for Paced<P> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.bytes >= BLOCK_BYTES {
            (self.pace)(std::mem::take(&mut self.bytes))?;
        }
        let read = self.file.read(buffer)?;
        self.bytes += read;
        Ok(read)
    }
}

fn corrupt(path: &Path, offset: u64, what: &'static str) -> DumpError {
    DumpError::Corrupt { path: path.to_path_buf(), offset, what }
}

struct Reader<'a, R> {
    source: R,
    path: &'a Path,
    zstd: zstd::bulk::Decompressor<'static>,
    hash: Md5,
    /// Bytes read so far. `began` is the start of the current block or field.
    offset: u64,
    began: u64,
}

impl<'a, R: Read> Reader<'a, R> {
    fn new(source: R, path: &'a Path) -> Result<Self, DumpError> {
        let zstd = zstd::bulk::Decompressor::new().map_err(DumpError::io(path, "decompress"))?;
        Ok(Self { source, path, zstd, hash: Md5::new(), offset: 0, began: 0 })
    }

    fn corrupt(&self, what: &'static str) -> DumpError {
        corrupt(self.path, self.began, what)
    }

    fn exactly(&mut self, buffer: &mut [u8]) -> Result<(), DumpError> {
        self.source.read_exact(buffer).map_err(|error| {
            if error.kind() == io::ErrorKind::UnexpectedEof {
                self.corrupt("unexpected end of file")
            } else {
                DumpError::io(self.path, "read")(error)
            }
        })?;
        self.offset += buffer.len() as u64;
        Ok(())
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], DumpError> {
        let mut array = [0; N];
        self.exactly(&mut array)?;
        Ok(array)
    }

    /// Reads `N` bytes and adds them to the file hash.
    fn hashed<const N: usize>(&mut self) -> Result<[u8; N], DumpError> {
        let array = self.array()?;
        self.hash.update(array);
        Ok(array)
    }

    fn head(&mut self) -> Result<DumpHead, DumpError> {
        if self.hashed()? != MAGIC {
            return Err(self.corrupt("not a snapshot file"));
        }
        match u32::from_le_bytes(self.hashed()?) {
            VERSION => {}
            version if version > VERSION => return Err(DumpError::NewerFormat { version }),
            _ => return Err(self.corrupt("invalid format version")),
        }
        let data = self.block(MAX_HEAD_BYTES)?.ok_or_else(|| self.corrupt("missing header"))?;
        DumpHead::decode(data.into()).map_err(|_| self.corrupt("invalid header"))
    }

    /// Returns the next block's data, or `None` after the last block.
    fn block(&mut self, limit: usize) -> Result<Option<Vec<u8>>, DumpError> {
        self.began = self.offset;
        let length = u32::from_le_bytes(self.hashed()?);
        if length == 0 {
            return Ok(None);
        }
        let rest = self.hashed()?;
        let prefix = BlockHead::decode(length, rest, limit).map_err(|what| self.corrupt(what))?;
        let mut data = vec![0; prefix.length];
        self.exactly(&mut data)?;
        self.hash.update(&data);
        match prefix.open(data, &mut self.zstd, limit) {
            Ok(data) => Ok(Some(data)),
            Err(what) => Err(self.corrupt(what)),
        }
    }

    /// Reads the entire file. Returns its summary and the offset at which the rows end.
    fn all(
        mut self,
        mut take: impl FnMut(Bytes) -> Result<(), &'static str>,
    ) -> Result<(DumpInfo, u64), DumpError> {
        let head = self.head()?;
        let mut rows = Rows::default();
        while let Some(data) = self.block(MAX_BLOCK_BYTES)? {
            rows.feed(&data, &mut take).map_err(|what| self.corrupt(what))?;
        }
        let end = self.began;
        if !rows.partial.is_empty() {
            return Err(self.corrupt("the last row is truncated"));
        }
        self.trailer(rows.count)
            .map(|hash| (DumpInfo { head, rows: rows.count, bytes: self.offset, hash }, end))
    }

    fn trailer(&mut self, rows: u64) -> Result<[u8; 16], DumpError> {
        self.began = self.offset;
        let count: [u8; 8] = self.array()?;
        let hash: [u8; 16] = self.array()?;
        let crc = u32::from_le_bytes(self.array()?);
        let magic: [u8; 8] = self.array()?;
        if crc != crc32c::crc32c_append(crc32c::crc32c(&count), &hash) || magic != END_MAGIC {
            return Err(self.corrupt("invalid trailer"));
        }
        if u64::from_le_bytes(count) != rows {
            return Err(self.corrupt("row count mismatch"));
        }
        if hash != <[u8; 16]>::from(self.hash.finalize_reset()) {
            return Err(self.corrupt("file hash mismatch"));
        }
        match self.source.read(&mut [0]) {
            Ok(0) => Ok(hash),
            Ok(_) => Err(self.corrupt("unexpected data after the trailer")),
            Err(error) => Err(DumpError::io(self.path, "read")(error)),
        }
    }
}

/// Splits blocks into rows.
#[derive(Default)]
struct Rows {
    /// The start of a row that continues in the next block, including its length prefix.
    partial: Vec<u8>,
    count: u64,
}

impl Rows {
    fn feed(
        &mut self,
        data: &[u8],
        take: &mut impl FnMut(Bytes) -> Result<(), &'static str>,
    ) -> Result<(), &'static str> {
        let mut rest = data;
        while !self.partial.is_empty() {
            // Read byte by byte until the length prefix is complete, then take the rest of the row
            // at once.
            let missing = match row_bounds(&self.partial)? {
                Some((start, length)) => (start + length).saturating_sub(self.partial.len()),
                None => 1,
            };
            let Some((more, later)) = rest.split_at_checked(missing) else {
                self.partial.extend_from_slice(rest);
                return Ok(());
            };
            self.partial.extend_from_slice(more);
            rest = later;
            if let Some((start, length)) = row_bounds(&self.partial)?
                && self.partial.len() == start + length
            {
                let row = std::mem::take(&mut self.partial);
                self.take(Bytes::from(row).split_off(start), take)?;
            }
        }
        while let Some((start, length)) = row_bounds(rest)?
            && let Some((whole, later)) = rest.split_at_checked(start + length)
        {
            let row = whole.get(start..).unwrap_or_default();
            self.take(Bytes::copy_from_slice(row), take)?;
            rest = later;
        }
        self.partial.extend_from_slice(rest);
        Ok(())
    }

    fn take(
        &mut self,
        row: Bytes,
        take: &mut impl FnMut(Bytes) -> Result<(), &'static str>,
    ) -> Result<(), &'static str> {
        self.count += 1;
        take(row)
    }
}

/// Parses the length prefix at the start of `bytes`. Returns the row's offset and length, or `None`
/// if the prefix is incomplete.
fn row_bounds(bytes: &[u8]) -> Result<Option<(usize, usize)>, &'static str> {
    // A row's length is below 2^28, so its varint has at most four bytes.
    let mut length = 0;
    for (index, byte) in bytes.iter().take(4).enumerate() {
        length |= usize::from(byte & 0x7f) << (7 * index);
        if byte & 0x80 == 0 {
            if length > MAX_ROW_BYTES {
                return Err("invalid row length");
            }
            return Ok(Some((index + 1, length)));
        }
    }
    if bytes.len() >= 4 { Err("invalid row length") } else { Ok(None) }
}
