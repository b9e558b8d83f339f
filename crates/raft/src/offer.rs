//! Batches the leader's proposals before submitting them to Raft. Proposals that arrive while a
//! batch is in flight form the next one, so that one fsync per disk and one message per follower
//! serve many writes (`docs/decisions/write-batching.md`).

use std::sync::Arc;
use std::time::Duration;

use openraft::raft::ClientWriteResult;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::error::ProposeError;
use crate::host::Host;
use crate::machine::Raft;
use crate::peer::MAX_COMMAND_BYTES;
use crate::types::{Outlet, Record, TypeConfig};

/// Maximum number of proposals in a batch, and in the queue.
const MOST: usize = 1024;
/// Bytes of proposals that Raft may hold without an outcome. openraft limits its queue by count
/// only, and does not drain it while it waits for the disk.
const MAX_PENDING_BYTES: usize = 2 * MAX_COMMAND_BYTES;
/// Maximum time that a batch delays the next one. With a slow disk or a distant quorum, several
/// batches are in flight.
const LONGEST: Duration = Duration::from_millis(4);
/// Maximum time that a batch waits for the clients of the previous batch to write again. Timers
/// have millisecond resolution.
const GATHERING: Duration = Duration::from_millis(1);

/// A proposal, and the callback that receives its result.
pub(crate) struct Offer {
    pub(crate) record: Record,
    pub(crate) tell: Box<dyn FnOnce(ClientWriteResult<TypeConfig>) + Send>,
}

/// The queue of proposals for this node's Raft.
pub(crate) struct Offers {
    queue: mpsc::Sender<Offer>,
    bytes: Arc<Semaphore>,
}

impl Offers {
    fn new(queue: mpsc::Sender<Offer>) -> Self {
        Self { queue, bytes: Arc::new(Semaphore::new(MAX_PENDING_BYTES)) }
    }

    /// Reserves memory for a proposal until the permit is dropped. Returns `None` at the limit.
    pub(crate) fn reserve(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.bytes).try_acquire_many_owned(u32::try_from(bytes).ok()?).ok()
    }

    pub(crate) async fn send(&self, offer: Offer) -> Result<(), ProposeError> {
        self.queue.send(offer).await.map_err(|_| ProposeError::Stopped)
    }
}

/// A guard that each proposal of a batch holds until it completes.
type RoundHold = Arc<oneshot::Sender<()>>;

/// Starts the task that submits proposals to Raft until the node stops, and returns its queue.
pub(crate) fn start(
    host: &Host,
    tasks: &TaskTracker,
    runtime: &tokio::runtime::Handle,
    raft: Raft,
    stop: CancellationToken,
) -> Offers {
    let (offers, queue) = mpsc::channel(MOST);
    host.spawn(tasks, runtime, async move {
        stop.run_until_cancelled(offer_in_rounds(raft, queue)).await;
    });
    Offers::new(offers)
}

async fn offer_in_rounds(raft: Raft, queue: mpsc::Receiver<Offer>) {
    let mut rounds = Rounds { queue, under_way: None, before: 0 };
    while let Some((offers, round)) = rounds.next().await {
        for Offer { record, tell } in offers {
            let round = Arc::clone(&round);
            let outlet = Outlet::new(move |told| {
                tell(told);
                drop(round);
            });
            if raft.client_write_ff(record, Some(outlet)).await.is_err() {
                return;
            }
        }
    }
}

struct Rounds {
    queue: mpsc::Receiver<Offer>,
    /// Resolves when the batch in flight completes.
    under_way: Option<oneshot::Receiver<()>>,
    /// The number of proposals in the previous batch.
    before: usize,
}

impl Rounds {
    async fn next(&mut self) -> Option<(Vec<Offer>, RoundHold)> {
        if let Some(ended) = self.under_way.take() {
            // The receiver fails when the batch's last guard is dropped, which signals completion.
            drop(timeout(LONGEST, ended).await);
        }
        let mut offers = Vec::new();
        if self.queue.recv_many(&mut offers, MOST).await == 0 {
            return None;
        }
        let gathered = async {
            while offers.len() < self.before {
                let room = MOST - offers.len();
                if self.queue.recv_many(&mut offers, room).await == 0 {
                    break;
                }
            }
        };
        drop(timeout(GATHERING, gathered).await);
        self.before = offers.len();
        let (round, ended) = oneshot::channel();
        self.under_way = Some(ended);
        Some((offers, Arc::new(round)))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures_util::poll;
    use tokio::time::Instant;

    use super::*;

    async fn give(sender: &mpsc::Sender<Offer>, count: usize) {
        for _ in 0..count {
            let offer = Offer { record: Record(Bytes::new()), tell: Box::new(drop) };
            assert!(sender.send(offer).await.is_ok());
        }
    }

    #[test]
    fn pending_proposals_are_limited_by_bytes() {
        let offers = Offers::new(mpsc::channel(MOST).0);
        let first = offers.reserve(MAX_COMMAND_BYTES).unwrap();
        let _second = offers.reserve(MAX_COMMAND_BYTES).unwrap();
        assert!(offers.reserve(1).is_none());
        drop(first);
        assert!(offers.reserve(MAX_COMMAND_BYTES).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn what_comes_during_a_round_goes_together() {
        let (sender, queue) = mpsc::channel(MOST);
        let mut rounds = Rounds { queue, under_way: None, before: 0 };
        let begin = Instant::now();
        give(&sender, 1).await;
        let (first, round) = rounds.next().await.unwrap();
        {
            let next = rounds.next();
            tokio::pin!(next);
            give(&sender, 2).await;
            assert!(poll!(next.as_mut()).is_pending(), "the first batch is in flight");
            drop(round);
            let (second, _) = next.await.unwrap();
            assert_eq!((first.len(), second.len()), (1, 2));
        }
        assert_eq!(begin.elapsed(), Duration::ZERO, "no timer was needed");

        give(&sender, 1).await;
        let (third, slow) = rounds.next().await.unwrap();
        assert_eq!((third.len(), begin.elapsed()), (1, GATHERING), "lingers for the second client");
        give(&sender, 1).await;
        let (fourth, _) = rounds.next().await.unwrap();
        assert_eq!(
            (fourth.len(), begin.elapsed()),
            (1, GATHERING + LONGEST),
            "the wait for a slow batch is bounded"
        );
        drop((slow, sender));
        assert!(rounds.next().await.is_none());
    }
}
