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

use super::pending::{AttemptError, AttemptId};
use crate::error::QuotaUsage;
use crate::log::ExhaustedResource;
use crate::membership::current_leader::Leader;
use crate::node::base_parts::NodeContext;
use crate::node::state_machine::Replica;
use crate::node::tasks::NodeTasks;
use crate::peer::{Credentials, client, generated};
use crate::types::NodeId;

/// Capacity of a stream's queue, equal to the limit on proposals in flight.
const QUEUE_CAPACITY: usize = quorate_core::model::dedup::MAX_REPLIES;
/// Maximum number of proposals in one message.
const MAX_BATCH_PROPOSALS: usize = 256;
/// Maximum total size of the commands in one forwarding message. A larger command is sent alone.
const MAX_BATCH_BYTES: usize = 1 << 20;

#[derive(Debug)]
struct ForwardedProposal {
    id: ProposalId,
    command: Bytes,
}

/// The forwarding streams, by leader and term. One is in use at a time; old ones close when they
/// are idle.
#[derive(Debug)]
pub(crate) struct Forwarder {
    replica: Arc<Replica>,
    credentials: Credentials,
    cluster: Arc<std::sync::OnceLock<u64>>,
    runtime: tokio::runtime::Handle,
    tasks: Arc<NodeTasks>,
    streams: Mutex<BTreeMap<(NodeId, u64), LeaderStream>>,
}

/// A stream to one leader in one term.
#[derive(Debug, Clone)]
struct LeaderStream {
    queue: mpsc::Sender<ForwardedProposal>,
    attempt_id: AttemptId,
}

impl Forwarder {
    pub(crate) fn new(context: &NodeContext, runtime: tokio::runtime::Handle) -> Self {
        Self {
            replica: Arc::clone(&context.replica),
            credentials: context.peers.local.credentials.clone(),
            cluster: Arc::clone(&context.peers.cluster),
            runtime,
            tasks: Arc::clone(&context.tasks),
            streams: Mutex::new(BTreeMap::new()),
        }
    }

    /// Queues a proposal for forwarding to `leader`. A failure is signaled to the waiting proposer
    /// through `PendingProposals`.
    pub(crate) fn send(&self, leader: &Leader, id: ProposalId, command: Bytes) {
        let LeaderStream { queue, attempt_id } = self.stream(leader);
        self.replica.pending.set_attempt(id.sequence, attempt_id);
        if let Err(rejected) = queue.try_send(ForwardedProposal { id, command }) {
            let reason = match rejected {
                mpsc::error::TrySendError::Full(_) => AttemptError::Overloaded,
                mpsc::error::TrySendError::Closed(_) => AttemptError::NotLeader,
            };
            self.replica.pending.attempt_failed(id.sequence, attempt_id, reason);
        }
    }

    /// Returns the stream to this leader in this term, opening one if necessary. Closes the streams
    /// of earlier terms.
    fn stream(&self, leader: &Leader) -> LeaderStream {
        let key = (leader.id, leader.term);
        let mut streams = self.streams.lock();
        if let Some(stream) = streams.get(&key).filter(|stream| !stream.queue.is_closed()) {
            return stream.clone();
        }
        streams.retain(|(_, term), _| *term >= leader.term);
        let (items, queue) = mpsc::channel(QUEUE_CAPACITY);
        let stream =
            LeaderStream { queue: items, attempt_id: self.replica.pending.new_attempt_id() };
        streams.insert(key, stream.clone());
        let run = run_stream(
            Arc::clone(&self.replica),
            stream.attempt_id,
            leader.clone(),
            self.credentials.clone(),
            self.cluster.get().copied(),
            queue,
        );
        let tasks = Arc::clone(&self.tasks);
        let run = async move {
            tokio::select! {
                biased;
                () = tasks.stopped() => {}
                () = run => {}
            }
        };
        self.tasks.spawn(&self.runtime, run);
        stream
    }
}

/// Sends batches and receives rejections until either side closes the stream.
async fn run_stream(
    replica: Arc<Replica>,
    attempt_id: AttemptId,
    leader: Leader,
    credentials: Credentials,
    cluster: Option<u64>,
    queue: mpsc::Receiver<ForwardedProposal>,
) {
    let outcome = async {
        let mut client = client(&leader.member.peer, &credentials, cluster, Some(leader.id))
            .map_err(|error| tonic::Status::invalid_argument(error.to_string()))?;
        let nonce = replica.pending.nonce();
        let (out, requests) = mpsc::channel(1);
        let send_batches = send_batches(queue, out, nonce);
        let replies = async {
            let mut replies = client.forward(ReceiverStream::new(requests)).await?.into_inner();
            while let Some(reply) = replies.next().await {
                for rejected in reply?.refused {
                    replica.pending.attempt_failed(
                        rejected.sequence,
                        attempt_id,
                        to_attempt_error(&rejected),
                    );
                }
            }
            Ok::<(), tonic::Status>(())
        };
        tokio::select! {
            biased;
            () = send_batches => Ok(()),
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
    replica.pending.lost(attempt_id);
}

/// Encodes the leader's rejection of a forwarded proposal.
pub(crate) fn rejection_to_wire(sequence: u64, error: AttemptError) -> generated::Refused {
    let mut over_quota = None;
    let why = match error {
        AttemptError::NoSpace(ExhaustedResource::DiskSpace) => generated::Refusal::DiskFull,
        AttemptError::NoSpace(ExhaustedResource::FileDescriptors) => generated::Refusal::NoFiles,
        AttemptError::OverQuota(QuotaUsage { used_bytes, quota_bytes }) => {
            over_quota = Some(generated::OverQuota { used_bytes, quota_bytes });
            generated::Refusal::DiskFull
        }
        AttemptError::Overloaded => generated::Refusal::Overloaded,
        AttemptError::NotLeader => generated::Refusal::NotLeader,
        AttemptError::Malformed => generated::Refusal::Malformed,
        AttemptError::LinkLost => generated::Refusal::Discarded,
    };
    generated::Refused { sequence, why: why.into(), over_quota }
}

fn to_attempt_error(rejection: &generated::Refused) -> AttemptError {
    if let Some(generated::OverQuota { used_bytes, quota_bytes }) = rejection.over_quota {
        return AttemptError::OverQuota(QuotaUsage { used_bytes, quota_bytes });
    }
    match rejection.why() {
        generated::Refusal::Overloaded => AttemptError::Overloaded,
        generated::Refusal::DiskFull => AttemptError::NoSpace(ExhaustedResource::DiskSpace),
        generated::Refusal::NoFiles => AttemptError::NoSpace(ExhaustedResource::FileDescriptors),
        generated::Refusal::Discarded => AttemptError::LinkLost,
        generated::Refusal::NotLeader => AttemptError::NotLeader,
        generated::Refusal::Malformed => AttemptError::Malformed,
    }
}

/// Batches queued proposals into messages.
async fn send_batches(
    mut queue: mpsc::Receiver<ForwardedProposal>,
    out: mpsc::Sender<generated::ForwardRequest>,
    nonce: u64,
) {
    let mut items = Vec::with_capacity(MAX_BATCH_PROPOSALS);
    while queue.recv_many(&mut items, MAX_BATCH_PROPOSALS).await > 0 {
        let mut request = generated::ForwardRequest::default();
        let mut bytes = 0;
        for ForwardedProposal { id, command } in items.drain(..) {
            // Send the current message first if this command would take it over the size limit. A
            // command of the maximum size needs a message of its own.
            if bytes > 0 && bytes + command.len() > MAX_BATCH_BYTES {
                bytes = 0;
                if out.send(std::mem::take(&mut request)).await.is_err() {
                    return;
                }
            }
            bytes += command.len();
            let ProposalId { sequence, floor, .. } = id;
            request.proposals.push(generated::Proposal { nonce, sequence, floor, command });
        }
        if !request.proposals.is_empty() && out.send(request).await.is_err() {
            return;
        }
    }
}
