//! Runs applications that use real SDKs, each at its own loopback address.
//!
//! An application listens to the configs in `DATA_IDS` and prints `GOT <data ID> <content>` at
//! startup and for each change. It reports `CLIENT_IP` as its address, and registers an instance at
//! `INSTANCE_IP` if that is set. These contents make it misbehave:
//!
//! - `exit`: it exits at once.
//! - `crash` (Go only): it exits after 7 s, and is restarted at once.
//! - `deregister`: it deregisters its instance and keeps running.
//!
//! The Go application also knows `leak` (a crash after 48 s), `no-refresh` and `no-start` (a crash on
//! that occasion), `hang` (no registration) and `shutdown`. It shuts down cleanly when its input ends.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::process::Stdio;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket};
use tokio::process::{ChildStdin, Command};
use tokio::sync::Notify;
use tokio::task::JoinSet;

use crate::clients::{Client, go, java, java_client, python, sources};
use crate::harness::Cluster;

const JAVA_HTTP_VERSION: &str = "1.4.8";
pub(super) const JAVA_HTTP: Client = Client::Java(JAVA_HTTP_VERSION);
pub(super) const JAVA_GRPC: Client = Client::Java("2.5.1");
pub(super) const PYTHON: Client = Client::Python("3.2.0");
pub(super) const GO: Client = Client::Go;

/// The labels of an application that registers no instance.
pub(super) const JOB: &str = "kind=job";

/// The settings of one application.
#[derive(Clone, Copy)]
pub(super) struct AppSpec<'a> {
    pub(super) sdk: Client,
    /// Determines the addresses, which sort in the order of the numbers. Below 90.
    pub(super) number: u8,
    /// The connection labels, such as `zone=a`.
    pub(super) labels: &'a str,
    /// The comma-separated data IDs in group `G`.
    pub(super) data_ids: &'a str,
}

/// The contents that an application has printed.
#[derive(Default)]
struct Received {
    /// By data ID. Empty while the application is not running.
    latest: BTreeMap<String, String>,
    /// By content.
    counts: BTreeMap<String, usize>,
    input: Option<ChildStdin>,
}

/// A running application. Dropping it kills the process.
pub(super) struct App {
    pub(super) address: String,
    pub(super) instance_ip: Option<String>,
    received: Arc<Mutex<Received>>,
    restart: Arc<Notify>,
    relayed: Arc<AtomicUsize>,
    _tasks: JoinSet<()>,
}

impl App {
    /// Starts an application.
    pub(super) async fn start(cluster: &Cluster, spec: AppSpec<'_>) -> Self {
        let AppSpec { sdk, number, labels, data_ids } = spec;
        let address = format!("127.0.1.{}", 10 + number);
        let mut command = command(sdk, &address, labels).await;
        let (mut tasks, relayed) = (JoinSet::new(), Arc::default());
        let mut server = cluster.client(usize::from(number) % cluster.nodes().len()).address();
        let is_http = matches!(sdk, Client::Java(JAVA_HTTP_VERSION));
        if is_http {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let node = std::mem::replace(&mut server, listener.local_addr().unwrap());
            tasks.spawn(relay(listener, address.parse().unwrap(), node, Arc::clone(&relayed)));
        }
        let registers = !is_http && !matches!(sdk, Client::Python(_)) && labels != JOB;
        let instance_ip = registers.then(|| format!("127.0.2.{}", 10 + number));
        command.arg(server.to_string()).env("CLIENT_IP", &address).env("DATA_IDS", data_ids);
        command.env("nacos_app_conn_labels", labels);
        command.envs(instance_ip.iter().map(|ip| ("INSTANCE_IP", ip)));
        let (received, restart) = (Arc::default(), Arc::default());
        tasks.spawn(supervise(command, Arc::clone(&received), Arc::clone(&restart)));
        Self { address, instance_ip, received, restart, relayed, _tasks: tasks }
    }

    /// Returns the content that the running application has.
    pub(super) fn content(&self, data_id: &str) -> Option<String> {
        self.received.lock().unwrap().latest.get(data_id).cloned()
    }

    pub(super) fn times_received(&self, content: &str) -> usize {
        self.received.lock().unwrap().counts.get(content).copied().unwrap_or_default()
    }

    pub(super) fn clear_counts(&self) {
        self.received.lock().unwrap().counts.clear();
    }

    pub(super) fn shut_down(&self) {
        self.received.lock().unwrap().input = None;
    }

    pub(super) fn restart_if_exited(&self) {
        self.restart.notify_waiters();
    }

    /// Returns the number of bytes that an HTTP client has sent.
    pub(super) fn relayed_bytes(&self) -> usize {
        self.relayed.load(Ordering::Relaxed)
    }
}

async fn command(sdk: Client, address: &str, labels: &str) -> Command {
    let mut command;
    match sdk {
        Client::Java(version) => {
            command = java(&java_client(version).await);
            // The JVMs mostly wait, so spare them the optimizing compiler and the GC threads.
            command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]);
            command.arg(format!("-Dcom.alibaba.nacos.client.local.ip={address}"));
            command.arg(format!("-Dnacos.app.conn.labels={labels}")).arg("RolloutApp");
        }
        Client::Python(version) => {
            command = Command::new(python(version).await);
            command.arg(sources().join("python3_rollout_app.py"));
        }
        Client::Go => {
            command = Command::new(go().await);
            command.arg("rollout");
        }
        Client::Rust | Client::Node => unreachable!("no application for {sdk:?}"),
    }
    command
}

/// Runs the application and records its output. Each run has a new home directory, like a container.
async fn supervise(mut command: Command, received: Arc<Mutex<Received>>, restart: Arc<Notify>) {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true);
    loop {
        let home = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let mut child = command.env("HOME", home.path()).current_dir(home.path()).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        received.lock().unwrap().input = child.stdin.take();
        let mut stays_down = false;
        while let Some(line) = lines.next_line().await.unwrap() {
            let Some((data_id, content)) =
                line.strip_prefix("GOT ").and_then(|it| it.split_once(' '))
            else {
                println!("{line}");
                continue;
            };
            stays_down = matches!(content, "exit" | "no-start");
            let mut received = received.lock().unwrap();
            received.latest.insert(data_id.to_owned(), content.to_owned());
            *received.counts.entry(content.to_owned()).or_default() += 1;
        }
        stays_down |= child.wait().await.unwrap().success();
        received.lock().unwrap().latest.clear();
        if stays_down {
            restart.notified().await;
        }
    }
}

/// Forwards connections to a node from the address `source`, because the server identifies an HTTP
/// client by its connection. Counts the bytes of the requests.
async fn relay(listener: TcpListener, source: IpAddr, node: SocketAddr, sent: Arc<AtomicUsize>) {
    let mut connections = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        let sent = Arc::clone(&sent);
        connections.spawn(async move {
            let socket = TcpSocket::new_v4()?;
            socket.bind(SocketAddr::new(source, 0))?;
            let (mut from_node, mut to_node) = socket.connect(node).await?.into_split();
            let (mut from_client, mut to_client) = client.into_split();
            let requests = async {
                let mut buffer = [0; 4096];
                while let length @ 1.. = from_client.read(&mut buffer).await? {
                    sent.fetch_add(length, Ordering::Relaxed);
                    to_node.write_all(&buffer[..length]).await?;
                }
                std::io::Result::Ok(())
            };
            tokio::select! {
                closed = requests => closed,
                closed = tokio::io::copy(&mut from_node, &mut to_client) => closed.map(drop),
            }
        });
    }
}
