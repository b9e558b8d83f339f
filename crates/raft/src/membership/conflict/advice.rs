//! The alarm for a cluster ID conflict. Its advice never prefers an empty cluster to one with data.

use std::cmp::Reverse;

use quorate_core::shell;

use crate::integrity::advice::RECOVERY_ADVICE;
use crate::membership::handshake_results::PeerInfo;
use crate::node::alarms::{Alarm, join_names};

/// A node of another cluster, and the address at which it responded.
pub(super) struct ConflictingPeer {
    pub(super) address: String,
    pub(super) info: PeerInfo,
}

/// The state of the node that raises the alarm.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ConflictSituation {
    /// It is a single-node cluster, and rejects clients until an operator decides.
    Unresolved,
    /// Its cluster has a leader.
    Serving,
    /// Its cluster has no leader, so it may hold the last copy of that cluster's data.
    Leaderless,
}

/// Returns a sort key for conflicting clusters. The alarm recommends keeping the highest-ranked
/// one. The cluster ID breaks ties, so that all nodes recommend the same cluster.
fn rank(peer: &PeerInfo) -> impl Ord + use<> {
    (peer.configs > 0, peer.is_ready, peer.members, peer.configs, Reverse(peer.cluster))
}

pub(in crate::membership) fn format_config_count(configs: u64) -> String {
    if configs == 1 { "1 configuration".to_owned() } else { format!("{configs} configurations") }
}

/// Returns the alarm for a cluster ID conflict, or `None` if `others` is empty.
pub(super) fn conflict_alarm(
    my_address: &str,
    local: &PeerInfo,
    others: &[ConflictingPeer],
    situation: ConflictSituation,
    command: impl Fn(&str) -> String,
) -> Option<Alarm> {
    let ConflictingPeer { address: best, info: other } =
        others.iter().max_by_key(|it| rank(&it.info))?;
    let join = command(&format!("join {} --discard-data", shell::quote(best)));
    let keep = command("keep");
    let invite = format!("quorate cluster join {} --discard-data", shell::quote(my_address));
    let is_preferred = rank(local) > rank(other);
    // A member of a larger cluster may be its survivor, which no node can join without a quorum.
    let may_be_survivor = other.members > 1 && other.configs > local.configs;
    let remedy = match situation {
        ConflictSituation::Unresolved if is_preferred => format!(
            "to keep this node's data, run `{keep}` here and `{invite}` on the other nodes; to set \
             it aside and join {best}, run `{join}`"
        ),
        ConflictSituation::Unresolved => format!(
            "to set this node's data aside and join {best}, run `{join}`; to keep it, run `{keep}`"
        ),
        ConflictSituation::Leaderless if other.configs == 0 => format!(
            "if the voters lost their data, {RECOVERY_ADVICE}. Then start the other nodes with \
             empty data directories"
        ),
        ConflictSituation::Leaderless => format!(
            "if the voters lost their data, {RECOVERY_ADVICE}. Only if the cluster of {best} \
             already has the data that you need, stop this node, move its data directory aside and \
             add it to that cluster"
        ),
        ConflictSituation::Serving if may_be_survivor => format!(
            "correct `peers`, or keep the data of {best}, which has more configurations: if its \
             cluster lost its quorum, save its data with `quorate backup --stale FILE`, stop all nodes \
             and run `quorate cluster recover --data-dir DIR` there; otherwise, set this node's data aside with `{join}`"
        ),
        ConflictSituation::Serving if is_preferred => format!(
            "correct `peers`, or save the data of each of those nodes with `quorate backup --stale \
             FILE` and then run `{invite}` on it"
        ),
        ConflictSituation::Serving => format!(
            "correct `peers`, or save this node's data with `quorate backup FILE` and then join \
             the other cluster with `{join}`"
        ),
    };
    Some(Alarm::new(condition(local, others, situation), remedy))
}

fn condition(local: &PeerInfo, others: &[ConflictingPeer], situation: ConflictSituation) -> String {
    let own = format_config_count(local.configs);
    let describe = |it: &ConflictingPeer| format!("{} with {}", it.address, it.info.configs);
    let others = join_names(&others.iter().map(describe).collect::<Vec<_>>());
    if situation == ConflictSituation::Unresolved {
        return format!(
            "cluster ID conflict: this node is a single-node cluster with {own}, but `peers` lists \
             nodes of other clusters ({others}). It rejects client requests until you choose which \
             data to keep"
        );
    }
    format!(
        "cluster ID conflict: this node has {own}, and `peers` or the member list includes nodes \
         that belong to other clusters ({others}). They do not replicate this cluster's data"
    )
}
