//! Turns a preallocated file into a segment.

use std::path::Path;
use std::sync::Arc;

use quorate_core::encryption::Keys;

use super::SegmentState;
use crate::log::LogError;
use crate::log::disk::LogDisk;
use crate::log::record::{PendingRecord, RECORD_HEADER_BYTES, RecordKind};
use crate::log::segment::{PreallocatedFile, Segment, SegmentHeader};
use crate::log::segment_encryption::SegmentEncryption;
use crate::types::{LogId, LogIndex};

/// The first bytes of a new segment: its header and its initial vote, commit and purge records.
/// They must be written to the preallocated file and synced before it gets its `.seg` name.
pub(in crate::log) struct PreparedSegment {
    pub(super) segment: Arc<Segment>,
    pub(super) bytes: Vec<u8>,
}

impl PreparedSegment {
    /// # Errors
    /// [`LogError::Io`] if a file operation fails.
    pub(in crate::log) fn new(
        disk: &LogDisk,
        dir: &Path,
        preallocated: &PreallocatedFile,
        first_index: LogIndex,
        segment_state: &SegmentState,
        keys: &Keys,
    ) -> Result<Self, LogError> {
        let wrap = |op| move |e| LogError::io(&preallocated.path, op, e);
        let SegmentState { vote, committed, purged } = segment_state;
        let control =
            |kind, id: &Option<LogId>| id.as_ref().map(|id| PendingRecord::control(kind, Some(id)));
        let records: Vec<_> = [
            vote.as_ref().map(PendingRecord::vote),
            control(RecordKind::Committed, committed),
            control(RecordKind::Purged, purged),
        ]
        .into_iter()
        .flatten()
        .collect();
        let state_bytes: usize =
            records.iter().map(|record| RECORD_HEADER_BYTES + record.payload_bytes()).sum();
        let state_bytes = u32::try_from(state_bytes).unwrap_or(0);
        let header = SegmentHeader::new(disk, preallocated.sequence, first_index, state_bytes)
            .map_err(wrap("generate a salt for"))?;
        let encryption = SegmentEncryption::create(keys).map_err(wrap("derive a key for"))?;
        // Share the open file instead of reopening it, because the process may have no file
        // descriptors left.
        let file = Arc::clone(&preallocated.file);
        let segment = Segment::new(file, preallocated.final_path(dir), header, encryption);
        let mut bytes = segment.header_bytes();
        for record in records {
            record.encode_into(&mut bytes, segment.seed, 0);
        }
        Ok(Self { segment: Arc::new(segment), bytes })
    }

    /// Writes, syncs and renames the segment without retries. Returns it with the offset after its
    /// initial state records.
    ///
    /// # Errors
    /// [`LogError::Io`] if a file operation fails.
    pub(in crate::log) fn publish(
        self,
        disk: &LogDisk,
        dir: &Path,
        preallocated: &PreallocatedFile,
    ) -> Result<(Arc<Segment>, u64), LogError> {
        let wrap = |op| move |e| LogError::io(&preallocated.path, op, e);
        let Self { segment, bytes } = self;
        disk.write_at(&segment.file, &bytes, 0).map_err(wrap("write"))?;
        disk.sync_now(&segment.file).map_err(wrap("fsync"))?;
        disk.host.rename(&preallocated.path, &segment.path).map_err(wrap("rename"))?;
        disk.host.sync_dir(dir).map_err(wrap("fsync the directory of"))?;
        Ok((segment, bytes.len() as u64))
    }
}
