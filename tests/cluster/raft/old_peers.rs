//! A node rejects a peer whose release is no longer supported, and keeps running.

mod fake_peer;

use std::future::ready;
use std::time::Duration;

use quorate_raft::membership::{FLOOR_LEVEL, OLDEST_SUPPORTED_RELEASE, RELEASE};

use self::fake_peer::FakePeer;
use super::upgrade::feature_level;
use super::upgrade::fixture::{keep_history, prepare_stopped_cluster};
use crate::harness::{
    Cluster, Key, Node, Options, READY_TIMEOUT, assert_holds, cluster_command, cluster_status,
    quorate, wait_until,
};

/// Longer than the interval of the handshakes, and than that of the attempts to raise the level.
const OBSERVATION_PERIOD: Duration = Duration::from_secs(3);

/// Returns the text that names both releases.
fn mismatch(peer: &Node, release: &str) -> String {
    let address = peer.peer();
    format!("the node at {address} runs release {release}, which release {RELEASE} does not accept")
}

async fn alarms(node: &Node) -> String {
    cluster_status(node.client()).await["problems"].to_string()
}

/// Returns the codes of the critical problems that `quorate doctor` reports, and its whole output.
async fn doctor(node: &Node) -> (Vec<String>, String) {
    let server = format!("http://{}", node.client().address());
    let output = quorate(&["doctor", "--json", "--server", &server]).await.stdout;
    let report: serde_json::Value = serde_json::from_str(&output).expect("JSON");
    let problems = report["problems"].as_array().expect("a list").iter();
    let critical = problems.filter(|it| it["severity"] == "critical");
    (critical.map(|it| it["code"].as_str().unwrap().to_owned()).collect(), output)
}

async fn wait_for_alarm(node: &Node, text: &str) {
    node.wait_responding().await;
    wait_until(text, READY_TIMEOUT, async || alarms(node).await.contains(text).then_some(())).await;
}

#[tokio::test]
async fn old_member_is_rejected_until_it_is_upgraded() {
    let mut cluster = Cluster::start(3).await;
    cluster.node(2).stop().await;
    let old = FakePeer::replace(&cluster.nodes()[2], "0.7.0", FLOOR_LEVEL).await;
    let expected = mismatch(&cluster.nodes()[2], "0.7.0");
    for node in &cluster.nodes()[..2] {
        wait_for_alarm(node, &expected).await;
        for rejected in [old.hello(node).await.unwrap_err(), old.ping(node).await.unwrap_err()] {
            assert!(rejected.message().contains(&expected), "{rejected}");
            assert!(rejected.message().contains("upgrade all nodes to 0.8.0"), "{rejected}");
        }
    }
    let added = cluster_command(cluster.client(0), &["add", &cluster.nodes()[2].peer()]).await;
    let error = added.expect_failure();
    assert!(error.contains(&expected), "{error}");

    let calls = old.other_calls();
    let key = Key::new("written-meanwhile");
    cluster.client(1).publish(&key, "x").await.acknowledged();
    let is_isolated = || ready(old.other_calls() == calls);
    assert_holds("no calls to the old member", OBSERVATION_PERIOD, is_isolated).await;
    let log = cluster.nodes()[0].log();
    let errors = log.lines().filter(|line| line.contains("ERROR") && line.contains(&expected));
    assert_eq!(errors.count(), 1, "{log}");
    let (critical, report) = doctor(&cluster.nodes()[0]).await;
    assert!(critical.is_empty() && report.contains(&expected), "{report}");
    assert!(!report.contains("writes fail") && !report.contains("cannot reach"), "{report}");

    old.stop().await;
    cluster.start_all();
    cluster.wait_ready().await;
    assert_eq!(cluster.client(2).read(&key).await.as_deref(), Some("x"));
    wait_until("the alarm to clear", READY_TIMEOUT, async || {
        (!alarms(&cluster.nodes()[0]).await.contains(&expected)).then_some(())
    })
    .await;
}

#[tokio::test]
async fn member_of_oldest_supported_release_is_accepted() {
    let mut cluster = Cluster::start(3).await;
    cluster.node(2).stop().await;
    let peer = FakePeer::replace(&cluster.nodes()[2], OLDEST_SUPPORTED_RELEASE, FLOOR_LEVEL).await;
    for node in &cluster.nodes()[..2] {
        peer.hello(node).await.unwrap();
        peer.ping(node).await.unwrap();
    }
    let calls = peer.other_calls();
    wait_until("a call", READY_TIMEOUT, || ready((peer.other_calls() > calls).then_some(()))).await;
}

/// The alarm for a lost quorum would advise `cluster recover`, although the other nodes are healthy.
#[tokio::test]
async fn only_upgraded_node_reports_the_releases_instead_of_a_lost_quorum() {
    let mut cluster = Cluster::start(3).await;
    cluster.kill_all();
    let first = FakePeer::replace(&cluster.nodes()[1], "0.7.0", FLOOR_LEVEL).await;
    let second = FakePeer::replace(&cluster.nodes()[2], "", 0).await;
    cluster.node(0).start();
    let node = &cluster.nodes()[0];
    wait_for_alarm(node, &mismatch(&cluster.nodes()[1], "0.7.0")).await;
    wait_for_alarm(node, &mismatch(&cluster.nodes()[2], "0.2.0 or earlier")).await;
    // That alarm has a delay of five seconds.
    let has_no_other = async || !alarms(node).await.contains("quorum lost");
    assert_holds("no alarm for the quorum", Duration::from_secs(7), has_no_other).await;
    let (critical, report) = doctor(node).await;
    assert_eq!(critical, ["member_rejected"; 2], "{report}");
    assert!(!report.contains("cluster recover"), "{report}");

    first.stop().await;
    second.stop().await;
    wait_for_alarm(node, "quorum lost").await;
    assert_eq!(doctor(node).await.0, ["quorum_lost"]);
}

#[tokio::test]
async fn empty_node_does_not_bootstrap_beside_old_peers() {
    let mut cluster = Cluster::start(2).await;
    cluster.kill_all();
    let _old = FakePeer::replace(&cluster.nodes()[1], "0.7.0", FLOOR_LEVEL).await;
    cluster.node(0).wipe();
    cluster.node(0).start();
    wait_for_alarm(&cluster.nodes()[0], &mismatch(&cluster.nodes()[1], "0.7.0")).await;
    assert!(cluster_status(cluster.client(0)).await["clusterId"].is_null());
}

#[tokio::test]
async fn level_stays_below_floor_while_a_member_reports_a_lower_one() {
    let options = keep_history(Options::small_log().long_write_deadline());
    let mut cluster = prepare_stopped_cluster("level-7", &options).await;
    let old = FakePeer::replace(&cluster.nodes()[2], "0.2.0", 7).await;
    cluster.node(0).start();
    cluster.node(1).start();
    cluster.wait_ready().await;
    let is_unchanged = async || feature_level(&cluster, 0).await == 7;
    assert_holds("feature level 7", OBSERVATION_PERIOD, is_unchanged).await;
    let publish = "/nacos/v1/cs/configs?group=G&dataId=new&content=x";
    let rejected = cluster.client(0).call("POST", publish).await.unwrap();
    assert_eq!((rejected.status, rejected.header("Quorate-Error")), (503, Some("feature_level")));
    assert!(rejected.text().contains("upgrade or stop the members"), "{rejected:?}");
    let (critical, report) = doctor(&cluster.nodes()[0]).await;
    assert!(critical.contains(&"member_rejected".to_owned()), "{report}");
    assert!(report.contains("writes fail") && !report.contains("Writes continue"), "{report}");
    let error = cluster_command(cluster.client(1), &["finish-upgrade"]).await.expect_failure();
    let address = cluster.nodes()[2].peer();
    assert!(error.contains(&format!("{address} runs an older release")), "{error}");

    old.stop().await;
    for at in 0..2 {
        wait_until("the floor", READY_TIMEOUT, async || {
            (feature_level(&cluster, at).await == u64::from(FLOOR_LEVEL)).then_some(())
        })
        .await;
        assert_eq!(cluster.client(at).call("POST", publish).await.unwrap().text(), "true");
    }
}
