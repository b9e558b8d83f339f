//! Read-your-writes: after a node acknowledges a write, it never returns older content. A read with
//! a minimum revision is at least that recent.

use quorate_core::command::Outcome;
use quorate_core::time::Revision;

use crate::client::Seen;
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
    (datum, at): &Seen,
) {
    if *at < revision {
        world.broken(format!("n{node} acknowledged revision {revision} but is at {at}"));
    }
    if outcome != Outcome::Done {
        return;
    }
    let value = datum.as_ref().map(|datum| {
        let value = world.history.lock().see(key, &datum.content());
        (value, datum.modify_revision())
    });
    let is_kept = match (action.value(), value) {
        // Only a later write may have replaced the value.
        (_, Some((_, modified))) if modified > revision => true,
        (Some(written), Some((value, modified))) => value == Some(written) && modified == revision,
        (Some(_), None) => *at > revision,
        (None, None) => true,
        (None, Some(_)) => false,
    };
    if !is_kept {
        world.broken(format!(
            "n{node} at revision {at} has {value:?} for key{key} after {action:?} at {revision}"
        ));
    }
}
