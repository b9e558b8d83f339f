//! Divides background work, such as health checks, among the live nodes.

use crate::types::NodeId;

/// This node's share of the work that the live nodes divide among themselves. Equal values describe
/// the same share.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WorkAssignment {
    nodes: Vec<NodeId>,
    local_id: NodeId,
}

impl WorkAssignment {
    /// Creates the share of node `local_id`, given the live `nodes`.
    #[must_use]
    pub const fn new(local_id: NodeId, nodes: Vec<NodeId>) -> Self {
        Self { nodes, local_id }
    }

    /// Returns whether the work item with this name is assigned to this node.
    #[must_use]
    pub fn contains(&self, name: &str) -> bool {
        owner(name, &self.nodes) == Some(self.local_id)
    }
}

/// Assigns a work item to one of `nodes` by rendezvous hashing. All callers with the same `nodes`
/// get the same result. When a node joins or leaves, only that node's items move.
fn owner(name: &str, nodes: &[NodeId]) -> Option<NodeId> {
    let weight = |node: &NodeId| {
        let mut hash = 0xcbf2_9ce4_8422_2325 ^ node;
        for byte in name.bytes() {
            hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
        hash = (hash ^ (hash >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
        (hash ^ (hash >> 33), *node)
    };
    nodes.iter().copied().max_by_key(weight)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn owner_changes_only_for_items_of_removed_node() {
        let mut counts = BTreeMap::new();
        for number in 0..3000 {
            let name = format!("10.0.{}.{}:80#true", number / 250, number % 250);
            let of_three = owner(&name, &[1, 2, 3]).unwrap();
            let of_two = owner(&name, &[3, 1]).unwrap();
            assert!(of_three == of_two || of_three == 2, "{name}");
            *counts.entry(of_three).or_insert(0) += 1;
        }
        assert!(counts.values().all(|count| (800..1200).contains(count)), "{counts:?}");
        assert_eq!(owner("a", &[]), None);
    }
}
