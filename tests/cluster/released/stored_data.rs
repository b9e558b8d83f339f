//! Tests that this build reads a data directory and a backup from each recorded release, with users,
//! tokens, services, configs and audit records.

use std::path::Path;
use std::process::Command;

use super::replay::Replay;
use super::transcript::{Match, releases, steps};
use crate::harness::{Cluster, Options, quorate};

/// Prepares a node that does not delete the fixture's history as it ages.
async fn prepare() -> Cluster {
    Cluster::prepare_standalone(&Options::default().with("--history-keep", "87600h")).await
}

async fn assert_released_data(release: &Path, mut cluster: Cluster) {
    cluster.start_all();
    cluster.wait_ready().await;
    let mut replay = Replay::new(release);
    replay.add_cluster("server", cluster);
    for result in steps(&release.join("commands.txt")).into_iter().filter_map(|step| step.result) {
        replay.capture_token(&result.output);
    }
    replay.assert_matches("stored.txt", Match::Values).await;
}

#[tokio::test]
async fn data_directory_keeps_released_values() {
    for release in releases() {
        let cluster = prepare().await;
        let data = cluster.nodes()[0].data_dir();
        std::fs::create_dir_all(&data).unwrap();
        let mut unpack = Command::new("tar");
        unpack.args(["--strip-components=1", "-xzf"]).arg(release.join("data.tar.gz"));
        assert!(unpack.arg("-C").arg(&data).status().unwrap().success(), "{unpack:?}");
        quorate(&["check", data.to_str().unwrap()]).await.expect_success();
        assert_released_data(&release, cluster).await;
    }
}

#[tokio::test]
async fn restored_backup_keeps_released_values() {
    for release in releases() {
        let cluster = prepare().await;
        let (backup, data) = (release.join("data.backup"), cluster.nodes()[0].data_dir());
        let (backup, data) = (backup.to_str().unwrap(), data.to_str().unwrap());
        quorate(&["restore", "--from", backup, "--data-dir", data]).await.expect_success();
        assert_released_data(&release, cluster).await;
    }
}
