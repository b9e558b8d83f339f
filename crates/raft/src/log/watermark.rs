//! The watermark: a record of the log's last durable entry and vote, kept outside the log. A log
//! cannot show that its own end is missing, but a log that ends below its watermark is damaged
//! (docs/decisions/log-repair.md).
//!
//! The watermark is raised after each fsync of the log and before the acknowledgment, and is
//! lowered before a truncation. A power loss therefore never leaves it above an intact log. A new
//! vote is fsynced at once, but a new entry only in the background, so that a write waits for one
//! fsync and not for two.
//!
//! ```text
//! magic 8 | node | starts | boot | has peers | last 3 | vote 3 | floor kind | floor 3 | crc32c u32
//! ```
//! The fields are little-endian u64 words. The record fits in one sector, and is overwritten in
//! place.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::{Buf, BufMut};
use openraft::vote::RaftLeaderId;
use parking_lot::Mutex;
use quorate_core::file_io::at_path;

use super::disk::is_resource_exhausted;
use crate::host::Host;
use crate::types::{LogId, NodeId, Vote, log_id, term_of};

/// The file's name in the data directory.
pub(crate) const WATERMARK_FILE: &str = "log.watermark";
const MAGIC: &[u8; 8] = b"QRTMARK1";

/// The position that a damaged log must reach again before it is repaired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RepairFloor {
    pub(crate) last: Option<LogId>,
    /// Whether a log that reaches `last` has every committed entry that this node acknowledged.
    /// Otherwise `last` is only a lower bound.
    pub(crate) is_exact: bool,
}

impl RepairFloor {
    /// Returns whether a log that ends at `last` is known to have the lost entries.
    pub(crate) fn is_reached_by(self, last: Option<LogId>) -> bool {
        self.is_exact && last >= self.last
    }
}

/// The process that writes a watermark.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct WatermarkOwner {
    pub(crate) node: NodeId,
    /// The node's start counter.
    pub(crate) starts: u64,
    /// The operating system's boot ID, or 0 if it is unknown.
    pub(crate) boot: u64,
}

/// The content of the watermark file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct WatermarkRecord {
    pub(crate) owner: WatermarkOwner,
    /// Whether the cluster has another voter, from which the log can be repaired.
    pub(crate) has_peers: bool,
    pub(crate) last: Option<LogId>,
    pub(crate) vote: Option<Vote>,
    /// The target of the repair in progress.
    pub(crate) floor: Option<RepairFloor>,
}

impl WatermarkRecord {
    /// Reads the watermark of `node`. Returns `None` if the file is missing, is corrupt, or belongs
    /// to an earlier identity of the data directory.
    pub(crate) fn read(data_dir: &Path, node: NodeId) -> io::Result<Option<Self>> {
        Ok(Self::read_of_any_node(data_dir)?.filter(|record| record.owner.node == node))
    }

    /// Reads the watermark of a data directory whose identity may be unknown.
    pub(crate) fn read_of_any_node(data_dir: &Path) -> io::Result<Option<Self>> {
        let path = data_dir.join(WATERMARK_FILE);
        match std::fs::read(&path) {
            Ok(bytes) => Ok(Self::decode(&bytes)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(at_path(&path)(error)),
        }
    }

    /// Returns the last entry that the log is known to have had.
    pub(crate) fn reached(&self) -> Option<LogId> {
        self.last.max(self.floor.and_then(|floor| floor.last))
    }

    /// Returns whether a log with this last entry and vote lacks a record that was durable.
    pub(crate) fn is_ahead_of(&self, last: Option<LogId>, vote: Option<Vote>) -> bool {
        last < self.last || vote < self.vote
    }

    /// Starts a repair, or raises the floor of the repair in progress.
    pub(crate) fn raise_floor(&mut self, floor: RepairFloor) {
        let before = self.floor.unwrap_or(floor);
        let last = before.last.max(floor.last);
        let is_exact = before.is_exact && floor.is_exact;
        self.floor = Some(RepairFloor { last, is_exact });
    }

    /// Records the durable end of the log. Ends the repair if the log has reached its floor.
    pub(crate) fn advance(&mut self, last: Option<LogId>, vote: Option<Vote>) {
        self.last = last;
        if vote > self.vote {
            self.vote = vote;
        }
        self.floor.take_if(|floor| floor.is_reached_by(last));
    }

    fn encode(&self) -> Vec<u8> {
        let id = |id: Option<LogId>| id.map_or([0; 3], |id| [1, term_of(&id), id.index]);
        let vote = self.vote.map_or([0; 3], |Vote { leader_id, committed }| {
            [1 + u64::from(committed), leader_id.term, leader_id.voted_for]
        });
        let WatermarkOwner { node, starts, boot } = self.owner;
        let words = [node, starts, boot, self.has_peers.into()]
            .into_iter()
            .chain(id(self.last))
            .chain(vote)
            .chain([self.floor.map_or(0, |floor| 1 + u64::from(floor.is_exact))])
            .chain(id(self.floor.and_then(|floor| floor.last)));
        let mut bytes = Vec::with_capacity(128);
        bytes.put_slice(MAGIC);
        words.for_each(|word| bytes.put_u64_le(word));
        bytes.put_u32_le(crc32c::crc32c(&bytes));
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut rest = bytes.strip_prefix(MAGIC)?;
        let mut word = || rest.try_get_u64_le().ok();
        let id = |[kind, term, index]: [u64; 3]| (kind > 0).then_some(log_id(term, index));
        let vote = |[kind, term, node]: [u64; 3]| {
            let leader_id = RaftLeaderId::new(term, node);
            (kind > 0).then_some(Vote { leader_id, committed: kind > 1 })
        };
        let floor = |kind, last| (kind > 0).then_some(RepairFloor { last, is_exact: kind > 1 });
        let record = Self {
            owner: WatermarkOwner { node: word()?, starts: word()?, boot: word()? },
            has_peers: word()? > 0,
            last: id([word()?, word()?, word()?]),
            vote: vote([word()?, word()?, word()?]),
            floor: floor(word()?, id([word()?, word()?, word()?])),
        };
        // The encoding ends with the checksum, so this comparison verifies it.
        bytes.starts_with(&record.encode()).then_some(record)
    }
}

/// The watermark of a running node.
#[derive(Debug)]
pub(crate) struct Watermark {
    host: Host,
    path: PathBuf,
    /// `None` if the disk had no space to create the file.
    file: Option<File>,
    /// Serializes updates. It is separate from `record`, so that a stalled disk blocks no reader.
    updating: Mutex<()>,
    record: Mutex<WatermarkRecord>,
    /// Whether `record` has a floor. Every client request reads this flag.
    is_repairing: AtomicBool,
    is_dirty: AtomicBool,
}

impl Watermark {
    /// Durably replaces the watermark of a data directory. Blocking.
    pub(crate) fn create(host: &Host, dir: &Path, record: WatermarkRecord) -> io::Result<Self> {
        let path = dir.join(WATERMARK_FILE);
        let is_new = !path.metadata().is_ok_and(|metadata| metadata.len() > 0);
        let opened =
            File::options().read(true).write(true).create(true).truncate(false).open(&path);
        let written = opened.and_then(|file| {
            host.write_at(&file, &record.encode(), 0)?;
            host.sync(&file)?;
            host.sync_dir(dir).map(|()| file)
        });
        let file = match written {
            // An intact node must be able to start on a full disk, also right after an upgrade.
            Err(error) if is_new && record.floor.is_none() && is_resource_exhausted(&error) => {
                tracing::warn!(%error, "cannot create the log watermark before the next start");
                None
            }
            written => Some(written?),
        };
        Ok(Self {
            host: host.clone(),
            path,
            file,
            updating: Mutex::default(),
            record: Mutex::new(record),
            is_repairing: AtomicBool::new(record.floor.is_some()),
            is_dirty: AtomicBool::new(false),
        })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn record(&self) -> WatermarkRecord {
        *self.record.lock()
    }

    /// Returns whether the log has lost entries that it has not received again.
    pub(crate) fn is_repairing(&self) -> bool {
        self.is_repairing.load(Ordering::Relaxed)
    }

    /// Returns whether an update has not been fsynced.
    pub(crate) fn is_dirty(&self) -> bool {
        self.is_dirty.load(Ordering::Relaxed)
    }

    /// Changes the record and writes it without an fsync. Blocking.
    pub(crate) fn update(&self, change: impl FnOnce(&mut WatermarkRecord)) -> io::Result<()> {
        let _updating = self.updating.lock();
        let before = self.record();
        let mut record = before;
        change(&mut record);
        if let Some(file) = self.file.as_ref().filter(|_| record != before) {
            self.host.write_at(file, &record.encode(), 0)?;
            self.is_dirty.store(true, Ordering::Relaxed);
        }
        *self.record.lock() = record;
        self.is_repairing.store(record.floor.is_some(), Ordering::Relaxed);
        Ok(())
    }

    /// Makes the updates durable. Blocking.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.is_dirty.store(false, Ordering::Relaxed);
        self.file.as_ref().map_or(Ok(()), |file| self.host.sync(file))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_round_trips_and_detects_any_damaged_byte() {
        let full = WatermarkRecord {
            owner: WatermarkOwner { node: 7, starts: 3, boot: 9 },
            has_peers: true,
            last: Some(log_id(0, 0)),
            vote: Some(Vote::new_committed(4, 8)),
            floor: Some(RepairFloor { last: Some(log_id(4, 20)), is_exact: false }),
        };
        for record in [WatermarkRecord::default(), full] {
            let bytes = record.encode();
            assert_eq!(WatermarkRecord::decode(&bytes), Some(record));
            for at in 0..bytes.len() {
                let mut flipped = bytes.clone();
                flipped[at] ^= 1;
                assert_eq!(WatermarkRecord::decode(&flipped), None, "byte {at}");
                assert_eq!(WatermarkRecord::decode(&bytes[..at]), None, "length {at}");
            }
        }
    }

    #[test]
    fn repair_ends_only_at_exact_floor() {
        let id = |term, index| Some(log_id(term, index));
        let mut record = WatermarkRecord::default();
        record.raise_floor(RepairFloor { last: id(2, 9), is_exact: true });
        // Damage during the repair does not lower the floor.
        record.raise_floor(RepairFloor { last: id(2, 3), is_exact: true });
        for last in [id(2, 8), id(1, 20)] {
            record.advance(last, None);
            assert!(record.floor.is_some(), "{last:?}");
        }
        let mut inexact = record;
        inexact.raise_floor(RepairFloor { last: None, is_exact: false });
        record.advance(id(2, 9), None);
        inexact.advance(id(2, 9), None);
        assert_eq!((record.floor.is_some(), inexact.floor.is_some()), (false, true));
    }
}
