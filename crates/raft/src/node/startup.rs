//! Node startup: opens and reconciles the data directory, and then starts Raft.

use std::io;
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use quorate_core::long_poll::PollService;
use quorate_core::model::kv::AUTH_LEVEL;
use quorate_core::naming;
use quorate_core::store::Store;
use quorate_core::subscribe::{AllWaiters, Subscribers};
use quorate_core::time::Revision;
use quorate_core::watch::{NotifyQueue, WatchIndex};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::body::Body;
use tonic::codegen::{Service as _, http};

use super::Node;
use super::alarms::Alarms;
use super::clock::ClusterClock;
use super::compaction::Maintenance;
use super::connection_limit::ConnectionLimiter;
use super::identity::Identity;
pub use super::recovery::StartError;
use super::recovery::{Opened, io_error, open};
use super::settings::NodeSettings;
use super::state::NodeState;
use super::state_machine::{Checkpoints, Raft, Replica, StateMachine};
use super::timing::Timing;
use crate::ephemeral::sync::InstanceSync;
use crate::host::Host;
use crate::log::LogStore;
use crate::membership::incarnations::Incarnation;
use crate::membership::{
    ConflictState, Handshakes, LocalNode, PeerStatuses, ReconcileSettings, leader,
};
use crate::metrics::NodeMetrics;
use crate::peer::listen::incoming;
use crate::peer::pool::PeerPool;
use crate::peer::query::QueryHandlerSlot;
use crate::peer::service::PeerService;
use crate::peer::snapshot::receiver::SnapshotReceiver;
use crate::peer::tls::PeerSecurity;
use crate::peer::wire::peer_server::PeerServer;
use crate::peer::{
    CONNECTION_WINDOW_BYTES, Credentials, MAX_MESSAGE_BYTES, Network, STREAM_WINDOW_BYTES,
};
use crate::read::applied_index::AppliedIndex;
use crate::read::leader_check::LeaderCheck;
use crate::read::read_index::ReadIndex;
use crate::types::{LogId, NodeId, log_id};
use crate::write::batch;
use crate::write::forward::Forwarder;
use crate::write::pending::PendingProposals;

/// Idle time before a peer connection is pinged, and time to wait for the response before closing
/// it.
const PEER_KEEP_ALIVE: Duration = Duration::from_secs(10);

fn raft_config(timing: Timing) -> Result<openraft::Config, StartError> {
    let millis =
        |time: Duration| u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
    openraft::Config {
        cluster_name: "quorate".to_owned(),
        heartbeat_interval: millis(timing.heartbeat_timeout()),
        election_timeout_min: millis(timing.election_min),
        election_timeout_max: millis(timing.lease()),
        enable_pre_vote: Some(true),
        install_snapshot_timeout: 60_000,
        max_payload_entries: 1024,
        replication_lag_threshold: u64::MAX,
        snapshot_policy: openraft::SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        purge_batch_size: 1024,
        ..openraft::Config::default()
    }
    .validate()
    .map_err(|error| StartError::Raft(error.to_string()))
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
        let opened = tokio::task::spawn_blocking(move || open(&open_settings))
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
        let build = assemble(settings, opened, handle.clone(), caller_runtime);
        let built = handle.spawn(build).await;
        let built = built.map_err(|error| io_error("start Raft")(io::Error::other(error)));
        let inner = match built.flatten() {
            Ok(inner) => inner,
            Err(error) => {
                runtime.shutdown_background();
                return Err(error);
            }
        };
        *inner.runtime.lock() = Some(runtime);
        NodeMetrics::register(&inner, registry);
        inner.serve_peers(peer_listener, limiter, &handle)?;
        inner.spawn_tasks(&handle);
        Ok(Self { inner })
    }

    /// Starts a node under simulation ([`NodeSettings::host`]): on the caller's runtime, without a
    /// listener. Peers' calls come through [`Node::peer_calls`].
    ///
    /// # Errors
    /// Fails like [`Node::start`].
    pub async fn start_simulated(settings: NodeSettings) -> Result<Self, StartError> {
        let opened = open(&settings)?;
        let caller_runtime = tokio::runtime::Handle::current();
        let inner =
            assemble(settings, opened, caller_runtime.clone(), caller_runtime.clone()).await?;
        inner.spawn_tasks(&caller_runtime);
        Ok(Self { inner })
    }

    /// Returns a service that handles peer calls without a listener.
    #[must_use]
    pub fn peer_calls(&self) -> PeerCalls {
        PeerCalls(self.inner.peer_server())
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
    let predates_tls = identity.created_at_level() < AUTH_LEVEL;
    let from_secrets =
        || PeerSecurity::new(&settings.secrets, settings.certificates.clone(), predates_tls);
    let security = (!settings.secrets.is_empty()).then(from_secrets);
    let NodeSettings { heartbeat, election_min, election_max, .. } = *settings;
    Ok(Credentials {
        node_id: identity.node_id(),
        incarnation: Incarnation { starts: identity.starts(), nonce },
        address: settings.local_member.peer.as_str().into(),
        secrets: settings.secrets.clone().into(),
        security: security.transpose().map_err(StartError::Secret)?,
        host: settings.host.clone(),
        timing: Timing { heartbeat, election_min, election_max },
    })
}

/// Steps down from any earlier leadership, and truncates entries that conflict with the applied
/// state.
async fn prepare_log(log: &mut LogStore, id: NodeId, applied: Option<LogId>) -> io::Result<()> {
    leader::step_down_after_restart(log, id).await?;
    log.truncate_conflicting(applied).await
}

fn local_node(
    settings: &NodeSettings,
    credentials: &Credentials,
    last: Option<LogId>,
) -> LocalNode {
    LocalNode {
        member: settings.local_member.clone(),
        peers: sorted(&settings.peers),
        join_only: settings.join_only,
        command: settings.command.clone(),
        credentials: credentials.clone(),
        last,
    }
}

async fn assemble(
    settings: NodeSettings,
    opened: Opened,
    runtime: tokio::runtime::Handle,
    caller_runtime: tokio::runtime::Handle,
) -> Result<Arc<NodeState>, StartError> {
    let Opened { lock, identity, cluster, mut log, handle, snapshots, state, disk, rebuild } =
        opened;
    let id = identity.node_id();
    let host = settings.host.clone();
    let credentials = credentials(&settings, &identity)?;
    // An installed snapshot may be ahead of the log.
    let applied = state.header().applied.map(|(term, index)| log_id(term, index));
    prepare_log(&mut log, id, applied).await.map_err(io_error("recover the Raft log"))?;
    let last = handle.last_log_id().max(handle.purged()).max(applied);
    let local = Arc::new(local_node(&settings, &credentials, last));
    let index = Arc::new(watch_index(&host));
    let progress = AppliedIndex::default();
    progress.advance(state.header().revision);
    let clock = Arc::new(ClusterClock::new(settings.wall_clock.clone(), state.header()));
    let applied = Arc::new(Replica {
        clock: Arc::clone(&clock),
        store: Arc::new(Store::new(state)),
        notify_queue: Arc::new(NotifyQueue::new(Arc::clone(&index))),
        pending: PendingProposals::new(id, identity.starts()),
        progress,
        snapshots,
        disk,
        host: host.clone(),
        checkpoints: Checkpoints::default(),
        naming: Arc::new(naming::Registry::new(id, identity.starts(), clock.dates())),
    });
    if rebuild {
        applied.disk.rebuild(&applied.store).await;
    }
    credentials.security.iter().for_each(|security| security.set_store(&applied.store));
    let network = Network::new(&credentials, &cluster);
    let raft_config = Arc::new(raft_config(credentials.timing)?);
    let raft = Raft::new(id, raft_config, network.clone(), log, StateMachine(Arc::clone(&applied)))
        .await
        .map_err(|error| StartError::Raft(error.to_string()))?;
    let (tasks, stop) = (TaskTracker::new(), CancellationToken::new());
    let forwarder = Forwarder::new(
        Arc::clone(&applied),
        credentials,
        Arc::clone(&cluster),
        runtime.clone(),
        tasks.clone(),
        stop.clone(),
    );
    let peers = Arc::new(PeerPool::new(
        Arc::clone(&local),
        cluster,
        Arc::clone(&network.incarnations),
        raft.clone(),
    ));
    let leader = watch::Sender::new(None);
    let leader_check = LeaderCheck::new(Arc::clone(&peers), tasks.clone(), stop.clone());
    let read_index =
        ReadIndex::new(Arc::clone(&peers), raft.clone(), leader_check, leader.subscribe());
    let sync_settings = (settings.data_dir.clone(), settings.orphan_protect_percent);
    let instances = InstanceSync::new(Arc::clone(&peers), &applied, (&tasks, &stop), sync_settings);
    let revision = applied.store.with_state(|state| state.header().revision);
    let inner = Arc::new(NodeState {
        id,
        local,
        peers,
        identity: tokio::sync::Mutex::new(identity),
        proposal_queue: batch::start(&host, &tasks, &runtime, raft.clone(), stop.clone()),
        raft,
        log: handle,
        snapshot_transfers: network.snapshot_transfers,
        snapshot_receiver: Arc::new(SnapshotReceiver::new(&applied.snapshots)),
        replica: applied,
        polls: PollService::new(Arc::clone(&index), settings.poll_limits, Instant::now()),
        subscribers: Subscribers::default(),
        index,
        leader,
        leader_contact: Arc::default(),
        peer_space: network.peer_space,
        control: network.control,
        forwarder,
        read_index,
        query_handler: QueryHandlerSlot::default(),
        instances: Arc::new(instances),
        peer_statuses: PeerStatuses::default(),
        alarms: Alarms::default(),
        conflict: ConflictState::default(),
        started: Instant::now(),
        was_ready: AtomicBool::new(false),
        entries_needed: AtomicU64::new(if revision == Revision::default() { u64::MAX } else { 0 }),
        handshakes: Handshakes::new(network.hello_needed),
        membership_lock: tokio::sync::Mutex::new(()),
        snapshot_lock: tokio::sync::Mutex::new(()),
        tasks,
        stop,
        backups: settings.data_dir.join("backup"),
        runtime: Mutex::new(None),
        _lock: lock,
    });
    inner.await_peers().await;
    inner.spawn_maintenance(&runtime, &settings);
    inner.spawn_notifications(&caller_runtime);
    Ok(inner)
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

impl NodeState {
    /// Starts an election immediately if this node is the only voter.
    async fn elect_if_only_voter(self: Arc<Self>) {
        let mut voters = self.peers.members().into_iter().filter(|(_, _, is_voter)| *is_voter);
        let is_alone =
            voters.next().is_some_and(|(id, _, _)| id == self.id) && voters.next().is_none();
        if is_alone && self.raft.trigger().elect(false).await.is_err() {
            tracing::warn!("Raft stopped before it could start an election");
        }
    }

    fn spawn_maintenance(
        self: &Arc<Self>,
        runtime: &tokio::runtime::Handle,
        settings: &NodeSettings,
    ) {
        self.spawn_on(runtime, Maintenance::new(Arc::clone(self), settings).run());
        let (auto_replace, replace_after) = (settings.auto_replace, settings.auto_replace_after);
        self.spawn_on(
            runtime,
            Arc::clone(self)
                .reconcile_membership(ReconcileSettings { auto_replace, replace_after }),
        );
        self.spawn_on(runtime, Arc::clone(self).trim(settings.history));
        self.spawn_on(runtime, Arc::clone(self).verify_snapshot());
        let dirs = ["", "snapshot", "backup", "sled"].map(|name| settings.data_dir.join(name));
        self.spawn_on(runtime, Arc::clone(self).delete_discarded_files(dirs.into()));
    }

    /// Runs change notifications, long-poll deadlines and instance sync on the runtime of the API
    /// handlers, whose tasks they wake.
    fn spawn_notifications(self: &Arc<Self>, runtime: &tokio::runtime::Handle) {
        let inner = Arc::clone(self);
        let dispatch = async move {
            let store = Arc::clone(&inner.replica.store);
            let lookup = move |key: &_| store.published_versions(key);
            let waiters = AllWaiters { polls: &inner.polls, subscribers: &inner.subscribers };
            inner.replica.notify_queue.run(lookup, &waiters).await;
        };
        self.spawn_on(runtime, dispatch);
        let polls = Arc::clone(&self.polls);
        self.spawn_on(runtime, async move { polls.run_deadlines().await });
        let (inner, instances) = (Arc::clone(self), &self.instances);
        let is_ready = move || inner.is_ready();
        self.spawn_on(runtime, Arc::clone(instances).run(runtime.clone(), is_ready));
        self.spawn_on(runtime, Arc::clone(instances).save_periodically());
    }

    fn spawn_on(
        &self,
        runtime: &tokio::runtime::Handle,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        self.host().spawn(&self.tasks, runtime, task);
    }

    fn spawn_tasks(self: &Arc<Self>, runtime: &tokio::runtime::Handle) {
        let follow = leader::track_leader(
            self.raft.clone(),
            self.id,
            self.leader.clone(),
            Arc::clone(&self.leader_contact),
            Arc::clone(&self.peers.incarnations),
            self.stop.clone(),
        );
        self.spawn_on(runtime, follow);
        self.spawn_on(runtime, Arc::clone(self).send_heartbeats());
        self.spawn_on(runtime, Arc::clone(self).measure_round_trips());
        self.spawn_on(runtime, Arc::clone(self).elect_if_only_voter());
        self.spawn_on(runtime, Arc::clone(self).enforce_leader_eligibility());
        self.spawn_on(runtime, Arc::clone(self).bootstrap_or_join());
        self.spawn_on(runtime, Arc::clone(self).probe_members());
        self.spawn_on(runtime, Arc::clone(self).monitor_members());
    }

    fn peer_server(self: &Arc<Self>) -> PeerServer<PeerService> {
        PeerServer::new(PeerService(Arc::clone(self)))
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES)
    }

    fn serve_peers(
        self: &Arc<Self>,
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
        let stop = self.stop.clone();
        let serve = tonic::transport::Server::builder()
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            // A peer that loses power or its network does not close its connections.
            .http2_keepalive_interval(Some(PEER_KEEP_ALIVE))
            .http2_keepalive_timeout(Some(PEER_KEEP_ALIVE))
            .add_service(service)
            .serve_with_incoming(incoming(listener, limiter, Arc::clone(self)));
        self.tasks.spawn_on(
            async move {
                tokio::select! {
                    ended = serve => if let Err(error) = ended {
                        tracing::error!(%error, "peer listener stopped");
                    },
                    () = stop.cancelled() => {}
                }
            },
            runtime,
        );
        Ok(())
    }
}
