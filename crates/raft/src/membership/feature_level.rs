//! Computes the highest feature level that all members support, and waits for the cluster to reach
//! a level. [`super::reconcile`] raises the level.

use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::model::history;
use quorate_core::time::Revision;
use tokio::time::Instant;

use super::current_leader::Leadership;
use crate::error::ProposeError;
use crate::node::state_machine::Replica;
use crate::node::version::FEATURE_LEVEL;
use crate::peer::pool::PeerPool;
use crate::types::NodeId;

/// Maximum time for which a new cluster with a leader delays writes. A member that fails before its
/// handshake holds the feature level back until it returns, and writes must not wait that long.
const MAX_FIRST_LEVEL_WAIT: Duration = Duration::from_secs(2);

/// Returns the highest feature level that all `nodes` support. A node that has not reported its
/// level in a handshake counts as level 1.
pub(super) fn common_level(peers: &PeerPool, nodes: impl Iterator<Item = NodeId>) -> u32 {
    let level = |id| {
        if id == peers.id {
            FEATURE_LEVEL
        } else {
            peers.incarnations.member(id).map_or(1, |handshaken| handshaken.1)
        }
    };
    nodes.map(level).min().unwrap_or(1)
}

/// Waits until the cluster has committed feature level `required`, and returns whether it did by
/// the deadline. Returns false early if a member is known not to support that level. A new cluster
/// raises its level shortly after all handshakes complete.
pub(crate) async fn wait_for_level(
    peers: &PeerPool,
    replica: &Replica,
    required: u32,
    deadline: Instant,
) -> bool {
    let progress = &replica.progress;
    while replica.feature_level() < required {
        let members = peers.others().into_iter();
        let mut handshaken = members.filter_map(|it| peers.incarnations.member(it.id));
        if handshaken.any(|(_, level)| level < required) {
            return false;
        }
        let next = Revision(progress.applied().0 + 1);
        if replica.feature_level() < required
            && tokio::time::timeout_at(deadline, progress.wait_for(next)).await.is_err()
        {
            return false;
        }
    }
    true
}

/// The delay of a new cluster's writes until it has a feature level. A write that precedes the
/// first level in the log gets no history entry.
#[derive(Debug, Default)]
pub(crate) struct FirstLevelWait {
    /// The end of the delay in the current term. All writes share it, so later ones do not wait
    /// again.
    until: Mutex<Option<(u64, Instant)>>,
}

impl FirstLevelWait {
    /// Waits for a leader, and then up to [`MAX_FIRST_LEVEL_WAIT`] until the cluster records
    /// history.
    ///
    /// # Errors
    /// [`ProposeError::NoLeader`] if the leader's first level is still pending at the deadline.
    pub(crate) async fn wait(
        &self,
        peers: &PeerPool,
        replica: &Replica,
        leadership: &Leadership,
        deadline: Instant,
    ) -> Result<(), ProposeError> {
        let mut leaders = leadership.subscribe();
        let elected = tokio::time::timeout_at(deadline, leaders.wait_for(Option::is_some)).await;
        let term = elected.ok().and_then(|leader| Some(leader.ok()?.as_ref()?.term));
        // Without a leader, let the proposer fail, because it also reports a full disk.
        let Some(term) = term else { return Ok(()) };
        wait_for_level(peers, replica, history::LEVEL, self.end_in(term).min(deadline)).await;
        // A write that is sent after its deadline would have an unknown outcome.
        if Instant::now() < deadline { Ok(()) } else { Err(ProposeError::NoLeader) }
    }

    /// Returns the end of the delay, which starts with the first write of a term.
    fn end_in(&self, term: u64) -> Instant {
        let mut until = self.until.lock();
        until.take_if(|(started_in, _)| *started_in < term);
        until.get_or_insert_with(|| (term, Instant::now() + MAX_FIRST_LEVEL_WAIT)).1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn first_level_wait_restarts_only_in_later_term() {
        let (wait, begin) = (FirstLevelWait::default(), Instant::now());
        assert_eq!(wait.end_in(2), begin + MAX_FIRST_LEVEL_WAIT);
        tokio::time::advance(MAX_FIRST_LEVEL_WAIT).await;
        assert_eq!([wait.end_in(2), wait.end_in(1)], [Instant::now(); 2]);
        assert_eq!(wait.end_in(3), Instant::now() + MAX_FIRST_LEVEL_WAIT);
    }
}
