//! The clients of a rollout's configs on all nodes at one time, and the nodes' responses.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_core::content::Md5;
use quorate_core::key::GroupKey;
use quorate_core::model::gray::RolloutRule;
use quorate_core::model::label_expression::LabelExpression;
use quorate_core::naming::registry::node_records::SetId;
use serde::{Deserialize, Serialize};

use crate::domain::clients::application::Application;
use crate::domain::clients::config_client::{ConfigClient, ConfigClients};

/// The number of sample intervals after which a listener without an instance is no longer taken
/// for a starting pod or a job.
pub(super) const STARTING: u64 = 12;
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
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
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
}

impl ListenersAt {
    pub(crate) fn add(&mut self, other: Self) {
        self.all += other.all;
        self.outdated += other.outdated;
        if let Some(outdated) = other.labeled_outdated {
            *self.labeled_outdated.get_or_insert(0) += outdated;
        }
        self.connected_ms = self.connected_ms.max(other.connected_ms);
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
}

/// The clients of one config.
#[derive(Debug, Clone)]
pub(crate) struct ConfigSample {
    pub(crate) data_id: String,
    /// The MD5s of the new and of the previous content.
    pub(crate) md5: Md5,
    pub(crate) previous: Option<Md5>,
    /// Whether the rollout creates the config. All its listeners then get it at the start, and
    /// count as labeled.
    pub(crate) is_created: bool,
    pub(crate) listeners: BTreeMap<String, ListenersAt>,
    /// The running and the recently ended clients.
    pub(crate) clients: Vec<ConfigClient>,
}

/// The clients of a rollout's configs, on all nodes that responded.
#[derive(Debug, Clone, Default)]
pub(crate) struct ClientSample {
    pub(crate) namespace: String,
    /// This node's time, in Unix milliseconds.
    pub(crate) date: u64,
    /// The time between two samples.
    pub(crate) interval_ms: u64,
    /// In the order of [`SampleScope::keys`].
    pub(crate) configs: Vec<ConfigSample>,
    /// The node processes that responded. A node's ID here changes when it restarts.
    pub(super) processes: BTreeSet<SetId>,
    /// Whether a node had more clients than it may report.
    pub(super) is_truncated: bool,
}

impl ClientSample {
    /// Creates a sample without configs.
    pub(crate) fn new(namespace: &str, date: u64, interval: Duration) -> Self {
        let interval_ms = u32::try_from(interval.as_millis()).unwrap_or(u32::MAX).max(1).into();
        Self { namespace: namespace.to_owned(), date, interval_ms, ..Self::default() }
    }

    /// Adds the next config, with the nodes' listeners and its clients.
    pub(crate) fn add_config(
        &mut self,
        mut config: ConfigSample,
        responses: Vec<NodeSample>,
        found: ConfigClients,
    ) {
        let processes = responses.iter().map(|it| it.process).collect();
        self.processes =
            if self.configs.is_empty() { processes } else { &self.processes & &processes };
        self.is_truncated |= found.is_cut;
        for response in responses {
            self.is_truncated |= response.is_truncated;
            for (address, mut listeners) in response.listeners {
                if config.is_created {
                    listeners.labeled_outdated = Some(listeners.outdated);
                }
                config.listeners.entry(address).or_default().add(listeners);
            }
        }
        config.clients = found.clients;
        // Leave out the clients of gray releases, and the runs on the content of earlier attempts.
        config.clients.retain(|client| match client.end {
            None => !client.has_listened || config.listeners.contains_key(&client.identity.address),
            Some(_) => client
                .content
                .is_none_or(|it| it.md5 == config.md5 || Some(it.md5) == config.previous),
        });
        self.configs.push(config);
    }

    /// Returns the time that was this many sample intervals ago.
    pub(crate) const fn ago(&self, intervals: u64) -> u64 {
        self.date.saturating_sub(intervals * self.interval_ms)
    }

    /// Adds the HTTP clients of an earlier sample that this one lacks. Such a client is not a
    /// listener between two long polls.
    pub(super) fn add_polls_of(&mut self, earlier: &Self) {
        let since_ms = earlier.ago(1);
        for (config, earlier) in self.configs.iter_mut().zip(&earlier.configs) {
            // A client that is known to have ended is not between two polls.
            let known = config
                .clients
                .iter()
                .filter(|it| it.has_listened && it.end.is_none_or(|end| end.time_ms >= since_ms));
            let present: BTreeSet<_> = known.map(|it| it.identity.address.clone()).collect();
            for client in earlier.listening().filter(|it| it.connection.is_none()) {
                let address = &client.identity.address;
                if let Some(listeners) =
                    earlier.listeners.get(address).filter(|_| !present.contains(address))
                {
                    config.listeners.entry(address.clone()).or_insert(*listeners);
                    config.clients.push(client.clone());
                }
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

    /// Returns the listeners of each application of a config, except those that may be starting.
    pub(crate) fn applications<'a>(
        &self,
        config: &'a ConfigSample,
    ) -> BTreeMap<&'a Application, Vec<&'a ConfigClient>> {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        let has_services = config.has_services();
        for client in config.listening().filter(|it| !has_services || self.has_started(it)) {
            all.entry(&client.application).or_default().push(client);
        }
        all
    }

    /// Returns whether a client has registered an instance, or has run without one for some time.
    pub(super) fn has_started(&self, client: &ConfigClient) -> bool {
        client.has_registered || self.has_lasted(client)
    }

    /// Returns whether a client has run for longer than a start or a short job takes.
    pub(super) fn has_lasted(&self, client: &ConfigClient) -> bool {
        let until = client.end.map_or(self.date, |end| end.time_ms);
        client.connected_ms.is_none_or(|at| at + STARTING * self.interval_ms <= until)
    }
}

impl ConfigSample {
    /// Creates the sample of a config without clients. `previous` is `None` for a created config.
    pub(crate) fn new(data_id: &str, md5: Md5, previous: Option<Md5>) -> Self {
        let data_id = data_id.to_owned();
        let is_created = previous.is_none();
        Self { data_id, md5, previous, is_created, listeners: BTreeMap::new(), clients: Vec::new() }
    }

    pub(super) fn listening(&self) -> impl Iterator<Item = &ConfigClient> {
        self.clients.iter().filter(|it| it.has_listened && it.end.is_none())
    }

    /// Returns whether any client registers an instance, or did so recently.
    pub(super) fn has_services(&self) -> bool {
        self.clients.iter().any(|it| it.has_registered)
    }

    /// Returns the number of outdated listeners that `rule` selects at a client's address, or
    /// `None` if it selects none.
    pub(crate) fn outdated_at(&self, client: &ConfigClient, rule: &RolloutRule) -> Option<usize> {
        let address = &client.identity.address;
        self.listeners.get(address)?.outdated_in(rule, address)
    }
}
