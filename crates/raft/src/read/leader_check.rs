//! Confirms leadership with a quorum before a linearizable read (ReadIndex).
//!
//! openraft has its own check, which infers from log IDs which request a response belongs to. A
//! wrong match lets a leader that resumes after a process pause serve stale reads. Here, a read
//! counts only responses to requests that were sent after it arrived.
//!
//! Each peer has one request in flight, which serves all reads that arrived before it. A request is
//! not canceled when a majority has responded, because an HTTP/2 connection tolerates only a
//! limited number of stream resets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::node::tasks::NodeTasks;
use crate::peer::fetch_vote_term;
use crate::peer::pool::PeerPool;
use crate::types::{Member, NodeId};

/// Timeout of a request for a voter's term, before it is extended by the measured round-trip time.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Delay before retrying a peer that failed. A dead node refuses connections immediately, which
/// would cause one attempt per read.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// The result of the last request for a voter's term.
#[derive(Debug, Clone, Copy)]
struct TermAck {
    /// The number of reads that had arrived when the request was sent.
    read_seq: u64,
    /// The term of the peer's vote, or `None` if the request failed.
    term: Option<u64>,
}

type TermAcks = BTreeMap<NodeId, TermAck>;

/// Confirms this node's leadership for linearizable reads, by asking the other voters for their
/// terms.
#[derive(Debug)]
pub(crate) struct LeaderCheck {
    peers: Arc<PeerPool>,
    tasks: Arc<NodeTasks>,
    /// The number of reads that have arrived.
    read_seq: AtomicU64,
    /// The peers with a request in flight.
    in_flight: Mutex<BTreeSet<NodeId>>,
    acks: watch::Sender<TermAcks>,
}

/// Evaluates the responses to requests that were sent after read number `read_seq` arrived. Once a
/// majority has responded, returns the highest term among the responses. Returns `Some(None)` if
/// all requests finished without a majority, and `None` while responses are outstanding.
fn quorum_term(
    configs: &[BTreeSet<NodeId>],
    acks: &TermAcks,
    read_seq: u64,
    local_id: NodeId,
) -> Option<Option<u64>> {
    let ack = |id: &NodeId| {
        if *id == local_id {
            return Some(Some(0));
        }
        acks.get(id).filter(|ack| ack.read_seq >= read_seq).map(|ack| ack.term)
    };
    let voters = || configs.iter().flatten();
    // A joint configuration needs a majority of each voter set.
    let is_majority = configs.iter().all(|voters| {
        let acked = voters.iter().filter(|id| ack(id).flatten().is_some());
        acked.count() * 2 > voters.len()
    });
    if is_majority {
        return Some(voters().filter_map(|id| ack(id).flatten()).max());
    }
    voters().all(|id| ack(id).is_some()).then_some(None)
}

impl LeaderCheck {
    pub(crate) fn new(peers: Arc<PeerPool>, tasks: Arc<NodeTasks>) -> Self {
        let (read_seq, in_flight, acks) = Default::default();
        Self { peers, tasks, read_seq, in_flight, acks }
    }

    /// Queries the other voters for their terms. Once they form a majority together with this node,
    /// returns the highest term that they reported, which the caller compares with this node's
    /// term. Returns `None` if no majority responds.
    pub(crate) async fn confirm_term(self: &Arc<Self>) -> Option<u64> {
        let read_seq = self.read_seq.fetch_add(1, Ordering::SeqCst) + 1;
        let membership = self.peers.membership();
        let local_id = self.peers.id;
        let configs = membership.get_joint_config();
        for (id, member) in membership.nodes().filter(|(id, _)| **id != local_id) {
            if configs.iter().any(|voters| voters.contains(id)) {
                self.request_term(*id, member);
            }
        }
        let mut acks = self.acks.subscribe();
        let mut found = None;
        let decided = acks.wait_for(|acks| {
            found = quorum_term(configs, acks, read_seq, local_id);
            found.is_some()
        });
        // Allow two response timeouts, because a peer's earlier request may have to finish before
        // the one for this read is sent.
        timeout(self.response_timeout() * 2, decided).await.ok()?.ok()?;
        found.flatten()
    }

    /// Returns the timeout of one request, with extra round trips for the TCP and TLS handshakes of
    /// a new connection.
    fn response_timeout(&self) -> Duration {
        self.peers.round_trips.extend(RESPONSE_TIMEOUT, 3)
    }

    /// Requests a peer's term, now or as soon as its request in flight finishes.
    fn request_term(self: &Arc<Self>, id: NodeId, member: &Member) {
        if !self.in_flight.lock().insert(id) {
            return;
        }
        let check = Arc::clone(self);
        let member = member.clone();
        let task = async move {
            let Self { peers, tasks, .. } = &*check;
            loop {
                let read_seq = check.read_seq.load(Ordering::SeqCst);
                let response = async {
                    let client = peers.client_for(id, &member).ok()?;
                    timeout(check.response_timeout(), fetch_vote_term(client, peers.id))
                        .await
                        .ok()?
                };
                let term = tasks.run_until_stopped(response).await.flatten();
                check.acks.send_modify(|acks| {
                    acks.insert(id, TermAck { read_seq, term });
                });
                {
                    // Check for newer reads under this lock, so that none is missed: either this
                    // task sees the read and sends another request, or the read finds no request in
                    // flight and starts its own.
                    let mut in_flight = check.in_flight.lock();
                    if check.read_seq.load(Ordering::SeqCst) == read_seq || tasks.is_stopping() {
                        in_flight.remove(&id);
                        return;
                    }
                }
                if term.is_none() {
                    tasks.run_until_stopped(tokio::time::sleep(RETRY_DELAY)).await;
                }
            }
        };
        self.tasks.spawn(&tokio::runtime::Handle::current(), task);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quorum_counts_only_acks_requested_after_the_read() {
        let three = BTreeSet::from([1, 2, 3]);
        let acks = |all: &[(u64, u64, Option<u64>)]| -> TermAcks {
            all.iter().map(|&(id, read_seq, term)| (id, TermAck { read_seq, term })).collect()
        };
        for (known, want) in [
            (acks(&[]), None),
            (acks(&[(2, 4, Some(7))]), None),
            (acks(&[(2, 5, Some(7))]), Some(Some(7))),
            (acks(&[(2, 5, None)]), None),
            (acks(&[(2, 5, None), (3, 6, Some(8))]), Some(Some(8))),
            (acks(&[(2, 5, None), (3, 6, None)]), Some(None)),
        ] {
            assert_eq!(quorum_term(std::slice::from_ref(&three), &known, 5, 1), want, "{known:?}");
        }
        let known = acks(&[(2, 5, Some(7)), (4, 5, None)]);
        let joint = [three, BTreeSet::from([1, 4, 5])];
        assert_eq!(quorum_term(&joint, &known, 5, 1), None);
        assert_eq!(quorum_term(&[BTreeSet::from([1])], &acks(&[]), 5, 1), Some(Some(0)));
    }
}
