//! The cluster secret: peer authentication, peer encryption and rotation.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::harness::{Cluster, Key, Options, READY, Role, Writers, wait_until, within};
use crate::tls::Trust;

/// Writes a secret derived from `name` to a file, and returns its path.
pub(crate) fn secret_file(home: &tempfile::TempDir, name: &str) -> String {
    let path = home.path().join(name);
    std::fs::write(&path, format!("the secret that is called {name}")).unwrap();
    path.to_str().unwrap().to_owned()
}

#[tokio::test]
async fn a_node_with_another_secret_is_refused() {
    let home = tempfile::tempdir().unwrap();
    let [right, wrong] = ["right", "wrong"].map(|name| secret_file(&home, name));
    let options = Options::default().with("--cluster-secret-file", right.clone());
    let mut cluster = Cluster::start_with(3, &options).await;
    let key = Key::new("guarded");
    let outside = cluster.followers().await[0];
    let inside = (outside + 1) % 3;
    cluster.node(outside).kill();
    let revision = cluster.client(inside).publish(&key, "x").await.acknowledged();

    cluster.node(outside).set_flag("--cluster-secret-file", &wrong);
    cluster.node(outside).start();
    cluster.nodes()[outside].answering().await;
    wait_until("a refused call", READY, async || {
        let refused = cluster.client(inside).metric("quorate_peer_calls_refused_total").await;
        (refused.unwrap() > 0.0).then_some(())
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
    cluster.ready().await;
    cluster.agree().await;
    assert_eq!(cluster.client(outside).read(&key).await.as_deref(), Some("y"));
}

#[tokio::test]
async fn another_secret_is_told_at_both_ends_once() {
    let home = tempfile::tempdir().unwrap();
    let secret = |name| secret_file(&home, name);
    let options = Options::default().with("--cluster-secret-file", secret("right"));
    let mut all = Cluster::prepare(3, &options).await;
    all.node(2).set_flag("--cluster-secret-file", &secret("wrong"));
    all.start_all();
    let names = [all.nodes()[0].peer(), all.nodes()[2].peer()];
    for (at, other) in [(0, &names[1]), (2, &names[0])] {
        let line = format!("cluster secret mismatch: {other} has a different cluster secret or none");
        wait_until("a line in the log", READY, async || {
            all.nodes()[at].log().contains(&line).then_some(())
        })
        .await;
    }
    all.node(2).kill();
    all.node(2).set_flag("--cluster-secret-file", &secret("right"));
    all.node(2).start();
    all.ready().await;
    let over = format!("alarm cleared: cluster secret mismatch: {} has", names[1]);
    wait_until("the alarm to clear", READY, async || {
        all.nodes()[0].log().contains(&over).then_some(())
    })
    .await;
    let log = all.nodes()[0].log();
    assert_eq!(
        log.matches(&format!(" {} has a different cluster secret", names[1])).count(),
        2,
        "{log}"
    );
}

/// Check 30. A process that listens on a node's address learns neither the secret nor any data. The
/// secret leak tests cover traffic between real nodes.
#[tokio::test]
async fn a_node_says_nothing_to_who_cannot_show_the_secret() {
    let home = tempfile::tempdir().unwrap();
    let options = Options::default().with("--cluster-secret-file", secret_file(&home, "right"));
    let mut all = Cluster::prepare(3, &options).await;
    let listener = TcpListener::bind(all.nodes()[2].peer_address()).await.unwrap();
    all.node(0).start();
    for _ in 0..3 {
        let (mut stream, _) = within("a call", READY, listener.accept()).await.unwrap();
        let mut heard = [0; 3];
        within("the first bytes", READY, stream.read_exact(&mut heard)).await.unwrap();
        assert_eq!(heard, [0x16, 3, 1], "no TLS");
    }
}

/// Check 29. Peer connections in plaintext or with a client certificate are closed and counted.
/// `a_node_with_another_secret_is_refused` covers a wrong secret.
#[tokio::test]
async fn who_has_no_secret_is_no_node() {
    let home = tempfile::tempdir().unwrap();
    let options = Options::default().with("--cluster-secret-file", secret_file(&home, "right"));
    let all = Cluster::start_with(3, &options).await;
    let peer = all.nodes()[0].peer_address();
    let mut stream = TcpStream::connect(peer).await.unwrap();
    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.unwrap();
    let mut answer = Vec::new();
    drop(within("the connection to close", READY, stream.read_to_end(&mut answer)).await);
    assert_eq!(answer, b"");
    // The counter is updated after the connection closes.
    let more_than = async |before: f64| {
        wait_until("a refused call", READY, async || {
            let refused = all.client(0).metric("quorate_peer_calls_refused_total").await.unwrap();
            (refused > before).then_some(refused)
        })
        .await
    };
    let first = more_than(0.0).await;
    assert!(Trust::new("ca.pem", Some("client"), "h2").connect(peer).await.is_err());
    more_than(first).await;
}

#[tokio::test]
async fn the_secret_is_changed_node_by_node_under_load() {
    let home = tempfile::tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| secret_file(&home, name));
    let options = Options::default().with("--cluster-secret-file", old.clone());
    let mut all = Cluster::start_with(3, &options).await;
    let writers = Writers::start(&all.clients(), 4);
    for (own, other) in [(&old, &new), (&new, &old), (&new, &new)] {
        for at in 0..3 {
            all.node(at).stop().await;
            all.node(at).set_flag("--cluster-secret-file", own);
            all.node(at).set_flag("--other-cluster-secret-file", other);
            all.node(at).start();
            all.ready().await;
            writers.progress(20, READY).await;
        }
    }
    let history = writers.stop().await;
    all.agree().await;
    history.check(all.client(0)).await;
    for node in all.nodes() {
        assert!(!node.log().contains("cluster secret mismatch"), "{}", node.log());
    }
}
