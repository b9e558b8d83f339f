//! State shared by all protocols: the Raft node, client limits, metrics and naming.

use std::net::IpAddr;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use prometheus_client::registry::Registry;
use quorate_core::capacity::CapacityPool;
use quorate_core::key::GroupKey;
use quorate_raft::blocking::spawn_blocking;
use quorate_raft::node::Node;
use quorate_raft::node::connection_limit::ConnectionLimiter;
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

use super::client_connections::ClientConnections;
use super::host_filter::{HostFilter, HostRejection};
use super::http_failover::HttpFailover;
use super::rate_limit::RateLimiters;
use crate::audit::{Actor, AuditLog};
use crate::auth::{self, Auth, AuthState};
use crate::domain::access::transaction::AccessTransaction;
use crate::domain::ai::registry::AiRegistry;
use crate::domain::clients::model::activity::ClientActivity;
use crate::domain::clients::model::rejected_writes::ConfigWriter;
use crate::domain::clients::model::survey::SURVEY_QUEUE;
use crate::domain::clients::usage::{ReadSource, Usage};
use crate::domain::cluster::traffic_history::TrafficSeries;
use crate::domain::config::client_read::ConfigReader;
use crate::domain::config::long_poll::ListenerCapacity;
use crate::domain::config::poll_switches::SwitchCache;
use crate::domain::config::read_tracker::ReadTracker;
use crate::domain::discovery::state::{Naming, NamingSettings};
use crate::domain::discovery::timeline::ServiceTimeline;
use crate::domain::integrations::Integrations;
use crate::domain::operation::error::OperationError;
use crate::domain::operation::propose::WRITE_QUEUE;
use crate::domain::operation::scan_cancellation::{CancelGuard, Cancellation};
use crate::domain::rollout::status::RolloutStatus;
use crate::platform::fair_queue::{FairQueue, QueueSize};
use crate::platform::memory_budget::Budget;
use crate::platform::request_tenant;
use crate::platform::tls::Tls;
use crate::platform::work_queue::{LARGE_MEMORY, WORK_QUEUE, WorkClass, WorkError};
use crate::settings::{AiSettings, BackupSettings, ProxyHeader};
use crate::telemetry::metrics::Metrics;

/// Four scans run at once, as in Nacos (`nacos.config.search.max_capacity`).
const SCANS: QueueSize = QueueSize { slots: 4, places: 10_000 };
/// Maximum time that a scan waits to start while the limit on concurrent scans is reached.
const SCAN_PERMIT_TIMEOUT: Duration = Duration::from_secs(8);

/// The reason a scan did not complete.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ScanError {
    #[error("too many concurrent list or search requests, try again later")]
    Overloaded,
    #[error("internal error while building the response")]
    Internal,
}

/// Settings of the ports that clients connect to.
#[derive(Debug, Clone)]
pub(crate) struct HttpSettings {
    /// Path prefix of the Nacos routes, without a trailing slash.
    pub(crate) context_path: String,
    /// Networks of the reverse proxies that may report a client's address.
    pub(crate) trusted_proxies: Vec<IpNet>,
    pub(crate) client_address_header: ProxyHeader,
    /// The address that the HTTP listener is bound to.
    pub(crate) listen_ip: IpAddr,
    pub(crate) hosts: Arc<HostFilter>,
    /// TLS for the client ports.
    pub(crate) tls: Option<Arc<Tls>>,
}

/// Limits and timeouts for client requests.
#[derive(Debug, Clone)]
pub(crate) struct Limits {
    /// The connection limit, shared by the HTTP, gRPC and DNS ports. Clients beyond it get an
    /// error.
    pub(crate) connection_limiter: ConnectionLimiter,
    /// The limit of `max_grpc_connections`, if it is set.
    pub(crate) grpc_connections: Option<Arc<CapacityPool>>,
    pub(crate) listeners: ListenerCapacity,
    /// Timeout for request headers, and for an idle connection between requests.
    pub(crate) header_timeout: Duration,
    /// Maximum pause while a request body is received.
    pub(crate) body_timeout: Duration,
    /// Maximum size of a request body.
    pub(crate) body_bytes: usize,
    /// Maximum total size of the request bodies in memory.
    pub(crate) bodies_in_flight_bytes: usize,
    /// Maximum requests per second for one user. `None` is unlimited.
    pub(crate) requests_per_user: Option<usize>,
    /// Maximum requests per second from one address. `None` is unlimited.
    pub(crate) requests_per_address: Option<usize>,
    /// Maximum characters of instance metadata. `None` uses the protocol's default.
    pub(crate) metadata: Option<usize>,
    /// Maximum number of distinct configs that one long poll may listen to.
    pub(crate) keys_per_poll: usize,
    /// Timeout for a write to commit, and for a read to reach the requested revision.
    pub(crate) deadline: Duration,
    /// Minimum time that a long poll waits for a change, unless a runtime switch overrides it.
    pub(crate) poll_hold_min: Duration,
    /// History retention in days.
    pub(crate) history_days: u64,
    /// Whether the v1 and v2 console routes are served.
    pub(crate) compatibility_console: bool,
    /// Whether the v1 and v2 admin routes are served.
    pub(crate) compatibility_admin: bool,
}

/// Handle to the state that all requests share.
#[derive(Clone)]
pub(crate) struct App {
    shared: Arc<AppState>,
}

/// The state behind [`App`].
pub(crate) struct AppState {
    pub(crate) node: Node,
    pub(crate) limits: Limits,
    pub(crate) http: HttpSettings,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) registry: Arc<Registry>,
    pub(super) connections: Arc<ClientConnections>,
    pub(crate) bodies: Budget,
    /// The memory budget for uploaded archives, separate so that imports cannot starve other
    /// requests.
    pub(crate) imports: Budget,
    /// The memory budget for bodies that must be read before the caller can be authenticated.
    pub(crate) unauthenticated_bodies: Budget,
    /// The memory budget for large unsent responses, separate so that slow readers cannot starve
    /// requests.
    pub(crate) responses: Budget,
    /// Per-user and per-address rate limits.
    pub(crate) rate_limiter: RateLimiters,
    pub(crate) http_failover: Arc<HttpFailover>,
    pub(crate) switches: SwitchCache,
    pub(crate) client_activity: ClientActivity,
    pub(crate) auth: Auth,
    pub(crate) audit: Arc<AuditLog>,
    pub(crate) self_ip: Box<str>,
    pub(crate) naming: Arc<Naming>,
    pub(crate) timeline: Arc<ServiceTimeline>,
    pub(crate) ai: AiRegistry,
    pub(crate) integrations: Arc<Integrations>,
    pub(crate) rollouts: Arc<RolloutStatus>,
    /// The settings of scheduled backups, if they are enabled on this node.
    pub(crate) backup: Option<BackupSettings>,
    pub(crate) ai_settings: AiSettings,
    /// The secrets that authenticate operators on other hosts.
    pub(crate) cluster_secrets: Vec<String>,
    /// Limits concurrent searches, each of which scans all configs.
    pub(crate) searches: FairQueue,
    /// Limits concurrent scans of all services. It is separate from `searches`, so that config
    /// searches cannot block the service lists that clients depend on.
    pub(crate) service_lists: FairQueue,
    /// Records which clients have read a config, while a publish of it waits for its listeners.
    pub(crate) read_tracker: ReadTracker,
    /// The readers of each config and the callers of each service.
    pub(crate) usage: Arc<Usage>,
    /// This node's traffic over the last hour, as a time series.
    pub(crate) traffic: Arc<TrafficSeries>,
    /// Writes that continue after their client disconnects.
    pub(crate) detached_writes: TaskTracker,
}

impl Deref for App {
    type Target = AppState;

    fn deref(&self) -> &AppState {
        &self.shared
    }
}

/// The inputs of [`App::new`].
pub(crate) struct AppParts {
    pub(crate) node: Node,
    pub(crate) limits: Limits,
    pub(crate) http: HttpSettings,
    pub(crate) metrics: Arc<Metrics>,
    /// The metrics registry that `/metrics` renders. The `metrics` field is already registered in
    /// it.
    pub(crate) registry: Arc<Registry>,
    pub(crate) auth: auth::AuthSettings,
    pub(crate) audit: Arc<AuditLog>,
    pub(crate) cluster_secrets: Vec<String>,
    /// This node's address, as written in the persistence trace (Nacos's `config-trace.log`).
    pub(crate) self_ip: Box<str>,
    pub(crate) naming: NamingSettings,
    pub(crate) rollouts: Arc<RolloutStatus>,
    /// The networks that requests to endpoints may connect to.
    pub(crate) outbound_networks: Vec<IpNet>,
    pub(crate) backup: Option<BackupSettings>,
    pub(crate) ai_settings: AiSettings,
}

impl App {
    /// Returns whether this node is ready to serve clients.
    pub(crate) fn is_ready(&self) -> bool {
        self.node.is_ready() && self.auth.auth_state() != AuthState::Pending
    }

    /// Fails unless this node's instance lists are complete. Call it before a response depends on them.
    pub(crate) async fn require_instance_lists(&self) -> Result<(), OperationError> {
        self.node.require_instance_lists(self.deadline()).await.map_err(OperationError::Read)
    }

    /// Remembers a failed write of a config for the diagnosis of its client.
    pub(crate) fn record_failed_write(
        &self,
        writer: ConfigWriter,
        key: &GroupKey,
        failure: &OperationError,
    ) {
        self.client_activity.rejected_writes.record(&self.node, writer, key, key, failure);
    }

    /// Checks the host name of a request against the current auth mode: see [`HostFilter::check`].
    pub(crate) fn check_host<B>(
        &self,
        listener: IpAddr,
        peer: IpAddr,
        request: &hyper::Request<B>,
    ) -> Result<(), HostRejection> {
        // A starting node may not have applied the current mode yet.
        let auth_state = || match self.auth.auth_state() {
            AuthState::Off | AuthState::Observing if !self.node.has_started() => AuthState::Pending,
            state @ (AuthState::Off
            | AuthState::Observing
            | AuthState::Pending
            | AuthState::Enforcing) => state,
        };
        self.http.hosts.check(listener, peer, request, auth_state)
    }

    /// Creates the shared state.
    pub(crate) fn new(parts: AppParts) -> Self {
        let AppParts {
            node,
            backup,
            ai_settings,
            limits,
            http,
            metrics,
            registry,
            auth,
            audit,
            cluster_secrets,
            self_ip,
            naming,
            outbound_networks,
            rollouts,
        } = parts;
        let integrations =
            Integrations::new(node.clone(), &auth, &naming.health_check_filter, outbound_networks);
        let auth = Auth::new(node.clone(), auth, Arc::clone(&audit));
        let memory = Arc::clone(&limits.listeners.memory);
        let naming = Arc::new(Naming::new(node.clone(), Arc::clone(&metrics), naming, memory));
        let bytes = limits.bodies_in_flight_bytes;
        let min = 2 * limits.body_bytes;
        let rate_limiter = RateLimiters::new(limits.requests_per_user, limits.requests_per_address);
        let switches = SwitchCache::new(limits.poll_hold_min);
        let client_activity = ClientActivity::new();

        Self {
            shared: Arc::new(AppState {
                timeline: Arc::new(ServiceTimeline::new(Arc::clone(&naming))),
                connections: ClientConnections::new(limits.connection_limiter.clone()),
                ai: AiRegistry::new(node.clone(), Arc::clone(&client_activity.rejected_writes)),
                node,
                backup,
                ai_settings,
                limits,
                http,
                metrics,
                registry,
                bodies: Budget::new("request bodies", bytes),
                imports: Budget::new("imports", (bytes / 4).max(min)),
                unauthenticated_bodies: Budget::new(
                    "request bodies with credentials",
                    (bytes / 16).max(min),
                ),
                responses: Budget::new("responses", bytes),
                rate_limiter,
                http_failover: Arc::default(),
                switches,
                client_activity,
                auth,
                audit,
                self_ip,
                naming,
                integrations: Arc::new(integrations),
                rollouts,
                cluster_secrets,
                searches: FairQueue::new("searches", SCANS),
                service_lists: FairQueue::new("service lists", SCANS),
                read_tracker: ReadTracker::new(),
                usage: Arc::default(),
                traffic: Arc::default(),
                detached_writes: TaskTracker::new(),
            }),
        }
    }

    pub(crate) fn config_reader<'a>(&'a self, source: Option<ReadSource<'a>>) -> ConfigReader<'a> {
        let node = &self.node;
        let usage = &*self.usage;
        let tracker = &self.read_tracker;
        ConfigReader { node, usage, tracker, source, connection: None }
    }

    /// Returns the connection limiter.
    pub(crate) fn connection_limiter(&self) -> &ConnectionLimiter {
        &self.limits.connection_limiter
    }

    /// Returns the resources that have an alarm. Imports have none, because one may fill its budget.
    pub(crate) fn capacity_pools(&self) -> Vec<Arc<CapacityPool>> {
        let Limits { listeners, grpc_connections, .. } = &self.limits;
        let budgets =
            [&self.bodies, &self.unauthenticated_bodies, &self.responses, &self.ai.pending];
        [&self.connections.pool, &listeners.memory]
            .into_iter()
            .chain(grpc_connections)
            .chain(&listeners.polls)
            .chain(budgets.map(Budget::pool))
            .chain([&self.searches, &self.service_lists, &*WRITE_QUEUE].map(FairQueue::pool))
            .chain([SURVEY_QUEUE.pool()])
            .chain(WORK_QUEUE.pools())
            .cloned()
            .collect()
    }

    /// Returns the context for an access control change by `actor`.
    pub(crate) fn access_transaction<'a>(&'a self, actor: &'a Actor) -> AccessTransaction<'a> {
        AccessTransaction { node: &self.node, access: &self.auth, actor, deadline: self.deadline() }
    }

    /// Runs a long scan on a blocking thread once it has a slot of `queue`. The scan is canceled when
    /// the returned future is dropped.
    pub(crate) async fn scan_blocking<T: Send + 'static>(
        &self,
        queue: &FairQueue,
        scan: impl FnOnce(&Self, &Cancellation) -> T + Send + 'static,
    ) -> Result<T, ScanError> {
        let job = QueueSize { slots: 1, places: 1 };
        let deadline = Instant::now() + SCAN_PERMIT_TIMEOUT;
        let permit = queue.enter(request_tenant::current, job, deadline).await;
        let permit = permit.ok_or(ScanError::Overloaded)?;
        // Dropping this guard with the request cancels the scan.
        let cancel_guard = CancelGuard::default();
        let app = self.clone();
        let cancellation = cancel_guard.cancellation();
        let scanned = spawn_blocking(request_tenant::in_thread(move || {
            let _turn = permit;
            scan(&app, &cancellation)
        }));
        scanned.await.map_err(|_| ScanError::Internal)
    }

    /// Like [`Self::scan_blocking`], for a query that parses stored documents in the work queue.
    pub(crate) async fn scan_documents<T: Send + 'static>(
        &self,
        scan: impl FnOnce(&Self, &Cancellation) -> T + Send + 'static,
    ) -> Result<T, ScanError> {
        let cancel_guard = CancelGuard::default();
        let app = self.clone();
        let cancellation = cancel_guard.cancellation();
        let job =
            WORK_QUEUE.run(WorkClass::Query, 0, LARGE_MEMORY, move || scan(&app, &cancellation));
        job.await.map_err(|error| match error {
            WorkError::Overloaded => ScanError::Overloaded,
            WorkError::Interrupted => ScanError::Internal,
        })
    }

    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.limits.deadline
    }
}
