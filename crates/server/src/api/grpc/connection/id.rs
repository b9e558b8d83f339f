//! Connection IDs, which are unique in the cluster and have Nacos's form
//! `<creation time in Unix ms>_<client IP>_<client port>`.
//!
//! A host or a proxy can use one source port for connections to several nodes at once. If two such
//! connections had the same ID, the registry would list the instances of only one. Each of `n`
//! members therefore uses only every `n`th millisecond.

use std::net::SocketAddr;

use quorate_raft::types::NodeId;

/// Returns the ID of a connection that the node `local` accepted. `members` must be sorted.
pub(super) fn new(created_ms: u64, peer: SocketAddr, local: NodeId, members: &[NodeId]) -> String {
    // A node that is not a member yet accepts no registrations.
    let own_ms = members.binary_search(&local).map_or(created_ms, |position| {
        created_ms - created_ms % members.len() as u64 + position as u64
    });
    format!("{own_ms}_{}_{}", peer.ip(), peer.port())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn members_never_share_an_id() {
        let peer = "10.0.0.7:40000".parse().unwrap();
        let members = [4, 17, 23, 90, 91];
        let mut owners = BTreeMap::new();
        for created_ms in 1000..1020 {
            for node in members {
                let id = new(created_ms, peer, node, &members);
                let own_ms: u64 = id.strip_suffix("_10.0.0.7_40000").unwrap().parse().unwrap();
                assert!(own_ms.abs_diff(created_ms) < 5, "{id}");
                assert_eq!(*owners.entry(id).or_insert(node), node);
            }
        }
    }

    #[test]
    fn single_node_and_non_member_use_exact_time() {
        let peer = "10.0.0.7:40000".parse().unwrap();
        for members in [&[4][..], &[], &[5, 6, 7]] {
            assert_eq!(new(1001, peer, 4, members), "1001_10.0.0.7_40000");
        }
    }
}
