//! Sends the leader's heartbeats, and suspends them periodically while the leader has no quorum.
//!
//! A heartbeat tells the follower how long the leader has been without a quorum.
//!
//! A follower that receives heartbeats refuses to vote. A leader that has lost its quorum but still
//! reaches some followers, in a partial partition or over a slow link, would therefore block every
//! election. Such a leader suspends its heartbeats periodically.
//!
//! openraft's `quorum_loss_probe_interval` also suspends heartbeats, but starts as soon as the
//! leader's lease expires. It is not used, because any stall of the leader that outlasts the lease
//! would then cause an election.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::control_connection::ControlConnections;
use super::pool::PeerPool;
use crate::membership::current_leader::Leadership;
use crate::node::base_parts::NodeContext;
use crate::node::state_machine::Raft;
use crate::node::tasks::NodeTasks;

/// A voter counts as reachable for this long after its last response to a ping, which is sent once
/// a second. The window is shorter than the default time before the first suspension
/// (`GRACE_PERIODS`), so a leader that is cut off from all voters never suspends its heartbeats.
const REACHABLE_WINDOW: Duration = Duration::from_millis(1400);

// The `*_PERIODS` constants below are in units of the `raft_election_max` setting.

/// Number of maximum election timeouts without a quorum before a leader first suspends its
/// heartbeats. By then, every follower that receives no heartbeats has started an election.
const GRACE_PERIODS: u128 = 2;
/// Number of maximum election timeouts for which heartbeats are suspended: one each for a
/// follower's lease to expire, for its election timeout, and for the election.
const SUSPENDED_PERIODS: u128 = 3;
/// Number of maximum election timeouts between two suspensions of heartbeats, in which the leader
/// can regain its quorum.
const RESUMED_PERIODS: u128 = 1;

fn is_suspended(without_quorum: Duration, election_max: Duration) -> bool {
    let periods = without_quorum.as_millis() / election_max.as_millis().max(1);
    periods
        .checked_sub(GRACE_PERIODS)
        .is_some_and(|periods| periods % (SUSPENDED_PERIODS + RESUMED_PERIODS) < SUSPENDED_PERIODS)
}

/// The task that paces this node's heartbeats while it leads.
pub(crate) struct HeartbeatSender {
    raft: Raft,
    peers: Arc<PeerPool>,
    leadership: Arc<Leadership>,
    tasks: Arc<NodeTasks>,
    control: Arc<ControlConnections>,
}

impl HeartbeatSender {
    pub(crate) fn new(context: &NodeContext, control: &Arc<ControlConnections>) -> Self {
        Self {
            raft: context.raft.clone(),
            peers: Arc::clone(&context.peers),
            leadership: Arc::clone(&context.leadership),
            tasks: Arc::clone(&context.tasks),
            control: Arc::clone(control),
        }
    }

    /// Sends a heartbeat every `raft_heartbeat` while this node leads. Runs until the node stops.
    pub(crate) async fn run(self) {
        self.tasks.run_until_stopped(self.heartbeat_loop()).await;
    }

    async fn heartbeat_loop(&self) {
        let timing = self.peers.timing();
        let mut ticks = interval(timing.heartbeat);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut last_progress = None;
        let mut since = Instant::now();
        loop {
            ticks.tick().await;
            let acknowledged = self.raft.data_metrics().borrow_watched().last_quorum_acked;
            let progress = self.leadership.term().map(|term| (term, acknowledged));
            let is_only_voter = || self.peers.membership().voter_ids().count() == 1;
            if progress.is_none() || progress != last_progress || is_only_voter() {
                last_progress = progress;
                since = Instant::now();
                self.control.record_quorum();
            } else if !self.reaches_any_voter() {
                // A leader that reaches no voter blocks no election, and should keep sending
                // heartbeats to regain its quorum quickly.
                since = Instant::now();
            }
            self.control.suspend_heartbeats(is_suspended(since.elapsed(), timing.election_max));
            // Trigger heartbeats only while a majority responds; otherwise openraft's own slower
            // ones suffice. openraft's core task may be blocked on the disk, and the triggers would
            // then pile up in its queue.
            let is_due = progress.is_some() && self.leadership.has_majority();
            if is_due && self.raft.trigger().heartbeat().await.is_err() {
                return;
            }
        }
    }

    fn reaches_any_voter(&self) -> bool {
        let peers = &self.peers;
        peers
            .membership()
            .voter_ids()
            .any(|id| peers.round_trips.has_responded(id, REACHABLE_WINDOW))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_are_suspended_periodically_after_grace_period() {
        let election_max = Duration::from_millis(800);
        let periods = (0..10).filter(|periods| is_suspended(election_max * *periods, election_max));
        assert_eq!(periods.collect::<Vec<u32>>(), [2, 3, 4, 6, 7, 8]);
    }
}
