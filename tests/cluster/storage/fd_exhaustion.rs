//! File descriptor exhaustion. Connections must leave enough descriptors for the Raft log, and
//! writes must recover once descriptors are available.

use std::ffi::OsString;
use std::fs;
use std::net::SocketAddr;

use parking_lot::Mutex;
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use tokio::net::TcpStream;

use crate::auth::fixture::{AuthCluster, config_path};
use crate::harness::{Client, Cluster, Key, Node, Options, READY_TIMEOUT, quorate, wait_until};

/// A file descriptor limit far below any system default.
const FD_LIMIT: usize = 256;

/// Starts one node with the low file descriptor limit.
async fn start() -> Cluster {
    start_with(&Options::small_log()).await
}

async fn start_with(options: &Options) -> Cluster {
    let mut cluster = Cluster::prepare_standalone(options).await;
    let limited = format!("ulimit -n {FD_LIMIT} && exec \"$0\" \"$@\"");
    cluster.node(0).set_wrapper(vec!["sh".to_owned(), "-c".to_owned(), limited]);
    cluster.start_all();
    cluster.wait_ready().await;
    cluster
}

fn open_files(node: &Node) -> usize {
    fs::read_dir(format!("/proc/{}/fd", node.id())).expect("a running node").count()
}

/// Returns the names of the newest segment and snapshot. Newer names sort later.
fn newest(node: &Node) -> [Option<OsString>; 2] {
    [("raft", "seg"), ("snapshot", "snap")].map(|(part, suffix)| {
        let entries = fs::read_dir(node.data_dir().join(part)).expect("a directory");
        let paths = entries.map(|entry| entry.unwrap().path());
        let files = paths.filter(|path| path.extension().is_some_and(|it| it == suffix));
        files.filter_map(|path| path.file_name().map(ToOwned::to_owned)).max()
    })
}

/// Opens `count` idle connections.
async fn connect(to: SocketAddr, count: usize) -> Vec<TcpStream> {
    let mut open = Vec::new();
    for _ in 0..count {
        open.push(TcpStream::connect(to).await.expect("loopback"));
    }
    open
}

async fn write_until_new_segment_and_snapshot(node: &Node) {
    let [segment, snapshot] = newest(node);
    let content = "x".repeat(32 * 1024);
    wait_until("a new segment and a new snapshot", READY_TIMEOUT, async || {
        node.client().publish(&Key::new("large"), &content).await.acknowledged();
        let [new_segment, new_snapshot] = newest(node);
        (new_segment > segment && new_snapshot > snapshot).then_some(())
    })
    .await;
}

#[tokio::test]
#[ignore = "faults: exhausts file descriptors"]
async fn connection_limit_reserves_descriptors_for_log() {
    let cluster = start().await;
    let node = &cluster.nodes()[0];
    // Open this client's connection before the limit is reached.
    node.client().publish(&Key::new("k"), "1").await.acknowledged();
    let mut open = Vec::new();
    for to in [node.client().address(), node.grpc()] {
        open.extend(connect(to, FD_LIMIT / 2).await);
    }
    // A new connection replaces one of the idle ones, after the node has accepted all of them.
    let late = Client::new(node.client().address());
    assert_eq!(late.read(&Key::new("k")).await.as_deref(), Some("1"));
    // Peers come last. They may take free client slots, which would keep the clients below their limit.
    open.extend(connect(node.peer_address(), FD_LIMIT / 2).await);
    wait_until("the limit of the peer port", READY_TIMEOUT, async || {
        node.log().contains("rejecting peer connections").then_some(())
    })
    .await;
    let used = open_files(node);
    assert!((FD_LIMIT / 2..FD_LIMIT - FD_LIMIT / 8).contains(&used), "{used} files are open");

    write_until_new_segment_and_snapshot(node).await;
    // Wait without requests. One health check can leave two slots free, and at this small limit
    // that restarts the alarm's delay.
    let open = Mutex::new(open);
    wait_until("the alarm", READY_TIMEOUT, async || {
        // A peer can take the slot of a replaced connection. The node then has room for clients again
        // when that peer times out, so they must keep arriving, but no faster than it replaces them.
        let more = connect(node.client().address(), 1).await;
        open.lock().extend(more);
        node.log().contains("connection limit reached: all").then_some(())
    })
    .await;
    // A node at its connection limit must stay healthy, because a supervisor's restart would only
    // move its clients to the next node.
    let health = quorate(&["health", "--http", &node.client().address().to_string()]).await;
    assert!(
        health.success && health.stderr.contains("connection limit reached: all"),
        "{health:?}"
    );
    drop(open);
    assert_eq!(node.log().matches("---- start").count(), 1);
}

#[tokio::test]
#[ignore = "faults: exhausts file descriptors"]
async fn writes_recover_after_descriptor_exhaustion() {
    let cluster = start().await;
    let node = &cluster.nodes()[0];
    let pid = Pid::from_raw(i32::try_from(node.id()).unwrap());
    let limit = |current: usize| {
        let limits = Rlimit { current: Some(current as u64), maximum: Some(FD_LIMIT as u64) };
        prlimit(pid, Resource::Nofile, limits).expect("a child of this process");
    };
    let content = "x".repeat(32 * 1024);
    for round in 0..3 {
        let key = Key::new(format!("round-{round}"));
        node.client().publish(&key, &content).await.acknowledged();
        // Set the limit below the number of open descriptors, so that the node cannot even open a
        // directory for fsync.
        limit(3);
        wait_until("a write that fails with too many open files", READY_TIMEOUT, async || {
            let response = node.client().try_publish(&Key::new("filler"), &content).await.ok()?;
            response
                .text()
                .starts_with("caused: too many open files, data not published")
                .then_some(())
        })
        .await;
        limit(FD_LIMIT);
        wait_until("an acknowledged write", READY_TIMEOUT, async || {
            let outcome = node.client().publish(&Key::new("filler"), &content).await;
            outcome.is_acknowledged().then_some(())
        })
        .await;
        assert_eq!(node.client().read(&key).await.as_ref(), Some(&content));
    }
    write_until_new_segment_and_snapshot(node).await;
    let log = node.log();
    assert!(
        log.contains("too many open files: cannot create") && !log.contains("no space"),
        "{log}"
    );
    assert_eq!(node.log().matches("---- start").count(), 1);
}

/// Unauthenticated clients must not be able to take and hold every connection.
#[tokio::test]
#[ignore = "faults: exhausts file descriptors"]
async fn authenticated_client_connects_during_anonymous_flood() {
    let home = tempfile::tempdir().unwrap();
    let options = AuthCluster::options(&home, Options::small_log());
    let auth_cluster = AuthCluster::from_cluster(start_with(&options).await, home).await;
    let node = &auth_cluster.cluster.nodes()[0];
    let authenticated = Client::new(node.client().address());
    let is_served = async || {
        authenticated.close_idle_connections();
        let header = [("accessToken", auth_cluster.token("dev"))];
        authenticated
            .get_with(&config_path("dev", "a"), &header)
            .await
            .is_ok_and(|it| it.status == 200)
    };
    // Each client is denied but keeps its connection open.
    let mut anonymous_clients = Vec::new();
    for _ in 0..FD_LIMIT {
        let anonymous = Client::new(node.client().address());
        // The last ones can connect only after earlier ones are closed.
        drop(anonymous.get_path(&config_path("dev", "a")).await);
        anonymous_clients.push(anonymous);
        assert!(is_served().await, "after {}", anonymous_clients.len());
    }
    drop(anonymous_clients);
    // These connections send nothing.
    for to in [node.client().address(), node.grpc()] {
        let idle = connect(to, FD_LIMIT).await;
        wait_until("a free connection slot", READY_TIMEOUT, async || {
            is_served().await.then_some(())
        })
        .await;
        drop(idle);
    }
}
