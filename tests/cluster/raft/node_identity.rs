//! Node identity is independent of the address: moved nodes, copied data directories and lost
//! disks.

use std::path::PathBuf;
use std::time::Duration;

use crate::harness::{
    Cluster, Key, Options, READY_TIMEOUT, assert_holds, cluster_command, cluster_status,
    free_addresses, quorate, wait_until,
};

/// The time for which a test watches for the unwanted replacement of a member. It is long enough for one to
/// happen.
const OBSERVATION_PERIOD: Duration = Duration::from_secs(4);

fn quick_replace() -> Options {
    Options::default().with("--auto-replace-after", "2s")
}

/// Returns each member's ID, peer address and voter flag, as seen by node `at`.
pub(super) async fn members(cluster: &Cluster, at: usize) -> Vec<(String, String, bool)> {
    let status = cluster_status(cluster.client(at)).await;
    let members = status["members"].as_array().expect("members").iter();
    let text = |value: &serde_json::Value| value.as_str().expect("a text").to_owned();
    members.map(|it| (text(&it["id"]), text(&it["peer"]), it["isVoter"] == true)).collect()
}

#[tokio::test]
#[ignore = "faults: wipes, copies or moves nodes"]
async fn membership_follows_node_address_change() {
    let mut cluster = Cluster::start(3).await;
    let key = Key::new("moved");
    for at in 0..3 {
        let id = cluster.client(at).state().await.unwrap().node_id;
        cluster.node(at).stop().await;
        let own = free_addresses(3).try_into().unwrap();
        cluster.node(at).move_to(own);
        cluster.node(at).start();
        cluster.wait_ready().await;
        let other = (at + 1) % 3;
        cluster.client(other).publish(&key, &format!("moved {at}")).await.acknowledged();
        let peer = cluster.nodes()[at].peer();
        for seen_by in 0..3 {
            wait_until("the new address in the members", READY_TIMEOUT, async || {
                let members = members(&cluster, seen_by).await;
                members.contains(&(id.clone(), peer.clone(), true)).then_some(())
            })
            .await;
        }
        cluster.client(at).publish(&key, &format!("from {at}")).await.acknowledged();
    }
    assert_eq!(members(&cluster, 0).await.len(), 3);
    cluster.wait_converged().await;
}

#[tokio::test]
#[ignore = "faults: wipes, copies or moves nodes"]
async fn cluster_recovers_when_all_addresses_change() {
    let mut cluster = Cluster::start(3).await;
    let key = Key::new("kept");
    cluster.client(0).publish(&key, "kept").await.acknowledged();
    cluster.kill_all();
    let addresses = free_addresses(9);
    let peers: Vec<_> = addresses[..3].iter().map(ToString::to_string).collect();
    for at in 0..3 {
        cluster.node(at).move_to([addresses[at], addresses[3 + at], addresses[6 + at]]);
        cluster.node(at).set_flag("--peers", &peers.join(","));
    }
    cluster.start_all();
    cluster.wait_ready().await;
    wait_until("the new addresses in the members", READY_TIMEOUT, async || {
        let mut found: Vec<_> = members(&cluster, 1).await.into_iter().map(|it| it.1).collect();
        found.sort();
        let mut expected = peers.clone();
        expected.sort();
        (found == expected).then_some(())
    })
    .await;
    cluster.client(2).publish(&key, "written").await.acknowledged();
    assert_eq!(cluster.client(2).read(&key).await.as_deref(), Some("written"));
}

#[tokio::test]
#[ignore = "faults: wipes, copies or moves nodes"]
async fn wiped_node_is_replaced_and_old_id_is_rejected() {
    let mut cluster = Cluster::start_with(3, &quick_replace()).await;
    cluster.wait_for_feature_level().await;
    let lost = cluster.followers().await[0];
    let other = (lost + 1) % 3;
    let key = Key::new("survivor");
    cluster.client(other).publish(&key, "before").await.acknowledged();
    let old = cluster.client(lost).state().await.unwrap().node_id;
    cluster.node(lost).kill();
    let copy = cluster.nodes()[lost].copy_data_dir("old");
    cluster.node(lost).wipe();
    cluster.node(lost).start();
    let peer = cluster.nodes()[lost].peer();
    wait_until("the empty node to replace the lost one", READY_TIMEOUT, async || {
        let members = members(&cluster, other).await;
        let is_new = |it: &&(String, String, bool)| it.1 == peer && it.0 != old && it.2;
        (members.len() == 3 && members.iter().find(is_new).is_some()).then_some(())
    })
    .await;
    cluster.wait_ready().await;
    cluster.wait_converged().await;
    assert_eq!(cluster.client(lost).read(&key).await.as_deref(), Some("before"));

    // A node started from the old disk exits and reports that it was removed.
    cluster.node(lost).kill();
    cluster.node(lost).restore(&copy);
    cluster.node(lost).start();
    let status = cluster.node(lost).wait_exit(READY_TIMEOUT).await;
    assert!(!status.success());
    let log = cluster.nodes()[lost].log();
    assert!(log.contains(&format!("node {old} was removed from this cluster")), "{log}");
    cluster.client(other).publish(&key, "after").await.acknowledged();
}

#[tokio::test]
#[ignore = "faults: wipes, copies or moves nodes"]
async fn wiped_node_waits_for_operator_without_auto_replace() {
    let options = quick_replace().switch("--auto-replace=false");
    let mut cluster = Cluster::start_with(3, &options).await;
    let other = cluster.leader().await;
    let lost = (other + 1) % 3;
    let old = cluster.client(lost).state().await.unwrap().node_id;
    cluster.node(lost).kill();
    cluster.node(lost).wipe();
    cluster.node(lost).start();
    let command = wait_until("a command in the status", READY_TIMEOUT, async || {
        let shown = cluster_command(cluster.client(other), &["status"]).await.expect_success();
        let (_, command) = shown.split_once("quorate cluster ")?;
        Some(command.trim().to_owned())
    })
    .await;
    assert_holds("no replacement", OBSERVATION_PERIOD, async || {
        members(&cluster, other).await.iter().filter(|it| it.2).count() == 3
    })
    .await;
    assert!(members(&cluster, other).await.iter().any(|it| it.0 == old));
    let readiness = async |query: &str| {
        let path = format!("/v1/console/health/readiness{query}");
        cluster.client(lost).get_path(&path).await.unwrap().status
    };
    wait_until("a ready learner", READY_TIMEOUT, async || {
        (readiness("").await == 200).then_some(())
    })
    .await;
    assert_eq!(readiness("?voter=true").await, 500);
    let args: Vec<_> = command.split(' ').collect();
    let output = cluster_command(cluster.client(other), &args).await.expect_success();
    assert!(output.contains("replaced"), "{output}");
    wait_until("a ready voter", READY_TIMEOUT, async || {
        (readiness("?voter=true").await == 200).then_some(())
    })
    .await;
    cluster.wait_ready().await;
    let after = members(&cluster, other).await;
    assert!(after.len() == 3 && after.iter().all(|it| it.2 && it.0 != old), "{after:?}");
    cluster.wait_converged().await;
}

#[tokio::test]
#[ignore = "faults: wipes, copies or moves nodes"]
async fn auto_replace_does_nothing_when_two_nodes_are_wiped() {
    let mut cluster = Cluster::start_with(5, &quick_replace()).await;
    let leader = cluster.leader().await;
    let lost = [(leader + 1) % 5, (leader + 2) % 5];
    let before = members(&cluster, leader).await;
    for at in lost {
        cluster.node(at).kill();
        cluster.node(at).wipe();
        cluster.node(at).start();
    }
    wait_until("both as learners", READY_TIMEOUT, async || {
        (members(&cluster, leader).await.len() == 7).then_some(())
    })
    .await;
    assert_holds("the original voters", OBSERVATION_PERIOD, async || {
        let now = members(&cluster, leader).await;
        before.iter().all(|it| now.contains(it))
    })
    .await;
    cluster.client(leader).publish(&Key::new("still"), "writes").await.acknowledged();
}

/// Returns a running follower and a copy of its data directory. The copy was taken while the node
/// was stopped, so it is consistent.
async fn copy_follower_data(cluster: &mut Cluster) -> (usize, PathBuf) {
    let at = cluster.followers().await[0];
    cluster.node(at).stop().await;
    let copy = cluster.nodes()[at].copy_data_dir("copy");
    cluster.node(at).start();
    cluster.wait_ready().await;
    (at, copy)
}

#[tokio::test]
#[ignore = "faults: wipes, copies or moves nodes"]
async fn copied_data_directory_is_rejected_while_original_runs() {
    let mut cluster = Cluster::start(3).await;
    let (original, copy) = copy_follower_data(&mut cluster).await;
    let [peer, http, grpc]: [_; 3] = free_addresses(3).try_into().unwrap();
    let flags = [
        "serve",
        "--data-dir",
        copy.to_str().unwrap(),
        "--peer-listen",
        &peer.to_string(),
        "--http-listen",
        &http.to_string(),
        "--grpc-listen",
        &grpc.to_string(),
    ];
    let error = quorate(&flags).await.expect_failure();
    assert!(error.contains("its data directory was copied"), "{error}");
    cluster.wait_ready().await;
    cluster.client(original).publish(&Key::new("goes"), "on").await.acknowledged();
}

#[tokio::test]
#[ignore = "faults: wipes, copies or moves nodes"]
async fn stale_data_directory_is_rejected() {
    let mut cluster = Cluster::start(3).await;
    let (at, copy) = copy_follower_data(&mut cluster).await;
    cluster.client(at).publish(&Key::new("since"), "then").await.acknowledged();
    cluster.wait_converged().await;
    // After this restart, the node has started twice since the copy was taken.
    cluster.node(at).stop().await;
    cluster.node(at).start();
    cluster.wait_ready().await;
    cluster.node(at).stop().await;
    cluster.node(at).restore(&copy);
    cluster.node(at).start();
    assert!(!cluster.node(at).wait_exit(READY_TIMEOUT).await.success());
    let log = cluster.nodes()[at].log();
    assert!(log.contains("is an outdated copy"), "{log}");
}

#[tokio::test]
#[ignore = "faults: wipes, copies or moves nodes"]
async fn stale_data_directory_is_detected_by_log_index() {
    let mut cluster = Cluster::start_with(3, &Options::default().stable_leader()).await;
    let (at, copy) = copy_follower_data(&mut cluster).await;
    cluster.client(at).publish(&Key::new("since"), "then").await.acknowledged();
    let id = cluster.client(at).state().await.unwrap().node_id;
    let leader = cluster.leader().await;
    wait_until("the leader to record that the node has the whole log", READY_TIMEOUT, async || {
        let status = cluster_status(cluster.client(leader)).await;
        let members = status["members"].as_array().expect("members");
        let member = members.iter().find(|it| it["id"] == *id)?;
        (member["matchingIndex"] == status["lastIndex"]).then_some(())
    })
    .await;
    cluster.node(at).stop().await;
    // Simulate a copy that was started many times elsewhere.
    let identity = copy.join("node.json");
    let text = std::fs::read_to_string(&identity).unwrap();
    let (before, _) = text.split_once("\"starts\"").unwrap();
    std::fs::write(&identity, format!("{before}\"starts\": 100\n}}")).unwrap();
    cluster.node(at).restore(&copy);
    cluster.node(at).start();
    assert!(!cluster.node(at).wait_exit(READY_TIMEOUT).await.success());
    let log = cluster.nodes()[at].log();
    assert!(log.contains("but the node has acknowledged index"), "{log}");
    assert_eq!(cluster.leader().await, leader);
}
