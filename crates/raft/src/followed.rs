//! Confirms leadership with a quorum before a linearizable read (ReadIndex).
//!
//! openraft 0.10.0-alpha.37 has its own check, but can mistake the response to an older request for
//! the response to a later empty request. A leader that resumed after a process pause therefore
//! considered itself confirmed and served stale reads. Here, a read counts only responses to
//! requests that were sent after it arrived.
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
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::peer::promised_term;
use crate::peers::Peers;
use crate::types::{Member, NodeId};

/// Timeout of one response on a local network.
const ANSWERED_WITHIN: Duration = Duration::from_secs(1);
/// Delay before retrying a peer that failed. A dead node refuses connections immediately, which
/// would cause one attempt per read.
const PAUSE: Duration = Duration::from_millis(50);

/// A peer's last response.
#[derive(Debug, Clone, Copy)]
struct Promise {
    /// The number of reads that had arrived when the request was sent.
    came: u64,
    /// The term of the peer's vote, or `None` if the request failed.
    term: Option<u64>,
}

type Promises = BTreeMap<NodeId, Promise>;

/// The read counter and peer responses from which reads confirm leadership.
#[derive(Debug)]
pub(crate) struct Followed {
    peers: Arc<Peers>,
    tasks: TaskTracker,
    stop: CancellationToken,
    /// The number of reads that have arrived.
    came: AtomicU64,
    /// The peers with a request in flight.
    asked: Mutex<BTreeSet<NodeId>>,
    answers: watch::Sender<Promises>,
}

/// Evaluates the responses that are valid for read number `came`. Returns the highest term that a
/// majority reported, `Some(None)` if no majority is possible, or `None` while responses are
/// outstanding.
fn judge(
    configs: &[BTreeSet<NodeId>],
    answers: &Promises,
    came: u64,
    me: NodeId,
) -> Option<Option<u64>> {
    let answer = |id: &NodeId| {
        if *id == me {
            return Some(Some(0));
        }
        answers.get(id).filter(|answer| answer.came >= came).map(|answer| answer.term)
    };
    let voters = || configs.iter().flatten();
    // A joint configuration needs a majority of each voter set.
    let is_majority = configs.iter().all(|voters| {
        let promised = voters.iter().filter(|id| answer(id).flatten().is_some());
        promised.count() * 2 > voters.len()
    });
    if is_majority {
        return Some(voters().filter_map(|id| answer(id).flatten()).max());
    }
    voters().all(|id| answer(id).is_some()).then_some(None)
}

impl Followed {
    pub(crate) fn new(peers: Arc<Peers>, tasks: TaskTracker, stop: CancellationToken) -> Self {
        let (came, asked, answers) = Default::default();
        Self { peers, tasks, stop, came, asked, answers }
    }

    /// Returns the highest term that a majority, including this node, reports after this call, or
    /// `None` if no majority responds. The result excludes this node's own term; the caller
    /// compares the two.
    pub(crate) async fn term_of_majority(self: &Arc<Self>) -> Option<u64> {
        let came = self.came.fetch_add(1, Ordering::SeqCst) + 1;
        let (membership, me) = (self.peers.membership(), self.peers.id);
        let configs = membership.get_joint_config();
        for (id, member) in membership.nodes().filter(|(id, _)| **id != me) {
            if configs.iter().any(|voters| voters.contains(id)) {
                self.ask_term(*id, member);
            }
        }
        let mut answers = self.answers.subscribe();
        let mut found = None;
        let judged = answers.wait_for(|answers| {
            found = judge(configs, answers, came, me);
            found.is_some()
        });
        // An earlier request may have to finish first.
        timeout(self.response_timeout() * 2, judged).await.ok()?.ok()?;
        found.flatten()
    }

    /// Allows for the handshakes of a new connection.
    fn response_timeout(&self) -> Duration {
        self.peers.round_trips.extend(ANSWERED_WITHIN, 3)
    }

    /// Requests a peer's term, now or as soon as its request in flight finishes.
    fn ask_term(self: &Arc<Self>, id: NodeId, member: &Member) {
        if !self.asked.lock().insert(id) {
            return;
        }
        let (followed, member) = (Arc::clone(self), member.clone());
        let ask = async move {
            let Self { peers, stop, .. } = &*followed;
            loop {
                let came = followed.came.load(Ordering::SeqCst);
                let answered = async {
                    let client = peers.client_of(id, &member).ok()?;
                    timeout(followed.response_timeout(), promised_term(client, peers.id))
                        .await
                        .ok()?
                };
                let term = stop.run_until_cancelled(answered).await.flatten();
                followed.answers.send_modify(|answers| {
                    answers.insert(id, Promise { came, term });
                });
                {
                    // Under this lock, a new read is either counted here or starts its own request.
                    let mut asked = followed.asked.lock();
                    if followed.came.load(Ordering::SeqCst) == came || stop.is_cancelled() {
                        asked.remove(&id);
                        return;
                    }
                }
                if term.is_none() {
                    stop.run_until_cancelled(tokio::time::sleep(PAUSE)).await;
                }
            }
        };
        let host = &self.peers.myself.credentials.host;
        host.spawn(&self.tasks, &tokio::runtime::Handle::current(), ask);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_counts_that_was_asked_since() {
        let three = BTreeSet::from([1, 2, 3]);
        let answers = |all: &[(u64, u64, Option<u64>)]| -> Promises {
            all.iter().map(|&(id, came, term)| (id, Promise { came, term })).collect()
        };
        for (known, want) in [
            (answers(&[]), None),
            (answers(&[(2, 4, Some(7))]), None),
            (answers(&[(2, 5, Some(7))]), Some(Some(7))),
            (answers(&[(2, 5, None)]), None),
            (answers(&[(2, 5, None), (3, 6, Some(8))]), Some(Some(8))),
            (answers(&[(2, 5, None), (3, 6, None)]), Some(None)),
        ] {
            assert_eq!(judge(std::slice::from_ref(&three), &known, 5, 1), want, "{known:?}");
        }
        let known = answers(&[(2, 5, Some(7)), (4, 5, None)]);
        let joint = [three, BTreeSet::from([1, 4, 5])];
        assert_eq!(judge(&joint, &known, 5, 1), None);
        assert_eq!(judge(&[BTreeSet::from([1])], &answers(&[]), 5, 1), Some(Some(0)));
    }
}
