//! Log recovery: replays every segment, and distinguishes a torn tail from corruption.
//!
//! The sectors of a large write can reach the disk in any order, so valid records after a bad one
//! do not prove corruption. Each record therefore carries `synced`, the offset that was durable
//! when it was written. A bad record at offset x is a torn tail, unless a later valid record has
//! `synced` > x, or a later segment exists. Both prove that x was durable, because a segment is
//! started only after the previous one was synced.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_core::encryption::Keys;
use quorate_core::file_io::read_into;

use super::corruption::LogCorruption;
use super::disk::LogDisk;
use super::record::{
    self, DecodedRecord, KIND_OFFSET, RECORD_HEADER_BYTES, RecordHeader, RecordKind,
};
use super::segment::{self, Segment};
use super::state::{EntryLocation, LogIndexState, Placement};
use super::{LogError, LogSummary};
use crate::types::LogIndex;

/// Size of the buffer for scanning a file.
const SCAN_BUFFER_BYTES: usize = 1 << 20;

/// The result of replaying the segments.
#[derive(Debug)]
pub(super) struct Replay {
    /// The recovered state.
    pub(super) state: LogIndexState,
    /// The end of the log, or `None` if there is no segment.
    pub(super) tail: Option<Tail>,
    /// Statistics of the scan.
    pub(super) summary: LogSummary,
}

/// The end of the valid records in the newest segment, as found by recovery.
#[derive(Debug)]
pub(super) struct Tail {
    /// The newest segment.
    pub(super) segment: Arc<Segment>,
    /// The offset at which the segment's valid records end.
    pub(super) end: u64,
    /// Whether the segment's last record is a seal, after which the log continues in a new segment.
    pub(super) is_sealed: bool,
    /// The offset up to which the segment is known to be durable.
    synced: u64,
    /// The offset after the last nonzero byte that follows the valid records, or `end` if there is
    /// none.
    dirty_end: u64,
}

/// Replays the log in a directory, caching at most `cache_bytes` of its entries. Without `keys`,
/// encrypted entries are replayed as blank ones, so only the summary is meaningful.
///
/// # Errors
/// [`LogError::Io`], [`LogError::Corrupt`], [`LogError::NewerFormat`], [`LogError::NewerRecord`],
/// [`LogError::Encryption`].
pub(super) fn replay(
    dir: &Path,
    cache_bytes: usize,
    writable: bool,
    keys: Option<&Keys>,
) -> Result<Replay, LogError> {
    let files = segment::list(dir)?;
    let mut replayer = Replayer {
        state: LogIndexState::default(),
        summary: LogSummary { segments: files.len(), ..LogSummary::default() },
        expected: None,
        cache_bytes,
    };
    let mut tail = None;
    let newest = files.last().map(|(sequence, _)| *sequence);
    for (sequence, path) in &files {
        let mut segment = Segment::open(path, *sequence, writable)?;
        if let Some(keys) = keys {
            segment.encryption.unlock(keys, path)?;
        }
        let segment = Arc::new(segment);
        let begin = segment.header.first_index;
        if replayer.expected.get_or_insert(begin) != &begin {
            return Err(LogError::corrupt(path, 20, LogCorruption::FirstIndexMismatch));
        }
        let scan = replayer.segment(&segment)?;
        if Some(*sequence) == newest {
            tail = Some(find_end(segment, &scan)?);
        } else if !scan.is_sealed {
            return Err(LogError::corrupt(
                path,
                scan.end,
                LogCorruption::InvalidRecordInOlderSegment,
            ));
        }
    }
    if let (Some((first, path)), Some(tail)) = (files.first(), &tail) {
        replayer.check_complete(*first, path)?;
        replayer.summary.torn_at =
            (tail.dirty_end > tail.end).then(|| (tail.segment.path.clone(), tail.end));
    }
    let Replayer { state, mut summary, .. } = replayer;
    summary.entries = state.placed_entries();
    summary.purged = state.purged;
    summary.last_log_id = state.last;
    summary.vote = state.vote;
    summary.committed = state.committed;
    Ok(Replay { state, tail, summary })
}

impl Tail {
    /// Makes the recovered tail durable. Rewrites the records that may never have been synced,
    /// because after a failed fsync the page cache can hold data that the disk does not. Zeroes the
    /// torn part, because an old record there would look valid again if a new record happened to
    /// end exactly where it starts. Then syncs.
    ///
    /// # Errors
    /// [`LogError::Io`] if a file operation fails.
    pub(super) fn repair(&self, disk: &LogDisk) -> Result<(), LogError> {
        let Segment { file, path, .. } = &*self.segment;
        let wrap = |e| LogError::io(path, "repair", e);
        let mut buffer = vec![0; SCAN_BUFFER_BYTES];
        let mut offset = self.synced;
        while offset < self.end {
            let len = usize::try_from(self.end - offset)
                .map_or(SCAN_BUFFER_BYTES, |n| n.min(SCAN_BUFFER_BYTES));
            let bytes = buffer.get_mut(..len).unwrap_or_default();
            file.read_exact_at(bytes, offset).map_err(wrap)?;
            disk.write_at(file, bytes, offset).map_err(wrap)?;
            offset += len as u64;
        }
        segment::zero(disk, file, self.end, self.dirty_end, || true).map_err(wrap)?;
        disk.sync_now(file).map_err(wrap)
    }
}

struct Replayer {
    state: LogIndexState,
    summary: LogSummary,
    /// The index that the next entry record must have. `None` until the oldest segment is opened.
    expected: Option<LogIndex>,
    cache_bytes: usize,
}

/// The result of scanning one segment.
struct SegmentScan {
    end: u64,
    is_sealed: bool,
    synced: u64,
}

impl Replayer {
    fn segment(&mut self, segment: &Arc<Segment>) -> Result<SegmentScan, LogError> {
        self.state.add_segment(Arc::clone(segment));
        let mut records = SegmentRecords::new(segment)?;
        let state_end = segment.first_record() + u64::from(segment.header.state_bytes);
        let mut scan =
            SegmentScan { end: segment.first_record(), is_sealed: false, synced: state_end };
        while !scan.is_sealed
            && let Some((header, payload)) = records.next(segment)?
        {
            let corrupt = |reason| LogError::corrupt(&segment.path, scan.end, reason);
            // The checksum is valid, so a failure to decrypt is not a torn write.
            let sequence = segment.header.sequence;
            let plaintext =
                segment.encryption.decrypt(sequence, &header, payload, &segment.path)?;
            let decoded = record::decode(&header, &plaintext).map_err(corrupt)?;
            if decoded == DecodedRecord::Unknown {
                let path = segment.path.clone();
                let offset = scan.end;
                return Err(LogError::NewerRecord { path, offset });
            }
            scan.is_sealed = decoded == DecodedRecord::Seal;
            let offset =
                u32::try_from(scan.end).map_err(|_| corrupt(LogCorruption::RecordOffset))?;
            self.apply(decoded, EntryLocation { offset, len: header.len }).map_err(corrupt)?;
            scan.synced = scan.synced.max(u64::from(header.synced));
            scan.end += (RECORD_HEADER_BYTES + payload.len()) as u64;
            self.summary.records += 1;
        }
        if scan.end < state_end {
            return Err(LogError::corrupt(&segment.path, scan.end, LogCorruption::InvalidRecord));
        }
        self.summary.bytes += scan.end;
        scan.synced = scan.synced.min(scan.end);
        Ok(scan)
    }

    fn apply(
        &mut self,
        decoded: DecodedRecord,
        location: EntryLocation,
    ) -> Result<(), LogCorruption> {
        let state = &mut self.state;
        match decoded {
            DecodedRecord::Entry(entry) => {
                let index = entry.log_id.index;
                // The first entry of an empty log may have any index. Later ones must follow
                // without a gap.
                let begins = state.last.is_none() && state.placed_entries() == 0;
                if self.expected != Some(index) && !(begins && self.expected == Some(0)) {
                    return Err(LogCorruption::EntryOutOfSequence);
                }
                self.expected = Some(index + 1);
                state.append(entry);
                state.place(&Placement::Entry(index, location));
                state.evict(self.cache_bytes);
            }
            DecodedRecord::TruncateAfter(after) => {
                let next = after.map_or(0, |id| id.index + 1);
                state.truncate_after(after);
                state.place(&Placement::TruncateFrom(next));
                let floor = state.purged.map_or(0, |id| id.index + 1);
                self.expected = self.expected.map(|expected| expected.min(next).max(floor));
            }
            DecodedRecord::Purged(upto) => {
                state.purge(upto);
                state.place(&Placement::Purge(upto.index));
                self.expected = self.expected.max(Some(upto.index + 1));
            }
            DecodedRecord::Vote(vote) => state.vote = Some(vote),
            DecodedRecord::Committed(committed) => state.committed = committed,
            DecodedRecord::Seal | DecodedRecord::Unknown => {}
        }
        Ok(())
    }

    /// Checks that no old segment is missing: the log must start with segment 1, or directly after
    /// the last purged entry. `first` is the oldest segment's sequence number.
    fn check_complete(&self, first: u64, path: &Path) -> Result<(), LogError> {
        let is_complete = match self.state.purged {
            None => first == 1,
            Some(purged) => {
                let next = self.state.placed_first().or(self.expected);
                next == Some(purged.index + 1)
            }
        };
        if is_complete {
            Ok(())
        } else {
            Err(LogError::corrupt(path, 20, LogCorruption::OlderSegmentsMissing))
        }
    }
}

/// A reader that yields a segment's records up to the first invalid one.
struct SegmentRecords {
    reader: BufReader<File>,
    remaining: u64,
    payload: Vec<u8>,
}

impl SegmentRecords {
    fn new(segment: &Segment) -> Result<Self, LogError> {
        let wrap = |e| LogError::io(&segment.path, "read", e);
        let mut file = segment.file.try_clone().map_err(wrap)?;
        let len = file.metadata().map_err(wrap)?.len();
        file.seek(SeekFrom::Start(segment.first_record())).map_err(wrap)?;
        let remaining = len.saturating_sub(segment.first_record());
        let reader = BufReader::with_capacity(SCAN_BUFFER_BYTES / 4, file);
        Ok(Self { reader, remaining, payload: Vec::new() })
    }

    fn next(&mut self, segment: &Segment) -> Result<Option<(RecordHeader, &[u8])>, LogError> {
        let wrap = |e| LogError::io(&segment.path, "read", e);
        if self.remaining < RECORD_HEADER_BYTES as u64 {
            return Ok(None);
        }
        let mut header = [0; RECORD_HEADER_BYTES];
        self.reader.read_exact(&mut header).map_err(wrap)?;
        self.remaining -= RECORD_HEADER_BYTES as u64;
        let Some(header) = RecordHeader::parse(&header) else { return Ok(None) };
        if u64::from(header.len) > self.remaining {
            return Ok(None);
        }
        self.payload.resize(usize::try_from(header.len).unwrap_or(0), 0);
        self.reader.read_exact(&mut self.payload).map_err(wrap)?;
        self.remaining -= u64::from(header.len);
        Ok(header.matches(segment.seed, &self.payload).then_some((header, self.payload.as_slice())))
    }
}

/// Scans the bytes after the newest segment's last valid record, to find the end of a torn write.
/// Fails if a later record shows that the invalid bytes had already been fsynced.
fn find_end(segment: Arc<Segment>, scan: &SegmentScan) -> Result<Tail, LogError> {
    let wrap = |e| LogError::io(&segment.path, "read", e);
    let file_end = segment.file.metadata().map_err(wrap)?.len();
    let mut dirty_end = scan.end;
    let zeros = vec![0; SCAN_BUFFER_BYTES];
    let mut buffer = zeros.clone();
    let mut offset = scan.end;
    while offset < file_end {
        let read = read_into(&segment.file, &mut buffer, offset).map_err(wrap)?;
        let bytes = buffer.get(..read).unwrap_or_default();
        // Nearly all of the tail is zero, and comparing slices is much faster than testing each
        // byte.
        if zeros.get(..read) != Some(bytes)
            && let Some(last) = bytes.iter().rposition(|byte| *byte != 0)
        {
            dirty_end = offset + last as u64 + 1;
            for (at, window) in bytes.windows(RECORD_HEADER_BYTES).enumerate() {
                let at = offset + at as u64;
                if proves_corruption(&segment, window, at, scan.end, file_end).map_err(wrap)? {
                    return Err(LogError::corrupt(
                        &segment.path,
                        scan.end,
                        LogCorruption::InvalidRecord,
                    ));
                }
            }
        }
        // Overlap the reads, so that a record header that spans two of them is found.
        let step = if read < SCAN_BUFFER_BYTES { read } else { read - (RECORD_HEADER_BYTES - 1) };
        if step == 0 {
            break;
        }
        offset += step as u64;
    }
    Ok(Tail { end: scan.end, is_sealed: scan.is_sealed, synced: scan.synced, dirty_end, segment })
}

/// Returns whether offset `at` holds a valid record that was written after the bytes at
/// `invalid_offset` were fsynced. If so, those bytes are corrupt rather than torn.
fn proves_corruption(
    segment: &Segment,
    header: &[u8],
    at: u64,
    invalid_offset: u64,
    file_end: u64,
) -> io::Result<bool> {
    // Check the record type byte first, because it rules out most offsets cheaply.
    let kind = header.get(KIND_OFFSET).and_then(|kind| RecordKind::from_number(*kind));
    if matches!(kind, None | Some(RecordKind::Unknown(_))) {
        return Ok(false);
    }
    let Some(header) = RecordHeader::parse(header) else { return Ok(false) };
    let synced = u64::from(header.synced);
    let body = at + RECORD_HEADER_BYTES as u64;
    if synced <= invalid_offset || synced > at || body + u64::from(header.len) > file_end {
        return Ok(false);
    }
    let mut payload = vec![0; usize::try_from(header.len).unwrap_or(0)];
    segment.file.read_exact_at(&mut payload, body)?;
    Ok(header.matches(segment.seed, &payload))
}

/// Checks the log of a directory without changing anything. Needs no keys, because checksums cover
/// the ciphertext.
///
/// # Errors
/// [`LogError::Locked`] while a node has the log open. Otherwise fails like
/// [`super::LogStore::open`].
pub fn verify(dir: &Path) -> Result<LogSummary, LogError> {
    verify_dir(dir, None)
}

/// Checks the log like [`verify`], and also decrypts its entries.
///
/// # Errors
/// Fails like [`verify`], or with [`LogError::Encryption`].
pub fn verify_with_keys(dir: &Path, keys: &Keys) -> Result<LogSummary, LogError> {
    verify_dir(dir, Some(keys))
}

fn verify_dir(dir: &Path, keys: Option<&Keys>) -> Result<LogSummary, LogError> {
    let path: PathBuf = dir.join(super::LOCK_FILE);
    let _lock = match File::open(&path) {
        Ok(lock) => {
            lock.try_lock_shared().map_err(|e| super::lock_error(&path, e))?;
            Some(lock)
        }
        Err(e) if e.kind() == io::ErrorKind::NotFound => None,
        Err(e) => return Err(LogError::io(&path, "open", e)),
    };
    Ok(replay(dir, 0, false, keys)?.summary)
}
