//! Decides where the log writes zeros before its records.
//!
//! The first write to a reserved block changes the file's metadata, which nearly doubles the time of
//! a small fsync. Zeros move that cost out of the way, but write each block twice. They pay off
//! only while the fsyncs are small.

use std::ops::Range;

/// The average size of an fsync from which zeros cost more disk time than they save.
const LARGE_SYNC_BYTES: u64 = 48 << 10;
/// The number of recent fsyncs that dominate the average.
const AVERAGED_SYNCS: u64 = 64;
/// Size of one write of zeros, small enough that it does not delay an fsync noticeably.
pub(super) const CHUNK_BYTES: u32 = 1 << 20;

/// The recent size of the log's fsyncs, and the extent of the zeros in the current segment.
#[derive(Debug)]
pub(super) struct ZeroFill {
    average_sync_bytes: u64,
    /// The offset from which the segment's blocks may be only reserved.
    filled_end: u64,
}

impl ZeroFill {
    pub(super) const fn new(filled_end: u64) -> Self {
        Self { average_sync_bytes: 0, filled_end }
    }

    /// Moves to a segment whose blocks have been written up to `filled_end`.
    pub(super) const fn enter_segment(&mut self, filled_end: u64) {
        self.filled_end = filled_end;
    }

    /// Returns whether the next segment should be filled in the background. A quiet node, whose
    /// segment is less than a quarter full, does not need it yet.
    pub(super) const fn wants_next_segment(&self, offset: u64, capacity: u64) -> bool {
        self.are_syncs_small() && offset > capacity / 4
    }

    /// Counts an fsync of the `unsynced` records, and returns the range after them to fill first.
    /// That range is empty unless small writes have followed large ones or a restart.
    pub(super) fn before_sync(&mut self, unsynced: Range<u64>, capacity: u64) -> Range<u64> {
        let Range { start, end } = unsynced;
        let earlier = self.average_sync_bytes * (AVERAGED_SYNCS - 1);
        self.average_sync_bytes = (earlier + end.saturating_sub(start)) / AVERAGED_SYNCS;
        if end <= self.filled_end || !self.are_syncs_small() {
            return end..end;
        }
        self.filled_end = capacity.clamp(end, end + u64::from(CHUNK_BYTES));
        end..self.filled_end
    }

    const fn are_syncs_small(&self) -> bool {
        self.average_sync_bytes < LARGE_SYNC_BYTES
    }
}
