//! Append-only files that hold the large rows, so that sled stores only their locations. sled would
//! read, cache and rewrite each of them together with the other rows of its tree node.
//!
//! A record is `crc32c | key length | row length | sled key | row`. The checksum covers the lengths
//! and the key, and the row's own checksum is in sled. A record is live if its sled entry refers to
//! it, so the files need no tombstones and no index in memory.
//!
//! Records are durable before the sled batch that refers to them, and that batch also stores where
//! the files end ([`RowExtent`]). Opening truncates whatever a crash left after that position, so
//! the files always consist of complete records.
//!
//! When more than half of the data is garbage, the oldest file's live records are appended to the
//! newest file, and the oldest is deleted once sled durably refers to the copies.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::background_sync::BackgroundSync;
use super::rows::{RowExtent, RowLocation, entry_crc};
use super::{StorageError, directory};
use crate::failpoint;
use crate::file_io::{at_path, retry_on_fd_exhaustion};

const FILE_PREFIX: &str = "rows.";
/// Size of a record's header: CRC32C, key length and row length.
const HEADER_BYTES: usize = 4 + 4 + 4;
/// Size of the read and write buffers. It fits in a CPU cache.
const BUFFER_BYTES: usize = 128 * 1024;

fn file_path(dir: &Path, number: u32) -> PathBuf {
    dir.join(format!("{FILE_PREFIX}{number:08}"))
}

/// Returns the error for a corrupt `part` of a row file.
pub(super) fn malformed(dir: &Path, number: u32, part: &'static str) -> StorageError {
    StorageError::MalformedFile { path: file_path(dir, number), part }
}

/// A row file and the number of its bytes that the store uses.
#[derive(Debug, Clone, Copy)]
pub(super) struct RowFile {
    number: u32,
    bytes: u64,
}

/// Lists all row files in a directory, oldest first.
fn list(dir: &Path) -> io::Result<Vec<RowFile>> {
    let mut files = Vec::new();
    for entry in retry_on_fd_exhaustion(|| fs::read_dir(dir))? {
        let entry = entry?;
        let name = entry.file_name();
        let number = name.to_str().and_then(|name| name.strip_prefix(FILE_PREFIX)?.parse().ok());
        if let Some(number) = number {
            files.push(RowFile {
                number,
                bytes: entry.metadata().map_err(at_path(&entry.path()))?.len(),
            });
        }
    }
    files.sort_unstable_by_key(|file| file.number);
    Ok(files)
}

/// Lists the row files up to the end of `extent`, oldest first.
pub(super) fn list_within(dir: &Path, extent: RowExtent) -> Result<Vec<RowFile>, StorageError> {
    let mut files = list(dir)?;
    let newest = files.iter().find(|file| file.number == extent.newest);
    if newest.map_or(0, |file| file.bytes) < extent.end {
        return Err(malformed(dir, extent.newest, "row file: it is truncated or missing"));
    }
    files.retain(|file| file.number < extent.newest);
    if extent.end > 0 {
        files.push(RowFile { number: extent.newest, bytes: extent.end });
    }
    Ok(files)
}

/// Deletes a directory's row files with a pause after each, because a disk may block while it
/// discards freed blocks.
pub(super) fn remove_slowly(dir: &Path, pause: Duration) -> io::Result<()> {
    // The directory may be missing. The caller's removal of it reports any other error.
    for file in list(dir).unwrap_or_default() {
        directory::remove_file(&file_path(dir, file.number))?;
        std::thread::sleep(pause);
    }
    Ok(())
}

fn header_crc(lengths: &[u8], key: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(lengths), key)
}

/// The row files of one directory.
#[derive(Debug)]
pub(super) struct RowFiles {
    dir: PathBuf,
    /// The size at which the newest file is closed.
    file_bytes: u64,
    extent: RowExtent,
    /// The closed files, oldest first.
    older: VecDeque<RowFile>,
    /// The writer of the newest file, from the first append on. It stays open, so that a batch needs
    /// no free file descriptor.
    writer: Option<BufWriter<File>>,
    has_unsynced_records: bool,
    /// The fsync of the last closed file. It overlaps with that of the newest file.
    closed_file_sync: BackgroundSync,
    /// The fsync of the directory after a file was created. It overlaps in the same way.
    directory_sync: BackgroundSync,
    /// The offset up to which compaction has read the oldest file.
    compacted: u64,
}

impl RowFiles {
    /// Opens the files, and removes everything after the end of `extent`.
    pub(super) fn open(dir: &Path, file_bytes: u64, extent: RowExtent) -> io::Result<Self> {
        let mut older = VecDeque::new();
        for file in list(dir)? {
            let path = file_path(dir, file.number);
            if file.number < extent.newest {
                older.push_back(file);
            } else if file.number > extent.newest {
                fs::remove_file(&path).map_err(at_path(&path))?;
            } else if file.bytes > extent.end {
                let file = retry_on_fd_exhaustion(|| File::options().write(true).open(&path));
                file.and_then(|file| file.set_len(extent.end)).map_err(at_path(&path))?;
            }
        }
        Ok(Self {
            dir: dir.to_path_buf(),
            file_bytes,
            extent,
            older,
            writer: None,
            has_unsynced_records: false,
            closed_file_sync: BackgroundSync::default(),
            directory_sync: BackgroundSync::default(),
            compacted: 0,
        })
    }

    /// Buffers a record of `row`, whose sled key is `key`, and counts it as live.
    pub(super) fn append(&mut self, key: &[u8], row: &[u8]) -> Result<RowLocation, StorageError> {
        let too_large = |_| StorageError::Malformed("row: larger than 4 GiB");
        let key_length = u32::try_from(key.len()).map_err(too_large)?;
        let row_length = u32::try_from(row.len()).map_err(too_large)?;
        let location = RowLocation {
            file: self.extent.newest,
            offset: u32::try_from(self.extent.end).map_err(too_large)?,
            bytes: u32::try_from(HEADER_BYTES + key.len() + row.len()).map_err(too_large)?,
        };
        let lengths = [key_length.to_be_bytes(), row_length.to_be_bytes()];
        let lengths = lengths.as_flattened();
        let crc = header_crc(lengths, key).to_be_bytes();
        let writer = self.writer()?;
        let parts: [&[u8]; 4] = [&crc, lengths, key, row];
        let written = parts.iter().try_for_each(|part| writer.write_all(part));
        written.map_err(|error| self.in_newest(error))?;
        self.has_unsynced_records = true;
        self.extent.end += u64::from(location.bytes);
        self.extent.live_bytes += u64::from(location.bytes);
        if self.extent.end >= self.file_bytes {
            self.rotate()?;
        }
        Ok(location)
    }

    /// Returns the writer of the newest file, which is created with its first record.
    fn writer(&mut self) -> Result<&mut BufWriter<File>, StorageError> {
        let writer = match self.writer.take() {
            Some(writer) => writer,
            None => {
                let is_new = self.extent.end == 0;
                let path = file_path(&self.dir, self.extent.newest);
                let open = || File::options().write(true).create(is_new).open(&path);
                let mut file = retry_on_fd_exhaustion(open).map_err(at_path(&path))?;
                file.seek(SeekFrom::Start(self.extent.end))?;
                if is_new {
                    let dir = self.dir.clone();
                    self.directory_sync.start(move || Ok(directory::sync_dir(&dir)?))?;
                }
                BufWriter::with_capacity(BUFFER_BYTES, file)
            }
        };
        Ok(self.writer.insert(writer))
    }

    /// Adds the newest file's name to an error.
    fn in_newest(&self, error: io::Error) -> io::Error {
        at_path(&file_path(&self.dir, self.extent.newest))(error)
    }

    fn rotate(&mut self) -> Result<(), StorageError> {
        let RowExtent { newest, end, live_bytes } = self.extent;
        let overflow = StorageError::Malformed("row files: the file number overflowed");
        let next = newest.checked_add(1).ok_or(overflow)?;
        if let Some(mut writer) = self.writer.take() {
            let path = file_path(&self.dir, newest);
            writer.flush().map_err(at_path(&path))?;
            let sync = move || Ok(writer.get_ref().sync_data().map_err(at_path(&path))?);
            self.closed_file_sync.start(sync)?;
        }
        self.older.push_back(RowFile { number: newest, bytes: end });
        self.extent = RowExtent { newest: next, end: 0, live_bytes };
        failpoint::point("rows-rolled");
        Ok(())
    }

    /// Counts a record as garbage, because its row was replaced, deleted or copied.
    pub(super) const fn release(&mut self, location: RowLocation) {
        self.extent.live_bytes = self.extent.live_bytes.saturating_sub(location.bytes as u64);
    }

    /// Makes the appended records durable. Returns the extent to store with their locations.
    pub(super) fn commit(&mut self) -> Result<RowExtent, StorageError> {
        if self.has_unsynced_records {
            if let Some(writer) = &mut self.writer {
                let synced = writer.flush().and_then(|()| writer.get_ref().sync_data());
                synced.map_err(|error| self.in_newest(error))?;
            }
            self.closed_file_sync.wait()?;
            self.directory_sync.wait()?;
            self.has_unsynced_records = false;
            failpoint::point("rows-appended");
        }
        Ok(self.extent)
    }

    /// Returns the paths of the closed files, which are durable after [`Self::commit`].
    pub(super) fn closed_paths(&self) -> impl Iterator<Item = PathBuf> {
        self.older.iter().map(|file| file_path(&self.dir, file.number))
    }

    /// Returns the total size of the files.
    pub(super) fn bytes(&self) -> u64 {
        self.older.iter().map(|file| file.bytes).sum::<u64>() + self.extent.end
    }

    /// Returns whether more than half of the data, beyond two files, is garbage.
    pub(super) fn needs_compaction(&self) -> bool {
        self.bytes() > 2 * (self.extent.live_bytes + self.file_bytes)
    }

    /// Returns a reader of the oldest closed file, at the first record that compaction has not seen.
    pub(super) fn read_oldest(&self) -> io::Result<Option<RowReader>> {
        let oldest = self.older.front();
        oldest.map(|file| RowReader::open(&self.dir, *file, self.compacted)).transpose()
    }

    /// Records that sled refers to none of the records that `reader` has returned.
    pub(super) const fn mark_compacted(&mut self, reader: &RowReader) {
        self.compacted = reader.offset;
    }

    /// Forgets the oldest file, and returns its path for deletion. If the file survives a crash, it
    /// is compacted again.
    pub(super) fn take_oldest(&mut self) -> Option<PathBuf> {
        self.compacted = 0;
        self.older.pop_front().map(|file| file_path(&self.dir, file.number))
    }
}

/// A cursor over the records of one row file.
pub(super) struct RowReader {
    path: PathBuf,
    file: RowFile,
    source: BufReader<File>,
    /// The offset of the next record.
    offset: u64,
    key: Vec<u8>,
    /// The length of the current record's row, or 0 once the row has been read.
    unread_row: u32,
}

impl RowReader {
    /// Starts reading at `offset`, which must be a record boundary.
    pub(super) fn open(dir: &Path, file: RowFile, offset: u64) -> io::Result<Self> {
        let path = file_path(dir, file.number);
        let mut source = retry_on_fd_exhaustion(|| File::open(&path)).map_err(at_path(&path))?;
        source.seek(SeekFrom::Start(offset))?;
        let source = BufReader::with_capacity(BUFFER_BYTES, source);
        Ok(Self { path, file, source, offset, key: Vec::new(), unread_row: 0 })
    }

    /// Returns whether the last record has been returned.
    pub(super) const fn is_at_end(&self) -> bool {
        self.offset >= self.file.bytes
    }

    /// Advances to the next record and returns its location, or `None` at the end of the file.
    pub(super) fn next(&mut self) -> Result<Option<RowLocation>, StorageError> {
        if self.is_at_end() {
            return Ok(None);
        }
        let malformed = || StorageError::MalformedFile {
            path: self.path.clone(),
            part: "record in a row file",
        };
        self.source.seek_relative(self.unread_row.into()).map_err(at_path(&self.path))?;
        let mut header = [[0; 4]; HEADER_BYTES / 4];
        self.source.read_exact(header.as_flattened_mut()).map_err(at_path(&self.path))?;
        let [crc, key_length, row_length] = header.map(u32::from_be_bytes);
        let bytes = HEADER_BYTES as u64 + u64::from(key_length) + u64::from(row_length);
        // This check also limits the allocations for lengths that are not verified yet.
        if self.offset + bytes > self.file.bytes {
            return Err(malformed());
        }
        self.key.resize(key_length as usize, 0);
        self.source.read_exact(&mut self.key).map_err(at_path(&self.path))?;
        let [_, lengths @ ..] = header;
        if crc != header_crc(lengths.as_flattened(), &self.key) {
            return Err(malformed());
        }
        let location = RowLocation {
            file: self.file.number,
            offset: u32::try_from(self.offset).map_err(|_| malformed())?,
            bytes: u32::try_from(bytes).map_err(|_| malformed())?,
        };
        self.offset += bytes;
        self.unread_row = row_length;
        Ok(Some(location))
    }

    /// Returns the sled key of the current record.
    pub(super) fn key(&self) -> &[u8] {
        &self.key
    }

    /// Reads the row of the current record into `row`, and verifies it against sled's checksum.
    pub(super) fn read_row(&mut self, crc: u32, row: &mut Vec<u8>) -> Result<(), StorageError> {
        row.resize(std::mem::take(&mut self.unread_row) as usize, 0);
        self.source.read_exact(row).map_err(at_path(&self.path))?;
        if crc != entry_crc(&self.key, row) {
            let path = self.path.clone();
            return Err(StorageError::MalformedFile { path, part: "entry checksum in a row file" });
        }
        Ok(())
    }
}
