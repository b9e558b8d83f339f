//! The `large-service` scenario: the latency of unrelated publishes on the leader while it pushes a
//! large service to many subscribers.
//!
//! Each round starts a new cluster and has three phases: no changes, a few single changes, and a
//! rolling deploy. A phase ends when the last subscriber has the final list.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::task::JoinSet;

use self::clients::{Deliveries, NEW_VERSION, OLD_VERSION, SERVICE};
use self::probe::Sample;
use crate::cluster::{Cluster, Kind};
use crate::grpc::session::{HEAD_BYTES, Session};
use crate::measure::{histogram, micros};
use crate::options::{LargeServiceOptions, Options};
use crate::report::{self, Table, at_most};
use crate::{process, raft_state, wait};

mod clients;
mod probe;

const NODES: usize = 3;
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How many bytes smaller than the final query response a push may be and still count as the final
/// instance list. The fields after the list differ between the two, by less than any change grows
/// the list.
const TRAILER_BYTES: usize = 16;
/// Targets for the p99 and maximum latency of the unrelated config publishes, in milliseconds.
const MAX_P99_MS: f64 = 100.0;
const MAX_LATENCY_MS: f64 = 250.0;

/// The timeline of one phase.
struct Phase {
    name: &'static str,
    started: Instant,
    /// The time at which the last change was due.
    last_change: Instant,
    /// The time at which the last subscriber had the final list.
    ended: Instant,
}

/// The clients of one round. Dropping it disconnects them.
struct Deployment {
    /// One task per client. A task ends only on an error.
    tasks: JoinSet<anyhow::Result<()>>,
    runtime: Runtime,
    nodes: Vec<SocketAddr>,
    leader: SocketAddr,
    instances: u32,
    /// Time between one instance's replacement and the next during the rolling deploy.
    deploy_step: Duration,
    deploy: watch::Sender<bool>,
    subscribers: Vec<Deliveries>,
    list_bytes: usize,
}

/// Measures each system once per round and prints one table.
pub(crate) fn run(options: &Options, open_files: usize) -> anyhow::Result<()> {
    let LargeServiceOptions { instances, subscribers, .. } = options.large_service;
    let connections = instances as usize + subscribers;
    process::check_connection_limits(connections, connections, open_files)?;
    let mut table = Table::new(&[
        "phase",
        "system",
        "publishes",
        "p50 ms",
        "p99 ms",
        "max ms",
        "errors",
        "served s",
        "after last change s",
        "pushes/s each",
        "most in 1 s",
        "list kB",
    ]);
    for round in 1..=options.rounds {
        for kind in options.select(&[Kind::Quorate]) {
            report::progress(&format!("large-service, {}, round {round}", kind.name()));
            if let Err(error) = measure(kind, options, &mut table) {
                report::skip(kind, &error);
            }
        }
    }
    table.print(&format!("large-service: {instances} instances, {subscribers} subscribers and the publisher on the leader"));
    Ok(())
}

fn measure(kind: Kind, options: &Options, table: &mut Table) -> anyhow::Result<()> {
    let cluster = Cluster::start(kind, NODES, options)?;
    let leader = raft_state::await_leader(&cluster)?;
    let (address, term) = (cluster.address(leader)?, raft_state::read(&cluster, leader)?.term);
    let mut deployment = Deployment::start(&cluster, leader, options)?;
    let stop = OnceLock::new();
    let (phases, samples) = std::thread::scope(|scope| {
        let publisher = scope.spawn(|| probe::run(address, &stop));
        let phases = deployment.run_phases(options);
        stop.get_or_init(Instant::now);
        let samples = publisher.join().map_err(|_| anyhow::anyhow!("the publisher panicked"))?;
        anyhow::Ok((phases?, samples?))
    })?;
    for phase in &phases {
        table.row([publish_cells(kind, phase, &samples)?, deployment.push_cells(phase)].concat());
    }
    let terms = raft_state::read(&cluster, leader)?.term - term;
    report::progress(&format!("{}: the Raft term increased by {terms}", kind.name()));
    Ok(())
}

fn publish_cells(kind: Kind, phase: &Phase, samples: &[Sample]) -> anyhow::Result<Vec<String>> {
    let (mut latencies, mut errors) = (histogram()?, 0);
    for sample in samples.iter().filter(|it| (phase.started..=phase.ended).contains(&it.due)) {
        latencies.saturating_record(micros(sample.latency));
        errors += usize::from(!sample.is_success);
    }
    let at = |quantile| latencies.value_at_quantile(quantile) as f64 / 1000.0;
    let target = |ceiling| (kind == Kind::Quorate).then_some(ceiling);
    Ok(vec![
        phase.name.to_owned(),
        kind.name().to_owned(),
        latencies.len().to_string(),
        format!("{:.1}", at(0.5)),
        at_most(at(0.99), 1, target(MAX_P99_MS)),
        at_most(latencies.max() as f64 / 1000.0, 1, target(MAX_LATENCY_MS)),
        errors.to_string(),
    ])
}

impl Deployment {
    /// Registers the instances on all nodes and connects the subscribers to the leader.
    fn start(cluster: &Cluster, leader: usize, options: &Options) -> anyhow::Result<Self> {
        let sizes = &options.large_service;
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let mut deployment = Self {
            tasks: JoinSet::new(),
            runtime: builder.worker_threads(options.threads.max(1)).enable_all().build()?,
            nodes: (0..NODES).map(|node| cluster.grpc_address(node)).collect::<Result<_, _>>()?,
            leader: cluster.grpc_address(leader)?,
            instances: 0,
            deploy_step: Duration::from_secs(sizes.deploy_seconds)
                / (sizes.instances + sizes.changes).max(1),
            deploy: watch::Sender::new(false),
            subscribers: Vec::new(),
            list_bytes: 0,
        };
        // A node rejects gRPC clients until it has caught up with the leader.
        let profile = clients::profile(HEAD_BYTES);
        for &node in &deployment.nodes {
            wait::until("a node that accepts gRPC clients", Duration::from_secs(30), || {
                Ok(deployment.runtime.block_on(Session::connect(node, "naming", &profile)).ok())
            })?;
        }
        for _ in 0..sizes.instances {
            deployment.add_instance()?;
        }
        deployment.await_list(OLD_VERSION)?;
        for _ in 0..sizes.subscribers {
            deployment.add_subscriber()?;
        }
        // Every new subscriber also receives the list as a push.
        deployment.await_subscribers(OLD_VERSION)?;
        Ok(deployment)
    }

    fn add_instance(&mut self) -> anyhow::Result<()> {
        let number = self.instances;
        let address = *self.nodes.get(number as usize % NODES).context("no such node")?;
        let session = self.runtime.block_on(clients::register(address, number))?;
        let task = clients::run_instance(
            session,
            number,
            self.deploy_step * number,
            self.deploy.subscribe(),
        );
        self.tasks.spawn_on(task, self.runtime.handle());
        self.instances += 1;
        Ok(())
    }

    fn add_subscriber(&mut self) -> anyhow::Result<()> {
        let profile = clients::profile(HEAD_BYTES);
        let mut session =
            self.runtime.block_on(Session::connect(self.leader, "naming", &profile))?;
        self.runtime.block_on(session.subscribe(SERVICE))?;
        let deliveries = Deliveries::default();
        self.tasks.spawn_on(
            clients::run_subscriber(session, Arc::clone(&deliveries)),
            self.runtime.handle(),
        );
        self.subscribers.push(deliveries);
        Ok(())
    }

    fn run_phases(&mut self, options: &Options) -> anyhow::Result<[Phase; 3]> {
        let sizes = &options.large_service;
        std::thread::sleep(options.warm_up());
        let started = Instant::now();
        std::thread::sleep(options.window());
        let ended = Instant::now();
        let idle = Phase { name: "no changes", started, last_change: ended, ended };

        let started = Instant::now();
        let mut last_change = started;
        for change in 0..sizes.changes {
            last_change = started + Duration::from_millis(sizes.change_interval_ms) * change;
            std::thread::sleep(last_change.saturating_duration_since(Instant::now()));
            self.add_instance()?;
        }
        let ended = self.await_subscribers(OLD_VERSION)?;
        let changes = Phase { name: "single changes", started, last_change, ended };

        std::thread::sleep(options.warm_up());
        let started = Instant::now();
        self.deploy.send_replace(true);
        let last_change = started + self.deploy_step * self.instances.saturating_sub(1);
        std::thread::sleep(last_change.saturating_duration_since(Instant::now()));
        let ended = self.await_subscribers(NEW_VERSION)?;
        Ok([idle, changes, Phase { name: "rolling deploy", started, last_change, ended }])
    }

    /// Waits until the leader lists every instance with `version`, and records the list's size.
    fn await_list(&mut self, version: &str) -> anyhow::Result<()> {
        let profile = clients::profile(usize::MAX);
        let mut session =
            self.runtime.block_on(Session::connect(self.leader, "naming", &profile))?;
        self.list_bytes = wait::until("the complete instance list", TIMEOUT, || {
            self.pause()?;
            let response = self.runtime.block_on(session.query(SERVICE))?;
            let hosts = response.hosts()?;
            let is_complete = hosts.len() == self.instances as usize
                && hosts.iter().all(|host| host.metadata.version == version);
            Ok(response.list_bytes().filter(|_| is_complete))
        })?;
        Ok(())
    }

    /// Waits until every subscriber has received the final instance list. Returns the time at which
    /// the last one received it.
    fn await_subscribers(&mut self, version: &str) -> anyhow::Result<Instant> {
        self.await_list(version)?;
        let threshold = self.list_bytes.saturating_sub(TRAILER_BYTES);
        let served_at = |deliveries: &Deliveries| {
            deliveries.lock().iter().find(|it| it.bytes >= threshold).map(|it| it.at)
        };
        let times: Vec<_> = wait::until("every subscriber to get the final list", TIMEOUT, || {
            self.pause()?;
            Ok(self.subscribers.iter().map(served_at).collect())
        })?;
        Ok(times.into_iter().max().unwrap_or_else(Instant::now))
    }

    /// Waits between two checks, and fails if a client has failed.
    fn pause(&mut self) -> anyhow::Result<()> {
        std::thread::sleep(POLL_INTERVAL);
        let Some(ended) = self.tasks.try_join_next() else { return Ok(()) };
        ended?.context("a client failed")?;
        bail!("a client stopped")
    }

    fn push_cells(&self, phase: &Phase) -> Vec<String> {
        let (mut total, mut most, mut largest) = (0, 0, 0);
        for deliveries in &self.subscribers {
            let mut deliveries = deliveries.lock().clone();
            deliveries.retain(|it| (phase.started..=phase.ended).contains(&it.at));
            total += deliveries.len();
            for (index, first) in deliveries.iter().enumerate() {
                let end =
                    deliveries.partition_point(|it| it.at < first.at + Duration::from_secs(1));
                (most, largest) = (most.max(end - index), largest.max(first.bytes));
            }
        }
        if total == 0 {
            return Vec::new();
        }
        let seconds = (phase.ended - phase.started).as_secs_f64();
        vec![
            format!("{seconds:.2}"),
            format!("{:.2}", (phase.ended - phase.last_change).as_secs_f64()),
            format!("{:.2}", total as f64 / self.subscribers.len() as f64 / seconds),
            most.to_string(),
            (largest / 1000).to_string(),
        ]
    }
}
