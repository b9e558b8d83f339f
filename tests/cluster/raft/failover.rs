//! Failover: nodes are killed or paused while clients write, read and long-poll.

use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tokio_util::task::TaskTracker;

use crate::config::long_poll::{NOTIFY_TIMEOUT, POLL_TIMEOUT, hold_polls, poll_response};
use crate::harness::{
    Cluster, Key, ListenEntry, Options, READY_TIMEOUT, ReadConsistency, TestRng, Writers,
    assert_holds, timed, wait_until, within,
};

/// Maximum response time of a write. The server's own deadline is 5 s.
const MAX_WRITE_LATENCY: Duration = Duration::from_secs(6);
/// Longest accepted time without an acknowledged write after the leader fails. The design target is
/// under 3 s, and the rest allows for a busy machine.
const MAX_WRITE_GAP: Duration = Duration::from_secs(10);

#[tokio::test]
async fn writes_survive_leader_failure() {
    let mut cluster = Cluster::start(3).await;
    let writers = Writers::start(&cluster.clients(), 8);
    writers.progress(100, READY_TIMEOUT * 2).await;
    let leader = cluster.leader().await;
    cluster.node(leader).kill();
    writers.progress(100, READY_TIMEOUT * 2).await;
    cluster.leader().await;
    cluster.node(leader).start();
    cluster.wait_ready().await;
    writers.progress(100, READY_TIMEOUT * 2).await;
    let history = writers.stop().await;
    assert!(history.longest_gap < MAX_WRITE_GAP, "{:?}", history.longest_gap);
    cluster.wait_converged().await;
    for client in cluster.clients() {
        history.check(&client).await;
    }
}

#[tokio::test]
async fn reads_and_long_polls_work_without_quorum() {
    let mut cluster = Cluster::start(3).await;
    let key = Key::new("alone");
    cluster.client(0).publish(&key, "before").await.acknowledged();
    cluster.wait_converged().await;
    let leader = cluster.leader().await;
    let survivor = (leader + 1) % 3;
    for at in (0..3).filter(|at| *at != survivor) {
        cluster.node(at).kill();
    }
    let client = cluster.client(survivor).clone();
    let mut held = hold_polls(&client, &[ListenEntry::new(&key, "before")]).await;

    for attempt in 0..3 {
        let (rejected, took, scheduling_delay) = timed(client.try_publish(&key, "during")).await;
        assert!(
            took < MAX_WRITE_LATENCY + scheduling_delay,
            "attempt {attempt}: {took:?}, {scheduling_delay:?} late"
        );
        let rejected = rejected.unwrap();
        assert_eq!(rejected.status, 503, "{rejected:?}");
        assert_eq!(rejected.header("Retry-After"), Some("1"), "{rejected:?}");
        let expected_errors = [
            "caused: no leader;".to_owned(),
            "caused: data publish failed, caused failed to notify majority, key=alone+G+public;"
                .to_owned(),
            "caused: data publish outcome unknown, key=alone+G+public;".to_owned(),
        ];
        assert!(expected_errors.contains(&rejected.text().to_owned()), "{rejected:?}");
    }
    let stale = client.get(&key, ReadConsistency::Linearizable).await.unwrap();
    assert_eq!(stale.status, 503, "{stale:?}");

    assert_eq!(client.read(&key).await.as_deref(), Some("before"));
    assert!(!held[0].is_finished(), "nothing has changed");
    let differs = client.poll(&[ListenEntry::new(&key, "older")], POLL_TIMEOUT);
    assert_eq!(differs.await.unwrap().text(), key.change_line());

    cluster.node(leader).start();
    cluster.wait_ready().await;
    cluster.leader().await;
    client.publish(&key, "after").await.acknowledged();
    assert_eq!(poll_response(held.remove(0)).await, key.change_line());
    assert_eq!(client.read(&key).await.as_deref(), Some("after"));
}

#[tokio::test]
async fn linearizable_read_is_fresh_after_leader_pause() {
    let cluster = Cluster::start(3).await;
    let key = Key::new("lapsed");
    cluster.client(0).publish(&key, "old").await.acknowledged();
    cluster.wait_converged().await;
    let stopped = cluster.leader().await;
    let other = (stopped + 1) % 3;
    cluster.nodes()[stopped].signal("STOP");
    let writers = Writers::start(&[cluster.client(other).clone()], 1);
    writers.progress(5, MAX_WRITE_GAP).await;
    writers.stop().await;
    cluster.client(other).publish(&key, "new").await.acknowledged();

    // The node reads this request when it resumes, and may still believe that it is the leader.
    let client = cluster.client(stopped).clone();
    let tasks = TaskTracker::new();
    let read = {
        let key = key.clone();
        tasks.spawn(async move { client.get(&key, ReadConsistency::Linearizable).await })
    };
    tokio::task::yield_now().await;
    cluster.nodes()[stopped].signal("CONT");
    let response = within("a read", NOTIFY_TIMEOUT * 2, read).await.unwrap().unwrap();
    let is_unavailable = response.status == 503;
    assert!(is_unavailable || response.content() == Some("new"), "{response:?}");
    cluster.leader().await;
    cluster.wait_converged().await;
}

/// Pauses the leader for each duration, and asserts that it serves no stale linearizable read when
/// it resumes.
async fn check_paused_leaders(pauses: &[Duration]) {
    let cluster = Cluster::start(3).await;
    for (round, pause) in pauses.iter().enumerate() {
        let key = Key::new(format!("round-{round}"));
        cluster.client(0).publish(&key, "old").await.acknowledged();
        cluster.wait_converged().await;
        let stopped = cluster.leader().await;
        let other = cluster.client((stopped + 1) % 3);
        // With writes in flight, followers' acknowledgments also wait in the paused leader's
        // sockets.
        let writers = Writers::start(&[cluster.client(stopped).clone()], 16);
        writers.progress(100, READY_TIMEOUT * 2).await;
        cluster.nodes()[stopped].signal("STOP");
        let began = Instant::now();
        wait_until("a write at another leader", MAX_WRITE_GAP * 2, async || {
            other.publish(&key, "new").await.is_acknowledged().then_some(())
        })
        .await;
        tokio::time::sleep(pause.saturating_sub(began.elapsed())).await;
        // These reads wait in the node's sockets until it resumes, when it may still believe that
        // it is the leader.
        let mut reads = JoinSet::new();
        for _ in 0..20 {
            let (client, key) = (cluster.client(stopped).clone(), key.clone());
            reads.spawn(async move { client.get(&key, ReadConsistency::Linearizable).await });
        }
        tokio::task::yield_now().await;
        cluster.nodes()[stopped].signal("CONT");
        for response in reads.join_all().await {
            let response = response.unwrap();
            let is_unavailable = response.status == 503;
            assert!(is_unavailable || response.content() == Some("new"), "{round}: {response:?}");
        }
        writers.stop().await;
    }
}

#[tokio::test]
#[ignore = "faults: pauses the leader ten times"]
async fn linearizable_read_is_fresh_after_repeated_leader_pauses() {
    check_paused_leaders(&[Duration::from_millis(1500); 10]).await;
}

#[tokio::test]
#[ignore = "long-faults: pauses the leader for 30 s"]
async fn linearizable_read_is_fresh_after_long_leader_pause() {
    check_paused_leaders(&[Duration::from_secs(30)]).await;
}

#[tokio::test]
#[ignore = "faults: writes log segments of the full size"]
async fn acknowledged_writes_survive_killing_all_nodes() {
    let mut seed = TestRng::new("all killed");
    let mut cluster = Cluster::start_with(3, &Options::default().full_size_segments()).await;
    let writers = Writers::start(&cluster.clients(), 8);
    writers.progress(300, READY_TIMEOUT * 2).await;
    cluster.kill_all();
    let history = writers.stop().await;
    for at in seed.permutation(3) {
        cluster.node(at).start();
        cluster.nodes()[at].wait_responding().await;
    }
    cluster.wait_ready().await;
    cluster.wait_converged().await;
    for client in cluster.clients() {
        history.check(&client).await;
    }
    let key = Key::new("afterwards");
    cluster.client(0).publish(&key, "x").await.acknowledged();
}

#[tokio::test]
async fn restarted_node_serves_no_stale_data_without_quorum() {
    let mut cluster = Cluster::start(3).await;
    let key = Key::new("settled");
    for content in ["first", "settled"] {
        cluster.client(0).publish(&key, content).await.acknowledged();
    }
    cluster.wait_converged().await;
    // Test both roles: a former leader and a former follower each persist the last known leader.
    let former_leader = cluster.leader().await;
    for alone in [former_leader, (former_leader + 1) % 3] {
        cluster.kill_all();
        cluster.node(alone).start();
        cluster.nodes()[alone].wait_responding().await;
        assert_no_stale_read(&cluster, alone, &key).await;
        cluster.start_all();
        cluster.wait_ready().await;
        assert_eq!(cluster.client(alone).read(&key).await.as_deref(), Some("settled"));
    }
}

/// Without a quorum, a node does not know what was committed. It may return 503, but must not
/// return older content or notify a listener that its config was deleted.
async fn assert_no_stale_read(cluster: &Cluster, alone: usize, key: &Key) {
    let client = cluster.client(alone);
    let poll =
        TaskTracker::new().spawn(client.poll(&[ListenEntry::new(key, "settled")], POLL_TIMEOUT));
    assert_holds("no readiness without a leader", Duration::from_secs(3), async || {
        let response = client.get(key, ReadConsistency::Local).await.expect("an answer");
        let is_current = response.status == 200 && response.content() == Some("settled");
        assert!(is_current || response.status == 503, "{response:?}");
        !client.is_ready().await
    })
    .await;
    if poll.is_finished() {
        let response = poll.await.unwrap().unwrap();
        assert_eq!(response.status, 503, "{response:?}");
    }
}
