//! Publishes the current leader as a watched value, and makes a restarted leader step down.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::storage::RaftLogStorage;
use openraft::vote::RaftLeaderId;
use openraft::{RaftLogReader, ServerState};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::log::LogStore;
use crate::machine::Raft;
use crate::met::Met;
use crate::types::{LogIndex, Member, NodeId, Vote};

/// Poll interval of a leader that no majority has acknowledged yet. The passing of time raises no
/// event.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// A leader counts as lost after this many maximum election timeouts without contact. Without a
/// quorum no election starts, so no event reports the loss.
const SILENT_FOR: u32 = 4;

/// A leader and the term it leads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Leader {
    pub(crate) id: NodeId,
    pub(crate) term: u64,
    pub(crate) member: Member,
}

/// The record of leader contact, updated whether or not the request is accepted.
#[derive(Debug)]
pub(crate) struct Called {
    /// The highest term of any leader that has contacted this process.
    term: watch::Sender<u64>,
    /// The time of the last contact, and the commit index reported so far.
    last: Mutex<(Instant, Option<LogIndex>)>,
    /// Notified on each contact, because the same leader may return in the same term after a
    /// silence.
    again: Notify,
}

impl Default for Called {
    fn default() -> Self {
        Self {
            term: watch::Sender::new(0),
            last: Mutex::new((Instant::now(), None)),
            again: Notify::new(),
        }
    }
}

impl Called {
    pub(crate) fn note(&self, term: u64, committed: Option<LogIndex>) {
        self.term.send_if_modified(|heard| {
            let is_new = *heard < term;
            *heard = term.max(*heard);
            is_new
        });
        let mut last = self.last.lock();
        *last = (Instant::now(), last.1.max(committed));
        self.again.notify_one();
    }

    /// Returns the last index known to be committed, even if that entry has not arrived here.
    pub(crate) fn committed(&self) -> Option<LogIndex> {
        self.last.lock().1
    }

    pub(crate) fn ago(&self) -> Duration {
        self.last.lock().0.elapsed()
    }
}

/// Follows openraft's metrics and publishes each change of leader. Ends with `stop`.
///
/// A stored vote only identifies the leader from before a restart. A leader is published only after
/// it has contacted this process, as recorded in `called`.
pub(crate) async fn follow(
    raft: Raft,
    id: NodeId,
    leader: watch::Sender<Option<Leader>>,
    called: Arc<Called>,
    met: Arc<Met>,
    stop: CancellationToken,
) {
    let mut heard = called.term.subscribe();
    let mut metrics = raft.server_metrics();
    let acknowledged = raft.data_metrics();
    let patience = Duration::from_millis(raft.config().election_timeout_max) * SILENT_FOR;
    loop {
        // A restarted leader keeps its Raft state until it learns of another. It counts as leader
        // only after a majority has acknowledged this process.
        let is_acknowledged = acknowledged.borrow_watched().last_quorum_acked.is_some();
        let heard_term = *heard.borrow_and_update();
        let (mut looks_again, mut is_silent) = (None, false);
        let now = {
            let metrics = metrics.borrow_and_update();
            if metrics.state == ServerState::Leader && !is_acknowledged {
                looks_again = Some(LOOK_EVERY);
            }
            let term = metrics.vote.leader_id.term;
            // A candidate votes for itself, so its vote does not identify the leader.
            let is_sure = match metrics.state {
                ServerState::Leader => is_acknowledged,
                ServerState::Follower | ServerState::Learner => {
                    let left = patience.checked_sub(called.ago()).filter(|left| !left.is_zero());
                    (looks_again, is_silent) = (left, left.is_none());
                    heard_term == term && !is_silent
                }
                ServerState::Candidate | ServerState::Shutdown => false,
            };
            metrics.current_leader.filter(|_| is_sure).and_then(|id| {
                let members = metrics.membership_config.membership();
                let mut member = members.get_node(&id)?.clone();
                if let Some(peer) = met.address_of(id) {
                    member.peer = peer;
                }
                Some(Leader { id, term, member })
            })
        };
        leader.send_if_modified(|before| {
            let changed = *before != now;
            if changed {
                tell(before.as_ref(), now.as_ref(), id);
                *before = now;
            }
            changed
        });
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            changed = metrics.changed() => if changed.is_err() { return },
            changed = heard.changed() => if changed.is_err() { return },
            () = called.again.notified(), if is_silent => {}
            () = tokio::time::sleep(looks_again.unwrap_or(patience)) => {}
        }
    }
}

fn tell(before: Option<&Leader>, now: Option<&Leader>, me: NodeId) {
    match now {
        // Only the leader's address changed.
        Some(Leader { id, term, .. })
            if before.is_some_and(|before| (before.id, before.term) == (*id, *term)) => {}
        Some(Leader { id, term, .. }) if *id == me => tracing::info!(term, "became leader"),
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
/// openraft would resume the stored leadership. But a leader sends entries to its followers before
/// they are durable on its own disk. An entry lost here may survive on a follower, and a new entry
/// with the same term and index would make the logs diverge permanently. The node therefore votes
/// for itself in the next term, which ends the old one, and takes part in a normal election.
pub(crate) async fn resign(log: &mut LogStore, id: NodeId) -> io::Result<()> {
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
    async fn a_restarted_leader_resigns_and_a_follower_does_not() {
        for (stored, want) in [
            (vote(4, 1, true), vote(5, 1, false)),
            (vote(4, 1, false), vote(4, 1, false)),
            (vote(4, 2, true), vote(4, 2, true)),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let (mut log, handle) = LogStore::open(dir.path(), LogOptions::default()).unwrap();
            log.save_vote(&stored).await.unwrap();
            resign(&mut log, 1).await.unwrap();
            assert_eq!(log.get_log_reader().await.read_vote().await.unwrap(), Some(want));
            handle.shutdown();
        }
    }
}
