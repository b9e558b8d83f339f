//! The replicated state of a service: settings, persistent instances and overrides, stored as JSON
//! in three KV tables. [`snapshot`] merges it with the ephemeral instances. [`checker`] has the health
//! checkers in the settings.

pub mod checker;

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::model::kv::{KvEntry, KvKey, SEPARATOR, Table};
use quorate_core::naming::filter::InstanceFilter;
use quorate_core::naming::{Instance, Metadata, ServiceKey};
use quorate_core::store::{State, Store};
use quorate_core::time::Revision;
use quorate_raft::node::Node;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::domain::operation::naming_error::{NamingCode, NamingError};
pub(crate) use crate::domain::service_records::checker::Checker;
use crate::domain::service_records::checker::CheckerSpec;

/// The released log target, which operators' filters name.
const LOG_TARGET: &str = "quorate::domain::naming::records";
/// The metadata key that controls whether instances expire without heartbeats.
const CLIENT_BEAT: &str = "enableClientBeat";
/// The protection threshold that turns protection off.
const PROTECTION_OFF: f32 = -1.0;

/// The health check settings and metadata of a Nacos cluster, which is a group of instances within
/// a service.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Cluster {
    pub(crate) check_port: u16,
    pub(crate) uses_instance_port: bool,
    pub(crate) checker: Checker,
    /// The timeout of each step of a check, or `None` for the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) timeout_ms: Option<u64>,
    /// False in the records of releases that ignored `expectedResponseCode` and MySQL's login and
    /// check port. Those values were never tried, so they must not fail an instance after an upgrade.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_strict: bool,
    pub(crate) metadata: Metadata,
}

impl Cluster {
    /// Returns whether the check would connect to port 0.
    pub(crate) fn lacks_check_port(&self) -> bool {
        self.check_port == 0 && !self.uses_instance_port && self.checker != Checker::None
    }

    pub(crate) fn checker_spec(&self) -> CheckerSpec {
        CheckerSpec { checker: self.checker.clone(), timeout_ms: self.timeout_ms }
    }
}

impl Default for Cluster {
    fn default() -> Self {
        let checker = Checker::default();
        let metadata = Metadata::default();
        Self {
            check_port: 80,
            uses_instance_port: true,
            checker,
            timeout_ms: None,
            is_strict: false,
            metadata,
        }
    }
}

/// An additional filter on the instances that a client receives.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) enum Selector {
    /// Selects all instances.
    #[default]
    None,
    /// A Nacos label expression, which selects instances by the client's labels. Quorate stores it
    /// but has no source of labels, so it selects all instances.
    Label(String),
}

impl Selector {
    /// Parses a selector from its type and expression.
    pub(crate) fn parse(kind: &str, expression: &str) -> Result<Self, NamingError> {
        match kind {
            "none" => Ok(Self::None),
            "label" if expression.split('&').all(is_term) => Ok(Self::Label(expression.to_owned())),
            "label" => Err(NamingError::new(NamingCode::Selector, "parse expression failed!")),
            _ => Err(NamingError::new(NamingCode::Selector, "not match any type of selector!")),
        }
    }
}

/// Returns whether `text` has the form `CONSUMER.label.X = PROVIDER.label.X`.
fn is_term(text: &str) -> bool {
    let label = |side: &'static str, text: &str| {
        text.trim().strip_prefix(side).filter(|label| !label.is_empty()).map(str::to_owned)
    };
    text.split_once('=').is_some_and(|(consumer, provider)| {
        let consumer_label = label("CONSUMER.label.", consumer);
        consumer_label.is_some() && consumer_label == label("PROVIDER.label.", provider)
    })
}

/// The stored settings of a service.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub(crate) struct ServiceSettings {
    pub(crate) is_ephemeral: bool,
    /// The protection threshold, from 0 to 1. If the fraction of healthy instances is at or below
    /// it, all instances are reported as healthy. A negative value turns protection off.
    pub(crate) protect_threshold: f32,
    pub(crate) selector: Selector,
    pub(crate) metadata: Metadata,
    pub(crate) clusters: BTreeMap<String, Cluster>,
}

impl ServiceSettings {
    /// Returns the settings that have the same effect as no record. The default differs: its
    /// threshold of 0, which Nacos's routes store, turns protection on.
    pub(crate) fn neutral(is_ephemeral: bool) -> Self {
        Self { is_ephemeral, protect_threshold: PROTECTION_OFF, ..Self::default() }
    }
}

/// Returns the length of `after` if it exceeds both `max` and the length of `before`, in UTF-16 units
/// of all keys and values. Metadata that is already too long may thus shrink.
pub(crate) fn excess_length(before: &Metadata, after: &Metadata, max: usize) -> Option<usize> {
    let [before, after] = [before, after].map(|metadata| {
        let texts = metadata.iter().flat_map(|(name, value)| [name, value]);
        texts.flat_map(str::encode_utf16).count()
    });
    (after > max.max(before)).then_some(after)
}

/// Returns whether `after` has a blank key that `before` lacks.
pub(crate) fn adds_blank_key(before: &Metadata, after: &Metadata) -> bool {
    after.iter().any(|(name, _)| name.trim().is_empty() && before.get(name).is_none())
}

/// An operator's override for an instance. It applies whichever client registers the instance.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct InstanceOverride {
    pub(crate) enabled: bool,
    pub(crate) weight: f64,
    pub(crate) metadata: Metadata,
    /// Whether a disabled registration takes precedence. False if an operator enabled an instance
    /// that had registered as disabled, and in the records that release 0.4 and earlier stored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) yields: bool,
    /// Whether no operator chose the weight, which a native edit copied from the registration. Only
    /// [`Self::is_redundant_for`] reads this field, so release 0.8.0 can ignore or drop it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_copied_weight: bool,
}

impl Default for InstanceOverride {
    fn default() -> Self {
        Self {
            enabled: true,
            weight: 1.0,
            metadata: Metadata::default(),
            yields: false,
            has_copied_weight: false,
        }
    }
}

impl InstanceOverride {
    /// Checks the metadata that an edit would leave. Metadata that is already too long may shrink.
    ///
    /// # Errors
    /// The keys and values grow beyond `max` UTF-16 units.
    pub(crate) fn check_growth(&self, merged: &Metadata, max: usize) -> Result<(), NamingError> {
        let Some(after) = excess_length(&self.metadata, merged, max) else { return Ok(()) };
        let text = format!(
            "the metadata set on the instance would have {after} characters; the limit is {max} \
             (max_metadata), so remove a key first"
        );
        Err(NamingError::new(NamingCode::Metadata, text))
    }

    /// Returns whether the instance is enabled, given the value that it registered.
    pub(crate) const fn enables(&self, is_self_enabled: bool) -> bool {
        self.enabled && (is_self_enabled || !self.yields)
    }

    /// Replaces the values that an instance registered.
    pub(crate) fn apply_to(&self, instance: &mut Instance) {
        instance.enabled = self.enables(instance.enabled);
        instance.weight = self.weight;
        instance.metadata = instance.metadata.with(&self.metadata);
    }

    /// Returns whether the override has no operator's change to a registration, and yields to the next
    /// one's enabled state.
    pub(crate) fn is_redundant_for(&self, registered: &Instance) -> bool {
        self.enabled
            && self.yields
            && (self.has_copied_weight || self.weight == registered.weight)
            && self
                .metadata
                .iter()
                .all(|(name, value)| registered.metadata.get(name) == Some(value))
    }

    /// Returns the override with a weight and metadata that an operator chose.
    pub(crate) fn with_values(self, weight: f64, metadata: Metadata) -> Self {
        Self { weight, metadata, has_copied_weight: false, ..self }
    }

    /// Returns an override that leaves the instance's own values unchanged.
    pub(crate) fn neutral_for(instance: &Instance) -> Self {
        let Instance { enabled, weight, .. } = *instance;
        Self { enabled, weight, ..Self::default() }
    }
}

/// A value and its modification revision.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Versioned<T> {
    pub(crate) value: T,
    pub(crate) revision: Revision,
}

pub(crate) fn read<T: DeserializeOwned>(entry: &KvEntry) -> Option<Versioned<T>> {
    match serde_json::from_slice(&entry.value) {
        Ok(value) => Some(Versioned { value, revision: entry.modify_revision }),
        Err(error) => {
            tracing::error!(
                target: LOG_TARGET, %error, revision = %entry.modify_revision,
                "malformed naming record; ignoring it"
            );
            None
        }
    }
}

/// Returns the key of a service's settings.
pub(crate) fn service_key(service: &ServiceKey) -> KvKey {
    KvKey::new(Table::Service, service.as_str())
}

/// Returns the key of a persistent instance.
pub(crate) fn instance_key(service: &ServiceKey, ip: &str, port: u16) -> KvKey {
    KvKey::new(Table::Instance, &format!("{}{SEPARATOR}{ip}:{port}", service.as_str()))
}

/// Returns the IP address or host name in an [`instance_key`].
pub(crate) fn instance_ip(key: &KvKey) -> Option<&str> {
    let (_, address) = key.name.rsplit_once(SEPARATOR)?;
    address.rsplit_once(':').map(|(ip, _)| ip)
}

/// Returns the key of an instance's override.
pub(crate) fn override_key(service: &ServiceKey, ip: &str, port: u16, cluster: &str) -> KvKey {
    let name = format!("{}{SEPARATOR}{ip}:{port}:{cluster}", service.as_str());
    KvKey::new(Table::Overlay, &name)
}

/// The suffix that turns the key of an override into that of a hold.
pub(crate) const HOLD_SUFFIX: &str = ":deleted";

/// Returns the key of the hold that keeps an address disabled after its instance was deleted.
pub(crate) fn hold_key(override_key: &KvKey) -> KvKey {
    KvKey::new(Table::Overlay, &format!("{}{HOLD_SUFFIX}", override_key.name))
}

/// Returns a service's stored settings.
pub(crate) fn settings(state: &State, service: &ServiceKey) -> Option<Versioned<ServiceSettings>> {
    state.kv_entry(&service_key(service)).and_then(|entry| read(entry))
}

/// Returns an instance's override.
pub(crate) fn instance_override(state: &State, key: &KvKey) -> Option<Versioned<InstanceOverride>> {
    state.kv_entry(key).and_then(|entry| read(entry))
}

/// Returns the metadata that determines when an instance expires: the service's [`CLIENT_BEAT`]
/// setting, overlaid with the instance's metadata and then with its override. Returns `None` if
/// there is neither such a setting nor an override.
pub(crate) fn effective_metadata(
    store: &Store,
    service: &ServiceKey,
    instance: &Instance,
) -> Option<Metadata> {
    let (overridden, service_metadata) = store.with_state(|state| {
        // Return early if there can be no override or service settings. This runs for every
        // heartbeat.
        if !state.has_non_auth_kv_entries() {
            return (None, None);
        }
        let kv_key = override_key(service, &instance.ip, instance.port, instance.cluster());
        (instance_override(state, &kv_key), settings(state, service))
    });
    let overridden = overridden.map(|read| read.value.metadata);
    let service_metadata = service_metadata.map(|read| read.value.metadata);
    let beats =
        service_metadata.as_ref().and_then(|service_metadata| service_metadata.get(CLIENT_BEAT));
    if overridden.is_none() && beats.is_none() {
        return None;
    }
    let under: Metadata = beats.map(|beats| (CLIENT_BEAT, beats)).into_iter().collect();
    Some(under.with(&instance.metadata).with(&overridden.unwrap_or_default()))
}

/// Returns a persistent instance.
pub(crate) fn instance(state: &State, key: &KvKey) -> Option<Versioned<Instance>> {
    state.kv_entry(key).and_then(|entry| read(entry))
}

/// Returns the persistent instances of a service.
pub(crate) fn instances(state: &State, service: &ServiceKey) -> Vec<Versioned<Instance>> {
    let prefix = format!("{}{SEPARATOR}", service.as_str());
    state
        .kv_entries_with_prefix(Table::Instance, &prefix)
        .filter_map(|(_, entry)| read(entry))
        .collect()
}

/// Returns whether a service has persistent instances.
pub(crate) fn has_instances(state: &State, service: &ServiceKey) -> bool {
    let prefix = format!("{}{SEPARATOR}", service.as_str());
    state.kv_entries_with_prefix(Table::Instance, &prefix).next().is_some()
}

/// Returns whether a service has overrides or holds.
pub(crate) fn has_overrides(state: &State, service: &ServiceKey) -> bool {
    let prefix = || format!("{}{SEPARATOR}", service.as_str());
    state.has_non_auth_kv_entries()
        && state.kv_entries_with_prefix(Table::Overlay, &prefix()).next().is_some()
}

/// A snapshot of a service.
#[derive(Debug, Clone)]
pub(crate) struct Service {
    pub(crate) key: ServiceKey,
    /// The instance registry's change counter for this service. Data derived from this snapshot is
    /// valid while the counter is unchanged.
    pub(crate) changed: u64,
    /// The time that instance lists report as `lastRefTime`, in milliseconds.
    pub(crate) refreshed_ms: u64,
    pub(crate) settings: Option<ServiceSettings>,
    /// The instances with their overrides applied, ordered by address.
    pub(crate) instances: Vec<Instance>,
    /// Whether the service's instances are ephemeral. A service never mixes ephemeral and
    /// persistent instances.
    pub(crate) is_ephemeral: bool,
    /// Whether the service has settings, or has or recently had instances.
    pub(crate) exists: bool,
}

impl Service {
    /// Returns the protection threshold, or `None` if it is negative or no settings are stored.
    pub(crate) fn threshold(&self) -> Option<f64> {
        let threshold = self.settings.as_ref()?.protect_threshold;
        (threshold >= 0.0).then(|| f64::from(threshold))
    }

    /// Returns the clusters whose unhealthy instances some clients receive as healthy. The threshold
    /// applies to the instances that a client requests, which can be those of one cluster.
    pub(crate) fn protected_clusters(&self) -> BTreeSet<&str> {
        let is_protected = |instances: &[Instance]| {
            InstanceFilter::default().apply(instances, self.threshold()).is_protected
        };
        let mut clusters = self.clusters();
        clusters.retain(|_, instances| instances.iter().any(|it| !it.healthy));
        if !is_protected(&self.instances) {
            clusters.retain(|_, all| is_protected(&Vec::from_iter(all.iter().copied().cloned())));
        }
        clusters.into_keys().collect()
    }

    /// Returns whether health checks, heartbeats or a connection determine an instance's health.
    pub(crate) fn is_checked(&self, instance: &Instance) -> bool {
        self.is_ephemeral || self.cluster(instance.cluster()).checker != Checker::None
    }

    /// Returns a cluster's settings, or the defaults.
    pub(crate) fn cluster(&self, name: &str) -> Cluster {
        let settings = self.settings.as_ref().and_then(|settings| settings.clusters.get(name));
        settings.cloned().unwrap_or_default()
    }

    /// Groups the instances by cluster.
    pub(crate) fn clusters(&self) -> BTreeMap<&str, Vec<&Instance>> {
        let mut clusters: BTreeMap<&str, Vec<&Instance>> = BTreeMap::new();
        for instance in &self.instances {
            clusters.entry(instance.cluster()).or_default().push(instance);
        }
        clusters
    }
}

/// Returns a snapshot of a service.
pub(crate) fn snapshot(node: &Node, key: &ServiceKey) -> Service {
    // Read the registry's change counter before the store, so that a concurrent write makes this
    // snapshot count as outdated.
    let view = node.naming().view(key);
    snapshot_in(&node.store().snapshot(), key, view)
}

/// Like [`snapshot`], with the replicated records of `state`.
pub(crate) fn snapshot_in(
    state: &State,
    key: &ServiceKey,
    view: quorate_core::naming::registry::ServiceView,
) -> Service {
    let stored = settings(state, key).map(|stored| stored.value);
    let persistent = instances(state, key);
    // Instances determine whether a service is ephemeral. The stored setting applies only while the
    // service has none.
    let is_declared_ephemeral = || stored.as_ref().is_none_or(|stored| stored.is_ephemeral);
    let is_ephemeral =
        persistent.is_empty() && (!view.instances.is_empty() || is_declared_ephemeral());
    let exists = stored.is_some() || !persistent.is_empty() || view.is_known;
    let mut all: Vec<Instance> = persistent.into_iter().map(|read| read.value).collect();
    all.extend(view.instances);
    if has_overrides(state, key) {
        for it in &mut all {
            let kv_key = override_key(key, &it.ip, it.port, it.cluster());
            if let Some(Versioned { value, .. }) = instance_override(state, &kv_key) {
                value.apply_to(it);
            }
            it.enabled &= state.kv_entry(&hold_key(&kv_key)).is_none();
        }
    }
    let changed = view.changed;
    let refreshed_ms = view.refreshed_ms;
    let key = key.clone();
    Service { key, changed, refreshed_ms, settings: stored, instances: all, is_ephemeral, exists }
}

#[cfg(test)]
mod tests {
    use quorate_core::command::{Command, Proposal, ProposalId};
    use quorate_core::naming::InstanceId;
    use quorate_core::naming::registry::ServiceView;
    use quorate_core::time::Timestamp;

    use super::*;
    use crate::domain::operation::kv::put;

    #[test]
    fn empty_service_takes_the_kind_of_its_first_instance() {
        let service = ServiceKey::new("public", "G", "s").unwrap();
        let mut state = State::default();
        let command = Command::KvTransaction(vec![put(
            service_key(&service),
            &ServiceSettings::default(),
            None,
        )]);
        let made = Proposal { id: ProposalId::default(), time: Timestamp::at(1000), command };
        state.apply(Revision(1), &made);
        let view = |instances| ServiceView { instances, ..ServiceView::default() };
        assert!(
            !snapshot_in(&state, &service, view(Vec::new())).is_ephemeral,
            "the configured kind applies"
        );
        let instance = Instance {
            ip: "10.0.0.1".into(),
            port: 80,
            cluster: None,
            weight: 1.0,
            enabled: true,
            healthy: true,
            metadata: Metadata::default(),
            id: InstanceId::Simple,
        };
        assert!(
            snapshot_in(&state, &service, view(vec![instance])).is_ephemeral,
            "the instance's kind applies"
        );
    }

    #[test]
    fn selector_validates_type_and_expression() {
        let label = "CONSUMER.label.a = PROVIDER.label.a & CONSUMER.label.b=PROVIDER.label.b";
        for (kind, expression, expected) in [
            ("none", "x", Ok(Selector::None)),
            ("label", label, Ok(Selector::Label(label.to_owned()))),
            ("label", "CONSUMER.label.a = PROVIDER.label.b", Err("parse expression failed!")),
            ("label", "", Err("parse expression failed!")),
            ("xx", "", Err("not match any type of selector!")),
        ] {
            let actual = Selector::parse(kind, expression).map_err(|error| error.to_string());
            assert_eq!(actual, expected.map_err(str::to_owned), "{kind} {expression}");
        }
    }
}
