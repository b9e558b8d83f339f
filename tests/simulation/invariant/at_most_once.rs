//! A write is applied at most once, however often it is sent. Each write has unique content, so no
//! two revisions may have the same content.

use std::collections::BTreeMap;

use quorate_core::model::history::HistoryPayload;

use crate::history::parse_value;
use crate::world::World;

/// Checks the retained history and the final state. Call it after all nodes have converged.
pub(crate) fn check(world: &World) {
    let Some(running) = world.running(0) else { return };
    let state = running.node.store().snapshot();
    for (key, group_key) in world.keys.iter().enumerate() {
        let history = state
            .config_history(group_key)
            .map(|record| record.read().expect("a readable history record"));
        let retained = history.filter_map(|record| match &record.payload {
            HistoryPayload::Formal(entry) => Some(entry.clone()),
            HistoryPayload::Gray(_) => None,
        });
        let mut written = BTreeMap::new();
        for entry in retained.chain(state.config(group_key).cloned()) {
            let value = parse_value(&String::from_utf8_lossy(&entry.content()));
            let revision = entry.modify_revision();
            let first = *written.entry(value).or_insert(revision);
            if first != revision {
                world.report_violation(format!(
                    "{value:?} of key{key} was applied at {first} and {revision}"
                ));
            }
        }
    }
}
