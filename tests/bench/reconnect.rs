//! The `reconnect` scenario: a fleet of clients, with authentication and TLS, loses one node and
//! then all three.
//!
//! A client counts as served once it has listened, registered and subscribed again, and has
//! complete instance lists. No client ever stops, so any instance that is missing from a list is
//! missing in error.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use parking_lot::Mutex;
use tokio::runtime::Runtime;

use self::fleet::{Counts, Progress, Role, SdkClient, SdkFleet};
use crate::cluster::{Cluster, Kind};
use crate::grpc::session::Profile;
use crate::measure::median;
use crate::options::Options;
use crate::report::{self, Table, at_most};
use crate::{access, process, raft_state, wait, writes};

mod fleet;
mod tls;

const NODES: usize = 3;
const DEFAULT_CLIENTS: usize = 15_000;
const DEFAULT_SERVICES: usize = 1000;
const TLS_FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fixtures/tls");
const TIMEOUT: Duration = Duration::from_secs(180);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Delay between starting one client and the next, at the beginning of a round.
const START_INTERVAL: Duration = Duration::from_millis(1);
/// Time for the first pushes to finish before memory is measured.
const SETTLE: Duration = Duration::from_secs(3);

/// A failure to inject, and the target for the time until all clients are served again.
struct Outage {
    name: &'static str,
    /// The node that is killed, or `None` if all nodes are killed and restarted.
    node: Option<usize>,
    max_seconds: f64,
}

/// The connections of one round. Dropping it disconnects them.
struct Storm {
    runtime: Runtime,
    fleet: Arc<SdkFleet>,
    connections: Vec<Arc<Mutex<Progress>>>,
}

/// Measures each system once per round and prints a recovery table and a memory table.
pub(crate) fn run(options: &Options, open_files: usize) -> anyhow::Result<()> {
    let fleet = options.fleet.clients.unwrap_or(DEFAULT_CLIENTS);
    let services = options.fleet.services.unwrap_or(DEFAULT_SERVICES);
    ensure!(
        (options.fleet.subscriptions.max(1)..=fleet).contains(&services),
        "--services must be at least --subscriptions and at most --fleet"
    );
    let connections = fleet * roles(options).len();
    // After a full restart, all clients may connect to the node that starts first.
    process::check_connection_limits(connections, connections, open_files)?;
    let mut recovery = Table::new(&[
        "failure",
        "system",
        "all served s",
        "median s",
        "unserved",
        "on killed nodes",
        "disconnects",
        "failed connects",
        "elections",
        "terms",
        "lists",
        "short lists",
        "missing instances",
        "generator CPU s",
    ]);
    let mut memory =
        Table::new(&["system", "RSS MB without clients", "RSS MB", "kB per connection"]);
    for round in 1..=options.rounds {
        for kind in options.select(&[Kind::Quorate]) {
            report::progress(&format!("reconnect, {}, round {round}", kind.name()));
            if let Err(error) = measure(kind, options, &mut recovery, &mut memory) {
                report::skip(kind, &error);
            }
        }
    }
    recovery.print(&format!("reconnect: {fleet} clients on {connections} connections; losing the leader takes one election"));
    memory
        .print("reconnect: memory of all nodes, including listeners, instances and subscriptions");
    Ok(())
}

const fn roles(options: &Options) -> &'static [Role] {
    if options.reconnect.split_connections { &[Role::Config, Role::Naming] } else { &[Role::Both] }
}

fn measure(
    kind: Kind,
    options: &Options,
    recovery: &mut Table,
    memory: &mut Table,
) -> anyhow::Result<()> {
    let mut cluster = start_cluster(kind, options)?;
    let token =
        access::enforce_and_log_in(&cluster, options, &[("config", "r"), ("naming", "rw")])?;
    std::thread::sleep(SETTLE);
    let before = cluster.resource_usage()?.rss_bytes as f64;
    let storm = Storm::start(&cluster, token, options)?;
    std::thread::sleep(SETTLE);
    let after = cluster.resource_usage()?.rss_bytes as f64;
    memory.row(vec![
        kind.name().to_owned(),
        format!("{:.0}", before / 1e6),
        format!("{:.0}", after / 1e6),
        format!("{:.1}", (after - before) / 1e3 / storm.connections.len() as f64),
    ]);
    let leader = raft_state::await_leader(&cluster)?;
    let (name, node) = if options.reconnect.kill_follower {
        ("kill a follower", (leader + 1) % NODES)
    } else {
        ("kill the leader", leader)
    };
    for outage in [
        Outage { name, node: Some(node), max_seconds: 10.0 },
        Outage { name: "restart all", node: None, max_seconds: 30.0 },
    ] {
        report::progress(outage.name);
        recovery.row(storm.observe(&mut cluster, &outage, options)?);
    }
    Ok(())
}

/// Starts three nodes with TLS for clients and between nodes, and publishes the configs.
fn start_cluster(kind: Kind, options: &Options) -> anyhow::Result<Cluster> {
    let mut cluster = Cluster::prepare(kind, NODES, options)?;
    cluster.share_secret()?;
    cluster.set_variable("QUORATE_TLS_CERTIFICATE_FILE", &format!("{TLS_FIXTURES}/server.pem"));
    cluster.set_variable("QUORATE_TLS_KEY_FILE", &format!("{TLS_FIXTURES}/server.key"));
    cluster.spawn_all()?;
    cluster.await_writes()?;
    writes::fill(&cluster, options.keys, fleet::CONFIG_BYTES)?;
    Ok(cluster)
}

impl Storm {
    /// Starts the clients gradually and waits until all are served.
    fn start(cluster: &Cluster, token: String, options: &Options) -> anyhow::Result<Self> {
        let sizes = &options.fleet;
        let fleet = Arc::new(SdkFleet {
            nodes: (0..NODES).map(|node| cluster.grpc_address(node)).collect::<Result<_, _>>()?,
            profile: Profile {
                tls: Some(tls::connector()?),
                token,
                keep: usize::MAX,
                connect_timeout: fleet::CONNECT_TIMEOUT,
                request_timeout: fleet::REQUEST_TIMEOUT,
            },
            clients: sizes.clients.unwrap_or(DEFAULT_CLIENTS),
            services: sizes.services.unwrap_or(DEFAULT_SERVICES),
            subscriptions: sizes.subscriptions,
            listens: sizes.listens,
            keys: options.keys.max(1),
            may_subscribe: AtomicBool::new(false),
            healthy: regex::bytes::Regex::new(r#""healthy":true"#)?,
            counts: Mutex::default(),
        });
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(options.threads.max(1)).enable_all().build()?;
        let mut storm = Self { runtime, fleet, connections: Vec::new() };
        for number in 0..storm.fleet.clients {
            for &role in roles(options) {
                let (fleet, progress) = (Arc::clone(&storm.fleet), Arc::default());
                storm.connections.push(Arc::clone(&progress));
                storm.runtime.spawn(SdkClient { fleet, number, role, progress }.run());
            }
            std::thread::sleep(START_INTERVAL);
        }
        storm.await_all("every client to register", |it| it.is_registered)?;
        storm.fleet.may_subscribe.store(true, Ordering::Relaxed);
        storm.await_all("every client to be served", |it| it.served_at.is_some())?;
        for address in &storm.fleet.nodes {
            storm.runtime.spawn(Arc::clone(&storm.fleet).audit(*address));
        }
        Ok(storm)
    }

    fn progress(&self) -> impl Iterator<Item = Progress> {
        self.connections.iter().map(|progress| *progress.lock())
    }

    fn await_all(&self, description: &str, is_done: fn(Progress) -> bool) -> anyhow::Result<()> {
        let done = wait::until(description, TIMEOUT, || {
            std::thread::sleep(POLL_INTERVAL);
            Ok(self.progress().all(is_done).then_some(()))
        });
        done.with_context(|| format!("client errors: {:?}", self.fleet.counts.lock().errors.keys()))
    }

    /// Prints the clients' errors, and when the last client completed each step.
    fn explain(&self, counts: &Counts, started: Instant) {
        for (error, (count, last)) in &counts.errors {
            report::progress(&format!("{count} times until {:.1?}: {error}", *last - started));
        }
        let last = |step: fn(Progress) -> Option<Instant>| {
            self.progress().filter_map(step).max().unwrap_or(started) - started
        };
        let (connected, subscribed) = (last(|it| it.connected_at), last(|it| it.subscribed_at));
        let on_node = |node| self.progress().filter(|it| it.node == node).count();
        let connections: Vec<_> = (0..NODES).map(on_node).collect();
        report::progress(&format!(
            "last connection after {connected:.1?}, last subscription after {subscribed:.1?}; per node: {connections:?}"
        ));
    }

    /// Causes an outage, watches the recovery and returns its table row.
    fn observe(
        &self,
        cluster: &mut Cluster,
        outage: &Outage,
        options: &Options,
    ) -> anyhow::Result<Vec<String>> {
        let is_killed = |node| outage.node.is_none_or(|killed| killed == node);
        let affected = self.progress().filter(|it| is_killed(it.node)).count();
        let first_term =
            raft_states(cluster).map(|it| it.term).max().context("no node responds")?;
        let (mut last_term, mut elections) = (first_term, BTreeSet::new());
        *self.fleet.counts.lock() = Counts::default();
        let (started, cpu_before) = (Instant::now(), process::cpu_time(std::process::id())?);
        if let Some(node) = outage.node {
            cluster.stop_node(node, false)?;
        } else {
            cluster.kill_all()?;
            cluster.spawn_all()?;
        }
        // Ignore a time from before the outage if the client's node was killed, because the client
        // may not have noticed yet.
        let served_at =
            |it: Progress| it.served_at.filter(|at| *at > started || !is_killed(it.node));
        let (mut recovery_cpu, mut served) = (None, Vec::new());
        loop {
            std::thread::sleep(POLL_INTERVAL);
            cluster.check_alive()?;
            for state in raft_states(cluster) {
                last_term = last_term.max(state.term);
                if state.is_leader() && state.term > first_term {
                    elections.insert(state.term);
                }
            }
            // Stop timing once all clients are served. Rebalancing moves some of them later.
            if recovery_cpu.is_none() {
                served = self.progress().filter_map(served_at).collect();
            }
            let is_complete = served.len() == self.connections.len();
            if is_complete && recovery_cpu.is_none() {
                recovery_cpu = Some(process::cpu_time(std::process::id())? - cpu_before);
            }
            let observation = Duration::from_secs(options.reconnect.observe_seconds);
            if started.elapsed() >= if is_complete { observation } else { observation.max(TIMEOUT) }
            {
                break;
            }
        }
        let unserved = self.connections.len() - served.len();
        let seconds =
            || served.iter().filter(|at| **at > started).map(|at| (*at - started).as_secs_f64());
        let slowest = if unserved > 0 { f64::INFINITY } else { seconds().fold(0.0, f64::max) };
        let counts = std::mem::take(&mut *self.fleet.counts.lock());
        self.explain(&counts, started);
        Ok(vec![
            outage.name.to_owned(),
            cluster.kind.name().to_owned(),
            at_most(slowest, 1, (cluster.kind == Kind::Quorate).then_some(outage.max_seconds)),
            format!("{:.1}", median(seconds())),
            unserved.to_string(),
            affected.to_string(),
            counts.disconnects.to_string(),
            counts.failed_connects.to_string(),
            elections.len().to_string(),
            (last_term - first_term).to_string(),
            counts.lists.to_string(),
            counts.short_lists.to_string(),
            counts.missing_instances.to_string(),
            recovery_cpu.map_or_else(|| "-".to_owned(), |cpu| format!("{:.1}", cpu.as_secs_f64())),
        ])
    }
}

/// Returns the states of the nodes that respond.
fn raft_states(cluster: &Cluster) -> impl Iterator<Item = raft_state::RaftState> {
    (0..NODES).filter_map(|node| raft_state::read(cluster, node).ok())
}
