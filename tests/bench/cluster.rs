//! A system under test: one to three server processes and their combined resource usage.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use clap::ValueEnum;
use tempfile::TempDir;

use crate::http::{config_path, data_id};
use crate::measure::ResourceUsage;
use crate::options::Options;
use crate::process::{self, Launch, Server};
use crate::{control, etcd, http, log_baseline, nodes, report, rnacos, wait};

/// A key that only the readiness checks write.
const PROBE_KEY: u64 = 99_999_999;
/// Time limit for all nodes of a new cluster to acknowledge a write.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);
const START_ATTEMPTS: usize = 5;

/// Nacos serves gRPC at its HTTP port plus this offset.
const NACOS_GRPC_PORT_OFFSET: u16 = 1000;

/// The systems that can be measured.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Kind {
    /// Quorate, as built by cargo or at the path in `--binary`.
    Quorate,
    /// The Quorate binary at the path in `--baseline`.
    #[value(skip)]
    Baseline,
    /// etcd, from `PATH` or at the path in `ETCD_BIN`.
    Etcd,
    /// r-nacos, at the path in `RNACOS_BIN`.
    Rnacos,
    /// The running Nacos server at the address given by `--nacos`.
    Nacos,
    /// Baseline: a minimal hyper server.
    Echo,
    /// Baseline: one `send` call per held long poll.
    Sends,
    /// Baseline: three processes that replicate and fsync request bodies, and do nothing else.
    LogOnly,
}

impl Kind {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Quorate => "quorate",
            Self::Baseline => "baseline",
            Self::Etcd => "etcd",
            Self::Rnacos => "r-nacos",
            Self::Nacos => "nacos",
            Self::Echo => "echo",
            Self::Sends => "sends",
            Self::LogOnly => "log-only",
        }
    }

    /// Returns whether this is one of the benchmark's own baseline servers, `Echo` or `Sends`. Each
    /// is one stateless process that chooses its own port.
    pub(crate) const fn is_builtin_baseline(self) -> bool {
        matches!(self, Self::Echo | Self::Sends)
    }

    /// Returns the name of the metric that counts write-ahead log fsyncs.
    const fn fsync_metric(self) -> Option<&'static str> {
        match self {
            Self::Quorate | Self::Baseline => Some("quorate_log_fsyncs_total"),
            Self::Etcd => Some("etcd_disk_wal_fsync_duration_seconds_count"),
            Self::Rnacos | Self::Nacos | Self::Echo | Self::Sends | Self::LogOnly => None,
        }
    }
}

/// The running nodes of one system. Dropping it kills them and removes their data.
pub(crate) struct Cluster {
    pub(crate) kind: Kind,
    /// Client addresses: HTTP, or gRPC for etcd.
    pub(crate) addresses: Vec<SocketAddr>,
    launches: Vec<Launch>,
    servers: Vec<Server>,
    /// Process ID of a server that the benchmark did not start.
    external_pid: Option<u32>,
    /// Holds the data directories and logs. It is declared after `servers`, so it is removed only
    /// after they are killed.
    directory: TempDir,
}

impl Cluster {
    /// Starts `count` nodes with empty data directories and waits until each acknowledges a write.
    pub(crate) fn start(kind: Kind, count: usize, options: &Options) -> anyhow::Result<Self> {
        for _ in 0..START_ATTEMPTS {
            let mut cluster = Self::prepare(kind, count, options)?;
            cluster.spawn_all()?;
            let ready = cluster.await_writes().and_then(|()| cluster.await_readiness());
            // On a busy machine, a task of r-nacos can panic during startup. The process keeps
            // running, but is too slow for a fair measurement.
            if kind != Kind::Rnacos || !cluster.has_logged_panic() {
                return ready.map(|()| cluster);
            }
            report::progress("r-nacos panicked during startup");
        }
        bail!("{} panicked in each of {START_ATTEMPTS} starts", kind.name())
    }

    /// Waits until Quorate serves gRPC clients, which can be later than its first write.
    pub(crate) fn await_readiness(&self) -> anyhow::Result<()> {
        if !matches!(self.kind, Kind::Quorate | Kind::Baseline) {
            return Ok(());
        }
        self.addresses.iter().try_for_each(|&address| {
            let request = http::get(address, "/nacos/v1/console/health/readiness");
            wait::until("readiness", STARTUP_TIMEOUT, || {
                let (status, _) = control::exchange(address, &request, STARTUP_TIMEOUT)?;
                Ok((status == 200).then_some(()))
            })
        })
    }

    fn has_logged_panic(&self) -> bool {
        let mut logs = self.launches.iter().map(|launch| std::fs::read_to_string(&launch.log));
        logs.any(|log| log.is_ok_and(|text| text.contains("panicked at")))
    }

    /// Chooses addresses and directories without starting anything.
    pub(crate) fn prepare(kind: Kind, count: usize, options: &Options) -> anyhow::Result<Self> {
        let mut builder = tempfile::Builder::new();
        builder.prefix("quorate-bench-").disable_cleanup(options.keep);
        let directory = match &options.dir {
            Some(parent) => builder.tempdir_in(parent)?,
            None => builder.tempdir()?,
        };
        let (addresses, launches) = match kind {
            Kind::Quorate | Kind::Baseline => {
                nodes::launches(&options.quorate_binary(kind), count, directory.path())?
            }
            Kind::Etcd => etcd::launches(count, directory.path())?,
            Kind::Rnacos => rnacos::launches(count, directory.path())?,
            Kind::LogOnly => log_baseline::launches(directory.path())?,
            Kind::Nacos => (vec![options.nacos.context("--nacos is not set")?], Vec::new()),
            Kind::Echo | Kind::Sends => {
                (Vec::new(), vec![baseline_launch(kind, directory.path())?])
            }
        };
        let pinned = |launch: Launch| match &options.servers_on {
            Some(processors) => launch.pinned_to(processors),
            None => launch,
        };
        let launches = launches.into_iter().map(pinned).collect();
        let external_pid = options.nacos_pid.filter(|_| kind == Kind::Nacos);
        let mut cluster =
            Self { kind, addresses, launches, servers: Vec::new(), external_pid, directory };
        if options.encrypted && kind == Kind::Quorate {
            let key_file = cluster.write_file("keys", &format!("bench {}=\n", "A".repeat(43)))?;
            cluster.set_variable("QUORATE_ENCRYPTION_KEY_FILE", &key_file);
        }
        Ok(cluster)
    }

    /// Sets an environment variable for future starts of all nodes.
    pub(crate) fn set_variable(&mut self, name: &'static str, value: &str) {
        for launch in &mut self.launches {
            launch.environment.push((name, value.to_owned()));
        }
    }

    /// Gives the nodes a cluster secret, without which they cannot enforce access control.
    pub(crate) fn share_secret(&mut self) -> anyhow::Result<()> {
        let secret = self.write_file("secret", "cluster-secret-for-one-benchmark-run")?;
        self.set_variable("QUORATE_CLUSTER_SECRET_FILE", &secret);
        Ok(())
    }

    /// Writes a file next to the data directories and returns its path.
    pub(crate) fn write_file(&self, name: &str, content: &str) -> anyhow::Result<String> {
        let path = self.directory.path().join(name);
        std::fs::write(&path, content)?;
        Ok(path.to_str().context("the directory's path is not UTF-8")?.to_owned())
    }

    /// Starts all nodes without waiting for readiness. There are two exceptions: it waits for
    /// r-nacos nodes, which must join a running first node, and for a built-in baseline server to
    /// report its port.
    pub(crate) fn spawn_all(&mut self) -> anyhow::Result<()> {
        for (index, launch) in self.launches.iter().enumerate() {
            self.servers.push(Server::spawn(launch)?);
            if self.kind == Kind::Rnacos && self.launches.len() > 1 {
                let address = *self.addresses.get(index).context("an address for each node")?;
                wait::until("r-nacos to listen", STARTUP_TIMEOUT, || {
                    Ok(read(address, PROBE_KEY).ok())
                })?;
            }
        }
        if self.kind.is_builtin_baseline() && self.addresses.is_empty() {
            let log = &self.launches.first().context("one bare server")?.log;
            let address = wait::until("the baseline server's address", STARTUP_TIMEOUT, || {
                let text = std::fs::read_to_string(log)?;
                Ok(text.lines().next().and_then(|line| line.parse().ok()))
            })?;
            self.addresses.push(address);
        }
        Ok(())
    }

    /// Waits until every node acknowledges a write.
    pub(crate) fn await_writes(&mut self) -> anyhow::Result<()> {
        if self.kind.is_builtin_baseline() {
            return Ok(());
        }
        for index in 0..self.addresses.len() {
            let address = self.address(index)?;
            wait::until("a first acknowledged write", STARTUP_TIMEOUT, || {
                self.check_alive()?;
                Ok(self.write(address, PROBE_KEY, "probe").then_some(()))
            })?;
        }
        Ok(())
    }

    /// Writes one key on a new connection. Returns whether the write was acknowledged.
    pub(crate) fn write(&self, address: SocketAddr, key: u64, content: &str) -> bool {
        match self.kind {
            Kind::Etcd => etcd::put_once(address, &data_id(key), content).is_ok(),
            Kind::Quorate | Kind::Baseline | Kind::Rnacos | Kind::Nacos | Kind::LogOnly => {
                control::publish(address, &data_id(key), content)
            }
            Kind::Echo | Kind::Sends => true,
        }
    }

    /// Reads one key on a new connection. Returns `None` if it does not exist.
    pub(crate) fn read(&self, address: SocketAddr, key: u64) -> anyhow::Result<Option<String>> {
        if self.kind == Kind::Etcd {
            return etcd::get_once(address, &data_id(key));
        }
        read(address, key)
    }

    /// Stops one node with SIGTERM if `is_graceful`, otherwise with SIGKILL.
    pub(crate) fn stop_node(&mut self, node: usize, is_graceful: bool) -> anyhow::Result<()> {
        ensure!(node < self.servers.len(), "no such node");
        let server = self.servers.remove(node);
        if is_graceful { server.terminate() } else { server.kill() }
    }

    /// Restarts a node that was stopped with [`Cluster::stop_node`].
    pub(crate) fn restart_node(&mut self, node: usize) -> anyhow::Result<()> {
        let launch = self.launches.get(node).context("no such node")?;
        self.servers.insert(node, Server::spawn(launch)?);
        Ok(())
    }

    /// If a server has exited, returns an error with the last lines of its log.
    pub(crate) fn check_alive(&mut self) -> anyhow::Result<()> {
        for (server, launch) in self.servers.iter_mut().zip(&self.launches) {
            if let Some(status) = server.exit_status()? {
                let log = std::fs::read_to_string(&launch.log).unwrap_or_default();
                let mut tail: Vec<&str> = log.lines().rev().take(5).collect();
                tail.reverse();
                bail!("{} exited with {status}: {}", self.kind.name(), tail.join("\n"));
            }
        }
        Ok(())
    }

    pub(crate) fn address(&self, index: usize) -> anyhow::Result<SocketAddr> {
        self.addresses.get(index).copied().context("no such node")
    }

    /// Returns a node's gRPC address.
    pub(crate) fn grpc_address(&self, index: usize) -> anyhow::Result<SocketAddr> {
        if self.kind == Kind::Nacos {
            let http = self.address(index)?;
            let port = http.port().checked_add(NACOS_GRPC_PORT_OFFSET);
            return Ok(SocketAddr::new(http.ip(), port.context("the Nacos port is too high")?));
        }
        let launch = self.launches.get(index).context("no such node")?;
        let flag = launch.arguments.iter().skip_while(|it| *it != "--grpc-listen").nth(1);
        if let Some(address) = flag.and_then(|it| it.to_str()) {
            return Ok(address.parse()?);
        }
        let port = launch.environment.iter().find(|(name, _)| *name == "RNACOS_GRPC_PORT");
        let (_, port) = port.context("this system has no gRPC")?;
        Ok(SocketAddr::from((Ipv4Addr::LOCALHOST, port.parse()?)))
    }

    /// Returns a Quorate node's data directory.
    pub(crate) fn data_dir(&self, node: usize) -> PathBuf {
        self.directory.path().join(format!("node-{node}"))
    }

    pub(crate) fn server(&self, index: usize) -> anyhow::Result<&Server> {
        self.servers.get(index).context("no such node")
    }

    pub(crate) fn pids(&self) -> impl Iterator<Item = u32> {
        self.servers.iter().map(Server::pid).chain(self.external_pid)
    }

    /// Returns the process ID of the first node, if it is known.
    pub(crate) fn first_pid(&self) -> Option<u32> {
        self.pids().next()
    }

    /// Returns the CPU time of the first node, or zero if its process ID is unknown.
    pub(crate) fn first_node_cpu(&self) -> anyhow::Result<Duration> {
        self.first_pid().map_or(Ok(Duration::ZERO), process::cpu_time)
    }

    /// Returns the cumulative counters and current memory usage, summed over all nodes.
    pub(crate) fn resource_usage(&self) -> anyhow::Result<ResourceUsage> {
        let mut total = ResourceUsage::default();
        for pid in self.pids() {
            total.cpu += process::cpu_time(pid)?;
            total.rss_bytes += process::resident_bytes(pid)?;
        }
        if let Some(name) = self.kind.fsync_metric() {
            let counts = self.addresses.iter().map(|address| control::metric(*address, name));
            total.fsyncs = counts.sum();
        }
        Ok(total)
    }

    /// Returns the peak resident memory of each node since it started.
    pub(crate) fn peak_bytes(&self) -> anyhow::Result<Vec<u64>> {
        self.pids().map(process::peak_bytes).collect()
    }

    /// Returns the bytes that all nodes have written to the disk since they started.
    pub(crate) fn written_bytes(&self) -> anyhow::Result<u64> {
        self.pids().map(process::written_bytes).sum()
    }

    /// Returns the disk space that all nodes occupy.
    pub(crate) fn disk_bytes(&self) -> anyhow::Result<u64> {
        let output = Command::new("du").arg("-sk").arg(self.directory.path()).output()?;
        let text = String::from_utf8_lossy(&output.stdout);
        Ok(text.split_whitespace().next().context("du printed nothing")?.parse::<u64>()? * 1024)
    }

    /// Kills all nodes with SIGKILL.
    pub(crate) fn kill_all(&mut self) -> anyhow::Result<()> {
        // Signal all nodes first, so that none keeps running while another one exits.
        self.servers.iter_mut().try_for_each(Server::send_kill)?;
        self.servers.drain(..).try_for_each(Server::kill)
    }

    /// Stops all nodes with SIGTERM, one at a time.
    pub(crate) fn terminate_all(&mut self) -> anyhow::Result<()> {
        self.servers.drain(..).try_for_each(Server::terminate)
    }
}

fn read(address: SocketAddr, key: u64) -> anyhow::Result<Option<String>> {
    let request = http::get(address, &config_path(&data_id(key)));
    match control::exchange(address, &request, Duration::from_secs(5))? {
        (200, content) => Ok(Some(content)),
        (404, _) => Ok(None),
        (status, text) => bail!("read returned HTTP {status}: {text}"),
    }
}

fn baseline_launch(kind: Kind, directory: &Path) -> anyhow::Result<Launch> {
    Ok(Launch {
        program: std::env::current_exe()?.into(),
        arguments: vec![kind.name().into()],
        environment: Vec::new(),
        log: directory.join("bare.log"),
    })
}

/// Returns `count` distinct ports that are currently free on `address`.
pub(crate) fn free_ports(address: Ipv4Addr, count: usize) -> anyhow::Result<Vec<u16>> {
    let mut held = Vec::new();
    for _ in 0..count {
        held.push(TcpListener::bind((address, 0))?);
    }
    held.iter().map(|listener| Ok(listener.local_addr()?.port())).collect()
}

/// Returns a separate loopback address for each node. Its free ports stay free, because outgoing
/// connections use ephemeral ports on 127.0.0.1.
pub(crate) fn node_address(node: usize) -> Ipv4Addr {
    let [.., high, low] = std::process::id().to_be_bytes();
    let node = u8::try_from(node).unwrap_or(u8::MAX);
    Ipv4Addr::new(127, 16 + (node & 0x0f), high, low.clamp(1, 254))
}
