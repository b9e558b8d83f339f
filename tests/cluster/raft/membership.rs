//! Automatic and operator-initiated membership changes.

use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use crate::harness::{
    Cluster, Key, Options, READY_TIMEOUT, Writers, cluster_command, cluster_status, quorate,
    wait_until,
};
use crate::storage::disk_faults::SmallDisk;

pub(super) async fn wait_for_voters(cluster: &Cluster, at: usize, count: usize) {
    wait_until(&format!("{count} voters"), READY_TIMEOUT, async || {
        let status = cluster_status(cluster.client(at)).await;
        let members = status["members"].as_array()?;
        let voters = members.iter().filter(|it| it["isVoter"] == true).count();
        (voters == count && members.len() == count).then_some(())
    })
    .await;
}

#[tokio::test]
#[ignore = "faults: changes the membership under load"]
async fn cluster_grows_and_shrinks_under_load() {
    let options = Options::small_log().long_write_deadline();
    let mut cluster = Cluster::start_standalone(&options).await;
    let writers = Writers::start(&cluster.clients(), 4);
    writers.progress(200, READY_TIMEOUT).await;
    for count in [2, 3, 4, 5] {
        let at = cluster.add_node(&options);
        cluster.node(at).start();
        wait_for_voters(&cluster, 0, count).await;
        writers.progress(100, READY_TIMEOUT).await;
    }
    // Remove two nodes, one of which is the leader. Node 0, which receives the writes, stays.
    let leaving = [2, 4];
    let leader = cluster.nodes()[4].peer();
    cluster_command(cluster.client(0), &["transfer-leader", &leader]).await.expect_success();
    for at in leaving {
        let peer = cluster.nodes()[at].peer();
        let output = cluster_command(cluster.client(0), &["remove", &peer]).await.expect_success();
        assert!(output.contains("removed"), "{output}");
        writers.progress(100, READY_TIMEOUT).await;
    }
    wait_for_voters(&cluster, 0, 3).await;
    let history = writers.stop().await;
    assert_eq!((history.rejected, history.unknown), (0, 0), "writes failed");
    // A removed node exits and logs the reason.
    for at in leaving {
        assert!(!cluster.node(at).wait_exit(READY_TIMEOUT).await.success());
        assert!(cluster.nodes()[at].log().contains("was removed from this cluster"));
    }
    cluster.wait_converged().await;
    for at in (0..5).filter(|at| !leaving.contains(at)) {
        history.check(cluster.client(at)).await;
    }
}

#[tokio::test]
async fn joining_voter_is_never_reported_unreachable() {
    let mut cluster = Cluster::start_standalone(&Options::default()).await;
    for count in [2, 3] {
        let at = cluster.add_node(&Options::default());
        cluster.node(at).start();
        wait_until("the promotion", READY_TIMEOUT, async || {
            let response = cluster.client(0).call("GET", "/quorate/v1/status").await.unwrap();
            let status: serde_json::Value = serde_json::from_str(response.text()).unwrap();
            assert_eq!(status["reachableVoters"], status["voters"], "{status}");
            (status["voters"] == count).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn node_returns_503_before_joining() {
    let mut cluster = Cluster::start_standalone(&Options::default()).await;
    let key = Key::new("a");
    assert!(cluster.client(0).publish(&key, "1").await.is_acknowledged());
    let at = cluster.add_node(&Options::default());
    // Pause the only member, so that the new node cannot join.
    cluster.nodes()[0].signal("STOP");
    cluster.node(at).start();
    cluster.nodes()[at].wait_responding().await;
    for path in [
        "/nacos/v1/cs/configs?dataId=a&group=DEFAULT_GROUP",
        "/nacos/v1/ns/instance/list?serviceName=a",
        "/quorate/v1/configs",
    ] {
        let response = cluster.client(at).call("GET", path).await.unwrap();
        assert_eq!(response.status, 503, "{path}: {}", response.text());
    }
    cluster.nodes()[0].signal("CONT");
    cluster.nodes()[at].wait_ready().await;
    assert_eq!(cluster.client(at).read(&key).await.as_deref(), Some("1"));
}

#[tokio::test]
async fn cli_adds_checks_and_removes_learner() {
    let mut cluster = Cluster::start(3).await;
    let queried = cluster.followers().await[0];
    // A node that knows no reachable peer.
    let at = cluster.add_node(&Options::default());
    cluster.node(at).set_flag("--peers", "127.0.0.1:1");
    cluster.node(at).start();
    cluster.nodes()[at].wait_responding().await;
    let peer = cluster.nodes()[at].peer();
    let output = cluster_command(cluster.client(queried), &["add", &peer, "--learner"])
        .await
        .expect_success();
    assert!(output.contains("as a learner"), "{output}");
    let shown = cluster_command(cluster.client(queried), &["status"]).await.expect_success();
    assert!(shown.contains("added as a learner; not promoted automatically"), "{shown}");
    wait_until("healthy", READY_TIMEOUT, async || {
        let checked = cluster_command(cluster.client(queried), &["check"]).await;
        (checked.success && checked.stdout.contains("healthy: all members")).then_some(())
    })
    .await;
    let again = cluster_command(cluster.client(queried), &["add", &peer, "--learner"])
        .await
        .expect_success();
    assert!(again.contains("is already a member"), "{again}");
    let output =
        cluster_command(cluster.client(queried), &["remove", &peer]).await.expect_success();
    assert!(output.contains("removed"), "{output}");
    let twice = cluster_command(cluster.client(queried), &["remove", &peer]).await.expect_failure();
    assert!(twice.contains("is not a cluster member"), "{twice}");
    let twice = cluster_command(cluster.client(queried), &["remove", "--if-present", &peer])
        .await
        .expect_success();
    assert!(twice.contains("nothing"), "{twice}");
    let unreachable =
        cluster_command(cluster.client(queried), &["add", "127.0.0.1:1"]).await.expect_failure();
    assert!(unreachable.contains("cannot reach a node at 127.0.0.1:1"), "{unreachable}");
}

#[tokio::test]
async fn add_learner_fails_for_node_that_is_or_becomes_voter() {
    let options = Options::default().long_write_deadline();
    let mut cluster = Cluster::start_with(3, &options.switch("--auto-replace=false")).await;
    let lost = cluster.followers().await[0];
    let queried = (lost + 1) % 3;
    let peer = cluster.nodes()[lost].peer();
    let add = ["add", &peer, "--learner"];
    let error = cluster_command(cluster.client(queried), &add).await.expect_failure();
    assert!(error.contains("is already a voter, so it cannot be added as a learner"), "{error}");
    cluster_command(cluster.client(queried), &["add", &peer]).await.expect_success();

    // The empty node joins on its own, and is promoted as soon as its predecessor is removed.
    cluster.node(lost).kill();
    cluster.node(lost).wipe();
    cluster.node(lost).start();
    cluster.wait_ready().await;
    let error = cluster_command(cluster.client(queried), &add).await.expect_failure();
    assert!(error.contains("will become a voter, so it cannot be added as a learner"), "{error}");
}

#[tokio::test]
async fn cli_replaces_voter_unless_it_is_the_only_one() {
    let options = Options::default().long_write_deadline();
    let mut cluster = Cluster::start_standalone(&options).await;
    for _ in 0..2 {
        let at = cluster.add_node(&options);
        cluster.node(at).set_flag("--peers", "127.0.0.1:1");
        cluster.node(at).start();
        cluster.nodes()[at].wait_responding().await;
    }
    let [first, learner, second] = [0, 1, 2].map(|at| cluster.nodes()[at].peer());
    cluster_command(cluster.client(0), &["add", &learner, "--learner"]).await.expect_success();
    cluster.nodes()[1].wait_ready().await;
    let error = cluster_command(cluster.client(0), &["add", &learner]).await.expect_failure();
    assert!(error.contains("was added with --learner, so it stays a learner"), "{error}");
    let error =
        cluster_command(cluster.client(0), &["replace", &first, &learner]).await.expect_failure();
    assert!(error.contains("is the only voter and cannot be replaced"), "{error}");
    cluster_command(cluster.client(0), &["add", &second]).await.expect_success();
    let output =
        cluster_command(cluster.client(0), &["replace", &second, &learner]).await.expect_success();
    assert!(output.contains("replaced"), "{output}");
    wait_for_voters(&cluster, 1, 2).await;
}

#[tokio::test]
async fn cli_transfers_leadership_and_takes_snapshot() {
    let cluster = Cluster::start_with(3, &Options::default().stable_leader()).await;
    let leader = cluster.leader().await;
    let next = (leader + 1) % 3;
    let peer = cluster.nodes()[next].peer();
    let output = cluster_command(cluster.client((leader + 2) % 3), &["transfer-leader", &peer])
        .await
        .expect_success();
    assert!(output.contains("is now the leader"), "{output}");
    assert_eq!(cluster.leader().await, next);
    let idle = cluster_command(cluster.client(leader), &["transfer-leader", "--from-self"])
        .await
        .expect_success();
    assert!(idle.contains("nothing"), "{idle}");
    cluster_command(cluster.client(next), &["transfer-leader", "--from-self"])
        .await
        .expect_success();
    assert_ne!(cluster.leader().await, next);
    let output = cluster_command(cluster.client(0), &["snapshot"]).await.expect_success();
    assert!(output.starts_with("snapshot at index "), "{output}");
    let state = cluster.client(0).state().await.unwrap();
    assert!(output.contains(&state.snapshot_index.unwrap().to_string()), "{output} {state:?}");
}

#[tokio::test]
async fn remove_is_rejected_when_it_would_break_quorum() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let (dead, other) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.node(dead).kill();
    let peer = cluster.nodes()[other].peer();
    wait_until("the removal to be rejected", READY_TIMEOUT, async || {
        let error = cluster_command(cluster.client(leader), &["remove", &peer]).await;
        error.stderr.contains("would lose quorum: only 1 of").then_some(())
    })
    .await;
    let peer = cluster.nodes()[dead].peer();
    cluster_command(cluster.client(other), &["remove", &peer]).await.expect_success();
    let peer = cluster.nodes()[other].peer();
    cluster_command(cluster.client(leader), &["remove", &peer]).await.expect_success();
    let last = cluster.nodes()[leader].peer();
    let error = cluster_command(cluster.client(leader), &["remove", &last]).await.expect_failure();
    assert!(error.contains("the last voter cannot be removed"), "{error}");
    cluster.client(leader).publish(&Key::new("alone"), "now").await.acknowledged();
}

#[tokio::test]
async fn add_rejects_node_from_other_cluster() {
    let cluster = Cluster::start(3).await;
    let mut other = cluster.prepare_second(&Options::default());
    other.start_all();
    other.wait_ready().await;
    let peer = other.nodes()[0].peer();
    let error = cluster_command(cluster.client(0), &["add", &peer]).await.expect_failure();
    assert!(error.contains("belongs to another cluster"), "{error}");
    assert!(error.contains("move its data directory aside"), "{error}");
}

#[tokio::test]
async fn concurrent_membership_changes_are_serialized() {
    let mut cluster = Cluster::start(3).await;
    let new: Vec<usize> = (0..2).map(|_| cluster.add_node(&Options::default())).collect();
    for at in &new {
        cluster.node(*at).set_flag("--peers", "127.0.0.1:1");
        cluster.node(*at).start();
        cluster.nodes()[*at].wait_responding().await;
    }
    let peers: Vec<_> = new.iter().map(|at| cluster.nodes()[*at].peer()).collect();
    let args = [["add", &peers[0]], ["add", &peers[1]]];
    let (one, other) = tokio::join!(
        cluster_command(cluster.client(1), &args[0]),
        cluster_command(cluster.client(2), &args[1]),
    );
    one.expect_success();
    other.expect_success();
    wait_for_voters(&cluster, 0, 5).await;
    cluster.wait_ready().await;
    cluster.wait_converged().await;
}

#[tokio::test]
async fn backup_is_denied_but_status_is_public_for_remote_client() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let elsewhere = [("X-Real-IP", "10.0.0.9")];
    let backup = "/quorate/v1/backup?name=x&offset=0&length=1";
    // Cluster status is public when access control is not enforced.
    for (path, status) in [("/quorate/v1/cluster", 200), (backup, 403)] {
        let response = cluster.client(0).get_with(path, &elsewhere).await.unwrap();
        assert_eq!(response.status, status, "{path}: {response:?}");
    }
    let missing = quorate(&["cluster", "--server", "http://127.0.0.1:1", "status"]).await;
    assert!(missing.expect_failure().contains("127.0.0.1:1"));
}

#[tokio::test]
async fn nacos_raft_operations_take_effect() {
    let cluster = Cluster::start_with(3, &Options::default().stable_leader()).await;
    let leader = cluster.leader().await;
    let next = (leader + 1) % 3;
    let peer = cluster.nodes()[next].peer();
    let raft_op = async |version: &str, command: &str, value: &str| {
        let body = format!("{{\"command\":\"{command}\",\"value\":\"{value}\"}}");
        let path = format!("/nacos/{version}/core/ops/raft");
        let response = cluster.client(leader).post_json(&path, &body).await.unwrap();
        (response.status, response.text().to_owned())
    };
    let success = (200, "{\"code\":200,\"message\":null,\"data\":null}".to_owned());
    assert_eq!(raft_op("v1", "transferLeader", &peer).await, success);
    assert_eq!(cluster.leader().await, next);
    let me = cluster.nodes()[leader].peer();
    assert_eq!(raft_op("v2", "doSnapshot", &me).await, success);
    let (status, text) = raft_op("v2", "resetRaftCluster", "x").await;
    assert_eq!(status, 200);
    assert!(text.contains("Not support command : resetRaftCluster"), "{text}");
    assert_eq!(raft_op("v2", "removePeer", "10.0.0.1:1").await, success);
    let (status, text) = raft_op("v3/admin", "removePeer", &me).await;
    assert_eq!(
        (status, text.as_str()),
        (200, "{\"code\":0,\"message\":\"success\",\"data\":null}")
    );
    wait_for_voters(&cluster, next, 2).await;
    tokio::time::timeout(Duration::from_secs(1), cluster.client(next).state())
        .await
        .unwrap()
        .unwrap();
}

/// Returns the ERROR and WARN lines of a log.
fn alarms(log: &str) -> Vec<&str> {
    log.lines().filter(|line| line.contains(" ERROR ") || line.contains(" WARN ")).collect()
}

#[tokio::test]
#[ignore = "system: needs root to mount a file system"]
async fn bootstrap_logs_addresses_and_no_warnings() {
    let mut cluster = Cluster::prepare(3, &Options::small_log()).await;
    // Use tmpfs, because a slow host disk would cause a warning.
    let _disks: Vec<_> =
        cluster.nodes().iter().map(|node| SmallDisk::mount(node.data_dir())).collect();
    for node in cluster.nodes() {
        // Restrict the mode, because a new tmpfs is world-writable and would cause a warning.
        std::fs::set_permissions(node.data_dir(), PermissionsExt::from_mode(0o700)).unwrap();
    }
    for at in [1, 0] {
        cluster.node(at).start();
        cluster.nodes()[at].wait_responding().await;
    }
    let missing = cluster.nodes()[2].peer();
    wait_until("the missing peer in the status", READY_TIMEOUT, async || {
        let status = cluster_status(cluster.client(0)).await;
        let shown = cluster_command(cluster.client(0), &["status"]).await.expect_success();
        let is_shown = shown.contains(&format!("waiting for   {missing}\n"));
        (is_shown && status["waitsFor"] == serde_json::json!([missing])).then_some(())
    })
    .await;
    let elsewhere = [("X-Real-IP", "10.0.0.9")];
    let response = cluster.client(0).get_with("/quorate/v1/cluster", &elsewhere).await.unwrap();
    let response: serde_json::Value = serde_json::from_str(response.text()).unwrap();
    assert_eq!(
        response["waitsFor"],
        serde_json::json!([]),
        "only operators may see problems: {response}"
    );
    cluster.node(2).start();
    cluster.wait_ready().await;
    cluster.wait_converged().await;
    for node in cluster.nodes() {
        let log = node.log();
        assert_eq!(alarms(&log), Vec::<&str>::new());
        let line = log
            .lines()
            .find(|line| line.contains(" server listening "))
            .expect("a line of the start");
        for part in
            [node.data_dir().to_str().unwrap(), &node.peer(), &node.client().address().to_string()]
        {
            assert!(line.contains(part), "no {part} in {line}");
        }
        let console = format!("url=http://{}/console/", node.client().address());
        assert!(log.contains(&console), "no {console} in {log}");
        assert_eq!(log.contains("this build is unoptimized"), env!("OPT_LEVEL") == "0", "{log}");
    }
}

#[tokio::test]
async fn status_shows_versions_and_queried_node() {
    let cluster = Cluster::start_with(3, &Options::default().stable_leader()).await;
    let queried = cluster.followers().await[0];
    let id = cluster.client(queried).state().await.unwrap().node_id;
    let shown = wait_until("all releases", READY_TIMEOUT, async || {
        let shown = cluster_command(cluster.client(queried), &["status"]).await.expect_success();
        let release = format!("  {}\n", env!("CARGO_PKG_VERSION"));
        (shown.matches(&release).count() == 3).then_some(shown)
    })
    .await;
    let line = format!("node          {id} at {}\n", cluster.nodes()[queried].peer());
    assert!(shown.contains(&line), "{shown}");
    let status = cluster_status(cluster.client(queried)).await;
    assert_eq!(status["asked"]["nodeId"], id);
    assert_ne!(status["nodeId"], id, "the status must come from the leader");
}

#[tokio::test]
#[ignore = "faults: waits for the quorum alarm"]
async fn leader_logs_quorum_loss_last() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    assert_quorum_loss_is_logged(cluster, leader).await;
}

/// openraft does not notify a follower that there is no leader, so the follower must detect the
/// quorum loss itself.
#[tokio::test]
#[ignore = "faults: waits for the quorum alarm"]
async fn follower_logs_quorum_loss_last() {
    let cluster = Cluster::start(3).await;
    let follower = (cluster.leader().await + 1) % 3;
    assert_quorum_loss_is_logged(cluster, follower).await;
}

#[tokio::test]
async fn slow_first_election_raises_no_alarm() {
    let cluster = Cluster::start_with(3, &Options::default().stable_leader()).await;
    for node in cluster.nodes() {
        assert!(!node.log().contains("has no leader"), "{}", node.log());
    }
}

/// When the paused leader resumes, the term is unchanged and there is no election. The follower
/// must recognize the leader from the first message that reports a quorum again. A write can reach
/// the follower up to one heartbeat before that message.
#[tokio::test]
async fn follower_recognizes_resumed_leader_on_first_contact() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    cluster.node((leader + 2) % 3).kill();
    cluster.nodes()[leader].signal("STOP");
    let state = async || cluster.client(follower).state().await.unwrap();
    let term = wait_until("no leader", READY_TIMEOUT, async || {
        let state = state().await;
        state.leader.is_none().then_some(state.term)
    })
    .await;
    cluster.nodes()[leader].signal("CONT");
    wait_until("contact with a leader that has a quorum", READY_TIMEOUT, async || {
        let age = cluster.client(follower).metric("quorate_leader_contact_age_seconds").await;
        (age.unwrap() < 1.0).then_some(())
    })
    .await;
    // The contact wakes a separate task, which publishes the leader. Without that signal, the task
    // would sleep for four election timeouts, about twice this deadline.
    wait_until("the resumed leader", Duration::from_millis(1500), async || {
        let state = state().await;
        (state.leader.is_some() || state.term > term).then_some(())
    })
    .await;
}

async fn assert_quorum_loss_is_logged(mut cluster: Cluster, survivor: usize) {
    let lost = [(survivor + 1) % 3, (survivor + 2) % 3];
    for at in lost {
        cluster.node(at).kill();
    }
    let log = wait_until("the quorum loss alarm", READY_TIMEOUT, async || {
        let log = cluster.nodes()[survivor].log();
        log.lines().last()?.contains("quorum lost").then_some(log)
    })
    .await;
    let last = log.lines().last().unwrap();
    let ready =
        cluster.client(survivor).get_path("/nacos/v1/console/health/readiness").await.unwrap();
    assert_ne!(ready.status, 200, "{ready:?}");
    assert!(lost.iter().all(|at| last.contains(&cluster.nodes()[*at].peer())), "{last}");
    cluster.start_all();
    cluster.wait_ready().await;
    wait_until("the alarm to clear", READY_TIMEOUT, async || {
        cluster.nodes()[survivor].log().contains("alarm cleared: quorum lost").then_some(())
    })
    .await;
    // Logs use hexadecimal node IDs, as the status does.
    let decimal =
        u64::from_str_radix(&cluster.client(0).state().await.unwrap().node_id, 16).unwrap();
    for node in cluster.nodes() {
        assert!(!node.log().contains(&decimal.to_string()), "{}", node.log());
        wait_until("every alarm to clear", READY_TIMEOUT, async || {
            let log = node.log();
            (log.matches(" ERROR ").count() == log.matches(" alarm cleared: ").count())
                .then_some(())
        })
        .await;
    }
}
