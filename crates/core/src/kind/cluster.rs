//! Replicated cluster metadata: the feature level and the retired node IDs. It is stored in the
//! header, so it is available before any row is read.

/// Maximum number of retired IDs; the oldest are evicted. IDs are random 64-bit numbers, so one can
/// reappear only if an old data directory is reused.
const MAX_RETIRED: usize = 4096;

/// The cluster's feature level and retired nodes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ClusterFacts {
    /// Commands that need a higher level are not proposed. 0 means never raised, and acts as level
    /// 1.
    pub feature_level: u32,
    /// Node IDs that must never rejoin, oldest first.
    pub retired: Vec<u64>,
}

impl ClusterFacts {
    pub(crate) fn raise(&mut self, level: u32) {
        self.feature_level = self.feature_level.max(level);
    }

    pub(crate) fn retire(&mut self, nodes: &[u64]) {
        for node in nodes {
            if !self.retired.contains(node) {
                self.retired.push(*node);
            }
        }
        let excess = self.retired.len().saturating_sub(MAX_RETIRED);
        self.retired.drain(..excess);
    }

    /// Appends the input for the state hash. Appends nothing for the default value, to match the
    /// hash of release 0.1.
    pub(crate) fn hash_into(&self, text: &mut Vec<u8>) {
        if *self == Self::default() {
            return;
        }
        text.extend_from_slice(&self.feature_level.to_be_bytes());
        for node in &self.retired {
            text.extend_from_slice(&node.to_be_bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_only_rise_and_retired_ids_are_bounded() {
        let mut facts = ClusterFacts::default();
        facts.raise(2);
        facts.raise(1);
        assert_eq!(facts.feature_level, 2);
        facts.retire(&[7, 7]);
        let more: Vec<u64> = (100..100 + MAX_RETIRED as u64).collect();
        facts.retire(&more);
        assert_eq!((facts.retired.len(), facts.retired.first()), (MAX_RETIRED, Some(&100)));
    }
}
