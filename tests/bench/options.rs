//! Command-line options of the benchmark.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, ValueEnum};

use crate::cluster::Kind;
use crate::load::Plan;

/// A group of measurements.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Scenario {
    /// One node against Nacos and r-nacos, including the fleet, and three nodes against etcd: the
    /// results in docs/benchmarks.md.
    Compare,
    /// Writes spread over all three nodes.
    Publish,
    /// Sustained writes to three nodes with a full history, through several snapshots.
    SteadyState,
    /// Peak and resting memory of three nodes and of etcd, after the same number of writes.
    Memory,
    /// Reads from one node.
    Get,
    /// Reads with authorization enforced, compared with the same node with authorization off.
    Rights,
    /// The cost of held long polls, and the fan-out of one publish.
    Poll,
    /// Reads, publishes and listeners over gRPC.
    Grpc,
    /// Service registrations, heartbeats, instance lists and subscriber pushes.
    Naming,
    /// Lookups of MCP servers by name in registries of several sizes, compared with config reads.
    McpLookup,
    /// Time from process start to the first correct read, and memory usage afterward.
    Start,
    /// Publishes while snapshots of a large state are built.
    Snapshot,
    /// The gap in writes when the leader is stopped and when it is killed.
    Handover,
    /// Time to the first write after all three nodes are killed.
    Restart,
    /// Latency of unrelated publishes while a large service changes and is redeployed.
    LargeService,
    /// Recovery of a fleet, with authentication and TLS, from a lost node and a full restart.
    Reconnect,
    /// Memory and CPU of one node while a fleet starts, rests, is redeployed and disconnects.
    Fleet,
    /// The cost of each command and console page, at the usual size and at ten times that size.
    Features,
    /// Every scenario except `compare` and `features`.
    All,
    /// Runs the echo baseline server. Used internally by the benchmark.
    #[value(hide = true)]
    Echo,
    /// Runs the `send` loop baseline server. Used internally by the benchmark.
    #[value(hide = true)]
    Sends,
    /// Runs the replicated log baseline server. Used internally by the benchmark.
    #[value(hide = true)]
    LogOnly,
}

/// Benchmarks Quorate and its baselines in alternating rounds and prints the medians.
#[derive(Parser)]
#[command(name = "bench")]
pub(crate) struct Options {
    /// Scenario to run. Under `cargo bench`, the default is `all`.
    #[arg(value_enum)]
    scenario: Option<Scenario>,
    /// Passed by cargo bench.
    #[arg(long, hide = true)]
    bench: bool,
    /// Length of one measured window, in seconds.
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    /// Unmeasured warm-up before each window, in seconds.
    #[arg(long, default_value_t = 1.0)]
    warm_up: f64,
    /// Number of windows per system and workload. The median is printed.
    #[arg(long, default_value_t = 3)]
    pub(crate) rounds: usize,
    /// For `compare`, `features`, `fleet`, `grpc`, `naming`, `mcp-lookup` and `rights`: run only the workloads whose name contains this text,
    /// such as "register, gRPC". "fan-out", "listeners", "reach" and "memory" select the additional
    /// tables.
    #[arg(long)]
    only: Option<String>,
    /// Systems to measure (default: all that are available).
    #[arg(long, value_enum, value_delimiter = ',')]
    pub(crate) systems: Vec<Kind>,
    /// Quorate binary to measure (default: `QUORATE_BIN`, or the binary that cargo built).
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// A second Quorate binary, measured in turn with the first as the system `baseline`.
    #[arg(long, value_name = "FILE")]
    baseline: Option<PathBuf>,
    /// HTTP address of a running standalone Nacos without authentication, for `compare` and
    /// `fleet`. The benchmark writes to it, so use a disposable server.
    #[arg(long, value_name = "IP:PORT")]
    pub(crate) nacos: Option<SocketAddr>,
    /// Process ID of that Nacos, which adds its CPU time and memory to the results.
    #[arg(long, value_name = "PID", requires = "nacos")]
    pub(crate) nacos_pid: Option<u32>,
    /// SVG file to which `compare` writes a chart of its results.
    #[arg(long, value_name = "FILE")]
    pub(crate) chart: Option<PathBuf>,
    /// Number of load generator threads.
    #[arg(long, default_value_t = 2)]
    pub(crate) threads: usize,
    /// Pin the servers to the first half of the CPUs and the load generator to the rest, so that
    /// they do not compete.
    #[arg(long)]
    pub(crate) apart: bool,
    /// CPU list of the servers. Set when `--apart` is given.
    #[arg(skip)]
    pub(crate) servers_on: Option<String>,
    /// Connection counts for closed-loop publishes.
    #[arg(long, value_delimiter = ',', default_values_t = [1, 16, 64, 256])]
    pub(crate) clients: Vec<usize>,
    /// Sizes of the published values, in bytes.
    #[arg(long, value_delimiter = ',', default_values_t = [128, 4096])]
    pub(crate) sizes: Vec<usize>,
    /// Number of distinct keys to write and read.
    #[arg(long, default_value_t = 10_000)]
    pub(crate) keys: u64,
    /// Connection mode of the etcd clients. Every HTTP client of the other systems has its own connection.
    #[arg(long, value_enum, default_value_t = EtcdConnections::Shared)]
    pub(crate) etcd_connections: EtcdConnections,
    /// Text file of at least 4 MiB from which the values are cut, instead of generated YAML. Only its
    /// ASCII characters are used.
    #[arg(long)]
    pub(crate) text: Option<PathBuf>,
    /// For `steady-state`: the nodes' `snapshot_every_bytes`, in MiB. Three times as much is written.
    #[arg(long, default_value_t = 256)]
    pub(crate) snapshot_mib: u64,
    /// For `memory`: send this many writes to `--keys` keys, for each of `--sizes` and `--clients`,
    /// instead of the three standard workloads.
    #[arg(long)]
    pub(crate) writes: Option<u64>,
    /// For `publish`, `steady-state` and `memory`: measure a cluster with encryption at rest as `quorate`, and one without as
    /// `baseline`.
    #[arg(long, conflicts_with = "baseline")]
    pub(crate) encrypted: bool,
    /// Open-loop publishes per second, over 64 connections. 0 skips this workload.
    #[arg(long, default_value_t = 1000)]
    pub(crate) publish_rate: u32,
    /// Open-loop reads per second, over 64 connections. 0 skips this workload.
    #[arg(long, default_value_t = 5000)]
    pub(crate) get_rate: u32,
    /// Number of held long polls (default: the open-file limit minus 2000).
    #[arg(long)]
    pub(crate) polls: Option<usize>,
    /// Number of long polls in the fan-out measurement, and of idle gRPC listeners.
    #[arg(long, default_value_t = 10_000)]
    pub(crate) waiters: usize,
    /// Duration of the idle CPU measurement, of the rest after the writes of `memory`, and of the
    /// rests in the memory measurements of `compare`, in seconds.
    #[arg(long, default_value_t = 10.0)]
    idle_seconds: f64,
    /// Numbers of registered servers that `mcp-lookup` compares.
    #[arg(long, value_delimiter = ',', default_values_t = [1000, 10_000])]
    pub(crate) mcp_servers: Vec<u64>,
    /// Number of configs that `start` and `restart` load.
    #[arg(long, default_value_t = 100_000)]
    pub(crate) configs: u64,
    /// Size of each config that `restart` loads, in bytes.
    #[arg(long, default_value_t = 1024)]
    pub(crate) config_bytes: usize,
    /// Size of the state that `snapshot` builds, in MiB.
    #[arg(long, default_value_t = 1024)]
    pub(crate) state_mib: u64,
    /// Total data that `snapshot` writes first by overwriting that state, in MiB.
    #[arg(long, default_value_t = 2560)]
    pub(crate) written_mib: u64,
    /// Parent of the data directories. Avoid tmpfs, where fsync costs nothing.
    #[arg(long)]
    pub(crate) dir: Option<PathBuf>,
    /// Keep the data directories and logs of the servers.
    #[arg(long)]
    pub(crate) keep: bool,
    #[command(flatten)]
    pub(crate) features: FeatureOptions,
    #[command(flatten)]
    pub(crate) large_service: LargeServiceOptions,
    #[command(flatten)]
    pub(crate) fleet: FleetOptions,
    #[command(flatten)]
    pub(crate) reconnect: ReconnectOptions,
    #[command(flatten)]
    pub(crate) log_baseline: LogBaselineOptions,
}

/// The connection mode of the etcd clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum EtcdConnections {
    /// The clients of a thread share one HTTP/2 connection per member, which saves system calls.
    Shared,
    /// Each client has its own connection, as separate applications do.
    PerClient,
}

/// Options that the benchmark passes to a process of the replicated log baseline.
#[derive(Args)]
pub(crate) struct LogBaselineOptions {
    #[arg(long, hide = true)]
    pub(crate) log_file: Option<PathBuf>,
    #[arg(long, hide = true)]
    pub(crate) log_http: Option<SocketAddr>,
    #[arg(long, hide = true)]
    pub(crate) log_leader: Option<SocketAddr>,
}

const FEATURE_TABLE: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/bench/features/table.toml");

/// Options of the `features` scenario.
#[derive(Args)]
#[command(next_help_heading = "features")]
pub(crate) struct FeatureOptions {
    /// File that describes the installation and the rows.
    #[arg(long, value_name = "FILE", default_value = FEATURE_TABLE)]
    pub(crate) table: PathBuf,
    /// Shape of the installation, as named in the table.
    #[arg(long, default_value = "usual")]
    pub(crate) shape: String,
    /// Seed of the configs' contents.
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
    /// Size of both installations, as a percentage of the table's quantities.
    #[arg(long, default_value_t = 100)]
    pub(crate) scale_percent: u32,
}

/// Options of the `large-service` scenario.
#[derive(Args)]
#[command(next_help_heading = "large-service")]
pub(crate) struct LargeServiceOptions {
    /// Number of instances, each registered through its own connection.
    #[arg(long, default_value_t = 2000)]
    pub(crate) instances: u32,
    /// Number of subscribers, all on the leader.
    #[arg(long, default_value_t = 1500)]
    pub(crate) subscribers: usize,
    /// Number of single changes before the rolling deploy.
    #[arg(long, default_value_t = 3)]
    pub(crate) changes: u32,
    /// Interval between the single changes, in milliseconds.
    #[arg(long, default_value_t = 1000)]
    pub(crate) change_interval_ms: u64,
    /// Time in which the rolling deploy replaces every instance, in seconds.
    #[arg(long, default_value_t = 20)]
    pub(crate) deploy_seconds: u64,
}

/// The addresses of the clients in the `fleet` scenario.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Addresses {
    /// Each client connects from its own address, as pods do.
    Distinct,
    /// All connections come from a load balancer. Each client reports and registers its own address.
    Balancer,
    /// All clients connect from, report and register one address, with different ports.
    Host,
}

impl Addresses {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Distinct => "distinct",
            Self::Balancer => "balancer",
            Self::Host => "host",
        }
    }
}

/// Options of the `fleet` scenario. The first four also apply to `reconnect`.
#[derive(Args)]
#[command(next_help_heading = "fleet")]
pub(crate) struct FleetOptions {
    /// Number of clients (default: 5,000, or 15,000 for `reconnect`).
    #[arg(id = "fleet", long = "fleet", value_name = "CLIENTS")]
    pub(crate) clients: Option<usize>,
    /// Number of services, among which the clients' instances are divided (default: a fifth of the
    /// clients, or 1,000 for `reconnect`).
    #[arg(long)]
    pub(crate) services: Option<usize>,
    /// Number of configs that each client listens to.
    #[arg(long, default_value_t = 10)]
    pub(crate) listens: usize,
    /// Number of services that each client subscribes to.
    #[arg(long, default_value_t = 5)]
    pub(crate) subscriptions: usize,
    /// Addresses of the clients. Each value is a separate run.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "distinct,balancer,host")]
    pub(crate) addresses: Vec<Addresses>,
    /// Length of the rests after the start and after the disconnect, in seconds.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) rest_seconds: u64,
    /// Length of the deployment, in seconds.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) churn_seconds: u64,
    /// Percentage of the clients that the deployment replaces each minute.
    #[arg(long, default_value_t = 5)]
    pub(crate) churn_percent: u32,
}

/// Options of the `reconnect` scenario.
#[derive(Args)]
#[command(next_help_heading = "reconnect")]
pub(crate) struct ReconnectOptions {
    /// Use separate config and naming connections, as the Java SDK does. This needs two open files
    /// per client.
    #[arg(long)]
    pub(crate) split_connections: bool,
    /// Kill a follower instead of the leader.
    #[arg(long)]
    pub(crate) kill_follower: bool,
    /// Minimum time for which instance lists are checked after each failure, in seconds. A lost
    /// node's instances expire after 45 s.
    #[arg(long, default_value_t = 55)]
    pub(crate) observe_seconds: u64,
}

impl Options {
    /// Returns the scenario to run, or `None` if the target was started by `cargo test` without
    /// one.
    pub(crate) fn scenario_to_run(&self) -> Option<Scenario> {
        self.scenario.or(self.bench.then_some(Scenario::All))
    }

    pub(crate) fn window(&self) -> Duration {
        Duration::from_secs_f64(self.seconds.max(0.1))
    }

    /// Returns whether `--only` selects this workload or table.
    pub(crate) fn includes_workload(&self, name: &str) -> bool {
        self.only.as_deref().is_none_or(|only| name.contains(only))
    }

    pub(crate) fn warm_up(&self) -> Duration {
        Duration::from_secs_f64(self.warm_up.max(0.0))
    }

    /// Returns a load plan with the configured durations. A `rate` of `None` means a closed loop.
    pub(crate) fn plan(&self, clients: usize, rate: Option<u32>) -> Plan {
        let (warm_up, window) = (self.warm_up(), self.window());
        Plan { clients, threads: self.threads, warm_up, window, rate }
    }

    pub(crate) fn idle(&self) -> Duration {
        Duration::from_secs_f64(self.idle_seconds.max(0.1))
    }

    /// Returns whether `--systems` selects this system. Does not check that its binary exists.
    pub(crate) fn includes_system(&self, kind: Kind) -> bool {
        if kind == Kind::Baseline {
            return self.baseline.is_some() || self.encrypted;
        }
        self.systems.is_empty() || self.systems.contains(&kind)
    }

    /// Returns the selected systems among `kinds`. The `--baseline` binary follows Quorate.
    pub(crate) fn select(&self, kinds: &[Kind]) -> Vec<Kind> {
        let with_baseline = |kind: &Kind| {
            std::iter::once(*kind).chain((*kind == Kind::Quorate).then_some(Kind::Baseline))
        };
        kinds.iter().flat_map(with_baseline).filter(|kind| self.includes_system(*kind)).collect()
    }

    /// Returns the Quorate binary that runs as `kind`.
    pub(crate) fn quorate_binary(&self, kind: Kind) -> OsString {
        let baseline = self.baseline.clone().filter(|_| kind == Kind::Baseline);
        let given = baseline.or_else(|| self.binary.clone()).map(OsString::from);
        let given = given.or_else(|| std::env::var_os("QUORATE_BIN"));
        given.unwrap_or_else(|| env!("CARGO_BIN_EXE_quorate").into())
    }
}
