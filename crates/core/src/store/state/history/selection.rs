//! Selects the history entries that a size limit evicts. The selection scans the index, so that a
//! publish maintains nothing for it. Apply uses it too, so a change needs a new feature level.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::{HistoryIndex, HistoryMeasure};
use crate::eviction;
use crate::model::history::Operation;

/// An entry that can be evicted. Candidates sort in the order of their eviction.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct EvictionCandidate {
    /// The number of newer entries of the same config.
    newer: Reverse<u32>,
    id: u64,
    bytes: u32,
}

impl HistoryIndex {
    /// See [`crate::store::State::select_history_evictions`].
    pub(in crate::store::state) fn select_evictions(
        &self,
        measure: HistoryMeasure,
        target: u64,
    ) -> Vec<u64> {
        let mut namespaces: BTreeMap<&str, [Vec<EvictionCandidate>; 2]> = BTreeMap::new();
        for (key, ids) in &self.by_key {
            let entries = || ids.iter().rev().filter_map(|id| self.get(id));
            // A loop that creates new keys leaves the shortest histories. They form their own
            // queue, so that they displace each other instead of the versions of other configs.
            let is_updated = ids.len() > 2 || entries().any(|it| it.operation == Operation::Update);
            let [updated, never_updated] = namespaces.entry(key.namespace()).or_default();
            let queue = if is_updated { updated } else { never_updated };
            for (entry, newer) in entries().zip(0..).filter(|(it, _)| it.id != self.last_id) {
                let newer = Reverse(if is_updated { newer } else { 0 });
                let bytes = u32::try_from(measure.of(entry)).unwrap_or(u32::MAX);
                queue.push(EvictionCandidate { newer, id: entry.id, bytes });
            }
        }
        let size = |candidate: &EvictionCandidate| u64::from(candidate.bytes);
        let excess = self.size(measure).saturating_sub(target);
        let queues = namespaces.into_values().map(|mut queues| {
            queues.iter_mut().for_each(|queue| queue.sort_unstable());
            eviction::largest_first(queues, size).collect()
        });
        eviction::select(queues, excess, size).iter().map(|candidate| candidate.id).collect()
    }
}
