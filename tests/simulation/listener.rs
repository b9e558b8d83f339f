//! Simulated listeners. Each repeats a long poll and fails over when its node goes down or
//! reports that it is stale.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use quorate_core::content::Md5;
use quorate_core::long_poll::{PollResult, PolledKey};
use quorate_core::model::gray::ClientLabels;
use quorate_core::watch::ClientMd5;
use quorate_raft::node::Node;
use tokio::time::{Instant, sleep, timeout};

use crate::invariant::no_missed_change::{HeldPoll, check_notified};
use crate::random::Random;
use crate::trace::trace;
use crate::world::World;

/// Long-poll timeout. It is longer than the time that a run waits for notifications at its end.
/// Otherwise a poll could time out and find the change on its next attempt, hiding a missed
/// notification.
const POLL_TIMEOUT: Duration = Duration::from_secs(30);

/// The keys that a listener watches, each with its client MD5.
pub(crate) type ClientMd5s = Vec<(usize, Option<Md5>)>;

/// Listens until the simulation ends.
pub(crate) async fn listen(world: Arc<World>, number: usize) {
    let mut random = world.random(&format!("listener {number}"));
    let mut client_md5s: ClientMd5s = (0..world.keys.len()).map(|key| (key, None)).collect();
    while client_md5s.len() > 1 && random.per_mille(600) {
        client_md5s.remove(random.below(client_md5s.len()));
    }
    let mut node_index = random.below(world.nodes());
    loop {
        // Network round trip.
        sleep(random.millis(1..20)).await;
        let moves = random.per_mille(20) && !world.is_over.load(Ordering::Relaxed);
        if moves || !world.is_up(node_index) || world.must_leave(node_index) {
            node_index = random.below(world.nodes());
        }
        let Some(running) = world.running(node_index) else {
            sleep(Duration::from_millis(50)).await;
            continue;
        };
        let hold = (random.millis(0..4), Instant::now() + hold(&world, &mut random));
        let location = (node_index, running.incarnation);
        let poll =
            poll(Arc::downgrade(&world), number, location, running.node, client_md5s.clone(), hold);
        let mut polled = world.host(node_index).run(poll).expect("a simulated host");
        let result = loop {
            match timeout(Duration::from_millis(500), &mut polled).await {
                Ok(result) => break result,
                Err(_) if world.must_leave(node_index) => polled.abort(),
                Err(_) => {}
            }
        };
        match result {
            Ok(Some(changes)) => {
                for (key, md5) in changes {
                    trace!(world, "l{number} is notified of key{key} at n{node_index}");
                    check_notified(&world, number, node_index, key);
                    client_md5s
                        .iter_mut()
                        .filter(|watched| watched.0 == key)
                        .for_each(|it| it.1 = md5);
                }
                world
                    .listeners
                    .lock()
                    .client_md5s
                    .insert(number, (node_index, client_md5s.clone()));
            }
            // The node is shutting down.
            Ok(None) => node_index = random.below(world.nodes()),
            // The node was killed, or is stale.
            Err(_) => node_index = random.below(world.nodes()),
        }
    }
}

fn hold(world: &World, random: &mut Random) -> Duration {
    // Use some short timeouts so that they race with changes, except near the end of the run.
    if random.per_mille(300) && !world.is_over.load(Ordering::Relaxed) {
        random.millis(1..2000)
    } else {
        POLL_TIMEOUT
    }
}

/// Guard that removes a long poll from the held set when dropped.
struct HeldPollGuard(Weak<World>, usize);

impl Drop for HeldPollGuard {
    fn drop(&mut self) {
        if let Some(world) = self.0.upgrade() {
            world.listeners.lock().polls.remove(&self.1);
        }
    }
}

/// Runs one long poll on a node. Returns the changed keys, or `None` if the node shuts down.
async fn poll(
    world: Weak<World>,
    number: usize,
    (node_index, incarnation): (usize, u64),
    node: Node,
    client_md5s: ClientMd5s,
    (interrupted, deadline): (Duration, Instant),
) -> Option<ClientMd5s> {
    let (keys, polled) = {
        let world = world.upgrade()?;
        let keys: Vec<_> = world.keys.clone();
        let polled = client_md5s.iter().map(|(key, md5)| PolledKey {
            key: keys[*key].clone(),
            md5: md5.map_or(ClientMd5::Empty, ClientMd5::Digest),
            tag: u8::try_from(*key).unwrap_or_default(),
        });
        let polled: Vec<_> = polled.collect();
        (keys, polled)
    };
    let store = Arc::clone(node.store());
    let poll = node.polls().open(polled, ClientLabels::default()).ok()?;
    drop(node);
    let guard = HeldPollGuard(Weak::clone(&world), number);
    world.upgrade()?.listeners.lock().polls.insert(
        number,
        HeldPoll { node_index, incarnation, client_md5s: client_md5s.clone(), stale_since: None },
    );
    let changed = poll.changed(|key| store.md5(key));
    if !changed.is_empty() {
        drop((poll, guard));
        let changes = changed.into_iter().map(|at| {
            let key = client_md5s[at].0;
            (key, store.md5(&keys[key]))
        });
        return Some(changes.collect());
    }
    // Sleep here to simulate preemption, which can interrupt a server thread at any point.
    sleep(interrupted).await;
    let end = poll.wait(deadline).await;
    drop(guard);
    match end {
        // The client then reads the changed config.
        PollResult::Changed { tag, .. } => {
            let key = usize::from(tag);
            Some(vec![(key, store.md5(&keys[key]))])
        }
        PollResult::TimedOut => Some(Vec::new()),
        PollResult::Closed => None,
    }
}
