//! Runs the steps of a transcript with this build, as `tests/fixtures/released/transcript.py` ran
//! them with a release.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::task::JoinSet;

use super::transcript::{Match, StepResult, difference, fixture, steps};
use crate::harness::{
    Client, Cluster, Key, ListenEntry, Options, QUORATE, READY_TIMEOUT, ReadConsistency,
    clear_quorate_env, wait_until, wait_until_eq, within,
};
use crate::raft::upgrade::fixture::wait_for_floor;

/// The node that CLI commands contact by default.
const SERVER: &str = "server";

/// The commands for which this CLI may reject the last release. The server's own CLI then runs the
/// step, whose recorded result shows that the rejected command has changed nothing.
const NEEDS_NEW_ROUTE: [&str; 26] = [
    "apply",
    "client show",
    "cluster finish-upgrade",
    "config copy",
    "config create",
    "config delete",
    "config diff",
    "config edit",
    "config export",
    "config gray promote",
    "config gray start",
    "config history",
    "config import",
    "config promote",
    "config publish",
    "config replace",
    "config restore",
    "config revert",
    "config search",
    "config set",
    "config view",
    "namespace unfreeze",
    "rollout show",
    "rollout status",
    "service update",
    "token get",
];

/// The recorded steps whose default has changed, each with the arguments that keep its result.
const CHANGED_DEFAULTS: [(&str, &str); 2] = [
    ("config publish dev/G/db.yaml {input}/duplicate.yaml", "--force"),
    ("config promote dev/G/db.yaml --to prod --dry-run", "--key timeout"),
];

/// The paths of the programs that run the steps.
#[derive(Clone)]
pub(super) struct Binaries {
    pub(super) cli: String,
    pub(super) server: String,
}

/// The nodes, listeners and variables of a replay.
pub(super) struct Replay {
    release: PathBuf,
    binaries: Binaries,
    listeners: JoinSet<()>,
    /// The command of the last `SPAWN` step.
    spawned: Option<Child>,
    nodes: BTreeMap<String, Cluster>,
    variables: BTreeMap<String, String>,
    /// The output of the last step that had one.
    previous: Value,
    output: TempDir,
}

impl Replay {
    pub(super) fn new(release: &Path) -> Self {
        let output = tempfile::tempdir().unwrap();
        let paths = [
            ("input", release.join("input")),
            ("tls", fixture("tls")),
            ("output", output.path().to_owned()),
        ];
        Self {
            release: release.to_owned(),
            binaries: Binaries { cli: QUORATE.to_owned(), server: QUORATE.to_owned() },
            listeners: JoinSet::new(),
            spawned: None,
            nodes: BTreeMap::new(),
            variables: paths
                .map(|(name, path)| (name.to_owned(), path.display().to_string()))
                .into(),
            previous: Value::Null,
            output,
        }
    }

    pub(super) fn with_binaries(self, binaries: Binaries) -> Self {
        Self { binaries, ..self }
    }

    /// Adds a cluster, and selects its first node.
    pub(super) fn add_cluster(&mut self, name: &str, cluster: Cluster) {
        self.nodes.insert(name.to_owned(), cluster);
        self.select_node(name, 0);
    }

    /// Sets the variables of cluster `name` to the addresses and data directory of one of its nodes.
    pub(super) fn select_node(&mut self, name: &str, at: usize) {
        let node = &self.nodes[name].nodes()[at];
        self.variables.extend([
            (name.to_owned(), format!("http://{}", node.client().address())),
            (format!("{name}_peer"), node.peer()),
            (format!("{name}_data"), node.data_dir().display().to_string()),
        ]);
    }

    /// Sets `token` and `token_id` if `output` contains a new API token.
    pub(super) fn capture_token(&mut self, output: &Value) {
        if let Some(token) = output["secret"].as_str().filter(|it| it.starts_with("qt_")) {
            let id = token.split('_').nth(1).unwrap();
            self.variables.insert("token".to_owned(), token.to_owned());
            self.variables.insert("token_id".to_owned(), id.to_owned());
        }
    }

    /// Runs a transcript of the release, and asserts that each result is like the recorded one.
    pub(super) async fn assert_matches(&mut self, name: &str, level: Match) {
        let release = self.release.file_name().unwrap().display().to_string();
        for step in steps(&self.release.join(name)) {
            let place = format!("{release}/{name}: {}", step.command);
            let changed = CHANGED_DEFAULTS.into_iter().filter(|it| it.0 == step.command);
            let added =
                changed.filter(|_| self.binaries.cli == QUORATE).flat_map(|it| it.1.split(' '));
            let words = step.command.split(' ').chain(added);
            let words: Vec<String> = words.map(|it| self.expand(it)).collect();
            let words: Vec<&str> = words.iter().map(String::as_str).collect();
            println!("{place}");
            match step.result {
                None => self.run_directive(&words).await,
                Some(released) => {
                    let output = self.check_step(&words, &released, level).await;
                    let output = output.unwrap_or_else(|problem| panic!("{place}: {problem}"));
                    self.capture_token(&output);
                    self.previous = output;
                }
            }
        }
    }

    fn expand(&self, word: &str) -> String {
        let replace = |word: String, (name, value): (&String, &String)| {
            word.replace(&format!("{{{name}}}"), value)
        };
        self.variables.iter().fold(word.to_owned(), replace)
    }

    async fn run_directive(&mut self, words: &[&str]) {
        match *words {
            ["START", name, ref flags @ ..] => self.start(name, flags).await,
            ["STOP", name] => self.nodes.get_mut(name).unwrap().node(0).stop().await,
            ["LISTEN", group, data_id] => {
                let key = Key { group: group.to_owned(), data_id: data_id.to_owned() };
                self.listeners.spawn(listen(self.nodes[SERVER].client(0).clone(), key));
            }
            ["SPAWN", ref command @ ..] => {
                self.spawned = Some(
                    self.command(&self.binaries.cli, command)
                        .stdout(Stdio::piped())
                        .spawn()
                        .unwrap(),
                );
            }
            ["SET", name, pointer] => {
                let value = self.previous.pointer(pointer).expect("a field of the last output");
                let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                self.variables.insert(name.to_owned(), value);
            }
            ["METRICS"] => self.assert_metrics().await,
            _ => panic!("step without a recorded result: {words:?}"),
        }
    }

    async fn start(&mut self, name: &str, flags: &[&str]) {
        let options = Options::default().long_write_deadline();
        let options = flags.iter().fold(options, |options, flag| options.switch(flag));
        let mut cluster = match self.nodes.get(SERVER) {
            Some(first) => first.prepare_second(&options),
            None => Cluster::prepare_standalone(&options).await,
        };
        cluster.node(0).set_binary(&self.binaries.server);
        cluster.start_all();
        if flags.contains(&"--join-only") {
            cluster.node(0).wait_responding().await;
        } else {
            cluster.wait_ready().await;
            if self.binaries.server == QUORATE {
                cluster.wait_for_feature_level().await;
            } else {
                wait_for_floor(&cluster, &[0]).await;
            }
        }
        self.add_cluster(name, cluster);
    }

    /// Runs a step, and returns its output if the result is like the release's.
    async fn check_step(
        &mut self,
        words: &[&str],
        released: &StepResult,
        level: Match,
    ) -> anyhow::Result<Value> {
        let compare = |actual: StepResult, stderr: &str| {
            let StepResult { status, output } = actual;
            let was = released.status;
            anyhow::ensure!(status == was, "status was {was}, but is {status}: {output} {stderr}");
            match difference(&released.output, &output, level) {
                Some(difference) => anyhow::bail!("{difference}\noutput: {output}"),
                None => Ok(output),
            }
        };
        match *words {
            ["FOLLOW", text] => {
                let output = within(
                    text,
                    READY_TIMEOUT,
                    follow(self.spawned.take().expect("a SPAWN step"), text),
                )
                .await;
                compare(StepResult { status: 0, output }, "")
            }
            ["UNTIL", text, ref command @ ..] => {
                let started = Instant::now();
                wait_until(text, READY_TIMEOUT * 2, async || {
                    let (actual, stderr) = self.call(command).await;
                    let compact = actual.output.to_string().replace(' ', "");
                    let result = if compact.contains(text) {
                        compare(actual, &stderr)
                    } else {
                        Err(anyhow::anyhow!("no {text} in {} {stderr}", actual.output))
                    };
                    // After the timeout, report the last difference.
                    (result.is_ok() || started.elapsed() > READY_TIMEOUT).then_some(result)
                })
                .await
            }
            _ => {
                let command = words.strip_prefix(&["FAILS"]).unwrap_or(words);
                let (actual, stderr) = self.call(command).await;
                compare(actual, &stderr)
            }
        }
    }

    /// Runs an HTTP request or a CLI command, and returns its result and standard error.
    async fn call(&self, words: &[&str]) -> (StepResult, String) {
        if let [method @ ("GET" | "POST" | "PUT" | "DELETE"), url, ref input @ ..] = *words {
            let url = url.strip_prefix("http://").unwrap();
            let (address, path) = url.split_at(url.find('/').unwrap());
            let client = Client::new(address.parse().unwrap());
            let mut headers = vec![("User-Agent", "test")];
            let mut body = Vec::new();
            if let ["<", file] = *input {
                let is_json = Path::new(file).extension().is_some_and(|it| it == "json");
                let media_type =
                    if is_json { "application/json" } else { "application/octet-stream" };
                headers.push(("Content-Type", media_type));
                body = std::fs::read(file).unwrap();
            }
            let response = client.send_bytes(method, path, &headers, body.into()).await.unwrap();
            let (status, output) = (response.status.into(), parse(response.text()));
            return (StepResult { status, output }, String::new());
        }
        // The last release cannot recover or check a data directory of a higher feature level.
        let checks_directory =
            matches!(*words, ["quorate", "check", path, ..] if Path::new(path).is_dir());
        if checks_directory || words.starts_with(&["quorate", "cluster", "recover"]) {
            return self.run_cli(QUORATE, words).await;
        }
        let (result, stderr) = self.run_cli(&self.binaries.cli, words).await;
        let rejections = ["is too old for this command", "runs an earlier release"];
        if !rejections.iter().any(|text| stderr.contains(text)) {
            return (result, stderr);
        }
        let step = words.join(" ");
        let is_listed = NEEDS_NEW_ROUTE.into_iter().any(|command| step.contains(command));
        assert!(is_listed && self.binaries.server != QUORATE, "{step}: {stderr}");
        // That CLI has the old defaults, and lacks the flags that keep them.
        let mut changed = CHANGED_DEFAULTS.into_iter();
        let added = changed.find(|it| step == self.expand(&format!("{} {}", it.0, it.1)));
        let recorded = words.len() - added.map_or(0, |it| it.1.split(' ').count());
        self.run_cli(&self.binaries.server, &words[..recorded]).await
    }

    async fn run_cli(&self, cli: &str, words: &[&str]) -> (StepResult, String) {
        let mut command = self.command(cli, words);
        let done =
            within("the command to exit", READY_TIMEOUT * 3, command.output()).await.unwrap();
        let output = parse(&String::from_utf8_lossy(&done.stdout));
        let result = StepResult { status: done.status.code().unwrap(), output };
        (result, String::from_utf8_lossy(&done.stderr).into_owned())
    }

    fn command(&self, cli: &str, mut words: &[&str]) -> Command {
        let mut command = Command::new(cli);
        clear_quorate_env(command.as_std_mut());
        command.env("XDG_CONFIG_HOME", self.output.path()).stdin(Stdio::null()).kill_on_drop(true);
        while let Some((name, value)) = words[0].split_once('=') {
            // The editor is a shell command, and the checkout's path may contain a space.
            let quote = if name == "EDITOR" { "\"" } else { "" };
            command.env(name, format!("{quote}{value}{quote}"));
            words = &words[1..];
        }
        if let [rest @ .., "<", file] = words {
            command.stdin(File::open(file).unwrap());
            words = rest;
        }
        if words[0] != "quorate" {
            let (server, data) = (&self.variables[SERVER], &self.variables["server_data"]);
            command.args([words[0], "--server", server, "--data-dir", data, "--json"]);
        }
        command.args(&words[1..]);
        command
    }

    /// Asserts that the server reports each type and series of the release's `metrics.txt`.
    async fn assert_metrics(&self) {
        let released = std::fs::read_to_string(self.release.join("metrics.txt")).unwrap();
        assert!(released.contains("# TYPE quorate_requests counter"), "{released}");
        // Some series appear only after a background task has run.
        wait_until_eq(Vec::new(), async || {
            let response = self.nodes[SERVER].client(0).get_path("/metrics").await.unwrap();
            let current: BTreeSet<String> = response.text().lines().map(series).collect();
            released.lines().filter(|line| !current.contains(*line)).collect::<Vec<_>>()
        })
        .await;
    }
}

/// Returns the JSON values that a command prints, up to the first that contains `text`.
async fn follow(mut child: Child, text: &str) -> Value {
    let mut stdout = BufReader::new(child.stdout.take().unwrap()).lines();
    let (mut values, mut pending) = (Vec::new(), String::new());
    loop {
        let line = stdout.next_line().await.unwrap().expect("the command keeps running");
        pending.push_str(&line);
        // A value can span several lines.
        let Ok(value) = serde_json::from_str(&pending) else { continue };
        values.push(value);
        if pending.contains(text) {
            break Value::Array(values);
        }
        pending.clear();
    }
}

fn parse(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|_| text.into())
}

/// Removes the value from a line of `/metrics`, and the values of labels that identify a node.
fn series(line: &str) -> String {
    if line.starts_with('#') {
        return line.to_owned();
    }
    let mut parts: Vec<&str> = line.rsplit_once(' ').unwrap().0.split('"').collect();
    for pair in parts.chunks_exact_mut(2) {
        if matches!(pair[0].rsplit(['{', ',']).next(), Some("id=" | "peer=")) {
            pair[1] = "";
        }
    }
    parts.join("\"")
}

/// Reads a config and holds a long poll for it, until the node stops.
async fn listen(client: Client, key: Key) {
    while let Ok(response) = client.get(&key, ReadConsistency::Local).await {
        let entry = match response.content() {
            Some(content) => ListenEntry::new(&key, content),
            None => ListenEntry::absent(&key),
        };
        drop(client.poll(&[entry], Duration::from_secs(30)).await);
    }
}
