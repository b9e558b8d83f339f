//! Read-your-writes: after a node acknowledges a write, it never returns older content. A read with
//! a minimum revision is at least that recent.

use quorate_core::command::Outcome;
use quorate_core::time::Revision;

use crate::client::ObservedConfig;
use crate::history::Action;
use crate::world::World;

/// Compares a node's state with a write that it acknowledged, or whose revision it waited for.
pub(crate) fn check(
    world: &World,
    node: usize,
    key: usize,
    action: Action,
    revision: Revision,
    outcome: Outcome,
    (entry, at): &ObservedConfig,
) {
    if *at < revision {
        world.report_violation(format!("n{node} acknowledged revision {revision} but is at {at}"));
    }
    if outcome != Outcome::Done {
        return;
    }
    let value = entry.as_ref().map(|entry| {
        let value = world.history.lock().observe(key, &entry.content());
        (value, entry.modify_revision())
    });
    let is_visible = match (action.value(), value) {
        // Only a later write may have replaced the value.
        (_, Some((_, modified))) if modified > revision => true,
        (Some(written), Some((value, modified))) => value == Some(written) && modified == revision,
        (Some(_), None) => *at > revision,
        (None, None) => true,
        (None, Some(_)) => false,
    };
    if !is_visible {
        world.report_violation(format!(
            "n{node} at revision {at} has {value:?} for key{key} after {action:?} at {revision}"
        ));
    }
}
