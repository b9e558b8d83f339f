//! Node startup: opens and reconciles the data directory, and then starts Raft.

mod open;

use std::io;
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use quorate_core::kind::cell::ACCESS_LEVEL;
use quorate_core::naming;
use quorate_core::poll::PollService;
use quorate_core::store::Store;
use quorate_core::subscribe::{AllWaiters, Subscribers};
use quorate_core::time::Revision;
use quorate_core::watch::{AnnounceQueue, WatchIndex};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::body::Body;
use tonic::codegen::{Service as _, http};

pub use self::open::StartError;
pub(crate) use self::open::lock;
use self::open::{Opened, io_error, open};
use crate::ask::Answers;
use crate::clock::Clock;
use crate::config::NodeConfig;
use crate::followed::Followed;
use crate::forward::Forwarder;
use crate::host::Host;
use crate::identity::Identity;
use crate::inner::Inner;
use crate::instances::Instances;
use crate::leader;
use crate::log::LogStore;
use crate::machine::{Checkpoints, Machine, Raft, Replica};
use crate::maintain::Maintenance;
use crate::membership::{Decision, Hearing, Introductions, Myself, Tending};
use crate::met::Run;
use crate::metrics::NodeMetrics;
use crate::node::Node;
use crate::offer;
use crate::peer::listen::incoming;
use crate::peer::secure::Secure;
use crate::peer::service::PeerService;
use crate::peer::snapshot::receiver::Receiver;
use crate::peer::wire::peer_server::PeerServer;
use crate::peer::{
    CONNECTION_WINDOW_BYTES, Credentials, MAX_MESSAGE_BYTES, Network, STREAM_WINDOW_BYTES,
};
use crate::peers::Peers;
use crate::pending::OpenProposals;
use crate::problem::Problems;
use crate::progress::Progress;
use crate::read_index::ReadIndex;
use crate::room::Room;
use crate::timing::Timing;
use crate::types::{LogId, NodeId, log_id};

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
    /// connections take their permits from `room`.
    ///
    /// # Errors
    /// [`StartError`] describes the cause and the remedy.
    pub async fn start(
        config: NodeConfig,
        peer_listener: TcpListener,
        room: Room,
        registry: &mut Registry,
    ) -> Result<Self, StartError> {
        let open_config = config.clone();
        let opened = tokio::task::spawn_blocking(move || open(&open_config))
            .await
            .map_err(|error| io_error("open the data directory")(io::Error::other(error)))??;
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("raft")
            .enable_all()
            .build()
            .map_err(io_error("start the Raft runtime"))?;
        let handle = runtime.handle().clone();
        let here = tokio::runtime::Handle::current();
        let build = assemble(config, opened, handle.clone(), here);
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
        inner.serve_peers(peer_listener, room, &handle)?;
        inner.spawn_tasks(&handle);
        Ok(Self { inner })
    }

    /// Starts a node under simulation ([`NodeConfig::host`]): on the caller's runtime, without a
    /// listener. Peers' calls come through [`Node::peer_calls`].
    ///
    /// # Errors
    /// Fails like [`Node::start`].
    pub async fn start_simulated(config: NodeConfig) -> Result<Self, StartError> {
        let opened = open(&config)?;
        let here = tokio::runtime::Handle::current();
        let inner = assemble(config, opened, here.clone(), here.clone()).await?;
        inner.spawn_tasks(&here);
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
fn credentials(config: &NodeConfig, identity: &Identity) -> Result<Credentials, StartError> {
    let nonce = config.host.random().map_err(StartError::Random)?;
    let is_old = identity.made_at() < ACCESS_LEVEL;
    let of_secrets = || Secure::new(&config.secrets, config.certificates.clone(), is_old);
    let secure = (!config.secrets.is_empty()).then(of_secrets);
    let NodeConfig { heartbeat, election_min, election_max, .. } = *config;
    Ok(Credentials {
        node_id: identity.node_id(),
        run: Run { starts: identity.starts(), nonce },
        address: config.me.peer.as_str().into(),
        secrets: config.secrets.clone().into(),
        secure: secure.transpose().map_err(StartError::Secret)?,
        host: config.host.clone(),
        timing: Timing { heartbeat, election_min, election_max },
    })
}

/// Steps down from any earlier leadership, and truncates entries that conflict with the applied
/// state.
async fn settle(log: &mut LogStore, id: NodeId, applied: Option<LogId>) -> io::Result<()> {
    leader::resign(log, id).await?;
    log.cut_contradicted(applied).await
}

async fn assemble(
    config: NodeConfig,
    opened: Opened,
    runtime: tokio::runtime::Handle,
    here: tokio::runtime::Handle,
) -> Result<Arc<Inner>, StartError> {
    let Opened { lock, identity, cluster, mut log, handle, snapshots, state, disk, rebuild } =
        opened;
    let id = identity.node_id();
    let host = config.host.clone();
    let credentials = credentials(&config, &identity)?;
    // An installed snapshot may be ahead of the log.
    let applied = state.header().applied.map(|(term, index)| log_id(term, index));
    settle(&mut log, id, applied).await.map_err(io_error("recover the Raft log"))?;
    let myself = Arc::new(Myself {
        me: config.me.clone(),
        peers: sorted(&config.peers),
        join_only: config.join_only,
        command: config.command.clone(),
        credentials: credentials.clone(),
        last: handle.last_log_id().max(handle.purged()).max(applied),
    });
    let index = Arc::new(watch_index(&host));
    let progress = Progress::default();
    progress.advance(state.header().revision);
    let clock = Arc::new(Clock::new(config.now_ms.clone(), state.header()));
    let applied = Arc::new(Replica {
        clock: Arc::clone(&clock),
        store: Arc::new(Store::new(state)),
        announce: Arc::new(AnnounceQueue::new(Arc::clone(&index))),
        pending: OpenProposals::new(id, identity.starts()),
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
    credentials.secure.iter().for_each(|secure| secure.started(&applied.store));
    let network = Network::new(&credentials, &cluster);
    let raft_config = Arc::new(raft_config(credentials.timing)?);
    let raft = Raft::new(id, raft_config, network.clone(), log, Machine(Arc::clone(&applied)))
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
    let peers =
        Arc::new(Peers::new(Arc::clone(&myself), cluster, Arc::clone(&network.met), raft.clone()));
    let leader = watch::Sender::new(None);
    let followed = Followed::new(Arc::clone(&peers), tasks.clone(), stop.clone());
    let read_index = ReadIndex::new(Arc::clone(&peers), raft.clone(), followed, leader.subscribe());
    let kept = (config.data_dir.clone(), config.held_back_percent);
    let instances = Instances::new(Arc::clone(&peers), &applied, (&tasks, &stop), kept);
    let revision = applied.store.look(|state| state.header().revision);
    let inner = Arc::new(Inner {
        id,
        myself,
        peers,
        identity: tokio::sync::Mutex::new(identity),
        offers: offer::start(&host, &tasks, &runtime, raft.clone(), stop.clone()),
        raft,
        log: handle,
        underway: network.underway,
        receiver: Arc::new(Receiver::new(&applied.snapshots)),
        applied,
        polls: PollService::new(Arc::clone(&index), config.capacity, Instant::now()),
        subscribers: Subscribers::default(),
        index,
        leader,
        called: Arc::default(),
        spaces: network.spaces,
        control: network.control,
        forwarder,
        read_index,
        answers: Answers::default(),
        instances: Arc::new(instances),
        hearing: Hearing::default(),
        problems: Problems::default(),
        decision: Decision::default(),
        started: Instant::now(),
        was_ready: AtomicBool::new(false),
        missing: AtomicU64::new(if revision == Revision::default() { u64::MAX } else { 0 }),
        introductions: Introductions::new(network.introduce),
        changing: tokio::sync::Mutex::new(()),
        snapshotting: tokio::sync::Mutex::new(()),
        tasks,
        stop,
        backups: config.data_dir.join("backup"),
        runtime: Mutex::new(None),
        _lock: lock,
    });
    inner.await_peers().await;
    inner.maintain_on(&runtime, &config);
    inner.announce_on(&here);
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

impl Inner {
    /// Starts an election immediately if this node is the only voter.
    async fn stand_if_alone(self: Arc<Self>) {
        let mut voters = self.peers.members().into_iter().filter(|(_, _, votes)| *votes);
        let is_alone =
            voters.next().is_some_and(|(id, _, _)| id == self.id) && voters.next().is_none();
        if is_alone && self.raft.trigger().elect(false).await.is_err() {
            tracing::warn!("Raft stopped before it could start an election");
        }
    }

    fn maintain_on(self: &Arc<Self>, runtime: &tokio::runtime::Handle, config: &NodeConfig) {
        self.spawn_on(runtime, Maintenance::new(Arc::clone(self), config).run());
        let (auto_replace, replace_after) = (config.auto_replace, config.auto_replace_after);
        self.spawn_on(runtime, Arc::clone(self).tend(Tending { auto_replace, replace_after }));
        self.spawn_on(runtime, Arc::clone(self).trim(config.history));
        self.spawn_on(runtime, Arc::clone(self).verify_snapshot());
        let folders = ["", "snapshot", "backup", "sled"].map(|name| config.data_dir.join(name));
        self.spawn_on(runtime, Arc::clone(self).clear(folders.into()));
    }

    /// Runs change notifications, long-poll deadlines and instance sync on the runtime of the API
    /// handlers, whose tasks they wake.
    fn announce_on(self: &Arc<Self>, runtime: &tokio::runtime::Handle) {
        let inner = Arc::clone(self);
        let announce = async move {
            let store = Arc::clone(&inner.applied.store);
            let lookup = move |key: &_| store.standing(key);
            let waiters = AllWaiters { polls: &inner.polls, subscribers: &inner.subscribers };
            inner.applied.announce.run(lookup, &waiters).await;
        };
        self.spawn_on(runtime, announce);
        let polls = Arc::clone(&self.polls);
        self.spawn_on(runtime, async move { polls.run_deadlines().await });
        let (inner, instances) = (Arc::clone(self), &self.instances);
        let is_ready = move || inner.is_ready();
        self.spawn_on(runtime, Arc::clone(instances).keep(runtime.clone(), is_ready));
        self.spawn_on(runtime, Arc::clone(instances).note());
    }

    fn spawn_on(
        &self,
        runtime: &tokio::runtime::Handle,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        self.host().spawn(&self.tasks, runtime, task);
    }

    fn spawn_tasks(self: &Arc<Self>, runtime: &tokio::runtime::Handle) {
        let follow = leader::follow(
            self.raft.clone(),
            self.id,
            self.leader.clone(),
            Arc::clone(&self.called),
            Arc::clone(&self.peers.met),
            self.stop.clone(),
        );
        self.spawn_on(runtime, follow);
        self.spawn_on(runtime, Arc::clone(self).send_heartbeats());
        self.spawn_on(runtime, Arc::clone(self).measure_round_trips());
        self.spawn_on(runtime, Arc::clone(self).stand_if_alone());
        self.spawn_on(runtime, Arc::clone(self).leave_leading_to_the_fit());
        self.spawn_on(runtime, Arc::clone(self).found_or_wait());
        self.spawn_on(runtime, Arc::clone(self).probe_members());
        self.spawn_on(runtime, Arc::clone(self).watch_members());
    }

    fn peer_server(self: &Arc<Self>) -> PeerServer<PeerService> {
        PeerServer::new(PeerService(Arc::clone(self)))
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES)
    }

    fn serve_peers(
        self: &Arc<Self>,
        listener: TcpListener,
        room: Room,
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
            .serve_with_incoming(incoming(listener, room, Arc::clone(self)));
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
