//! Lock workload and checker. Clients acquire locks and let them expire. Despite clock jumps, no
//! lock is granted again before its TTL has passed in real time, and all locks are free at the end.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_core::command::{Command, Outcome, Reply};
use quorate_core::model::kv::{KvKey, KvOp, Mutation, Precondition, Table};
use quorate_core::time::Revision;
use quorate_raft::membership::FEATURE_LEVEL;
use tokio::time::{Instant, sleep, timeout_at};

use crate::trace::trace;
use crate::world::World;

/// The lock names. There are only a few, so that clients contend for them.
const NAMES: [&str; 3] = ["a", "b", "c"];
/// Range of lock TTLs, in milliseconds.
const TTL_MILLIS: std::ops::Range<u64> = 300..5000;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Extra time that a client waits after its request deadline, because the node may be paused.
const DEADLINE_GRACE: Duration = Duration::from_secs(1);
/// Allowance for the drift of the clocks, and for the state's whole milliseconds.
pub(crate) const CLOCK_TOLERANCE: Duration = Duration::from_millis(8);

/// A lock that was granted to a client.
#[derive(Debug, Clone, Copy)]
struct LockGrant {
    name: &'static str,
    token: Revision,
    /// Time at which the client received the grant.
    granted_at: Instant,
    /// Earliest time at which the lock may expire.
    held_until: Instant,
}

/// All lock grants of a run.
#[derive(Debug, Default)]
pub(crate) struct Locks(Mutex<Vec<LockGrant>>);

impl Locks {
    /// Records a grant. Returns a violation if it overlaps another grant of the same lock.
    fn record(&self, new: LockGrant) -> Option<String> {
        let mut all = self.0.lock();
        let is_early = |old: &&LockGrant| {
            let (first, next) = if old.token < new.token { (*old, &new) } else { (&new, *old) };
            old.name == new.name && next.granted_at + CLOCK_TOLERANCE < first.held_until
        };
        let violation =
            all.iter().find(is_early).map(|old| format!("lock had two owners: {old:?} {new:?}"));
        all.push(new);
        violation
    }
}

/// Tries to acquire a lock on a node. Returns `None` if the outcome is unknown.
pub(crate) async fn acquire(
    world: &Arc<World>,
    node_index: usize,
    name: &str,
    ttl: Duration,
) -> Option<Reply> {
    let node = world.running(node_index)?.node;
    let lifetime_ms = u64::try_from(ttl.as_millis()).ok();
    let mutation = Mutation::Put { value: Bytes::new(), ttl_ms: lifetime_ms };
    let key = KvKey::new(Table::Lock, name);
    let command =
        Command::KvTransaction(vec![KvOp { key, precondition: Precondition::Absent, mutation }]);
    let deadline = Instant::now() + world.plan.environment.for_write(REQUEST_TIMEOUT);
    let request = async move {
        if !node.wait_for_level(FEATURE_LEVEL, deadline).await {
            return None;
        }
        node.propose(command, deadline).await.ok()
    };
    let mut request = world.host(node_index).run(request).expect("a simulated host");
    let response = timeout_at(deadline + DEADLINE_GRACE, &mut request).await;
    request.abort();
    response.ok()?.ok()?
}

/// Acquires locks until fault injection ends.
pub(crate) async fn run_lock_client(world: Arc<World>, locks: Arc<Locks>, client: usize) {
    let mut random = world.random(&format!("locks {client}"));
    while !world.is_over.load(Ordering::Relaxed) {
        sleep(random.millis(50..500)).await;
        let (node_index, name) = (random.below(world.nodes()), *random.pick(&NAMES));
        let (ttl, began) = (random.millis(TTL_MILLIS), Instant::now());
        let response = acquire(&world, node_index, name, ttl).await;
        if let Some(Reply { revision, outcome: Outcome::Done, .. }) = response {
            trace!(world, "lock {name} is taken at n{node_index} for {ttl:?}: {revision}");
            let (granted_at, held_until) = (Instant::now(), began + ttl);
            let grant = LockGrant { name, token: revision, granted_at, held_until };
            if let Some(violation) = locks.record(grant) {
                world.report_violation(violation);
            }
        }
    }
}

/// Checks that every lock expires after the faults stop.
pub(crate) async fn check_expiry(world: &Arc<World>) {
    sleep(Duration::from_millis(TTL_MILLIS.end) + CLOCK_TOLERANCE).await;
    for (number, name) in NAMES.iter().enumerate() {
        let response = acquire(world, number % world.nodes(), name, Duration::from_secs(1)).await;
        let outcome = response.map(|reply| reply.outcome);
        if outcome != Some(Outcome::Done) {
            world.report_violation(format!("lock {name} did not expire: {outcome:?}"));
        }
    }
}
