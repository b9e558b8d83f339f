//! Batches the leader's proposals before submitting them to Raft. Proposals that arrive while a
//! batch is in flight form the next one, so that one fsync per disk and one message per follower
//! serve many writes (`docs/decisions/write-batching.md`).

use std::sync::Arc;
use std::time::Duration;

use openraft::raft::ClientWriteResult;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::timeout;

use crate::error::ProposeError;
use crate::node::state_machine::Raft;
use crate::node::tasks::NodeTasks;
use crate::peer::MAX_COMMAND_BYTES;
use crate::types::{Record, TypeConfig, WriteResponder};

/// Maximum number of proposals in a batch, and in the queue.
const MAX_BATCH_PROPOSALS: usize = 1024;
/// Maximum total bytes of the proposals that were submitted to Raft and have no result yet. This
/// bounds memory: openraft limits its queue by count only, and does not drain it while it waits for
/// the disk.
const MAX_PENDING_BYTES: usize = 2 * MAX_COMMAND_BYTES;
/// Maximum time that the next batch waits for the one in flight to complete. With a slow disk or a
/// distant quorum, several batches are therefore in flight at once.
const MAX_BATCH_WAIT: Duration = Duration::from_millis(4);
/// Maximum time that a batch waits to grow as large as the previous one, whose clients are likely
/// to write again. It cannot be shorter, because timers have millisecond resolution.
const LINGER: Duration = Duration::from_millis(1);

/// A proposal, and the callback that receives its result.
pub(crate) struct QueuedProposal {
    pub(crate) record: Record,
    pub(crate) on_result: Box<dyn FnOnce(ClientWriteResult<TypeConfig>) + Send>,
}

/// The queue of proposals for this node's Raft.
pub(crate) struct ProposalQueue {
    queue: mpsc::Sender<QueuedProposal>,
    bytes: Arc<Semaphore>,
}

impl ProposalQueue {
    fn new(queue: mpsc::Sender<QueuedProposal>) -> Self {
        Self { queue, bytes: Arc::new(Semaphore::new(MAX_PENDING_BYTES)) }
    }

    /// Reserves memory for a proposal until the permit is dropped. Returns `None` at the limit.
    pub(crate) fn reserve(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.bytes).try_acquire_many_owned(u32::try_from(bytes).ok()?).ok()
    }

    pub(crate) async fn send(&self, proposal: QueuedProposal) -> Result<(), ProposeError> {
        self.queue.send(proposal).await.map_err(|_| ProposeError::Stopped)
    }
}

/// A guard that each proposal of a batch holds until it has a result. Dropping the last clone
/// signals that the batch is complete.
type BatchGuard = Arc<oneshot::Sender<()>>;

/// Starts the task that submits proposals to Raft until the node stops, and returns its queue.
pub(crate) fn start(
    tasks: &Arc<NodeTasks>,
    runtime: &tokio::runtime::Handle,
    raft: Raft,
) -> ProposalQueue {
    let (proposals, queue) = mpsc::channel(MAX_BATCH_PROPOSALS);
    let node_tasks = Arc::clone(tasks);
    tasks.on(runtime).essential("proposals", async move {
        node_tasks.run_until_stopped(submit_batches(raft, queue)).await;
    });
    ProposalQueue::new(proposals)
}

async fn submit_batches(raft: Raft, queue: mpsc::Receiver<QueuedProposal>) {
    let mut batcher = Batcher { queue, in_flight: None, previous_len: 0 };
    while let Some((proposals, guard)) = batcher.next().await {
        for QueuedProposal { record, on_result } in proposals {
            let guard = Arc::clone(&guard);
            let responder = WriteResponder::new(move |result| {
                on_result(result);
                drop(guard);
            });
            if raft.client_write_ff(record, Some(responder)).await.is_err() {
                return;
            }
        }
    }
}

struct Batcher {
    queue: mpsc::Receiver<QueuedProposal>,
    /// Resolves when the batch in flight completes.
    in_flight: Option<oneshot::Receiver<()>>,
    /// The number of proposals in the previous batch.
    previous_len: usize,
}

impl Batcher {
    async fn next(&mut self) -> Option<(Vec<QueuedProposal>, BatchGuard)> {
        if let Some(ended) = self.in_flight.take() {
            // Ignore the result: `ended` resolves with an error when the batch's last guard is
            // dropped, and after a timeout the next batch starts anyway.
            drop(timeout(MAX_BATCH_WAIT, ended).await);
        }
        let mut proposals = Vec::new();
        if self.queue.recv_many(&mut proposals, MAX_BATCH_PROPOSALS).await == 0 {
            return None;
        }
        let gathered = async {
            while proposals.len() < self.previous_len {
                let remaining = MAX_BATCH_PROPOSALS - proposals.len();
                if self.queue.recv_many(&mut proposals, remaining).await == 0 {
                    break;
                }
            }
        };
        drop(timeout(LINGER, gathered).await);
        self.previous_len = proposals.len();
        let (guard, ended) = oneshot::channel();
        self.in_flight = Some(ended);
        Some((proposals, Arc::new(guard)))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures_util::poll;
    use tokio::time::Instant;

    use super::*;

    async fn enqueue(sender: &mpsc::Sender<QueuedProposal>, count: usize) {
        for _ in 0..count {
            let proposal =
                QueuedProposal { record: Record(Bytes::new()), on_result: Box::new(drop) };
            assert!(sender.send(proposal).await.is_ok());
        }
    }

    #[test]
    fn pending_proposals_are_limited_by_bytes() {
        let proposals = ProposalQueue::new(mpsc::channel(MAX_BATCH_PROPOSALS).0);
        let first = proposals.reserve(MAX_COMMAND_BYTES).unwrap();
        let _second = proposals.reserve(MAX_COMMAND_BYTES).unwrap();
        assert!(proposals.reserve(1).is_none());
        drop(first);
        assert!(proposals.reserve(MAX_COMMAND_BYTES).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn proposals_arriving_during_batch_form_next_batch() {
        let (sender, queue) = mpsc::channel(MAX_BATCH_PROPOSALS);
        let mut batcher = Batcher { queue, in_flight: None, previous_len: 0 };
        let begin = Instant::now();
        enqueue(&sender, 1).await;
        let (first, guard) = batcher.next().await.unwrap();
        {
            let next = batcher.next();
            tokio::pin!(next);
            enqueue(&sender, 2).await;
            assert!(poll!(next.as_mut()).is_pending(), "the first batch is in flight");
            drop(guard);
            let (second, _) = next.await.unwrap();
            assert_eq!((first.len(), second.len()), (1, 2));
        }
        assert_eq!(begin.elapsed(), Duration::ZERO, "no timer was needed");

        enqueue(&sender, 1).await;
        let (third, slow) = batcher.next().await.unwrap();
        assert_eq!((third.len(), begin.elapsed()), (1, LINGER), "lingers for the second client");
        enqueue(&sender, 1).await;
        let (fourth, _) = batcher.next().await.unwrap();
        assert_eq!(
            (fourth.len(), begin.elapsed()),
            (1, LINGER + MAX_BATCH_WAIT),
            "the wait for a slow batch is bounded"
        );
        drop((slow, sender));
        assert!(batcher.next().await.is_none());
    }
}
