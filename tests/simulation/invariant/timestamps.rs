//! A change gets a correct timestamp if a majority of the clocks are correct, whichever node leads.

use crate::world::World;

/// Allowed timestamp error. Correct clocks differ slightly, and timestamps do not advance across
/// that difference.
const MAX_TIMESTAMP_ERROR_MS: u64 = 10_000;

/// Checks the timestamp of the latest write, which must have just completed.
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
