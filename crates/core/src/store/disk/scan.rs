//! Reads all sled entries in key order, on a thread that stays ahead of the reader.
//!
//! sled's cache evicts nothing until a cache shard has had 64 accesses, regardless of its capacity.
//! A scan touches each page once, so the cache can grow to 16,384 pages, or about 1 GB. The scan
//! therefore closes sled after each range of entries (a slice). Opening a large database is slow,
//! so each slice covers half of the unread data. The cache and the state that was built so far then
//! stay within the size of the complete state.

use std::ops::Bound;
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;

use sled::IVec;

use super::sled_db::{catch_sled_panic, open_db};
use super::{DiskOptions, StorageError};

/// Bytes of entries that are passed to the reader at once. They fit in a CPU cache.
const GROUP_BYTES: usize = 128 * 1024;
/// Maximum number of groups that wait for the reader.
const QUEUED_GROUPS: usize = 16;

/// A key and its value.
pub(super) type SledEntry = (IVec, IVec);
/// Consecutive entries, or the error that ended the scan.
type Group = Result<Vec<SledEntry>, StorageError>;

/// The sizes of the slices of one scan.
#[derive(Debug, Clone, Copy)]
pub(super) struct Slices {
    /// An estimate of the bytes that have not been read yet.
    pub(super) unread_bytes: u64,
    pub(super) min_bytes: u64,
}

impl Slices {
    /// Returns the size of the next slice.
    fn take(&mut self) -> u64 {
        self.unread_bytes /= 2;
        self.unread_bytes.max(self.min_bytes)
    }
}

/// Sends about `max_bytes` of the entries that follow the key `after`. Returns the last key sent,
/// or `None` if no entry remains or the reader has stopped.
fn send_slice(
    db: &sled::Db,
    after: IVec,
    max_bytes: u64,
    groups: &SyncSender<Group>,
) -> Result<Option<IVec>, StorageError> {
    let mut group = Vec::new();
    let mut group_bytes = 0;
    let mut slice_bytes = 0;
    let mut last = None;
    for entry in db.range((Bound::Excluded(after), Bound::Unbounded)) {
        let (key, value) = entry?;
        let bytes = key.len() + value.len();
        group_bytes += bytes;
        slice_bytes += bytes as u64;
        last = (slice_bytes >= max_bytes).then(|| key.clone());
        group.push((key, value));
        if last.is_some() {
            break;
        }
        if group_bytes >= GROUP_BYTES {
            group_bytes = 0;
            let next = Vec::with_capacity(group.len());
            if groups.send(Ok(std::mem::replace(&mut group, next))).is_err() {
                return Ok(None);
            }
        }
    }
    let is_received = groups.send(Ok(group)).is_ok();
    Ok(last.filter(|_| is_received))
}

/// A cursor over all sled entries. Dropping it stops the scanning thread.
pub(super) struct Scan {
    groups: Receiver<Group>,
    current: std::vec::IntoIter<SledEntry>,
}

impl Scan {
    /// Starts scanning `db`, the open database in `dir`.
    pub(super) fn start<'scope>(
        scope: &'scope thread::Scope<'scope, '_>,
        db: sled::Db,
        dir: &'scope Path,
        options: &'scope DiskOptions,
        mut slices: Slices,
    ) -> Result<Self, StorageError> {
        let (sender, groups) = sync_channel(QUEUED_GROUPS);
        let scan = move || {
            let scanned = catch_sled_panic(|| {
                // The empty key sorts first and is unused.
                let mut db = db;
                let mut after = IVec::default();
                while let Some(last) = send_slice(&db, after, slices.take(), &sender)? {
                    drop(db);
                    db = open_db(dir, options)?;
                    after = last;
                }
                Ok(())
            });
            if let Err(error) = scanned {
                // Sending fails only if the reader has already stopped with its own error.
                drop(sender.send(Err(error)));
            }
        };
        thread::Builder::new().name("store-scan".to_owned()).spawn_scoped(scope, scan)?;
        Ok(Self { groups, current: Vec::new().into_iter() })
    }

    pub(super) fn next(&mut self) -> Result<Option<SledEntry>, StorageError> {
        loop {
            if let Some(entry) = self.current.next() {
                return Ok(Some(entry));
            }
            let Ok(group) = self.groups.recv() else { return Ok(None) };
            self.current = group?.into_iter();
        }
    }
}
