//! `quorate cluster recover`, the alarms that lead to it, and the tasks that remain after a restore.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::time::{Duration, SystemTime};

use serde_json::json;

use super::backup::restore;
use super::scheduled_backup::{json_output, text};
use crate::auth::fixture::{AuthCluster, PASSWORD, admin_ok, log_in};
use crate::harness::{
    Client, Cluster, CommandOutput, Key, Node, Options, READY_TIMEOUT, WebhookReceiver,
    cluster_command, cluster_status, quorate, quorate_with, wait_until, wait_until_eq,
};

pub(super) async fn recover(node: &Node, flags: &[&str]) -> CommandOutput {
    let dir = node.data_dir();
    quorate(&[&["cluster", "recover", "--data-dir", dir.to_str().unwrap()], flags].concat()).await
}

pub(super) async fn alarms(client: &Client) -> String {
    cluster_status(client).await["asked"]["problems"].to_string()
}

pub(crate) async fn wait_for_alarm(client: &Client, part: &str) -> String {
    let find = async || Some(alarms(client).await).filter(|it| it.contains(part));
    wait_until(part, READY_TIMEOUT, find).await
}

async fn assert_restarts_with(cluster: &mut Cluster, key: &Key, content: &str) {
    cluster.start_all();
    cluster.wait_ready().await;
    for client in cluster.clients() {
        assert_eq!(client.read(key).await.as_deref(), Some(content));
    }
}

#[tokio::test]
async fn survivor_keeps_last_acknowledged_write_after_loss_of_two_disks() {
    let mut cluster = Cluster::start_with(3, &Options::default().stable_leader()).await;
    let (leader, followers) = (cluster.leader().await, cluster.followers().await);
    let (key, survivor) = (Key::new("k"), followers[0]);
    let error = recover(&cluster.nodes()[survivor], &[]).await.expect_failure();
    assert!(error.contains("stop it first"), "{error}");
    // The write needs the survivor's disk, but the survivor may never learn that it is committed.
    cluster.node(followers[1]).kill();
    let revision = cluster.client(leader).publish(&key, "last").await.acknowledged();
    cluster.kill_all();
    for lost in [leader, followers[1]] {
        cluster.node(lost).wipe();
    }
    let error = recover(&cluster.nodes()[leader], &[]).await.expect_failure();
    assert!(error.contains("no readable data"), "{error}");

    let planned = json_output(recover(&cluster.nodes()[survivor], &["--dry-run", "--json"]).await);
    let done = json_output(recover(&cluster.nodes()[survivor], &["--json"]).await);
    assert_eq!((&done["stateHash"], &done["damage"]), (&planned["stateHash"], &json!([])));
    assert_ne!(done["clusterId"], planned["oldClusterId"]);
    quorate(&["check", text(&done, "oldDataDir")]).await.expect_success();
    assert_restarts_with(&mut cluster, &key, "last").await;
    assert!(cluster.client(leader).publish(&key, "new").await.acknowledged() > revision << 20);
}

#[tokio::test]
async fn interrupted_recovery_resumes_with_log_on_another_disk() {
    let (mut cluster, key) = (Cluster::start(1).await, Key::new("k"));
    // The log must be longer than one chunk of the replay.
    for digit in 0..6 {
        cluster.client(0).publish(&key, &digit.to_string().repeat(900_000)).await.acknowledged();
    }
    cluster.client(0).publish(&key, "kept").await.acknowledged();
    let hash = cluster.wait_converged().await.state_hash;
    cluster.kill_all();
    let dir = cluster.nodes()[0].data_dir();
    fs::rename(dir.join("raft"), dir.with_extension("disk")).unwrap();
    symlink(dir.with_extension("disk"), dir.join("raft")).unwrap();
    fs::remove_dir_all(dir.join("sled")).unwrap();
    for point in ["recover-begun", "recover-set-aside", "restore-built", "restore-ended"] {
        let args = ["--data-dir", dir.to_str().unwrap(), "cluster", "recover"];
        assert!(!quorate_with(&args, &[("QUORATE_CRASH_AT", point)], "").await.success, "{point}");
        cluster.node(0).start();
        assert!(!cluster.node(0).wait_exit(READY_TIMEOUT).await.success(), "{point}");
    }
    assert!(cluster.nodes()[0].log().contains("run `quorate cluster recover` again"));
    assert_eq!(json_output(recover(&cluster.nodes()[0], &["--json"]).await)["stateHash"], hash);
    assert_restarts_with(&mut cluster, &key, "kept").await;
}

#[tokio::test]
async fn recovery_warns_about_writes_that_damage_has_lost() {
    let (mut cluster, key) = (Cluster::start(1).await, Key::new("k"));
    cluster.client(0).publish(&key, "in the snapshot").await.acknowledged();
    cluster_command(cluster.client(0), &["snapshot"]).await.expect_success();
    let revision = cluster.client(0).publish(&key, "in the log").await.acknowledged();
    cluster.kill_all();
    for name in ["raft", "sled"] {
        fs::remove_dir_all(cluster.nodes()[0].data_dir().join(name)).unwrap();
    }
    let output = recover(&cluster.nodes()[0], &[]).await;
    assert!(output.stderr.contains(&format!("had reached revision {revision},")), "{output:?}");
    assert_restarts_with(&mut cluster, &key, "in the snapshot").await;
}

#[tokio::test]
#[ignore = "system: changes the owner of files"]
async fn recovery_by_root_keeps_owner() {
    let mut cluster = Cluster::start(1).await;
    cluster.kill_all();
    let dir = cluster.nodes()[0].data_dir();
    std::process::Command::new("chown").args(["-R", "4242"]).arg(&dir).status().unwrap();
    recover(&cluster.nodes()[0], &[]).await.expect_success();
    let mut paths = vec![dir];
    while let Some(path) = paths.pop() {
        assert_eq!(path.metadata().unwrap().uid(), 4242, "{path:?}");
        paths.extend(fs::read_dir(path).into_iter().flatten().map(|it| it.unwrap().path()));
    }
}

#[tokio::test]
#[ignore = "faults: waits for the alarms of a lost quorum"]
async fn alarms_prefer_replica_to_empty_cluster() {
    let (mut cluster, key) = (Cluster::start(1).await, Key::new("k"));
    let mut replica = cluster.prepare_second(&Options::default().switch("--join-only"));
    replica.start_all();
    replica.nodes()[0].wait_responding().await;
    let peer = replica.nodes()[0].peer();
    cluster_command(cluster.client(0), &["add", &peer, "--learner"]).await.expect_success();
    replica.wait_ready().await;
    replica.client(0).publish(&key, "only copy").await.acknowledged();
    cluster.kill_all();
    cluster.node(0).wipe();
    cluster.start_all();
    wait_for_alarm(replica.client(0), "quorum lost").await;
    let both = wait_for_alarm(replica.client(0), "cluster ID conflict").await;
    assert!(!both.contains("--discard-data") && both.contains("has 1 configuration,"), "{both}");
    assert_eq!(both.matches("quorate cluster recover").count(), 2, "{both}");
    replica.kill_all();
    let printed = recover(&replica.nodes()[0], &[]).await.expect_success();
    assert!(printed.contains(&format!("1 replica ({peer})")), "{printed}");
    assert_restarts_with(&mut replica, &key, "only copy").await;
}

#[tokio::test]
async fn restore_lists_suspended_work_and_alarms_until_resumed() {
    let (mut cluster, home) = (Cluster::start(1).await, tempfile::tempdir().unwrap());
    let (client, receiver) = (cluster.client(0).clone(), WebhookReceiver::start().await);
    receiver.subscribe(&client, "hook").await;
    let (content, tomorrow) = (home.path().join("k"), SystemTime::now() + Duration::from_hours(24));
    fs::write(&content, "x").unwrap();
    let at = chrono::DateTime::<chrono::Utc>::from(tomorrow).to_rfc3339();
    admin_ok(&cluster, &["config", "publish", "k", content.to_str().unwrap(), "--at", &at]).await;
    let file = home.path().join("backup");
    admin_ok(&cluster, &["backup", file.to_str().unwrap()]).await;
    assert_eq!(alarms(&client).await, "[]");
    cluster.kill_all();
    let dir = cluster.nodes()[0].data_dir();
    assert!(restore(&file, &dir).await.expect_failure().contains("cluster recover --dry-run"));
    cluster.node(0).wipe();
    let printed = restore(&file, &dir).await.expect_success();
    for part in [
        "1 suspended webhook (hook)",
        "1 waiting rollout (ID 1)",
        "quorate access apply -f teams.toml",
    ] {
        assert!(printed.contains(part), "{printed}");
    }
    // A command without the node's settings would start it without TLS.
    assert!(
        printed.contains("with its settings") && !printed.contains("quorate serve"),
        "{printed}"
    );
    cluster.start_all();
    cluster.wait_ready().await;
    wait_for_alarm(&client, "1 webhook is suspended and 1 rollout is suspended").await;
    admin_ok(&cluster, &["webhook", "resume", "hook"]).await;
    admin_ok(&cluster, &["rollout", "resume", "1"]).await;
    wait_until_eq("[]".to_owned(), async || alarms(&client).await).await;
}

#[tokio::test]
async fn original_cluster_rejects_login_tokens_of_restored_copy() {
    let (original, home) = (AuthCluster::start(1).await, tempfile::tempdir().unwrap());
    let file = home.path().join("backup");
    admin_ok(&original.cluster, &["backup", file.to_str().unwrap()]).await;
    let mut copy =
        original.cluster.prepare_second(&AuthCluster::options(&home, Options::default()));
    restore(&file, &copy.nodes()[0].data_dir()).await.expect_success();
    copy.start_all();
    copy.nodes()[0].wait_ready().await;
    let accepts = async |cluster: &Cluster, token: &str| {
        let headers = [("accessToken", token)];
        let response = cluster.client(0).get_with("/quorate/v1/cluster", &headers).await.unwrap();
        response.status == 200
    };
    let token = log_in(copy.client(0), "nacos", PASSWORD).await.unwrap();
    assert!(accepts(&copy, &token).await);
    assert!(!accepts(&original.cluster, &token).await);
    assert!(accepts(&copy, original.token("nacos")).await, "clients stay logged in");
}

#[tokio::test]
async fn choice_between_clusters_shows_revisions_and_sizes() {
    let root = tempfile::tempdir().unwrap();
    for (id, revision) in [("00000000000000aa", 900), ("00000000000000bb", 4)] {
        fs::create_dir(root.path().join(id)).unwrap();
        let name = format!("{id}/20260101T000000.000Z-{revision}.backup");
        fs::write(root.path().join(name), vec![0; revision * 2]).unwrap();
    }
    let args = ["backup", "verify", root.path().to_str().unwrap(), "--latest"];
    let error = quorate(&args).await.expect_failure();
    assert!(
        error.contains("revision 900, 1800 bytes") && error.contains("revision 4, 8"),
        "{error}"
    );
}
