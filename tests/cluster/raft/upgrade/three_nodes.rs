//! Three nodes open the stored data of every feature level.
//!
//! Three releases have fixtures of a whole cluster, which was stopped and is upgraded at once. The
//! other fixtures are single nodes, which two empty nodes join.

use quorate_raft::membership::FLOOR_LEVEL;

use super::fixture::{
    Fixture, backups, cluster_options, data_directories, encrypted, grow_to_three_nodes, install,
    key_file, prepare_stopped_cluster, wait_for_floor, wait_for_three_voters,
};
use super::fixture_data::{
    assert_anonymous_access, assert_expiring_data, assert_lasting_data, json, run_as_operator,
};
use super::{PUBLISH_WITH_NOTE, feature_level};
use crate::harness::{Cluster, Key};

const ALL: [usize; 3] = [0, 1, 2];
const HOLD: &str = "--hold-feature-level";

#[tokio::test]
async fn stopped_cluster_of_level_1_upgrades() {
    upgrade_together("v0.1.0", 1, &[]).await;
}

#[tokio::test]
async fn stopped_cluster_of_level_1_upgrades_despite_hold() {
    upgrade_together("v0.1.0", 1, &[HOLD]).await;
}

#[tokio::test]
async fn stopped_cluster_of_level_7_upgrades_despite_hold() {
    upgrade_together("level-7", 7, &[HOLD]).await;
}

#[tokio::test]
async fn stopped_cluster_of_level_11_upgrades() {
    upgrade_together("level-11", 11, &[]).await;
}

#[tokio::test]
async fn stopped_cluster_of_level_1_upgrades_while_member_is_down() {
    upgrade_without_one_member("v0.1.0", 1, 2).await;
}

#[tokio::test]
async fn stopped_cluster_of_level_7_upgrades_while_member_is_down() {
    upgrade_without_one_member("level-7", 7, 2).await;
}

/// One of the two running members lacks the last write.
#[tokio::test]
async fn stopped_cluster_of_level_11_upgrades_while_member_is_down() {
    upgrade_without_one_member("level-11", 11, 0).await;
}

/// The state of this cluster is that of a new one: no feature level and only a few revisions.
#[tokio::test]
async fn barely_used_cluster_of_level_1_does_not_enforce_access_control() {
    let home = tempfile::tempdir().unwrap();
    let options = cluster_options(&home).switch(HOLD);
    let mut cluster = prepare_stopped_cluster("v0.1.0-barely-used", &options).await;
    for _ in 0..2 {
        cluster.start_all();
        cluster.wait_ready().await;
        assert_writes_work(&cluster, &ALL, 1).await;
        wait_for_floor(&cluster, &ALL).await;
        assert_last_write(&cluster, &ALL).await;
        cluster.kill_all();
    }
}

async fn upgrade_together(name: &str, level: u32, flags: &[&str]) {
    let home = tempfile::tempdir().unwrap();
    let options = flags.iter().fold(cluster_options(&home), |options, it| options.switch(it));
    let mut cluster = prepare_stopped_cluster(name, &options).await;
    cluster.start_all();
    cluster.wait_ready().await;
    assert_upgraded(&cluster, &ALL, level).await;
    assert_last_write(&cluster, &ALL).await;
    if flags.contains(&HOLD) {
        assert_eq!(feature_level(&cluster, 0).await, u64::from(FLOOR_LEVEL));
    } else {
        cluster.wait_for_feature_level().await;
    }
    assert_survives_restart(&mut cluster, level).await;
    assert_last_write(&cluster, &ALL).await;
}

async fn upgrade_without_one_member(name: &str, level: u32, down: usize) {
    let home = tempfile::tempdir().unwrap();
    let mut cluster = prepare_stopped_cluster(name, &cluster_options(&home)).await;
    let running: Vec<_> = ALL.into_iter().filter(|at| *at != down).collect();
    running.iter().for_each(|at| cluster.node(*at).start());
    cluster.wait_ready().await;
    assert_upgraded(&cluster, &running, level).await;
    assert_last_write(&cluster, &running).await;
    // The missing member may not support a level above the floor.
    assert_eq!(feature_level(&cluster, running[0]).await, u64::from(FLOOR_LEVEL));

    cluster.node(down).start();
    cluster.wait_ready().await;
    wait_for_floor(&cluster, &[down]).await;
    cluster.wait_for_feature_level().await;
    assert_writes_work(&cluster, &[down], level).await;
    assert_lasting_data(&cluster.nodes()[down], level).await;
    assert_survives_restart(&mut cluster, level).await;
    assert_last_write(&cluster, &ALL).await;
}

/// Asserts that the nodes accept writes as soon as they are ready, and have the floor and all data.
async fn assert_upgraded(cluster: &Cluster, nodes: &[usize], level: u32) {
    assert_writes_work(cluster, nodes, level).await;
    wait_for_floor(cluster, nodes).await;
    cluster.wait_converged().await;
    for &at in nodes {
        assert_expiring_data(cluster.client(at), level).await;
    }
    for &at in nodes {
        assert_lasting_data(&cluster.nodes()[at], level).await;
    }
}

/// Writes without credentials through each node. The change note needs feature level 8.
async fn assert_writes_work(cluster: &Cluster, nodes: &[usize], level: u32) {
    for &at in nodes {
        let response = cluster.client(at).call("POST", PUBLISH_WITH_NOTE).await.unwrap();
        assert_eq!(response.text(), "true", "node {at}: {response:?}");
        // From level 7, the fixtures have users, and access control is in `observe` mode.
        if level < 7 {
            assert_anonymous_access(&cluster.nodes()[at]).await;
        }
    }
}

/// Asserts that the nodes have the write that only two members of the old cluster received.
async fn assert_last_write(cluster: &Cluster, nodes: &[usize]) {
    let key = Key { group: "old".to_owned(), data_id: "last".to_owned() };
    for &at in nodes {
        assert_eq!(cluster.client(at).read(&key).await.as_deref(), Some("on two nodes"), "{at}");
    }
}

/// Kills and starts all nodes. Each must keep the old data and the writes since the upgrade.
async fn assert_survives_restart(cluster: &mut Cluster, level: u32) {
    wait_for_three_voters(cluster).await;
    cluster.kill_all();
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.wait_converged().await;
    for node in cluster.nodes() {
        let history = json(node.client(), "/quorate/v1/history?group=kinds&dataId=noted").await;
        assert!(history.to_string().contains(r#""note":"n""#), "{history}");
        assert_lasting_data(node, level).await;
    }
    assert_writes_work(cluster, &ALL, level).await;
    run_as_operator(&cluster.nodes()[0], &["cluster", "check"]).await;
}

#[tokio::test]
#[ignore = "upgrade: starts three nodes twice for each fixture"]
async fn data_directories_of_every_level_grow_to_three_nodes() {
    for fixture in data_directories() {
        grow_and_restart(&fixture, &[]).await;
    }
}

#[tokio::test]
#[ignore = "upgrade: starts three nodes twice for each fixture"]
async fn backups_of_every_level_grow_to_three_nodes() {
    for fixture in backups() {
        grow_and_restart(&fixture, &[]).await;
    }
}

#[tokio::test]
#[ignore = "upgrade: starts three nodes twice for each fixture"]
async fn encrypted_data_of_every_level_grows_to_three_nodes() {
    let keys = key_file();
    let flags = ["--encryption-key-file", keys.path().to_str().unwrap()];
    for fixture in encrypted() {
        for client in grow_and_restart(&fixture, &flags).await.clients() {
            assert_eq!(client.metric("quorate_encryption_enabled").await.unwrap(), 1.0);
        }
    }
}

/// The empty nodes receive the old log entries, or a snapshot if the fixture's log was purged.
async fn grow_and_restart(fixture: &Fixture, flags: &[&str]) -> Cluster {
    let home = tempfile::tempdir().unwrap();
    let options = flags.iter().fold(cluster_options(&home), |options, it| options.switch(it));
    let options = options.switch(HOLD);
    let mut cluster = Cluster::prepare_standalone(&options).await;
    install(&cluster, &fixture.path, flags).await;
    grow_to_three_nodes(&mut cluster, &options).await;
    assert_upgraded(&cluster, &ALL, fixture.level).await;
    assert_survives_restart(&mut cluster, fixture.level).await;
    cluster
}
