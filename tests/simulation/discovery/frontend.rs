//! The client-facing part of one server process. It keeps the connections, and leaves every decision
//! to the production code in `quorate::testing::discovery`. Its methods run as tasks of the node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::testing::discovery::{
    self as server, ClosedConnection, DETECTION_TIMEOUT, GrpcFailover, HttpFailover, IDLE,
    RESET_TIMEOUT, TrackedConnection,
};
use quorate_core::naming::{ChangeCause, ClientId, RegistryTime};
use quorate_raft::node::Node;
use tokio::time::{Instant, sleep};

use super::provider::{ClientEvent, EventLog};
use crate::instances::{IP, instance, service};

/// The name of the service that all providers register.
pub(super) const SERVICE: &str = "orders";
/// The interval at which the gRPC server checks its connections.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);

/// The response to an HTTP request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HttpResponse {
    Ok,
    /// Nacos's code 20404, after which the client registers again.
    UnknownInstance,
    /// An error status, after which the server closes the connection.
    Failed,
}

#[derive(Debug)]
struct OpenConnection {
    tracked: TrackedConnection,
    sdk: &'static str,
    port: u16,
    connected_at: RegistryTime,
    has_registered: bool,
    last_request: Instant,
    /// The time of the unanswered liveness check.
    checked_at: Option<Instant>,
    /// The time at which the node asked the client to move.
    moving_since: Option<Instant>,
}

#[derive(Debug, Default)]
struct GrpcState {
    failover: GrpcFailover,
    open: BTreeMap<u64, OpenConnection>,
    last_number: u64,
    has_shut_down: bool,
}

#[derive(Debug)]
pub(super) struct Frontend {
    pub(super) node: usize,
    pub(super) incarnation: u64,
    pub(super) http: Arc<HttpFailover>,
    grpc: Mutex<GrpcState>,
    events: EventLog,
}

impl Frontend {
    pub(super) fn new(node: usize, incarnation: u64, events: EventLog) -> Self {
        Self { node, incarnation, http: Arc::default(), grpc: Mutex::default(), events }
    }

    pub(super) fn register_over_http(node: &Node, port: u16) -> HttpResponse {
        let client = ClientId::for_address(IP, port);
        let is_registered =
            node.may_serve() && server::register(node, &service(SERVICE), &client, instance(port));
        if is_registered { HttpResponse::Ok } else { HttpResponse::Failed }
    }

    pub(super) fn deregister_over_http(node: &Node, port: u16) -> HttpResponse {
        let client = ClientId::for_address(IP, port);
        let address = instance(port).instance_address();
        node.naming().deregister(&service(SERVICE), &client, Some(&address), Instant::now());
        HttpResponse::Ok
    }

    pub(super) fn beat(&self, node: &Node, port: u16) -> HttpResponse {
        let service = service(SERVICE);
        if !node.may_serve() {
            HttpResponse::Failed
        } else if !server::beat(node, &service, IP, port) {
            HttpResponse::UnknownInstance
        } else if self.http.admit_heartbeat(node, &service, IP, port) {
            HttpResponse::Ok
        } else {
            HttpResponse::Failed
        }
    }

    /// Handles the server check and the setup of a gRPC connection, and returns its number.
    pub(super) fn accept(&self, node: &Node, sdk: &'static str, port: u16) -> Option<u64> {
        let mut grpc = self.grpc.lock();
        let now = Instant::now();
        let address = u64::from(port);
        if !node.has_started() || node.staleness().is_some() && !grpc.failover.admit(address, now) {
            return None;
        }
        grpc.last_number += 1;
        let number = grpc.last_number;
        let tracked = TrackedConnection { number, address, fingerprint: address, opened_at: now };
        let connection = OpenConnection {
            tracked,
            sdk,
            port,
            connected_at: node.naming().time(),
            has_registered: false,
            last_request: now,
            checked_at: None,
            moving_since: None,
        };
        grpc.open.insert(number, connection);
        Some(number)
    }

    pub(super) fn is_open(&self, number: u64) -> bool {
        self.grpc.lock().open.contains_key(&number)
    }

    /// Sends a `ConnectResetRequest` to every client, as rebalancing does to some.
    pub(super) fn ask_clients_to_move(&self) {
        for connection in self.grpc.lock().open.values_mut() {
            connection.moving_since.get_or_insert_with(Instant::now);
        }
    }

    pub(super) fn is_moving(&self, number: u64) -> bool {
        self.grpc.lock().open.get(&number).is_some_and(|it| it.moving_since.is_some())
    }

    /// Closes the client ports and all connections, whose instances stay registered.
    pub(super) fn shut_down(&self) {
        *self.grpc.lock() = GrpcState { has_shut_down: true, ..GrpcState::default() };
    }

    pub(super) fn has_shut_down(&self) -> bool {
        self.grpc.lock().has_shut_down
    }

    /// Handles a health check, and returns whether it succeeds.
    pub(super) fn check_health(&self, number: u64) -> bool {
        let mut grpc = self.grpc.lock();
        grpc.open.get_mut(&number).map(|it| it.last_request = Instant::now()).is_some()
    }

    fn client_id(&self, number: u64) -> ClientId {
        ClientId::for_connection(&format!("{}_{}_{number}", self.node, self.incarnation))
    }

    /// Registers an instance on a gRPC connection, and returns whether that succeeded.
    pub(super) fn register(&self, node: &Node, number: u64, port: u16) -> bool {
        let mut grpc = self.grpc.lock();
        let Some(connection) = grpc.open.get_mut(&number) else { return false };
        connection.has_registered = true;
        connection.last_request = Instant::now();
        server::register(node, &service(SERVICE), &self.client_id(number), instance(port))
    }

    /// Deregisters an instance on a gRPC connection, and returns whether that succeeded.
    pub(super) fn deregister(&self, node: &Node, number: u64, port: u16) -> bool {
        let mut grpc = self.grpc.lock();
        let Some(connection) = grpc.open.get_mut(&number) else { return false };
        connection.last_request = Instant::now();
        let service = service(SERVICE);
        let client = self.client_id(number);
        let address = instance(port).instance_address();
        if std::mem::take(&mut connection.has_registered) {
            node.naming().deregister(&service, &client, Some(&address), Instant::now());
        } else {
            server::deregister_previous(node, &service, &client, &address, connection.connected_at);
        }
        true
    }

    /// Handles a connection that its client has closed.
    pub(super) fn close(&self, node: &Node, number: u64) {
        self.end(node, number, false);
    }

    fn end(&self, node: &Node, number: u64, is_sent_away: bool) {
        let mut grpc = self.grpc.lock();
        let Some(connection) = grpc.open.remove(&number).filter(|it| it.has_registered) else {
            return;
        };
        let OpenConnection { tracked, sdk, port, last_request, moving_since, .. } = connection;
        if moving_since.is_some() {
            self.events
                .lock()
                .entry(port)
                .or_default()
                .push((Instant::now(), ClientEvent::SentAway));
        }
        let is_sent_away = is_sent_away || moving_since.is_some();
        let age = tracked.opened_at.elapsed();
        let closed = ClosedConnection { sdk, age, is_sent_away, must_authenticate: false };
        let how = closed.classify(node, |max_age| {
            let newer = grpc.open.range(number..).map(|(_, it)| it);
            newer.filter(|it| !it.has_registered).any(|it| {
                it.tracked.address == tracked.address && it.tracked.opened_at.elapsed() < max_age
            })
        });
        let client = self.client_id(number);
        node.end_registration(
            &service(SERVICE),
            &client,
            how,
            ChangeCause::ConnectionClosed,
            last_request,
        );
    }

    /// Closes the connections that should leave a stale node, that have ignored a request to move, or
    /// that fail the liveness check. Never returns.
    pub(super) async fn check_connections(
        self: Arc<Self>,
        node: Node,
        reaches_clients: impl Fn() -> bool,
    ) {
        loop {
            sleep(MAINTENANCE_INTERVAL).await;
            let is_reachable = reaches_clients();
            let mut grpc = self.grpc.lock();
            let open: Vec<_> = grpc.open.values().map(|it| it.tracked).collect();
            let selected = grpc.failover.check(node.staleness(), &open);
            let all = grpc.open.iter_mut();
            let timed_out: Vec<_> = all
                .filter_map(|(number, it)| it.has_timed_out(is_reachable).then_some(*number))
                .collect();
            drop(grpc);
            selected.into_iter().for_each(|number| self.end(&node, number, true));
            timed_out.into_iter().for_each(|number| self.end(&node, number, false));
        }
    }
}

impl OpenConnection {
    /// Advances the liveness check, which a client answers if it can be reached.
    fn has_timed_out(&mut self, is_reachable: bool) -> bool {
        let is_silent = !is_reachable && self.last_request.elapsed() >= IDLE;
        self.checked_at = is_silent.then(|| self.checked_at.unwrap_or_else(Instant::now));
        self.checked_at.is_some_and(|it| it.elapsed() >= DETECTION_TIMEOUT)
            || self.moving_since.is_some_and(|it| it.elapsed() >= RESET_TIMEOUT)
    }
}
