//! Publishes configs while leaders are killed and receivers fail, and checks the deliveries.

use std::collections::BTreeSet;
use std::time::Duration;

use super::client::{Client, Key, Outcome};
use super::cluster::Cluster;
use super::node::Options;
use super::wait::{READY_TIMEOUT, timed, wait_until};
use super::webhook_receiver::{ReceivedEvent, ReceiverMode, WebhookReceiver};

/// The signing secret and all requests of the webhook under test.
#[derive(Debug)]
pub(crate) struct SignedDeliveries {
    pub(crate) secret: String,
    pub(crate) requests: Vec<ReceivedEvent>,
}

/// Publishes `count` new configs, and appends the revisions that were acknowledged.
async fn publish(client: &Client, count: usize, revisions: &mut Vec<u64>) {
    for _ in 0..count {
        let key = Key::new(format!("key-{}", revisions.len()));
        let acknowledged = wait_until("a write", READY_TIMEOUT, async || {
            match client.publish(&key, "private-content").await {
                Outcome::Acknowledged { revision } => Some(revision),
                Outcome::Rejected(_) | Outcome::Unknown(_) => None,
            }
        });
        let revision = acknowledged.await;
        revisions.push(revision);
    }
}

/// Makes `changes` changes in `kills + 2` phases: with a stalled webhook, during an outage of the
/// receiver, and before each leader kill. Asserts that every event arrives, first in order.
pub(crate) async fn deliver_through_faults(changes: usize, kills: usize) -> SignedDeliveries {
    let home = tempfile::tempdir().unwrap();
    let secret_file = home.path().join("secret");
    std::fs::write(&secret_file, "the secret of the webhook test").unwrap();
    let options = Options::default().with("--cluster-secret-file", secret_file.to_str().unwrap());
    let mut cluster = Cluster::start_with(3, &options).await;
    cluster.wait_for_feature_level().await;
    let (receiver, stalled) = (WebhookReceiver::start().await, WebhookReceiver::start().await);
    stalled.set_mode(ReceiverMode::Stall);
    // Its name sorts first, so that it would block the other if webhooks took turns.
    stalled.subscribe(cluster.client(0), "a-stalled").await;
    let secret = receiver.subscribe(cluster.client(0), "b-healthy").await;
    let (phase, mut revisions) = (changes / (kills + 2), Vec::new());

    publish(cluster.client(0), 1, &mut revisions).await;
    stalled.wait_for(|_| true).await;
    let ((), elapsed, busy) = timed(async {
        publish(cluster.client(0), 5, &mut revisions).await;
        receiver.wait_accepted(revisions[5]).await;
    })
    .await;
    // A request to the stalled receiver times out after 10 s.
    assert!(elapsed < Duration::from_secs(5) + busy, "{elapsed:?}");
    publish(cluster.client(0), phase - 6, &mut revisions).await;

    receiver.set_mode(ReceiverMode::Status(503));
    publish(cluster.client(0), phase, &mut revisions).await;
    receiver.wait_for(|it| !it.is_accepted).await;
    receiver.set_mode(ReceiverMode::Status(200));

    for _ in 0..kills {
        let leader = cluster.leader().await;
        let follower = cluster.client((leader + 1) % 3).clone();
        publish(&follower, phase / 2, &mut revisions).await;
        cluster.node(leader).kill();
        publish(&follower, phase - phase / 2, &mut revisions).await;
        cluster.node(leader).start();
        cluster.wait_ready().await;
    }
    receiver.wait_accepted(*revisions.last().unwrap()).await;
    cluster.wait_converged().await;

    let requests = receiver.requests();
    let mut accepted = BTreeSet::new();
    for request in requests.iter().filter(|it| it.is_accepted) {
        let (revision, highest) = (request.revision(), accepted.last().copied());
        let is_first = accepted.insert(revision);
        assert!(!is_first || highest < Some(revision), "{revision} came after {highest:?}");
        assert_eq!(request.event()["id"], request.headers["webhook-id"]);
        assert!(!request.body.contains("private-content"), "{}", request.body);
    }
    let missing: Vec<_> = revisions.iter().filter(|it| !accepted.contains(it)).collect();
    assert!(missing.is_empty() && revisions.len() == changes, "missing: {missing:?}");
    println!("{changes} changes, {} requests", requests.len());
    SignedDeliveries { secret, requests }
}
