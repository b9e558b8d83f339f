//! Decides whether an on-disk store may be deleted. Startup, every rebuild and the cleanup of old
//! copies ask here. Recovering and joining another cluster only move a store.
//!
//! A store is redundant once a snapshot has been read completely and the log continues it up to the
//! watermark and the store's header, or once peers have repaired the node. Any other store is kept
//! as `store.bad.N`.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_core::file_io::at_path;
use quorate_core::store::State;
use quorate_core::store::disk::{DiskStore, StoreHeader, StorePosition, directory};

use super::fence::Fence;
use crate::log::LogHandle;
use crate::log::damage::{LogRange, entry_at};
use crate::membership::format;
use crate::snapshot::SnapshotDir;
use crate::types::{LogId, NodeId, log_id, term_of};

/// An empty file in a store that only an operator may delete. The reason, such as a log that ended
/// below its watermark, is no longer visible at the next start.
const KEEP_MARKER: &str = "keep";

/// The reason why a store must not be deleted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum KeepReason {
    #[error("no verified snapshot covers the entries that were purged from the Raft log")]
    NoSnapshot,
    #[error("the other members have not yet repaired this node")]
    AwaitsRepair,
    #[error("it may have writes that this node's Raft log lacks")]
    MayBeOnlyCopy,
    #[error("this node cannot tell whether it has all of that store's writes")]
    Unverifiable,
    #[error("it cannot be checked ({0})")]
    Inaccessible(String),
}

/// The place of a store's last entry in this node's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EntryStatus {
    Present,
    /// The log has purged that index, in a later term.
    Purged,
    /// The log ends before that entry.
    NotReached,
    /// The log has continued without that entry.
    Replaced,
}

/// Locates `entry`, given the end of the verified snapshot, the log, and the log's entry at the same
/// index.
fn locate(
    entry: LogId,
    snapshot: Option<LogId>,
    log: LogRange,
    at_index: Option<LogId>,
) -> EntryStatus {
    let mut ends =
        [snapshot, log.purged].into_iter().flatten().filter(|it| entry.index <= it.index);
    // A term has one leader, which never replaces its own entries.
    if at_index == Some(entry) || ends.clone().any(|end| term_of(&end) == term_of(&entry)) {
        EntryStatus::Present
    } else if Some(entry) > log.last.max(snapshot) {
        EntryStatus::NotReached
    } else if at_index.is_none()
        && ends.clone().next().is_some()
        && ends.all(|end| entry.index < end.index && entry < end)
    {
        EntryStatus::Purged
    } else {
        EntryStatus::Replaced
    }
}

/// The facts from which the fate of this node's stores is decided.
#[derive(Debug)]
pub(crate) struct StoreRetention {
    /// The directory of the store in use.
    dir: PathBuf,
    node: NodeId,
    log: LogHandle,
    fence: Arc<Fence>,
    snapshots: Arc<SnapshotDir>,
    /// Whether `dir` still holds a store that must be kept, because moving it has failed.
    is_occupied: AtomicBool,
}

/// What startup knows about a store that it does not use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StoreOrigin {
    /// This node wrote the store, and the watermark that it wrote is intact.
    OwnWithWatermark,
    /// This node wrote the store, but only the store's header tells how far the log reached.
    OwnWithoutWatermark,
    /// Another node wrote the store, or this one under a lost identity.
    Foreign,
}

impl StoreRetention {
    pub(crate) const fn new(
        dir: PathBuf,
        node: NodeId,
        log: LogHandle,
        fence: Arc<Fence>,
        snapshots: Arc<SnapshotDir>,
    ) -> Self {
        Self { dir, node, log, fence, snapshots, is_occupied: AtomicBool::new(false) }
    }

    /// Checks that a verified snapshot and the log hold everything that this node has applied.
    fn check_snapshot(&self) -> Result<(), KeepReason> {
        let is_covered = LogRange::of(&self.log).continues(self.snapshots.verified());
        if is_covered { Ok(()) } else { Err(KeepReason::NoSnapshot) }
    }

    /// Checks that this node's own data is complete.
    fn check_node(&self, store: &Path) -> Result<(), KeepReason> {
        let marker = store.join(KEEP_MARKER);
        let is_marked = marker.try_exists();
        if self.fence.permanent_loss.is_some() || is_marked.as_ref().is_ok_and(|it| *it) {
            return Err(KeepReason::MayBeOnlyCopy);
        }
        is_marked.map_err(|error| KeepReason::Inaccessible(at_path(store)(error).to_string()))?;
        if !self.fence.may_serve() {
            return Err(KeepReason::AwaitsRepair);
        }
        self.check_snapshot()
    }

    /// Checks that this node has a store's last entry, or has purged its index.
    fn check_entry(&self, position: &StorePosition) -> Result<EntryStatus, KeepReason> {
        // Read the log's end first and its start last, so that neither a concurrent append nor a
        // purge makes the entry look replaced.
        let end = LogRange::of(&self.log).last;
        let at_index = entry_at(&self.log, position.index)
            .map_err(|error| KeepReason::Inaccessible(error.to_string()))?;
        let entry = log_id(position.term, position.index);
        let log = LogRange { purged: self.log.purged(), last: end };
        match locate(entry, self.snapshots.verified(), log, at_index) {
            status @ (EntryStatus::Present | EntryStatus::Purged) => Ok(status),
            EntryStatus::NotReached if self.has_peers() => Err(KeepReason::AwaitsRepair),
            EntryStatus::NotReached | EntryStatus::Replaced => Err(KeepReason::MayBeOnlyCopy),
        }
    }

    fn has_peers(&self) -> bool {
        self.fence.watermark.record().has_peers
    }

    /// Deletes the store that startup could not use, or moves it aside. Blocking.
    pub(crate) fn retire(&self, origin: StoreOrigin) {
        let checked = self.check_unused(origin);
        let retired = match &checked {
            Ok(()) => directory::discard_store(&self.dir),
            Err(reason) => {
                mark_if_final(&self.dir, reason);
                self.is_occupied.store(true, Ordering::Relaxed);
                self.vacate()
            }
        };
        if let Err(error) = retired {
            self.is_occupied.store(true, Ordering::Relaxed);
            tracing::warn!(%error, dir = %self.dir.display(), "failed to move the unusable on-disk store aside");
        }
    }

    fn check_unused(&self, origin: StoreOrigin) -> Result<(), KeepReason> {
        if origin == StoreOrigin::Foreign {
            return Err(KeepReason::MayBeOnlyCopy);
        }
        self.check_node(&self.dir)?;
        match DiskStore::read_header(&self.dir) {
            StoreHeader::Empty => Ok(()),
            // The store was in use until this start, so it followed the log that was purged.
            StoreHeader::At(position) => self.check_entry(&position).map(drop),
            StoreHeader::Corrupt if origin == StoreOrigin::OwnWithWatermark => Ok(()),
            StoreHeader::Corrupt => Err(KeepReason::Unverifiable),
            StoreHeader::Inaccessible(error) => Err(KeepReason::Inaccessible(error)),
        }
    }

    /// Moves a store that must be kept out of the way of a rebuild, if there is one. Blocking.
    pub(crate) fn vacate(&self) -> io::Result<()> {
        if !self.is_occupied() {
            return Ok(());
        }
        if self.dir.try_exists().map_err(at_path(&self.dir))? {
            directory::quarantine(&self.dir).map_err(at_path(&self.dir))?;
        }
        self.is_occupied.store(false, Ordering::Relaxed);
        self.claim();
        Ok(())
    }

    /// Records this node as the owner of the store's directory. Blocking.
    pub(crate) fn claim(&self) {
        if !self.is_occupied()
            && let Err(error) = directory::set_owner(&self.dir, self.node)
        {
            tracing::warn!(%error, "failed to record this node as the owner of the on-disk store");
        }
    }

    /// Returns whether the store's directory holds a store that this node must not touch.
    pub(crate) fn is_occupied(&self) -> bool {
        self.is_occupied.load(Ordering::Relaxed)
    }

    /// Returns whether a rebuild would delete any file. Blocking.
    pub(crate) fn has_store(&self) -> bool {
        !directory::is_absent(&self.dir).unwrap_or(false)
    }

    /// Checks that a rebuild may delete the store in use, which has only entries that this node has
    /// applied.
    pub(crate) fn check_rebuild(&self) -> Result<(), KeepReason> {
        if self.is_occupied() { Err(KeepReason::Unverifiable) } else { self.check_snapshot() }
    }

    /// Lists the stores that this or an earlier release has moved aside. Blocking.
    pub(crate) fn copies(&self) -> io::Result<Vec<PathBuf>> {
        let mut copies = directory::quarantined(&self.dir)?;
        // Early releases moved all of `sled/`.
        copies.extend(directory::quarantined(&self.fence.data_dir.join("sled"))?);
        copies.sort();
        copies.dedup();
        Ok(copies)
    }

    /// Deletes a copy with this header if it is redundant. `state` is this node's current state.
    /// Blocking.
    pub(crate) fn delete_copy(
        &self,
        copy: &Path,
        header: &StoreHeader,
        state: &State,
        leader: ClusterLeader,
    ) -> Result<(), KeepReason> {
        self.check_copy(copy, header, state, leader).inspect_err(|it| mark_if_final(copy, it))?;
        directory::discard_store(copy).map_err(|error| KeepReason::Inaccessible(error.to_string()))
    }

    fn check_copy(
        &self,
        copy: &Path,
        header: &StoreHeader,
        state: &State,
        leader: ClusterLeader,
    ) -> Result<(), KeepReason> {
        self.check_node(copy)?;
        // The watermark says nothing about an older store, but other voters have every entry that
        // was applied in their presence.
        let check_peers = || match (self.has_peers(), leader) {
            (true, ClusterLeader::Known) => Ok(()),
            (true, ClusterLeader::Unknown) => Err(KeepReason::AwaitsRepair),
            (false, _) => Err(KeepReason::Unverifiable),
        };
        let position = match header {
            StoreHeader::Empty => return Ok(()),
            StoreHeader::At(position) => position,
            StoreHeader::Corrupt => return check_peers(),
            StoreHeader::Inaccessible(error) => {
                return Err(KeepReason::Inaccessible(error.clone()));
            }
        };
        let members = format::decode_stored(&position.membership).unwrap_or_default();
        let members = members.membership();
        // The log positions of another cluster mean nothing here.
        if members.get_node(&self.node).is_none() {
            return Err(KeepReason::Unverifiable);
        }
        if self.check_entry(position)? == EntryStatus::Present || position.is_in_history_of(state) {
            Ok(())
        } else if members.voter_ids().any(|voter| voter != self.node) {
            check_peers()
        } else {
            Err(KeepReason::Unverifiable)
        }
    }
}

/// Whether this node knows a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClusterLeader {
    Known,
    Unknown,
}

/// Marks a store that no later event makes redundant. Blocking.
fn mark_if_final(store: &Path, reason: &KeepReason) {
    let marker = store.join(KEEP_MARKER);
    if *reason == KeepReason::MayBeOnlyCopy
        && !marker.exists()
        && let Err(error) = File::create(&marker).and_then(|_| File::open(store)?.sync_all())
    {
        // The store's header still protects it for as long as the log has that index.
        tracing::debug!(%error, path = %marker.display(), "failed to mark a kept store");
    }
}

#[cfg(test)]
mod tests {
    use super::EntryStatus::{NotReached, Present, Purged, Replaced};
    use super::*;

    #[test]
    fn later_term_does_not_prove_that_log_has_entry() {
        let id = |term, index| Some(log_id(term, index));
        for (snapshot, purged, last, at_index, expected) in [
            (None, None, id(2, 10), id(2, 10), Present),
            (None, None, id(3, 20), id(2, 10), Present),
            (id(2, 15), id(2, 12), id(3, 20), None, Present),
            (id(3, 15), id(2, 10), id(3, 20), None, Present),
            (id(2, 10), None, None, None, Present),
            (id(3, 15), id(3, 12), id(3, 20), None, Purged),
            (None, None, None, None, NotReached),
            (id(2, 5), id(2, 5), id(2, 9), None, NotReached),
            (None, None, id(1, 20), id(1, 10), NotReached),
            (None, None, id(3, 9), None, Replaced),
            (id(3, 15), id(2, 5), id(3, 20), id(3, 10), Replaced),
            (id(3, 10), id(3, 10), id(3, 20), None, Replaced),
            (id(3, 15), id(1, 12), id(3, 20), None, Replaced),
        ] {
            let log = LogRange { purged, last };
            assert_eq!(
                locate(log_id(2, 10), snapshot, log, at_index),
                expected,
                "{snapshot:?} {log:?}"
            );
        }
    }
}
