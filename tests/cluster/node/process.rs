//! The server process: port binding, health checks, shutdown and supervisor notifications.

use std::fs;
use std::process::{Command, Output};
use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UnixDatagram};

use crate::config::long_poll::{NOTIFY_TIMEOUT, hold_polls};
use crate::harness::{
    Client, Cluster, Key, ListenEntry, Options, QUORATE, READY_TIMEOUT, assert_holds,
    free_addresses, signal, wait_until, within,
};
use crate::storage::disk_faults::SmallDisk;

fn quorate(arguments: &[&str]) -> Output {
    Command::new(QUORATE).args(arguments).output().expect("the binary runs")
}

/// A single voter receives no acknowledgments, but its leader lease must not expire.
#[tokio::test]
async fn single_node_stays_ready_when_idle() {
    let mut cluster = Cluster::prepare_standalone(&Options::default()).await;
    cluster.node(0).start();
    cluster.node(0).wait_ready().await;
    let client = cluster.client(0).clone();
    assert_holds("ready", Duration::from_secs(5), async || client.is_ready().await).await;
}

/// The second process reports the conflict and leaves the directory unchanged.
#[tokio::test]
async fn second_process_reports_locked_data_directory() {
    let mut cluster = Cluster::prepare_standalone(&Options::default()).await;
    cluster.node(0).start();
    cluster.node(0).wait_ready().await;
    let data = cluster.node(0).data_dir();
    let identity = fs::read(data.join("node.json")).expect("an identity");
    let ip = free_addresses(1)[0].ip();
    let listen = format!("{ip}:0");
    let output =
        quorate(&["serve", "--data-dir", data.to_str().expect("a path"), "--http-listen", &listen]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(stderr.contains("in use by another process"), "{stderr}");
    assert_eq!(fs::read(data.join("node.json")).expect("an identity"), identity);
}

/// The node must start on a full disk, because clients still need to read, and the node itself may
/// have to free the space.
#[tokio::test]
#[ignore = "system: needs root to mount a file system"]
async fn node_starts_on_full_disk() {
    let mut cluster = Cluster::prepare_standalone(&Options::small_log()).await;
    let disk = SmallDisk::mount(cluster.nodes()[0].data_dir());
    cluster.start_all();
    cluster.wait_ready().await;
    let key = Key::new("kept");
    cluster.client(0).publish(&key, "x").await.acknowledged();
    for _ in 0..3 {
        cluster.node(0).kill();
        disk.fill();
        cluster.start_all();
        cluster.wait_ready().await;
        assert_eq!(cluster.client(0).read(&key).await.as_deref(), Some("x"));
    }
    disk.free();
    wait_until("an acknowledged write", READY_TIMEOUT, async || {
        cluster.client(0).publish(&key, "y").await.is_acknowledged().then_some(())
    })
    .await;
    drop((cluster, disk));
}

#[tokio::test]
async fn ephemeral_ports_are_recorded_in_ports_file() {
    let mut cluster = Cluster::prepare_standalone(&Options::default()).await;
    let node = cluster.node(0);
    let ip = free_addresses(1)[0].ip();
    for flag in ["--http-listen", "--grpc-listen", "--peer-listen"] {
        node.set_flag(flag, &format!("{ip}:0"));
    }
    node.start();
    let path = node.data_dir().join("ports.json");
    let ports: Value = wait_until("ports.json", READY_TIMEOUT, async || {
        // The file is renamed into place, so it is complete as soon as it exists.
        Some(serde_json::from_slice(&fs::read(&path).ok()?).expect("JSON"))
    })
    .await;
    let port = |name: &str| u16::try_from(ports[name].as_u64().expect("a port")).unwrap();
    let [http, grpc, peer] = ["http", "grpc", "peer"].map(port);
    assert!(http != 0 && grpc != 0 && peer != 0 && http != grpc && grpc != peer, "{ports}");

    let client = Client::new((ip, http).into());
    // The node writes `ports.json` only once the HTTP port responds, so this request needs no
    // retry.
    client.state().await.expect("an answer");
    wait_until("readiness", READY_TIMEOUT, async || client.is_ready().await.then_some(())).await;
    client.publish(&Key::new("port"), "0").await.acknowledged();
}

#[tokio::test]
async fn health_reports_readiness() {
    let check = |arguments: &[&str], healthy: bool| {
        let output = quorate(arguments);
        assert_eq!(output.status.success(), healthy, "{arguments:?}: {output:?}");
    };
    let mut cluster = Cluster::start_standalone(&Options::default()).await;
    let http = cluster.client(0).address().to_string();
    check(&["health", "--http", &http], true);
    cluster.node(0).kill();
    check(&["health", "--http", &http], false);

    // Start only one node of three. It responds but has no leader, so the health check fails.
    let mut cluster = Cluster::prepare(3, &Options::default()).await;
    cluster.node(0).start();
    cluster.nodes()[0].wait_responding().await;
    check(&["health", "--http", &cluster.client(0).address().to_string()], false);
}

#[tokio::test]
async fn health_finds_node_by_data_directory() {
    let mut cluster = Cluster::prepare_standalone(&Options::default()).await;
    let node = cluster.node(0);
    // `health` connects to 127.0.0.1, because the data directory records only ports.
    node.set_flag("--http-listen", "127.0.0.1:0");
    let data = node.data_dir();
    let data = data.to_str().unwrap();
    let healthy = || quorate(&["health", "--data-dir", data]).status.success();
    assert!(!healthy(), "there is no such node");
    node.start();
    wait_until("health", READY_TIMEOUT, async || healthy().then_some(())).await;
    node.kill();
    assert!(!healthy(), "it was killed");
}

#[tokio::test]
async fn sigterm_completes_long_polls_and_transfers_leadership() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let held = hold_polls(cluster.client(leader), &[ListenEntry::absent(&Key::new("never"))]).await;
    let other = (leader + 1) % 3;
    cluster.node(leader).stop().await;
    for poll in held {
        let response = within("the long poll response", NOTIFY_TIMEOUT, poll).await.unwrap();
        let response = response.expect("a response before the process exits");
        assert_eq!((response.status, response.text()), (200, ""));
    }
    // Leadership was transferred, so the write does not wait for an election timeout.
    let key = Key::new("handed-over");
    cluster.client(other).publish(&key, "x").await.acknowledged();
    cluster.node(leader).start();
    cluster.wait_ready().await;
    cluster.wait_converged().await;
}

/// A stopping node must refuse new connections. A client whose connection is refused knows that
/// nothing was written, and can retry on another node immediately.
#[tokio::test]
async fn shutdown_refuses_new_connections_while_draining_requests() {
    let mut cluster = Cluster::start_standalone(&Options::default()).await;
    let (http, grpc) = (cluster.client(0).address(), cluster.nodes()[0].grpc());
    let form = "dataId=last&group=G&content=x";
    let headers = format!(
        "POST /nacos/v1/cs/configs HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\n\
         Content-Type: application/x-www-form-urlencoded\r\nContent-Length: {}\r\n\r\n",
        form.len()
    );
    let mut open = TcpStream::connect(http).await.unwrap();
    open.write_all(headers.as_bytes()).await.unwrap();
    let mut continue_response = [0; "HTTP/1.1 100 Continue\r\n\r\n".len()];
    within("the request to be read", READY_TIMEOUT, open.read_exact(&mut continue_response))
        .await
        .unwrap();

    cluster.node(0).signal("TERM");
    for address in [http, grpc] {
        wait_until("a refused connection", READY_TIMEOUT, async || {
            TcpStream::connect(address).await.err()
        })
        .await;
    }
    let mut response = String::new();
    open.write_all(form.as_bytes()).await.expect("the request is still open");
    within("the response", READY_TIMEOUT, open.read_to_string(&mut response)).await.unwrap();
    assert!(response.ends_with("\r\n\r\ntrue"), "{response:?}");
    assert!(cluster.node(0).wait_exit(READY_TIMEOUT).await.success());
}

#[tokio::test]
async fn sigterm_stops_node_during_bootstrap() {
    let mut cluster = Cluster::prepare(3, &Options::default()).await;
    cluster.node(0).start();
    cluster.nodes()[0].wait_responding().await;
    cluster.node(0).stop().await;
}

#[tokio::test]
async fn first_process_keeps_serving_when_second_is_rejected() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let data = cluster.nodes()[0].data_dir();
    let started = tokio::process::Command::new(QUORATE)
        .args(["serve", "--data-dir", data.to_str().unwrap()])
        .args(["--http-listen", "127.0.0.1:0"])
        .args(["--grpc-listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"])
        .kill_on_drop(true)
        .output();
    let output = within("the end of the second process", Duration::from_secs(10), started).await;
    assert!(!output.unwrap().status.success(), "two processes on one directory");
    cluster.client(0).publish(&Key::new("still"), "mine").await.acknowledged();
}

#[test]
fn version_flag_prints_version() {
    let output = quorate(&["--version"]);
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success() && text.contains(env!("CARGO_PKG_VERSION")), "{text}");
}

/// Tests the sd_notify protocol, which systemd and other supervisors request by setting
/// `NOTIFY_SOCKET`.
#[tokio::test]
async fn sd_notify_reports_ready_and_stopping() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    let mut cluster = Cluster::prepare(1, &Options::default()).await;
    let variable = format!("NOTIFY_SOCKET={}", path.display());
    cluster.node(0).set_wrapper(vec!["env".to_owned(), variable]);
    cluster.start_all();
    let wait_for_notification = async |expected: &str| {
        let mut buffer = [0; 1000];
        loop {
            let bytes = within(expected, READY_TIMEOUT, socket.recv(&mut buffer)).await.unwrap();
            if String::from_utf8_lossy(&buffer[..bytes]).lines().any(|line| line == expected) {
                return;
            }
        }
    };
    wait_for_notification("READY=1").await;
    assert!(cluster.client(0).is_ready().await);
    signal("TERM", cluster.nodes());
    wait_for_notification("STOPPING=1").await;
}

/// The allocator settings must be built into the binary, because `cargo install` ignores the
/// repository's Cargo configuration.
#[test]
fn allocator_is_configured_to_release_unused_memory() {
    let mut command = Command::new(QUORATE);
    let output =
        command.arg("--version").env("_RJEM_MALLOC_CONF", "stats_print:true").output().unwrap();
    let output = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(!output.contains("Invalid conf"), "{output}");
    for want in [
        "opt.dirty_decay_ms: 1000",
        "opt.muzzy_decay_ms: 0",
        "calloc_madvise_threshold",
        "opt.lg_extent_max_active_fit: 16",
    ] {
        assert!(output.contains(want), "{want}: {output}");
    }
}
