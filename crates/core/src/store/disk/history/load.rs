//! Reads the history files at startup, which takes most of its time. Several files are read at
//! once, and their records are replayed in order.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

use super::super::StorageError;
use super::layout::{files, open_file};
use super::record::{RecordReader, ScannedRecord};
use crate::encryption::Keys;
use crate::file_io::at_path;
use crate::store::HistoryEntry;

/// Number of files that are read at once.
const PARALLEL_FILES: usize = 3;
/// Number of changes in one message. One message per record would cost more than reading it.
const MESSAGE_CHANGES: usize = 512;
/// Number of messages by which a reader may be ahead of the replay, which is about 3 MiB.
const QUEUED_MESSAGES: usize = 32;

/// A record's effect on the history.
enum HistoryChange {
    Put(Arc<HistoryEntry>),
    Remove(u64),
}

/// The place at which reading a file stopped.
struct FileEnd {
    /// Whether the data ends there, possibly within a record.
    is_at_end: bool,
    needs_truncation: bool,
}

/// The records to load.
#[derive(Clone, Copy)]
struct RecordFilter<'a> {
    applied: Option<u64>,
    floor_id: u64,
    keys: &'a Keys,
}

/// Loads the history entries as of log index `applied`, sorted by ID. Their payloads stay on disk.
/// Entries up to ID `floor_id` are known to be removed, so their records are not decoded. Also
/// returns whether reading stopped at the end of the newest file instead of at a damaged or later record.
pub(in crate::store::disk) fn read(
    dir: &Path,
    applied: Option<u64>,
    floor_id: u64,
    keys: &Keys,
) -> Result<(Vec<Arc<HistoryEntry>>, bool), StorageError> {
    let filter = RecordFilter { applied, floor_id, keys };
    let mut unread = files(dir)?.into_iter();
    let mut entries = BTreeMap::new();
    let mut is_at_end = false;
    thread::scope(|scope| -> Result<(), StorageError> {
        let mut readers = VecDeque::new();
        loop {
            for (number, path) in unread.by_ref().take(PARALLEL_FILES - readers.len()) {
                let (sender, receiver) = sync_channel(QUEUED_MESSAGES);
                let reader = thread::Builder::new()
                    .name("store-history".to_owned())
                    .spawn_scoped(scope, move || read_file(&path, number, filter, &sender))?;
                readers.push_back((reader, receiver));
            }
            let Some((reader, receiver)) = readers.pop_front() else { return Ok(()) };
            for change in receiver.into_iter().flatten() {
                match change {
                    // A later record with the same ID is a copy made by compaction.
                    HistoryChange::Put(entry) => entries.insert(entry.id, entry),
                    HistoryChange::Remove(id) => entries.remove(&id),
                };
            }
            let end = reader.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
            // An older file was synced before the next one was created, so it cannot lose its tail.
            is_at_end = end.is_at_end && readers.is_empty();
            if end.needs_truncation {
                // The later files do not count. Dropping their receivers stops their readers.
                return Ok(());
            }
        }
    })?;
    Ok((entries.into_values().collect(), is_at_end))
}

/// Sends the changes of one file, in order.
fn read_file(
    path: &Path,
    number: u32,
    filter: RecordFilter<'_>,
    sender: &SyncSender<Vec<HistoryChange>>,
) -> Result<FileEnd, StorageError> {
    let send = |changes| sender.send(changes).map_err(|_| StorageError::Closing);
    let mut reader = RecordReader::open(open_file(path, number, filter.keys)?, 0, filter.applied);
    let mut changes = Vec::new();
    while let Some(ScannedRecord { id, location, stored }) = reader.next().map_err(at_path(path))? {
        if stored.is_empty() {
            changes.push(HistoryChange::Remove(id));
        } else if id > filter.floor_id {
            let row = location.file.decrypt(id, stored, path)?;
            changes.push(HistoryChange::Put(Arc::new(HistoryEntry::on_disk(&row, location)?)));
        }
        if changes.len() == MESSAGE_CHANGES {
            send(std::mem::take(&mut changes))?;
        }
    }
    send(changes)?;
    Ok(FileEnd {
        is_at_end: reader.is_at_end().map_err(at_path(path))?,
        needs_truncation: reader.needs_truncation()?,
    })
}
