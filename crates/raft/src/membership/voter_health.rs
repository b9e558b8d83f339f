//! The leader's view of the other voters: which of them respond, have caught up and have disk
//! space. This view determines whether enough voters have space for a write, and which voter should
//! lead next.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant as _, ServerState};

use super::disk_space::PeerDiskSpace;
use super::handshake::state::Handshakes;
use crate::log::{ExhaustedResource, LogHandle, SpaceLevel};
use crate::node::base_parts::NodeContext;
use crate::node::state_machine::Raft;
use crate::peer::pool::PeerPool;
use crate::types::{LogId, LogIndex, NodeId};

/// A voter counts as responsive if it has acknowledged the leader within this many heartbeat
/// intervals, or within `MIN_RESPONSE_WINDOW` if that is longer.
const RESPONSE_HEARTBEATS: u32 = 4;
const MIN_RESPONSE_WINDOW: Duration = Duration::from_secs(1);
/// Maximum number of entries by which a voter's log may trail the leader's for it to take over.
/// This allows for entries in flight.
const MAX_LAG_ENTRIES: LogIndex = 1000;

/// The availability of disk space for a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteCapacity {
    /// This node has space, and so does a majority as far as is known.
    Here,
    /// Another voter has space and is about to take over as leader.
    Elsewhere,
    /// Too few nodes have space. Holds the exhausted resource.
    Nowhere(ExhaustedResource),
}

/// The leader's view of another voter.
#[derive(Debug, Clone, Copy)]
struct VoterStatus {
    id: NodeId,
    space: SpaceLevel,
    /// Whether the voter responds, or `None` if this leader does not know yet.
    is_responsive: Option<bool>,
    /// The age of the last request from this leader that the voter acknowledged.
    since_last_ack: Duration,
    /// Whether this node has completed a handshake with the voter's process. Without one, this node
    /// would not vote for it.
    has_handshake: bool,
    matching: Option<LogId>,
}

/// Returns the best next leader among the caught-up voters whose disk space level is better than
/// this node's level, `own`. Prefers more space, then the longer log. `last` is this node's last
/// log index.
fn successor(own: SpaceLevel, last: Option<LogIndex>, others: &[VoterStatus]) -> Option<NodeId> {
    let has_caught_up = |voter: &VoterStatus| {
        let matching = voter.matching.map_or(0, |id| id.index);
        matching + MAX_LAG_ENTRIES >= last.unwrap_or(0)
    };
    let responsive = others.iter().filter(|it| it.is_responsive == Some(true) && it.has_handshake);
    let eligible = responsive.filter(|it| it.space < own && has_caught_up(it));
    eligible.max_by_key(|it| (Reverse(it.space), it.matching)).map(|it| it.id)
}

/// Orders voters by how likely they are to take over, best first. In an idle cluster a dead voter's
/// log is as long as any other, so responsiveness counts first.
fn rank_targets(mut others: Vec<VoterStatus>) -> Vec<NodeId> {
    others.sort_by_key(|it| {
        (it.is_responsive != Some(true), it.space, Reverse(it.matching), it.since_last_ack)
    });
    others.iter().map(|it| it.id).collect()
}

/// Returns whether a leader that has disk space lacks a quorum only because other voters have none.
fn lacks_quorum_for_space(others: &[VoterStatus]) -> bool {
    let majority = others.len().div_ceil(2) + 1;
    let exhausted = others.iter().filter(|it| it.space == SpaceLevel::Exhausted).count();
    let is_unreachable =
        |it: &&VoterStatus| it.space != SpaceLevel::Exhausted && it.is_responsive == Some(false);
    let unreachable = others.iter().filter(is_unreachable).count();
    let available = 1 + others.len() - unreachable;
    available - exhausted < majority && majority <= available
}

/// The other voters, as this node sees them while it leads.
pub(crate) struct Voters {
    id: NodeId,
    raft: Raft,
    log: LogHandle,
    peers: Arc<PeerPool>,
    handshakes: Arc<Handshakes>,
    peer_space: Arc<PeerDiskSpace>,
}

impl Voters {
    pub(crate) fn new(context: &NodeContext, peer_space: &Arc<PeerDiskSpace>) -> Self {
        Self {
            id: context.peers.id,
            raft: context.raft.clone(),
            log: context.log.clone(),
            peers: Arc::clone(&context.peers),
            handshakes: Arc::clone(&context.handshakes),
            peer_space: Arc::clone(peer_space),
        }
    }

    /// Returns whether this leader, another voter or no majority has disk space for a write of
    /// `bytes`. On a non-leader, returns `Here` and lets Raft reject the write.
    pub(crate) fn write_capacity(&self, bytes: usize) -> WriteCapacity {
        let has_space = self.log.has_space_for(bytes);
        if has_space && !self.peer_space.is_any_exhausted() {
            return WriteCapacity::Here;
        }
        let Some((_, others)) = self.other_voters() else { return WriteCapacity::Here };
        if has_space {
            let resource = self.peer_space.exhausted_resource();
            return if lacks_quorum_for_space(&others) {
                WriteCapacity::Nowhere(resource)
            } else {
                WriteCapacity::Here
            };
        }
        // This leader has no space. If a voter that is not known to be down has some, leadership
        // moves there shortly, so the write can be retried.
        let is_better =
            |it: &VoterStatus| it.space < SpaceLevel::Exhausted && it.is_responsive != Some(false);
        if others.iter().any(is_better) {
            WriteCapacity::Elsewhere
        } else {
            WriteCapacity::Nowhere(self.log.exhausted_resource())
        }
    }

    /// Returns the time within which every live voter reports its disk space.
    pub(super) fn report_window(&self) -> Duration {
        self.peers.timing().heartbeat * RESPONSE_HEARTBEATS
    }

    /// Returns the best next leader whose disk space level is better than this node's level, `own`.
    /// Returns `None` if there is none or this node does not lead.
    pub(super) fn successor(&self, own: SpaceLevel) -> Option<NodeId> {
        let (last, others) = self.other_voters()?;
        successor(own, last, &others)
    }

    /// Returns whether this node leads, and the other voters could form a quorum without it. Counts
    /// only releases that perform periodic handshakes.
    pub(super) fn have_own_quorum(&self) -> bool {
        let Some((_, others)) = self.other_voters() else { return false };
        let is_able = |it: &&VoterStatus| {
            it.is_responsive == Some(true)
                && it.space == SpaceLevel::Enough
                && self.handshakes.completed_with(it.id).is_some()
        };
        others.iter().filter(is_able).count() > others.len().div_ceil(2)
    }

    /// Returns the targets of a leadership transfer, best first: `requested`, or all other voters.
    /// Returns `None` if this node does not lead.
    pub(super) fn transfer_targets(&self, requested: Option<NodeId>) -> Option<Vec<NodeId>> {
        let (_, mut others) = self.other_voters()?;
        others.retain(|voter| requested.is_none_or(|id| id == voter.id));
        Some(rank_targets(others))
    }

    /// Returns this leader's last log index and the other voters, or `None` if this node does not
    /// lead.
    fn other_voters(&self) -> Option<(Option<LogIndex>, Vec<VoterStatus>)> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.state != ServerState::Leader {
            return None;
        }
        let response_window =
            self.peers.round_trips.extend(self.report_window().max(MIN_RESPONSE_WINDOW), 2);
        let handshaken = self.handshakes.reachable();
        let voters = metrics.membership_config.membership().voter_ids();
        let others = voters.filter(|id| *id != self.id).map(|id| {
            let last_ack = metrics.heartbeat.as_ref().and_then(|all| *all.get(&id)?);
            VoterStatus {
                id,
                space: self.peer_space.get(id),
                is_responsive: last_ack.map(|at| at.elapsed() <= response_window),
                since_last_ack: last_ack.map_or(Duration::MAX, |at| at.elapsed()),
                has_handshake: handshaken.contains(&id),
                matching: metrics.replication.as_ref().and_then(|all| *all.get(&id)?),
            }
        });
        Some((metrics.last_log_index, others.collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    const RESPONSIVE: Option<bool> = Some(true);
    const UNREACHABLE: Option<bool> = Some(false);

    fn voter(
        id: NodeId,
        space: SpaceLevel,
        is_responsive: Option<bool>,
        index: LogIndex,
    ) -> VoterStatus {
        let since_last_ack = Duration::from_millis(id);
        let matching = Some(log_id(3, index));
        VoterStatus { id, space, is_responsive, since_last_ack, has_handshake: id != 9, matching }
    }

    #[test]
    fn transfer_target_is_live_before_it_is_up_to_date() {
        use SpaceLevel::{Enough, Exhausted};
        let live = voter(2, Enough, RESPONSIVE, 10);
        for worse in [
            voter(1, Enough, UNREACHABLE, 11),
            voter(1, Enough, None, 11),
            voter(1, Exhausted, RESPONSIVE, 11),
            voter(1, Enough, RESPONSIVE, 9),
            voter(3, Enough, RESPONSIVE, 10),
        ] {
            assert_eq!(rank_targets(vec![worse, live]), [2, worse.id], "{worse:?}");
        }
    }

    #[test]
    fn successor_has_more_space_and_is_caught_up() {
        use SpaceLevel::{Enough, Exhausted, Low};
        let last = Some(5000);
        for (own, others, want) in [
            (
                Low,
                vec![voter(1, Enough, RESPONSIVE, 4990), voter(2, Enough, RESPONSIVE, 4999)],
                Some(2),
            ),
            (
                Low,
                vec![voter(1, Enough, RESPONSIVE, 4990), voter(2, Low, RESPONSIVE, 4999)],
                Some(1),
            ),
            (
                Low,
                vec![voter(1, Low, RESPONSIVE, 4990), voter(2, Exhausted, RESPONSIVE, 4999)],
                None,
            ),
            (
                Exhausted,
                vec![voter(1, Low, RESPONSIVE, 4990), voter(2, Exhausted, RESPONSIVE, 4999)],
                Some(1),
            ),
            (Low, vec![voter(1, Enough, UNREACHABLE, 4999), voter(2, Enough, None, 4999)], None),
            (Low, vec![voter(1, Enough, RESPONSIVE, 3)], None),
            (Low, vec![voter(9, Enough, RESPONSIVE, 4999)], None),
            (Exhausted, vec![], None),
        ] {
            assert_eq!(successor(own, last, &others), want, "{own:?} {others:?}");
        }
    }

    #[test]
    fn lack_of_space_is_reported_only_when_full_voters_break_quorum() {
        let lacks_quorum = |states: &[(SpaceLevel, Option<bool>)]| {
            let others: Vec<_> = states.iter().map(|it| voter(1, it.0, it.1, 1)).collect();
            lacks_quorum_for_space(&others)
        };
        let full = (SpaceLevel::Exhausted, RESPONSIVE);
        let available = (SpaceLevel::Enough, RESPONSIVE);
        let unreachable = (SpaceLevel::Enough, UNREACHABLE);
        let unknown = (SpaceLevel::Enough, None);
        assert!(
            !lacks_quorum(&[full, available])
                && !lacks_quorum(&[available, available])
                && !lacks_quorum(&[])
        );
        assert!(
            lacks_quorum(&[full, full])
                && lacks_quorum(&[full, unreachable])
                && lacks_quorum(&[(SpaceLevel::Exhausted, UNREACHABLE), full])
        );
        assert!(
            !lacks_quorum(&[unreachable, unreachable]),
            "the quorum is lost for another reason"
        );
        assert!(!lacks_quorum(&[full, unknown]), "an unknown voter may have space");
        assert!(
            !lacks_quorum(&[full, full, available, available])
                && lacks_quorum(&[full, full, full, available])
        );
        assert!(!lacks_quorum(&[full, unreachable, unreachable, unreachable]));
    }
}
