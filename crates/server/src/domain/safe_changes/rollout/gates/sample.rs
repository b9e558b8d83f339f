//! The clients of a rollout's configs on all nodes at one time, and the nodes' responses.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use quorate_core::content::Md5;
use quorate_core::key::GroupKey;
use quorate_core::model::gray::RolloutRule;
use quorate_core::model::label_expression::LabelExpression;
use quorate_core::naming::registry::node_records::SetId;
use serde::{Deserialize, Serialize};

use crate::domain::applications::application::{
    Application, ApplicationAddresses, ListeningAddress, RegisteredInstance, Registrations,
    group_listeners,
};

/// Maximum number of client addresses in one node's response.
pub(super) const MAX_ADDRESSES: usize = 100_000;
/// Maximum length of a client address that is counted. A gRPC client can report any text.
pub(super) const MAX_ADDRESS_BYTES: usize = 64;

/// The configs and label selectors of a rollout step.
#[derive(Debug, Clone, Default)]
pub(crate) struct SampleScope {
    /// Each config, with the MD5 of its new content.
    pub(crate) keys: Vec<(GroupKey, Md5)>,
    /// The number of keys that the rollout updates. It has created the others.
    pub(crate) updates: usize,
    /// The label selectors of this step and all earlier ones.
    pub(crate) labels: Vec<LabelExpression>,
}

/// The listeners at one address.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ListenersAt {
    pub(crate) all: usize,
    /// The listeners that are not known to have the new content.
    pub(crate) outdated: usize,
    /// Set if a label selector matches any listener: the number of matching ones that are outdated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) labeled_outdated: Option<usize>,
    /// The creation time of the newest gRPC connection. `None` if all listeners are long polls.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) connected_ms: Option<u64>,
    /// The number of listeners with each application name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) names: BTreeMap<String, usize>,
}

impl ListenersAt {
    pub(crate) fn add(&mut self, other: Self) {
        self.all += other.all;
        self.outdated += other.outdated;
        if let Some(outdated) = other.labeled_outdated {
            *self.labeled_outdated.get_or_insert(0) += outdated;
        }
        self.connected_ms = self.connected_ms.max(other.connected_ms);
        for (name, count) in other.names {
            *self.names.entry(name).or_default() += count;
        }
    }

    /// Returns the number of outdated listeners that `rule` selects, or `None` if it selects none.
    pub(crate) fn outdated_in(&self, rule: &RolloutRule, address: &str) -> Option<usize> {
        rule.selects_address(address).then_some(self.outdated).or(self.labeled_outdated)
    }
}

/// One node's response to `PeerQuery::RolloutListeners`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct NodeSample {
    pub(crate) process: SetId,
    pub(crate) listeners: BTreeMap<String, ListenersAt>,
    pub(crate) is_truncated: bool,
    /// See [`ConfigSample::failed_starts`].
    #[serde(default)]
    pub(crate) failed_starts: BTreeMap<String, Vec<u64>>,
}

/// The healthy instances by address. It is also the response to `PeerQuery::InstancesByConnection`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct InstanceCounts {
    /// The number of instances, which is all that release 0.3 sends and reads.
    pub(crate) healthy: HashMap<String, usize>,
    #[serde(default)]
    pub(crate) registrations: Registrations,
    /// The node processes whose connections were counted.
    pub(crate) processes: BTreeSet<SetId>,
    pub(crate) is_truncated: bool,
}

impl InstanceCounts {
    pub(crate) fn insert(&mut self, address: &str, instance: RegisteredInstance) {
        *self.healthy.entry(address.to_owned()).or_default() += 1;
        self.registrations.entry(address.to_owned()).or_default().push(instance);
    }

    pub(super) fn add(&mut self, other: Self) {
        for (address, count) in other.healthy {
            *self.healthy.entry(address).or_default() += count;
        }
        for (address, instances) in other.registrations {
            self.registrations.entry(address).or_default().extend(instances);
        }
        self.processes.extend(other.processes);
        self.is_truncated |= other.is_truncated;
    }
}

/// The clients of one config.
#[derive(Debug, Clone, Default)]
pub(crate) struct ConfigSample {
    pub(crate) data_id: String,
    /// Whether the rollout creates the config. All its listeners then get it at the start, and
    /// count as labeled.
    pub(crate) is_created: bool,
    pub(crate) listeners: BTreeMap<String, ListenersAt>,
    /// The creation times of recent connections that read the new content and closed without
    /// listening, by address.
    pub(crate) failed_starts: BTreeMap<String, Vec<u64>>,
    pub(crate) applications: ApplicationAddresses,
}

/// The clients of a rollout's configs, on all nodes that responded.
#[derive(Debug, Clone, Default)]
pub(crate) struct ClientSample {
    pub(crate) namespace: String,
    /// The cluster's date, in Unix milliseconds.
    pub(crate) date: u64,
    /// In the order of [`SampleScope::keys`].
    pub(crate) configs: Vec<ConfigSample>,
    pub(super) instances: Arc<InstanceCounts>,
    /// The node processes that responded. A node's ID here changes when it restarts.
    pub(super) processes: BTreeSet<SetId>,
    /// Whether a node had more addresses than it may report.
    pub(super) is_truncated: bool,
}

impl ClientSample {
    /// Creates a sample without configs.
    pub(crate) fn new(namespace: &str, date: u64, instances: Arc<InstanceCounts>) -> Self {
        let (processes, is_truncated) = (instances.processes.clone(), instances.is_truncated);
        let (namespace, configs) = (namespace.to_owned(), Vec::new());
        Self { namespace, date, configs, instances, processes, is_truncated }
    }

    /// Adds the nodes' responses for the next config.
    pub(crate) fn add_config(
        &mut self,
        data_id: &str,
        is_created: bool,
        responses: Vec<NodeSample>,
    ) {
        let mut config =
            ConfigSample { data_id: data_id.to_owned(), is_created, ..ConfigSample::default() };
        self.processes.retain(|process| responses.iter().any(|it| it.process == *process));
        for response in responses {
            self.is_truncated |= response.is_truncated;
            for (address, mut listeners) in response.listeners {
                if is_created {
                    listeners.labeled_outdated = Some(listeners.outdated);
                }
                config.listeners.entry(address).or_default().add(listeners);
            }
            for (address, times) in response.failed_starts {
                config.failed_starts.entry(address).or_default().extend(times);
            }
        }
        config.group(&self.namespace, &self.instances);
        self.configs.push(config);
    }

    /// Adds the HTTP clients of an earlier sample that this one lacks. Such a client is not a
    /// listener between two long polls.
    pub(super) fn add_polls_of(&mut self, earlier: &Self) {
        for (config, earlier) in self.configs.iter_mut().zip(&earlier.configs) {
            let before = config.listeners.len();
            for (address, listeners) in &earlier.listeners {
                if listeners.connected_ms.is_none() && !config.listeners.contains_key(address) {
                    config.listeners.insert(address.clone(), listeners.clone());
                }
            }
            if config.listeners.len() > before {
                config.group(&self.namespace, &self.instances);
            }
        }
    }

    /// Iterates over the listeners of the updated configs. An address appears once for each config.
    pub(super) fn listeners(&self) -> impl Iterator<Item = (&str, &ListenersAt)> {
        let all = self.configs.iter().filter(|it| !it.is_created).flat_map(|it| &it.listeners);
        all.map(|(address, listeners)| (address.as_str(), listeners))
    }

    /// Returns the distinct addresses of the listeners.
    pub(crate) fn addresses(&self) -> BTreeSet<&str> {
        self.listeners().map(|(address, _)| address).collect()
    }

    /// Returns the addresses of the listeners that `rule` selects.
    pub(crate) fn cohort(&self, rule: &RolloutRule) -> BTreeSet<&str> {
        let selected = self.listeners().filter(|(at, it)| it.outdated_in(rule, at).is_some());
        selected.map(|(address, _)| address).collect()
    }

    /// Iterates over the instances at an address that can belong to an application.
    pub(crate) fn instances_of(
        &self,
        application: &Application,
        address: &str,
    ) -> impl Iterator<Item = &RegisteredInstance> {
        let instances = self.instances.registrations.get(address).into_iter().flatten();
        instances.filter(move |instance| match application {
            Application::Named(_) => instance.service.namespace() == self.namespace,
            Application::Service(key) => instance.service == *key,
            Application::Unnamed => false,
        })
    }
}

impl ConfigSample {
    fn group(&mut self, namespace: &str, instances: &InstanceCounts) {
        let addresses: Vec<_> = (self.listeners.iter())
            .map(|(address, it)| ListeningAddress { address, listeners: it.all, names: &it.names })
            .collect();
        self.applications = group_listeners(namespace, &addresses, &instances.registrations);
    }
}
