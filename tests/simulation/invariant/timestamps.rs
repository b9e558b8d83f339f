//! Whichever node leads, a change gets a correct wall-clock timestamp as long as a majority of the
//! nodes' clocks are correct.

use crate::world::World;

/// Maximum difference between a write's timestamp and the true time. Some error is expected: clocks
/// that count as correct still differ slightly. When the new leader's clock is behind the old
/// leader's, the state keeps the old leader's timestamp rather than going backward.
const MAX_TIMESTAMP_ERROR_MS: u64 = 10_000;

/// Checks that the latest write's timestamp is close to the true current time. Call it right after
/// a write completes.
pub(crate) fn check(world: &World) {
    let (Some(running), Some(now)) = (world.running(0), world.majority_time_ms()) else { return };
    let store = running.node.store();
    let written = world.keys.iter().filter_map(|key| store.config(key).0);
    let Some(last) = written.max_by_key(|entry| entry.modify_revision()) else { return };
    if last.modified().0.abs_diff(now) > MAX_TIMESTAMP_ERROR_MS {
        world.report_violation(format!(
            "a change made at {now} has the timestamp {}",
            last.modified().0
        ));
    }
}
