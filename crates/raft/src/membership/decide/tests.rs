//! Tests of detecting cluster ID conflicts, and of the recommended remedy.

use std::collections::BTreeMap;

use super::*;

fn neighbour(cluster: u64, configs: u64, is_ready: bool) -> Neighbour {
    Neighbour { id: cluster + 100, cluster: Some(cluster), members: 1, configs, is_ready }
}

fn names(all: &[&str]) -> Vec<String> {
    all.iter().map(ToString::to_string).collect()
}

/// Returns the addresses reported as conflicts. `a` is in this cluster, `b` and `c` are in another,
/// `d` is in none, and `e` is unreachable.
fn told(members: &[&str], peers: &[&str], once: &[&str]) -> Vec<String> {
    let there = BTreeMap::from([
        ("a", neighbour(1, 0, true)),
        ("b", neighbour(2, 0, true)),
        ("c", neighbour(2, 0, true)),
        ("d", Neighbour { cluster: None, ..neighbour(3, 0, false) }),
    ]);
    let heard =
        |address: &str| Heard { neighbour: there.get(address).cloned(), ..Heard::default() };
    let past = KnownPeers { members: names(once).into_iter().collect(), ..KnownPeers::default() };
    let members = names(members).into_iter().collect();
    foreign(1, &members, &names(peers), &past, heard).into_iter().map(|(at, _)| at).collect()
}

#[test]
fn a_list_that_has_only_grown_old_is_no_mistake() {
    let all = ["a", "b", "d", "e"];
    assert_eq!(told(&["a"], &all, &[]), ["b"]);
    assert_eq!(told(&["a"], &all, &["b"]), names(&[]));
    // A foreign node at a current member's address is always a conflict.
    assert_eq!(told(&["a", "b"], &all, &["b"]), ["b"]);
    assert_eq!(told(&["a", "c"], &[], &[]), ["c"]);
}

fn advice(mine: &Neighbour, others: &[Neighbour], is_undecided: bool) -> String {
    let foreign: Vec<_> =
        others.iter().zip(["b:1", "c:1"]).map(|(it, at)| (at.to_owned(), it.clone())).collect();
    let problem = describe(("a:1", mine), &foreign, is_undecided, |words| format!("q {words}"));
    problem.map(|problem| problem.to_string()).unwrap_or_default()
}

#[test]
fn all_nodes_propose_the_same_cluster() {
    let [few, many, none] =
        [neighbour(1, 2, false), neighbour(2, 9, false), neighbour(3, 0, false)];
    let text = advice(&few, &[many.clone(), none.clone()], true);
    assert!(text.contains("b:1 with 9 and c:1 with 0"), "{text}");
    assert!(text.contains("join b:1, run `q join b:1 --give-up-data`; to keep it, run `q keep`"));
    let text = advice(&many, &[few.clone(), none.clone()], true);
    assert!(text.contains("to keep this node's data, run `q keep`"), "{text}");
    // A ready cluster ranks above one with more configs.
    let text = advice(&many, &[Neighbour { is_ready: true, ..few.clone() }, none.clone()], true);
    assert!(text.contains("to set this node's data aside and join b:1"), "{text}");
    // In a tie, all nodes still recommend the same cluster.
    let empty = neighbour(4, 0, false);
    let one = advice(&none, std::slice::from_ref(&empty), true);
    let other = advice(&empty, std::slice::from_ref(&none), true);
    assert!(
        one.contains("to keep this node's data") != other.contains("to keep this node's data"),
        "{one}\n{other}"
    );
}

#[test]
fn a_cluster_that_serves_only_says_so() {
    let mine = Neighbour { members: 3, ..neighbour(1, 5, true) };
    let text = advice(&mine, &[neighbour(2, 900, false)], false);
    assert!(text.contains("belong to other clusters (b:1)") && text.contains("join a:1"), "{text}");
    let lost = Neighbour { is_ready: false, ..mine };
    let text = advice(&lost, &[neighbour(2, 0, true)], false);
    assert!(text.contains("`q join b:1 --give-up-data`"), "{text}");
    assert_eq!(advice(&lost, &[], false), "");
}

#[test]
fn addresses_that_other_machines_cannot_reach() {
    for (address, want) in [
        ("127.0.0.1:7848", true),
        ("[::1]:7848", true),
        ("localhost:7848", true),
        ("10.0.0.1:7848", false),
        ("node-1:7848", false),
    ] {
        assert_eq!(is_loopback(address), want, "{address}");
    }
}
