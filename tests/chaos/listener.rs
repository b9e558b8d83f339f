//! Listeners. Each repeats a long poll on the long-lived keys and fails over when its node is
//! unresponsive.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::harness::{Client, ListenEntry, ReadConsistency, TestRng};
use crate::world::{LONG_LIVED_KEYS, NODES, World, key};

/// Long-poll timeout. It is longer than the time that the final check waits for listeners.
/// Otherwise a poll could time out, and its successor would find the change and hide a missed
/// notification.
const POLL_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval of the liveness check that stands in for a real client's keep-alive.
const LIVENESS_INTERVAL: Duration = Duration::from_secs(1);

/// A listener's node, and the content that it last read for each watched key.
#[derive(Debug, Clone)]
pub(crate) struct ListenerState {
    pub(crate) node: usize,
    pub(crate) contents: BTreeMap<usize, Option<String>>,
}

/// Listens until the task is aborted.
pub(crate) async fn listen(world: Arc<World>, number: usize, seed: u64) {
    let mut seed = TestRng::from_seed(seed);
    let watched_keys = 1 + seed.below(LONG_LIVED_KEYS);
    let contents = (0..watched_keys).map(|key| (key, None)).collect();
    let mut state = ListenerState { node: seed.below(NODES), contents };
    loop {
        let client = world.clients[state.node].clone();
        let probes = state.contents.iter().map(|(number, content)| match content {
            Some(content) => ListenEntry::new(&key(*number), content),
            None => ListenEntry::absent(&key(*number)),
        });
        let probes: Vec<_> = probes.collect();
        let response = tokio::select! {
            response = client.poll(&probes, POLL_TIMEOUT) => response.ok().filter(|it| it.status == 200),
            () = wait_unresponsive(&client) => None,
        };
        let changes = match response {
            Some(response) => read_changes(&world, &client, response.text(), &mut state).await,
            None => None,
        };
        match changes {
            Some(count) => drop(world.notifications.fetch_add(count, Ordering::Relaxed)),
            None => {
                state.node = seed.below(NODES);
                sleep(Duration::from_millis(50)).await;
            }
        }
        world.listener_states.lock().insert(number, state.clone());
    }
}

/// Resolves when the node stops responding.
async fn wait_unresponsive(client: &Client) {
    loop {
        sleep(LIVENESS_INTERVAL).await;
        let path = "/nacos/v1/console/health/liveness";
        if !matches!(timeout(LIVENESS_INTERVAL * 3, client.get_path(path)).await, Ok(Ok(_))) {
            return;
        }
    }
}

/// Reads the keys named in a long-poll response. Returns how many it read, or `None` if a read
/// fails.
async fn read_changes(
    world: &World,
    client: &Client,
    text: &str,
    state: &mut ListenerState,
) -> Option<u64> {
    let mut count = 0;
    let numbers: Vec<usize> = state.contents.keys().copied().collect();
    for number in numbers {
        if !text.contains(key(number).change_line().trim_end()) {
            continue;
        }
        let read =
            timeout(LIVENESS_INTERVAL * 3, client.get(&key(number), ReadConsistency::Local)).await;
        let response = read.ok()?.ok().filter(|it| matches!(it.status, 200 | 404))?;
        let content = response.content().map(str::to_owned);
        if let Some(content) = &content {
            world.history.lock().observe(number, content.as_bytes());
        }
        state.contents.insert(number, content);
        count += 1;
    }
    Some(count)
}
