//! The receiving side of the peer transport. It authenticates each call and passes it to Raft.

use std::future::ready;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use openraft::raft::VoteResponse;
use quorate_core::codec::decode_proposal;
use quorate_core::command::ProposalId;
use quorate_core::time::Revision;
use subtle::ConstantTimeEq;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status, Streaming};

use super::codec::{
    append_from_wire, append_reply_to_wire, content_bytes, transfer_from_wire, vote_reply_to_wire,
    vote_request_from_wire,
};
use super::{
    ADDRESS_KEY, CLUSTER_KEY, FROM_KEY, HANDSHAKE_REQUIRED, INCARNATION_KEY, SECRET_KEY, TO_KEY,
    WRONG_SECRET, snapshot, wire,
};
use crate::log::ExhaustedResource;
use crate::membership::incarnations::Incarnation;
use crate::node::state::NodeState;
use crate::types::{NodeId, TypeConfig};
use crate::write::pending::AttemptError;

/// Maximum number of rejections queued for one follower.
const REJECTION_QUEUE_CAPACITY: usize = quorate_core::model::dedup::MAX_REPLIES;

/// Entries are rejected when the disk has spent this long on one batch. The leader resends them
/// after its longer timeout (`peer/append_timeout.rs`), and they must not pile up here.
const REJECT_ENTRIES_AFTER: Duration = Duration::from_secs(5);
/// After a stall this long, heartbeats are rejected too, because they also wait for the disk.
const REJECT_HEARTBEATS_AFTER: Duration = Duration::from_secs(60);
const DISK_STALLED: &str = "the follower's disk is unresponsive";

/// The peer service of this node.
#[derive(Debug, Clone)]
pub(crate) struct PeerService(pub(crate) Arc<NodeState>);

type RpcResult<T> = Result<Response<T>, Status>;
type BoxStream<T> = std::pin::Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

fn hex(metadata: &MetadataMap, key: &str) -> Option<u64> {
    u64::from_str_radix(metadata.get(key)?.to_str().ok()?, 16).ok()
}

/// A caller's metadata and source IP address.
#[derive(Clone, Copy)]
struct Caller<'a> {
    metadata: &'a MetadataMap,
    ip: Option<IpAddr>,
}

impl<'a> Caller<'a> {
    fn from_request<T>(request: &'a Request<T>) -> Self {
        let ip = request.remote_addr().map(|address| address.ip().to_canonical());
        Self { metadata: request.metadata(), ip }
    }

    /// Returns the peer address that the caller claims.
    fn address(self) -> Option<&'a str> {
        self.metadata.get(ADDRESS_KEY)?.to_str().ok()
    }
}

impl PeerService {
    /// Checks the secret, for every call.
    fn check_secret(&self, caller: Caller<'_>) -> Result<NodeId, Status> {
        let secrets = &self.0.local.credentials.secrets;
        let given =
            caller.metadata.get(SECRET_KEY).map(|value| value.as_bytes()).unwrap_or_default();
        let is_shared = |secret: &String| bool::from(given.ct_eq(secret.as_bytes()));
        if !secrets.is_empty() && !secrets.iter().any(is_shared) {
            self.0.record_secret_mismatch(caller.address(), caller.ip);
            return Err(Status::unauthenticated(WRONG_SECRET));
        }
        hex(caller.metadata, FROM_KEY)
            .ok_or_else(|| Status::unauthenticated("the request has no sender node ID"))
    }

    /// Checks the secret, and that the call is addressed to this node.
    fn check_recipient(&self, caller: Caller<'_>) -> Result<NodeId, Status> {
        let from = self.check_secret(caller)?;
        if hex(caller.metadata, TO_KEY) != Some(self.0.id) {
            return Err(Status::failed_precondition(
                "the request is addressed to a different node ID",
            ));
        }
        Ok(from)
    }

    /// Checks that a Raft call comes from this node's cluster and is addressed to this node. A node
    /// without a cluster adopts that of the first caller that knows its node ID. Only a node that
    /// contacted it during bootstrap, or was told to add it, knows the ID.
    async fn check_member(&self, caller: Caller<'_>) -> Result<NodeId, Status> {
        let (from, metadata) = (self.check_recipient(caller)?, caller.metadata);
        let theirs = hex(metadata, CLUSTER_KEY)
            .ok_or_else(|| Status::failed_precondition("the request has no cluster ID"))?;
        let ours = match self.0.peers.cluster.get() {
            Some(ours) => *ours,
            None => self.0.join_cluster(theirs).await.map_err(|error| {
                Status::internal(format!("cannot save the cluster ID: {error}"))
            })?,
        };
        if ours != theirs {
            return Err(Status::failed_precondition("cluster ID mismatch"));
        }
        if self.0.replica.store.is_retired(from) {
            return Err(Status::failed_precondition("the sender was removed from the cluster"));
        }
        if !self.0.peers.incarnations.accepts_call(from, incarnation_from_metadata(metadata)) {
            return Err(Status::failed_precondition(HANDSHAKE_REQUIRED));
        }
        Ok(from)
    }

    /// Like `check_member`, but also requires a completed handshake. Used for calls that bind this
    /// node: entries, snapshots and votes.
    async fn check_caller(&self, caller: Caller<'_>) -> Result<NodeId, Status> {
        let from = self.check_member(caller).await?;
        if self.0.handshakes.is_completed(from, incarnation_from_metadata(caller.metadata)) {
            return Ok(from);
        }
        self.0.handshakes.request_hello_to(caller.address());
        Err(Status::failed_precondition(HANDSHAKE_REQUIRED))
    }
}

fn incarnation_from_metadata(metadata: &MetadataMap) -> Option<Incarnation> {
    Incarnation::parse(metadata.get(INCARNATION_KEY)?.to_str().ok()?)
}

fn stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("Raft stopped: {error}"))
}

#[tonic::async_trait]
impl wire::peer_server::Peer for PeerService {
    type AppendStream = BoxStream<wire::AppendReply>;
    type ForwardStream = BoxStream<wire::ForwardReply>;

    async fn hello(&self, request: Request<wire::HelloRequest>) -> RpcResult<wire::HelloReply> {
        self.check_secret(Caller::from_request(&request))?;
        Ok(Response::new(self.0.hello_reply(request.into_inner()).await))
    }

    async fn ping(&self, request: Request<wire::PingRequest>) -> RpcResult<wire::PingReply> {
        self.check_recipient(Caller::from_request(&request))?;
        Ok(Response::new(wire::PingReply {}))
    }

    async fn vote(&self, request: Request<wire::VoteRequest>) -> RpcResult<wire::VoteReply> {
        self.check_caller(Caller::from_request(&request)).await?;
        let request = request.into_inner();
        let is_pre_vote = request.is_pre_vote;
        let rpc = vote_request_from_wire(request)?;
        let raft = &self.0.raft;
        let reply: VoteResponse<TypeConfig> =
            if is_pre_vote { raft.pre_vote(rpc).await } else { raft.vote(rpc).await }
                .map_err(stopped)?;
        Ok(Response::new(vote_reply_to_wire(&reply)))
    }

    async fn append(
        &self,
        request: Request<Streaming<wire::AppendRequest>>,
    ) -> RpcResult<Self::AppendStream> {
        self.check_caller(Caller::from_request(&request)).await?;
        self.0.leader_contact.record(0, None);
        if self.0.log.busy_for() >= REJECT_HEARTBEATS_AFTER {
            return Err(Status::unavailable(DISK_STALLED));
        }
        let inner = Arc::clone(&self.0);
        let rejection = Arc::new(OnceLock::new());
        let reject = Arc::clone(&rejection);
        let requests = tokio_stream::StreamExt::map_while(request.into_inner(), move |request| {
            // An error means that the leader closed the stream or the link broke. The leader opens
            // another.
            let request = append_from_wire(request.ok()?)
                .inspect_err(|error| tracing::warn!(%error, "closing the append stream after a malformed request"))
                .ok()?;
            let term = request.vote.leader_id.term;
            inner.leader_contact.record(term, request.leader_commit.map(|id| id.index));
            let bytes = content_bytes(&request.entries);
            // Keep unwritable entries away from Raft, which could not respond to anything else
            // until they were written.
            let rejected = if bytes == 0 {
                None
            } else if inner.log.busy_for() >= REJECT_ENTRIES_AFTER {
                Some(Status::unavailable(DISK_STALLED))
            } else if inner.log.admit_replicated(bytes) {
                None
            } else {
                Some(Status::resource_exhausted("the follower has no space for log entries"))
            };
            if let Some(status) = rejected {
                reject.get_or_init(|| status);
                return None;
            }
            Some(request)
        });
        let inner = Arc::clone(&self.0);
        let responses = self.0.raft.stream_append(requests).map(move |response| {
            response
                .map(|response| {
                    append_reply_to_wire(
                        &response,
                        (inner.log.space(), inner.log.exhausted_resource()),
                    )
                })
                .map_err(stopped)
        });
        // Evaluated after the last response.
        let rejection = stream::once(async move { rejection.get().cloned().map(Err) });
        Ok(Response::new(Box::pin(responses.chain(rejection.filter_map(ready)))))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<wire::SnapshotPart>>,
    ) -> RpcResult<wire::SnapshotReply> {
        self.check_caller(Caller::from_request(&request)).await?;
        let inner = &self.0;
        let (vote, snapshot) =
            snapshot::receive(request.into_inner(), inner.host(), &inner.replica.snapshots).await?;
        let reply = inner.raft.install_full_snapshot(vote, snapshot).await.map_err(stopped)?;
        Ok(Response::new(wire::SnapshotReply {
            vote: Some(super::codec::vote_to_wire(&reply.vote)),
        }))
    }

    async fn put_snapshot(
        &self,
        request: Request<wire::SnapshotPut>,
    ) -> RpcResult<wire::SnapshotHeld> {
        self.check_caller(Caller::from_request(&request)).await?;
        self.0.leader_contact.record(0, None);
        Ok(Response::new(self.0.handle_snapshot_chunk(request.into_inner()).await?))
    }

    async fn transfer_leader(
        &self,
        request: Request<wire::TransferLeaderRequest>,
    ) -> RpcResult<wire::TransferLeaderReply> {
        self.check_caller(Caller::from_request(&request)).await?;
        let request = transfer_from_wire(request.into_inner())?;
        let taken = self.0.raft.handle_transfer_leader(request).await.map_err(stopped)?;
        let rejected = taken.err().map(|error| error.to_string()).unwrap_or_default();
        Ok(Response::new(wire::TransferLeaderReply { refused: rejected }))
    }

    async fn forward(
        &self,
        request: Request<Streaming<wire::ForwardRequest>>,
    ) -> RpcResult<Self::ForwardStream> {
        let origin = self.check_member(Caller::from_request(&request)).await?;
        let (rejections, queue) = mpsc::channel(REJECTION_QUEUE_CAPACITY);
        let take = receive_proposals(Arc::clone(&self.0), origin, request.into_inner(), rejections);
        self.0.host().spawn(&self.0.tasks, &tokio::runtime::Handle::current(), take);
        Ok(Response::new(Box::pin(ReceiverStream::new(queue).map(Ok))))
    }

    async fn read_index(
        &self,
        request: Request<wire::ReadIndexRequest>,
    ) -> RpcResult<wire::ReadIndexReply> {
        self.check_member(Caller::from_request(&request)).await?;
        let index = self.0.read_index.confirm_local().await;
        Ok(Response::new(wire::ReadIndexReply { index }))
    }

    async fn join(&self, request: Request<wire::JoinRequest>) -> RpcResult<wire::JoinReply> {
        self.check_secret(Caller::from_request(&request))?;
        Ok(Response::new(self.0.join_reply(request.into_inner()).await))
    }

    async fn administer(
        &self,
        request: Request<wire::AdministerRequest>,
    ) -> RpcResult<wire::AdministerReply> {
        self.check_member(Caller::from_request(&request)).await?;
        let change = request.into_inner().change;
        let change = change.ok_or_else(|| Status::invalid_argument("unknown membership change"))?;
        Ok(Response::new(self.0.change(change.into()).await.into()))
    }

    async fn fingerprint(
        &self,
        request: Request<wire::FingerprintRequest>,
    ) -> RpcResult<wire::FingerprintReply> {
        self.check_member(Caller::from_request(&request)).await?;
        let revision = Revision(request.into_inner().revision);
        Ok(Response::new(self.0.replica.fingerprint_at(revision).await))
    }

    async fn ask(&self, request: Request<wire::AskRequest>) -> RpcResult<wire::AskReply> {
        self.check_member(Caller::from_request(&request)).await?;
        let wire::AskRequest { question: query, is_of_instances: is_instance_sync } =
            request.into_inner();
        let result = if is_instance_sync {
            self.0.instances.handle_request(&query).await
        } else {
            self.0.query_handler.handle_query(query).await
        };
        let response = result.map_err(Status::unimplemented)?;
        Ok(Response::new(wire::AskReply { answer: response }))
    }
}

/// Submits a follower's forwarded proposals to this node's Raft, until the stream ends.
async fn receive_proposals(
    inner: Arc<NodeState>,
    origin: NodeId,
    mut requests: Streaming<wire::ForwardRequest>,
    rejections: mpsc::Sender<wire::ForwardReply>,
) {
    loop {
        let request = tokio::select! {
            biased;
            () = inner.stop.cancelled() => return,
            request = requests.next() => request,
        };
        let Some(Ok(request)) = request else { return };
        for proposal in request.proposals {
            let wire::Proposal { nonce, sequence, floor, command } = proposal;
            let rejections = rejections.clone();
            let reject = move |reason: wire::Refusal| {
                let rejected = vec![wire::Refused { sequence, why: reason.into() }];
                // If the queue is full, the follower is reading too slowly. Its deadline then ends
                // the proposal.
                drop(rejections.try_send(wire::ForwardReply { refused: rejected }));
            };
            if decode_proposal(command.clone()).is_err() {
                reject(wire::Refusal::Malformed);
                continue;
            }
            let id = ProposalId { origin, nonce, sequence, floor };
            let reject = move |reason| {
                reject(match reason {
                    AttemptError::NoSpace(ExhaustedResource::DiskSpace) => wire::Refusal::DiskFull,
                    AttemptError::NoSpace(ExhaustedResource::FileDescriptors) => {
                        wire::Refusal::NoFiles
                    }
                    AttemptError::Overloaded => wire::Refusal::Overloaded,
                    AttemptError::NotLeader => wire::Refusal::NotLeader,
                    AttemptError::LinkLost => wire::Refusal::Discarded,
                });
            };
            if inner.propose_as_leader(id, &command, reject).await.is_err() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_ids_are_hexadecimal() {
        let mut metadata = MetadataMap::new();
        metadata.insert(FROM_KEY, "00000000000000ff".parse().unwrap());
        metadata.insert(TO_KEY, "zz".parse().unwrap());
        assert_eq!(hex(&metadata, FROM_KEY), Some(255));
        assert_eq!(hex(&metadata, TO_KEY), None);
    }
}
