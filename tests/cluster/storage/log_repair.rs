//! A node whose log lost entries elects no leader that lacks them, and is repaired by its peers.

use std::fs;
use std::path::Path;
use std::time::Duration;

use super::corruption::end_of_log;
use crate::harness::{
    Cluster, Key, Options, READY_TIMEOUT, ReadConsistency, assert_holds, cluster_status, quorate,
};

/// The time for which a test watches for an unwanted election. It spans several election timeouts.
const OBSERVATION_PERIOD: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Copy)]
enum Damage {
    DeleteLog,
    DeleteNewestSegment,
    Truncate,
    ZeroTail,
    FlipHeaderBit,
}

impl Damage {
    const ALL: [Self; 5] = [
        Self::ZeroTail,
        Self::Truncate,
        Self::DeleteNewestSegment,
        Self::FlipHeaderBit,
        Self::DeleteLog,
    ];

    fn apply(self, data: &Path) {
        let (path, mut bytes, end) = end_of_log(data);
        match self {
            Self::DeleteLog => return fs::remove_dir_all(data.join("raft")).unwrap(),
            Self::DeleteNewestSegment => return fs::remove_file(path).unwrap(),
            Self::Truncate => bytes.truncate(end - 1024),
            Self::ZeroTail => bytes[end - 1024..].fill(0),
            Self::FlipHeaderBit => bytes[20] ^= 1,
        }
        fs::write(path, bytes).unwrap();
    }
}

/// Publishes a value that is larger than the damaged part of a segment, and returns it.
async fn publish(cluster: &Cluster, at: usize, name: &str) -> String {
    let content = format!("{name:.<2000}");
    cluster.client(at).publish(&Key::new("kept"), &content).await.acknowledged();
    content
}

async fn assert_repaired(cluster: &Cluster, content: &str) {
    cluster.wait_ready().await;
    cluster.wait_converged().await;
    for node in cluster.nodes().iter().filter(|node| node.is_running()) {
        let read = node.client().get(&Key::new("kept"), ReadConsistency::Linearizable).await;
        assert_eq!(read.unwrap().content(), Some(content));
        assert_eq!(node.client().metric("quorate_log_repairing").await.unwrap(), 0.0);
    }
}

async fn assert_no_leader(cluster: &Cluster) {
    for node in cluster.nodes().iter().filter(|node| node.is_running()) {
        node.wait_responding().await;
    }
    assert_holds("no leader", OBSERVATION_PERIOD, async || {
        cluster.states().await.unwrap().iter().all(|state| state.leader.is_none())
    })
    .await;
}

/// Publishes a value while node 2 is down, and then kills the other two.
async fn publish_on_two_nodes(cluster: &mut Cluster, name: &str) -> String {
    cluster.node(2).stop().await;
    cluster.leader().await;
    let content = publish(cluster, 1, name).await;
    cluster.node(0).kill();
    cluster.node(1).kill();
    content
}

#[tokio::test]
#[ignore = "faults: damages the log and waits for its repair"]
async fn damaged_node_elects_no_leader_that_lacks_acknowledged_write() {
    let mut cluster = Cluster::start_with(3, &Options::default().long_write_deadline()).await;
    let data = cluster.nodes()[1].data_dir();
    for damage in Damage::ALL {
        let content = publish_on_two_nodes(&mut cluster, &format!("{damage:?}")).await;
        damage.apply(&data);
        let check = quorate(&["check", data.to_str().unwrap()]).await;
        // The first start removes the damaged records. The second must still know of them.
        cluster.node(1).start();
        cluster.nodes()[1].wait_responding().await;
        cluster.node(1).kill();
        cluster.node(1).start();
        cluster.node(2).start();
        assert_no_leader(&cluster).await;
        assert!(!check.success && check.stdout.contains("ERROR       log:"), "{check:?}");
        let status = cluster_status(cluster.client(1)).await.to_string();
        assert!(status.contains("Raft log damaged"), "{status}");
        assert_eq!(cluster.client(1).metric("quorate_log_repairing").await.unwrap(), 1.0);
        let read = cluster.client(1).get(&Key::new("kept"), ReadConsistency::Local).await;
        assert_eq!(read.unwrap().status, 503);
        cluster.node(0).start();
        assert_repaired(&cluster, &content).await;
    }
    cluster.node(1).stop().await;
    quorate(&["check", data.to_str().unwrap()]).await.expect_success();
}

#[tokio::test]
#[ignore = "faults: damages the log and waits for its repair"]
async fn running_leader_repairs_damaged_follower() {
    let options = Options::small_log().stable_leader().long_write_deadline();
    let mut cluster = Cluster::start_with(3, &options).await;
    let at = cluster.followers().await[0];
    let id = cluster.client(at).state().await.unwrap().node_id;
    for damage in Damage::ALL {
        // Roll the segments and purge the log, so that the repair may need a snapshot.
        for filler in ["a", "b"] {
            let content = filler.repeat(90_000);
            cluster.client(at).publish(&Key::new("filler"), &content).await.acknowledged();
        }
        let content = publish(&cluster, at, &format!("{damage:?}")).await;
        cluster.node(at).kill();
        damage.apply(&cluster.nodes()[at].data_dir());
        cluster.node(at).start();
        assert_repaired(&cluster, &content).await;
    }
    assert_eq!(cluster.client(at).state().await.unwrap().node_id, id);
}

#[tokio::test]
#[ignore = "faults: damages the log and waits for its repair"]
async fn missing_log_is_repaired_without_watermark() {
    let mut cluster = Cluster::start_with(3, &Options::default().long_write_deadline()).await;
    let content = publish_on_two_nodes(&mut cluster, "earlier release").await;
    let data = cluster.nodes()[1].data_dir();
    Damage::DeleteLog.apply(&data);
    fs::remove_file(data.join("log.watermark")).unwrap();
    cluster.node(1).start();
    cluster.node(2).start();
    assert_no_leader(&cluster).await;
    cluster.node(0).start();
    assert_repaired(&cluster, &content).await;
}

#[tokio::test]
#[ignore = "faults: damages the log and waits for its repair"]
async fn cluster_waits_for_operator_when_every_copy_is_damaged() {
    let mut cluster = Cluster::start_with(3, &Options::default().long_write_deadline()).await;
    let before = publish(&cluster, 2, "on three nodes").await;
    publish_on_two_nodes(&mut cluster, "on two nodes").await;
    (0..2).for_each(|at| Damage::ZeroTail.apply(&cluster.nodes()[at].data_dir()));
    cluster.start_all();
    assert_no_leader(&cluster).await;
    for at in 0..2 {
        cluster.node(at).stop().await;
        fs::remove_file(cluster.nodes()[at].data_dir().join("log.watermark")).unwrap();
        cluster.node(at).start();
    }
    assert_repaired(&cluster, &before).await;
}

#[tokio::test]
#[ignore = "faults: damages the log and waits for its repair"]
async fn entries_before_corruption_survive_when_all_logs_are_corrupt() {
    let mut cluster = Cluster::start_with(3, &Options::default().long_write_deadline()).await;
    let before = publish(&cluster, 0, "before the corruption").await;
    for at in 0..6 {
        let content = at.to_string().repeat(2000);
        cluster.client(at % 3).publish(&Key::new("later"), &content).await.acknowledged();
    }
    cluster.wait_converged().await;
    cluster.kill_all();
    for node in cluster.nodes() {
        let (path, mut bytes, end) = end_of_log(&node.data_dir());
        bytes[end - 10_000] ^= 1;
        fs::write(path, bytes).unwrap();
    }
    cluster.start_all();
    assert_no_leader(&cluster).await;
    cluster.kill_all();
    for node in cluster.nodes() {
        fs::remove_file(node.data_dir().join("log.watermark")).unwrap();
    }
    cluster.start_all();
    assert_repaired(&cluster, &before).await;
}

#[tokio::test]
#[ignore = "faults: damages the log and waits for its repair"]
async fn only_voter_reports_lost_entries_and_rejects_missing_log() {
    let mut cluster = Cluster::start_standalone(&Options::default()).await;
    let data = cluster.nodes()[0].data_dir();
    publish(&cluster, 0, "lost").await;
    cluster.node(0).kill();
    Damage::ZeroTail.apply(&data);
    // A store that has the lost entry would stop the start.
    fs::remove_dir_all(data.join("sled")).unwrap();
    cluster.node(0).start();
    cluster.wait_ready().await;
    let status = cluster_status(cluster.client(0)).await.to_string();
    assert!(status.contains("no other voter has a copy"), "{status}");
    cluster.node(0).kill();
    fs::remove_dir_all(data.join("raft")).unwrap();
    cluster.node(0).start();
    assert!(!cluster.node(0).wait_exit(READY_TIMEOUT).await.success());
    assert!(cluster.nodes()[0].log().contains("all segments are missing"));
}

#[tokio::test]
async fn check_reports_corrupt_watermark_and_promises_no_repair_of_missing_log() {
    let mut cluster = Cluster::start_standalone(&Options::default()).await;
    let data = cluster.nodes()[0].data_dir();
    publish(&cluster, 0, "kept").await;
    cluster.node(0).stop().await;
    let check = async || quorate(&["check", data.to_str().unwrap()]).await.stdout;
    let watermark = fs::read(data.join("log.watermark")).unwrap();
    fs::write(data.join("log.watermark"), "junk").unwrap();
    let report = check().await;
    assert!(report.contains("log watermark: corrupt"), "{report}");
    fs::write(data.join("log.watermark"), watermark).unwrap();
    Damage::DeleteLog.apply(&data);
    let report = check().await;
    assert!(report.contains("store: has entries that are missing from the log"), "{report}");
    assert!(!report.contains("will be rebuilt"), "{report}");
}
