//! A stopped single node whose data directory has every kind of file.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::corruption::files_under;
use crate::harness::{Cluster, Key, Options, READY_TIMEOUT, cluster_command, wait_until};

/// The content of the last write. It is large enough for a row file.
pub(super) fn last_content() -> String {
    format!("{:.<2000}", "last")
}

/// Writes and takes a snapshot, until the log no longer starts at its first entry.
pub(super) async fn purge_log(cluster: &Cluster) {
    let segments = || {
        let mut files = files_under(&cluster.nodes()[0].data_dir().join("raft"));
        files.retain(|path| path.extension().is_some_and(|it| it == "seg"));
        files
    };
    let newest = segments().pop().unwrap();
    for digit in 0..8 {
        let content = digit.to_string().repeat(80_000);
        cluster.client(0).publish(&Key::new("filler"), &content).await.acknowledged();
    }
    cluster_command(cluster.client(0), &["snapshot"]).await.expect_success();
    wait_until_deleted(&newest).await;
}

/// Returns a stopped node with a purged log, two snapshots, and a write after them.
pub(crate) async fn stopped_node() -> Cluster {
    let mut cluster = Cluster::start_standalone(&Options::small_log().long_write_deadline()).await;
    cluster.wait_for_feature_level().await;
    purge_log(&cluster).await;
    cluster.client(0).publish(&Key::new("last"), "earlier").await.acknowledged();
    cluster_command(cluster.client(0), &["snapshot"]).await.expect_success();
    cluster.client(0).publish(&Key::new("last"), &last_content()).await.acknowledged();
    cluster.node(0).stop().await;
    cluster
}

/// Returns the snapshot files, oldest first.
pub(crate) fn snapshots(data: &Path) -> Vec<PathBuf> {
    let mut files = files_under(&data.join("snapshot"));
    files.retain(|path| path.extension().is_some_and(|it| it == "snap"));
    files
}

pub(super) fn copy_dir(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").arg(from).arg(to).status().unwrap().success());
}

/// Returns the content of each file, except the one that the harness deletes before a start.
pub(crate) fn contents(data: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let files = files_under(data).into_iter().filter(|path| !path.ends_with("ports.json"));
    files.map(|path| (path.clone(), fs::read(path).unwrap())).collect()
}

/// Returns the output of the node's latest process.
pub(super) fn last_output(cluster: &Cluster) -> String {
    cluster.nodes()[0].log().rsplit_once("---- start").unwrap().1.to_owned()
}

/// Starts the node, asserts that it has the last write, and returns its output.
pub(crate) async fn start_with_all_data(cluster: &mut Cluster) -> String {
    cluster.node(0).start();
    cluster.wait_ready().await;
    assert_eq!(cluster.client(0).read(&Key::new("last")).await, Some(last_content()));
    last_output(cluster)
}

/// Starts the node, asserts that it exits with an error, and returns its last line.
pub(crate) async fn failed_start(cluster: &mut Cluster) -> String {
    cluster.node(0).start();
    assert!(!cluster.node(0).wait_exit(READY_TIMEOUT).await.success());
    last_output(cluster).lines().last().unwrap().to_owned()
}

pub(super) async fn wait_until_deleted(path: &Path) {
    let description = format!("the deletion of {}", path.display());
    wait_until(&description, READY_TIMEOUT, async || (!path.exists()).then_some(())).await;
}
