//! Failover: nodes are killed or paused while clients write, read and long-poll.

use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tokio_util::task::TaskTracker;

use crate::harness::{Cluster, Key, Probe, Read, Seed, Writers, stays, timed, wait_until, within};
use crate::poll::{HOLD, SOON, answer, hold};

/// Maximum response time of a write. The server's own deadline is 5 s.
const WRITE_ANSWERED: Duration = Duration::from_secs(6);
/// The design target is under 3 s without writes after the leader fails. This allows for a busy
/// machine.
const WRITE_GAP: Duration = Duration::from_secs(10);

#[tokio::test]
async fn the_leader_is_killed_with_writes_going_on() {
    let mut cluster = Cluster::start(3).await;
    let writers = Writers::start(&cluster.clients(), 8);
    writers.progress(100, WRITE_GAP).await;
    let leader = cluster.leader().await;
    cluster.node(leader).kill();
    writers.progress(100, WRITE_GAP).await;
    cluster.leader().await;
    cluster.node(leader).start();
    cluster.ready().await;
    writers.progress(100, WRITE_GAP).await;
    let history = writers.stop().await;
    assert!(history.longest_gap < WRITE_GAP, "{:?}", history.longest_gap);
    cluster.agree().await;
    for client in cluster.clients() {
        history.check(&client).await;
    }
}

#[tokio::test]
async fn two_of_three_killed_leaves_reads_and_polls() {
    let mut cluster = Cluster::start(3).await;
    let key = Key::new("alone");
    cluster.client(0).publish(&key, "before").await.acknowledged();
    cluster.agree().await;
    let leader = cluster.leader().await;
    let left = (leader + 1) % 3;
    for at in (0..3).filter(|at| *at != left) {
        cluster.node(at).kill();
    }
    let client = cluster.client(left).clone();
    let mut held = hold(&client, &[Probe::of(&key, "before")]).await;

    for attempt in 0..3 {
        let (refused, took, late) = timed(client.try_publish(&key, "during")).await;
        assert!(took < WRITE_ANSWERED + late, "attempt {attempt}: {took:?}, {late:?} late");
        let refused = refused.unwrap();
        assert_eq!(refused.status, 503, "{refused:?}");
        assert_eq!(refused.header("Retry-After"), Some("1"), "{refused:?}");
        let known = [
            "caused: no leader;".to_owned(),
            "caused: data publish failed, caused failed to notify majority, key=alone+G+public;"
                .to_owned(),
            "caused: data publish outcome unknown, key=alone+G+public;".to_owned(),
        ];
        assert!(known.contains(&refused.text().to_owned()), "{refused:?}");
    }
    let stale = client.get(&key, Read::Linearizable).await.unwrap();
    assert_eq!(stale.status, 503, "{stale:?}");

    assert_eq!(client.read(&key).await.as_deref(), Some("before"));
    assert!(!held[0].is_finished(), "nothing has changed");
    let differs = client.poll(&[Probe::of(&key, "older")], HOLD);
    assert_eq!(differs.await.unwrap().text(), key.changed());

    cluster.node(leader).start();
    cluster.ready().await;
    cluster.leader().await;
    client.publish(&key, "after").await.acknowledged();
    assert_eq!(answer(held.remove(0)).await, key.changed());
    assert_eq!(client.read(&key).await.as_deref(), Some("after"));
}

#[tokio::test]
async fn a_stopped_leader_serves_no_stale_linearizable_read() {
    let cluster = Cluster::start(3).await;
    let key = Key::new("lapsed");
    cluster.client(0).publish(&key, "old").await.acknowledged();
    cluster.agree().await;
    let stopped = cluster.leader().await;
    let other = (stopped + 1) % 3;
    cluster.nodes()[stopped].signal("STOP");
    let writers = Writers::start(&[cluster.client(other).clone()], 1);
    writers.progress(5, WRITE_GAP).await;
    writers.stop().await;
    cluster.client(other).publish(&key, "new").await.acknowledged();

    // The node reads this request when it resumes, and may still believe that it is the leader.
    let client = cluster.client(stopped).clone();
    let tasks = TaskTracker::new();
    let read = {
        let key = key.clone();
        tasks.spawn(async move { client.get(&key, Read::Linearizable).await })
    };
    tokio::task::yield_now().await;
    cluster.nodes()[stopped].signal("CONT");
    let answered = within("a read", SOON * 2, read).await.unwrap().unwrap();
    let refused = answered.status == 503;
    assert!(refused || answered.content() == Some("new"), "{answered:?}");
    cluster.leader().await;
    cluster.agree().await;
}

/// Pauses the leader for each duration, and asserts that it serves no stale linearizable read when
/// it resumes.
async fn check_paused_leaders(pauses: &[Duration]) {
    let cluster = Cluster::start(3).await;
    for (round, pause) in pauses.iter().enumerate() {
        let key = Key::new(format!("round-{round}"));
        cluster.client(0).publish(&key, "old").await.acknowledged();
        cluster.agree().await;
        let stopped = cluster.leader().await;
        let other = cluster.client((stopped + 1) % 3);
        // With writes in flight, followers' acknowledgments also wait in the paused leader's
        // sockets.
        let writers = Writers::start(&[cluster.client(stopped).clone()], 16);
        writers.progress(100, WRITE_GAP).await;
        cluster.nodes()[stopped].signal("STOP");
        let began = Instant::now();
        wait_until("a write at another leader", WRITE_GAP * 2, async || {
            other.publish(&key, "new").await.is_acknowledged().then_some(())
        })
        .await;
        tokio::time::sleep(pause.saturating_sub(began.elapsed())).await;
        // These reads wait in the node's sockets until it resumes, when it may still believe that
        // it is the leader.
        let mut reads = JoinSet::new();
        for _ in 0..20 {
            let (client, key) = (cluster.client(stopped).clone(), key.clone());
            reads.spawn(async move { client.get(&key, Read::Linearizable).await });
        }
        tokio::task::yield_now().await;
        cluster.nodes()[stopped].signal("CONT");
        for answered in reads.join_all().await {
            let answered = answered.unwrap();
            let refused = answered.status == 503;
            assert!(refused || answered.content() == Some("new"), "{round}: {answered:?}");
        }
        writers.stop().await;
    }
}

#[tokio::test]
async fn a_leader_that_was_paused_again_and_again_serves_nothing_stale() {
    check_paused_leaders(&[Duration::from_millis(1500); 10]).await;
}

#[tokio::test]
#[ignore = "long: pauses the leader for 30 s"]
async fn a_leader_that_was_paused_for_thirty_seconds_serves_nothing_stale() {
    check_paused_leaders(&[Duration::from_secs(30)]).await;
}

#[tokio::test]
async fn all_killed_at_once_keeps_every_acknowledged_write() {
    let mut seed = Seed::new("all killed");
    let mut cluster = Cluster::start(3).await;
    let writers = Writers::start(&cluster.clients(), 8);
    writers.progress(300, WRITE_GAP * 2).await;
    cluster.kill_all();
    let history = writers.stop().await;
    for at in seed.order(3) {
        cluster.node(at).start();
        cluster.nodes()[at].answering().await;
    }
    cluster.ready().await;
    cluster.agree().await;
    for client in cluster.clients() {
        history.check(&client).await;
    }
    let key = Key::new("afterwards");
    cluster.client(0).publish(&key, "x").await.acknowledged();
}

#[tokio::test]
async fn a_node_started_alone_shows_nothing_older() {
    let mut cluster = Cluster::start(3).await;
    let key = Key::new("settled");
    for content in ["first", "settled"] {
        cluster.client(0).publish(&key, content).await.acknowledged();
    }
    cluster.agree().await;
    // Test both roles: a former leader and a former follower each persist the last known leader.
    let led = cluster.leader().await;
    for alone in [led, (led + 1) % 3] {
        cluster.kill_all();
        cluster.node(alone).start();
        cluster.nodes()[alone].answering().await;
        stays_settled(&cluster, alone, &key).await;
        cluster.start_all();
        cluster.ready().await;
        assert_eq!(cluster.client(alone).read(&key).await.as_deref(), Some("settled"));
    }
}

/// Without a quorum, a node does not know what was committed. It may return 503, but must not
/// return older content or notify a listener that its config was deleted.
async fn stays_settled(cluster: &Cluster, alone: usize, key: &Key) {
    let client = cluster.client(alone);
    let poll = TaskTracker::new().spawn(client.poll(&[Probe::of(key, "settled")], HOLD));
    stays("no readiness without a leader", Duration::from_secs(3), async || {
        let answer = client.get(key, Read::Local).await.expect("an answer");
        let right = answer.status == 200 && answer.content() == Some("settled");
        assert!(right || answer.status == 503, "{answer:?}");
        !client.is_ready().await
    })
    .await;
    if poll.is_finished() {
        let answer = poll.await.unwrap().unwrap();
        assert_eq!(answer.status, 503, "{answer:?}");
    }
}
