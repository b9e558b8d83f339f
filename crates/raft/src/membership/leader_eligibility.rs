//! Leader eligibility: a leader needs a responsive disk with free space.
//!
//! A full or stalled disk must affect only its own node. Members report their disk space in every
//! append response. A leader transfers leadership to a voter with more space, and an ineligible
//! node starts an election only if no other node does. A write is rejected for lack of space only
//! when a majority has none, and then immediately.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use openraft::Instant as _;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use crate::log::{ExhaustedResource, SpaceLevel};
use crate::node::alarms::{Alarm, AlarmKind};
use crate::node::state::NodeState;
use crate::types::{LogId, LogIndex, NodeId};

/// Interval of the eligibility check. A stalled disk raises no event, so it must be polled.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// A disk that spends this long on one batch counts as stalled. A busy disk takes up to a second.
const DISK_STALL_THRESHOLD: Duration = Duration::from_secs(2);
/// A live voter responds within this many heartbeats, or within `MIN_RESPONSE_WINDOW` if that is longer.
const RESPONSE_HEARTBEATS: u32 = 4;
const MIN_RESPONSE_WINDOW: Duration = Duration::from_secs(1);
/// Number of entries that a successor may lack, to allow for entries in flight.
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
    /// The age of the last request that it acknowledged.
    since_last_ack: Duration,
    /// Whether this node has completed a handshake with the voter's process, which it requires
    /// before voting for it.
    has_handshake: bool,
    matching: Option<LogId>,
}

/// Returns the best successor among the caught-up voters that have more space than `own`. Prefers
/// more space, then the longer log.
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

/// Returns whether full disks are the only reason why a leader with space has no quorum.
fn lacks_quorum_for_space(others: &[VoterStatus]) -> bool {
    let majority = others.len().div_ceil(2) + 1;
    let exhausted = others.iter().filter(|it| it.space == SpaceLevel::Exhausted).count();
    let is_unreachable =
        |it: &&VoterStatus| it.space != SpaceLevel::Exhausted && it.is_responsive == Some(false);
    let unreachable = others.iter().filter(is_unreachable).count();
    let available = 1 + others.len() - unreachable;
    available - exhausted < majority && majority <= available
}

impl NodeState {
    /// Returns where a write of `bytes` finds space. On a non-leader, returns `Here` and leaves the
    /// rejection to Raft.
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
        // A voter with space takes over shortly, although it may need a handshake first.
        let is_better =
            |it: &VoterStatus| it.space < SpaceLevel::Exhausted && it.is_responsive != Some(false);
        if others.iter().any(is_better) {
            WriteCapacity::Elsewhere
        } else {
            WriteCapacity::Nowhere(self.log.exhausted_resource())
        }
    }

    /// Returns the alarm for a log that is stalled or out of resources.
    fn disk_alarm(&self, is_stalled: bool) -> Alarm {
        let (condition, remedy) = match self.log.exhausted_resource() {
            _ if is_stalled => (
                "disk unresponsive: writes to the Raft log are stalled, so this node falls behind",
                "check the disk, or stop this node",
            ),
            ExhaustedResource::DiskSpace => (
                "disk full: no space for the next Raft log segment, so this node rejects writes \
                 once the current segment is full",
                "free space on the disk of the data directory",
            ),
            ExhaustedResource::FileDescriptors => (
                "too many open files: cannot create the next Raft log segment, so this node \
                 rejects writes once the current segment is full",
                "raise the open file limit of the process (ulimit -n) or of the host",
            ),
        };
        Alarm::new(condition, remedy)
    }

    /// Returns the time within which every live voter reports its disk space.
    fn report_window(&self) -> Duration {
        self.timing().heartbeat * RESPONSE_HEARTBEATS
    }

    /// Returns the first voter that completes a handshake: `requested`, or any other voter in order
    /// of preference. Returns `None` if this node does not lead.
    ///
    /// The handshake proves that the target is running. This node also votes only for a process that
    /// it has met, which a recently started target may not be.
    pub(crate) async fn transfer_target(&self, requested: Option<NodeId>) -> Option<NodeId> {
        let (_, mut others) = self.other_voters()?;
        others.retain(|voter| requested.is_none_or(|id| id == voter.id));
        for id in rank_targets(others) {
            if self.handshake_with(id).await {
                return Some(id);
            }
        }
        None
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

    /// Transfers leadership to an eligible voter while this node is ineligible, and keeps this node
    /// from starting elections. Runs until the node stops.
    pub(crate) async fn enforce_leader_eligibility(self: Arc<Self>) {
        // Longer than the other nodes need to elect one of themselves.
        let election_delay = self.timing().election_max * 3;
        let mut ineligible_since = None;
        loop {
            tokio::select! {
                biased;
                () = self.stop.cancelled() => return,
                () = tokio::time::sleep(CHECK_INTERVAL) => {}
            }
            let space = self.log.space();
            // A log without space also looks busy, because it waits for space.
            let is_stalled =
                space != SpaceLevel::Exhausted && self.log.busy_for() >= DISK_STALL_THRESHOLD;
            let space = if is_stalled { SpaceLevel::Exhausted } else { space };
            let is_eligible = space == SpaceLevel::Enough;
            let alarm = (!is_eligible).then(|| self.disk_alarm(is_stalled));
            self.alarms.set(AlarmKind::Disk, alarm, Duration::ZERO);
            self.raft
                .runtime_config()
                .elect(is_eligible || self.leader_contact.elapsed() > election_delay);
            if is_eligible || !self.is_leader() {
                ineligible_since = None;
                continue;
            }
            let since = *ineligible_since.get_or_insert_with(Instant::now);
            if since.elapsed() < self.report_window() {
                // Disks of equal size fill up together, so wait for the other voters' reports.
                continue;
            }
            let found = self.other_voters();
            let to = found.and_then(|(last, others)| successor(space, last, &others));
            if let Some(to) = to {
                tracing::info!(
                    to = format!("{to:016x}"),
                    "transferring leadership because this node's disk is full or unresponsive"
                );
                self.transfer_leadership(Some(to)).await;
            } else {
                // No voter has more space, or the one that has still needs a handshake.
                self.handshakes.request_hellos();
            }
        }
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
        let (since_last_ack, matching) = (Duration::from_millis(id), Some(log_id(3, index)));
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
        let (full, available, unreachable) = (
            (SpaceLevel::Exhausted, RESPONSIVE),
            (SpaceLevel::Enough, RESPONSIVE),
            (SpaceLevel::Enough, UNREACHABLE),
        );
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
