//! Simulated peer network. Delivers each HTTP request from a node's peer client to the peer service
//! of the target node.
//!
//! Calls behave as over TCP: data arrives complete and in order, or the call is aborted. Packet
//! loss causes delay, and a link that stays down for the keep-alive timeout aborts its calls. Only
//! unary calls (see `DUPLICABLE_METHODS`) and forwarded proposals can be duplicated.

pub(crate) mod probe;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_raft::host::Host;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{StdError, http};

use crate::random::Random;
use crate::stream::{BufferedBody, Incoming, Part};
use crate::trace::{digest, trace, trace_call};
use crate::world::World;

/// The transport's keep-alive timeout, after which a dead connection is detected.
const KEEP_ALIVE: Duration = Duration::from_secs(4);
/// Connect timeout.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of frames in flight at each end of a call.
const MAX_IN_FLIGHT: usize = 8;
/// Unary calls that the network may deliver twice.
const DUPLICABLE_METHODS: [&str; 4] = ["Vote", "Hello", "ReadIndex", "PutSnapshot"];

/// One direction between two nodes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Link {
    /// Number of active faults that block this link.
    pub(crate) blocks: i32,
    /// Minimum and maximum latency of a frame, in milliseconds.
    pub(crate) millis: (u64, u64),
    /// Frames per thousand that are lost and retransmitted.
    pub(crate) loss_per_mille: u64,
    /// Calls or frames per thousand that are duplicated.
    pub(crate) duplicate_per_mille: u64,
    /// The bandwidth of each call.
    pub(crate) bytes_per_second: Option<u32>,
}

impl Default for Link {
    fn default() -> Self {
        Self {
            blocks: 0,
            millis: (1, 4),
            loss_per_mille: 0,
            duplicate_per_mille: 0,
            bytes_per_second: None,
        }
    }
}

#[derive(Debug)]
struct NetworkState {
    links: Vec<Link>,
    /// For each pair of nodes, the time since which they have been disconnected. `Network::pair`
    /// computes the index.
    disconnected_since: Vec<Option<Instant>>,
    /// Per-pair counter, incremented when the pair's connections are reset.
    epochs: Vec<u64>,
    random: Random,
    calls: u64,
}

#[derive(Debug)]
pub(crate) struct Network {
    nodes: usize,
    latency: Duration,
    inner: Mutex<NetworkState>,
    changed: Notify,
}

impl Network {
    pub(crate) fn new(nodes: usize, latency: Duration, seed: u64) -> Self {
        let inner = NetworkState {
            links: vec![Link::default(); nodes * nodes],
            disconnected_since: vec![None; nodes * nodes],
            epochs: vec![0; nodes * nodes],
            random: Random::new(seed, "network"),
            calls: 0,
        };
        Self { nodes, latency, inner: Mutex::new(inner), changed: Notify::new() }
    }

    fn pair(&self, one: usize, other: usize) -> usize {
        one.min(other) * self.nodes + one.max(other)
    }

    /// Applies `change` to every link, then updates which pairs of nodes are disconnected. A node
    /// for which `is_paused` is true is disconnected from all others.
    pub(crate) fn change(
        &self,
        is_paused: impl Fn(usize) -> bool,
        mut change: impl FnMut(usize, usize, &mut Link),
    ) {
        let mut inner = self.inner.lock();
        for from in 0..self.nodes {
            for to in 0..self.nodes {
                change(from, to, &mut inner.links[from * self.nodes + to]);
            }
        }
        for one in 0..self.nodes {
            for other in one + 1..self.nodes {
                let is_disconnected = inner.links[one * self.nodes + other].blocks > 0
                    || inner.links[other * self.nodes + one].blocks > 0
                    || is_paused(one)
                    || is_paused(other);
                let pair = self.pair(one, other);
                let since = inner.disconnected_since[pair].unwrap_or_else(Instant::now);
                inner.disconnected_since[pair] = is_disconnected.then_some(since);
            }
        }
        drop(inner);
        self.changed.notify_waiters();
    }

    /// Resets all connections between two nodes.
    pub(crate) fn reset(&self, one: usize, other: usize) {
        let pair = self.pair(one, other);
        self.inner.lock().epochs[pair] += 1;
        self.changed.notify_waiters();
    }

    /// Returns whether the links from a node to all others are blocked.
    pub(crate) fn is_cut_off(&self, node: usize) -> bool {
        self.nodes > 1 && (0..self.nodes).all(|to| to == node || self.link(node, to).blocks > 0)
    }

    fn next_call(&self) -> u64 {
        let mut inner = self.inner.lock();
        inner.calls += 1;
        inner.calls
    }

    fn link(&self, from: usize, to: usize) -> Link {
        self.inner.lock().links[from * self.nodes + to]
    }

    fn epoch(&self, from: usize, to: usize) -> u64 {
        self.inner.lock().epochs[self.pair(from, to)]
    }

    /// Returns a random latency for one frame.
    fn delay(&self, from: usize, to: usize) -> Duration {
        let link = self.link(from, to);
        let random = &mut self.inner.lock().random;
        let mut delay = self.latency + random.millis(link.millis.0..link.millis.1);
        while random.per_mille(link.loss_per_mille) {
            // TCP retransmission delay.
            delay += random.millis(200..500);
        }
        delay
    }

    fn should_duplicate(&self, from: usize, to: usize) -> bool {
        let duplicate_per_mille = self.link(from, to).duplicate_per_mille;
        self.inner.lock().random.per_mille(duplicate_per_mille)
    }

    fn random_millis(&self, range: std::ops::Range<u64>) -> Duration {
        self.inner.lock().random.millis(range)
    }

    /// Waits until `check` succeeds. Calls it again after each network change, or at the retry time
    /// that it returned as its error.
    async fn wait_until<T>(
        &self,
        mut check: impl FnMut(&NetworkState) -> Result<T, Option<Instant>>,
    ) -> T {
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            let retry_at = match check(&self.inner.lock()) {
                Ok(found) => return found,
                Err(retry_at) => retry_at,
            };
            match retry_at {
                None => changed.await,
                Some(at) => drop(timeout_at(at, changed).await),
            }
        }
    }

    /// Resolves when a connection between two nodes is reset or its keep-alive times out. `epoch`
    /// is the pair's reset counter at the time that the connection was opened.
    async fn wait_disconnected(&self, one: usize, other: usize, epoch: u64) {
        let pair = self.pair(one, other);
        self.wait_until(|inner| {
            if inner.epochs[pair] != epoch {
                return Ok(());
            }
            match inner.disconnected_since[pair].map(|since| since + KEEP_ALIVE) {
                Some(end) if end <= Instant::now() => Ok(()),
                end => Err(end),
            }
        })
        .await;
    }

    /// Waits until the link is not blocked.
    async fn wait_unblocked(&self, from: usize, to: usize) {
        let link = from * self.nodes + to;
        self.wait_until(|inner| if inner.links[link].blocks > 0 { Err(None) } else { Ok(()) })
            .await;
    }

    fn is_dead(&self, one: usize, other: usize) -> bool {
        let since = self.inner.lock().disconnected_since[self.pair(one, other)];
        since.is_some_and(|since| since.elapsed() >= KEEP_ALIVE)
    }
}

fn unavailable(message: &'static str) -> StdError {
    Box::new(Status::unavailable(message))
}

/// Returns the timeout in the request's `grpc-timeout` header.
fn grpc_timeout(request: &http::Request<Body>) -> Option<Duration> {
    let text = request.headers().get("grpc-timeout")?.to_str().ok()?;
    let (number, unit) = text.split_at_checked(text.len() - 1)?;
    let number = number.parse().ok()?;
    match unit {
        "S" => Some(Duration::from_secs(number)),
        "m" => Some(Duration::from_millis(number)),
        "u" => Some(Duration::from_micros(number)),
        "n" => Some(Duration::from_nanos(number)),
        _ => None,
    }
}

/// Delivers one call.
pub(crate) async fn call(
    world: Arc<World>,
    from: usize,
    address: String,
    request: http::Request<Body>,
) -> Result<http::Response<Body>, StdError> {
    let Some(to) = world.index_of(&address) else { return Err(unavailable("no such host")) };
    let limit = grpc_timeout(&request);
    let number = world.network.next_call();
    let method = request.uri().path().rsplit('/').next().unwrap_or_default().to_owned();
    trace_call!(world, "call {number} n{from}>n{to} {method}");
    let wire = Call { world, from, to, number, method };
    let exchange = wire.exchange(request);
    let result = match limit {
        None => exchange.await,
        Some(limit) => match timeout(limit, exchange).await {
            Ok(result) => result,
            Err(_) => Err(Box::new(Status::cancelled("Timeout expired")) as StdError),
        },
    };
    if let Err(error) = &result {
        trace_call!(wire.world, "call {number} failed: {error}");
    }
    result
}

/// A body frame, an error or the end of a body, with its arrival time.
type TimedPart = (Instant, Part);
/// Response headers and a stream of body frames.
type StreamedResponse = http::Response<mpsc::Receiver<TimedPart>>;

/// One call in flight.
#[derive(Clone)]
struct Call {
    world: Arc<World>,
    from: usize,
    to: usize,
    number: u64,
    method: String,
}

impl Call {
    async fn exchange(
        &self,
        request: http::Request<Body>,
    ) -> Result<http::Response<Body>, StdError> {
        let resolved_at = *self.world.simulated_host(self.from).resolved_at.lock();
        if resolved_at > Instant::now() {
            sleep_until(resolved_at).await;
        }
        let network = &self.world.network;
        let epoch = network.epoch(self.from, self.to);
        if network.is_dead(self.from, self.to) {
            sleep(CONNECT_TIMEOUT).await;
            return Err(unavailable("connect timeout"));
        }
        let stopped = CancellationToken::new();
        let guard = stopped.clone().drop_guard();
        let response = self.deliver(request, epoch, &stopped);
        tokio::select! {
            biased;
            response = response => response.map(|response| response.map(|incoming| with_guard(incoming, guard))),
            () = network.wait_disconnected(self.from, self.to, epoch) => Err(unavailable("connection lost")),
        }
    }

    async fn deliver(
        &self,
        request: http::Request<Body>,
        epoch: u64,
        stopped: &CancellationToken,
    ) -> Result<http::Response<Incoming>, StdError> {
        let (parts, body) = request.into_parts();
        let body = if DUPLICABLE_METHODS.contains(&self.method.as_str()) {
            let message = BufferedBody::read(body).await?;
            if self.world.network.should_duplicate(self.from, self.to) {
                self.send_duplicate(http::Request::from_parts(
                    parts.clone(),
                    message.clone().into_body(),
                ));
            }
            message.into_body()
        } else {
            body
        };
        sleep(self.world.network.delay(self.from, self.to)).await;
        self.world.network.wait_unblocked(self.from, self.to).await;
        let (out, sent) = mpsc::channel(MAX_IN_FLIGHT);
        drop(self.host(self.from).run(send_body(self.clone(), self.from, self.to, body, out)));
        let incoming = self.transmit_body(self.from, self.to, sent, epoch, stopped);
        let response = self.dispatch(http::Request::from_parts(parts, Body::new(incoming)))?;
        let response = response.await.map_err(|_| unavailable("connection reset"))?;
        let (parts, sent) = response.into_parts();
        let incoming = self.transmit_body(self.to, self.from, sent, epoch, stopped);
        sleep(self.world.network.delay(self.to, self.from)).await;
        self.world.network.wait_unblocked(self.to, self.from).await;
        Ok(http::Response::from_parts(parts, incoming))
    }

    /// Handles the request in a task of the target node. That task also sends the response body.
    fn dispatch(
        &self,
        request: http::Request<Body>,
    ) -> Result<oneshot::Receiver<StreamedResponse>, StdError> {
        let Some(mut calls) = self.world.calls(self.to) else {
            return Err(unavailable("connection refused"));
        };
        let (response, response_receiver) = oneshot::channel();
        let wire = self.clone();
        let handle = async move {
            let (parts, body) = calls.call(request).await.into_parts();
            if wire.method == "Vote" {
                wire.world.on_vote(wire.to);
            }
            let (out, sent) = mpsc::channel(MAX_IN_FLIGHT);
            // The caller may have canceled the call.
            if response.send(http::Response::from_parts(parts, sent)).is_ok() {
                let (from, to) = (wire.to, wire.from);
                send_body(wire, from, to, body, out).await;
            }
        };
        drop(self.host(self.to).run(handle));
        Ok(response_receiver)
    }

    /// Delivers a duplicate of the request after a delay and discards the response.
    fn send_duplicate(&self, request: http::Request<Body>) {
        let wire = self.clone();
        let later = wire.world.network.random_millis(1..1500);
        trace!(wire.world, "call {} is duplicated", wire.number);
        self.world.spawn(async move {
            sleep(later).await;
            wire.world.network.wait_unblocked(wire.from, wire.to).await;
            if let Ok(response) = wire.dispatch(request) {
                drop(response.await);
            }
        });
    }

    fn host(&self, index: usize) -> Host {
        self.world.host(index)
    }

    /// Carries a body from one node to another.
    fn transmit_body(
        &self,
        from: usize,
        to: usize,
        mut sent: mpsc::Receiver<TimedPart>,
        epoch: u64,
        stopped: &CancellationToken,
    ) -> Incoming {
        let (arrive, arrived) = mpsc::channel(MAX_IN_FLIGHT);
        let mut delivery = FrameDelivery { wire: self.clone(), from, to, pending: None };
        let (stopped, is_request) = (stopped.clone(), from == self.from);
        self.world.spawn(async move {
            let network = &delivery.wire.world.clone().network;
            tokio::select! {
                biased;
                () = network.wait_disconnected(from, to, epoch) => {}
                () = stopped.cancelled() => if is_request {
                    // The caller canceled, but frames that it already sent are still delivered.
                    sent.close();
                    tokio::select! {
                        biased;
                        () = network.wait_disconnected(from, to, epoch) => {}
                        () = delivery.run(&mut sent, &arrive) => {}
                    }
                },
                () = delivery.run(&mut sent, &arrive) => {}
            }
            // Report a connection reset if the channel has capacity. A reader that has already seen
            // the end of the body ignores it.
            drop(arrive.try_send(Err(Status::unavailable("connection reset"))));
        });
        Incoming::new(arrived)
    }
}

/// Sends a body. Runs as a task of the sending node.
async fn send_body(wire: Call, from: usize, to: usize, body: Body, out: mpsc::Sender<TimedPart>) {
    let mut parts = Part::read(body);
    while let Some(part) = parts.next().await {
        let rate = wire.world.network.link(from, to).bytes_per_second;
        for part in part.paced(rate) {
            let part = part.await;
            let at = Instant::now() + wire.world.network.delay(from, to);
            if out.send((at, part)).await.is_err() {
                return;
            }
        }
    }
}

/// Delivers frames in order, each at its arrival time.
struct FrameDelivery {
    wire: Call,
    from: usize,
    to: usize,
    pending: Option<(Instant, Part)>,
}

impl FrameDelivery {
    async fn run(
        &mut self,
        sent: &mut mpsc::Receiver<TimedPart>,
        arrive: &mpsc::Sender<Result<Part, Status>>,
    ) {
        let (from, to) = (self.from, self.to);
        let wire = self.wire.clone();
        let network = &wire.world.network;
        loop {
            if self.pending.is_none() {
                self.pending = sent.recv().await;
            }
            let Some((at, _)) = &self.pending else { break };
            sleep_until(*at).await;
            network.wait_unblocked(from, to).await;
            let Some((_, part)) = self.pending.take() else { break };
            let bytes = part.data().map(Bytes::as_ref).unwrap_or_default();
            trace_call!(
                wire.world,
                "call {} n{from}>n{to} {} bytes {:08x}",
                wire.number,
                bytes.len(),
                digest(bytes, wire.world.dir.path())
            );
            let is_duplicated = wire.method == "Forward" && network.should_duplicate(from, to);
            if is_duplicated && let Some(data) = part.data() {
                trace!(wire.world, "call {} is duplicated", wire.number);
                if arrive.send(Ok(Part::from_data(data.clone()))).await.is_err() {
                    return;
                }
            }
            let is_end = part.is_end();
            if arrive.send(Ok(part)).await.is_err() || is_end {
                return;
            }
        }
        // The sender crashed or canceled in the middle of the body.
        network.wait_unblocked(from, to).await;
    }
}

/// Keeps the call alive until its response body is dropped.
fn with_guard(incoming: Incoming, guard: DropGuard) -> Body {
    Body::new(incoming.with_guard(guard))
}
