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

use crate::inner::Inner;
use crate::log::{Lack, Space};
use crate::problem::{About, Problem};
use crate::types::{LogId, LogIndex, NodeId};

/// Interval of the eligibility check. A stalled disk raises no event, so it must be polled.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// A disk that spends this long on one batch counts as stalled. A busy disk takes up to a second.
const HANGS_AFTER: Duration = Duration::from_secs(2);
/// A live voter responds within this many heartbeats, or within `HEARD_WITHIN` if that is longer.
const HEARTBEATS: u32 = 4;
const HEARD_WITHIN: Duration = Duration::from_secs(1);
/// Number of entries that a successor may lack, to allow for entries in flight.
const LAG_ENTRIES: LogIndex = 1000;

/// The availability of disk space for a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SpaceAt {
    /// This node has space, and so does a majority as far as is known.
    Here,
    /// Another voter has space and is about to take over as leader.
    Elsewhere,
    /// Too few nodes have space. Holds the exhausted resource.
    Nowhere(Lack),
}

/// The leader's view of another voter.
#[derive(Debug, Clone, Copy)]
struct Voter {
    id: NodeId,
    space: Space,
    /// Whether the voter responds, or `None` if this leader does not know yet.
    answers: Option<bool>,
    /// The age of the last request that it acknowledged.
    silence: Duration,
    /// Whether this node has completed a handshake with the voter's process, which it requires
    /// before voting for it.
    is_met: bool,
    matching: Option<LogId>,
}

/// Returns the best successor among the caught-up voters that have more space than `own`. Prefers
/// more space, then the longer log.
fn successor(own: Space, last: Option<LogIndex>, others: &[Voter]) -> Option<NodeId> {
    let has_caught_up = |voter: &Voter| {
        let matching = voter.matching.map_or(0, |id| id.index);
        matching + LAG_ENTRIES >= last.unwrap_or(0)
    };
    let there = others.iter().filter(|it| it.answers == Some(true) && it.is_met);
    let fit = there.filter(|it| it.space < own && has_caught_up(it));
    fit.max_by_key(|it| (Reverse(it.space), it.matching)).map(|it| it.id)
}

/// Orders voters by how likely they are to take over, best first. In an idle cluster a dead voter's
/// log is as long as any other, so responsiveness counts first.
fn rank_targets(mut others: Vec<Voter>) -> Vec<NodeId> {
    others.sort_by_key(|it| (it.answers != Some(true), it.space, Reverse(it.matching), it.silence));
    others.iter().map(|it| it.id).collect()
}

/// Returns whether full disks are the only reason why a leader with space has no quorum.
fn lacks_space(others: &[Voter]) -> bool {
    let majority = others.len().div_ceil(2) + 1;
    let spent = others.iter().filter(|it| it.space == Space::Spent).count();
    let is_away = |it: &&Voter| it.space != Space::Spent && it.answers == Some(false);
    let away = others.iter().filter(is_away).count();
    let there = 1 + others.len() - away;
    there - spent < majority && majority <= there
}

impl Inner {
    /// Returns where a write of `bytes` finds space. On a non-leader, returns `Here` and leaves the
    /// rejection to Raft.
    pub(crate) fn place_for(&self, bytes: usize) -> SpaceAt {
        let takes = self.log.takes(bytes);
        if takes && !self.spaces.is_any_spent() {
            return SpaceAt::Here;
        }
        let Some((_, others)) = self.other_voters() else { return SpaceAt::Here };
        if takes {
            let lack = self.spaces.lack();
            return if lacks_space(&others) { SpaceAt::Nowhere(lack) } else { SpaceAt::Here };
        }
        // A voter with space takes over shortly, although it may need a handshake first.
        let is_better = |it: &Voter| it.space < Space::Spent && it.answers != Some(false);
        if others.iter().any(is_better) {
            SpaceAt::Elsewhere
        } else {
            SpaceAt::Nowhere(self.log.lack())
        }
    }

    /// Returns the alarm for a log that is stalled or out of resources.
    fn disk_problem(&self, hangs: bool) -> Problem {
        let (what, todo) = match self.log.lack() {
            _ if hangs => (
                "disk unresponsive: writes to the Raft log are stalled, so this node falls behind",
                "check the disk, or stop this node",
            ),
            Lack::Room => (
                "disk full: no space for the next Raft log segment, so this node rejects writes \
                 once the current segment is full",
                "free space on the disk of the data directory",
            ),
            Lack::Files => (
                "too many open files: cannot create the next Raft log segment, so this node \
                 rejects writes once the current segment is full",
                "raise the open file limit of the process (ulimit -n) or of the host",
            ),
        };
        Problem::new(what, todo)
    }

    /// Returns the time within which every live voter reports its disk space.
    fn heartbeats(&self) -> Duration {
        self.timing().heartbeat * HEARTBEATS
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
            if self.meet(id).await {
                return Some(id);
            }
        }
        None
    }

    /// Returns this leader's last log index and the other voters, or `None` if this node does not
    /// lead.
    fn other_voters(&self) -> Option<(Option<LogIndex>, Vec<Voter>)> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.state != ServerState::Leader {
            return None;
        }
        let heard_within = self.peers.round_trips.extend(self.heartbeats().max(HEARD_WITHIN), 2);
        let met = self.introductions.reachable();
        let voters = metrics.membership_config.membership().voter_ids();
        let others = voters.filter(|id| *id != self.id).map(|id| {
            let heard = metrics.heartbeat.as_ref().and_then(|all| *all.get(&id)?);
            Voter {
                id,
                space: self.spaces.of(id),
                answers: heard.map(|at| at.elapsed() <= heard_within),
                silence: heard.map_or(Duration::MAX, |at| at.elapsed()),
                is_met: met.contains(&id),
                matching: metrics.replication.as_ref().and_then(|all| *all.get(&id)?),
            }
        });
        Some((metrics.last_log_index, others.collect()))
    }

    /// Transfers leadership to an eligible voter while this node is ineligible, and keeps this node
    /// from starting elections. Runs until the node stops.
    pub(crate) async fn leave_leading_to_the_fit(self: Arc<Self>) {
        // Longer than the other nodes need to elect one of themselves.
        let patience = self.timing().election_max * 3;
        let mut unfit_since = None;
        loop {
            tokio::select! {
                biased;
                () = self.stop.cancelled() => return,
                () = tokio::time::sleep(LOOK_EVERY) => {}
            }
            let space = self.log.space();
            // A log without space also looks busy, because it waits for space.
            let hangs = space != Space::Spent && self.log.busy_for() >= HANGS_AFTER;
            let space = if hangs { Space::Spent } else { space };
            let is_fit = space == Space::Enough;
            let problem = (!is_fit).then(|| self.disk_problem(hangs));
            self.problems.set(About::Disk, problem, Duration::ZERO);
            self.raft.runtime_config().elect(is_fit || self.called.ago() > patience);
            if is_fit || !self.leads() {
                unfit_since = None;
                continue;
            }
            let since = *unfit_since.get_or_insert_with(Instant::now);
            if since.elapsed() < self.heartbeats() {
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
                self.hand_over_leadership(Some(to)).await;
            } else {
                // No voter has more space, or the one that has still needs a handshake.
                self.introductions.repeat();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    const THERE: Option<bool> = Some(true);
    const AWAY: Option<bool> = Some(false);

    fn voter(id: NodeId, space: Space, answers: Option<bool>, index: LogIndex) -> Voter {
        let (silence, matching) = (Duration::from_millis(id), Some(log_id(3, index)));
        Voter { id, space, answers, silence, is_met: id != 9, matching }
    }

    #[test]
    fn transfer_target_is_live_before_it_is_up_to_date() {
        use Space::{Enough, Spent};
        let live = voter(2, Enough, THERE, 10);
        for worse in [
            voter(1, Enough, AWAY, 11),
            voter(1, Enough, None, 11),
            voter(1, Spent, THERE, 11),
            voter(1, Enough, THERE, 9),
            voter(3, Enough, THERE, 10),
        ] {
            assert_eq!(rank_targets(vec![worse, live]), [2, worse.id], "{worse:?}");
        }
    }

    #[test]
    fn who_is_better_off_and_has_the_log_succeeds() {
        use Space::{Enough, Little, Spent};
        let last = Some(5000);
        for (own, others, want) in [
            (Little, vec![voter(1, Enough, THERE, 4990), voter(2, Enough, THERE, 4999)], Some(2)),
            (Little, vec![voter(1, Enough, THERE, 4990), voter(2, Little, THERE, 4999)], Some(1)),
            (Little, vec![voter(1, Little, THERE, 4990), voter(2, Spent, THERE, 4999)], None),
            (Spent, vec![voter(1, Little, THERE, 4990), voter(2, Spent, THERE, 4999)], Some(1)),
            (Little, vec![voter(1, Enough, AWAY, 4999), voter(2, Enough, None, 4999)], None),
            (Little, vec![voter(1, Enough, THERE, 3)], None),
            (Little, vec![voter(9, Enough, THERE, 4999)], None),
            (Spent, vec![], None),
        ] {
            assert_eq!(successor(own, last, &others), want, "{own:?} {others:?}");
        }
    }

    #[test]
    fn space_lacks_when_the_full_ones_would_make_the_majority() {
        let of = |states: &[(Space, Option<bool>)]| {
            let others: Vec<_> = states.iter().map(|it| voter(1, it.0, it.1, 1)).collect();
            lacks_space(&others)
        };
        let (full, there, away) =
            ((Space::Spent, THERE), (Space::Enough, THERE), (Space::Enough, AWAY));
        let unknown = (Space::Enough, None);
        assert!(!of(&[full, there]) && !of(&[there, there]) && !of(&[]));
        assert!(of(&[full, full]) && of(&[full, away]) && of(&[(Space::Spent, AWAY), full]));
        assert!(!of(&[away, away]), "the quorum is lost for another reason");
        assert!(!of(&[full, unknown]), "an unknown voter may have space");
        assert!(!of(&[full, full, there, there]) && of(&[full, full, full, there]));
        assert!(!of(&[full, away, away, away]));
    }
}
