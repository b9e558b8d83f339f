//! Lock workload and checker. Clients acquire locks and let them expire. Despite clock jumps, no
//! lock is granted again before its TTL has passed in real time, and all locks are free at the end.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_core::command::{Command, Outcome, Reply};
use quorate_core::kind::cell::{CellKey, CellWrite, Expected, Fate, Table};
use quorate_core::time::Revision;
use quorate_raft::membership::FEATURE_LEVEL;
use tokio::time::{Instant, sleep, timeout_at};

use crate::trace::trace;
use crate::world::World;

/// Only a few names, to cause contention.
const NAMES: [&str; 3] = ["a", "b", "c"];
/// Range of lock TTLs, in milliseconds.
const LIFETIME: std::ops::Range<u64> = 300..5000;
const LIMIT: Duration = Duration::from_secs(3);
/// Extra time that a client waits after its request deadline, because the node may be paused.
const PATIENCE: Duration = Duration::from_secs(1);
/// Allowance for rounding: the state stores whole milliseconds.
pub(crate) const ROUNDING: Duration = Duration::from_millis(2);

/// A lock that was granted to a client.
#[derive(Debug, Clone, Copy)]
struct Held {
    name: &'static str,
    token: Revision,
    /// Time at which the client received the grant.
    told: Instant,
    /// Earliest time at which the lock may expire.
    until: Instant,
}

/// All lock grants of a run.
#[derive(Debug, Default)]
pub(crate) struct Locks(Mutex<Vec<Held>>);

impl Locks {
    /// Records a grant. Returns a violation if it overlaps another grant of the same lock.
    fn note(&self, new: Held) -> Option<String> {
        let mut all = self.0.lock();
        let is_early = |old: &&Held| {
            let (first, next) = if old.token < new.token { (*old, &new) } else { (&new, *old) };
            old.name == new.name && next.told + ROUNDING < first.until
        };
        let wrong =
            all.iter().find(is_early).map(|old| format!("lock had two owners: {old:?} {new:?}"));
        all.push(new);
        wrong
    }
}

/// Tries to acquire a lock on a node. Returns `None` if the outcome is unknown.
pub(crate) async fn acquire(
    world: &Arc<World>,
    home: usize,
    name: &str,
    lifetime: Duration,
) -> Option<Reply> {
    let node = world.running(home)?.node;
    let lifetime_ms = u64::try_from(lifetime.as_millis()).ok();
    let fate = Fate::Put { value: Bytes::new(), lifetime_ms };
    let key = CellKey::new(Table::Lock, name);
    let command = Command::WriteCells(vec![CellWrite { key, expected: Expected::Absent, fate }]);
    let deadline = Instant::now() + LIMIT;
    let taking = async move {
        if !node.reach_level(FEATURE_LEVEL, deadline).await {
            return None;
        }
        node.propose(command, deadline).await.ok()
    };
    let mut taking = world.host(home).run(taking).expect("a simulated host");
    let taken = timeout_at(deadline + PATIENCE, &mut taking).await;
    taking.abort();
    taken.ok()?.ok()?
}

/// Acquires locks until the safety phase is over.
pub(crate) async fn take(world: Arc<World>, locks: Arc<Locks>, client: usize) {
    let mut random = world.random(&format!("locks {client}"));
    while !world.is_over.load(Ordering::Relaxed) {
        sleep(random.millis(50..500)).await;
        let (home, name) = (random.below(world.nodes()), *random.pick(&NAMES));
        let (lifetime, began) = (random.millis(LIFETIME), Instant::now());
        let taken = acquire(&world, home, name, lifetime).await;
        if let Some(Reply { revision, outcome: Outcome::Done, .. }) = taken {
            trace!(world, "lock {name} is taken at n{home} for {lifetime:?}: {revision}");
            let (told, until) = (Instant::now(), began + lifetime);
            let held = Held { name, token: revision, told, until };
            if let Some(wrong) = locks.note(held) {
                world.broken(wrong);
            }
        }
    }
}

/// Checks that every lock expires after the faults stop.
pub(crate) async fn run_out(world: &Arc<World>) {
    sleep(Duration::from_millis(LIFETIME.end) + ROUNDING).await;
    for (number, name) in NAMES.iter().enumerate() {
        let taken = acquire(world, number % world.nodes(), name, Duration::from_secs(1)).await;
        let outcome = taken.map(|reply| reply.outcome);
        if outcome != Some(Outcome::Done) {
            world.broken(format!("lock {name} did not expire: {outcome:?}"));
        }
    }
}
