//! Server errors and warnings name their real cause.

use super::cluster_secret::secret_file;
use crate::harness::{Cluster, Options, READY_TIMEOUT, cluster_command, wait_until};

const PEER_PORT: &str = "peer port (default 7848)";

fn with_secret(home: &tempfile::TempDir, name: &str) -> Options {
    Options::default().with("--cluster-secret-file", secret_file(home, name))
}

/// Starts a single-node cluster next to `first`.
async fn start_second(first: &Cluster, options: &Options) -> Cluster {
    let mut second = first.prepare_second(options);
    second.start_all();
    second.wait_ready().await;
    second
}

/// Returns the errors of `cluster add` and `cluster join` for one address.
async fn add_and_join_errors(node: &Cluster, address: &str) -> [String; 2] {
    [
        cluster_command(node.client(0), &["add", address, "--learner"]).await.expect_failure(),
        cluster_command(node.client(0), &["join", address, "--discard-data"])
            .await
            .expect_failure(),
    ]
}

async fn assert_wrong_port_is_reported(node: &Cluster, address: &str) {
    for error in add_and_join_errors(node, address).await {
        assert!(error.contains(&format!("{address} is not a peer port")), "{error}");
        assert!(error.contains(PEER_PORT) && !error.contains("secret"), "{error}");
    }
}

#[tokio::test]
async fn add_and_join_report_client_port_with_and_without_secret() {
    let home = tempfile::tempdir().unwrap();
    for options in [Options::default(), with_secret(&home, "shared")] {
        let node = Cluster::start_standalone(&options).await;
        let other = start_second(&node, &options).await;
        for address in [other.client(0).address(), other.nodes()[0].grpc()] {
            assert_wrong_port_is_reported(&node, &address.to_string()).await;
        }
    }
}

#[tokio::test]
async fn add_and_join_report_https_port() {
    let home = tempfile::tempdir().unwrap();
    let fixtures = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fixtures/tls");
    let options = with_secret(&home, "shared")
        .with("--tls-certificate-file", format!("{fixtures}/server.pem"))
        .with("--tls-key-file", format!("{fixtures}/server.key"));
    let node = Cluster::start_standalone(&options).await;
    let other = start_second(&node, &options).await;
    assert_wrong_port_is_reported(&node, &other.client(0).address().to_string()).await;
}

#[tokio::test]
async fn add_and_join_report_secret_mismatch_at_peer_port() {
    let home = tempfile::tempdir().unwrap();
    let node = Cluster::start_standalone(&with_secret(&home, "one")).await;
    let other = start_second(&node, &with_secret(&home, "another")).await;
    for error in add_and_join_errors(&node, &other.nodes()[0].peer()).await {
        assert!(error.contains("cluster secret mismatch"), "{error}");
        assert!(!error.contains("is not a peer port"), "{error}");
    }
}

#[tokio::test]
async fn bootstrap_alarm_reports_http_port_in_peers() {
    let home = tempfile::tempdir().unwrap();
    for options in [Options::default(), with_secret(&home, "shared")] {
        let other = Cluster::start_standalone(&options).await;
        let http = other.client(0).address();
        let mut node = other.prepare_second(&options);
        let peers = format!("{},{http}", node.nodes()[0].peer());
        node.node(0).set_flag("--peers", &peers);
        node.start_all();
        let alarm = format!("`peers` lists addresses that are not peer ports ({http})");
        let log = wait_until("the bootstrap alarm", READY_TIMEOUT, async || {
            Some(node.nodes()[0].log()).filter(|log| log.contains(&alarm))
        })
        .await;
        assert!(log.contains(PEER_PORT) && !log.contains("secret mismatch"), "{log}");
    }
}
