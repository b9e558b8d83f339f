//! The cluster secret: peer authentication, peer encryption and rotation.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::harness::{Cluster, Key, Options, READY_TIMEOUT, Role, Writers, wait_until, within};
use crate::node::tls::TlsClient;

/// Writes a secret derived from `name` to a file, and returns its path.
pub(crate) fn secret_file(home: &tempfile::TempDir, name: &str) -> String {
    let path = home.path().join(name);
    std::fs::write(&path, format!("the secret that is called {name}")).unwrap();
    path.to_str().unwrap().to_owned()
}

#[tokio::test]
async fn node_with_wrong_secret_is_rejected() {
    let home = tempfile::tempdir().unwrap();
    let [right, wrong] = ["right", "wrong"].map(|name| secret_file(&home, name));
    // Each write needs both remaining nodes, so one late heartbeat must not start an election.
    let options = Options::default().stable_leader().long_write_deadline();
    let options = options.with("--cluster-secret-file", right.clone());
    let mut cluster = Cluster::start_with(3, &options).await;
    let key = Key::new("guarded");
    let outside = cluster.followers().await[0];
    let inside = (outside + 1) % 3;
    cluster.node(outside).kill();
    let revision = cluster.client(inside).publish(&key, "x").await.acknowledged();

    cluster.node(outside).set_flag("--cluster-secret-file", &wrong);
    cluster.node(outside).start();
    cluster.nodes()[outside].wait_responding().await;
    wait_until("a rejected call", READY_TIMEOUT, async || {
        let rejected_calls =
            cluster.client(inside).metric("quorate_peer_calls_refused_total").await;
        (rejected_calls.unwrap() > 0.0).then_some(())
    })
    .await;
    // The node must not treat its persisted state as current.
    assert!(!cluster.client(outside).is_ready().await);
    let state = cluster.client(outside).state().await.unwrap();
    assert!(state.revision < revision && state.role != Role::Leader, "{state:#?}");
    cluster.client(inside).publish(&key, "y").await.acknowledged();

    cluster.node(outside).kill();
    cluster.node(outside).set_flag("--cluster-secret-file", &right);
    cluster.node(outside).start();
    cluster.wait_ready().await;
    cluster.wait_converged().await;
    assert_eq!(cluster.client(outside).read(&key).await.as_deref(), Some("y"));
}

#[tokio::test]
async fn secret_mismatch_is_logged_once_on_both_nodes() {
    let home = tempfile::tempdir().unwrap();
    let secret = |name| secret_file(&home, name);
    let options = Options::default().with("--cluster-secret-file", secret("right"));
    let mut cluster = Cluster::prepare(3, &options).await;
    cluster.node(2).set_flag("--cluster-secret-file", &secret("wrong"));
    cluster.start_all();
    let names = [cluster.nodes()[0].peer(), cluster.nodes()[2].peer()];
    for (at, other) in [(0, &names[1]), (2, &names[0])] {
        let line =
            format!("cluster secret mismatch: {other} has a different cluster secret or none");
        wait_until("a line in the log", READY_TIMEOUT, async || {
            cluster.nodes()[at].log().contains(&line).then_some(())
        })
        .await;
    }
    cluster.node(2).kill();
    cluster.node(2).set_flag("--cluster-secret-file", &secret("right"));
    cluster.node(2).start();
    cluster.wait_ready().await;
    let cleared_message = format!("alarm cleared: cluster secret mismatch: {} has", names[1]);
    wait_until("the alarm to clear", READY_TIMEOUT, async || {
        cluster.nodes()[0].log().contains(&cleared_message).then_some(())
    })
    .await;
    let log = cluster.nodes()[0].log();
    assert_eq!(
        log.matches(&format!(" {} has a different cluster secret", names[1])).count(),
        2,
        "{log}"
    );
}

/// A process that listens on a node's address learns neither the secret nor any data. The
/// secret leak tests cover traffic between real nodes.
/// Check 30 in tests/cluster/README.md.
#[tokio::test]
async fn peer_connection_starts_with_tls_handshake() {
    let home = tempfile::tempdir().unwrap();
    let options = Options::default().with("--cluster-secret-file", secret_file(&home, "right"));
    let mut cluster = Cluster::prepare(3, &options).await;
    let listener = TcpListener::bind(cluster.nodes()[2].peer_address()).await.unwrap();
    cluster.node(0).start();
    for _ in 0..3 {
        let (mut stream, _) = within("a call", READY_TIMEOUT, listener.accept()).await.unwrap();
        let mut first_bytes = [0; 3];
        within("the first bytes", READY_TIMEOUT, stream.read_exact(&mut first_bytes))
            .await
            .unwrap();
        assert_eq!(first_bytes, [0x16, 3, 1], "no TLS");
    }
}

/// Peer connections in plaintext or with a client certificate are closed and counted.
/// `node_with_wrong_secret_is_rejected` covers a wrong secret.
/// Check 29 in tests/cluster/README.md.
#[tokio::test]
async fn peer_port_rejects_connection_without_secret() {
    let home = tempfile::tempdir().unwrap();
    let options = Options::default().with("--cluster-secret-file", secret_file(&home, "right"));
    let cluster = Cluster::start_with(3, &options).await;
    let peer = cluster.nodes()[0].peer_address();
    let mut stream = TcpStream::connect(peer).await.unwrap();
    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.unwrap();
    let mut response = Vec::new();
    drop(within("the connection to close", READY_TIMEOUT, stream.read_to_end(&mut response)).await);
    assert_eq!(response, b"");
    // The counter is updated after the connection closes.
    let more_than = async |before: f64| {
        wait_until("a rejected call", READY_TIMEOUT, async || {
            let rejected_calls =
                cluster.client(0).metric("quorate_peer_calls_refused_total").await.unwrap();
            (rejected_calls > before).then_some(rejected_calls)
        })
        .await
    };
    let first = more_than(0.0).await;
    assert!(TlsClient::new("ca.pem", Some("client"), "h2").connect(peer).await.is_err());
    more_than(first).await;
}

#[tokio::test]
#[ignore = "faults: restarts every node under load"]
async fn secret_rotation_works_under_load() {
    let home = tempfile::tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| secret_file(&home, name));
    let options = Options::default().with("--cluster-secret-file", old.clone());
    let mut cluster = Cluster::start_with(3, &options).await;
    let writers = Writers::start(&cluster.clients(), 4);
    for (own, other) in [(&old, &new), (&new, &old), (&new, &new)] {
        for at in 0..3 {
            cluster.node(at).stop().await;
            cluster.node(at).set_flag("--cluster-secret-file", own);
            cluster.node(at).set_flag("--other-cluster-secret-file", other);
            cluster.node(at).start();
            cluster.wait_ready().await;
            writers.progress(20, READY_TIMEOUT).await;
        }
    }
    let history = writers.stop().await;
    cluster.wait_converged().await;
    history.check(cluster.client(0)).await;
    for node in cluster.nodes() {
        assert!(!node.log().contains("cluster secret mismatch"), "{}", node.log());
    }

    // The old secret no longer admits a node.
    cluster.node(0).stop().await;
    cluster.node(0).set_flag("--cluster-secret-file", &old);
    cluster.node(0).set_flag("--other-cluster-secret-file", &old);
    cluster.node(0).start();
    wait_until("the rejection of the old secret", READY_TIMEOUT, async || {
        cluster.nodes()[0].log().contains("cluster secret mismatch").then_some(())
    })
    .await;
    assert!(!cluster.client(0).is_ready().await);
}
