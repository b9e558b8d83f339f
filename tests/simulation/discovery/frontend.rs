//! The client-facing part of one server process. It keeps the connections, and leaves every decision
//! to the production code in `quorate::testing::discovery`. Its methods run as tasks of the node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::testing::discovery::{
    self as server, ClosedConnection, GrpcFailover, HttpFailover, TrackedConnection,
};
use quorate_core::naming::{ChangeCause, ClientId};
use quorate_raft::node::Node;
use tokio::time::{Instant, sleep};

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
    has_registered: bool,
    last_request: Instant,
}

#[derive(Debug, Default)]
struct GrpcState {
    failover: GrpcFailover,
    open: BTreeMap<u64, OpenConnection>,
    last_number: u64,
}

#[derive(Debug)]
pub(super) struct Frontend {
    pub(super) node: usize,
    pub(super) incarnation: u64,
    pub(super) http: Arc<HttpFailover>,
    grpc: Mutex<GrpcState>,
}

impl Frontend {
    pub(super) fn new(node: usize, incarnation: u64) -> Self {
        Self { node, incarnation, http: Arc::default(), grpc: Mutex::default() }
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
        grpc.open.insert(
            number,
            OpenConnection { tracked, sdk, has_registered: false, last_request: now },
        );
        Some(number)
    }

    pub(super) fn is_open(&self, number: u64) -> bool {
        self.grpc.lock().open.contains_key(&number)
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

    /// Handles a connection that its client has closed.
    pub(super) fn close(&self, node: &Node, number: u64) {
        self.end(node, number, false);
    }

    fn end(&self, node: &Node, number: u64, is_sent_away: bool) {
        let mut grpc = self.grpc.lock();
        let Some(OpenConnection { tracked, sdk, has_registered: true, last_request }) =
            grpc.open.remove(&number)
        else {
            return;
        };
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

    /// Closes the connections that should leave a stale node. Never returns.
    pub(super) async fn send_clients_away(self: Arc<Self>, node: Node) {
        loop {
            sleep(MAINTENANCE_INTERVAL).await;
            let mut grpc = self.grpc.lock();
            let open: Vec<_> = grpc.open.values().map(|it| it.tracked).collect();
            let selected = grpc.failover.check(node.staleness(), &open);
            drop(grpc);
            selected.into_iter().for_each(|number| self.end(&node, number, true));
        }
    }
}
