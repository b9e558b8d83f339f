//! Decides whether this node may serve, vote and replicate, given the known damage to its data.
//!
//! A node with a damaged log replicates, so that the leader can repair it. A diverged node does
//! not, because replication would overwrite what may be the only copy of a write.
//!
//! An outdated copy of a data directory shows no damage. The fence therefore also remembers the
//! entries that peers have applied, and supports no election of a log that lacks one. Such a log
//! cannot win anyway unless a voter has lost entries, because a majority has each applied entry.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use quorate_core::file_io::at_path;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::advice::LostDataAdvice;
use crate::log::LogHandle;
use crate::log::watermark::Watermark;
use crate::node::data_dir_layout::DIVERGED_FILE;
use crate::types::{LogId, NodeId, Vote, describe_position, term_of};

/// Maximum number of peers whose applied entries are remembered.
const MAX_PEERS_AHEAD: usize = 64;

/// Returns the reason that is recorded in the data directory of a diverged node.
pub(crate) fn read_divergence(data_dir: &Path) -> io::Result<Option<String>> {
    let path = data_dir.join(DIVERGED_FILE);
    match std::fs::read(&path) {
        Ok(reason) => Ok(Some(String::from_utf8_lossy(&reason).into_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(at_path(&path)(error)),
    }
}

/// Returns whether two entries cannot be in one log, whose terms never decrease.
fn contradicts(one: &LogId, other: &LogId) -> bool {
    let terms = term_of(one).cmp(&term_of(other));
    terms.is_ne() && terms != one.index.cmp(&other.index)
}

/// An entry that a peer has reported as applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AppliedByPeer {
    pub(crate) entry: LogId,
    /// The peer's address, for alarms.
    pub(crate) address: String,
}

/// The restrictions on a node whose data cannot be trusted.
#[derive(Debug)]
pub(crate) struct Fence {
    pub(crate) watermark: Arc<Watermark>,
    /// A description of the entries that the only voter lost before this start.
    pub(super) permanent_loss: Option<String>,
    log: LogHandle,
    pub(super) data_dir: PathBuf,
    /// The reason why this node has diverged.
    divergence: OnceLock<String>,
    /// Whether the state hash differs from the leader's, and no majority has decided between them.
    is_disputed: AtomicBool,
    /// Canceled when the leader contradicts a committed entry, which stops the node.
    contradicted: CancellationToken,
    /// The newest entry that each peer has applied. It is kept while the peer is unreachable.
    peers_ahead: Mutex<BTreeMap<NodeId, AppliedByPeer>>,
}

impl Fence {
    /// Creates the fence of a node that is starting. Blocking.
    pub(crate) fn open(
        data_dir: &Path,
        log: LogHandle,
        watermark: Arc<Watermark>,
        permanent_loss: Option<String>,
    ) -> io::Result<Self> {
        Ok(Self {
            watermark,
            permanent_loss,
            log,
            data_dir: data_dir.to_owned(),
            divergence: read_divergence(data_dir)?.map_or_else(OnceLock::new, OnceLock::from),
            is_disputed: AtomicBool::new(false),
            contradicted: CancellationToken::new(),
            peers_ahead: Mutex::default(),
        })
    }

    /// Returns the reason why this node has diverged, if it has.
    pub(crate) fn divergence(&self) -> Option<&str> {
        self.divergence.get().map(String::as_str)
    }

    /// Returns whether this node has diverged, or differs from its leader.
    pub(crate) fn has_mismatch(&self) -> bool {
        self.divergence().is_some() || self.is_disputed.load(Ordering::Relaxed)
    }

    /// Returns whether clients may access this node's data.
    pub(crate) fn may_serve(&self) -> bool {
        !self.watermark.is_repairing() && !self.has_mismatch()
    }

    /// Returns whether this node may become the leader.
    pub(crate) fn may_lead(&self) -> bool {
        !self.watermark.is_repairing() && self.divergence().is_none()
    }

    /// Returns whether this node may vote for a candidate whose log ends at `last`.
    pub(crate) fn may_vote_for(&self, last: Option<LogId>) -> bool {
        self.divergence().is_none()
            && self.watermark.record().floor.is_none_or(|floor| floor.is_reached_by(last))
            && self.has_applied_entries(last)
    }

    /// Returns whether this node may start an election. The only voter continues after a known loss
    /// even if a learner is ahead, as it does without one.
    pub(crate) fn may_campaign(&self) -> bool {
        self.may_lead() && (self.permanent_loss.is_some() || self.missing_entry().is_none())
    }

    /// Returns whether a log that ends at `last` has every entry that a peer is known to have
    /// applied.
    pub(crate) fn has_applied_entries(&self, last: Option<LogId>) -> bool {
        self.newest_applied().is_none_or(|applied| last >= Some(applied.entry))
    }

    /// Returns the newest entry that a peer has applied, if this node's log lacks it.
    pub(crate) fn missing_entry(&self) -> Option<AppliedByPeer> {
        let last = self.log.last_log_id().max(self.log.purged());
        self.newest_applied().filter(|applied| last < Some(applied.entry))
    }

    /// Records an entry that a peer of this cluster has applied. A restarted peer can report an
    /// older entry than before, which changes nothing.
    pub(crate) fn record_applied(&self, peer: NodeId, applied: AppliedByPeer) {
        let mut peers = self.peers_ahead.lock();
        let has_room = peers.len() < MAX_PEERS_AHEAD;
        if peers.get(&peer).map_or(has_room, |known| known.entry <= applied.entry) {
            peers.insert(peer, applied);
        }
    }

    /// Forgets the entries of a peer that has diverged, because the cluster has abandoned them.
    pub(crate) fn forget_applied(&self, peer: NodeId) {
        self.peers_ahead.lock().remove(&peer);
    }

    /// Returns the newest entry that a peer has applied after this node's last committed one. Drops
    /// the entries that contradict that one: no election can preserve both histories.
    fn newest_applied(&self) -> Option<AppliedByPeer> {
        let committed = self.log.committed();
        let follows = |entry| committed.is_none_or(|own| entry > own && !contradicts(&entry, &own));
        let mut peers = self.peers_ahead.lock();
        peers.retain(|_, applied| follows(applied.entry));
        peers.values().max_by_key(|applied| applied.entry).cloned()
    }

    /// Checks that a leader with this vote, whose log has `entries`, may replicate to this node.
    /// openraft assumes that every index up to its commit index matches the leader's.
    pub(crate) fn check_leader(
        &self,
        vote: &Vote,
        entries: impl IntoIterator<Item = LogId>,
    ) -> Result<(), Status> {
        // A deposed leader can have uncommitted entries that conflict, and Raft rejects it. Read
        // the vote last, so that it is at least as new as the committed entry.
        if let Some(committed) = self.log.committed()
            && let Some(entry) = entries.into_iter().find(|entry| contradicts(entry, &committed))
            && self.log.vote().is_none_or(|own| own.leader_id.term <= vote.leader_id.term)
        {
            self.stop_for_contradiction(committed, entry);
        }
        match self.divergence() {
            Some(_) => Err(Status::failed_precondition("the follower's data has diverged")),
            None => Ok(()),
        }
    }

    /// Checks entries that a peer has committed. They reveal a contradiction even if the leader has
    /// purged them and would send a snapshot. The node with the earlier term is the one that stops.
    pub(crate) fn check_committed(&self, mut entries: impl Iterator<Item = LogId>) {
        if let Some(own) = self.log.committed()
            && let Some(entry) = entries.find(|entry| *entry > own && contradicts(entry, &own))
        {
            self.stop_for_contradiction(own, entry);
        }
    }

    fn stop_for_contradiction(&self, committed: LogId, theirs: LogId) {
        let [committed, theirs] = [committed, theirs].map(Some).map(describe_position);
        let reason = format!("it committed {committed}, but the leader's log has {theirs}");
        if self.mark_diverged(&reason) {
            self.contradicted.cancel();
        }
    }

    /// Records that this node has diverged, also for later starts. Returns false if that was known.
    /// Blocks once, on a node that then takes no more part in Raft.
    pub(super) fn mark_diverged(&self, reason: &str) -> bool {
        if self.divergence.set(reason.to_owned()).is_err() {
            return false;
        }
        let path = self.data_dir.join(DIVERGED_FILE);
        let sync = |path: &Path| std::fs::File::open(path)?.sync_all();
        let written = std::fs::write(&path, reason).and_then(|()| sync(&path));
        if let Err(error) = written.and_then(|()| sync(&self.data_dir)) {
            tracing::error!(%error, "failed to record the divergence in the data directory");
        }
        true
    }

    pub(super) fn set_disputed(&self, is_disputed: bool) {
        self.is_disputed.store(is_disputed, Ordering::Relaxed);
    }

    /// Resolves with the exit message when the leader contradicts a committed entry.
    pub(crate) async fn contradicted(&self) -> String {
        self.contradicted.cancelled().await;
        let reason = self.divergence().unwrap_or_default();
        format!(
            "this node's data has diverged from the cluster's: {reason}. After a restart, the node \
             serves no clients and keeps its data: {}",
            self.divergence_remedy()
        )
    }

    /// Returns the action that an operator takes if this node has diverged.
    pub(super) fn divergence_remedy(&self) -> String {
        LostDataAdvice::for_watermark(&self.watermark.record()).after_divergence()
    }
}

#[cfg(test)]
mod tests {
    use openraft::storage::RaftLogStorage;
    use tempfile::TempDir;

    use super::*;
    use crate::host::Host;
    use crate::log::watermark::WatermarkRecord;
    use crate::log::{LogOptions, LogStore};
    use crate::types::log_id;

    /// Returns the fence of a node whose log ends with the committed entry 10 of term 3.
    async fn open_fence(dir: &TempDir, permanent_loss: Option<String>) -> Fence {
        let (mut store, log) =
            LogStore::open(&dir.path().join("raft"), LogOptions::default()).unwrap();
        store.purge(log_id(3, 10)).await.unwrap();
        log.shutdown();
        let watermark = Watermark::create(&Host::default(), dir.path(), WatermarkRecord::default());
        Fence::open(dir.path(), log, Arc::new(watermark.unwrap()), permanent_loss).unwrap()
    }

    fn applied(term: u64, index: u64) -> AppliedByPeer {
        AppliedByPeer { entry: log_id(term, index), address: "b:1".to_owned() }
    }

    #[tokio::test]
    async fn entry_applied_by_peer_is_required_of_every_candidate() {
        let dir = tempfile::tempdir().unwrap();
        let fence = open_fence(&dir, None).await;
        fence.record_applied(7, applied(4, 20));
        fence.record_applied(7, applied(4, 15));
        fence.record_applied(8, applied(3, 12));
        assert_eq!(fence.missing_entry(), Some(applied(4, 20)));
        assert!(!fence.may_campaign() && fence.may_lead() && fence.may_serve());
        for last in [None, Some(log_id(4, 19)), Some(log_id(3, 30))] {
            assert!(!fence.may_vote_for(last), "{last:?}");
        }
        for last in [log_id(4, 20), log_id(5, 19)] {
            assert!(fence.may_vote_for(Some(last)), "{last:?}");
        }
        fence.forget_applied(7);
        assert_eq!(fence.missing_entry(), Some(applied(3, 12)));
    }

    #[tokio::test]
    async fn older_and_abandoned_entries_of_peer_block_no_election() {
        let dir = tempfile::tempdir().unwrap();
        let fence = open_fence(&dir, None).await;
        for report in [applied(3, 9), applied(3, 10), applied(2, 50), applied(4, 10)] {
            fence.record_applied(7, report.clone());
            assert!(fence.may_campaign() && fence.may_vote_for(Some(log_id(3, 10))), "{report:?}");
        }
    }

    #[tokio::test]
    async fn only_voter_campaigns_after_known_loss_although_learner_is_ahead() {
        let dir = tempfile::tempdir().unwrap();
        let fence = open_fence(&dir, Some("entries 11 to 20".to_owned())).await;
        fence.record_applied(7, applied(3, 20));
        assert!(fence.may_campaign());
    }

    #[test]
    fn entries_contradict_when_no_log_can_hold_both() {
        let committed = log_id(3, 10);
        for (term, index) in [(3, 9), (3, 10), (3, 11), (2, 9), (4, 11)] {
            assert!(!contradicts(&log_id(term, index), &committed), "{term} {index}");
        }
        for (term, index) in [(4, 9), (4, 10), (2, 10), (2, 11)] {
            assert!(contradicts(&log_id(term, index), &committed), "{term} {index}");
        }
    }
}
