//! The period that the usage records cover. Outside it, the absence of a record proves nothing.

use serde::{Deserialize, Serialize};

use crate::platform::clock;

/// Maximum number of gaps. Beyond it, the oldest ones are joined.
const MAX_GAPS: usize = 8;

/// The period that one node or the cluster has observed, in Unix milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Observation {
    /// Unix time in milliseconds from which every responding node has records.
    pub observed_since: u64,
    /// Periods for which a node may have lost records.
    pub gaps: Vec<ObservationGap>,
    /// Number of nodes that did not respond or keep no usage records.
    pub silent_nodes: usize,
}

/// A period without records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ObservationGap {
    /// Unix time in milliseconds.
    pub from: u64,
    /// Unix time in milliseconds.
    pub to: u64,
}

impl Observation {
    /// Returns the period that all the nodes have observed.
    pub(crate) fn common<'a>(nodes: impl Iterator<Item = &'a Self>, silent_nodes: usize) -> Self {
        let mut common = Self { silent_nodes, ..Self::default() };
        for node in nodes {
            node.gaps.iter().for_each(|gap| common.add_gap(*gap));
            common.restart_at(node.observed_since);
        }
        if common.observed_since == 0 {
            // No node has responded.
            common.restart_at(clock::unix_ms());
        }
        common
    }

    /// Returns whether every use from `since_ms` on has been recorded.
    pub(crate) fn covers(&self, since_ms: u64) -> bool {
        self.silent_nodes == 0
            && self.observed_since <= since_ms
            && self.gaps.iter().all(|gap| gap.to <= since_ms)
    }

    /// Notes that records from before `ms` may be missing.
    pub(super) fn restart_at(&mut self, ms: u64) {
        self.observed_since = self.observed_since.max(ms);
        self.gaps.retain(|gap| gap.to > self.observed_since);
    }

    pub(super) fn add_gap(&mut self, gap: ObservationGap) {
        self.gaps.push(gap);
        self.gaps.sort_unstable();
        let mut excess = self.gaps.len().saturating_sub(MAX_GAPS);
        self.gaps.dedup_by(|later, earlier| {
            let is_joined = excess > 0 || later.from <= earlier.to;
            if is_joined {
                earlier.to = earlier.to.max(later.to);
                excess = excess.saturating_sub(1);
            }
            is_joined
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_covers_only_what_every_node_observed() {
        let mut crashing = Observation::default();
        (1..=20).for_each(|it| crashing.add_gap(ObservationGap { from: it * 10, to: it * 10 + 1 }));
        assert_eq!(crashing.gaps.len(), MAX_GAPS);
        assert_eq!(crashing.gaps[0], ObservationGap { from: 10, to: 131 });
        assert!(crashing.covers(201) && !crashing.covers(200));
        let nodes = [Observation { observed_since: 300, ..Observation::default() }, crashing];
        let common = Observation::common(nodes.iter(), 0);
        assert!(common.gaps.is_empty() && common.covers(300) && !common.covers(299));
        assert!(!Observation::common(nodes.iter(), 1).covers(300));
    }
}
