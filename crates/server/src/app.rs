//! What all front-ends share: the node, what clients may take, figures, and this node's part of naming.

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

/// Searches at one time, as the reference has (`nacos.config.search.max_capacity`).
const SEARCHES: usize = 4;
/// How long one who walks over everything waits for others who do.
const TURN_WAIT: Duration = Duration::from_secs(8);

/// Why somebody did not walk over everything.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NoWalk {
    #[error("too many concurrent list or search requests, try again later")]
    Crowded,
    #[error("internal error while building the response")]
    Broken,
}

/// How requests reach this node.
#[derive(Debug, Clone)]
pub(crate) struct Edge {
    /// Below which path the routes of Nacos are, without a slash at its end.
    pub(crate) context_path: String,
    /// Networks of the reverse proxies that may report a client's address.
    pub(crate) trusted_proxies: Vec<IpNet>,
    pub(crate) client_address_header: ProxyHeader,
    /// For the ports of clients.
    pub(crate) tls: Option<Arc<Tls>>,
}

/// What clients may take, in plain numbers.
#[derive(Debug, Clone)]
pub(crate) struct Limits {
    /// Room for connections, which all listeners share; who finds none is told so.
    pub(crate) room: Room,
    /// How long a request's head may take to come, and a connection may idle between requests.
    pub(crate) header_patience: Duration,
    /// How long nothing of a request's body may come.
    pub(crate) body_patience: Duration,
    /// Largest request body.
    pub(crate) body_bytes: usize,
    /// Bytes of all request bodies in memory.
    pub(crate) bodies_in_flight_bytes: usize,
    /// Requests of one user in a second; `None`: any number.
    pub(crate) requests_per_user: Option<usize>,
    /// The same of one address.
    pub(crate) requests_per_address: Option<usize>,
    /// Characters of an instance's metadata; `None`: as follows from the dialect.
    pub(crate) metadata: Option<usize>,
    /// Distinct keys of one poll.
    pub(crate) keys_per_poll: usize,
    /// How long a write waits for its majority and a read for the state it wants.
    pub(crate) deadline: Duration,
    /// Shortest time that a long poll is held, unless a switch says otherwise.
    pub(crate) poll_hold_min: Duration,
    /// How long history is kept, in days.
    pub(crate) history_days: u64,
    /// Whether v1's and v2's routes of the console are served.
    pub(crate) old_console: bool,
    /// Whether v1's and v2's routes of administrators are served.
    pub(crate) old_admin: bool,
}

/// What all requests share.
#[derive(Clone)]
pub(crate) struct App {
    shared: Arc<AppState>,
}

/// See [`App`].
pub(crate) struct AppState {
    pub(crate) node: Node,
    pub(crate) limits: Limits,
    pub(crate) edge: Edge,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) registry: Arc<Registry>,
    pub(crate) bodies: Budget,
    /// What imported files take: nobody who sends one keeps requests out.
    pub(crate) imports: Budget,
    /// What bodies take that have to be read to know who sends them.
    pub(crate) strangers: Budget,
    /// What large answers take until they are sent: nobody who reads slowly keeps requests out.
    pub(crate) answers: Budget,
    /// Requests of each caller.
    pub(crate) rates: Rates,
    pub(crate) switches: SwitchCache,
    /// Who may do what.
    pub(crate) access: Access,
    /// Who did what.
    pub(crate) audit: Arc<Audit>,
    pub(crate) self_ip: Box<str>,
    pub(crate) naming: Arc<Naming>,
    /// Lets operators in from beyond this machine.
    pub(crate) cluster_secrets: Vec<String>,
    /// Searches at one time; each walks over all configurations.
    pub(crate) searches: Arc<Semaphore>,
    /// Lists at one time that are made of all services: clients need them, whoever searches.
    pub(crate) service_lists: Arc<Semaphore>,
    /// Who has read what a publish waits for.
    pub(crate) fetched: Fetched,
    /// Changes that go on when their client has gone.
    pub(crate) changing: TaskTracker,
}

impl Deref for App {
    type Target = AppState;

    fn deref(&self) -> &AppState {
        &self.shared
    }
}

impl App {
    /// Whether this node serves clients.
    pub(crate) fn is_ready(&self) -> bool {
        self.node.is_ready() && self.access.stance() != Stance::Starting
    }

    /// `registry` is what `/metrics` writes, with [`Metrics`] registered in it; `self_ip` is how
    /// this node names itself in the persistence trace.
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

    /// Room for connections.
    pub(crate) fn room(&self) -> &Room {
        &self.limits.room
    }

    /// Whether rights count and nine tenths of the connections that clients can have are taken: then those go
    /// first that were let do nothing yet.
    pub(crate) fn is_crowded(&self) -> bool {
        let (open, room) = (self.metrics.open_connections(), self.room().for_clients());
        open >= room - room / 10 && self.access.stance() == Stance::Enforcing
    }

    /// A change of who may do what.
    pub(crate) fn edit<'a>(&'a self, actor: &'a Actor) -> Edit<'a> {
        Edit { node: &self.node, access: &self.access, actor, deadline: self.deadline() }
    }

    /// Walks over much off the request threads, by turns. Each that waits for one has a connection, of which
    /// there is a limited number. It ends when its caller has gone.
    pub(crate) async fn walk<T: Send + 'static>(
        &self,
        turns: &Arc<Semaphore>,
        look: impl FnOnce(&Self, &IsWaited) -> T + Send + 'static,
    ) -> Result<T, NoWalk> {
        let turn = timeout(TURN_WAIT, Arc::clone(turns).acquire_owned()).await;
        let turn = turn.ok().and_then(Result::ok).ok_or(NoWalk::Crowded)?;
        // Dropped with the request.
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
