//! The Java 2.5.1, Go 2.3.5 and Python 3.2.0 SDKs, whose instance belongs to a gRPC connection. The
//! numbers come from each SDK's RPC client and redo service.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::testing::discovery::{RejectionFormat, THROTTLE, naming_rejection};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::client_network::{Address, RETRANSMISSION, SocketError};
use super::frontend::Frontend;
use super::provider::{ClientEvent, Provider, Sdk};
use crate::random::Random;

/// The timeout of a connection attempt, a health check and, except in Go, a request.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The interval of health checks, and the idle time after which one is sent.
const HEALTH_INTERVAL: Duration = Duration::from_secs(5);
/// The delay between connection attempts grows by this much with each pass through the servers.
const BACKOFF_STEP: Duration = Duration::from_millis(100);
const MAX_BACKOFF_STEPS: usize = 50;
/// The time that Go and Python wait after the setup of a connection.
const SETUP_WAIT: Duration = Duration::from_millis(100);
/// The delay after which Python's channel connects again, within the timeout of one attempt.
const REDIAL_DELAY: Duration = Duration::from_secs(1);
/// The attempts of a request that gets an `ErrorResponse` or no response, within its timeout.
const ATTEMPTS: u32 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Request {
    Register,
    Deregister,
}

/// The result of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Accepted,
    /// A response of the request's own type reports a failure.
    Refused,
    /// The client has received an `ErrorResponse`, or no response.
    Error,
}

/// The differences between the SDKs.
#[derive(Debug, Clone, Copy)]
struct Behavior {
    version: &'static str,
    health_attempts: u32,
    request_timeout: Duration,
    /// The interval of the task that registers again. Go has none, and registers when it connects.
    redo_interval: Option<Duration>,
    /// The steps of the delay during the first pass through the servers.
    first_backoff: usize,
}

impl Behavior {
    const fn new(sdk: Sdk) -> Self {
        let java = Self {
            version: "Nacos-Java-Client:v2.5.1",
            health_attempts: 4,
            request_timeout: TIMEOUT,
            redo_interval: Some(Duration::from_secs(3)),
            first_backoff: 1,
        };
        match sdk {
            Sdk::Java1 | Sdk::Java2 => java,
            Sdk::Go => Self {
                version: "Nacos-Go-Client:v2.3.5",
                health_attempts: 1,
                request_timeout: Duration::from_secs(10),
                redo_interval: None,
                first_backoff: 0,
            },
            Sdk::Python => Self {
                version: "Nacos-Python-Client:v3.2.0",
                health_attempts: 1,
                redo_interval: Some(Duration::from_secs(30)),
                ..java
            },
        }
    }
}

/// The client's end of a connection.
#[derive(Clone)]
struct Channel {
    frontend: Arc<Frontend>,
    number: u64,
}

impl PartialEq for Channel {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.frontend, &other.frontend) && self.number == other.number
    }
}

struct ClientState {
    /// The last connection. The client closes it only when it has another.
    channel: Option<Channel>,
    /// Whether the client takes that connection to be working.
    is_running: bool,
    /// Whether the client has yet to register on that connection, as far as it knows.
    must_register: bool,
    last_response: Instant,
    server_index: usize,
}

pub(super) struct GrpcClient {
    provider: Provider,
    behavior: Behavior,
    state: Mutex<ClientState>,
    reconnected: Notify,
}

impl GrpcClient {
    pub(super) fn new(provider: Provider, mut random: Random) -> Self {
        let state = ClientState {
            channel: None,
            is_running: false,
            must_register: true,
            last_response: Instant::now(),
            server_index: random.below(provider.servers.len()),
        };
        let behavior = Behavior::new(provider.sdk);
        Self { behavior, provider, state: Mutex::new(state), reconnected: Notify::new() }
    }

    /// Connects, registers the instance, and repeats both after each failure. Never returns.
    pub(super) async fn run(&self) {
        self.reconnect().await;
        self.register().await;
        if self.provider.sdk == Sdk::Python {
            // Python's stream and health check each start a reconnect, without excluding the other.
            let watch_stream = async {
                loop {
                    self.stream_end().await;
                    self.reconnect().await;
                }
            };
            let check_health = async {
                loop {
                    sleep(HEALTH_INTERVAL).await;
                    if !self.is_healthy().await {
                        self.reconnect().await;
                    }
                }
            };
            tokio::join!(biased; watch_stream, check_health, self.redo());
        } else {
            tokio::join!(biased; self.stay_connected(), self.redo());
        }
    }

    /// Waits until the client has replaced a connection.
    pub(super) async fn reconnected(&self) {
        self.reconnected.notified().await;
    }

    /// Deregisters the instance, if the client has a connection.
    pub(super) async fn deregister(&self) {
        if let Some(channel) = self.working_channel()
            && self.request(&channel, Request::Deregister).await == Outcome::Accepted
        {
            self.provider.record(ClientEvent::Deregistered { node: channel.frontend.node });
        }
    }

    /// Closes the connection, as the kernel does when the application exits.
    pub(super) fn exit(&self) {
        let channel = self.state.lock().channel.take();
        self.close(channel);
    }

    fn close(&self, channel: Option<Channel>) {
        if let Some(Channel { frontend, number }) = channel {
            drop(self.provider.network.send(&frontend, move |it, node| it.close(node, number)));
        }
    }

    async fn stay_connected(&self) {
        loop {
            let has_ended = timeout(HEALTH_INTERVAL, self.stream_end()).await.is_ok();
            if has_ended || !self.is_healthy().await {
                self.reconnect().await;
                if self.behavior.redo_interval.is_none() {
                    self.register().await;
                }
            }
        }
    }

    async fn redo(&self) {
        let Some(interval) = self.behavior.redo_interval else { return pending().await };
        loop {
            sleep(interval).await;
            self.register().await;
        }
    }

    /// Returns whether the client has received the end of a connection or, in Java, a request to move.
    fn has_ended(&self, Channel { frontend, number }: &Channel) -> bool {
        let network = &self.provider.network;
        let is_open = network.process(frontend).is_some() && frontend.is_open(*number);
        let obeys = self.provider.sdk == Sdk::Java2 && frontend.is_moving(*number);
        (!is_open || obeys) && !network.has_vanished(frontend.node)
    }

    async fn stream_end(&self) {
        loop {
            let channel = self.state.lock().channel.clone();
            if channel.is_some_and(|it| self.has_ended(&it)) {
                return;
            }
            sleep(RETRANSMISSION).await;
        }
    }

    async fn is_healthy(&self) -> bool {
        let is_active = self.state.lock().last_response.elapsed() < HEALTH_INTERVAL;
        is_active || self.check_health().await
    }

    async fn check_health(&self) -> bool {
        let Some(Channel { frontend, number }) = self.state.lock().channel.clone() else {
            return false;
        };
        for _ in 0..self.behavior.health_attempts {
            let check = move |it: &Frontend, _: &_| it.check_health(number);
            if self.provider.network.request(&frontend, TIMEOUT, check).await == Ok(true) {
                self.state.lock().last_response = Instant::now();
                return true;
            }
        }
        false
    }

    fn working_channel(&self) -> Option<Channel> {
        let state = self.state.lock();
        state.channel.clone().filter(|_| state.is_running)
    }

    /// Registers the instance, unless the client has done so on its connection. After a failure, Java
    /// and Python wait for their redo task. Go takes a typed response as final. After an error, it
    /// checks the connection or opens another, and either of those makes it register again.
    async fn register(&self) {
        while self.state.lock().must_register {
            let Some(channel) = self.working_channel() else { return };
            let outcome = self.request(&channel, Request::Register).await;
            if outcome == Outcome::Accepted {
                self.provider.record(ClientEvent::Registered { node: channel.frontend.node });
                let mut state = self.state.lock();
                state.must_register = state.channel != Some(channel);
            }
            if outcome != Outcome::Error || self.behavior.redo_interval.is_some() {
                return;
            }
            if !self.check_health().await {
                self.reconnect().await;
            }
        }
    }

    async fn request(&self, channel: &Channel, request: Request) -> Outcome {
        let deadline = Instant::now() + self.behavior.request_timeout;
        for _ in 0..ATTEMPTS {
            match timeout_at(deadline, self.attempt(channel, request)).await {
                Ok(Outcome::Error) => {}
                Ok(outcome) => {
                    self.state.lock().last_response = Instant::now();
                    return outcome;
                }
                Err(_) => break,
            }
        }
        Outcome::Error
    }

    async fn attempt(&self, Channel { frontend, number }: &Channel, request: Request) -> Outcome {
        let provider = self.provider.clone();
        let node = frontend.node;
        let number = *number;
        let handle = move |it: &Frontend, server: &_| {
            if it.is_open(number) && provider.network.is_overloaded(node) {
                provider.record(ClientEvent::Rejected { node });
                return Err(naming_rejection());
            }
            Ok(match request {
                Request::Register => {
                    provider.record(ClientEvent::Handled { node });
                    it.register(server, number, provider.port)
                }
                Request::Deregister => it.deregister(server, number, provider.port),
            })
        };
        match self.provider.network.send(frontend, handle).await {
            Ok(Ok(true)) => Outcome::Accepted,
            Ok(Ok(false)) | Err(_) => Outcome::Error,
            Ok(Err(format)) => {
                sleep(THROTTLE).await;
                match format {
                    RejectionFormat::Typed => Outcome::Refused,
                    RejectionFormat::Generic => Outcome::Error,
                }
            }
        }
    }

    /// Tries the servers in turn until one accepts, and then closes the previous connection.
    async fn reconnect(&self) {
        self.state.lock().is_running = false;
        self.provider.record(ClientEvent::Disconnected);
        let servers = &self.provider.servers;
        let mut failures = 0;
        let channel = loop {
            let index = {
                let mut state = self.state.lock();
                state.server_index = (state.server_index + 1) % servers.len();
                state.server_index
            };
            if let Some(channel) = self.connect(servers[index]).await {
                break channel;
            }
            let steps = failures / servers.len() + self.behavior.first_backoff;
            let steps = u32::try_from(steps.min(MAX_BACKOFF_STEPS)).expect("a small number");
            sleep(BACKOFF_STEP * steps).await;
            failures += 1;
        };
        let mut state = self.state.lock();
        if state.is_running {
            self.provider.record(ClientEvent::ReconnectedTwice);
        }
        self.provider.record(ClientEvent::Connected { node: channel.frontend.node });
        if state.channel.is_some() {
            self.reconnected.notify_one();
        }
        self.close(state.channel.replace(channel));
        state.is_running = true;
        state.must_register = true;
        state.last_response = Instant::now();
    }

    async fn connect(&self, address: Address) -> Option<Channel> {
        let network = &self.provider.network;
        let deadline = Instant::now() + TIMEOUT;
        let mut connected = network.connect(address, TIMEOUT).await;
        // Python waits for its channel to become ready, even if the connection is refused.
        if self.provider.sdk == Sdk::Python && matches!(connected, Err(SocketError::Refused)) {
            sleep(REDIAL_DELAY).await;
            connected = network.connect(address, TIMEOUT - REDIAL_DELAY).await;
            if connected.is_err() {
                sleep_until(deadline).await;
            }
        }
        let frontend = connected.ok()?;
        // The server check has no effect on the server, so a paused one forgets an attempt that timed out.
        timeout_at(deadline, network.send(&frontend, |_, _| ())).await.ok()?.ok()?;
        let version = self.behavior.version;
        let port = self.provider.port;
        let setup = move |it: &Frontend, node: &_| it.accept(node, version, port);
        let accepted = network.request(&frontend, TIMEOUT, setup).await;
        sleep(SETUP_WAIT).await;
        Some(Channel { frontend, number: accepted.ok()?? })
    }
}
