//! After all faults stop, the nodes converge within a bounded time: they have one leader and equal
//! state, and each node accepts writes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::client;
use crate::history::{Action, Outcome};
use crate::trace::trace;
use crate::world::World;

/// Time limit for convergence.
pub(crate) const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(30);
/// Time limit for one write or read after convergence.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(5);

/// Waits until all nodes are ready and current, and report the same leader and revision.
pub(crate) async fn wait_for_convergence(world: &Arc<World>) -> bool {
    let (begin, limit) = (Instant::now(), world.plan.environment.for_failover(CONVERGENCE_TIMEOUT));
    let mut state = String::new();
    while begin.elapsed() < limit {
        sleep(Duration::from_millis(100)).await;
        let mut leaders = BTreeSet::new();
        let mut revisions = BTreeSet::new();
        let mut are_ready = true;
        state.clear();
        for index in 0..world.nodes() {
            let Some(running) = world.running(index) else {
                are_ready = false;
                continue;
            };
            let status = running.node.status();
            world.observe(index, status.fingerprint);
            are_ready &= status.is_ready && !running.node.watch_index().may_be_behind();
            leaders.insert(status.leader);
            revisions.insert(status.fingerprint.revision);
            state += &format!(
                "n{index} {:?} term {} leader {:x} revision {} ready {}; ",
                status.role,
                status.term,
                status.leader.unwrap_or_default(),
                status.fingerprint.revision,
                status.is_ready
            );
        }
        if are_ready && leaders.len() == 1 && revisions.len() == 1 && !leaders.contains(&None) {
            trace!(world, "converged after {:?}: {state}", begin.elapsed());
            return true;
        }
    }
    world.report_violation(format!("nodes did not converge within {limit:?}: {state}"));
    false
}

/// Writes at every node and reads every key at every node.
pub(crate) async fn check_availability(world: &Arc<World>) {
    let limit = world.plan.environment.for_write(OPERATION_TIMEOUT);
    for index in 0..world.nodes() {
        let Some(running) = world.running(index) else { continue };
        let value = world.history.lock().next_value();
        let key = index % world.keys.len();
        let action = Action::Publish(value);
        let outcome = client::write_once(world, 1000, index, running, key, action, limit).await;
        if !matches!(outcome, Outcome::Done(_)) {
            world.report_violation(format!(
                "a write at n{index} ended with {outcome:?} after all faults"
            ));
        }
    }
    super::timestamps::check(world);
    for index in 0..world.nodes() {
        for key in 0..world.keys.len() {
            let Some(running) = world.running(index) else { continue };
            if !client::linearizable_read(world, 1001, index, running, key, limit).await {
                world.report_violation(format!("a read at n{index} failed after all faults"));
            }
        }
    }
}
