//! No acknowledged write is lost. The final value of each key comes from its last acknowledged
//! write, or from a later write with an unknown outcome.

use std::collections::BTreeMap;

use quorate_core::time::Revision;

use crate::history::{Action, Outcome, content};
use crate::world::World;

/// Compares the final state with the acknowledged writes. Call it after all nodes have converged.
pub(crate) fn check(world: &World) {
    let Some(running) = world.running(0) else { return };
    let history = world.history.lock();
    let mut by_revision: BTreeMap<Revision, (usize, Action)> = BTreeMap::new();
    for operation in &history.operations {
        if let Some(revision) = operation.outcome.revision() {
            let duplicate = by_revision.insert(revision, (operation.key, operation.action));
            if let Some(other) = duplicate {
                world.report_violation(format!(
                    "{:?} and {other:?} have the same revision {revision}",
                    operation.action
                ));
            }
        }
    }
    for (key, group_key) in world.keys.iter().enumerate() {
        let written = |it: &&crate::history::Operation| {
            it.key == key && matches!(it.outcome, Outcome::Done(_))
        };
        let acknowledged = history.operations.iter().filter(written);
        let last = acknowledged.max_by_key(|it| it.outcome.revision());
        let Some(last) = last else { continue };
        let revision = last.outcome.revision().unwrap_or_default();
        let (entry, _) = running.node.store().config(group_key);
        let is_preserved = match (&entry, last.action.value()) {
            (Some(entry), _) if entry.modify_revision() > revision => true,
            (Some(entry), Some(value)) => {
                entry.modify_revision() == revision && entry.content() == content(value)
            }
            (Some(_), None) => false,
            (None, None) => true,
            // A removal with an unknown outcome may have been applied later.
            (None, Some(_)) => history.operations.iter().any(|it| {
                it.key == key && it.action == Action::Remove && it.outcome == Outcome::Unknown
            }),
        };
        if !is_preserved {
            let stored = entry.map(|entry| entry.modify_revision());
            world.report_violation(format!(
                "acknowledged write lost: {:?} of key{key} at revision {revision}, now {stored:?}",
                last.action
            ));
        }
    }
}
