//! Samples the listeners of a rollout's configs on all nodes, by client address.
//!
//! The address is the one that gray rules match ([`ClientLabels::ip`]), which the client or a proxy
//! may have reported. It can differ from the socket's remote address.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_core::content::Md5;
use quorate_core::key::GroupKey;
use quorate_core::model::gray::{ClientLabels, ROLLOUT};
use quorate_core::model::label_expression::LabelExpression;
use quorate_core::naming::registry::node_records::SetId;
use quorate_core::subscribe::AllWaiters;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};

use super::instances::{InstanceCounts, MAX_ADDRESS_BYTES, MAX_ADDRESSES};

/// Returns whether a step selects a client address by its address list or by its bucket.
pub(crate) type CohortPredicate<'a> = dyn Fn(&str) -> bool + Sync + 'a;

/// The configs and label selectors of a rollout step.
#[derive(Debug, Clone, Default)]
pub(crate) struct SampleScope {
    /// Each config, with the MD5 of its new content.
    pub(crate) keys: Vec<(GroupKey, Md5)>,
    /// The label selectors of this step and all earlier ones.
    pub(crate) labels: Vec<LabelExpression>,
}

/// The listeners at one address. A process that listens to two of the configs counts twice.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ListenersAt {
    pub(super) all: usize,
    /// The listeners that are not known to have the new content.
    pub(super) outdated: usize,
    /// Set if a label selector matches any listener: the number of matching ones that are outdated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) labeled_outdated: Option<usize>,
    /// The creation time of the newest gRPC connection. `None` if all listeners are long polls.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) connected_ms: Option<u64>,
}

impl ListenersAt {
    fn add(&mut self, other: Self) {
        self.all += other.all;
        self.outdated += other.outdated;
        if let Some(outdated) = other.labeled_outdated {
            *self.labeled_outdated.get_or_insert(0) += outdated;
        }
        self.connected_ms = self.connected_ms.max(other.connected_ms);
    }
}

/// One node's response to `PeerQuery::RolloutListeners`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct NodeSample {
    process: SetId,
    listeners: BTreeMap<String, ListenersAt>,
    is_truncated: bool,
}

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

/// The listeners and healthy instances at each client address, on all nodes that responded.
#[derive(Debug, Clone, Default)]
pub(crate) struct ClientSample {
    pub(super) listeners: BTreeMap<String, ListenersAt>,
    pub(super) instances: Arc<InstanceCounts>,
    /// The node processes that responded. A node's ID here changes when it restarts.
    pub(super) processes: BTreeSet<SetId>,
    /// Whether a node had more addresses than it may report.
    pub(super) is_truncated: bool,
    unreachable_nodes: usize,
}

impl ClientSample {
    /// Merges the nodes' responses.
    pub(super) fn new(
        responses: Vec<NodeSample>,
        unreachable_nodes: usize,
        instances: Arc<InstanceCounts>,
    ) -> Self {
        let is_truncated = instances.is_truncated;
        let mut sample = Self { instances, is_truncated, unreachable_nodes, ..Self::default() };
        for NodeSample { process, listeners, is_truncated } in responses {
            if sample.instances.processes.contains(&process) {
                sample.processes.insert(process);
            }
            sample.is_truncated |= is_truncated;
            for (address, listeners) in listeners {
                sample.listeners.entry(address).or_default().add(listeners);
            }
        }
        sample
    }

    /// Adds the HTTP clients of an earlier sample that this one lacks. Such a client is not a
    /// listener between two long polls.
    pub(super) fn add_polls_of(&mut self, earlier: &Self) {
        for (address, listeners) in &earlier.listeners {
            if listeners.connected_ms.is_none() && !self.listeners.contains_key(address) {
                self.listeners.insert(address.clone(), *listeners);
            }
        }
    }

    /// Returns the distinct addresses of the listeners.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = &str> {
        self.listeners.keys().map(String::as_str)
    }

    /// Returns whether a label selector matches a listener at this address.
    pub(crate) fn is_labeled(&self, address: &str) -> bool {
        self.listeners.get(address).is_some_and(|it| it.labeled_outdated.is_some())
    }

    /// Returns the number of nodes whose listeners are missing from the sample.
    pub(crate) const fn unreachable_nodes(&self) -> usize {
        self.unreachable_nodes
    }
}

#[cfg(test)]
impl ClientSample {
    /// Returns a sample with one up-to-date long poll at each address.
    pub(super) fn of_polls<A: ToString>(addresses: impl IntoIterator<Item = A>) -> Self {
        let poll = ListenersAt { all: 1, ..ListenersAt::default() };
        let listeners = addresses.into_iter().map(|it| (it.to_string(), poll)).collect();
        let processes = (1..=3).map(|node| SetId { node, epoch: 1 }).collect();
        Self { listeners, processes, ..Self::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sample_sums_an_address_over_nodes() {
        let response = |node, labeled_outdated, connected_ms| NodeSample {
            process: SetId { node, epoch: 1 },
            listeners: BTreeMap::from([(
                "a".to_owned(),
                ListenersAt { all: 2, outdated: 1, labeled_outdated, connected_ms },
            )]),
            is_truncated: false,
        };
        let mut instances = InstanceCounts::default();
        instances.processes.insert(SetId { node: 1, epoch: 1 });
        let responses = vec![response(1, Some(1), Some(7)), response(2, None, None)];
        let sample = ClientSample::new(responses, 0, Arc::new(instances));
        assert_eq!(
            sample.listeners["a"],
            ListenersAt { all: 4, outdated: 2, labeled_outdated: Some(1), connected_ms: Some(7) }
        );
        assert_eq!(sample.processes.len(), 1, "node 2 did not report its instances");
    }

    #[test]
    fn earlier_sample_adds_only_long_polls() {
        let mut earlier = ClientSample::of_polls(["grpc", "http"]);
        earlier.listeners.get_mut("grpc").unwrap().connected_ms = Some(1);
        let mut sample = ClientSample::of_polls(["new"]);
        sample.add_polls_of(&earlier);
        assert_eq!(sample.addresses().collect::<Vec<_>>(), ["http", "new"]);
    }
}
