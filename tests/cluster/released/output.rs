//! Tests that the output of the last release stays compatible: `--json` fields, exit codes, events,
//! audit records and metrics.

use quorate_raft::membership::OLDEST_SUPPORTED_RELEASE;
use serde_json::Value;

use super::replay::{Binaries, Replay};
use super::transcript::{Match, difference, fixture, supported_releases};
use crate::harness::{Cluster, GrpcClient, Options, QUORATE};
use crate::raft::upgrade::old_binary;

#[tokio::test]
async fn json_output_and_audit_records_keep_released_fields() {
    for release in supported_releases() {
        Replay::new(&release).assert_matches("commands.txt", Match::Types).await;
    }
}

#[tokio::test]
async fn operations_and_metrics_keep_released_names_and_types() {
    for release in supported_releases() {
        Replay::new(&release).assert_matches("operations.txt", Match::Types).await;
    }
}

#[tokio::test]
#[ignore = "upgrade: needs the last release's binary"]
async fn released_cli_works_with_this_server() {
    replay_last_release(Binaries { cli: old_binary(), server: QUORATE.to_owned() }).await;
}

#[tokio::test]
#[ignore = "upgrade: needs the last release's binary"]
async fn cli_works_with_released_server() {
    replay_last_release(Binaries { cli: QUORATE.to_owned(), server: old_binary() }).await;
}

/// Replays the steps of the release that `old_binary` has. It cannot run those of a newer folder.
async fn replay_last_release(binaries: Binaries) {
    let release = fixture("released").join(OLDEST_SUPPORTED_RELEASE);
    for transcript in ["commands.txt", "operations.txt"] {
        let mut replay = Replay::new(&release).with_binaries(binaries.clone());
        replay.assert_matches(transcript, Match::Types).await;
    }
}

/// The response to the peer query `Connections` has no type that a unit test could check. This
/// route returns it unchanged.
#[tokio::test]
async fn connection_description_keeps_released_fields() {
    let queries = std::fs::read_to_string(fixture("records/peer_queries.txt")).unwrap();
    let (_, rest) = queries.split_once("> \"Connections\"\n< ").unwrap();
    let released: Value = serde_json::from_str(rest.lines().next().unwrap()).unwrap();

    let cluster = Cluster::start_standalone(&Options::default()).await;
    let _connection = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let response = cluster.client(0).get_path("/nacos/v2/core/loader/current").await.unwrap();
    let connections: Value = serde_json::from_str(response.text()).unwrap();
    let actual = connections.as_object().unwrap().values().next().expect("a connection");
    assert_eq!(difference(&released["c"], actual, Match::Types), None, "{actual}");
}
