//! The receiving side of the peer transport. It authenticates each call and passes it to Raft, or to
//! the component that handles it.

use std::fmt;
use std::future::ready;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use openraft::raft::{VoteRequest, VoteResponse};
use quorate_core::command::ProposalId;
use quorate_core::time::Revision;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::apply_backlog;
use super::authenticate::{Caller, PeerAuthenticator};
use super::codec::{
    append_from_wire, append_reply_to_wire, content_bytes, log_id_to_wire, transfer_from_wire,
    vote_reply_to_wire, vote_request_from_wire,
};
use super::generated;
use super::pool::PeerPool;
use super::query::QueryHandlerSlot;
use super::snapshot::install::SnapshotInstaller;
use crate::ephemeral::sync::InstanceSync;
use crate::integrity::fence::Fence;
use crate::log::{LogHandle, SpaceLevel};
use crate::membership::change::MembershipChanger;
use crate::membership::current_leader::Leadership;
use crate::membership::handshake::Handshaker;
use crate::membership::handshake::state::Handshakes;
use crate::membership::join::JoinHandler;
use crate::node::base_parts::NodeContext;
use crate::node::state_machine::{Raft, Replica};
use crate::node::tasks::NodeTasks;
use crate::read::read_index::ReadIndex;
use crate::types::{NodeId, TypeConfig};
use crate::write::forward::rejection_to_wire;
use crate::write::propose::Proposer;

/// Maximum number of rejections of forwarded proposals that are queued for one follower.
const REJECTION_QUEUE_CAPACITY: usize = quorate_core::model::dedup::MAX_REPLIES;

/// Time without progress of the log writer after which entries and heartbeats are rejected. The
/// leader then stops counting on this node, and the entries that it resends after its longer response
/// timeout (`peer/append_timeout.rs`) do not pile up here.
const STALL_LIMIT: Duration = Duration::from_secs(5);
/// Replaces `STALL_LIMIT` for heartbeats while the writer waits for disk space, because their
/// responses tell the leader about the full disk.
const FULL_DISK_STALL_LIMIT: Duration = Duration::from_secs(60);
/// Incoming entries wait while more than this many bytes are committed but not applied.
const MAX_BACKLOG_BYTES: u64 = 64 << 20;
const DISK_STALLED: &str = "the follower's disk is unresponsive";

type RpcResult<T> = Result<Response<T>, Status>;
type BoxStream<T> = std::pin::Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// The handlers of the calls that Raft itself does not serve.
pub(crate) struct PeerHandlers {
    pub(crate) handshaker: Arc<Handshaker>,
    pub(crate) joins: JoinHandler,
    pub(crate) changer: Arc<MembershipChanger>,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) read_index: Arc<ReadIndex>,
    pub(crate) installer: Arc<SnapshotInstaller>,
    pub(crate) instances: Arc<InstanceSync>,
    pub(crate) queries: Arc<QueryHandlerSlot>,
}

/// The peer service of this node.
pub(crate) struct PeerService {
    authenticator: Arc<PeerAuthenticator>,
    handlers: PeerHandlers,
    raft: Raft,
    fence: Arc<Fence>,
    log: LogHandle,
    peers: Arc<PeerPool>,
    replica: Arc<Replica>,
    handshakes: Arc<Handshakes>,
    leadership: Arc<Leadership>,
    tasks: Arc<NodeTasks>,
}

impl PeerService {
    pub(crate) fn new(context: &NodeContext, handlers: PeerHandlers) -> Self {
        Self {
            authenticator: Arc::new(PeerAuthenticator::new(context)),
            handlers,
            raft: context.raft.clone(),
            fence: Arc::clone(&context.fence),
            log: context.log.clone(),
            peers: Arc::clone(&context.peers),
            replica: Arc::clone(&context.replica),
            handshakes: Arc::clone(&context.handshakes),
            leadership: Arc::clone(&context.leadership),
            tasks: Arc::clone(&context.tasks),
        }
    }

    /// Returns the authenticator, which the listener also applies to new connections.
    pub(crate) fn authenticator(&self) -> Arc<PeerAuthenticator> {
        Arc::clone(&self.authenticator)
    }

    /// Rejects a snapshot while the log is missing, because the log could not record its installation.
    async fn check_log_exists(&self) -> Result<(), Status> {
        if self.log.is_missing().await { Err(Status::unavailable(DISK_STALLED)) } else { Ok(()) }
    }
}

impl fmt::Debug for PeerService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerService").finish_non_exhaustive()
    }
}

fn stopped(error: impl fmt::Display) -> Status {
    Status::unavailable(format!("Raft stopped: {error}"))
}

/// Converts a failed peer query to the gRPC status `Unimplemented`, by which the caller
/// recognizes a query that this release does not know.
fn unimplemented(error: impl fmt::Display) -> Status {
    Status::unimplemented(error.to_string())
}

/// Returns whether a candidate is the leader that this node last followed, and has all its entries.
///
/// After a restart, openraft renews that leader's lease. The lease permits a vote for the same
/// leader, but no pre-vote, which would delay the first election after all nodes restart.
fn is_returning_leader(request: &VoteRequest<TypeConfig>, own: &VoteResponse<TypeConfig>) -> bool {
    let candidate = request.vote.leader_id;
    let leader = own.vote.leader_id;
    candidate.voted_for == leader.voted_for
        && candidate.term > leader.term
        && request.last_log_id >= own.last_log_id
}

#[tonic::async_trait]
impl generated::peer_server::Peer for PeerService {
    type AppendStream = BoxStream<generated::AppendReply>;
    type ForwardStream = BoxStream<generated::ForwardReply>;

    async fn hello(
        &self,
        request: Request<generated::HelloRequest>,
    ) -> RpcResult<generated::HelloReply> {
        self.authenticator.check_secret(Caller::from_request(&request))?;
        let generated::HelloRequest { node_id, member, release, feature_level, .. } =
            request.get_ref();
        self.authenticator.check_release(*node_id, member.as_ref(), release, *feature_level)?;
        Ok(Response::new(self.handlers.handshaker.hello_reply(request.into_inner()).await))
    }

    async fn ping(
        &self,
        request: Request<generated::PingRequest>,
    ) -> RpcResult<generated::PingReply> {
        self.authenticator.check_recipient(Caller::from_request(&request))?;
        Ok(Response::new(generated::PingReply {}))
    }

    async fn vote(
        &self,
        request: Request<generated::VoteRequest>,
    ) -> RpcResult<generated::VoteReply> {
        self.authenticator.check_caller(Caller::from_request(&request)).await?;
        let request = request.into_inner();
        let generated::VoteRequest { is_pre_vote, leadership_transfer, .. } = request;
        let mut rpc = vote_request_from_wire(request)?;
        if !self.leadership.has_had_contact() {
            // The candidate may lack entries that a peer is about to report.
            self.handshakes.first_round_ended().await;
        }
        let raft = &self.raft;
        if leadership_transfer {
            // The request does not name the leader whose lease it overrides, so assume this node's.
            let vote = raft.with_raft_state(|state| *state.vote_ref()).await.map_err(stopped)?;
            rpc.leadership_transfer_from = Some(vote);
        }
        // Read this first, so that a repair that ends now does not vouch for the shorter log.
        let is_fenced = !self.fence.may_lead();
        // Handle a forbidden vote as a pre-vote, which changes nothing, and then deny it.
        let may_vote = self.fence.may_vote_for(rpc.last_log_id);
        let mut reply: VoteResponse<TypeConfig> = if is_pre_vote || !may_vote {
            raft.pre_vote(rpc.clone()).await
        } else {
            raft.vote(rpc.clone()).await
        }
        .map_err(stopped)?;
        if is_pre_vote && is_returning_leader(&rpc, &reply) && !self.leadership.has_had_contact() {
            reply.vote_granted = true;
        }
        let is_premature = is_pre_vote && self.log.is_election_pending();
        Ok(Response::new(generated::VoteReply {
            granted: reply.vote_granted && may_vote && !is_premature,
            membership: self.peers.stored_membership().log_id().as_ref().map(log_id_to_wire),
            is_fenced,
            ..vote_reply_to_wire(&reply)
        }))
    }

    async fn append(
        &self,
        request: Request<Streaming<generated::AppendRequest>>,
    ) -> RpcResult<Self::AppendStream> {
        self.authenticator.check_caller(Caller::from_request(&request)).await?;
        let is_full = self.log.space() == SpaceLevel::Exhausted;
        if self.log.busy_for() >= if is_full { FULL_DISK_STALL_LIMIT } else { STALL_LIMIT } {
            return Err(Status::unavailable(DISK_STALLED));
        }
        let log = self.log.clone();
        let leadership = Arc::clone(&self.leadership);
        let rejection = Arc::new(OnceLock::new());
        let reject = Arc::clone(&rejection);
        let fence = Arc::clone(&self.fence);
        let authenticator = self.authenticator();
        let requests = tokio_stream::StreamExt::map_while(request.into_inner(), move |request| {
            // End the stream on an error, which means that the leader closed it or the connection
            // broke. The leader then opens another.
            let request = request.ok()?;
            let quorum_age = Duration::from_millis(request.quorum_age_ms);
            let request = append_from_wire(request)
                .inspect_err(|error| tracing::warn!(%error, "closing the append stream after a malformed request"))
                .ok()?;
            let entries = request.entries.iter().map(|entry| entry.log_id);
            let entries = entries.chain(request.prev_log_id).chain(request.leader_commit);
            let checked = authenticator.check_open();
            if let Err(status) = checked.and_then(|()| fence.check_leader(&request.vote, entries)) {
                reject.get_or_init(|| status);
                return None;
            }
            let term = request.vote.leader_id.term;
            leadership.contact().record(term, request.leader_commit.map(|id| id.index), quorum_age);
            let bytes = content_bytes(&request.entries);
            // Reject entries that the log cannot write before they reach Raft. Raft would wait for
            // the write, and respond to nothing else in the meantime.
            let rejected = if bytes == 0 {
                None
            } else if log.busy_for() >= STALL_LIMIT {
                Some(Status::unavailable(DISK_STALLED))
            } else if log.admit_replicated(bytes) {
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
        let log = self.log.clone();
        let replica = Arc::clone(&self.replica);
        let requests = requests.then(move |request| {
            let log = log.clone();
            let replica = Arc::clone(&replica);
            async move {
                if !request.entries.is_empty() {
                    apply_backlog::wait_if_over(MAX_BACKLOG_BYTES, &log, &replica.progress).await;
                }
                request
            }
        });
        let log = self.log.clone();
        let responses = self.raft.stream_append(requests).map(move |response| {
            response
                .map(|response| {
                    append_reply_to_wire(&response, log.space(), log.exhausted_resource())
                })
                .map_err(stopped)
        });
        // After the last response, yield the rejection that ended the request stream, if any.
        let rejection = stream::once(async move { rejection.get().cloned().map(Err) });
        Ok(Response::new(Box::pin(responses.chain(rejection.filter_map(ready)))))
    }

    async fn put_snapshot(
        &self,
        request: Request<generated::SnapshotPut>,
    ) -> RpcResult<generated::SnapshotHeld> {
        self.authenticator.check_caller(Caller::from_request(&request)).await?;
        self.check_log_exists().await?;
        self.leadership.contact().record(0, None, Duration::ZERO);
        Ok(Response::new(self.handlers.installer.handle_chunk(request.into_inner()).await?))
    }

    async fn transfer_leader(
        &self,
        request: Request<generated::TransferLeaderRequest>,
    ) -> RpcResult<generated::TransferLeaderReply> {
        self.authenticator.check_caller(Caller::from_request(&request)).await?;
        let request = transfer_from_wire(request.into_inner())?;
        if *request.to_node_id() == self.peers.id && !self.fence.may_lead() {
            let refused = "the node's log is damaged or has diverged".to_owned();
            return Ok(Response::new(generated::TransferLeaderReply { refused }));
        }
        let taken = self.raft.handle_transfer_leader(request).await.map_err(stopped)?;
        let rejected = taken.err().map(|error| error.to_string()).unwrap_or_default();
        Ok(Response::new(generated::TransferLeaderReply { refused: rejected }))
    }

    async fn forward(
        &self,
        request: Request<Streaming<generated::ForwardRequest>>,
    ) -> RpcResult<Self::ForwardStream> {
        let origin = self.authenticator.check_member(Caller::from_request(&request)).await?;
        let (rejections, queue) = mpsc::channel(REJECTION_QUEUE_CAPACITY);
        let proposer = Arc::clone(&self.handlers.proposer);
        let tasks = Arc::clone(&self.tasks);
        let authenticator = self.authenticator();
        let requests =
            request.into_inner().take_while(move |_| ready(authenticator.check_open().is_ok()));
        let take = receive_proposals(proposer, tasks, origin, requests, rejections);
        self.tasks.spawn(&tokio::runtime::Handle::current(), take);
        Ok(Response::new(Box::pin(ReceiverStream::new(queue).map(Ok))))
    }

    async fn read_index(
        &self,
        request: Request<generated::ReadIndexRequest>,
    ) -> RpcResult<generated::ReadIndexReply> {
        self.authenticator.check_member(Caller::from_request(&request)).await?;
        let index = self.handlers.read_index.confirm_local().await;
        Ok(Response::new(generated::ReadIndexReply { index }))
    }

    async fn join(
        &self,
        request: Request<generated::JoinRequest>,
    ) -> RpcResult<generated::JoinReply> {
        self.authenticator.check_secret(Caller::from_request(&request))?;
        let generated::JoinRequest { node_id, member, release, feature_level, .. } =
            request.get_ref();
        self.authenticator.check_release(*node_id, member.as_ref(), release, *feature_level)?;
        Ok(Response::new(self.handlers.joins.handle(request.into_inner()).await))
    }

    async fn administer(
        &self,
        request: Request<generated::AdministerRequest>,
    ) -> RpcResult<generated::AdministerReply> {
        self.authenticator.check_member(Caller::from_request(&request)).await?;
        let change = request.into_inner().change;
        let change = change.ok_or_else(|| Status::invalid_argument("unknown membership change"))?;
        Ok(Response::new(self.handlers.changer.change(change.into()).await.into()))
    }

    async fn fingerprint(
        &self,
        request: Request<generated::FingerprintRequest>,
    ) -> RpcResult<generated::FingerprintReply> {
        self.authenticator.check_member(Caller::from_request(&request)).await?;
        let revision = Revision(request.into_inner().revision);
        Ok(Response::new(self.replica.fingerprint_at(revision, &self.fence).await))
    }

    async fn ask(&self, request: Request<generated::AskRequest>) -> RpcResult<generated::AskReply> {
        self.authenticator.check_member(Caller::from_request(&request)).await?;
        let generated::AskRequest { question: query, is_of_instances: is_instance_sync } =
            request.into_inner();
        let response = if is_instance_sync {
            self.handlers.instances.handle_request(&query).await.map_err(unimplemented)?
        } else {
            self.handlers.queries.handle_query(query).await.map_err(unimplemented)?
        };
        Ok(Response::new(generated::AskReply { answer: response }))
    }
}

/// Submits a follower's forwarded proposals to this node's Raft, until the stream ends.
async fn receive_proposals(
    proposer: Arc<Proposer>,
    tasks: Arc<NodeTasks>,
    origin: NodeId,
    mut requests: impl Stream<Item = Result<generated::ForwardRequest, Status>> + Unpin,
    rejections: mpsc::Sender<generated::ForwardReply>,
) {
    loop {
        let request = tokio::select! {
            biased;
            () = tasks.stopped() => return,
            request = requests.next() => request,
        };
        let Some(Ok(request)) = request else { return };
        for proposal in request.proposals {
            let generated::Proposal { nonce, sequence, floor, command } = proposal;
            let rejections = rejections.clone();
            let reject = move |reason| {
                let rejected = vec![rejection_to_wire(sequence, reason)];
                // A full queue means that the follower reads too slowly. The rejection is then
                // dropped, and the proposal times out on the follower.
                drop(rejections.try_send(generated::ForwardReply { refused: rejected }));
            };
            let id = ProposalId { origin, nonce, sequence, floor };
            if proposer.propose_as_leader(id, &command, reject).await.is_err() {
                return;
            }
        }
    }
}
