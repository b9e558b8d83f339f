//! Forwards proposals to a remote leader, in batches over one stream per leader and at most one
//! hop.
//!
//! The stream returns only rejections. An applied proposal reaches its proposer through the log.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt;
use parking_lot::Mutex;
use quorate_core::command::ProposalId;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::leader::Leader;
use crate::log::Lack;
use crate::machine::Replica;
use crate::peer::{Credentials, client, wire};
use crate::pending::{NotTaken, Way};
use crate::types::NodeId;

/// Capacity of a stream's queue, equal to the limit on proposals in flight.
const QUEUED: usize = quorate_core::kind::origin::MAX_REPLIES;
/// Maximum number of proposals in one message.
const BATCH: usize = 256;
/// Size at which a message is sent without adding more commands.
const BATCH_BYTES: usize = 1 << 20;

#[derive(Debug)]
struct Item {
    id: ProposalId,
    command: Bytes,
}

/// The forwarding streams, by leader and term. One is in use at a time; old ones close when they
/// are idle.
#[derive(Debug)]
pub(crate) struct Forwarder {
    applied: Arc<Replica>,
    credentials: Credentials,
    cluster: Arc<std::sync::OnceLock<u64>>,
    runtime: tokio::runtime::Handle,
    tasks: TaskTracker,
    stop: CancellationToken,
    lines: Mutex<BTreeMap<(NodeId, u64), Line>>,
}

/// A stream to one leader in one term.
#[derive(Debug, Clone)]
struct Line {
    queue: mpsc::Sender<Item>,
    way: Way,
}

impl Forwarder {
    pub(crate) fn new(
        applied: Arc<Replica>,
        credentials: Credentials,
        cluster: Arc<std::sync::OnceLock<u64>>,
        runtime: tokio::runtime::Handle,
        tasks: TaskTracker,
        stop: CancellationToken,
    ) -> Self {
        let lines = Mutex::new(BTreeMap::new());
        Self { applied, credentials, cluster, runtime, tasks, stop, lines }
    }

    /// Queues a proposal for a leader. The outcome is signaled to its open proposal.
    pub(crate) fn send(&self, leader: &Leader, id: ProposalId, command: Bytes) {
        let Line { queue, way } = self.line(leader);
        self.applied.pending.goes(id.sequence, way);
        if let Err(refused) = queue.try_send(Item { id, command }) {
            let why = match refused {
                mpsc::error::TrySendError::Full(_) => NotTaken::Overloaded,
                mpsc::error::TrySendError::Closed(_) => NotTaken::NotLeader,
            };
            self.applied.pending.not_taken(id.sequence, way, why);
        }
    }

    /// Returns the stream to this leader in this term, opening one if necessary. Closes the streams
    /// of earlier terms.
    fn line(&self, leader: &Leader) -> Line {
        let key = (leader.id, leader.term);
        let mut lines = self.lines.lock();
        if let Some(line) = lines.get(&key).filter(|line| !line.queue.is_closed()) {
            return line.clone();
        }
        lines.retain(|(_, term), _| *term >= leader.term);
        let (items, queue) = mpsc::channel(QUEUED);
        let line = Line { queue: items, way: self.applied.pending.new_way() };
        lines.insert(key, line.clone());
        let run = run_line(
            Arc::clone(&self.applied),
            line.way,
            leader.clone(),
            self.credentials.clone(),
            self.cluster.get().copied(),
            queue,
        );
        let stop = self.stop.clone();
        let run = async move {
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                () = run => {}
            }
        };
        self.credentials.host.spawn(&self.tasks, &self.runtime, run);
        line
    }
}

/// Sends batches and receives rejections until either side closes the stream.
async fn run_line(
    applied: Arc<Replica>,
    way: Way,
    leader: Leader,
    credentials: Credentials,
    cluster: Option<u64>,
    queue: mpsc::Receiver<Item>,
) {
    let outcome = async {
        let mut client = client(&leader.member.peer, &credentials, cluster, Some(leader.id))
            .map_err(|error| tonic::Status::invalid_argument(error.to_string()))?;
        let nonce = applied.pending.nonce();
        let (out, requests) = mpsc::channel(1);
        let pump = pump(queue, out, nonce);
        let replies = async {
            let mut replies = client.forward(ReceiverStream::new(requests)).await?.into_inner();
            while let Some(reply) = replies.next().await {
                for refused in reply?.refused {
                    applied.pending.not_taken(refused.sequence, way, why(refused.why()));
                }
            }
            Ok::<(), tonic::Status>(())
        };
        tokio::select! {
            biased;
            () = pump => Ok(()),
            ended = replies => ended,
        }
    }
    .await;
    if let Err(status) = outcome {
        tracing::debug!(leader = %leader.member, %status, "forwarding stream ended");
    }
    // The leader may or may not have accepted the proposals on this stream. They are resent with
    // the same ID, which apply deduplicates. Proposals that have since moved to another stream are
    // not affected.
    applied.pending.lost(way);
}

const fn why(refusal: wire::Refusal) -> NotTaken {
    match refusal {
        wire::Refusal::Overloaded => NotTaken::Overloaded,
        wire::Refusal::DiskFull => NotTaken::NoSpace(Lack::Room),
        wire::Refusal::NoFiles => NotTaken::NoSpace(Lack::Files),
        wire::Refusal::Discarded => NotTaken::LinkLost,
        wire::Refusal::NotLeader | wire::Refusal::Malformed => NotTaken::NotLeader,
    }
}

/// Batches queued proposals into messages.
async fn pump(
    mut queue: mpsc::Receiver<Item>,
    out: mpsc::Sender<wire::ForwardRequest>,
    nonce: u64,
) {
    let mut items = Vec::with_capacity(BATCH);
    while queue.recv_many(&mut items, BATCH).await > 0 {
        let mut request = wire::ForwardRequest::default();
        let mut bytes = 0;
        for Item { id, command } in items.drain(..) {
            // A command of the maximum size needs a message of its own.
            if bytes > 0 && bytes + command.len() > BATCH_BYTES {
                bytes = 0;
                if out.send(std::mem::take(&mut request)).await.is_err() {
                    return;
                }
            }
            bytes += command.len();
            let ProposalId { sequence, floor, .. } = id;
            request.proposals.push(wire::Proposal { nonce, sequence, floor, command });
        }
        if !request.proposals.is_empty() && out.send(request).await.is_err() {
            return;
        }
    }
}
