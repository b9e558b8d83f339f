//! Counts the configs, services and instances that a caller may read, with a full scan.

use std::collections::BTreeMap;

use quorate_core::capacity::Tenant;
use quorate_core::key::NamespaceId;
use quorate_core::store::State;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};

use crate::auth::{Action, Caller, ResourceKind, ResourcePath};
use crate::domain::discovery::search;
use crate::domain::discovery::serving::ServingScan;
use crate::domain::discovery::state::Naming;
use crate::domain::namespace;
use crate::domain::operation::config_kind::ConfigKind;
use crate::domain::operation::key_ranges::{ANY, KeyRanges};
use crate::domain::operation::registry_document::RegistryDocument;
use crate::domain::operation::scan_cancellation::Cancellation;
use crate::domain::service_records;

/// The counts for one namespace.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NamespaceCounts {
    pub id: String,
    pub(crate) name: String,
    pub(crate) configs: usize,
    /// How many of the configurations store MCP servers and agents.
    #[serde(rename = "registryDocuments")]
    pub(crate) registry_documents: usize,
    pub(crate) services: usize,
    /// The size that counts against the data quota. Null unless the caller may read all
    /// configurations of the namespace.
    pub bytes: Option<u64>,
}

/// The counts across all namespaces.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Counts {
    pub(crate) namespaces: Vec<NamespaceCounts>,
    pub(crate) configs: usize,
    pub(crate) services: usize,
    pub(crate) instances: usize,
    pub(crate) healthy_instances: usize,
}

fn count_registry_documents(
    state: &State,
    caller: &Caller,
    id: &str,
    cancellation: &Cancellation,
) -> usize {
    let Ok(namespace) = NamespaceId::parse(id) else { return 0 };
    let ranges =
        RegistryDocument::ALL.map(|it| KeyRanges::new(caller, Some(&namespace), [it.group(), ANY]));
    let configs = ranges.into_iter().flat_map(|it| it.configs(state));
    let listed =
        cancellation.until_canceled(configs).filter(|(key, _)| caller.can_list_masked(key));
    listed.filter(|(key, entry)| ConfigKind::of(key, &entry.content()).is_registry()).count()
}

/// Counts everything that the caller may read, in one namespace or in all.
pub(crate) fn count(
    node: &Node,
    naming: &Naming,
    caller: &Caller,
    within: Option<&NamespaceId>,
    cancellation: &Cancellation,
) -> Counts {
    let within = within.map(NamespaceId::as_str);
    let configs = namespace::config_counts(node, caller, within, cancellation);
    let mut counts = Counts { configs: configs.values().sum(), ..Counts::default() };
    let mut services_in: BTreeMap<String, usize> = BTreeMap::new();
    let scan = ServingScan::new(node);
    for key in cancellation.until_canceled(search::listed(naming, caller, within, cancellation)) {
        counts.services += 1;
        if let Some(count) = scan.all_serving(&key) {
            counts.instances += count;
            counts.healthy_instances += count;
        } else {
            let instances = service_records::snapshot(node, &key).instances;
            counts.instances += instances.len();
            counts.healthy_instances += instances.iter().filter(|it| it.healthy).count();
        }
        *services_in.entry(key.namespace().to_owned()).or_default() += 1;
    }
    let mut names: BTreeMap<String, String> =
        namespace::names(node, caller, within).into_iter().collect();
    for id in services_in.keys() {
        names.entry(id.clone()).or_insert_with(|| id.clone());
    }
    let count_in = |count_in: &BTreeMap<String, usize>, id: &str| {
        count_in.get(id).copied().unwrap_or_default()
    };
    let state = node.store().snapshot();
    let usage = state.data_usage();
    let row = |(id, name): (String, String)| {
        let configs = count_in(&configs, &id);
        let registry_documents = count_registry_documents(&state, caller, &id, cancellation);
        let services = count_in(&services_in, &id);
        let all =
            ResourcePath { namespace: &id, group: "*", kind: ResourceKind::Config, name: "*" };
        let bytes = caller.can(&all, Action::Read).then(|| usage.of(&Tenant::namespace(&id)));
        NamespaceCounts { id, name, configs, registry_documents, services, bytes }
    };
    counts.namespaces = names.into_iter().map(row).collect();
    counts
}
