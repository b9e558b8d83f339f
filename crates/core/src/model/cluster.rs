//! Replicated cluster metadata: the feature level and the retired node IDs. It is stored in the
//! state header, so it is available before any row is read.

/// Maximum number of retired node IDs; the oldest are evicted. Node IDs are random 64-bit numbers,
/// so an evicted one can reappear only if its old data directory is reused.
const MAX_RETIRED: usize = 4096;

/// The cluster's feature level and retired nodes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ClusterMetadata {
    /// The cluster's feature level. Commands that need a higher level are not proposed. 0 means
    /// that the level was never raised, and acts as level 1.
    pub feature_level: u32,
    /// Node IDs that must never rejoin, oldest first.
    pub retired: Vec<u64>,
}

impl ClusterMetadata {
    pub(crate) fn raise_level(&mut self, level: u32) {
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

    /// Appends this metadata to the bytes from which the state hash is computed. Appends nothing
    /// for the default value, so that the hash matches that of Quorate 0.1.
    pub(crate) fn hash_into(&self, buffer: &mut Vec<u8>) {
        if *self == Self::default() {
            return;
        }
        buffer.extend_from_slice(&self.feature_level.to_be_bytes());
        for node in &self.retired {
            buffer.extend_from_slice(&node.to_be_bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn feature_level_only_rises_and_retired_ids_are_bounded() {
        let mut metadata = ClusterMetadata::default();
        metadata.raise_level(2);
        metadata.raise_level(1);
        assert_eq!(metadata.feature_level, 2);
        metadata.retire(&[7, 7]);
        let more: Vec<u64> = (100..100 + MAX_RETIRED as u64).collect();
        metadata.retire(&more);
        assert_eq!((metadata.retired.len(), metadata.retired.first()), (MAX_RETIRED, Some(&100)));
    }
}
