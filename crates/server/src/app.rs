//! State shared by all protocols: the Raft node, client limits, metrics and naming.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use prometheus_client::registry::Registry;
use quorate_raft::node::Node;
use quorate_raft::room::Room;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};
use tokio_util::task::TaskTracker;

use crate::access::{self, Access, Stance};
use crate::audit::{Actor, Audit};
use crate::budget::Budget;
use crate::config::ProxyHeader;
use crate::metrics::Metrics;
use crate::naming::{Naming, NamingSettings};
use crate::operations::access::Edit;
use crate::operations::fetched::Fetched;
use crate::operations::waited::{IsWaited, Waited};
use crate::rate::Rates;
use crate::switches::SwitchCache;
use crate::tls::Tls;

/// Maximum number of concurrent searches, as in Nacos (`nacos.config.search.max_capacity`).
const SEARCHES: usize = 4;
/// Maximum time that a scan waits for a permit.
const TURN_WAIT: Duration = Duration::from_secs(8);

/// The reason a scan did not complete.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NoWalk {
    #[error("too many concurrent list or search requests, try again later")]
    Crowded,
    #[error("internal error while building the response")]
    Broken,
}

/// Settings of the client-facing listeners.
#[derive(Debug, Clone)]
pub(crate) struct Edge {
    /// Path prefix of the Nacos routes, without a trailing slash.
    pub(crate) context_path: String,
    /// Networks of the reverse proxies that may report a client's address.
    pub(crate) trusted_proxies: Vec<IpNet>,
    pub(crate) client_address_header: ProxyHeader,
    /// TLS for the client ports.
    pub(crate) tls: Option<Arc<Tls>>,
}

/// Limits and timeouts for client requests.
#[derive(Debug, Clone)]
pub(crate) struct Limits {
    /// The connection limit, shared by all listeners. Clients beyond it get an error.
    pub(crate) room: Room,
    /// Timeout for request headers, and for an idle connection between requests.
    pub(crate) header_patience: Duration,
    /// Maximum pause while a request body is received.
    pub(crate) body_patience: Duration,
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
    /// Maximum number of distinct keys in one poll.
    pub(crate) keys_per_poll: usize,
    /// Timeout for a write to commit, and for a read to reach the requested revision.
    pub(crate) deadline: Duration,
    /// Minimum time that a long poll is held, unless a switch overrides it.
    pub(crate) poll_hold_min: Duration,
    /// History retention in days.
    pub(crate) history_days: u64,
    /// Whether the v1 and v2 console routes are served.
    pub(crate) old_console: bool,
    /// Whether the v1 and v2 admin routes are served.
    pub(crate) old_admin: bool,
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
    pub(crate) edge: Edge,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) registry: Arc<Registry>,
    pub(crate) bodies: Budget,
    /// Memory for uploaded archives, separate so that imports cannot starve other requests.
    pub(crate) imports: Budget,
    /// Memory for bodies that must be read before the caller can be authenticated.
    pub(crate) strangers: Budget,
    /// Memory for large unsent responses, separate so that slow readers cannot starve requests.
    pub(crate) answers: Budget,
    /// Per-user and per-address rate limits.
    pub(crate) rates: Rates,
    pub(crate) switches: SwitchCache,
    pub(crate) access: Access,
    pub(crate) audit: Arc<Audit>,
    pub(crate) self_ip: Box<str>,
    pub(crate) naming: Arc<Naming>,
    /// The secrets that authenticate operators on other hosts.
    pub(crate) cluster_secrets: Vec<String>,
    /// Limits concurrent searches, each of which scans all configs.
    pub(crate) searches: Arc<Semaphore>,
    /// Limits concurrent scans of all services. Clients depend on these, so searches must not block
    /// them.
    pub(crate) service_lists: Arc<Semaphore>,
    /// Tracks reads of the configs whose publishers are waiting for listeners.
    pub(crate) fetched: Fetched,
    /// Writes that continue after their client disconnects.
    pub(crate) changing: TaskTracker,
}

impl Deref for App {
    type Target = AppState;

    fn deref(&self) -> &AppState {
        &self.shared
    }
}

impl App {
    /// Returns whether this node is ready to serve clients.
    pub(crate) fn is_ready(&self) -> bool {
        self.node.is_ready() && self.access.stance() != Stance::Starting
    }

    /// Creates the shared state. `registry` backs `/metrics` and already contains [`Metrics`].
    /// `self_ip` identifies this node in the persistence trace.
    pub(crate) fn new(
        node: Node,
        (limits, edge): (Limits, Edge),
        metrics: Arc<Metrics>,
        registry: Arc<Registry>,
        (access, audit, cluster_secrets): (access::AccessSettings, Arc<Audit>, Vec<String>),
        (self_ip, naming): (&str, NamingSettings),
    ) -> Self {
        let access = Access::new(node.clone(), access, Arc::clone(&audit));
        let naming = Arc::new(Naming::new(node.clone(), Arc::clone(&metrics), naming));
        let (bodies, answers) = (
            Budget::new(limits.bodies_in_flight_bytes),
            Budget::new(limits.bodies_in_flight_bytes),
        );
        let imports = Budget::new((limits.bodies_in_flight_bytes / 4).max(2 * limits.body_bytes));
        let strangers =
            Budget::new((limits.bodies_in_flight_bytes / 16).max(2 * limits.body_bytes));
        let rates = Rates::new(limits.requests_per_user, limits.requests_per_address);
        let switches = SwitchCache::new(limits.poll_hold_min);
        let self_ip = self_ip.into();
        Self {
            shared: Arc::new(AppState {
                node,
                limits,
                edge,
                metrics,
                registry,
                bodies,
                imports,
                strangers,
                answers,
                rates,
                switches,
                access,
                audit,
                self_ip,
                naming,
                cluster_secrets,
                searches: Arc::new(Semaphore::new(SEARCHES)),
                service_lists: Arc::new(Semaphore::new(SEARCHES)),
                fetched: Fetched::new(),
                changing: TaskTracker::new(),
            }),
        }
    }

    /// Returns the connection limiter.
    pub(crate) fn room(&self) -> &Room {
        &self.limits.room
    }

    /// Returns whether access control is enforced and 90% of the client connections are in use. If
    /// so, connections without an authorized request are closed first.
    pub(crate) fn is_crowded(&self) -> bool {
        let (open, room) = (self.metrics.open_connections(), self.room().for_clients());
        open >= room - room / 10 && self.access.stance() == Stance::Enforcing
    }

    /// Returns the context for an access control change by `actor`.
    pub(crate) fn edit<'a>(&'a self, actor: &'a Actor) -> Edit<'a> {
        Edit { node: &self.node, access: &self.access, actor, deadline: self.deadline() }
    }

    /// Runs a long scan on a blocking thread once `turns` has a permit. The connection limit bounds
    /// the number of waiters. The scan is canceled when the returned future is dropped.
    pub(crate) async fn walk<T: Send + 'static>(
        &self,
        turns: &Arc<Semaphore>,
        look: impl FnOnce(&Self, &IsWaited) -> T + Send + 'static,
    ) -> Result<T, NoWalk> {
        let turn = timeout(TURN_WAIT, Arc::clone(turns).acquire_owned()).await;
        let turn = turn.ok().and_then(Result::ok).ok_or(NoWalk::Crowded)?;
        // Dropping this guard with the request cancels the scan.
        let waited = Waited::default();
        let (app, is_waited) = (self.clone(), waited.watch());
        let walked = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            look(&app, &is_waited)
        });
        walked.await.map_err(|_| NoWalk::Broken)
    }

    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.limits.deadline
    }
}
