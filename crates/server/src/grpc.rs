//! The gRPC server for Nacos 2.0 and later clients. It accepts connections, assigns each an ID, and
//! routes the two RPC methods to [`unary`] and [`stream`].
//!
//! Client state belongs to the TCP connection: all its streams share the first setup, and the state
//! is removed when the connection closes. [`serving`] drives one connection over [`http2`].

mod clients;
mod config;
mod connection;
mod fuzzy;
mod http2;
mod inbound;
mod lock;
mod naming;
mod outbox;
mod serving;
mod status;
mod stream;
mod unary;
mod wire;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_raft::room::{Seat, Who, accept};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::connection::{Connection, SetUp, Setup};
use self::fuzzy::Patterns;
use self::lock::waiting::{self, Waiting};
use self::naming::Absent;
use self::outbox::Verdict;
use self::outbox::topic::Module;
use self::serving::Serving;
use crate::app::App;
use crate::tls::{Arrival, Protocol};

/// Interval of the maintenance pass over all connections.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Delay between two repeated notifications to a client, so that it can act on the first.
const TELL_AGAIN_EVERY: Duration = Duration::from_millis(50);
/// Timeout for a new connection to send its setup request.
const SETUP_LIMIT: Duration = Duration::from_secs(60);
/// Near the connection limit, the time after which a connection without any authorized request is
/// closed.
const CROWD_LIMIT: Duration = Duration::from_secs(10);
/// Timeout for receiving a complete message, and for a client to make progress reading a response.
const MESSAGE_LIMIT: Duration = Duration::from_secs(60);

/// A handle to the state shared by all connections.
#[derive(Clone)]
pub(crate) struct Server(Arc<GrpcState>);

/// The limits on gRPC connections.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ConnectionLimits {
    /// The limit for the node.
    pub(crate) connections: usize,
    /// The limit per client IP, as reported in the setup request.
    pub(crate) per_ip: usize,
}

/// The state behind [`Server`].
pub(crate) struct GrpcState {
    app: App,
    connections: Mutex<HashMap<u64, Arc<Connection>>>,
    /// Set under the `connections` lock at shutdown, so that connections added later are closed
    /// too.
    is_stopping: AtomicBool,
    /// Number of registered connections per reported client IP.
    by_ip: Mutex<HashMap<String, usize>>,
    patterns: Patterns,
    /// The clients that wait for locks.
    waiting: Waiting,
    absent: Mutex<Absent>,
    limits: ConnectionLimits,
    entered: AtomicU64,
    push_ids: AtomicU64,
}

impl Deref for Server {
    type Target = GrpcState;

    fn deref(&self) -> &GrpcState {
        &self.0
    }
}

impl GrpcState {
    fn ip(&self) -> &str {
        &self.app.self_ip
    }

    /// Returns a new ID for a push that expects an acknowledgment.
    fn push_id(&self) -> u64 {
        self.push_ids.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Registers a connection, or returns false if it is rejected. A second setup has no effect.
    fn admit(&self, connection: &Arc<Connection>, setup: Setup) -> bool {
        let ip = setup.client_ip.clone();
        // Count before checking, so that two concurrent setups cannot both take the last slot.
        let count = {
            let mut by_ip = self.by_ip.lock();
            let count = by_ip.entry(ip.clone()).or_default();
            *count += 1;
            *count
        };
        let is_too_much = connection.setup().is_none() && count > self.limits.per_ip;
        let set_up = if is_too_much { SetUp::Refused } else { connection.set_up(setup) };
        if is_too_much {
            let limit = self.limits.per_ip;
            tracing::info!(
                ip,
                limit,
                "gRPC connection rejected: too many connections from this address"
            );
            self.app.metrics.grpc_refused.inc();
        }
        // Only the first setup stays counted, until the connection closes.
        if set_up != SetUp::First {
            self.discount(&ip);
        }
        set_up != SetUp::Refused
    }

    fn close_all(&self) {
        let connections = self.connections.lock();
        self.is_stopping.store(true, Ordering::Relaxed);
        connections.values().for_each(|connection| connection.close());
    }

    fn discount(&self, ip: &str) {
        let mut by_ip = self.by_ip.lock();
        if let Some(count) = by_ip.get_mut(ip) {
            *count -= 1;
            if *count == 0 {
                by_ip.remove(ip);
            }
        }
    }

    fn count_sent(&self) {
        self.app.metrics.pushes_sent.inc();
    }

    fn count_acknowledged(&self, is_success: bool) {
        let metrics = &self.app.metrics;
        if is_success {
            metrics.pushes_acknowledged.inc()
        } else {
            metrics.pushes_lost.inc()
        };
    }
}

impl Server {
    /// Returns the state shared by all protocols.
    pub(crate) fn app(&self) -> &App {
        &self.app
    }

    pub(crate) fn new(app: App, limits: ConnectionLimits) -> Self {
        Self(Arc::new(GrpcState {
            app,
            connections: Mutex::default(),
            is_stopping: AtomicBool::new(false),
            by_ip: Mutex::default(),
            patterns: Patterns::default(),
            waiting: Waiting::default(),
            absent: Mutex::default(),
            limits,
            entered: AtomicU64::new(0),
            push_ids: AtomicU64::new(0),
        }))
    }
}

/// Serves until `stop` is canceled. Connections beyond the limits are closed immediately.
pub(crate) async fn serve(listener: TcpListener, server: Server, stop: CancellationToken) {
    let tasks = TaskTracker::new();
    tasks.spawn(look_after(server.clone(), stop.clone()));
    tasks.spawn(stop.clone().run_until_cancelled_owned(waiting::tell(server.clone())));
    for module in [Module::Config, Module::Naming] {
        let feed = fuzzy::feed(server.clone(), module);
        tasks.spawn(stop.clone().run_until_cancelled_owned(feed));
    }
    let local_port = listener.local_addr().map_or(0, |address| address.port());
    loop {
        let (stream, peer) = tokio::select! {
            accepted = accept(&listener) => accepted,
            () = stop.cancelled() => break,
        };
        let is_free = server.connections.lock().len() < server.limits.connections;
        let place = is_free.then(|| server.app.room().place(Who::Client)).flatten();
        let Some(place) = place else {
            server.app.metrics.grpc_refused.inc();
            continue;
        };
        // Gray release rules use IPv4 addresses, so unmap those from a dual-stack socket.
        let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
        let connection = Connection::new(server.app.node.clone(), (peer, local_port));
        // Register here, so that the next limit check counts this connection.
        let entered = ConnectionGuard::new(server.clone(), Arc::new(connection), place);
        tasks.spawn(connected(entered, stream, stop.clone()));
    }
    // Close the listener first, so that new clients fail over to another node immediately.
    drop(listener);
    server.close_all();
    tasks.close();
    tasks.wait().await;
}

/// Runs one connection, from the TLS handshake until it closes.
async fn connected(entered: ConnectionGuard, stream: TcpStream, stop: CancellationToken) {
    // Otherwise Nagle's algorithm delays pushes until earlier packets are acknowledged.
    drop(stream.set_nodelay(true));
    let Some(tls) = &entered.server.app.edge.tls else { return converse(entered, stream).await };
    let metrics = &entered.server.app.metrics;
    let received = tls.receive(stream, entered.connection.peer.ip(), Protocol::Grpc, metrics);
    match stop.run_until_cancelled(received).await {
        Some(Ok(Arrival::Plain(stream))) => converse(entered, stream).await,
        Some(Ok(Arrival::Secure(stream))) => Box::pin(converse(entered, stream)).await,
        Some(Ok(Arrival::Unwanted(_))) => {
            tracing::debug!("plaintext gRPC connection rejected: TLS is required")
        }
        Some(Err(error)) => tracing::debug!(%error, "failed to accept gRPC connection"),
        None => {}
    }
}

async fn converse<S: AsyncRead + AsyncWrite + Unpin>(entered: ConnectionGuard, stream: S) {
    let mut serving = Serving::new(stream, entered.server.clone(), Arc::clone(&entered.connection));
    if let Err(error) = serving.serve().await {
        tracing::debug!(%error, id = entered.connection.id, "gRPC connection failed");
    }
}

/// A guard that registers a connection with the server and cleans it up however it ends.
struct ConnectionGuard {
    server: Server,
    connection: Arc<Connection>,
    number: u64,
    /// Released when the connection closes.
    _place: Seat,
}

impl ConnectionGuard {
    fn new(server: Server, connection: Arc<Connection>, place: Seat) -> Self {
        let number = server.entered.fetch_add(1, Ordering::Relaxed);
        let mut connections = server.connections.lock();
        connections.insert(number, Arc::clone(&connection));
        if server.is_stopping.load(Ordering::Relaxed) {
            connection.close();
        }
        drop(connections);
        Self { server, connection, number, _place: place }
    }
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        let Self { server, connection, number, _place } = self;
        server.connections.lock().remove(number);
        connection.end();
        naming::leave(server, connection);
        server.patterns.leave(server, connection, None);
        if let Some(setup) = connection.setup() {
            server.discount(&setup.client_ip);
        }
    }
}

/// Periodically checks all connections for unacknowledged pushes and unresponsive clients.
async fn look_after(server: Server, stop: CancellationToken) {
    let mut ticks = tokio::time::interval(LOOK_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut inactive: Vec<Arc<Connection>> = Vec::new();
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            () = tokio::time::sleep(TELL_AGAIN_EVERY), if !inactive.is_empty() => {
                let now = Instant::now();
                inactive.retain(|connection| connection.outbox.lock().tell_again(now));
                continue;
            }
            () = stop.cancelled() => return,
        }
        let all: Vec<_> = server.connections.lock().values().cloned().collect();
        let now = Instant::now();
        let (mut watches, mut waiting) = (0, 0);
        for connection in &all {
            watches += connection.watches();
            waiting += look_at(&server, connection, now);
        }
        server.app.metrics.sample_grpc(all.len(), watches, waiting);
        let (open, places) =
            (server.app.metrics.open_connections(), server.app.room().for_clients());
        server.app.node.note_connections((open >= places).then_some(places));
        server.absent.lock().look(&server.app.node, now);
        inactive = all;
        inactive.retain(|connection| connection.outbox.lock().tell_again(now));
    }
}

/// Checks one connection, and returns its number of pending notifications.
fn look_at(server: &Server, connection: &Connection, now: Instant) -> usize {
    let active = connection.active();
    if connection.keeps_waiting(MESSAGE_LIMIT) {
        tracing::info!(
            id = connection.id,
            "closing gRPC connection: client is too slow to send or receive a message"
        );
        server.app.metrics.connections_given_up.inc();
        connection.close();
        return 0;
    }
    if connection.is_strange_for(CROWD_LIMIT) && server.app.is_crowded() {
        connection.close();
        return 0;
    }
    if connection.setup().is_none() {
        if now >= active + SETUP_LIMIT {
            connection.close();
        }
        return 0;
    }
    if let Some(caller) = connection.judge(&server.app.access) {
        naming::judge(server, connection, &caller);
    }
    naming::push_first_lists(connection, now);
    let mut outbox = connection.outbox.lock();
    let (verdict, lost) = outbox.look(now, active, server.ip(), || server.push_id());
    let waiting = outbox.len();
    drop(outbox);
    server.app.metrics.pushes_lost.inc_by(lost);
    if let Verdict::GiveUp(why) = verdict {
        let version = connection.setup().map_or("", |setup| setup.version.as_str());
        let app = connection.setup().and_then(|setup| setup.app()).unwrap_or("-");
        tracing::info!(
            id = connection.id,
            version,
            app,
            why,
            "closing unresponsive gRPC connection"
        );
        server.app.metrics.connections_given_up.inc();
        connection.close();
    }
    waiting
}
