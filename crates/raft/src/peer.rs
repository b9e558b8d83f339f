//! The transport between nodes. Entries, control traffic (heartbeats and votes) and bulk data use
//! separate connections.
//!
//! Each call carries the cluster secret and the node IDs of both ends. The receiver rejects a
//! mismatch, so that a node that took over an address is never mistaken for its predecessor.
//! [`service`] is the receiving side.

pub(crate) mod codec;
pub(crate) mod control;
pub(crate) mod listen;
mod patience;
mod progress;
mod route;
pub(crate) mod secure;
pub(crate) mod service;
pub(crate) mod snapshot;
pub(crate) mod wire;
pub(crate) mod wrong_port;

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult,
};
use openraft::raft::{TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse};
use tokio::sync::Notify;
use tokio::time::timeout;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Endpoint;

use crate::host::Host;
use crate::log::{Lack, Space};
use crate::met::{Met, Run};
use crate::snapshot::{RaftSnapshot, SnapshotFile};
use crate::spaces::Spaces;
use crate::timing::Timing;
use crate::types::{Member, NodeId, TypeConfig, Vote};
use codec::{Garbled, append_out, append_reply_in, transfer_out, vote_reply_in, vote_request_out};
use control::Control;
use patience::{ANSWERED_WITHIN, Unanswered};
use progress::Ended;
use route::Route;
use secure::Secure;
use snapshot::underway::Underway;
use wire::peer_client::PeerClient;

/// Metadata key of the cluster's secret.
pub(crate) const SECRET: &str = "quorate-secret";
/// Metadata key of the sender's node ID, hexadecimal.
pub(crate) const FROM: &str = "quorate-from";
/// Metadata key of the recipient's node ID, hexadecimal; absent on hello.
pub(crate) const TO: &str = "quorate-to";
/// Metadata key of the sender's peer address, for a node that knows no members yet.
pub(crate) const ADDRESS: &str = "quorate-address";
/// Metadata key of the sender's incarnation ([`Run`]). Release 0.1 omits it.
pub(crate) const RUN: &str = "quorate-run";
/// Metadata key of the cluster ID, hexadecimal; absent on hello.
pub(crate) const CLUSTER: &str = "quorate-cluster";

/// The status message for a caller with a different secret or none.
pub(crate) const WRONG_SECRET: &str = "wrong cluster secret";
/// The status message for an incarnation that has not completed a handshake. Peers of all releases
/// match on this text.
pub(crate) const STRANGER: &str = "say hello first";

/// Maximum message size. It fits an entry with the largest content (30 MiB of UTF-8) and its
/// header.
pub(crate) const MAX_MESSAGE_BYTES: usize = 64 << 20;
/// Maximum command size, which leaves space for the message header. A larger entry could never be
/// replicated, and would block all later ones.
pub const MAX_COMMAND_BYTES: usize = MAX_MESSAGE_BYTES - (64 << 10);
/// HTTP/2 stream window of peer connections, large enough to saturate a high-latency link.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 4 << 20;
/// HTTP/2 connection window of peer connections. See [`STREAM_WINDOW_BYTES`].
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 8 << 20;

/// An unresponsive connection is closed after this interval plus the timeout.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(2);

/// The identity that this node attaches to each call, and its transport settings.
#[derive(Debug, Clone)]
pub(crate) struct Credentials {
    pub(crate) node_id: NodeId,
    pub(crate) run: Run,
    /// This node's advertised peer address.
    pub(crate) address: Arc<str>,
    /// The cluster secrets. This node presents the first and accepts all.
    pub(crate) secrets: Arc<[String]>,
    /// The TLS configuration, or `None` without a cluster secret.
    pub(crate) secure: Option<Secure>,
    pub(crate) host: Host,
    pub(crate) timing: Timing,
}

impl Credentials {
    /// Returns whether node certificates are configured.
    pub(crate) fn has_certificates(&self) -> bool {
        self.secure.as_ref().is_some_and(Secure::has_certificates)
    }
}

/// An interceptor that adds this node's metadata to each call.
#[derive(Debug, Clone)]
pub(crate) struct Tag(Vec<(&'static str, MetadataValue<Ascii>)>);

impl Tag {
    fn new(credentials: &Credentials, cluster: Option<u64>, to: Option<NodeId>) -> Self {
        let mut pairs = Vec::with_capacity(6);
        let hex = |pairs: &mut Vec<_>, key, number: u64| {
            if let Ok(value) = format!("{number:016x}").parse() {
                pairs.push((key, value));
            }
        };
        hex(&mut pairs, FROM, credentials.node_id);
        if let Ok(run) = credentials.run.to_string().parse() {
            pairs.push((RUN, run));
        }
        if let Ok(address) = credentials.address.parse() {
            pairs.push((ADDRESS, address));
        }
        if let Some(cluster) = cluster {
            hex(&mut pairs, CLUSTER, cluster);
        }
        if let Some(to) = to {
            hex(&mut pairs, TO, to);
        }
        if let Some(Ok(mut secret)) =
            credentials.secrets.first().map(|secret| secret.parse::<MetadataValue<Ascii>>())
        {
            secret.set_sensitive(true);
            pairs.push((SECRET, secret));
        }
        Self(pairs)
    }
}

impl Interceptor for Tag {
    fn call(
        &mut self,
        mut request: tonic::Request<()>,
    ) -> Result<tonic::Request<()>, tonic::Status> {
        for (key, value) in &self.0 {
            request.metadata_mut().insert(*key, value.clone());
        }
        Ok(request)
    }
}

/// A client of one peer.
pub(crate) type Client = PeerClient<InterceptedService<Route, Tag>>;

/// Returns a client that connects on first use and reconnects after a failure. Each connection
/// resolves the host name again.
pub(crate) fn client(
    address: &str,
    credentials: &Credentials,
    cluster: Option<u64>,
    to: Option<NodeId>,
) -> Result<Client, tonic::transport::Error> {
    let route = match credentials.host.simulation() {
        Some(network) => Route::Simulated(Arc::clone(network), Arc::from(address)),
        None => {
            let endpoint = endpoint(address, credentials.timing)?;
            Route::Connection(match &credentials.secure {
                Some(secure) => endpoint.connect_with_connector_lazy(secure.to(address)),
                None => endpoint.connect_lazy(),
            })
        }
    };
    let tagged = PeerClient::with_interceptor(route, Tag::new(credentials, cluster, to));
    Ok(tagged
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES))
}

fn endpoint(address: &str, timing: Timing) -> Result<Endpoint, tonic::transport::Error> {
    Ok(Endpoint::from_shared(format!("http://{address}"))?
        .connect_timeout(timing.connect_timeout())
        .tcp_nodelay(true)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT.max(timing.max_round_trip()))
        .keep_alive_while_idle(true))
}

/// The factory of openraft's peer connections.
#[derive(Debug, Clone)]
pub(crate) struct Network {
    pub(crate) credentials: Credentials,
    pub(crate) cluster: Arc<std::sync::OnceLock<u64>>,
    pub(crate) met: Arc<Met>,
    pub(crate) control: Arc<Control>,
    /// Wakes the task that sends hellos.
    pub(crate) introduce: Arc<Notify>,
    pub(crate) spaces: Arc<Spaces>,
    pub(crate) underway: Arc<Underway>,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Link;

    async fn new_client(&mut self, target: NodeId, node: &Member) -> Link {
        self.link(target, node, Purpose::Entries)
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &Member) -> Link {
        self.link(target, node, Purpose::Heartbeats)
    }
}

impl Network {
    pub(crate) fn new(credentials: &Credentials, cluster: &Arc<std::sync::OnceLock<u64>>) -> Self {
        Self {
            credentials: credentials.clone(),
            cluster: Arc::clone(cluster),
            met: Arc::default(),
            control: Arc::new(Control::new(credentials.clone(), Arc::clone(cluster))),
            introduce: Arc::default(),
            spaces: Arc::default(),
            underway: Arc::default(),
        }
    }

    fn link(&self, target: NodeId, node: &Member, purpose: Purpose) -> Link {
        Link {
            network: self.clone(),
            target,
            known: node.peer.clone(),
            client: None,
            purpose,
            failures: 0,
        }
    }
}

/// The traffic that a connection carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// Entries and snapshots. openraft retries immediately, so the link backs off after a failure.
    Entries,
    /// Heartbeats, which have their own interval and which openraft times out.
    Heartbeats,
}

/// One connection of openraft to one peer.
#[derive(Debug)]
pub(crate) struct Link {
    network: Network,
    target: NodeId,
    /// The peer's address in the membership.
    known: String,
    /// The cached client, with the address that it connects to.
    client: Option<(String, Client)>,
    purpose: Purpose,
    /// The number of consecutive failed append streams or snapshot transfers.
    failures: u32,
}

/// Returns the term of a peer's vote. Obtains it with a pre-vote request, which has no side
/// effects.
pub(crate) async fn promised_term(mut client: Client, asker: NodeId) -> Option<u64> {
    let question = VoteRequest::new(Vote::new_committed(0, asker), None);
    let reply = client.vote(vote_request_out(&question, true)).await.ok()?;
    Some(vote_reply_in(reply.into_inner()).ok()?.vote.leader_id.term)
}

/// Initial backoff before reopening an append stream. It doubles with each consecutive failure, up
/// to `LONGEST_PAUSE`. openraft's own backoff does not cover a call that is rejected before it
/// reads any input.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// Maximum multiplier of the backoff between snapshot attempts.
const MOST_PAUSES: u32 = 4;

fn pause_after(failures: u32) -> Duration {
    match failures {
        0 => Duration::ZERO,
        _ => (FIRST_PAUSE * 2_u32.saturating_pow(failures - 1).min(1000)).min(LONGEST_PAUSE),
    }
}

type RpcError = RPCError<TypeConfig>;

fn rpc_error(status: &tonic::Status) -> RpcError {
    if matches!(status.code(), tonic::Code::DeadlineExceeded | tonic::Code::Cancelled) {
        RPCError::Network(NetworkError::from_string(status))
    } else {
        RPCError::Unreachable(Unreachable::from_string(status))
    }
}

fn garbled(error: Garbled) -> RpcError {
    RPCError::Network(NetworkError::from_string(error))
}

impl Link {
    fn address(&self) -> String {
        self.network.met.address_of(self.target).unwrap_or_else(|| self.known.clone())
    }

    /// Returns a client on the peer's shared control connection.
    fn control_client(&self) -> Result<Client, Unreachable<TypeConfig>> {
        let client = self.network.control.client(self.target, &self.address());
        client.map_err(|error| Unreachable::from_string(&error))
    }

    /// Returns a client for the peer's current address. Replication has a connection of its own, so
    /// that large entries do not delay heartbeats.
    fn client(&mut self) -> Result<Client, Unreachable<TypeConfig>> {
        if self.purpose == Purpose::Heartbeats {
            if self.network.control.are_heartbeats_suspended() {
                return Err(Unreachable::from_string("heartbeats are suspended: no quorum"));
            }
            return self.control_client();
        }
        let Network { credentials, cluster, .. } = &self.network;
        let address = self.address();
        if let Some((held, client)) = &self.client
            && *held == address
        {
            return Ok(client.clone());
        }
        let cluster = cluster.get().copied();
        // With an unparsable address, every use of the link fails.
        let made = client(&address, credentials, cluster, Some(self.target))
            .map_err(|error| Unreachable::from_string(&error))?;
        self.client = Some((address, made.clone()));
        Ok(made)
    }

    fn error(&self, status: &tonic::Status) -> RpcError {
        if status.code() == tonic::Code::FailedPrecondition && status.message() == STRANGER {
            self.network.introduce.notify_one();
        }
        rpc_error(status)
    }

    async fn ask_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
        is_pre_vote: bool,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let mut request = tonic::Request::new(vote_request_out(&rpc, is_pre_vote));
        request.set_timeout(option.hard_ttl());
        let reply =
            self.control_client()?.vote(request).await.map_err(|status| self.error(&status))?;
        vote_reply_in(reply.into_inner()).map_err(garbled)
    }
}

type AppendStream<'a> = BoxStream<'a, Result<StreamAppendResult<TypeConfig>, RpcError>>;

impl RaftNetworkV2<TypeConfig> for Link {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RpcError> {
        let input = futures_util::stream::iter([rpc]);
        let mut answers = RaftNetworkV2::stream_append(self, input, option).await?;
        match answers.next().await {
            Some(answer) => answer.map(AppendEntriesResponse::from),
            None => Err(RPCError::Network(NetworkError::from_string("append stream ended"))),
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<AppendStream<'s>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            if self.purpose == Purpose::Entries {
                // Heartbeat responses report when the peer has space again.
                let is_full = self.network.spaces.of(self.target) == Space::Spent;
                let pause = if is_full { LONGEST_PAUSE } else { pause_after(self.failures) };
                tokio::time::sleep(pause).await;
                // Counts as a failure until the peer responds.
                self.failures = self.failures.saturating_add(1);
            }
            let (ended, unanswered) = (Ended::default(), Unanswered::default());
            let (spaces, target) = (Arc::clone(&self.network.spaces), self.target);
            let has_space = move || spaces.of(target) != Space::Spent;
            let requests = unanswered.count(ended.watch(input, has_space)).map(append_out);
            let answers = timeout(ANSWERED_WITHIN, self.client()?.append(requests))
                .await
                .unwrap_or_else(|_| Err(tonic::Status::unavailable("request timed out")))
                .map_err(|status| self.error(&status))?
                .into_inner();
            let (spaces, target) = (Arc::clone(&self.network.spaces), self.target);
            let failures = &mut self.failures;
            let decoded = unanswered.limit(answers).map(move |answer| match answer {
                Ok(answer) => {
                    *failures = 0;
                    let lack = if answer.lacks_files { Lack::Files } else { Lack::Room };
                    spaces.note(target, answer.space().into(), lack);
                    append_reply_in(answer).map_err(garbled)
                }
                Err(status) => {
                    if status.code() == tonic::Code::ResourceExhausted {
                        spaces.spent(target);
                    }
                    Err(rpc_error(&status))
                }
            });
            // Evaluated after the last response.
            let stuck = stream::once(async move { ended.error().map(Err) });
            let decoded: AppendStream<'s> = Box::pin(decoded.chain(stuck.filter_map(ready)));
            Ok(decoded)
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        self.ask_vote(rpc, option, false).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        self.ask_vote(rpc, option, true).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: RaftSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let mut cancel = Box::pin(cancel);
        // openraft retries ten times without delay, which would resend the same chunks to a full
        // disk.
        let pause = pause_after(self.failures).saturating_mul(self.failures.min(MOST_PAUSES));
        tokio::select! {
            biased;
            closed = &mut cancel => return Err(StreamingError::Closed(closed)),
            () = tokio::time::sleep(pause) => {}
        }
        let sent = snapshot::send(self, vote, snapshot, cancel).await;
        self.failures = if sent.is_ok() { 0 } else { self.failures.saturating_add(1) };
        sent
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        let mut message = tonic::Request::new(transfer_out(&request));
        message.set_timeout(option.hard_ttl());
        let reply = self
            .control_client()?
            .transfer_leader(message)
            .await
            .map_err(|status| self.error(&status))?
            .into_inner();
        if reply.refused.is_empty() {
            Ok(Ok(()))
        } else {
            Err(RPCError::Network(NetworkError::from_string(reply.refused)))
        }
    }
}
