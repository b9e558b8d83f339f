//! Node startup: opens and reconciles the data directory, and then starts Raft.

pub(super) mod election;

use std::io;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use prometheus_client::registry::Registry;
use quorate_core::naming;
use quorate_core::store::Store;
use quorate_core::watch::{NotifyQueue, WatchIndex};
use tonic::body::Body;
use tonic::codegen::{Service as _, http};

use super::Node;
use super::assembly::{ClusterTasks, NodeState};
use super::base_parts::NodeContext;
use super::clock::ClusterClock;
use super::connection_limit::ConnectionLimiter;
use super::identity::Identity;
use super::identity_store::IdentityStore;
use super::metrics::NodeMetrics;
use super::notifications::Notifications;
use super::recovery::{Opened, open};
use super::settings::NodeSettings;
use super::start_error::io_error;
use super::state_machine::{Checkpoints, Raft, Replica, StateMachine, TermStarts};
use super::supervisor::Supervisor;
use super::tasks::NodeTasks;
use super::timing::Timing;
use crate::blocking::spawn_blocking;
use crate::host::Host;
use crate::integrity::fence::Fence;
use crate::integrity::log_repair::restore_vote;
use crate::log::LogStore;
use crate::membership::current_leader::{self, Leadership};
use crate::membership::handshake::state::{Handshakes, LocalNode};
use crate::membership::incarnations::Incarnation;
use crate::peer::gate::PeerGate;
use crate::peer::generated::peer_server::PeerServer;
use crate::peer::listen::incoming;
use crate::peer::pool::PeerPool;
use crate::peer::service::PeerService;
use crate::peer::tls::PeerSecurity;
use crate::peer::{
    CONNECTION_WINDOW_BYTES, Credentials, MAX_MESSAGE_BYTES, Network, STREAM_WINDOW_BYTES,
};
use crate::read::applied_index::AppliedIndex;
use crate::types::{LogId, NodeId, log_id};
use crate::write::pending::PendingProposals;
use crate::write::quota::DataQuota;

pub use super::start_error::StartError;

/// Idle time before a peer connection is pinged, and time to wait for the response before closing
/// it.
const PEER_KEEP_ALIVE: Duration = Duration::from_secs(10);

fn raft_config(
    timing: Timing,
    last: Option<LogId>,
    fence: &Fence,
) -> Result<openraft::Config, StartError> {
    let millis =
        |time: Duration| u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
    openraft::Config {
        cluster_name: "quorate".to_owned(),
        heartbeat_interval: millis(timing.heartbeat_timeout()),
        election_timeout_min: millis(timing.election_min),
        election_timeout_max: millis(timing.election_max),
        enable_pre_vote: Some(true),
        // A node with a log may be an outdated copy, and campaigns only after its first handshakes.
        enable_elect: last.is_none() && fence.may_lead(),
        // The handshake admits a follower with a shorter log only if it knows of the damage.
        allow_log_reversion: Some(true),
        install_snapshot_timeout: 60_000,
        max_payload_entries: 1024,
        replication_lag_threshold: u64::MAX,
        snapshot_policy: openraft::SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        purge_batch_size: 1024,
        ..openraft::Config::default()
    }
    .validate()
    .map_err(|error| StartError::Raft(error.into()))
}

impl Node {
    /// Opens the data directory and starts the node. Raft and all peer calls run on a dedicated
    /// thread. Change notifications and long-poll deadlines run on the caller's runtime. Peer
    /// connections take their permits from `limiter`.
    ///
    /// # Errors
    /// [`StartError`] describes the cause and the remedy.
    pub async fn start(
        settings: NodeSettings,
        peer_listener: TcpListener,
        limiter: ConnectionLimiter,
        registry: &mut Registry,
    ) -> Result<Self, StartError> {
        let open_settings = settings.clone();
        let opened = spawn_blocking(move || open(&open_settings))
            .await
            .map_err(|error| io_error("open the data directory")(io::Error::other(error)))??;
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("raft")
            .enable_all()
            .build()
            .map_err(io_error("start the Raft runtime"))?;
        let handle = runtime.handle().clone();
        let caller_runtime = tokio::runtime::Handle::current();
        let build = assemble_boxed(settings, opened, handle.clone(), caller_runtime);
        let built = handle.spawn(build).await;
        let built = built.map_err(|error| io_error("start Raft")(io::Error::other(error)));
        let (node, cluster_tasks) = match built.flatten() {
            Ok(built) => built,
            Err(error) => {
                runtime.shutdown_background();
                return Err(error);
            }
        };
        node.inner.context.tasks.set_runtime(runtime);
        NodeMetrics::register(&node.inner, registry);
        node.serve_peers(peer_listener, limiter, &handle)?;
        cluster_tasks.spawn(&node.inner.context, &handle);
        Ok(node)
    }

    /// Starts a node under simulation ([`NodeSettings::host`]): on the caller's runtime, without a
    /// listener. Peers' calls come through [`Node::peer_calls`].
    ///
    /// # Errors
    /// Fails like [`Node::start`].
    pub async fn start_simulated(settings: NodeSettings) -> Result<Self, StartError> {
        let opened = open(&settings)?;
        let caller_runtime = tokio::runtime::Handle::current();
        let (node, cluster_tasks) =
            assemble_boxed(settings, opened, caller_runtime.clone(), caller_runtime.clone())
                .await?;
        cluster_tasks.spawn(&node.inner.context, &caller_runtime);
        Ok(node)
    }

    /// Returns a service that handles peer calls without a listener.
    #[must_use]
    pub fn peer_calls(&self) -> PeerCalls {
        PeerCalls(self.peer_server())
    }
}

/// A node's peer service, for direct calls from a simulation.
#[derive(Debug, Clone)]
pub struct PeerCalls(PeerServer<PeerService>);

impl PeerCalls {
    /// Handles one call.
    pub async fn call(&mut self, request: http::Request<Body>) -> http::Response<Body> {
        match self.0.call(request).await {
            Ok(response) => response,
            Err(never) => match never {},
        }
    }
}

/// Returns the credentials that this process presents to its peers.
fn credentials(settings: &NodeSettings, identity: &Identity) -> Result<Credentials, StartError> {
    let nonce = settings.host.random().map_err(StartError::Random)?;
    let from_secrets = || PeerSecurity::new(&settings.secrets, settings.certificates.clone());
    let security = (!settings.secrets.is_empty()).then(from_secrets);
    let NodeSettings { heartbeat, election_min, election_max, .. } = *settings;
    Ok(Credentials {
        node_id: identity.node_id(),
        incarnation: Incarnation { starts: identity.starts(), nonce },
        address: settings.local_member.peer.as_str().into(),
        secrets: settings.secrets.clone().into(),
        security: security.transpose().map_err(StartError::Secret)?,
        releases: Arc::default(),
        host: settings.host.clone(),
        timing: Timing { heartbeat, election_min, election_max },
    })
}

/// Steps down from any earlier leadership, and truncates entries that conflict with the applied
/// state.
async fn prepare_log(log: &mut LogStore, id: NodeId, applied: Option<LogId>) -> io::Result<()> {
    current_leader::step_down_after_restart(log, id).await?;
    log.truncate_conflicting(applied).await
}

fn local_node(
    settings: &NodeSettings,
    credentials: &Credentials,
    last: Option<LogId>,
    fence: &Fence,
) -> LocalNode {
    LocalNode {
        member: settings.local_member.clone(),
        peers: sorted(&settings.peers),
        join_only: settings.join_only,
        holds_level: settings.hold_feature_level,
        command: settings.command.clone(),
        credentials: credentials.clone(),
        keyring: Arc::clone(&settings.keyring),
        quota: Arc::new(DataQuota::new(credentials.node_id, settings.data_limits)),
        last,
        lost_entries: fence.watermark.is_repairing(),
    }
}

/// Makes the compiler generate openraft's code in this crate, which the `dev` profile optimizes.
/// The code of an `async fn` is otherwise generated in every crate that awaits it.
#[inline(never)]
fn assemble_boxed(
    settings: NodeSettings,
    opened: Opened,
    runtime: tokio::runtime::Handle,
    caller_runtime: tokio::runtime::Handle,
) -> BoxFuture<'static, Result<(Node, ClusterTasks), StartError>> {
    Box::pin(assemble(settings, opened, runtime, caller_runtime))
}

async fn assemble(
    settings: NodeSettings,
    opened: Opened,
    runtime: tokio::runtime::Handle,
    caller_runtime: tokio::runtime::Handle,
) -> Result<(Node, ClusterTasks), StartError> {
    let Opened {
        lock,
        identity,
        cluster,
        mut log,
        handle,
        fence,
        snapshots,
        state,
        disk,
        retention,
        rebuild,
    } = opened;
    let id = identity.node_id();
    let host = settings.host.clone();
    let credentials = credentials(&settings, &identity)?;
    // Take the applied position from the state, because an installed snapshot may be ahead of the
    // log.
    let applied = state.header().applied.map(|(term, index)| log_id(term, index));
    let restored = restore_vote(&mut log, &handle, fence.watermark.record(), applied).await;
    restored.map_err(io_error("restore the vote"))?;
    prepare_log(&mut log, id, applied).await.map_err(io_error("recover the Raft log"))?;
    let last = handle.last_log_id().max(handle.purged()).max(applied);
    let local = Arc::new(local_node(&settings, &credentials, last, &fence));
    let index = Arc::new(watch_index(&host));
    let progress = AppliedIndex::default();
    progress.advance(state.header().revision);
    let clock =
        Arc::new(ClusterClock::new(settings.wall_clock.clone(), host.clone(), state.header()));
    let applied = Arc::new(Replica {
        clock: Arc::clone(&clock),
        store: Arc::new(Store::new(state)),
        notify_queue: Arc::new(NotifyQueue::new(Arc::clone(&index))),
        pending: PendingProposals::new(id, identity.starts()),
        progress,
        snapshots,
        disk,
        retention,
        keyring: Arc::clone(&settings.keyring),
        host: host.clone(),
        checkpoints: Checkpoints::default(),
        samples: Checkpoints::default(),
        term_starts: TermStarts::default(),
        naming: Arc::new(naming::Registry::new(id, identity.starts(), clock.dates())),
    });
    if rebuild && let Err(reason) = applied.rebuild_store().await {
        tracing::warn!(%reason, "cannot replace the on-disk store");
    }
    let network = Network::new(&credentials, &cluster, &handle, &fence);
    let raft_config = Arc::new(raft_config(credentials.timing, last, &fence)?);
    let raft = Raft::new(id, raft_config, network.clone(), log, StateMachine(Arc::clone(&applied)))
        .await
        .map_err(|error| StartError::Raft(error.into()))?;
    let incarnations = Arc::clone(&network.incarnations);
    let peers = Arc::new(PeerPool::new(local, Arc::clone(&cluster), incarnations, raft.clone()));
    let alarms = Arc::default();
    let supervisor = Supervisor::new(host.clone(), Arc::clone(&alarms));
    let identity = Arc::new(IdentityStore::new(identity, cluster, host));
    let gate = PeerGate::new(&peers, &applied, &fence, &identity, settings.read_enforcement);
    let context = NodeContext {
        log: handle,
        fence,
        replica: applied,
        identity,
        gate: Arc::new(gate),
        peer_statuses: Arc::default(),
        handshakes: Arc::new(Handshakes::new(Arc::clone(&network.hello_needed))),
        leadership: Arc::new(Leadership::new(raft.clone(), Arc::clone(&peers))),
        conflict: Arc::default(),
        alarms,
        tasks: Arc::new(NodeTasks::new(supervisor, lock)),
        raft,
        peers,
    };
    let notifications = Notifications::new(index);
    let (state, cluster_tasks) =
        NodeState::new(context, network, notifications, &settings, &runtime, &caller_runtime).await;
    Ok((Node { inner: Arc::new(state) }, cluster_tasks))
}

/// Creates the watch index. Under simulation, listeners must wake in a deterministic order.
fn watch_index(host: &Host) -> WatchIndex {
    if host.is_simulated() { WatchIndex::unseeded() } else { WatchIndex::new() }
}

fn sorted(peers: &[String]) -> Vec<String> {
    let mut peers = peers.to_vec();
    peers.sort();
    peers
}

impl Node {
    fn peer_server(&self) -> PeerServer<PeerService> {
        PeerServer::from_arc(Arc::clone(&self.inner.peer_service))
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES)
    }

    fn serve_peers(
        &self,
        listener: TcpListener,
        limiter: ConnectionLimiter,
        runtime: &tokio::runtime::Handle,
    ) -> Result<(), StartError> {
        let failed = "listen for peers";
        listener.set_nonblocking(true).map_err(io_error(failed))?;
        let listener = {
            let _guard = runtime.enter();
            tokio::net::TcpListener::from_std(listener).map_err(io_error(failed))?
        };
        let service = self.peer_server();
        let tasks = Arc::clone(&self.inner.context.tasks);
        let serve = tonic::transport::Server::builder()
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            // Use keepalive pings, because a peer that loses power or its network does not close
            // its connections.
            .http2_keepalive_interval(Some(PEER_KEEP_ALIVE))
            .http2_keepalive_timeout(Some(PEER_KEEP_ALIVE))
            .serve_with_incoming(
                service,
                incoming(listener, limiter, self.inner.peer_service.authenticator()),
            );
        self.inner.context.tasks.on(runtime).essential("peer listener", async move {
            tokio::select! {
                ended = serve => if let Err(error) = ended {
                    tracing::error!(%error, "peer listener stopped");
                },
                () = tasks.stopped() => {}
            }
        });
        Ok(())
    }
}
