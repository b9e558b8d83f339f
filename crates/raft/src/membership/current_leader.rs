//! Publishes the current leader as a watched value, and makes a restarted leader step down.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::storage::RaftLogStorage;
use openraft::vote::RaftLeaderId;
use openraft::{Instant as _, RaftLogReader, ServerState};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::log::LogStore;
use crate::node::state_machine::Raft;
use crate::node::tasks::NodeTasks;
use crate::peer::pool::PeerPool;
use crate::types::{LogIndex, Member, NodeId, Vote};

/// Interval at which a new leader checks whether a majority has acknowledged it. It polls, because
/// the openraft metrics that it watches do not change when that happens.
const ACK_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A leader counts as lost after this many maximum election timeouts without contact. This timeout
/// is needed because without a quorum no election starts, so Raft never reports the loss.
const LEADER_LOSS_TIMEOUTS: u32 = 4;

/// A leader that has had no response from a majority for this long, or for the maximum election
/// timeout if that is longer, stops acting as leader and is not ready.
pub(crate) const LEASE: Duration = Duration::from_secs(3);

/// A leader and the term it leads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Leader {
    pub(crate) id: NodeId,
    pub(crate) term: u64,
    /// Shared, because every proposal clones the leader.
    pub(crate) member: Arc<Member>,
}

/// A record of when a leader with a quorum last contacted this node. Entries that this node rejects
/// count too.
#[derive(Debug)]
pub(crate) struct LeaderContact {
    /// The highest term of any leader that has contacted this process.
    term: watch::Sender<u64>,
    /// The time of the last contact, and the commit index reported so far.
    last: Mutex<(Instant, Option<LogIndex>)>,
    /// Notified on each contact. Watching `term` is not enough, because a leader that was
    /// considered lost may return in the same term.
    contacted: Notify,
}

impl Default for LeaderContact {
    fn default() -> Self {
        Self {
            term: watch::Sender::new(0),
            last: Mutex::new((Instant::now(), None)),
            contacted: Notify::new(),
        }
    }
}

impl LeaderContact {
    pub(crate) fn record(&self, term: u64, committed: Option<LogIndex>, quorum_age: Duration) {
        self.term.send_if_modified(|highest_term| {
            let is_new = *highest_term < term;
            *highest_term = term.max(*highest_term);
            is_new
        });
        let mut last = self.last.lock();
        let at = Instant::now().checked_sub(quorum_age).unwrap_or(last.0);
        *last = (last.0.max(at), last.1.max(committed));
        self.contacted.notify_one();
    }

    /// Returns the last index known to be committed, even if that entry has not arrived here.
    pub(crate) fn committed(&self) -> Option<LogIndex> {
        self.last.lock().1
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.last.lock().0.elapsed()
    }
}

/// The current leader, and whether this node may act as one.
pub(crate) struct Leadership {
    id: NodeId,
    raft: Raft,
    peers: Arc<PeerPool>,
    leader: watch::Sender<Option<Leader>>,
    contact: LeaderContact,
    /// The time at which a majority last acknowledged this node as the leader. openraft forgets it
    /// when the node stops leading.
    last_acknowledged: Mutex<Option<Instant>>,
}

impl Leadership {
    pub(crate) fn new(raft: Raft, peers: Arc<PeerPool>) -> Self {
        let (leader, contact, last_acknowledged) = Default::default();
        Self { id: peers.id, raft, peers, leader, contact, last_acknowledged }
    }

    /// Borrows the current leader. Release the borrow before the next call: a second borrow on one
    /// thread deadlocks if a leader change is waiting between the two.
    pub(crate) fn current(&self) -> watch::Ref<'_, Option<Leader>> {
        self.leader.borrow()
    }

    /// Returns a receiver of leader changes.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<Leader>> {
        self.leader.subscribe()
    }

    pub(crate) const fn contact(&self) -> &LeaderContact {
        &self.contact
    }

    /// Returns whether this process has been in contact with a leader, or has been one.
    pub(crate) fn has_had_contact(&self) -> bool {
        *self.contact.term.borrow() > 0 || self.update_last_acknowledged().is_some()
    }

    /// Returns the time since this node was last in contact with a leader or, as the leader, with a
    /// majority. Before any contact, returns the time since the node started.
    pub(crate) fn contact_age(&self) -> Duration {
        let as_follower = self.contact.elapsed();
        self.update_last_acknowledged().map_or(as_follower, |at| at.elapsed().min(as_follower))
    }

    fn update_last_acknowledged(&self) -> Option<Instant> {
        let acknowledged = self.raft.data_metrics().borrow_watched().last_quorum_acked;
        let current = acknowledged.and_then(|at| {
            let is_only_voter = self.peers.membership().voter_ids().count() == 1;
            Instant::now().checked_sub(if is_only_voter { Duration::ZERO } else { at.elapsed() })
        });
        let mut last = self.last_acknowledged.lock();
        *last = current.max(*last);
        *last
    }

    /// Returns whether this node is the leader and a majority has recently acknowledged it.
    pub(crate) fn is_leader(&self) -> bool {
        self.leader.borrow().as_ref().is_some_and(|leader| leader.id == self.id)
            && self.has_majority()
    }

    /// Returns the term in which Raft considers this node the leader, with or without a quorum.
    pub(crate) fn term(&self) -> Option<u64> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        (metrics.state == ServerState::Leader).then_some(metrics.vote.leader_id.term)
    }

    /// Returns whether a majority has recently acknowledged this leader. Always true on a
    /// non-leader and on the only voter. A leader without a majority must not act as one, whatever
    /// its Raft state.
    pub(crate) fn has_majority(&self) -> bool {
        let acknowledged = self.raft.data_metrics().borrow_watched().last_quorum_acked;
        let Some(acknowledged) = acknowledged else { return true };
        acknowledged.elapsed() <= LEASE.max(self.peers.timing().election_max)
            || self.peers.membership().voter_ids().count() == 1
    }

    /// Takes the write lock on the current leader as a real leader change does, for deadlock tests.
    #[cfg(test)]
    pub(crate) fn simulate_change(&self) {
        self.leader.send_modify(|_| ());
    }

    /// Follows openraft's metrics and publishes each change of leader, until the node stops.
    ///
    /// A stored vote only identifies the leader from before a restart. A leader is published only
    /// after it has contacted this process.
    pub(crate) async fn track(self: Arc<Self>, tasks: Arc<NodeTasks>) {
        let Self { raft, peers, leader, contact, .. } = &*self;
        let mut highest_term = contact.term.subscribe();
        let mut metrics = raft.server_metrics();
        let acknowledged = raft.data_metrics();
        let loss_timeout =
            Duration::from_millis(raft.config().election_timeout_max) * LEADER_LOSS_TIMEOUTS;
        loop {
            // A restarted leader keeps its Raft state until it learns of another. It counts as leader
            // only after a majority has acknowledged this process.
            let is_acknowledged = acknowledged.borrow_watched().last_quorum_acked.is_some();
            self.update_last_acknowledged();
            let contact_term = *highest_term.borrow_and_update();
            let mut recheck_after = None;
            let mut is_lost = false;
            let now = {
                let metrics = metrics.borrow_and_update();
                if metrics.state == ServerState::Leader && !is_acknowledged {
                    recheck_after = Some(ACK_POLL_INTERVAL);
                }
                let term = metrics.vote.leader_id.term;
                // A candidate reports no leader, because its vote is for itself.
                let is_confirmed = match metrics.state {
                    ServerState::Leader => is_acknowledged,
                    ServerState::Follower | ServerState::Learner => {
                        let remaining = loss_timeout
                            .checked_sub(contact.elapsed())
                            .filter(|remaining| !remaining.is_zero());
                        recheck_after = remaining;
                        is_lost = remaining.is_none();
                        contact_term == term && !is_lost
                    }
                    ServerState::Candidate | ServerState::Shutdown => false,
                };
                metrics.current_leader.filter(|_| is_confirmed).and_then(|id| {
                    let members = metrics.membership_config.membership();
                    let mut member = members.get_node(&id)?.clone();
                    if let Some(peer) = peers.incarnations.address_of(id) {
                        member.peer = peer;
                    }
                    Some(Leader { id, term, member: Arc::new(member) })
                })
            };
            leader.send_if_modified(|before| {
                let changed = *before != now;
                if changed {
                    log_leader_change(before.as_ref(), now.as_ref(), self.id);
                    *before = now;
                }
                changed
            });
            tokio::select! {
                biased;
                () = tasks.stopped() => return,
                changed = metrics.changed() => if changed.is_err() { return },
                changed = highest_term.changed() => if changed.is_err() { return },
                () = contact.contacted.notified(), if is_lost => {}
                () = tokio::time::sleep(recheck_after.unwrap_or(loss_timeout)) => {}
            }
        }
    }
}

fn log_leader_change(before: Option<&Leader>, now: Option<&Leader>, local_id: NodeId) {
    match now {
        // Log nothing if the leader and term are the same, and only its addresses changed.
        Some(Leader { id, term, .. })
            if before.is_some_and(|before| (before.id, before.term) == (*id, *term)) => {}
        Some(Leader { id, term, .. }) if *id == local_id => tracing::info!(term, "became leader"),
        Some(Leader { id, term, member }) => {
            tracing::info!(
                leader = format!("{id:016x}"),
                address = member.peer,
                term,
                "following leader"
            );
        }
        None => tracing::info!("no leader known"),
    }
}

/// Makes sure that a node that was the leader when it stopped never resumes leading in that term.
///
/// openraft gives up the stored leadership only if the log still names this node as a member. A
/// leader that lost its log would keep its vote, and a peer under repair would take that log as
/// complete. The node therefore votes for itself in the next term, which ends the old one, and
/// takes part in a normal election.
pub(crate) async fn step_down_after_restart(log: &mut LogStore, id: NodeId) -> io::Result<()> {
    let Some(vote) = log.get_log_reader().await.read_vote().await? else { return Ok(()) };
    if !vote.committed || vote.leader_id.voted_for != id {
        return Ok(());
    }
    let term = vote.leader_id.term + 1;
    tracing::info!(term, "stepped down from the leadership held before the restart");
    log.save_vote(&Vote { leader_id: RaftLeaderId::new(term, id), committed: false }).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::LogOptions;

    fn vote(term: u64, node: NodeId, committed: bool) -> Vote {
        Vote { leader_id: RaftLeaderId::new(term, node), committed }
    }

    #[tokio::test]
    async fn only_restarted_leader_steps_down() {
        for (stored, want) in [
            (vote(4, 1, true), vote(5, 1, false)),
            (vote(4, 1, false), vote(4, 1, false)),
            (vote(4, 2, true), vote(4, 2, true)),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let (mut log, handle) = LogStore::open(dir.path(), LogOptions::default()).unwrap();
            log.save_vote(&stored).await.unwrap();
            step_down_after_restart(&mut log, 1).await.unwrap();
            assert_eq!(log.get_log_reader().await.read_vote().await.unwrap(), Some(want));
            handle.shutdown();
        }
    }
}
