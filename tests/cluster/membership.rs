//! Automatic and operator-initiated membership changes.

use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use crate::disk::SmallDisk;
use crate::harness::{
    Cluster, Key, Options, READY, Writers, cluster, cluster_status, quorate, wait_until,
};

async fn until_voters(all: &Cluster, at: usize, count: usize) {
    wait_until(&format!("{count} voters"), READY, async || {
        let status = cluster_status(all.client(at)).await;
        let members = status["members"].as_array()?;
        let voters = members.iter().filter(|it| it["isVoter"] == true).count();
        (voters == count && members.len() == count).then_some(())
    })
    .await;
}

#[tokio::test]
async fn from_one_to_three_to_five_to_three_under_load() {
    let options = Options::small_log().patient();
    let mut all = Cluster::alone(&options).await;
    let writers = Writers::start(&all.clients(), 4);
    writers.progress(200, READY).await;
    for count in [2, 3, 4, 5] {
        let at = all.grow(&options);
        all.node(at).start();
        until_voters(&all, 0, count).await;
        writers.progress(100, READY).await;
    }
    // Remove the leader, among others, but not the node that receives the writes.
    let going = [2, 4];
    let leader = all.nodes()[4].peer();
    cluster(all.client(0), &["transfer-leader", &leader]).await.done();
    for at in going {
        let peer = all.nodes()[at].peer();
        let done = cluster(all.client(0), &["remove", &peer]).await.done();
        assert!(done.contains("removed"), "{done}");
        writers.progress(100, READY).await;
    }
    until_voters(&all, 0, 3).await;
    let history = writers.stop().await;
    assert_eq!((history.refused, history.unknown), (0, 0), "writes failed");
    // A removed node exits and logs the reason.
    for at in going {
        assert!(!all.node(at).exit(READY).await.success());
        assert!(all.nodes()[at].log().contains("was removed from this cluster"));
    }
    all.agree().await;
    for at in (0..5).filter(|at| !going.contains(at)) {
        history.check(all.client(at)).await;
    }
}

#[tokio::test]
async fn a_node_that_knows_nothing_yet_denies_nothing() {
    let mut all = Cluster::alone(&Options::default()).await;
    let key = Key::new("a");
    assert!(all.client(0).publish(&key, "1").await.is_acknowledged());
    let at = all.grow(&Options::default());
    // Pause the only member, so that the new node cannot join.
    all.nodes()[0].signal("STOP");
    all.node(at).start();
    all.nodes()[at].answering().await;
    for path in [
        "/nacos/v1/cs/configs?dataId=a&group=DEFAULT_GROUP",
        "/nacos/v1/ns/instance/list?serviceName=a",
        "/quorate/v1/configs",
    ] {
        let answer = all.client(at).call("GET", path).await.unwrap();
        assert_eq!(answer.status, 503, "{path}: {}", answer.text());
    }
    all.nodes()[0].signal("CONT");
    all.nodes()[at].ready().await;
    assert_eq!(all.client(at).read(&key).await.as_deref(), Some("1"));
}

#[tokio::test]
async fn an_operator_adds_shows_checks_and_removes() {
    let mut all = Cluster::start(3).await;
    let asked = all.followers().await[0];
    // A node that knows no reachable peer.
    let at = all.grow(&Options::default());
    all.node(at).set_flag("--peers", "127.0.0.1:1");
    all.node(at).start();
    all.nodes()[at].answering().await;
    let peer = all.nodes()[at].peer();
    let done = cluster(all.client(asked), &["add", &peer, "--learner"]).await.done();
    assert!(done.contains("as a learner"), "{done}");
    let shown = cluster(all.client(asked), &["status"]).await.done();
    assert!(shown.contains("added as a learner; not promoted automatically"), "{shown}");
    wait_until("healthy", READY, async || {
        let checked = cluster(all.client(asked), &["check"]).await;
        (checked.success && checked.out.contains("healthy: all members")).then_some(())
    })
    .await;
    let again = cluster(all.client(asked), &["add", &peer, "--learner"]).await.done();
    assert!(again.contains("is already a member"), "{again}");
    let done = cluster(all.client(asked), &["remove", &peer]).await.done();
    assert!(done.contains("removed"), "{done}");
    let twice = cluster(all.client(asked), &["remove", &peer]).await.refused();
    assert!(twice.contains("is not a cluster member"), "{twice}");
    let twice = cluster(all.client(asked), &["remove", "--if-present", &peer]).await.done();
    assert!(twice.contains("nothing"), "{twice}");
    let nobody = cluster(all.client(asked), &["add", "127.0.0.1:1"]).await.refused();
    assert!(nobody.contains("cannot reach a node at 127.0.0.1:1"), "{nobody}");
}

#[tokio::test]
async fn an_operator_replaces_a_voter_unless_it_is_the_only_one() {
    let options = Options::default().patient();
    let mut all = Cluster::alone(&options).await;
    for _ in 0..2 {
        let at = all.grow(&options);
        all.node(at).set_flag("--peers", "127.0.0.1:1");
        all.node(at).start();
        all.nodes()[at].answering().await;
    }
    let [first, learner, second] = [0, 1, 2].map(|at| all.nodes()[at].peer());
    cluster(all.client(0), &["add", &learner, "--learner"]).await.done();
    all.nodes()[1].ready().await;
    let refused = cluster(all.client(0), &["replace", &first, &learner]).await.refused();
    assert!(refused.contains("is the only voter and cannot be replaced"), "{refused}");
    cluster(all.client(0), &["add", &second]).await.done();
    let done = cluster(all.client(0), &["replace", &second, &learner]).await.done();
    assert!(done.contains("replaced"), "{done}");
    until_voters(&all, 1, 2).await;
}

#[tokio::test]
async fn an_operator_hands_leadership_over_and_takes_snapshots() {
    let all = Cluster::start_with(3, &Options::default().steady()).await;
    let leader = all.leader().await;
    let next = (leader + 1) % 3;
    let peer = all.nodes()[next].peer();
    let done = cluster(all.client((leader + 2) % 3), &["transfer-leader", &peer]).await.done();
    assert!(done.contains("is now the leader"), "{done}");
    assert_eq!(all.leader().await, next);
    let idle = cluster(all.client(leader), &["transfer-leader", "--from-self"]).await.done();
    assert!(idle.contains("nothing"), "{idle}");
    cluster(all.client(next), &["transfer-leader", "--from-self"]).await.done();
    assert_ne!(all.leader().await, next);
    let done = cluster(all.client(0), &["snapshot"]).await.done();
    assert!(done.starts_with("snapshot at index "), "{done}");
    let state = all.client(0).state().await.unwrap();
    assert!(done.contains(&state.snapshot_index.unwrap().to_string()), "{done} {state:?}");
}

#[tokio::test]
async fn removing_a_member_whose_loss_would_break_the_quorum_is_refused() {
    let mut all = Cluster::start(3).await;
    let leader = all.leader().await;
    let (dead, other) = ((leader + 1) % 3, (leader + 2) % 3);
    all.node(dead).kill();
    let peer = all.nodes()[other].peer();
    wait_until("the removal to be rejected", READY, async || {
        let refused = cluster(all.client(leader), &["remove", &peer]).await;
        refused.err.contains("would lose quorum: only 1 of").then_some(())
    })
    .await;
    let peer = all.nodes()[dead].peer();
    cluster(all.client(other), &["remove", &peer]).await.done();
    let peer = all.nodes()[other].peer();
    cluster(all.client(leader), &["remove", &peer]).await.done();
    let last = all.nodes()[leader].peer();
    let refused = cluster(all.client(leader), &["remove", &last]).await.refused();
    assert!(refused.contains("the last voter cannot be removed"), "{refused}");
    all.client(leader).publish(&Key::new("alone"), "now").await.acknowledged();
}

#[tokio::test]
async fn a_node_of_another_cluster_is_refused() {
    let all = Cluster::start(3).await;
    let mut other = all.beside(&Options::default());
    other.start_all();
    other.ready().await;
    let peer = other.nodes()[0].peer();
    let refused = cluster(all.client(0), &["add", &peer]).await.refused();
    assert!(refused.contains("belongs to another cluster"), "{refused}");
    assert!(refused.contains("move its data directory aside"), "{refused}");
}

#[tokio::test]
async fn concurrent_changes_are_made_one_after_the_other() {
    let mut all = Cluster::start(3).await;
    let new: Vec<usize> = (0..2).map(|_| all.grow(&Options::default())).collect();
    for at in &new {
        all.node(*at).set_flag("--peers", "127.0.0.1:1");
        all.node(*at).start();
        all.nodes()[*at].answering().await;
    }
    let peers: Vec<_> = new.iter().map(|at| all.nodes()[*at].peer()).collect();
    let words = [["add", &peers[0]], ["add", &peers[1]]];
    let (one, other) =
        tokio::join!(cluster(all.client(1), &words[0]), cluster(all.client(2), &words[1]),);
    one.done();
    other.done();
    until_voters(&all, 0, 5).await;
    all.ready().await;
    all.agree().await;
}

#[tokio::test]
async fn administration_is_for_this_machine_and_for_who_has_the_secret() {
    let all = Cluster::alone(&Options::default()).await;
    let elsewhere = [("X-Real-IP", "10.0.0.9")];
    let backup = "/quorate/v1/backup?name=x&offset=0&length=1";
    // Cluster status is public when access control is not enforced.
    for (path, status) in [("/quorate/v1/cluster", 200), (backup, 403)] {
        let answer = all.client(0).get_with(path, &elsewhere).await.unwrap();
        assert_eq!(answer.status, status, "{path}: {answer:?}");
    }
    let missing = quorate(&["cluster", "--server", "http://127.0.0.1:1", "status"]).await;
    assert!(missing.refused().contains("127.0.0.1:1"));
}

#[tokio::test]
async fn the_references_raft_operations_do_what_they_say() {
    let all = Cluster::start_with(3, &Options::default().steady()).await;
    let leader = all.leader().await;
    let next = (leader + 1) % 3;
    let peer = all.nodes()[next].peer();
    let ask = async |version: &str, command: &str, value: &str| {
        let body = format!("{{\"command\":\"{command}\",\"value\":\"{value}\"}}");
        let path = format!("/nacos/{version}/core/ops/raft");
        let answer = all.client(leader).post_json(&path, &body).await.unwrap();
        (answer.status, answer.text().to_owned())
    };
    let success = (200, "{\"code\":200,\"message\":null,\"data\":null}".to_owned());
    assert_eq!(ask("v1", "transferLeader", &peer).await, success);
    assert_eq!(all.leader().await, next);
    let me = all.nodes()[leader].peer();
    assert_eq!(ask("v2", "doSnapshot", &me).await, success);
    let (status, text) = ask("v2", "resetRaftCluster", "x").await;
    assert_eq!(status, 200);
    assert!(text.contains("Not support command : resetRaftCluster"), "{text}");
    assert_eq!(ask("v2", "removePeer", "10.0.0.1:1").await, success);
    let (status, text) = ask("v3/admin", "removePeer", &me).await;
    assert_eq!(
        (status, text.as_str()),
        (200, "{\"code\":0,\"message\":\"success\",\"data\":null}")
    );
    until_voters(&all, next, 2).await;
    tokio::time::timeout(Duration::from_secs(1), all.client(next).state()).await.unwrap().unwrap();
}

/// Returns the ERROR and WARN lines of a log.
fn alarms(log: &str) -> Vec<&str> {
    log.lines().filter(|line| line.contains(" ERROR ") || line.contains(" WARN ")).collect()
}

#[tokio::test]
async fn a_founding_warns_of_nothing_and_the_start_says_where_all_is() {
    let mut all = Cluster::prepare(3, &Options::small_log()).await;
    // Use tmpfs, because a slow host disk would cause a warning.
    let _disks: Vec<_> = all.nodes().iter().map(|node| SmallDisk::mount(node.data())).collect();
    for node in all.nodes().iter().filter(|node| node.data().exists()) {
        // A new tmpfs is world-writable, which is worth a warning.
        std::fs::set_permissions(node.data(), PermissionsExt::from_mode(0o700)).unwrap();
    }
    for at in [1, 0] {
        all.node(at).start();
        all.nodes()[at].answering().await;
    }
    let missing = all.nodes()[2].peer();
    wait_until("the missing peer in the status", READY, async || {
        let status = cluster_status(all.client(0)).await;
        let shown = cluster(all.client(0), &["status"]).await.done();
        let is_told = shown.contains(&format!("waiting for   {missing}\n"));
        (is_told && status["waitsFor"] == serde_json::json!([missing])).then_some(())
    })
    .await;
    let elsewhere = [("X-Real-IP", "10.0.0.9")];
    let told = all.client(0).get_with("/quorate/v1/cluster", &elsewhere).await.unwrap();
    let told: serde_json::Value = serde_json::from_str(told.text()).unwrap();
    assert_eq!(told["waitsFor"], serde_json::json!([]), "only operators may see problems: {told}");
    all.node(2).start();
    all.ready().await;
    all.agree().await;
    for node in all.nodes() {
        let log = node.log();
        assert_eq!(alarms(&log), Vec::<&str>::new());
        let line =
            log.lines().find(|line| line.contains(" server listening ")).expect("a line of the start");
        for part in
            [node.data().to_str().unwrap(), &node.peer(), &node.client().address().to_string()]
        {
            assert!(line.contains(part), "no {part} in {line}");
        }
    }
}

#[tokio::test]
async fn a_status_shows_releases_and_the_node_that_was_asked() {
    let all = Cluster::start_with(3, &Options::default().steady()).await;
    let asked = all.followers().await[0];
    let id = all.client(asked).state().await.unwrap().node_id;
    let shown = wait_until("all releases", READY, async || {
        let shown = cluster(all.client(asked), &["status"]).await.done();
        let release = format!("  {}\n", env!("CARGO_PKG_VERSION"));
        (shown.matches(&release).count() == 3).then_some(shown)
    })
    .await;
    let line = format!("node          {id} at {}\n", all.nodes()[asked].peer());
    assert!(shown.contains(&line), "{shown}");
    let status = cluster_status(all.client(asked)).await;
    assert_eq!(status["asked"]["nodeId"], id);
    assert_ne!(status["nodeId"], id, "the status must come from the leader");
}

#[tokio::test]
async fn a_lost_majority_is_the_last_that_a_leader_says() {
    let all = Cluster::start(3).await;
    let leader = all.leader().await;
    loses_the_majority(all, leader).await;
}

/// openraft does not tell a follower that there is no leader.
#[tokio::test]
async fn a_lost_majority_is_the_last_that_a_follower_says() {
    let all = Cluster::start(3).await;
    let follower = (all.leader().await + 1) % 3;
    loses_the_majority(all, follower).await;
}

#[tokio::test]
async fn a_first_election_that_takes_seconds_is_no_error() {
    let all = Cluster::start_with(3, &Options::default().steady()).await;
    for node in all.nodes() {
        assert!(!node.log().contains("has no leader"), "{}", node.log());
    }
}

/// The term does not change, so no election announces the leader.
#[tokio::test]
async fn a_follower_knows_a_silent_leader_again_at_its_first_call() {
    let mut all = Cluster::start(3).await;
    let leader = all.leader().await;
    let (follower, key) = ((leader + 1) % 3, Key::new("back"));
    all.node((leader + 2) % 3).kill();
    all.nodes()[leader].signal("STOP");
    let state = async || all.client(follower).state().await.unwrap();
    let term = wait_until("no leader", READY, async || {
        let state = state().await;
        state.leader.is_none().then_some(state.term)
    })
    .await;
    all.nodes()[leader].signal("CONT");
    wait_until("a write that has reached the follower", READY, async || {
        drop(all.client(leader).publish(&key, "1").await);
        all.client(follower).read(&key).await
    })
    .await;
    let state = state().await;
    assert!(state.leader.is_some() || state.term > term, "{state:?}");
}

async fn loses_the_majority(mut all: Cluster, survivor: usize) {
    let lost = [(survivor + 1) % 3, (survivor + 2) % 3];
    for at in lost {
        all.node(at).kill();
    }
    let log = wait_until("the quorum loss alarm", READY, async || {
        let log = all.nodes()[survivor].log();
        log.lines().last()?.contains("quorum lost").then_some(log)
    })
    .await;
    let last = log.lines().last().unwrap();
    let ready = all.client(survivor).get_path("/nacos/v1/console/health/readiness").await.unwrap();
    assert_ne!(ready.status, 200, "{ready:?}");
    assert!(lost.iter().all(|at| last.contains(&all.nodes()[*at].peer())), "{last}");
    all.start_all();
    all.ready().await;
    wait_until("the alarm to clear", READY, async || {
        all.nodes()[survivor].log().contains("alarm cleared: quorum lost").then_some(())
    })
    .await;
    // Logs use hexadecimal node IDs, as the status does.
    let decimal = u64::from_str_radix(&all.client(0).state().await.unwrap().node_id, 16).unwrap();
    for node in all.nodes() {
        assert!(!node.log().contains(&decimal.to_string()), "{}", node.log());
        wait_until("every alarm to clear", READY, async || {
            let log = node.log();
            (log.matches(" ERROR ").count() == log.matches(" alarm cleared: ").count()).then_some(())
        })
        .await;
    }
}
