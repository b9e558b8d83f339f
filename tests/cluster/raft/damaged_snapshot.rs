//! A snapshot or a retained backup that is damaged or deleted while its node runs.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use quorate_core::store::snapshot::stored_extents;

use super::snapshot_catch_up::write_until_purged;
use crate::harness::{Cluster, Key, Node, Options, READY_TIMEOUT, cluster_command, wait_until};
use crate::storage::backup::{backup, restore};
use crate::storage::corruption::files_under;

const LOGGED: &str = "snapshot verification failed";

#[derive(Debug, Clone, Copy)]
enum SnapshotDamage {
    Overwritten,
    Truncated,
    Deleted,
}

impl SnapshotDamage {
    const ALL: [Self; 3] = [Self::Overwritten, Self::Truncated, Self::Deleted];

    /// Damages the file in place, which also affects its hard links.
    fn apply(self, path: &Path) {
        let file = OpenOptions::new().write(true).open(path).unwrap();
        let middle = file.metadata().unwrap().len() / 2;
        match self {
            Self::Overwritten => file.write_all_at(b"overwritten", middle).unwrap(),
            Self::Truncated => file.set_len(middle).unwrap(),
            Self::Deleted => fs::remove_file(path).unwrap(),
        }
    }
}

fn newest_snapshot(node: &Node) -> PathBuf {
    let files = files_under(&node.data_dir().join("snapshot")).into_iter();
    files.filter(|path| path.extension().is_some_and(|it| it == "snap")).max().unwrap()
}

fn has_open(node: &Node, path: &Path) -> bool {
    let path = path.canonicalize().unwrap();
    let descriptors = fs::read_dir(format!("/proc/{}/fd", node.id())).unwrap();
    descriptors.flatten().any(|it| fs::read_link(it.path()).is_ok_and(|open| open == path))
}

#[tokio::test]
async fn follower_catches_up_when_snapshot_of_leader_is_damaged() {
    let mut cluster = Cluster::start_with(3, &Options::small_log().stable_leader()).await;
    cluster.wait_for_feature_level().await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let cases =
        SnapshotDamage::ALL.into_iter().flat_map(|damage| [(damage, false), (damage, true)]);
    for (damage, is_part) in cases {
        cluster.node(follower).kill();
        let applied = cluster.client(leader).state().await.unwrap().applied_index.unwrap();
        write_until_purged(cluster.client(leader), applied).await;
        // Bring the snapshot up to date, so that no other one replaces it.
        cluster_command(cluster.client(leader), &["snapshot"]).await.expect_success();
        let files = stored_extents(&newest_snapshot(&cluster.nodes()[leader])).unwrap();
        damage.apply(&files[usize::from(is_part)].path);

        cluster.node(follower).start();
        cluster.wait_ready().await;
        cluster.wait_converged().await;
    }
    assert!(cluster.nodes()[leader].log().contains(LOGGED));
}

/// The leader starts a transfer while the follower is down, and keeps the file open.
#[tokio::test]
async fn follower_catches_up_when_snapshot_is_damaged_during_transfer() {
    // Only the test takes snapshots, so no later one replaces the damaged file.
    let options = Options::default().with("--raft-log-keep-bytes", "131072").stable_leader();
    let mut cluster = Cluster::start_with(3, &options).await;
    cluster.wait_for_feature_level().await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    for damage in [SnapshotDamage::Truncated, SnapshotDamage::Overwritten] {
        cluster.node(follower).kill();
        for number in 0..8 {
            let content = format!("{damage:?} {number} {}", "f".repeat(64 * 1024));
            cluster.client(leader).publish(&Key::new("filler"), &content).await.acknowledged();
        }
        cluster_command(cluster.client(leader), &["snapshot"]).await.expect_success();
        let node = &cluster.nodes()[leader];
        let snapshot = newest_snapshot(node);
        let has_started = async || has_open(node, &snapshot).then_some(());
        wait_until("the start of the transfer", READY_TIMEOUT, has_started).await;
        let failures = node.log().matches(LOGGED).count();
        damage.apply(&snapshot);

        cluster.node(follower).start();
        cluster.wait_ready().await;
        cluster.wait_converged().await;
        assert!(cluster.nodes()[leader].log().matches(LOGGED).count() > failures, "{damage:?}");
    }
}

#[tokio::test]
async fn backup_of_idle_node_replaces_only_damaged_backup() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    cluster.wait_for_feature_level().await;
    cluster.client(0).publish(&Key::new("a"), "x").await.acknowledged();
    let home = tempfile::tempdir().unwrap();
    let back_up_and_restore = async |name: &str| {
        let file = home.path().join(format!("{name}.backup"));
        let saved = backup(&cluster, 0, &file).await;
        assert!(saved.success, "{name}: {saved:?}");
        let restored = restore(&file, &home.path().join(name)).await;
        assert!(restored.success, "{name}: {restored:?}");
    };
    let node = &cluster.nodes()[0];
    back_up_and_restore("first").await;
    let retained = || files_under(&node.data_dir().join("backup")).pop().unwrap();
    let intact = retained();
    let inode = intact.metadata().unwrap().ino();
    back_up_and_restore("second").await;
    assert_eq!(intact.metadata().unwrap().ino(), inode, "an intact backup was replaced");

    for damage in SnapshotDamage::ALL {
        damage.apply(&retained());
        back_up_and_restore(&format!("{damage:?}")).await;
    }
}
