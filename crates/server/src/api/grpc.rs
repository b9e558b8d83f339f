//! The gRPC server for Nacos 2.0 and later clients. It accepts connections, assigns each an ID, and
//! routes the two RPC methods to [`unary`] and [`stream`].
//!
//! Client state belongs to the TCP connection: the first `ConnectionSetupRequest` applies to all
//! its streams, and the state is removed when it closes. [`driver`] drives one connection over
//! [`http2`].

mod admission;
mod agent;
mod ai;
mod ai_request;
mod ai_support;
mod client_admin;
mod config;
mod connection;
mod connection_index;
mod connection_services;
pub(crate) mod disconnect;
mod driver;
mod extra_streams;
pub(crate) mod failover;
mod fuzzy_watch;
mod handler_context;
pub(crate) mod http2;
mod instance_reads;
mod listener_repair;
mod lock;
mod mcp;
mod message_reader;
mod naming;
mod naming_lifecycle;
mod outbox;
pub(crate) mod overload;
mod payload;
mod push_scheduler;
mod read_source;
mod rebalance;
mod requested_keys;
mod status;
mod stream;
mod unary;

use std::collections::{BTreeMap, HashMap};
use std::future::poll_fn;
use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::capacity::CapacityPool;
use quorate_raft::node::connection_limit::accept;
use quorate_raft::node::supervisor::Supervisor;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::admission::{AcceptPacer, Admission, Connecting};
use self::connection::{Connection, Setup, SetupResult};
use self::connection_index::ConnectionIndex;
use self::disconnect::RESET_TIMEOUT;
use self::driver::ConnectionDriver;
use self::extra_streams::ExtraStreams;
use self::failover::GrpcFailover;
use self::fuzzy_watch::FuzzyPatterns;
use self::lock::wait_queue::{self, LockWaitQueue};
use self::outbox::ConnectionHealth;
use self::outbox::topic::Module;
use self::push_scheduler::PushScheduler;
use super::state::App;
use crate::domain::cluster::health::RaisedAlarm;
use crate::platform::tls::{AcceptedStream, Protocol};

/// Interval of the maintenance pass over all connections.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum delay between two notifications that are sent again to the same client, so that the
/// client can act on the first before the second arrives.
const RENOTIFY_INTERVAL: Duration = Duration::from_millis(50);
/// Timeout for a new connection to send its setup request.
const SETUP_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for receiving a complete message, and for a client to make progress reading a response.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(60);

/// A handle to the state shared by all connections.
#[derive(Clone)]
pub(crate) struct Server(Arc<GrpcState>);

/// The state behind [`Server`].
pub(crate) struct GrpcState {
    app: App,
    /// The open connections by number, which is the order in which they were accepted.
    connections: Mutex<BTreeMap<u64, Arc<Connection>>>,
    /// Whether the server is shutting down. It is set while `connections` is locked, so that a
    /// connection added afterward sees it and is closed too.
    is_stopping: AtomicBool,
    /// Number of registered connections per reported client IP.
    by_ip: Mutex<HashMap<String, usize>>,
    index: Mutex<ConnectionIndex>,
    extra_streams: ExtraStreams,
    patterns: FuzzyPatterns,
    /// The clients that wait for locks.
    lock_waiters: LockWaitQueue,
    failover: Mutex<GrpcFailover>,
    /// Maximum number of connections that report the same client IP in their setup request.
    max_per_ip: usize,
    connection_numbers: AtomicU64,
    push_ids: AtomicU64,
    push_scheduler: PushScheduler,
    admission: Admission<Connection>,
}

impl Connecting for Connection {
    fn is_established(&self) -> bool {
        self.setup().is_some()
    }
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

    /// Applies a client's setup request, subject to the connection limits. Returns false if the
    /// connection is rejected. A repeated setup request has no effect.
    fn admit(&self, connection: &Arc<Connection>, setup: Setup) -> bool {
        let ip = setup.client_ip.clone();
        // Increment the IP's count before checking the limit, so that two concurrent setups cannot
        // both take the last slot.
        let count = {
            let mut by_ip = self.by_ip.lock();
            let count = by_ip.entry(ip.clone()).or_default();
            *count += 1;
            *count
        };
        let is_over_limit = connection.setup().is_none() && count > self.max_per_ip;
        let set_up = if is_over_limit { SetupResult::Rejected } else { connection.set_up(setup) };
        if is_over_limit {
            let limit = self.max_per_ip;
            tracing::info!(
                ip,
                limit,
                "gRPC connection rejected: too many connections from this address"
            );
            self.app.metrics.grpc.connections_rejected.inc();
        }
        // Undo the increment for a repeated or rejected setup. A first setup keeps its slot until
        // the connection closes.
        if set_up == SetupResult::First {
            connection.record_identity();
            self.index.lock().insert(connection);
        } else {
            self.release_ip_slot(&ip);
        }
        set_up != SetupResult::Rejected
    }

    fn close_all(&self) {
        let connections = self.connections.lock();
        self.is_stopping.store(true, Ordering::Relaxed);
        connections.values().for_each(|connection| connection.close());
    }

    fn release_ip_slot(&self, ip: &str) {
        let mut by_ip = self.by_ip.lock();
        if let Some(count) = by_ip.get_mut(ip) {
            *count -= 1;
            if *count == 0 {
                by_ip.remove(ip);
            }
        }
    }

    fn count_sent(&self) {
        self.app.metrics.grpc.pushes_sent.inc();
    }

    fn count_acknowledged(&self, is_success: bool) {
        let metrics = &self.app.metrics;
        if is_success {
            metrics.grpc.pushes_acknowledged.inc()
        } else {
            metrics.grpc.pushes_lost.inc()
        };
    }
}

impl Server {
    /// Returns the state shared by all protocols.
    pub(crate) fn app(&self) -> &App {
        &self.app
    }

    /// Returns the resources of all protocols that have an alarm.
    pub(crate) fn capacity_pools(&self) -> Vec<Arc<CapacityPool>> {
        let own = self.patterns.pools.iter().chain([&self.lock_waiters.pool]);
        own.cloned().chain(self.app.capacity_pools()).collect()
    }

    /// Returns an alarm while several clients share one connection.
    pub(crate) fn shared_connection_alarm(&self) -> Option<RaisedAlarm> {
        self.extra_streams.alarm()
    }

    pub(crate) fn new(app: App, max_per_ip: usize) -> Self {
        let workers = std::thread::available_parallelism().map_or(1, usize::from);
        Self(Arc::new(GrpcState {
            app,
            connections: Mutex::default(),
            is_stopping: AtomicBool::new(false),
            by_ip: Mutex::default(),
            index: Mutex::default(),
            extra_streams: ExtraStreams::default(),
            patterns: FuzzyPatterns::default(),
            lock_waiters: LockWaitQueue::default(),
            failover: Mutex::default(),
            max_per_ip,
            connection_numbers: AtomicU64::new(0),
            push_ids: AtomicU64::new(0),
            push_scheduler: PushScheduler::new(workers),
            admission: Admission::new(workers),
        }))
    }
}

/// Starts the listener and the tasks that serve its connections.
pub(crate) fn spawn(tasks: &Supervisor, listener: TcpListener, server: Server) {
    tasks.restartable("gRPC maintenance", server.clone(), run_maintenance);
    tasks.restartable("lock waiters", server.clone(), wait_queue::notify_waiters);
    tasks.restartable("gRPC rebalancing", server.clone(), rebalance::run);
    tasks.restartable("listener repair", server.clone(), listener_repair::run);
    for (name, module) in
        [("config fuzzy watch", Module::Config), ("service fuzzy watch", Module::Naming)]
    {
        tasks.restartable(name, server.clone(), move |server| fuzzy_watch::feed(server, module));
    }
    tasks.essential("gRPC listener", serve(listener, server, tasks.stop_token().clone()));
}

/// Serves until `stop` is canceled.
async fn serve(listener: TcpListener, server: Server, stop: CancellationToken) {
    let tasks = TaskTracker::new();
    let local_port = listener.local_addr().map_or(0, |address| address.port());
    let mut pacer = AcceptPacer::default();
    loop {
        let next = async {
            pacer.wait(&server.admission, &listener).await;
            (accept(&listener).await, server.app.connections.make_room().await)
        };
        let ((stream, peer), permit) = tokio::select! {
            accepted = next => accepted,
            () = stop.cancelled() => break,
        };
        let Some(permit) = permit else {
            server.app.metrics.grpc.connections_rejected.inc();
            continue;
        };
        // Convert an IPv4-mapped IPv6 address to plain IPv4, the form that gray release rules use.
        let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
        let connection = Arc::new(Connection::new(&server.app, peer, local_port));
        let guard = ConnectionGuard::new(server.clone(), Arc::clone(&connection));
        let served = server.app.connections.add(permit, Box::new(move || connection.close()));
        tasks.spawn(served.serve(run_connection(guard, stream)));
    }
    // Close the listener first, so that new clients fail over to another node immediately.
    drop(listener);
    server.close_all();
    tasks.close();
    tasks.wait().await;
}

/// Runs one connection, from the TLS handshake until it closes.
async fn run_connection(guard: ConnectionGuard, stream: TcpStream) {
    // Disable Nagle's algorithm, which would delay pushes until earlier packets are acknowledged.
    drop(stream.set_nodelay(true));
    let Some(tls) = &guard.server.app.http.tls else { return serve_stream(guard, stream).await };
    let metrics = &guard.server.app.metrics;
    let on_handshake = || guard.server.admission.add(&guard.connection);
    let peer = guard.connection.peer.ip();
    let received = tls.accept(stream, peer, Protocol::Grpc, metrics, on_handshake);
    let closing = poll_fn(|context| {
        if guard.connection.poll_closing(context) { Poll::Ready(()) } else { Poll::Pending }
    });
    let received = tokio::select! {
        received = received => received,
        () = closing => return,
    };
    match received {
        Ok(AcceptedStream::Plain(stream)) => serve_stream(guard, stream).await,
        Ok(AcceptedStream::Tls(stream)) => Box::pin(serve_stream(guard, stream)).await,
        Ok(AcceptedStream::PlaintextRejected(_)) => {
            tracing::debug!("plaintext gRPC connection rejected: TLS is required")
        }
        Err(error) => tracing::debug!(%error, "failed to accept gRPC connection"),
    }
}

async fn serve_stream<S: AsyncRead + AsyncWrite + Unpin>(guard: ConnectionGuard, stream: S) {
    let mut driver =
        ConnectionDriver::new(stream, guard.server.clone(), Arc::clone(&guard.connection));
    if let Err(error) = driver.serve().await {
        tracing::debug!(%error, id = guard.connection.id, "gRPC connection failed");
    }
}

/// A guard that registers a connection with the server and cleans it up however it ends.
struct ConnectionGuard {
    server: Server,
    connection: Arc<Connection>,
    number: u64,
}

impl ConnectionGuard {
    fn new(server: Server, connection: Arc<Connection>) -> Self {
        let number = server.connection_numbers.fetch_add(1, Ordering::Relaxed);
        let mut connections = server.connections.lock();
        connections.insert(number, Arc::clone(&connection));
        if server.is_stopping.load(Ordering::Relaxed) {
            connection.close();
        }
        drop(connections);
        Self { server, connection, number }
    }
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        let Self { server, connection, number } = self;
        if let Some(mut facts) = connection.facts() {
            // A client also leaves by itself if this node rejects its requests or was paused.
            let node = &server.app.node;
            facts.channel.is_moved |= server.is_stopping.load(Ordering::Relaxed)
                || !node.may_serve()
                || node.was_paused();
            server.app.client_activity.record_disconnect(facts);
        }
        server.connections.lock().remove(number);
        connection.end();
        naming_lifecycle::clean_up(server, connection);
        server.patterns.unregister(server, connection, None);
        if let Some(setup) = connection.setup() {
            server.release_ip_slot(&setup.client_ip);
            server.index.lock().remove(connection);
        }
    }
}

/// Periodically checks all connections for unacknowledged pushes and unresponsive clients.
async fn run_maintenance(server: Server) {
    let mut ticks = tokio::time::interval(MAINTENANCE_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut inactive: Vec<Arc<Connection>> = Vec::new();
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            () = tokio::time::sleep(RENOTIFY_INTERVAL), if !inactive.is_empty() => {
                let now = Instant::now();
                inactive.retain(|connection| connection.outbox.lock().renotify(now));
                continue;
            }
        }
        let all: Vec<_> = server.connections.lock().values().cloned().collect();
        let now = Instant::now();
        server.fail_over_clients();
        let mut watches = 0;
        let mut pending = 0;
        for connection in &all {
            watches += connection.watches();
            pending += check_connection(&server, connection, now);
        }
        server.app.metrics.sample_grpc(all.len(), watches, pending);
        let open = server.app.metrics.open_connections();
        let limit = server.app.connection_limiter().client_limit();
        // A short request replaces a connection and leaves its slot free, which must not end the alarm.
        server.app.node.set_connection_alarm((open >= limit - limit / 64).then_some(limit));
        inactive = all;
        inactive.retain(|connection| connection.outbox.lock().renotify(now));
    }
}

/// Applies the timeouts and permission changes to one connection, which may close it. Returns its
/// number of pending notifications.
fn check_connection(server: &Server, connection: &Connection, now: Instant) -> usize {
    let active = connection.last_active();
    if connection.is_stalled_for(MESSAGE_TIMEOUT) {
        tracing::info!(
            id = connection.id,
            "closing gRPC connection: client is too slow to send or receive a message"
        );
        server.app.metrics.grpc.connections_timed_out.inc();
        connection.close();
        return 0;
    }
    if connection.moving_since().is_some_and(|since| now >= since + RESET_TIMEOUT) {
        connection.close();
        return 0;
    }
    if connection.setup().is_none() {
        if now >= active + SETUP_TIMEOUT {
            connection.close();
        }
        return 0;
    }
    if let Some(caller) = connection.reauthorize(&server.app.auth) {
        naming_lifecycle::reauthorize(server, connection, &caller);
    }
    naming_lifecycle::push_first_lists(connection, now);
    let mut outbox = connection.outbox.lock();
    let (verdict, lost) = outbox.check_timeouts(now, active, server.ip(), || server.push_id());
    let pending = outbox.len();
    drop(outbox);
    server.app.metrics.grpc.pushes_lost.inc_by(lost);
    if let ConnectionHealth::Close(reason) = verdict {
        let version = connection.setup().map_or("", |setup| setup.version.as_str());
        let app = connection.setup().and_then(|setup| setup.app()).unwrap_or("-");
        tracing::info!(
            id = connection.id,
            version,
            app,
            why = reason,
            "closing unresponsive gRPC connection"
        );
        server.app.metrics.grpc.connections_timed_out.inc();
        connection.close();
    }
    pending
}
