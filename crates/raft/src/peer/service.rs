//! The receiving side of the peer transport. It authenticates each call and passes it to Raft.

use std::future::ready;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use openraft::raft::VoteResponse;
use quorate_core::command::ProposalId;
use quorate_core::record::decode_proposal;
use quorate_core::time::Revision;
use subtle::ConstantTimeEq;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status, Streaming};

use super::codec::{
    append_in, append_reply_out, content_bytes, transfer_in, vote_reply_out, vote_request_in,
};
use super::{ADDRESS, CLUSTER, FROM, RUN, SECRET, STRANGER, TO, WRONG_SECRET, snapshot, wire};
use crate::inner::Inner;
use crate::log::Lack;
use crate::met::Run;
use crate::pending::NotTaken;
use crate::types::{NodeId, TypeConfig};

/// Maximum number of rejections queued for one follower.
const REFUSALS_QUEUED: usize = quorate_core::kind::origin::MAX_REPLIES;

/// Entries are rejected when the disk has spent this long on one batch. The leader resends them
/// after its longer timeout (`peer/patience.rs`), and they must not pile up here.
const STUCK_AFTER: Duration = Duration::from_secs(5);
/// After a stall this long, heartbeats are rejected too, because they also wait for the disk.
const GIVEN_UP_AFTER: Duration = Duration::from_secs(60);
const HANGS: &str = "the follower's disk is unresponsive";

/// The peer service of this node.
#[derive(Debug, Clone)]
pub(crate) struct PeerService(pub(crate) Arc<Inner>);

type Answered<T> = Result<Response<T>, Status>;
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
    fn of<T>(request: &'a Request<T>) -> Self {
        let ip = request.remote_addr().map(|address| address.ip().to_canonical());
        Self { metadata: request.metadata(), ip }
    }

    /// Returns the peer address that the caller claims.
    fn address(self) -> Option<&'a str> {
        self.metadata.get(ADDRESS)?.to_str().ok()
    }
}

impl PeerService {
    /// Checks the secret, for every call.
    fn check_secret(&self, caller: Caller<'_>) -> Result<NodeId, Status> {
        let secrets = &self.0.myself.credentials.secrets;
        let given = caller.metadata.get(SECRET).map(|value| value.as_bytes()).unwrap_or_default();
        let is_shared = |secret: &String| bool::from(given.ct_eq(secret.as_bytes()));
        if !secrets.is_empty() && !secrets.iter().any(is_shared) {
            self.0.refuse_secret(caller.address(), caller.ip);
            return Err(Status::unauthenticated(WRONG_SECRET));
        }
        hex(caller.metadata, FROM)
            .ok_or_else(|| Status::unauthenticated("the request has no sender node ID"))
    }

    /// Checks the secret, and that the call is addressed to this node.
    fn check_recipient(&self, caller: Caller<'_>) -> Result<NodeId, Status> {
        let from = self.check_secret(caller)?;
        if hex(caller.metadata, TO) != Some(self.0.id) {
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
        let theirs = hex(metadata, CLUSTER)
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
        if self.0.applied.store.is_retired(from) {
            return Err(Status::failed_precondition("the sender was removed from the cluster"));
        }
        if !self.0.peers.met.admits(from, run_of(metadata)) {
            return Err(Status::failed_precondition(STRANGER));
        }
        Ok(from)
    }

    /// Like `check_member`, but also requires a completed handshake. Used for calls that bind this
    /// node: entries, snapshots and votes.
    async fn check_caller(&self, caller: Caller<'_>) -> Result<NodeId, Status> {
        let from = self.check_member(caller).await?;
        if self.0.introductions.has(from, run_of(caller.metadata)) {
            return Ok(from);
        }
        self.0.introductions.repeat_to(caller.address());
        Err(Status::failed_precondition(STRANGER))
    }
}

fn run_of(metadata: &MetadataMap) -> Option<Run> {
    Run::parse(metadata.get(RUN)?.to_str().ok()?)
}

fn stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("Raft stopped: {error}"))
}

#[tonic::async_trait]
impl wire::peer_server::Peer for PeerService {
    type AppendStream = BoxStream<wire::AppendReply>;
    type ForwardStream = BoxStream<wire::ForwardReply>;

    async fn hello(&self, request: Request<wire::HelloRequest>) -> Answered<wire::HelloReply> {
        self.check_secret(Caller::of(&request))?;
        Ok(Response::new(self.0.hello_reply(request.into_inner()).await))
    }

    async fn ping(&self, request: Request<wire::PingRequest>) -> Answered<wire::PingReply> {
        self.check_recipient(Caller::of(&request))?;
        Ok(Response::new(wire::PingReply {}))
    }

    async fn vote(&self, request: Request<wire::VoteRequest>) -> Answered<wire::VoteReply> {
        self.check_caller(Caller::of(&request)).await?;
        let request = request.into_inner();
        let is_pre_vote = request.is_pre_vote;
        let rpc = vote_request_in(request)?;
        let raft = &self.0.raft;
        let reply: VoteResponse<TypeConfig> =
            if is_pre_vote { raft.pre_vote(rpc).await } else { raft.vote(rpc).await }
                .map_err(stopped)?;
        Ok(Response::new(vote_reply_out(&reply)))
    }

    async fn append(
        &self,
        request: Request<Streaming<wire::AppendRequest>>,
    ) -> Answered<Self::AppendStream> {
        self.check_caller(Caller::of(&request)).await?;
        self.0.called.note(0, None);
        if self.0.log.busy_for() >= GIVEN_UP_AFTER {
            return Err(Status::unavailable(HANGS));
        }
        let inner = Arc::clone(&self.0);
        let refusal = Arc::new(OnceLock::new());
        let refuse = Arc::clone(&refusal);
        let requests = tokio_stream::StreamExt::map_while(request.into_inner(), move |request| {
            // An error means that the leader closed the stream or the link broke. The leader opens
            // another.
            let request = append_in(request.ok()?)
                .inspect_err(|error| tracing::warn!(%error, "closing the append stream after a malformed request"))
                .ok()?;
            let term = request.vote.leader_id.term;
            inner.called.note(term, request.leader_commit.map(|id| id.index));
            let bytes = content_bytes(&request.entries);
            // Keep unwritable entries away from Raft, which could not respond to anything else
            // until they were written.
            let refused = if bytes == 0 {
                None
            } else if inner.log.busy_for() >= STUCK_AFTER {
                Some(Status::unavailable(HANGS))
            } else if inner.log.admits(bytes) {
                None
            } else {
                Some(Status::resource_exhausted("the follower has no space for log entries"))
            };
            if let Some(status) = refused {
                refuse.get_or_init(|| status);
                return None;
            }
            Some(request)
        });
        let inner = Arc::clone(&self.0);
        let answers = self.0.raft.stream_append(requests).map(move |answer| {
            answer
                .map(|answer| append_reply_out(&answer, (inner.log.space(), inner.log.lack())))
                .map_err(stopped)
        });
        // Evaluated after the last response.
        let refusal = stream::once(async move { refusal.get().cloned().map(Err) });
        Ok(Response::new(Box::pin(answers.chain(refusal.filter_map(ready)))))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<wire::SnapshotPart>>,
    ) -> Answered<wire::SnapshotReply> {
        self.check_caller(Caller::of(&request)).await?;
        let inner = &self.0;
        let (vote, snapshot) =
            snapshot::receive(request.into_inner(), inner.host(), &inner.applied.snapshots).await?;
        let reply = inner.raft.install_full_snapshot(vote, snapshot).await.map_err(stopped)?;
        Ok(Response::new(wire::SnapshotReply { vote: Some(super::codec::vote_out(&reply.vote)) }))
    }

    async fn put_snapshot(
        &self,
        request: Request<wire::SnapshotPut>,
    ) -> Answered<wire::SnapshotHeld> {
        self.check_caller(Caller::of(&request)).await?;
        self.0.called.note(0, None);
        Ok(Response::new(self.0.take_snapshot_part(request.into_inner()).await?))
    }

    async fn transfer_leader(
        &self,
        request: Request<wire::TransferLeaderRequest>,
    ) -> Answered<wire::TransferLeaderReply> {
        self.check_caller(Caller::of(&request)).await?;
        let request = transfer_in(request.into_inner())?;
        let taken = self.0.raft.handle_transfer_leader(request).await.map_err(stopped)?;
        let refused = taken.err().map(|error| error.to_string()).unwrap_or_default();
        Ok(Response::new(wire::TransferLeaderReply { refused }))
    }

    async fn forward(
        &self,
        request: Request<Streaming<wire::ForwardRequest>>,
    ) -> Answered<Self::ForwardStream> {
        let origin = self.check_member(Caller::of(&request)).await?;
        let (refusals, queue) = mpsc::channel(REFUSALS_QUEUED);
        let take = take_proposals(Arc::clone(&self.0), origin, request.into_inner(), refusals);
        self.0.host().spawn(&self.0.tasks, &tokio::runtime::Handle::current(), take);
        Ok(Response::new(Box::pin(ReceiverStream::new(queue).map(Ok))))
    }

    async fn read_index(
        &self,
        request: Request<wire::ReadIndexRequest>,
    ) -> Answered<wire::ReadIndexReply> {
        self.check_member(Caller::of(&request)).await?;
        let index = self.0.read_index.own().await;
        Ok(Response::new(wire::ReadIndexReply { index }))
    }

    async fn join(&self, request: Request<wire::JoinRequest>) -> Answered<wire::JoinReply> {
        self.check_secret(Caller::of(&request))?;
        Ok(Response::new(self.0.join_reply(request.into_inner()).await))
    }

    async fn administer(
        &self,
        request: Request<wire::AdministerRequest>,
    ) -> Answered<wire::AdministerReply> {
        self.check_member(Caller::of(&request)).await?;
        let change = request.into_inner().change;
        let change = change.ok_or_else(|| Status::invalid_argument("unknown membership change"))?;
        Ok(Response::new(self.0.change(change.into()).await.into()))
    }

    async fn fingerprint(
        &self,
        request: Request<wire::FingerprintRequest>,
    ) -> Answered<wire::FingerprintReply> {
        self.check_member(Caller::of(&request)).await?;
        let revision = Revision(request.into_inner().revision);
        Ok(Response::new(self.0.applied.fingerprint_at(revision).await))
    }

    async fn ask(&self, request: Request<wire::AskRequest>) -> Answered<wire::AskReply> {
        self.check_member(Caller::of(&request)).await?;
        let wire::AskRequest { question, is_of_instances } = request.into_inner();
        let answered = if is_of_instances {
            self.0.instances.answer(&question).await
        } else {
            self.0.answers.to(question).await
        };
        let answer = answered.map_err(Status::unimplemented)?;
        Ok(Response::new(wire::AskReply { answer }))
    }
}

/// Submits a follower's forwarded proposals to this node's Raft, until the stream ends.
async fn take_proposals(
    inner: Arc<Inner>,
    origin: NodeId,
    mut requests: Streaming<wire::ForwardRequest>,
    refusals: mpsc::Sender<wire::ForwardReply>,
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
            let refusals = refusals.clone();
            let refuse = move |why: wire::Refusal| {
                let refused = vec![wire::Refused { sequence, why: why.into() }];
                // If the queue is full, the follower is reading too slowly. Its deadline then ends
                // the proposal.
                drop(refusals.try_send(wire::ForwardReply { refused }));
            };
            if decode_proposal(command.clone()).is_err() {
                refuse(wire::Refusal::Malformed);
                continue;
            }
            let id = ProposalId { origin, nonce, sequence, floor };
            let refuse = move |why| {
                refuse(match why {
                    NotTaken::NoSpace(Lack::Room) => wire::Refusal::DiskFull,
                    NotTaken::NoSpace(Lack::Files) => wire::Refusal::NoFiles,
                    NotTaken::Overloaded => wire::Refusal::Overloaded,
                    NotTaken::NotLeader => wire::Refusal::NotLeader,
                    NotTaken::LinkLost => wire::Refusal::Discarded,
                });
            };
            if inner.lead(id, &command, refuse).await.is_err() {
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
        metadata.insert(FROM, "00000000000000ff".parse().unwrap());
        metadata.insert(TO, "zz".parse().unwrap());
        assert_eq!(hex(&metadata, FROM), Some(255));
        assert_eq!(hex(&metadata, TO), None);
    }
}
