//! Crashes at each failpoint (`quorate_core::failpoint`) of segment rolling, log purge, log truncation,
//! snapshot creation, snapshot installation and store rebuild. No acknowledged write may be lost,
//! and the node must recover on its own. `tests/simulation` covers power loss at arbitrary writes.

use std::os::unix::process::ExitStatusExt;
use std::time::Duration;

use crate::harness::{
    Cluster, Key, Options, READY_TIMEOUT, Writers, cluster_status, quorate, wait_until,
};
use crate::raft::snapshot_catch_up::write_until_purged;

const SIGABRT: i32 = 6;
/// Time limit for a node to reach its failpoint. It allows for a few hundred writes on a busy
/// machine.
const CRASH_TIMEOUT: Duration = Duration::from_mins(2);

/// Returns options that trigger a snapshot, segment roll and purge within a few hundred writes.
fn tiny_log() -> Options {
    Options::default()
        .with("--snapshot-every-bytes", "32768")
        .with("--raft-log-keep-bytes", "16384")
        .with("--raft-segment-bytes", "65536")
}

/// Waits for the injected crash, checks the data directory, and restarts the node.
async fn recover_from_crash(cluster: &mut Cluster, at: usize) {
    let status = cluster.node(at).wait_exit(CRASH_TIMEOUT).await;
    assert_eq!(status.signal(), Some(SIGABRT), "{status}: {}", cluster.nodes()[at].log());
    quorate(&["check", cluster.nodes()[at].data_dir().to_str().unwrap()]).await.expect_success();
    cluster.node(at).crash_at(None);
    cluster.node(at).start();
    cluster.wait_ready().await;
}

/// Crashes the original leader at `point` under write load.
async fn crash_under_load(point: &str) {
    let mut cluster = Cluster::start_with(3, &tiny_log()).await;
    let leader = cluster.leader().await;
    cluster.node(leader).kill();
    // Crash the second time that the failpoint is reached, so that the operation starts from the
    // files that its first run left.
    cluster.node(leader).crash_at(Some(&format!("{point}:2")));
    cluster.node(leader).start();
    let writers = Writers::start(&cluster.clients(), 8);
    recover_from_crash(&mut cluster, leader).await;
    writers.progress(100, READY_TIMEOUT).await;
    let history = writers.stop().await;
    cluster.wait_converged().await;
    for at in 0..3 {
        history.check(cluster.client(at)).await;
    }
}

/// Crashes a node at `point` while it installs a snapshot.
async fn crash_during_snapshot_install(point: &str) {
    let mut cluster = Cluster::start_with(3, &tiny_log()).await;
    let lagging = cluster.followers().await[0];
    let client = cluster.client(lagging);
    let last_applied = wait_until("an applied entry", READY_TIMEOUT, async || {
        client.state().await.ok()?.applied_index
    })
    .await;
    cluster.node(lagging).kill();
    let leader = cluster.leader().await;
    // More data than a store rebuild writes in one batch.
    let noise = |seed: usize| -> String {
        let hashes = (0..4000).map(|at| format!("{:x}", (at * 2_654_435_761 + seed) % 0xffff_ffff));
        hashes.collect()
    };
    for number in 0..80 {
        let key = Key::new(format!("large-{number}"));
        cluster.client(leader).publish(&key, &noise(number)).await.acknowledged();
    }
    write_until_purged(cluster.client(leader), last_applied).await;
    cluster.node(lagging).crash_at(Some(point));
    cluster.node(lagging).start();
    recover_from_crash(&mut cluster, lagging).await;
    cluster.wait_converged().await;
    for number in 0..80 {
        let key = Key::new(format!("large-{number}"));
        assert_eq!(cluster.client(lagging).read(&key).await, Some(noise(number)));
    }
    // The installed state must also be durable.
    cluster.node(lagging).kill();
    cluster.node(lagging).start();
    cluster.wait_ready().await;
    cluster.wait_converged().await;
}

macro_rules! crashes {
    ($how:ident: $($test:ident at $point:literal),* $(,)?) => {
        $(#[tokio::test]
        #[ignore = "faults: crashes a node at a failpoint"]
        async fn $test() {
            $how($point).await;
        })*
    };
}

crashes!(crash_under_load:
    log_roll_recovers_after_segment_sealed at "log-roll-sealed",
    log_roll_recovers_after_segment_renamed at "log-roll-named",
    log_roll_recovers_after_rename_synced at "log-roll-done",
    log_purge_recovers_after_purge_recorded at "log-purge-recorded",
    log_purge_recovers_between_deletions at "log-purge-deleted",
    snapshot_recovers_after_part_written at "snapshot-part-written",
    snapshot_recovers_after_part_renamed at "snapshot-part-named",
    snapshot_recovers_between_part_deletions at "snapshot-part-discarded",
    snapshot_recovers_after_file_written at "snapshot-written",
    snapshot_recovers_after_file_renamed at "snapshot-named",
    snapshot_recovers_after_pruning at "snapshot-pruned",
    store_recovers_after_batch_written at "store-batch-written",
);

crashes!(crash_during_snapshot_install:
    snapshot_install_recovers_after_first_chunk at "install-chunk-written",
    snapshot_install_recovers_after_verification at "install-verified",
    snapshot_install_recovers_after_rename at "install-named",
    snapshot_install_recovers_after_state_replaced at "install-replaced",
    store_rebuild_recovers_when_half_written at "store-rebuild-half",
    store_rebuild_recovers_after_write at "store-rebuild-written",
    store_rebuild_recovers_after_old_store_moved at "store-rebuild-old-moved",
    store_rebuild_recovers_after_rename at "store-rebuild-named",
);

/// The crash leaves records in a row file that no sled batch refers to.
#[tokio::test]
#[ignore = "faults: crashes a node at a failpoint"]
async fn store_recovers_after_rows_appended() {
    let mut cluster =
        Cluster::start_with(3, &tiny_log().stable_leader().long_write_deadline()).await;
    let follower = cluster.followers().await[0];
    let client = cluster.client(cluster.leader().await).clone();
    cluster.node(follower).kill();
    cluster.node(follower).crash_at(Some("rows-appended:2"));
    cluster.node(follower).start();
    cluster.wait_ready().await;
    let mut configs = Vec::new();
    while !cluster.node(follower).has_exited() {
        assert!(configs.len() < 2000, "the follower did not reach the failpoint");
        let name = format!("large-{}", configs.len());
        let content = name.repeat(200);
        let key = Key::new(name);
        client.publish(&key, &content).await.acknowledged();
        configs.push((key, content));
    }
    recover_from_crash(&mut cluster, follower).await;
    cluster.wait_converged().await;
    for (key, content) in configs {
        assert_eq!(cluster.client(follower).read(&key).await, Some(content));
    }
}

/// Entries that a deposed leader never replicated are truncated when it returns.
#[tokio::test]
#[ignore = "faults: crashes a node at a failpoint"]
async fn log_truncation_recovers_after_write() {
    // With long election timeouts, an isolated leader stays leader long enough to append the write.
    let mut cluster = Cluster::start_with(3, &Options::default().stable_leader()).await;
    cluster.wait_for_feature_level().await;
    cluster.client(0).publish(&Key::new("kept"), "1").await.acknowledged();
    let leader = cluster.leader().await;
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    let client = cluster.client(leader).clone();
    let before = cluster.wait_converged().await.applied_index;
    // Kill the followers rather than pause them: a paused node would later read its socket buffers.
    for at in &others {
        cluster.node(*at).kill();
    }
    // The write stays uncommitted in the leader's log, because there is no quorum.
    let killed = async {
        wait_until("an entry in the log", READY_TIMEOUT, async || {
            let status = cluster_status(cluster.client(leader)).await;
            (status["lastIndex"].as_u64() > before).then_some(())
        })
        .await;
        cluster.node(leader).kill();
    };
    let key = Key::new("never-acknowledged");
    let (outcome, ()) = tokio::join!(client.publish(&key, "x"), killed);
    assert!(!outcome.is_acknowledged());
    for at in &others {
        cluster.node(*at).start();
    }
    let number = others[0];
    wait_until("a new leader", READY_TIMEOUT, async || {
        let outcome = cluster.client(number).publish(&Key::new("kept"), "2").await;
        outcome.is_acknowledged().then_some(())
    })
    .await;
    cluster.node(leader).crash_at(Some("log-truncate-written"));
    cluster.node(leader).start();
    recover_from_crash(&mut cluster, leader).await;
    cluster.wait_converged().await;
    for at in 0..3 {
        assert_eq!(cluster.client(at).read(&Key::new("kept")).await.as_deref(), Some("2"));
    }
}
