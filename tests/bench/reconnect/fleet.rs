//! Clients that reconnect and restore their state as the Java SDK does.
//!
//! A client moves to the next node when its connection fails, like the SDK's `RpcClient.reconnect`.
//! It listens to its configs again immediately, but registers and subscribes only when its periodic
//! redo task next runs, like the SDK's `NamingGrpcRedoService`. It keeps its access token. Unlike
//! the SDK, it also reconnects after an error response.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use parking_lot::Mutex;
use regex::bytes::Regex;
use tokio::time::{Interval, MissedTickBehavior, sleep};

use crate::grpc::session::{Profile, Received, Session, instance_ip};
use crate::http::{self, GROUP};

/// Size of each config, in bytes.
pub(super) const CONFIG_BYTES: usize = 128;
/// The Java SDK's timeout for `ServerCheckRequest`, the first request on a new connection.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Request timeout. The Java SDK gives up on a connection after three attempts of 3 s each.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(9);
const REDO_INTERVAL: Duration = Duration::from_secs(3);
/// Idle time after which the SDK sends a health check.
const KEEP_ALIVE: Duration = Duration::from_secs(5);
/// The delay after a failed attempt grows by this much with each pass over the nodes.
const BACKOFF_STEP: Duration = Duration::from_millis(100);
const MAX_BACKOFF_STEPS: usize = 50;
/// Interval between the queries that check each node's instance lists.
const QUERY_INTERVAL: Duration = Duration::from_millis(20);

/// The requests that a connection carries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Config,
    Naming,
    Both,
}

/// The progress of one connection.
#[derive(Clone, Copy, Default)]
pub(super) struct Progress {
    pub(super) node: usize,
    /// Times at which the connection completed its handshake and its last subscription.
    pub(super) connected_at: Option<Instant>,
    pub(super) subscribed_at: Option<Instant>,
    /// Whether the connection has listened to its configs and registered its instance.
    pub(super) is_registered: bool,
    /// Time at which the connection, having also subscribed, first had complete instance lists.
    pub(super) served_at: Option<Instant>,
}

/// Event counts since the start of a phase.
#[derive(Default)]
pub(super) struct Counts {
    pub(super) disconnects: usize,
    pub(super) failed_connects: usize,
    pub(super) lists: usize,
    /// Number of instance lists that lacked a live instance. The next field is the total number of
    /// missing instances.
    pub(super) short_lists: usize,
    pub(super) missing_instances: usize,
    /// The number of occurrences of each error, and the time of the last one.
    pub(super) errors: BTreeMap<String, (usize, Instant)>,
}

impl Counts {
    fn record_error(&mut self, error: &anyhow::Error) {
        let seen = self.errors.entry(format!("{error:#}")).or_insert((0, Instant::now()));
        *seen = (seen.0 + 1, Instant::now());
    }
}

/// The state that all clients share. Client `n` has an instance in service `n % services`.
pub(super) struct SdkFleet {
    pub(super) nodes: Vec<SocketAddr>,
    pub(super) profile: Profile,
    pub(super) clients: usize,
    pub(super) services: usize,
    pub(super) subscriptions: usize,
    pub(super) listens: usize,
    pub(super) keys: u64,
    /// Whether clients may subscribe. It is set once all instances are registered, so that the
    /// initial registrations cause few pushes.
    pub(super) may_subscribe: AtomicBool,
    /// A pattern that matches once for each healthy instance in the JSON of an instance list.
    pub(super) healthy: Regex,
    pub(super) counts: Mutex<Counts>,
}

impl SdkFleet {
    fn members(&self, service: usize) -> impl ExactSizeIterator<Item = usize> {
        (service..self.clients).step_by(self.services)
    }

    fn record_list(&self, missing: usize) {
        let mut counts = self.counts.lock();
        counts.lists += 1;
        counts.short_lists += usize::from(missing > 0);
        counts.missing_instances += missing;
    }

    /// Queries one node for each service in turn, and records how many expected instance addresses
    /// are missing. This is stricter than the clients' own check, which only counts the instances.
    pub(super) async fn audit(self: Arc<Self>, address: SocketAddr) {
        let mut service = 0;
        loop {
            if let Ok(mut session) = Session::connect(address, "naming", &self.profile).await {
                while let Ok(response) = session.query(&service_name(service)).await {
                    let hosts = response.hosts().unwrap_or_default();
                    let is_listed = |client| {
                        let ip = u32::try_from(client).map(instance_ip);
                        hosts.iter().any(|host| host.healthy && Ok(host.ip) == ip)
                    };
                    self.record_list(self.members(service).filter(|it| !is_listed(*it)).count());
                    service = (service + 1) % self.services;
                    sleep(QUERY_INTERVAL).await;
                }
            }
            sleep(BACKOFF_STEP).await;
        }
    }
}

fn service_name(service: usize) -> String {
    format!("service-{service}")
}

/// One connection of a client.
pub(super) struct SdkClient {
    pub(super) fleet: Arc<SdkFleet>,
    pub(super) number: usize,
    pub(super) role: Role,
    pub(super) progress: Arc<Mutex<Progress>>,
}

impl SdkClient {
    /// Stays connected to some node until the task is dropped.
    pub(super) async fn run(self) {
        let fleet = &self.fleet;
        // Offset each client's redo timer, because the timers of independent processes would not be
        // aligned.
        let phase = REDO_INTERVAL.mul_f64((self.number as f64 * 0.618_034).fract());
        let mut redo = tokio::time::interval_at(tokio::time::Instant::now() + phase, REDO_INTERVAL);
        redo.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let module = if self.role == Role::Config { "config" } else { "naming" };
        let mut failures = 0;
        for (node, address) in
            fleet.nodes.iter().enumerate().cycle().skip(self.number % fleet.nodes.len())
        {
            match Session::connect(*address, module, &fleet.profile).await {
                Ok(session) => {
                    failures = 0;
                    *self.progress.lock() = Progress {
                        node,
                        connected_at: Some(Instant::now()),
                        ..Progress::default()
                    };
                    let Err(error) = self.serve(session, &mut redo).await;
                    *self.progress.lock() = Progress::default();
                    let mut counts = fleet.counts.lock();
                    counts.disconnects += 1;
                    counts.record_error(&error);
                }
                Err(error) => {
                    {
                        let mut counts = fleet.counts.lock();
                        counts.failed_connects += 1;
                        counts.record_error(&error);
                    }
                    let steps = (failures / fleet.nodes.len() + 1).min(MAX_BACKOFF_STEPS);
                    failures += 1;
                    sleep(BACKOFF_STEP.mul_f64(steps as f64)).await;
                }
            }
        }
    }

    /// Restores the client's state on a new connection and uses it until it fails.
    async fn serve(&self, mut session: Session, redo: &mut Interval) -> anyhow::Result<Infallible> {
        let fleet = &self.fleet;
        let connected = tokio::time::Instant::now();
        if self.role != Role::Naming {
            session.request("ConfigBatchListenRequest", self.listen_request()).await?;
        }
        let mut is_registered = self.role == Role::Config;
        let mut is_subscribed = is_registered;
        // The subscribed services whose latest list lacks an instance.
        let mut incomplete = Vec::new();
        loop {
            {
                let mut progress = self.progress.lock();
                progress.is_registered = is_registered;
                if is_subscribed {
                    progress.subscribed_at.get_or_insert_with(Instant::now);
                }
                if is_subscribed && incomplete.is_empty() {
                    progress.served_at.get_or_insert_with(Instant::now);
                }
            }
            tokio::select! {
                push = session.next_push() => self.check_list(&push?, &mut incomplete)?,
                // Ignore a tick from before this connection was opened. The SDK's redo task would
                // have done nothing then.
                due = redo.tick(), if !is_subscribed => if due >= connected {
                    if !is_registered {
                        let service = service_name(self.number % fleet.services);
                        session.update_instance("registerInstance", &service, u32::try_from(self.number)?, "1").await?;
                        is_registered = true;
                    }
                    is_subscribed = fleet.may_subscribe.load(Ordering::Relaxed);
                    for offset in (1..=fleet.subscriptions).filter(|_| is_subscribed) {
                        let service = service_name((self.number + offset) % fleet.services);
                        self.check_list(&session.subscribe(&service).await?, &mut incomplete)?;
                    }
                },
                () = sleep(KEEP_ALIVE) => {
                    session.request("HealthCheckRequest", "{}".to_owned()).await?;
                }
            }
        }
    }

    /// Counts the healthy instances if the message contains a list.
    fn check_list(&self, message: &Received, incomplete: &mut Vec<usize>) -> anyhow::Result<()> {
        if message.list_bytes().is_none() {
            return Ok(());
        }
        let service =
            message.text_after(r#""name":"service-"#).context("a list has no name")?.parse()?;
        let listed = self.fleet.healthy.find_iter(&message.bytes).count();
        let missing = self.fleet.members(service).len().saturating_sub(listed);
        self.fleet.record_list(missing);
        incomplete.retain(|other| *other != service);
        if missing > 0 {
            incomplete.push(service);
        }
        Ok(())
    }

    fn listen_request(&self) -> String {
        let context = |offset| {
            let key = (self.number * self.fleet.listens + offset) as u64 % self.fleet.keys;
            let (data_id, md5) =
                (http::data_id(key), http::hex_md5(&crate::values::value(key, CONFIG_BYTES)));
            format!(r#"{{"dataId":"{data_id}","group":"{GROUP}","tenant":"","md5":"{md5}"}}"#)
        };
        let contexts: Vec<_> = (0..self.fleet.listens).map(context).collect();
        format!(r#"{{"listen":true,"configListenContexts":[{}]}}"#, contexts.join(","))
    }
}
