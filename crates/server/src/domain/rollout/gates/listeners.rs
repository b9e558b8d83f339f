//! Samples this node's listeners of a rollout's configs, by client address.
//!
//! The address is the one that gray rules match ([`ClientLabels::ip`]), which the client or a proxy
//! may have reported. It can differ from the socket's remote address.

use quorate_core::model::gray::{ClientLabels, ROLLOUT};
use quorate_core::subscribe::AllWaiters;
use quorate_raft::node::Node;

use super::sample::{ListenersAt, MAX_ADDRESS_BYTES, MAX_ADDRESSES, NodeSample, SampleScope};

/// Samples this node's listeners, except those that a beta, tag or label release serves. Blocking.
pub(crate) fn local_listeners(node: &Node, scope: &SampleScope) -> NodeSample {
    let waiters = AllWaiters { polls: node.polls(), subscribers: node.subscribers() };
    let mut sample = NodeSample { process: node.naming().local_set(), ..NodeSample::default() };
    for (key, new_md5) in &scope.keys {
        // Apply needs the shard's lock too, so only copy under it. The labels cannot be read later,
        // because another client may reuse the waiter ID.
        let mut found = Vec::new();
        node.watch_index().listeners_of(key, &mut |waiter, md5| {
            if let Some(labels) = waiters.with_labels(waiter, ClientLabels::clone) {
                found.push((labels, md5, waiters.connected_ms(waiter)));
            }
        });
        let releases = node.store().published_versions(key).releases;
        for (labels, md5, connected_ms) in found {
            let release = releases.as_ref().and_then(|releases| releases.matching(&labels));
            let address = labels.ip();
            if release.is_some_and(|it| *it.name != *ROLLOUT) || address.len() > MAX_ADDRESS_BYTES {
                continue;
            }
            if sample.listeners.len() >= MAX_ADDRESSES && !sample.listeners.contains_key(address) {
                sample.is_truncated = true;
                continue;
            }
            let outdated = usize::from(!md5.has_version(Some(*new_md5)));
            let labeled_outdated =
                scope.labels.iter().any(|it| it.matches(&labels)).then_some(outdated);
            let listener = ListenersAt { all: 1, outdated, labeled_outdated, connected_ms };
            sample.listeners.entry(address.to_owned()).or_default().add(listener);
        }
    }
    sample
}
