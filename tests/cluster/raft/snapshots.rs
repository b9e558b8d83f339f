//! When snapshots are taken, what happens when they fail, and how a follower with a full disk
//! catches up from one.

use std::fs;
use std::time::Duration;

use super::snapshot_catch_up::random_text;
use crate::harness::{
    Client, Cluster, Key, Options, READY_TIMEOUT, TestRng, cluster_status, timed, wait_until,
};
use crate::storage::disk_faults::SmallDisk;

/// Publishes contents of 64 KiB. Four of them fill a segment of the small log.
async fn publish_large(client: &Client, count: usize) {
    let content = random_text(&mut TestRng::from_seed(1), 64 << 10);
    for _ in 0..count {
        client.publish(&Key::new("large"), &content).await.acknowledged();
    }
}

async fn wait_for_metric(client: &Client, name: &str, is_expected: impl Fn(f64) -> bool) {
    wait_until(name, READY_TIMEOUT, async || {
        is_expected(client.metric(name).await.ok()?).then_some(())
    })
    .await;
}

#[tokio::test]
#[ignore = "system: needs root to mount a file system"]
async fn writes_resume_within_3s_when_freed_follower_is_needed_for_quorum() {
    let mut cluster =
        Cluster::start_with(3, &Options::small_log().stable_leader().long_write_deadline()).await;
    let leader = cluster.leader().await;
    let (full, other) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.node(full).stop().await;
    let (data, copy) =
        (cluster.nodes()[full].data_dir(), cluster.nodes()[full].copy_data_dir("copy"));
    let disk = SmallDisk::mount(data.clone());
    let mut copy_back = std::process::Command::new("cp");
    assert!(copy_back.arg("-a").arg(copy.join(".")).arg(&data).status().unwrap().success());
    cluster.node(full).start();
    cluster.wait_ready().await;

    // Keep the follower up to date until its log is full. A follower that falls behind earlier is
    // sent only snapshots, so its log never fills.
    let client = cluster.client(leader).clone();
    let follower = cluster.client(full);
    wait_until("the follower's log to fill", READY_TIMEOUT * 3, async || {
        disk.fill();
        if follower.metric("quorate_log_full").await.ok()? > 0.0 {
            return Some(());
        }
        let applied = async |node: &Client| node.metric("quorate_raft_applied_index").await.ok();
        if applied(follower).await? >= applied(&client).await? {
            publish_large(&client, 1).await;
        }
        None
    })
    .await;

    // Write until several snapshots have become outdated while the follower has no space to receive
    // them.
    let transfers = || cluster.nodes()[leader].log().matches("sending a snapshot").count();
    let earlier = transfers();
    wait_until("snapshot transfers to the full follower", READY_TIMEOUT * 3, async || {
        disk.fill();
        publish_large(&client, 4).await;
        (transfers() >= earlier + 2).then_some(())
    })
    .await;

    disk.free();
    cluster.node(other).kill();
    let write = wait_until("an acknowledged write", READY_TIMEOUT * 2, async || {
        client.publish(&Key::new("after"), "x").await.is_acknowledged().then_some(())
    });
    let ((), took, scheduling_delay) = timed(write).await;
    println!("writes resumed after {took:?}");
    assert!(
        took < Duration::from_secs(3) + scheduling_delay,
        "resumed after {took:?}, {scheduling_delay:?} late"
    );
    cluster.wait_converged().await;
    drop((cluster, disk));
}

#[tokio::test]
async fn failing_snapshots_raise_alarm_until_one_succeeds() {
    let cluster = Cluster::start_standalone(&Options::small_log().long_write_deadline()).await;
    let (client, dir) = (cluster.client(0), cluster.nodes()[0].data_dir().join("snapshot"));
    // The node would create a missing directory again.
    fs::remove_dir(&dir).unwrap();
    fs::write(&dir, "").unwrap();
    publish_large(client, 5).await;
    wait_for_metric(client, "quorate_problems", |count| count > 0.0).await;
    let problems = cluster_status(client).await["asked"]["problems"].to_string();
    assert!(problems.contains("snapshots keep failing"), "{problems}");
    assert!(problems.contains("Not a directory"), "{problems}");

    // Once the file is gone, the node retries the snapshot without any further write.
    fs::remove_file(&dir).unwrap();
    wait_for_metric(client, "quorate_problems", |count| count == 0.0).await;
    wait_for_metric(client, "quorate_raft_purged_index", |index| index > 0.0).await;
}

#[tokio::test]
async fn snapshot_size_threshold_counts_writes_before_restart() {
    let mut cluster = Cluster::start_standalone(&Options::small_log().long_write_deadline()).await;
    publish_large(cluster.client(0), 3).await;
    cluster.node(0).stop().await;
    cluster.start_all();
    cluster.wait_ready().await;
    assert!(cluster.client(0).metric("quorate_raft_snapshot_index").await.unwrap() < 0.0);
    publish_large(cluster.client(0), 2).await;
    wait_for_metric(cluster.client(0), "quorate_raft_purged_index", |index| index > 0.0).await;
}

#[tokio::test]
async fn snapshot_interval_counts_time_before_restart() {
    let mut cluster = Cluster::start_standalone(&Options::default().long_write_deadline()).await;
    let mut previous = 0.0;
    // The snapshot interval is measured from the age of the log while there is no snapshot, and
    // from the newest snapshot afterward. Backdate each in turn.
    for dir in ["raft", "snapshot"] {
        cluster.client(0).publish(&Key::new("key"), dir).await.acknowledged();
        cluster.node(0).stop().await;
        let two_hours_ago = std::time::SystemTime::now() - Duration::from_hours(2);
        for entry in fs::read_dir(cluster.nodes()[0].data_dir().join(dir)).unwrap() {
            fs::File::open(entry.unwrap().path()).unwrap().set_modified(two_hours_ago).unwrap();
        }
        cluster.start_all();
        cluster.wait_ready().await;
        let name = "quorate_raft_snapshot_index";
        wait_for_metric(cluster.client(0), name, |index| index > previous).await;
        previous = cluster.client(0).metric(name).await.unwrap();
    }
}
