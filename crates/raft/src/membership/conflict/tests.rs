//! Tests of detecting cluster ID conflicts, and of the recommended remedy.

use std::collections::BTreeMap;

use super::advice::ConflictSituation::{Leaderless, Serving, Unresolved};
use super::*;
use crate::membership::handshake_results::PeerInfo;

fn peer_info(cluster: u64, configs: u64, is_ready: bool) -> PeerInfo {
    PeerInfo { id: cluster + 100, cluster: Some(cluster), members: 1, configs, is_ready }
}

fn names(all: &[&str]) -> Vec<String> {
    all.iter().map(ToString::to_string).collect()
}

/// Returns the addresses reported as conflicts. `a` is in this cluster, `b` and `c` are in another,
/// `d` is in none, and `e` is unreachable.
fn conflicts(members: &[&str], peers: &[&str], former: &[&str]) -> Vec<String> {
    let responding = BTreeMap::from([
        ("a", peer_info(1, 0, true)),
        ("b", peer_info(2, 0, true)),
        ("c", peer_info(2, 0, true)),
        ("d", PeerInfo { cluster: None, ..peer_info(3, 0, false) }),
    ]);
    let status_of = |address: &str| PeerStatus {
        peer_info: responding.get(address).cloned(),
        ..PeerStatus::default()
    };
    let known_peers =
        KnownPeers { members: names(former).into_iter().collect(), ..KnownPeers::default() };
    let members = names(members).into_iter().collect();
    conflicting_peers(1, &members, &names(peers), &known_peers, status_of)
        .into_iter()
        .map(|it| it.address)
        .collect()
}

#[test]
fn former_member_in_peers_is_not_a_conflict() {
    let all = ["a", "b", "d", "e"];
    assert_eq!(conflicts(&["a"], &all, &[]), ["b"]);
    assert_eq!(conflicts(&["a"], &all, &["b"]), names(&[]));
    // A node of another cluster at a current member's address is always a conflict.
    assert_eq!(conflicts(&["a", "b"], &all, &["b"]), ["b"]);
    assert_eq!(conflicts(&["a", "c"], &[], &[]), ["c"]);
}

fn advice(local: &PeerInfo, others: &[PeerInfo], situation: ConflictSituation) -> String {
    let conflicting: Vec<_> = others
        .iter()
        .zip(["b:1", "c:1"])
        .map(|(it, at)| ConflictingPeer { address: at.to_owned(), info: it.clone() })
        .collect();
    let alarm = conflict_alarm("a:1", local, &conflicting, situation, |subcommand| {
        format!("q {subcommand}")
    });
    alarm.map(|alarm| alarm.to_string()).unwrap_or_default()
}

#[test]
fn all_nodes_recommend_the_same_cluster() {
    let few = peer_info(1, 2, false);
    let many = peer_info(2, 9, false);
    let none = peer_info(3, 0, false);
    let text = advice(&few, &[many.clone(), none.clone()], Unresolved);
    assert!(text.contains("b:1 with 9 and c:1 with 0"), "{text}");
    assert!(text.contains("join b:1, run `q join b:1 --discard-data`; to keep it, run `q keep`"));
    let text = advice(&many, &[few.clone(), none.clone()], Unresolved);
    assert!(text.contains("to keep this node's data, run `q keep`"), "{text}");
    // A ready cluster ranks above one with more configs.
    let text =
        advice(&many, &[PeerInfo { is_ready: true, ..few.clone() }, none.clone()], Unresolved);
    assert!(text.contains("to set this node's data aside and join b:1"), "{text}");
    // In a tie, all nodes still recommend the same cluster.
    let empty = peer_info(4, 0, false);
    let one = advice(&none, std::slice::from_ref(&empty), Unresolved);
    let other = advice(&empty, std::slice::from_ref(&none), Unresolved);
    assert!(
        one.contains("to keep this node's data") != other.contains("to keep this node's data"),
        "{one}\n{other}"
    );
}

#[test]
fn serving_cluster_only_raises_alarm() {
    let local = PeerInfo { members: 3, ..peer_info(1, 5, true) };
    let text = advice(&local, &[peer_info(2, 900, false)], Serving);
    assert!(text.contains("other clusters (b:1 with 900)") && text.contains("join a:1"), "{text}");
    assert_eq!(advice(&local, &[], Serving), "");
}

#[test]
fn empty_cluster_is_never_recommended_over_data() {
    for (members, is_ready) in [(1, false), (1, true), (4, false), (4, true)] {
        let full = [PeerInfo { members, ..peer_info(2, 5, is_ready) }];
        let empty = [PeerInfo { members: 5, ..peer_info(1, 0, true) }];
        let text = advice(&full[0], &empty, Leaderless);
        assert!(text.contains("cluster recover") && !text.contains("join"), "{text}");
        assert!(!advice(&full[0], &empty, Serving).contains("join b:1"));
        assert!(advice(&full[0], &empty, Unresolved).contains(": to keep this node's data"));
        for situation in [Leaderless, Serving, Unresolved] {
            assert!(!advice(&empty[0], &full, situation).contains("join a:1"), "{situation:?}");
        }
    }
}
