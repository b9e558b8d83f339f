//! The transport between nodes. Entries, control traffic (heartbeats and votes) and bulk data use
//! separate connections. This file has the protocol's constants and openraft's network interface.
//!
//! Each call carries the cluster secret and the node IDs of both ends. The receiver rejects a
//! mismatch, so that a node that took over an address is never mistaken for its predecessor.
//! [`service`] is the receiving side.
//!
//! - `client`, `pool`, `connector`, `control_connection`, `listen`: outgoing and incoming
//!   connections.
//! - `tls`, [`certificates`], `authenticate`, [`gate`], `release_check`: encryption, and the
//!   decision which peers to accept.
//! - `heartbeat`, `latency_monitor`, `round_trips`, `append_timeout`, `apply_backlog`,
//!   `stall_guard`: pacing and timeouts.
//! - `snapshot`, [`query`]: snapshot transfer, and the server's queries to other nodes.

mod append_timeout;
mod apply_backlog;
pub(crate) mod authenticate;
pub mod certificates;
mod client;
pub(crate) mod codec;
mod connector;
pub(crate) mod control_connection;
pub mod gate;
pub(crate) mod generated;
pub(crate) mod heartbeat;
pub(crate) mod latency_monitor;
pub(crate) mod listen;
pub(crate) mod pool;
pub mod query;
pub(crate) mod release_check;
mod round_trips;
pub(crate) mod service;
pub(crate) mod snapshot;
mod stall_guard;
pub(crate) mod tls;
pub(crate) mod wrong_port;

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use tokio::sync::Notify;
use tokio::time::error::Elapsed;
use tokio::time::timeout;

use crate::integrity::fence::Fence;
use crate::log::{ExhaustedResource, LogHandle, SpaceLevel};
use crate::membership::disk_space::PeerDiskSpace;
use crate::membership::incarnations::Incarnations;
use crate::snapshot::{RaftSnapshot, SnapshotFile};
use crate::types::{Member, NodeId, TypeConfig, Vote};
use append_timeout::{InflightAppends, RESPONSE_TIMEOUT};
use codec::{
    MalformedMessage, append_reply_from_wire, append_to_wire, transfer_to_wire,
    vote_reply_from_wire, vote_request_to_wire,
};
use control_connection::ControlConnections;
use snapshot::transfers::SnapshotTransfers;
use stall_guard::StallGuard;

pub(crate) use self::client::{Client, Credentials, client};

/// Metadata key of the cluster's secret.
pub(crate) const SECRET_KEY: &str = "quorate-secret";
/// Metadata key of the sender's node ID, hexadecimal.
pub(crate) const FROM_KEY: &str = "quorate-from";
/// gRPC metadata key of the recipient's node ID, hexadecimal. Absent from hello and join RPCs.
pub(crate) const TO_KEY: &str = "quorate-to";
/// gRPC metadata key of the sender's peer address. A receiver that knows no members yet needs it to
/// start a handshake with the sender.
pub(crate) const ADDRESS_KEY: &str = "quorate-address";
/// gRPC metadata key of the sender's incarnation (start counter and nonce).
pub(crate) const INCARNATION_KEY: &str = "quorate-run";
/// gRPC metadata key of the cluster ID, hexadecimal. Absent from hello and join RPCs.
pub(crate) const CLUSTER_KEY: &str = "quorate-cluster";

/// The status message for a caller with a different secret or none.
pub(crate) const WRONG_SECRET: &str = "wrong cluster secret";
/// The gRPC error message for a call that reached another node than its recipient. The caller
/// matches on this text, so it must not change.
pub(crate) const WRONG_RECIPIENT: &str = "the request is addressed to a different node ID";
/// The gRPC error message for a caller that has not completed a handshake. Peers match on this text,
/// so it must not change.
pub(crate) const HANDSHAKE_REQUIRED: &str = "say hello first";

/// Maximum size of a gRPC message between nodes. It fits a log entry with the largest config
/// content (30 MiB of UTF-8) and the entry's other fields.
pub(crate) const MAX_MESSAGE_BYTES: usize = 64 << 20;
/// Maximum size of an encoded command, which leaves 64 KiB for the other fields of the gRPC
/// message. A larger entry could never be replicated, and would block all later ones.
pub const MAX_COMMAND_BYTES: usize = MAX_MESSAGE_BYTES - (64 << 10);
/// HTTP/2 stream window of peer connections, large enough to saturate a high-latency link.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 4 << 20;
/// HTTP/2 connection window of peer connections. See [`STREAM_WINDOW_BYTES`].
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 8 << 20;

/// The factory of openraft's peer connections.
#[derive(Debug, Clone)]
pub(crate) struct Network {
    pub(crate) credentials: Credentials,
    pub(crate) cluster: Arc<std::sync::OnceLock<u64>>,
    pub(crate) incarnations: Arc<Incarnations>,
    pub(crate) control: Arc<ControlConnections>,
    /// Wakes the task that performs handshakes with peers.
    pub(crate) hello_needed: Arc<Notify>,
    pub(crate) peer_space: Arc<PeerDiskSpace>,
    pub(crate) snapshot_transfers: Arc<SnapshotTransfers>,
    log: LogHandle,
    fence: Arc<Fence>,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = PeerConnection;

    async fn new_client(&mut self, target: NodeId, node: &Member) -> PeerConnection {
        self.connection(target, node, ConnectionPurpose::Entries)
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &Member) -> PeerConnection {
        self.connection(target, node, ConnectionPurpose::Heartbeats)
    }
}

impl Network {
    pub(crate) fn new(
        credentials: &Credentials,
        cluster: &Arc<std::sync::OnceLock<u64>>,
        log: &LogHandle,
        fence: &Arc<Fence>,
    ) -> Self {
        Self {
            credentials: credentials.clone(),
            cluster: Arc::clone(cluster),
            incarnations: Arc::default(),
            control: Arc::new(ControlConnections::new(credentials.clone(), Arc::clone(cluster))),
            hello_needed: Arc::default(),
            peer_space: Arc::default(),
            snapshot_transfers: Arc::default(),
            log: log.clone(),
            fence: Arc::clone(fence),
        }
    }

    fn connection(
        &self,
        target: NodeId,
        node: &Member,
        purpose: ConnectionPurpose,
    ) -> PeerConnection {
        PeerConnection {
            network: self.clone(),
            target,
            member_address: node.peer.clone(),
            client: None,
            purpose,
            failures: 0,
        }
    }
}

/// The traffic that a connection carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ConnectionPurpose {
    /// Log entries and snapshots. `PeerConnection` adds a backoff after a failure.
    Entries,
    /// Heartbeats. They need no backoff, because they are sent at intervals.
    Heartbeats,
}

/// One connection of openraft to one peer.
#[derive(Debug)]
pub(crate) struct PeerConnection {
    network: Network,
    target: NodeId,
    /// The peer's address in the membership.
    member_address: String,
    /// The cached client, with the address that it connects to.
    client: Option<(String, Client)>,
    purpose: ConnectionPurpose,
    /// The number of consecutive failed append streams or snapshot transfers.
    failures: u32,
}

/// Returns the term of a peer's vote. Obtains it with a pre-vote request, which has no side
/// effects.
pub(crate) async fn fetch_vote_term(mut client: Client, local_id: NodeId) -> Option<u64> {
    let request = codec::vote_probe(local_id);
    let reply = client.vote(vote_request_to_wire(&request, true)).await.ok()?;
    Some(vote_reply_from_wire(reply.into_inner()).ok()?.vote.leader_id.term)
}

/// Initial backoff before reopening an append stream. It doubles with each consecutive failure, up
/// to `MAX_BACKOFF`. openraft's own backoff does not grow, and ignores the first ten network
/// errors.
const INITIAL_BACKOFF: Duration = Duration::from_millis(10);
const MAX_BACKOFF: Duration = Duration::from_millis(500);
/// The backoff before resending a snapshot is multiplied by the number of consecutive failures, up
/// to this factor.
const MAX_BACKOFF_FACTOR: u32 = 4;

fn backoff(failures: u32) -> Duration {
    match failures {
        0 => Duration::ZERO,
        _ => (INITIAL_BACKOFF * 2_u32.saturating_pow(failures - 1).min(1000)).min(MAX_BACKOFF),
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

/// Converts the timeout of a call. openraft never cancels a call, and a gRPC deadline does not cover
/// the wait for a connection, so each call needs a timeout here.
fn timed_out(error: Elapsed) -> RpcError {
    RPCError::Network(NetworkError::from_string(error))
}

fn malformed(error: MalformedMessage) -> RpcError {
    tracing::warn!(%error, "cannot parse a peer's response");
    RPCError::Network(NetworkError::from_string(error))
}

impl PeerConnection {
    fn address(&self) -> String {
        self.network
            .incarnations
            .address_of(self.target)
            .unwrap_or_else(|| self.member_address.clone())
    }

    /// Returns a client on the peer's shared control connection.
    fn control_client(&self) -> Result<Client, Unreachable<TypeConfig>> {
        let client = self.network.control.client(self.target, &self.address());
        client.map_err(|error| Unreachable::from_string(&error))
    }

    /// Returns a client for the peer's current address. Replication has a connection of its own, so
    /// that large entries do not delay heartbeats.
    fn client(&mut self) -> Result<Client, Unreachable<TypeConfig>> {
        if self.purpose == ConnectionPurpose::Heartbeats {
            if self.network.control.are_heartbeats_suspended() {
                return Err(Unreachable::from_string("heartbeats are suspended: no quorum"));
            }
            return self.control_client();
        }
        let Network { credentials, cluster, .. } = &self.network;
        let address = self.address();
        if let Some((cached_address, client)) = &self.client
            && *cached_address == address
        {
            return Ok(client.clone());
        }
        let cluster = cluster.get().copied();
        // This fails only if the address cannot be parsed. Report the peer as unreachable.
        let new_client = client(&address, credentials, cluster, Some(self.target))
            .map_err(|error| Unreachable::from_string(&error))?;
        self.client = Some((address, new_client.clone()));
        Ok(new_client)
    }

    fn error(&self, status: &tonic::Status) -> RpcError {
        if status.code() == tonic::Code::FailedPrecondition
            && status.message() == HANDSHAKE_REQUIRED
        {
            self.network.hello_needed.notify_one();
        }
        rpc_error(status)
    }

    async fn open_append_stream<S>(&mut self, input: S) -> Result<AppendStream<'_>, RpcError>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + 'static,
    {
        let stall_guard = StallGuard::default();
        let inflight = InflightAppends::default();
        let peer_space = Arc::clone(&self.network.peer_space);
        let target = self.target;
        let has_space = move || peer_space.get(target) != SpaceLevel::Exhausted;
        let control = Arc::clone(&self.network.control);
        let requests = inflight.track(stall_guard.watch(input, has_space));
        let requests = requests.map(move |request| append_to_wire(request, control.quorum_age()));
        let responses = timeout(RESPONSE_TIMEOUT, self.client()?.append(requests))
            .await
            .unwrap_or_else(|_| Err(tonic::Status::unavailable("request timed out")))
            .map_err(|status| self.error(&status))?
            .into_inner();
        let peer_space = Arc::clone(&self.network.peer_space);
        let target = self.target;
        let failures = &mut self.failures;
        let decoded = inflight.with_timeout(responses).map(move |response| match response {
            Ok(response) => {
                *failures = 0;
                let resource = if response.lacks_files {
                    ExhaustedResource::FileDescriptors
                } else {
                    ExhaustedResource::DiskSpace
                };
                peer_space.record(target, response.space().into(), resource);
                append_reply_from_wire(response).map_err(malformed)
            }
            Err(status) => {
                if status.code() == tonic::Code::ResourceExhausted {
                    peer_space.mark_exhausted(target);
                }
                Err(rpc_error(&status))
            }
        });
        // After the last response, yield the stall guard's error if the guard ended the stream.
        let stuck = stream::once(async move { stall_guard.error().map(Err) });
        let decoded: AppendStream<'_> = Box::pin(decoded.chain(stuck.filter_map(ready)));
        Ok(decoded)
    }

    async fn request_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        limit: Duration,
        is_pre_vote: bool,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        // Raft's election timer is disabled only periodically, and may have fired since a handshake.
        if !self.network.fence.has_applied_entries(rpc.last_log_id) {
            return Err(Unreachable::from_string("a peer has applied a newer entry").into());
        }
        let mut request = tonic::Request::new(vote_request_to_wire(&rpc, is_pre_vote));
        request.set_timeout(limit);
        let reply = timeout(limit, self.control_client()?.vote(request))
            .await
            .map_err(timed_out)?
            .map_err(|status| self.error(&status))?;
        vote_reply_from_wire(reply.into_inner()).map_err(malformed)
    }
}

type AppendStream<'a> = BoxStream<'a, Result<AppendResult<TypeConfig>, RpcError>>;

impl RaftNetworkV2<TypeConfig> for PeerConnection {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RpcError> {
        let response = async {
            // Read the stream to its end, because dropping it earlier resets the HTTP/2 stream.
            let responses: Vec<_> =
                self.open_append_stream(stream::iter([rpc])).await?.collect().await;
            let ended = || RPCError::Network(NetworkError::from_string("append stream ended"));
            responses.into_iter().next().ok_or_else(ended)?
        };
        timeout(option.hard_ttl(), response).await.map_err(timed_out)?
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<AppendStream<'s>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            if self.purpose == ConnectionPurpose::Heartbeats
                && let Some(heartbeat) = input.next().await
            {
                // A heartbeat is a stream of one request, and the next one waits for its response.
                let response = self.append_entries(heartbeat, option).await;
                return Ok(stream::iter([response]).boxed());
            }
            // Use the longest backoff while the peer's disk is full. Its heartbeat responses report
            // when it has space again.
            let is_full = self.network.peer_space.get(self.target) == SpaceLevel::Exhausted;
            let pause = if is_full { MAX_BACKOFF } else { backoff(self.failures) };
            tokio::time::sleep(pause).await;
            // Count the attempt as failed in advance. A response from the peer resets the count.
            self.failures = self.failures.saturating_add(1);
            self.open_append_stream(input).await
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        // A vote waits for the voter's disk, as an entry does, and still counts when it is late.
        self.request_vote(rpc, RESPONSE_TIMEOUT, false).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        if self.network.log.is_election_pending() {
            return Err(Unreachable::from_string("the last election is still pending").into());
        }
        self.request_vote(rpc, option.hard_ttl(), true).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: RaftSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let mut cancel = Box::pin(cancel);
        // Back off here, because openraft retries a failed snapshot ten times without delay, which
        // would resend the same chunks to a peer whose disk is full.
        let pause = backoff(self.failures).saturating_mul(self.failures.min(MAX_BACKOFF_FACTOR));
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
        let mut message = tonic::Request::new(transfer_to_wire(&request));
        message.set_timeout(option.hard_ttl());
        let reply = timeout(option.hard_ttl(), self.control_client()?.transfer_leader(message))
            .await
            .map_err(timed_out)?
            .map_err(|status| self.error(&status))?
            .into_inner();
        if reply.refused.is_empty() {
            Ok(Ok(()))
        } else {
            Err(RPCError::Network(NetworkError::from_string(reply.refused)))
        }
    }
}
