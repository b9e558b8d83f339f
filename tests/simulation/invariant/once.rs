//! A write is applied at most once, however often it is sent. Each write has unique content, so no
//! two revisions may have the same content.

use std::collections::BTreeMap;

use quorate_core::kind::history::Kept;

use crate::history::number;
use crate::world::World;

/// Checks the retained history and the final state. Call it after all nodes have converged.
pub(crate) fn check(world: &World) {
    let Some(running) = world.running(0) else { return };
    let state = running.node.store().freeze();
    for (key, group_key) in world.keys.iter().enumerate() {
        let past = state
            .history_of(group_key)
            .map(|record| record.read().expect("a readable history record"));
        let kept = past.filter_map(|record| match &record.kept {
            Kept::Formal(datum) => Some(datum.clone()),
            Kept::Gray(_) => None,
        });
        let mut written = BTreeMap::new();
        for datum in kept.chain(state.config(group_key).cloned()) {
            let value = number(&String::from_utf8_lossy(&datum.content()));
            let revision = datum.modify_revision();
            let first = *written.entry(value).or_insert(revision);
            if first != revision {
                world
                    .broken(format!("{value:?} of key{key} was applied at {first} and {revision}"));
            }
        }
    }
}
