//! Reads all sled entries in key order, on a thread that stays one step ahead of the reader.
//!
//! The scan copies one range of entries (a slice) at a time, and closes sled after each
//! slice. Closing frees sled's cache, which evicts nothing until a cache shard has had
//! 64 accesses, regardless of its capacity. A single scan touches each page once, so it would keep
//! the entire directory in memory.

use std::ops::{Bound, Range};
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;

use super::sled_tree::{catch_sled_panic, open_db};
use super::{DiskOptions, StorageError};

/// A key and its value.
type Pair<'a> = (&'a [u8], &'a [u8]);

/// A range of consecutive sled entries, copied into one buffer.
#[derive(Default)]
struct Slice {
    bytes: Vec<u8>,
    /// The ranges of each key and value within `bytes`.
    entries: Vec<(Range<usize>, Range<usize>)>,
    is_last: bool,
}

impl Slice {
    fn put(&mut self, bytes: &[u8]) -> Range<usize> {
        let begin = self.bytes.len();
        self.bytes.extend_from_slice(bytes);
        begin..self.bytes.len()
    }

    fn get(&self, index: usize) -> Option<Pair<'_>> {
        let (key, value) = self.entries.get(index)?;
        Some((self.bytes.get(key.clone())?, self.bytes.get(value.clone())?))
    }

    /// Replaces the contents with about `max_bytes` of the entries that follow the key `last`, and
    /// advances `last`.
    fn fill(&mut self, db: &sled::Db, last: &mut Vec<u8>, max_bytes: u64) -> sled::Result<()> {
        self.bytes.clear();
        self.entries.clear();
        for entry in db.range::<Vec<u8>, _>((Bound::Excluded(last.clone()), Bound::Unbounded)) {
            let (key, value) = entry?;
            let ranges = (self.put(&key), self.put(&value));
            self.entries.push(ranges);
            if self.bytes.len() as u64 >= max_bytes {
                *last = key.to_vec();
                return Ok(());
            }
        }
        self.is_last = true;
        Ok(())
    }
}

/// A cursor over all sled entries. Dropping it stops the scanning thread.
///
/// Two buffers alternate between the threads. Reusing them avoids a page fault for every 4 KiB.
pub(super) struct Scan {
    filled: Receiver<Result<Slice, StorageError>>,
    emptied: SyncSender<Slice>,
    current: Slice,
    next: usize,
}

impl Scan {
    pub(super) fn start<'scope>(
        scope: &'scope thread::Scope<'scope, '_>,
        dir: &'scope Path,
        options: &'scope DiskOptions,
        slice_bytes: u64,
    ) -> Result<Self, StorageError> {
        let (emptied, buffers) = sync_channel(2);
        let (slices, filled) = sync_channel(2);
        let scan = move || {
            // The empty key sorts first and is unused.
            let mut last = Vec::new();
            for mut slice in std::iter::once(Slice::default()).chain(buffers) {
                let read = catch_sled_panic(|| {
                    Ok(slice.fill(&open_db(dir, options)?, &mut last, slice_bytes)?)
                });
                let is_finished = read.is_err() || slice.is_last;
                if slices.send(read.map(|()| slice)).is_err() || is_finished {
                    break;
                }
            }
        };
        thread::Builder::new().name("store-scan".to_owned()).spawn_scoped(scope, scan)?;
        Ok(Self { filled, emptied, current: Slice::default(), next: 0 })
    }

    pub(super) fn next(&mut self) -> Result<Option<Pair<'_>>, StorageError> {
        if self.next == self.current.entries.len() && !self.current.is_last {
            // Sending fails if the thread has already read the last slice.
            drop(self.emptied.send(std::mem::take(&mut self.current)));
            self.current = self.filled.recv().map_err(std::io::Error::other)??;
            self.next = 0;
        }
        self.next += 1;
        Ok(self.current.get(self.next - 1))
    }
}
