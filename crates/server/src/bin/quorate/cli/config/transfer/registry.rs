//! The checks of `apply` and `config import` for the documents of the AI registry.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate::domain::config::omissions::{Omission, OmissionReason};
use quorate::domain::config::registry_gaps::{self, ResultingConfig, ServiceEndpoints};
use quorate::domain::operation::config_kind::ConfigKind;
use quorate::domain::operation::registry_document::RegistryDocument;
use quorate_core::key::GroupKey;

use crate::client::change_request::ConfigChange;
use crate::client::resource_name::ResourceName;

/// Reports a stored document whose version the input removes from its index.
pub(super) fn dropped_version(name: &ResourceName) -> Omission {
    let text = "the version index in the input does not list this document's version, so the AI \
                registry stops serving it; to keep the version, export the index again";
    Omission::new(OmissionReason::UnlistedDocument, name.parts(), text)
}

/// Predicts what the server would report for changes that are not written now. `existing` has the
/// names of the server's configurations.
pub(super) fn predict(
    changes: &[ConfigChange],
    existing: &BTreeSet<ResourceName>,
) -> Vec<Omission> {
    let mut written: BTreeMap<GroupKey, Option<Bytes>> = BTreeMap::new();
    for change in changes {
        let name = change.name();
        if ConfigKind::by_name(name.parts()).is_registry()
            && let Ok(key) = GroupKey::parse(&name.namespace, &name.group, &name.name)
        {
            written.insert(
                key,
                change.as_publish().map(|it| Bytes::copy_from_slice(it.content.as_bytes())),
            );
        }
    }
    let read = |key: &GroupKey| {
        let name = ResourceName::new(key.namespace(), key.group(), key.data_id());
        match written.get(key) {
            Some(content) => ResultingConfig::from(content.clone()),
            None if existing.contains(&name) => ResultingConfig::Hidden,
            None => ResultingConfig::Absent,
        }
    };
    let mut all = registry_gaps::find(written.keys(), &read);
    for (key, content) in &written {
        let Some(content) = content else { continue };
        let endpoints = ServiceEndpoints::of(key.parts(), content);
        all.extend(endpoints.map(|it| it.omission(key.parts(), "this change does not carry")));
        all.extend(registry_gaps::foreign_reference(key, content));
    }
    all
}

/// Returns the documents that a version index of the AI registry lists. Other configurations list none.
pub(super) fn listed_documents(name: &ResourceName, content: &str) -> BTreeSet<ResourceName> {
    let index = RegistryDocument::named(&name.group, &name.name);
    let listed = index.into_iter().flat_map(|index| index.listed(&name.name, content.as_bytes()));
    listed.map(|(it, data_id)| ResourceName::new(&name.namespace, it.group(), &data_id)).collect()
}
