//! Three nodes with their data and clients, and the interpreter of the table's steps.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use futures_util::future::try_join_all;
use tokio::runtime::Runtime;

use super::clients::{Contents, Population, Transport, send};
use super::table::{ADMIN, FeatureTable, InstallStep};
use crate::cluster::{Cluster, Kind};
use crate::http::{Connection, GROUP};
use crate::options::Options;
use crate::report;

const NODES: usize = 3;
/// Number of connections that share the repetitions of a request.
const CONNECTIONS: usize = 8;
const CONFIGS_PER_WRITE: usize = 500;
/// An installation step that takes longer is reported.
const SLOW_STEP: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct StepOutput {
    pub(super) stdout: String,
    pub(super) stderr: String,
    /// CPU time of the commands.
    pub(super) cpu_seconds: f64,
}

pub(super) struct Installation {
    population: Population,
    runtime: Runtime,
    pub(super) cluster: Cluster,
    /// The HTTP address of the node that all steps contact.
    address: SocketAddr,
    /// The working directory and home directory of the commands. It has a link to the binary.
    directory: PathBuf,
    contents: Contents,
    variables: BTreeMap<String, String>,
    runs: usize,
}

impl Installation {
    pub(super) fn build(
        table: &FeatureTable,
        size: u32,
        options: &Options,
    ) -> anyhow::Result<Self> {
        let features = &options.features;
        let cluster = Cluster::prepare(Kind::Quorate, NODES, options)?;
        let address = cluster.address(0)?;
        let directory = cluster.data_dir(0).with_file_name("commands");
        std::fs::create_dir(&directory)?;
        let binary = std::fs::canonicalize(options.quorate_binary(Kind::Quorate))?;
        std::os::unix::fs::symlink(binary, directory.join("quorate"))?;
        let mut variables = table.quantities(&features.shape, size * features.scale_percent)?;
        variables.insert("address".to_owned(), address.to_string());
        variables.insert("directory".to_owned(), directory.display().to_string());
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let mut installation = Self {
            population: Population::new(&cluster)?,
            runtime: builder.worker_threads(1).enable_all().build()?,
            cluster,
            address,
            directory,
            contents: Contents::new(features.seed)?,
            variables,
            runs: 0,
        };
        installation.start(table)?;
        for step in &table.install {
            let started = Instant::now();
            let first_line = lines(&step.run).next().unwrap_or_default();
            installation
                .install(step)
                .with_context(|| format!("in the steps from {first_line}"))?;
            if started.elapsed() > SLOW_STEP {
                report::progress(&format!("{:.0?} from {first_line}", started.elapsed()));
            }
        }
        Ok(installation)
    }

    /// Starts the nodes. The operator key is the administrator's token until a step replaces it.
    fn start(&mut self, table: &FeatureTable) -> anyhow::Result<()> {
        for (name, value) in &table.settings {
            let value = self.expand(value, 0);
            self.cluster.set_variable(name.clone().leak(), &value);
        }
        self.cluster.share_secret()?;
        self.cluster.spawn_all()?;
        self.cluster.await_writes()?;
        self.cluster.await_readiness()?;
        let key = std::fs::read_to_string(self.cluster.data_dir(0).join("operator.key"))?;
        self.variables.insert(ADMIN.to_owned(), key.trim().to_owned());
        Ok(())
    }

    fn install(&mut self, step: &InstallStep) -> anyhow::Result<()> {
        let times: usize =
            step.times.as_deref().map_or(Ok("1"), |name| self.variable(name))?.parse()?;
        if !lines(&step.run).all(is_request) {
            for index in 0..times {
                for line in lines(&step.run) {
                    self.step(&self.expand(line, index), ADMIN, 0)?;
                }
            }
            return Ok(());
        }
        let this = &*self;
        let token = this.variable(ADMIN)?;
        let share = |first: usize| async move {
            let mut connection = Connection::new(this.address);
            for index in (first..times).step_by(CONNECTIONS) {
                for line in lines(&step.run) {
                    send(&mut connection, &this.expand(line, index), token, "").await?;
                }
            }
            anyhow::Ok(())
        };
        this.runtime.block_on(try_join_all((0..CONNECTIONS).map(share))).map(drop)
    }

    /// Fails if a node or a client has stopped.
    pub(super) fn check(&mut self) -> anyhow::Result<()> {
        self.cluster.check_alive()?;
        self.population.check()
    }

    /// Gives `{i}` a new value.
    pub(super) const fn begin_run(&mut self) {
        self.runs += 1;
    }

    /// Runs one step per line. A command may exit with 0 or `exit`.
    pub(super) fn run(&mut self, steps: &str, user: &str, exit: i32) -> anyhow::Result<StepOutput> {
        let mut all = StepOutput::default();
        for line in lines(steps) {
            let output = self.step(&self.expand(line, self.runs), user, exit)?;
            all.stdout += &output.stdout;
            all.stderr += &output.stderr;
            all.cpu_seconds += output.cpu_seconds;
        }
        Ok(all)
    }

    fn step(&mut self, line: &str, user: &str, exit: i32) -> anyhow::Result<StepOutput> {
        let mut output = StepOutput::default();
        match *line.splitn(5, ' ').collect::<Vec<_>>() {
            ["let", name, ..] => {
                let step = line.splitn(3, ' ').nth(2).context("`let` needs a step")?;
                let value = self.step(step, user, exit)?.stdout.trim().to_owned();
                ensure!(!value.is_empty(), "no value for {name}");
                self.variables.insert(name.to_owned(), value);
            }
            ["publish", namespace, count, version] => {
                self.publish(namespace, count.parse()?, version.parse()?)?;
            }
            ["connect", transport, namespace, count, token] => {
                let transport = match transport {
                    "grpc" => Transport::Grpc,
                    "http" => Transport::LongPoll,
                    _ => bail!("no transport {transport:?}"),
                };
                let count = count.parse()?;
                let started =
                    self.population.add(transport, namespace, count, token, &self.contents);
                self.runtime.block_on(started)?;
            }
            _ if is_request(line) => output.stdout = self.request(line, user)?,
            _ => output = self.command(line, user, exit)?,
        }
        Ok(output)
    }

    /// Sends a request on a new connection, and returns the body of its response.
    pub(super) fn request(&self, line: &str, user: &str) -> anyhow::Result<String> {
        let mut connection = Connection::new(self.address);
        self.runtime.block_on(send(&mut connection, line, self.variable(user)?, ""))
    }

    /// Runs a command with the `time` of bash, which is ten times as precise as `/proc`.
    fn command(&self, line: &str, user: &str, exit: i32) -> anyhow::Result<StepOutput> {
        let output = Command::new("bash")
            .args(["--norc", "-o", "pipefail", "-c", &format!("time {{ {line}\n}}")])
            .current_dir(&self.directory)
            .env_clear()
            .env("PATH", format!("{}:{}", self.directory.display(), std::env::var("PATH")?))
            .env("HOME", &self.directory)
            .env("TIMEFORMAT", "\n%3U %3S")
            .env("QUORATE_SERVER", format!("http://{}", self.address))
            .env("QUORATE_TOKEN", self.variable(user)?)
            .output()?;
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        let stderr = String::from_utf8_lossy(&output.stderr);
        let status = output.status;
        ensure!(
            status.success() || status.code() == Some(exit),
            "{}: {status}: {} {}",
            excerpt(line),
            excerpt(&stderr),
            excerpt(&stdout)
        );
        let (stderr, times) = stderr.trim_end().rsplit_once('\n').context("no CPU time")?;
        let cpu_seconds = times.split(' ').map(str::parse::<f64>).sum::<Result<f64, _>>()?;
        Ok(StepOutput { stdout, stderr: stderr.to_owned(), cpu_seconds })
    }

    /// Publishes a version of the first `count` configs of a namespace.
    fn publish(&self, namespace: &str, count: usize, version: usize) -> anyhow::Result<()> {
        for first in (0..count).step_by(CONFIGS_PER_WRITE) {
            let change = |number| {
                let (data_id, kind) = Contents::name(number);
                let content = self.contents.json(number, version);
                format!(
                    r#"{{"publish":{{"namespace":"{namespace}","group":"{GROUP}","dataId":"{data_id}","type":"{kind}","content":{content}}}}}"#
                )
            };
            let changes: Vec<_> = (first..count).take(CONFIGS_PER_WRITE).map(change).collect();
            let line = format!(r#"POST /quorate/v1/changes {{"changes":[{}]}}"#, changes.join(","));
            self.request(&line, ADMIN)?;
        }
        Ok(())
    }

    fn variable(&self, name: &str) -> anyhow::Result<&str> {
        self.variables.get(name).map(String::as_str).with_context(|| format!("no variable {name}"))
    }

    /// Replaces each `{NAME}` that names a variable. Other braces belong to JSON or to the shell.
    fn expand(&self, text: &str, index: usize) -> String {
        let value = |name: &str| match name {
            "i" => Some(index.to_string()),
            "ns" => {
                let count = self.variables.get("namespaces")?.parse().ok()?;
                Some(format!("ns-{}", index.checked_rem(count)?))
            }
            _ => self.variables.get(name).cloned(),
        };
        let mut parts = text.split('{');
        let mut expanded = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            match part.split_once('}').and_then(|(name, rest)| Some((value(name)?, rest))) {
                Some((value, rest)) => expanded.extend([value.as_str(), rest]),
                None => expanded.extend(["{", part]),
            }
        }
        expanded
    }
}

fn lines(steps: &str) -> impl Iterator<Item = &str> {
    steps.lines().map(str::trim).filter(|line| !line.is_empty())
}

fn is_request(line: &str) -> bool {
    ["GET /", "POST /", "PUT /", "DELETE /"].iter().any(|start| line.starts_with(start))
}

/// Returns the start of a text, as one line.
pub(super) fn excerpt(text: &str) -> String {
    text.trim().chars().take(300).collect::<String>().replace('\n', " ")
}
