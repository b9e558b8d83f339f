//! Runs the applications of `tests/soak/apps`, which execute commands with a real SDK.
//! `tests/soak/fleet.py` describes their protocol.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::SocketAddr;
use std::process::Stdio;
use std::sync::{Arc, Mutex};

use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdout, Command};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::JVM_START_TIMEOUT;
use crate::clients::{Client, install_once, java, java_client, python, run, sources};
use crate::harness::within;

/// The ports of the healthy instances in one notification.
pub(crate) type View = BTreeSet<u16>;

/// The notifications of each service, oldest first.
type Views = Arc<Mutex<BTreeMap<String, Vec<View>>>>;

/// A running application. Dropping it kills the process.
pub(crate) struct DrivenApp {
    pub(crate) sdk: Client,
    process: Child,
    /// The lines that end a command.
    results: mpsc::Receiver<String>,
    views: Views,
    _reader: JoinSet<()>,
    _home: tempfile::TempDir,
}

impl DrivenApp {
    /// Starts an application without credentials.
    pub(crate) async fn start(sdk: Client, servers: &[SocketAddr]) -> Self {
        Self::spawn(sdk, command(sdk).await, servers, ["", ""])
    }

    /// Starts the [`command`] of `sdk`. `login` is a user and a password.
    pub(crate) fn spawn(
        sdk: Client,
        mut command: Command,
        servers: &[SocketAddr],
        login: [&str; 2],
    ) -> Self {
        let home = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let servers: Vec<_> = servers.iter().map(ToString::to_string).collect();
        command.arg(servers.join(",")).args(login);
        command.env("HOME", home.path()).current_dir(home.path()).kill_on_drop(true);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut process = command.spawn().unwrap();
        let (sender, results) = mpsc::channel(1);
        let views = Views::default();
        let mut reader = JoinSet::new();
        reader.spawn(read_output(process.stdout.take().unwrap(), Arc::clone(&views), sender));
        Self { sdk, process, results, views, _reader: reader, _home: home }
    }

    /// Executes a command, and returns whether the SDK reported success.
    async fn attempt(&mut self, line: &str) -> bool {
        let input = self.process.stdin.as_mut().unwrap();
        input.write_all(format!("{line}\n").as_bytes()).await.unwrap();
        self.results.recv().await.expect("a running application").starts_with("DONE")
    }

    /// Repeats a command until it succeeds. It fails while the SDK is still connecting.
    pub(crate) async fn execute(&mut self, line: &str) {
        let description = format!("{line} in {}", self.sdk.name());
        within(&description, JVM_START_TIMEOUT, async { while !self.attempt(line).await {} }).await;
    }

    pub(crate) fn signal(&self, name: Signal) {
        signal(&self.process, name);
    }

    /// Returns the notifications of a service, oldest first.
    pub(crate) fn views(&self, service: &str) -> Vec<View> {
        self.views.lock().unwrap().get(service).cloned().unwrap_or_default()
    }

    /// Returns the latest notification of a service.
    pub(crate) fn view(&self, service: &str) -> Option<View> {
        self.views(service).pop()
    }
}

/// Sends a signal to a child process, unless its exit has been awaited.
pub(crate) fn signal(process: &Child, name: Signal) {
    if let Some(id) = process.id() {
        kill_process(Pid::from_raw(id.try_into().unwrap()).unwrap(), name).unwrap();
    }
}

async fn read_output(output: ChildStdout, views: Views, results: mpsc::Sender<String>) {
    let mut lines = BufReader::new(output).lines();
    while let Some(line) = lines.next_line().await.unwrap() {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["VIEW", service, ref ports @ ..] => {
                // An unhealthy port ends in `!`, so it is not a number.
                let view = ports.iter().filter_map(|port| port.parse().ok()).collect();
                views.lock().unwrap().entry(service.to_owned()).or_default().push(view);
            }
            ["DONE" | "FAILED", ..] => results.send(line).await.unwrap(),
            _ => println!("{line}"),
        }
    }
}

/// Installs the application for an SDK, and returns the command that runs it.
pub(crate) async fn command(sdk: Client) -> Command {
    let apps = sources().join("../soak/apps");
    let mut command;
    match sdk {
        Client::Java(version) => {
            let libraries = java_client(version).await;
            let name = format!("driven-java-{version}");
            let classes = install_once(&name, async |directory| {
                let mut javac = Command::new("javac");
                javac.args(["-proc:none", "-cp", &libraries, "-d"]).arg(&directory);
                run(javac.arg(apps.join("App.java"))).await?;
                Ok(directory)
            });
            command = java(&format!("{}:{libraries}", classes.await.display()));
            // The JVM mostly waits, so spare it the optimizing compiler and the GC threads.
            command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "App"]);
        }
        Client::Python(version) => {
            command = Command::new(python(version).await);
            command.arg(apps.join("app.py"));
        }
        Client::Go => {
            let program = install_once("driven-go", async |directory| {
                for file in ["go/go.mod", "go/go.sum", "../soak/apps/app.go"] {
                    let file = sources().join(file);
                    fs::copy(&file, directory.join(file.file_name().unwrap())).unwrap();
                }
                let mut build = Command::new("go");
                build.args(["build", "-buildvcs=false", "-o", "app", "."]);
                run(build.current_dir(&directory)).await?;
                Ok(directory.join("app"))
            });
            command = Command::new(program.await);
        }
        Client::Rust | Client::Node => unreachable!("no application for {sdk:?}"),
    }
    command
}
