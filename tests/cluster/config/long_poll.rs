//! Long polls: a change through any node completes the polls held on every node.

use std::time::Duration;

use tokio::task::JoinHandle;
use tokio_util::task::TaskTracker;

use crate::harness::{
    Client, Cluster, Key, ListenEntry, READY_TIMEOUT, ReadConsistency, TestResponse, wait_until,
    within,
};

/// The long poll timeout in these tests.
pub(crate) const POLL_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum wait for a notification. One normally takes milliseconds, and the rest allows for a busy
/// machine.
pub(crate) const NOTIFY_TIMEOUT: Duration = Duration::from_secs(5);

/// A long poll that runs in the background.
pub(crate) type PendingPoll = JoinHandle<anyhow::Result<TestResponse>>;

/// Sends the polls and waits until the node holds them all.
pub(crate) async fn hold_polls(client: &Client, polls: &[ListenEntry]) -> Vec<PendingPoll> {
    let before = client.held_polls().await;
    let tasks = TaskTracker::new();
    let held: Vec<PendingPoll> = polls
        .iter()
        .map(|entry| tasks.spawn(client.poll(std::slice::from_ref(entry), POLL_TIMEOUT)))
        .collect();
    wait_until("held polls", READY_TIMEOUT, async || {
        (client.held_polls().await == before + polls.len()).then_some(())
    })
    .await;
    held
}

/// Waits for a long poll to complete, and returns its response body.
pub(crate) async fn poll_response(poll: PendingPoll) -> String {
    let response = within("the long poll response", NOTIFY_TIMEOUT, poll).await.unwrap().unwrap();
    assert_eq!(response.status, 200, "{response:?}");
    response.text().to_owned()
}

#[tokio::test]
async fn long_polls_on_all_nodes_complete_on_publish_to_any() {
    let cluster = Cluster::start(3).await;
    let key = Key::new("heard");
    let mut content = "first".to_owned();
    let revision = cluster.client(0).publish(&key, &content).await.acknowledged();
    for client in cluster.clients() {
        let read = ReadConsistency::MinRevision(revision);
        assert_eq!(client.get(&key, read).await.unwrap().content(), Some("first"));
    }
    for publisher in 0..3 {
        let entry = [ListenEntry::new(&key, &content)];
        let mut held = Vec::new();
        for client in cluster.clients() {
            held.extend(hold_polls(&client, &entry).await);
        }
        content = format!("published at {publisher}");
        cluster.client(publisher).publish(&key, &content).await.acknowledged();
        for (at, poll) in held.into_iter().enumerate() {
            assert_eq!(
                poll_response(poll).await,
                key.change_line(),
                "publish {publisher}, poll {at}"
            );
            // A notified listener reads the new value.
            assert_eq!(cluster.client(at).read(&key).await, Some(content.clone()));
        }
    }
}

#[tokio::test]
async fn long_polls_complete_on_delete_and_create() {
    let cluster = Cluster::start(3).await;
    let (removed, created) = (Key::new("gone"), Key::new("born"));
    cluster.client(0).publish(&removed, "x").await.acknowledged();
    cluster.wait_converged().await;
    let mut held = Vec::new();
    for client in cluster.clients() {
        held.extend(
            hold_polls(&client, &[ListenEntry::new(&removed, "x"), ListenEntry::absent(&created)])
                .await,
        );
    }
    cluster.client(1).remove(&removed).await.acknowledged();
    cluster.client(2).publish(&created, "y").await.acknowledged();
    for (number, poll) in held.into_iter().enumerate() {
        let key = if number % 2 == 0 { &removed } else { &created };
        assert_eq!(poll_response(poll).await, key.change_line());
    }
}

#[tokio::test]
async fn publish_notifies_only_listeners_of_its_key() {
    let cluster = Cluster::start(3).await;
    let (mine, other) = (Key::new("mine"), Key::new("other"));
    cluster.client(0).publish(&mine, "1").await.acknowledged();
    cluster.client(0).publish(&other, "1").await.acknowledged();
    cluster.wait_converged().await;
    let mut others = Vec::new();
    let mut own_polls = Vec::new();
    for client in cluster.clients() {
        let mut held =
            hold_polls(&client, &[ListenEntry::new(&mine, "1"), ListenEntry::new(&other, "1")])
                .await;
        others.extend(held.pop());
        own_polls.extend(held.pop());
    }
    cluster.client(1).publish(&mine, "2").await.acknowledged();
    for poll in own_polls {
        assert_eq!(poll_response(poll).await, mine.change_line());
    }
    // Publishing the same content is not a change.
    cluster.client(1).publish(&other, "1").await.acknowledged();
    cluster.wait_converged().await;
    for (at, poll) in others.iter().enumerate() {
        assert_eq!(cluster.client(at).held_polls().await, 1);
        assert!(!poll.is_finished(), "woken by another key");
    }
    cluster.client(2).publish(&other, "2").await.acknowledged();
    for poll in others {
        assert_eq!(poll_response(poll).await, other.change_line());
    }
}

#[tokio::test]
async fn long_poll_reports_only_changed_key() {
    let cluster = Cluster::start(3).await;
    let follower = cluster.followers().await[0];
    let keys: Vec<Key> = (0..50).map(|number| Key::new(format!("many-{number}"))).collect();
    let entries: Vec<ListenEntry> = keys.iter().map(ListenEntry::absent).collect();
    let client = cluster.client(follower);
    let tasks = TaskTracker::new();
    let held = tasks.spawn(client.poll(&entries, POLL_TIMEOUT));
    wait_until("a held poll", READY_TIMEOUT, async || {
        (client.held_polls().await == 1).then_some(())
    })
    .await;
    cluster.client((follower + 1) % 3).publish(&keys[31], "x").await.acknowledged();
    assert_eq!(poll_response(held).await, keys[31].change_line());
    assert_eq!(client.held_polls().await, 0);
}

#[tokio::test]
async fn long_poll_is_released_on_disconnect() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(0);
    let held = hold_polls(client, &[ListenEntry::absent(&Key::new("never"))]).await;
    held.iter().for_each(JoinHandle::abort);
    wait_until("no held poll", READY_TIMEOUT, async || {
        (client.held_polls().await == 0).then_some(())
    })
    .await;
}
