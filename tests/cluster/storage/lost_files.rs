//! Files that are deleted, moved or replaced under a running node.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;

use super::backup::restore;
use super::corruption::files_under;
use super::stopped_node::{purge_log, wait_until_deleted};
use crate::auth::fixture::{AuthCluster, PASSWORD, config_path, log_in};
use crate::harness::{
    Client, Cluster, Key, Node, Options, READY_TIMEOUT, TestRng, assert_holds, quorate, wait_until,
};
use crate::raft::snapshot_catch_up::random_text;

const ALARM: &str = "Raft log missing";
/// Longer than the node takes to rewrite `node.json`, or to start a snapshot or a rebuild.
const BACKGROUND_WORK: Duration = Duration::from_millis(2500);

fn short_deadline() -> Options {
    Options::small_log().with("--proposal-deadline", "2s")
}

async fn wait_for_alarm(node: &Node) {
    wait_until("the alarm", READY_TIMEOUT, async || {
        let probe = node.client().get_path("/nacos/v1/console/health/readiness").await.ok()?;
        (node.log().contains(ALARM) && probe.header("quorate-problem").is_some()).then_some(())
    })
    .await;
}

async fn wait_for_write(client: &Client, key: &Key, content: &str) {
    wait_until("an acknowledged write", READY_TIMEOUT, async || {
        client.publish(key, content).await.is_acknowledged().then_some(())
    })
    .await;
}

/// Deletes a directory in which the node may be creating files.
async fn delete(dir: &Path) {
    wait_until("the deletion", READY_TIMEOUT, async || fs::remove_dir_all(dir).ok()).await;
}

#[tokio::test]
async fn node_without_data_directory_acknowledges_nothing_and_serves_reads() {
    let mut cluster = Cluster::start_standalone(&short_deadline()).await;
    let key = Key::new("k");
    wait_for_write(cluster.client(0), &key, "before").await;
    let data = cluster.nodes()[0].data_dir();
    delete(&data).await;
    wait_for_alarm(&cluster.nodes()[0]).await;
    let client = cluster.client(0);
    assert!(!client.publish(&key, "after").await.is_acknowledged());
    assert_holds("reads, passing probes and no new directory", BACKGROUND_WORK, async || {
        let liveness = client.get_path("/nacos/v1/console/health/liveness").await.unwrap();
        let is_serving = client.read(&key).await.as_deref() == Some("before");
        is_serving && liveness.status == 200 && client.is_ready().await && !data.exists()
    })
    .await;
    let doctor = quorate(&["doctor", "--server", &client.address().to_string()]).await;
    assert!(!doctor.success && doctor.stdout.contains("Do not restart"), "{doctor:?}");
    cluster.node(0).stop().await;
    assert!(!data.exists());
}

#[tokio::test]
async fn node_resumes_when_its_own_directory_returns() {
    let mut cluster = Cluster::start_standalone(&short_deadline()).await;
    let key = Key::new("k");
    wait_for_write(cluster.client(0), &key, "before").await;
    let data = cluster.nodes()[0].data_dir();
    let moved = data.with_file_name("moved");
    fs::rename(&data, &moved).unwrap();
    wait_for_alarm(&cluster.nodes()[0]).await;
    // A copy has the same names, but the node's writes do not reach it.
    fs::create_dir_all(data.join("raft")).unwrap();
    for entry in fs::read_dir(moved.join("raft")).unwrap().map(Result::unwrap) {
        fs::copy(entry.path(), data.join("raft").join(entry.file_name())).unwrap();
    }
    assert!(!cluster.client(0).publish(&key, "during").await.is_acknowledged());
    assert_holds("no identity for the copy", BACKGROUND_WORK, async || {
        !data.join("node.json").exists()
    })
    .await;
    delete(&data).await;
    fs::rename(&moved, &data).unwrap();
    wait_for_write(cluster.client(0), &key, "after").await;
    wait_until("the end of the alarm", READY_TIMEOUT, async || {
        cluster.nodes()[0].log().contains(&format!("alarm cleared: {ALARM}")).then_some(())
    })
    .await;
    cluster.kill_all();
    cluster.start_all();
    cluster.wait_ready().await;
    assert_eq!(cluster.client(0).read(&key).await.as_deref(), Some("after"));
}

#[tokio::test]
async fn missing_identity_file_is_rewritten() {
    let mut cluster = Cluster::start_standalone(&Options::default()).await;
    let key = Key::new("k");
    let file = cluster.nodes()[0].data_dir().join("node.json");
    let before = cluster.client(0).state().await.unwrap();
    fs::remove_file(&file).unwrap();
    cluster.client(0).publish(&key, "kept").await.acknowledged();
    wait_until("a new node.json", READY_TIMEOUT, async || file.exists().then_some(())).await;
    assert!(!cluster.nodes()[0].log().contains(ALARM));
    cluster.kill_all();
    cluster.start_all();
    cluster.wait_ready().await;
    let after = cluster.client(0).state().await.unwrap();
    assert_eq!((after.node_id, after.cluster_id), (before.node_id, before.cluster_id));
    assert_eq!(cluster.client(0).read(&key).await.as_deref(), Some("kept"));
}

/// Once the log has been purged, a restart needs the snapshot or the on-disk store.
#[tokio::test]
async fn missing_snapshot_is_rewritten() {
    let mut cluster = Cluster::start_standalone(&Options::small_log()).await;
    let key = Key::new("k");
    let data = cluster.nodes()[0].data_dir();
    purge_log(&cluster).await;
    cluster.client(0).publish(&key, "kept").await.acknowledged();
    delete(&data.join("sled")).await;
    delete(&data.join("snapshot")).await;
    wait_until("a new snapshot", READY_TIMEOUT, async || {
        let mut files = fs::read_dir(data.join("snapshot")).ok()?.flatten();
        files.find(|it| it.file_name().to_string_lossy().ends_with(".snap"))
    })
    .await;
    assert!(!cluster.nodes()[0].log().contains(ALARM));
    cluster.kill_all();
    cluster.start_all();
    cluster.wait_ready().await;
    assert_eq!(cluster.client(0).read(&key).await.as_deref(), Some("kept"));
}

/// Starts a node without a snapshot, and returns the segments that precede its current one.
async fn node_with_older_segments() -> (Cluster, Vec<PathBuf>) {
    let options = Options::default().with("--raft-segment-bytes", "262144").long_write_deadline();
    let cluster = Cluster::start_standalone(&options).await;
    for digit in 0..8 {
        let content = digit.to_string().repeat(100_000);
        cluster.client(0).publish(&Key::new(format!("k{digit}")), &content).await.acknowledged();
    }
    let mut segments = files_under(&cluster.nodes()[0].data_dir().join("raft"));
    segments.retain(|path| path.extension().is_some_and(|it| it == "seg"));
    segments.pop();
    assert!(segments.len() >= 3, "{segments:?}");
    (cluster, segments)
}

#[tokio::test]
async fn deleted_older_segment_is_a_problem_until_snapshot_replaces_it() {
    let (mut cluster, segments) = node_with_older_segments().await;
    let server = cluster.client(0).address().to_string();
    let doctor = async || quorate(&["doctor", "--server", &server]).await;
    doctor().await.expect_success();
    // No snapshot can be written while a file has the name of their directory.
    let snapshots = cluster.nodes()[0].data_dir().join("snapshot");
    delete(&snapshots).await;
    fs::write(&snapshots, "").unwrap();
    fs::remove_file(&segments[1]).unwrap();
    let name = segments[1].file_name().unwrap().to_str().unwrap();
    wait_until("the problem", READY_TIMEOUT, async || {
        let report = doctor().await;
        (!report.success && report.stdout.contains(name)).then_some(())
    })
    .await;
    cluster.client(0).publish(&Key::new("during"), "kept").await.acknowledged();

    fs::remove_file(&snapshots).unwrap();
    wait_until("no problem", READY_TIMEOUT, async || doctor().await.success.then_some(())).await;
    wait_until_deleted(&segments[0]).await;
    assert!(segments[2].exists());
    cluster.kill_all();
    delete(&cluster.nodes()[0].data_dir().join("sled")).await;
    cluster.start_all();
    cluster.wait_ready().await;
    assert_eq!(cluster.client(0).read(&Key::new("k2")).await, Some("2".repeat(100_000)));
    assert_eq!(cluster.client(0).read(&Key::new("during")).await.as_deref(), Some("kept"));
}

#[tokio::test]
async fn purged_segment_raises_no_alarm() {
    let cluster = Cluster::start_standalone(&Options::small_log()).await;
    purge_log(&cluster).await;
    assert_holds("no alarm", BACKGROUND_WORK, async || {
        !cluster.nodes()[0].log().contains("Raft log segment")
    })
    .await;
}

/// The backup has several chunks, and most of it is history that only the deleted files hold.
#[tokio::test]
async fn stale_backup_saves_history_and_users_without_data_directory() {
    let home = tempfile::tempdir().unwrap();
    let path = |name: &str| home.path().join(name).to_str().unwrap().to_owned();
    let keys = path("keys");
    quorate(&["encryption", "keygen", "--out", &keys]).await.expect_success();
    let options = Options::default().with("--encryption-key-file", &keys);
    let auth = AuthCluster::start_with(1, options.clone()).await;
    let client = auth.cluster.client(0);
    let config = config_path("prod", "app.yml");
    let mut random = TestRng::new("contents");
    let versions: Vec<_> = (0..7).map(|_| random_text(&mut random, 1 << 20)).collect();
    let bearer = format!("Bearer {}", auth.token("nacos"));
    for version in &versions {
        let form = "application/x-www-form-urlencoded";
        let headers = [("Authorization", bearer.as_str()), ("Content-Type", form)];
        let body = format!("content={}", quorate::codec::form::encoded(version));
        let published = client.send_bytes("POST", &config, &headers, body.into()).await.unwrap();
        assert_eq!(published.text(), "true");
    }
    let data = auth.cluster.nodes()[0].data_dir();
    delete(&data).await;

    let server = client.address().to_string();
    let backup = async |user: &str| {
        let token = log_in(client, user, PASSWORD).await.expect("a token");
        fs::write(path("token"), token).unwrap();
        let connection = ["--server", &server, "--token-file", &path("token")];
        let command = ["backup", "--stale", &path("backup"), "--encryption-key-file", &keys];
        quorate(&[&command[..], &connection].concat()).await
    };
    // This backup does not wait for the alarm.
    let summary = backup("nacos").await.expect_success();
    assert!(summary.contains("state hash") && summary.contains("Encrypted"), "{summary}");
    wait_for_alarm(&auth.cluster.nodes()[0]).await;
    let denied = backup("dev").await.expect_failure();
    assert!(denied.contains("cluster/backup"), "{denied}");
    backup("nacos").await.expect_success();
    assert!(fs::metadata(path("backup")).unwrap().len() > 4 << 20);
    assert!(!data.exists());

    let mut new = auth.cluster.prepare_second(&options);
    let new_data = new.nodes()[0].data_dir();
    let to = ["--data-dir", new_data.to_str().unwrap(), "--encryption-key-file", &keys];
    quorate(&[&["restore", "--from", &path("backup")], &to[..]].concat()).await.expect_success();
    new.start_all();
    new.wait_ready().await;
    let token = log_in(new.client(0), "nacos", PASSWORD).await.expect("a token");
    let history = format!("{}&accessToken={token}", config.replace("/configs", "/history"));
    let get = async |query: &str| {
        let response = new.client(0).get_path(&format!("{history}&{query}")).await.unwrap();
        serde_json::from_str::<Value>(response.text()).unwrap()
    };
    let mut contents = Vec::new();
    for item in get("search=accurate").await["pageItems"].as_array().unwrap() {
        let id = item["id"].to_string().replace('"', "");
        contents.push(get(&format!("nid={id}")).await["content"].as_str().unwrap().to_owned());
    }
    assert!(versions[..6].iter().all(|version| contents.contains(version)));
}

#[tokio::test]
#[ignore = "faults: waits for stalled nodes"]
async fn leader_without_log_hands_over_and_is_no_part_of_a_quorum() {
    let mut cluster = Cluster::start_with(3, &short_deadline()).await;
    let key = Key::new("k");
    let lost = cluster.leader().await;
    let intact = (lost + 1) % 3;
    let stopped = (lost + 2) % 3;
    let log = cluster.nodes()[lost].data_dir().join("raft");
    let moved = log.with_file_name("moved");
    fs::rename(&log, &moved).unwrap();
    wait_for_alarm(&cluster.nodes()[lost]).await;
    wait_until("another leader", READY_TIMEOUT, async || {
        let clients = [intact, stopped].map(|at| cluster.client(at));
        for client in clients {
            if client.metric("quorate_raft_is_leader").await.ok()? > 0.0 {
                return Some(());
            }
        }
        None
    })
    .await;
    // Write enough for the others to purge their logs, so that the node needs a snapshot.
    for number in 0..20 {
        wait_for_write(cluster.client(intact), &key, &number.to_string().repeat(40_000)).await;
    }
    cluster.node(stopped).kill();
    assert!(!cluster.client(intact).publish(&key, "no quorum").await.is_acknowledged());
    assert!(!cluster.node(lost).has_exited() && !log.exists());
    fs::rename(&moved, &log).unwrap();
    wait_for_write(cluster.client(intact), &key, "after").await;
    cluster.node(stopped).start();
    cluster.wait_ready().await;
    cluster.wait_converged().await;
}

#[tokio::test]
#[ignore = "faults: waits for stalled nodes"]
async fn cluster_is_restored_from_memory_after_every_directory_is_deleted() {
    let cluster = Cluster::start_with(3, &short_deadline()).await;
    let key = Key::new("k");
    wait_for_write(cluster.client(0), &key, "before").await;
    cluster.wait_converged().await;
    let leader = cluster.leader().await;
    for at in [(leader + 1) % 3, (leader + 2) % 3] {
        delete(&cluster.nodes()[at].data_dir()).await;
        wait_for_alarm(&cluster.nodes()[at]).await;
    }
    assert!(!cluster.client(leader).publish(&key, "after").await.is_acknowledged());
    delete(&cluster.nodes()[leader].data_dir()).await;
    assert_holds("reads on every node", Duration::from_secs(12), async || {
        let clients = cluster.clients();
        let reads = futures_util::future::join_all(clients.iter().map(|it| it.read(&key))).await;
        reads.iter().all(|read| read.as_deref() == Some("before"))
    })
    .await;
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("backup");
    for client in cluster.clients() {
        let server = client.address().to_string();
        let backup = ["backup", "--stale", file.to_str().unwrap(), "--server", &server];
        quorate(&backup).await.expect_success();
    }
    let mut new = cluster.prepare_second(&Options::default());
    restore(&file, &new.nodes()[0].data_dir()).await.expect_success();
    new.start_all();
    new.wait_ready().await;
    assert_eq!(new.client(0).read(&key).await.as_deref(), Some("before"));
}
