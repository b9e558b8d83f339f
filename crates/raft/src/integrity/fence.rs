//! Decides whether this node may serve, vote and replicate, given the known damage to its data.
//!
//! A node with a damaged log replicates, so that the leader can repair it. A diverged node does
//! not, because replication would overwrite what may be the only copy of a write.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use quorate_core::file_io::at_path;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::advice::LostDataAdvice;
use crate::log::LogHandle;
use crate::log::watermark::Watermark;
use crate::node::data_dir_layout::DIVERGED_FILE;
use crate::types::{LogId, Vote, describe_position, term_of};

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
    use super::*;
    use crate::types::log_id;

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
