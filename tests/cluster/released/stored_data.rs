//! Tests that this build reads a data directory and a backup from each recorded release, with users,
//! tokens, services, configs and audit records.

use std::path::Path;

use super::replay::Replay;
use super::transcript::{Match, releases, steps};
use crate::harness::{Cluster, Options};
use crate::raft::upgrade::fixture::{cluster_options, grow_to_three_nodes, install, keep_history};

const DATA_DIRECTORY: &str = "data.tar.gz";
const BACKUP: &str = "data.backup";

/// Asserts that each node of a running cluster returns the values that the release returned.
async fn assert_released_data(release: &Path, cluster: Cluster) {
    let nodes = cluster.nodes().len();
    let mut replay = Replay::new(release);
    replay.add_cluster("server", cluster);
    for result in steps(&release.join("commands.txt")).into_iter().filter_map(|step| step.result) {
        replay.capture_token(&result.output);
    }
    for at in 0..nodes {
        replay.select_node("server", at);
        replay.assert_matches("stored.txt", Match::Values).await;
    }
}

async fn open_in_single_node(file: &str) {
    for release in releases() {
        let mut cluster = Cluster::prepare_standalone(&keep_history(Options::default())).await;
        install(&cluster, &release.join(file), &[]).await;
        cluster.start_all();
        cluster.wait_ready().await;
        assert_released_data(&release, cluster).await;
    }
}

#[tokio::test]
async fn data_directory_keeps_released_values() {
    open_in_single_node(DATA_DIRECTORY).await;
}

#[tokio::test]
async fn restored_backup_keeps_released_values() {
    open_in_single_node(BACKUP).await;
}

#[tokio::test]
#[ignore = "upgrade: starts three nodes twice for each fixture"]
async fn three_nodes_keep_released_values() {
    let home = tempfile::tempdir().unwrap();
    let options = cluster_options(&home);
    for release in releases() {
        for file in [DATA_DIRECTORY, BACKUP] {
            let mut cluster = Cluster::prepare_standalone(&options).await;
            install(&cluster, &release.join(file), &[]).await;
            grow_to_three_nodes(&mut cluster, &options).await;
            cluster.kill_all();
            cluster.start_all();
            cluster.wait_ready().await;
            cluster.wait_converged().await;
            assert_released_data(&release, cluster).await;
        }
    }
}
