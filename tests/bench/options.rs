//! Command-line options of the benchmark.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, ValueEnum};

use crate::cluster::Kind;
use crate::load::Plan;

/// A group of measurements.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Scenario {
    /// One node against Nacos and three nodes against etcd: the results in docs/benchmarks.md.
    Compare,
    /// Writes spread over all three nodes.
    Publish,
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
    /// Time from process start to the first correct read, and memory usage afterward.
    Start,
    /// Publishes while snapshots of a large state are built.
    Snapshot,
    /// The gap in writes when the leader is stopped and when it is killed.
    Handover,
    /// Every scenario except `compare`.
    All,
    /// Runs the echo baseline server. Used internally by the benchmark.
    #[value(hide = true)]
    Echo,
    /// Runs the `send` loop baseline server. Used internally by the benchmark.
    #[value(hide = true)]
    Sends,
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
    /// For `compare`, `grpc`, `naming` and `rights`: run only the workloads whose name contains this text,
    /// such as "register, gRPC". "fan-out", "listeners", "reach" and "memory" select the additional
    /// tables.
    #[arg(long)]
    only: Option<String>,
    /// Systems to measure (default: all that are available).
    #[arg(long, value_enum, value_delimiter = ',')]
    pub(crate) systems: Vec<Kind>,
    /// HTTP address of a running standalone Nacos without authentication, for `compare`. The
    /// benchmark writes to it, so use a disposable server.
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
    /// For `publish`: overwrite 1,000 keys for this many seconds and report tail latency instead.
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, require_equals = true,
        default_missing_value = "60")]
    pub(crate) overwrite: Option<f64>,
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
    /// Duration of the idle CPU measurement, in seconds.
    #[arg(long, default_value_t = 10.0)]
    idle_seconds: f64,
    /// Number of configs that `start` loads.
    #[arg(long, default_value_t = 100_000)]
    pub(crate) configs: u64,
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
        self.systems.is_empty() || self.systems.contains(&kind)
    }
}
