//! Finds the MCP servers and agents that a copy, rollback or restore of configs leaves incomplete.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_core::key::{Group, GroupKey, NamespaceId};
use quorate_core::model::kv::{SEPARATOR, Table};
use quorate_core::naming::ServiceKey;
use quorate_core::store::State;
use quorate_core::time::Revision;
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::auth::MCP_ENDPOINTS_GROUP;
use crate::codec::bounded_json;
use crate::codec::excerpt::excerpt;
use crate::domain::config::omissions::{Omission, OmissionReason};
use crate::domain::operation::registry_document::{
    MAX_NAME_CHARS, RegistryDocument, STORED_MEMORY,
};

/// Maximum number of missing documents that are reported for one index.
const MAX_MISSING: usize = 20;

/// The fields with which a server document refers to other data.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ServerOutline {
    name: Option<String>,
    protocol: Option<String>,
    tools_description_ref: Option<String>,
    resource_description_ref: Option<String>,
    remote_server_config: Option<RemoteOutline>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RemoteOutline {
    service_ref: Option<ServiceOutline>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ServiceOutline {
    group_name: Option<String>,
    service_name: Option<String>,
    namespace_id: Option<String>,
    #[serde(default)]
    addresses: Vec<IgnoredAny>,
}

/// Returns the name and the backend service in a remote server's document.
fn service_reference(
    group: &str,
    data_id: &str,
    content: &[u8],
) -> Option<(String, ServiceOutline)> {
    RegistryDocument::named(group, data_id).filter(|it| *it == RegistryDocument::McpServer)?;
    let server: ServerOutline = bounded_json::parse(content, STORED_MEMORY).ok()?;
    let is_stdio = server.protocol.is_some_and(|it| it.eq_ignore_ascii_case("stdio"));
    let service = server.remote_server_config?.service_ref.filter(|_| !is_stdio)?;
    Some((server.name.unwrap_or_default(), service))
}

/// Reports a server document that was copied from another namespace.
pub fn foreign_reference(key: &GroupKey, content: &[u8]) -> Option<Omission> {
    let (server, service) = service_reference(key.group(), key.data_id(), content)?;
    let other = service.namespace_id.filter(|id| !id.is_empty() && id != key.namespace())?;
    let text = format!(
        "MCP server {:?} uses the endpoints in namespace {}, but its serviceRef still names namespace \
         {}; if a gateway such as Higress reads this config directly, publish the version again",
        excerpt(&server),
        key.namespace(),
        excerpt(&other)
    );
    Some(Omission::new(OmissionReason::Endpoint, key.parts(), text))
}

/// The endpoints of an MCP server version whose document has no address. They are instances of a
/// service, which no operation on configs carries.
pub struct ServiceEndpoints {
    server: String,
    pub(crate) service: ServiceKey,
}

impl ServiceEndpoints {
    /// Returns `None` unless the config is such a server document.
    pub fn of([namespace, group, data_id]: [&str; 3], content: &[u8]) -> Option<Self> {
        let (server, service) =
            service_reference(group, data_id, content).filter(|(_, it)| it.addresses.is_empty())?;
        let service = ServiceKey::new(namespace, &service.group_name?, &service.service_name?);
        Some(Self { server, service: service.ok()? })
    }

    /// Returns whether the service belongs to the version, and so can hold a fixed address.
    pub(crate) fn is_own(&self) -> bool {
        self.service.group() == MCP_ENDPOINTS_GROUP
    }

    /// Returns whether the version has a fixed address that was added after a revision.
    pub fn has_address_after(&self, state: &State, revision: Revision) -> bool {
        let prefix = format!("{}{SEPARATOR}", self.service.as_str());
        let mut instances = state.kv_entries_with_prefix(Table::Instance, &prefix);
        self.is_own() && instances.any(|(_, entry)| entry.create_revision > revision)
    }

    /// Reports the endpoints. `effect` completes "the instances of service S, which".
    pub fn omission(&self, name: [&str; 3], effect: &str) -> Omission {
        let advice = if self.is_own() {
            "; unless the server registers itself, publish it again with `quorate mcp publish --url`"
        } else {
            ""
        };
        let text = format!(
            "the endpoints of MCP server {:?} are the instances of service {}/{}, which \
             {effect}{advice}",
            excerpt(&self.server),
            excerpt(self.service.group()),
            excerpt(self.service.name())
        );
        Omission::new(OmissionReason::Endpoint, name, text)
    }
}

/// A config as an operation leaves it.
pub enum ResultingConfig {
    Content(Bytes),
    Absent,
    /// The content is not available to the caller, so nothing is reported about the config.
    Hidden,
}

impl From<Option<Bytes>> for ResultingConfig {
    fn from(content: Option<Bytes>) -> Self {
        content.map_or(Self::Absent, Self::Content)
    }
}

/// Returns the keys at which the index of a document can be. IDs and versions both contain hyphens.
fn index_candidates(document: RegistryDocument, key: &GroupKey) -> Vec<GroupKey> {
    let index = document.index();
    let data_id = key.data_id();
    if document == index {
        return vec![key.clone()];
    }
    let ids = data_id.match_indices('-').filter_map(|(at, _)| data_id.get(..at));
    ids.filter_map(|id| sibling(key, index, &format!("{id}{}", index.suffix()))).collect()
}

fn sibling(key: &GroupKey, document: RegistryDocument, data_id: &str) -> Option<GroupKey> {
    GroupKey::parse(key.namespace(), document.group(), data_id).ok()
}

/// Checks the servers and agents to which the written configs belong. Blocking.
pub fn find<'a>(
    written: impl Iterator<Item = &'a GroupKey>,
    read: &dyn Fn(&GroupKey) -> ResultingConfig,
) -> Vec<Omission> {
    let mut indexes = BTreeMap::new();
    let mut unlisted = BTreeSet::<&GroupKey>::new();
    for key in written {
        let Some(document) = RegistryDocument::named(key.group(), key.data_id()) else { continue };
        let mut needs_index = document != document.index()
            && matches!(read(key), ResultingConfig::Content(it) if document.describes(key.data_id(), &it));
        for candidate in index_candidates(document, key) {
            match read(&candidate) {
                ResultingConfig::Content(_) => _ = indexes.insert(candidate, document.index()),
                ResultingConfig::Hidden => needs_index = false,
                ResultingConfig::Absent => {}
            }
        }
        unlisted.extend(needs_index.then_some(key));
    }
    let mut gaps = Vec::new();
    for (key, index) in indexes {
        let ResultingConfig::Content(content) = read(&key) else { continue };
        let listed = index.listed(key.data_id(), &content).into_iter();
        let listed: BTreeMap<_, _> =
            listed.filter_map(|(it, data_id)| Some((sibling(&key, it, &data_id)?, it))).collect();
        listed.keys().for_each(|key| _ = unlisted.remove(key));
        let needed = listed.iter().flat_map(|(key, document)| needed(*document, key, read));
        let missing = needed.filter(|key| matches!(read(key), ResultingConfig::Absent));
        gaps.extend(missing.take(MAX_MISSING).map(|key| {
            let text = "this AI registry document is missing, so its version is incomplete; copy or \
                        restore it too, or publish the version again";
            Omission::new(OmissionReason::MissingDocument, key.parts(), text)
        }));
    }
    gaps.extend(unlisted.into_iter().map(|key| {
        let text = "no version index lists this document, so the AI registry does not serve it; copy \
                    or restore the index too";
        Omission::new(OmissionReason::UnlistedDocument, key.parts(), text)
    }));
    gaps
}

/// Returns the name in the version index of an MCP server, or `None` for any other config.
pub fn server_name([_, group, data_id]: [&str; 3], content: &[u8]) -> Option<String> {
    RegistryDocument::named(group, data_id).filter(|it| *it == RegistryDocument::McpIndex)?;
    let index: ServerOutline = bounded_json::parse(content, STORED_MEMORY).ok()?;
    index.name.filter(|name| name.chars().nth(MAX_NAME_CHARS).is_none())
}

/// Reports an index whose server has the same name as that of the index with the data ID `other`.
pub fn name_clash(index: [&str; 3], name: &str, other: &str) -> Omission {
    let other = other.strip_suffix(RegistryDocument::McpIndex.suffix()).unwrap_or(other);
    let text = format!(
        "the MCP server with ID {other} has the same name, {name:?}, and clients get only the one \
         with the lower ID; delete a server with `quorate mcp delete`, and add its versions to the \
         other with `quorate mcp publish`"
    );
    Omission::new(OmissionReason::DuplicateName, index, text)
}

/// Reports the written indexes that share their server's name with another index. Blocking.
pub(in crate::domain) fn duplicates<'a>(
    state: &State,
    written: impl Iterator<Item = &'a GroupKey>,
    read: &dyn Fn(&GroupKey) -> ResultingConfig,
) -> Vec<Omission> {
    let group = RegistryDocument::McpIndex.group();
    let written: BTreeSet<GroupKey> = written.filter(|key| key.group() == group).cloned().collect();
    let namespaces: BTreeSet<&str> = written.iter().map(GroupKey::namespace).collect();
    let mut indexes = written.clone();
    for namespace in namespaces {
        if let (Ok(namespace), Ok(group)) = (NamespaceId::parse(namespace), Group::parse(group)) {
            indexes.extend(state.configs_in_group(&namespace, &group).map(|(key, _)| key.clone()));
        }
    }
    let mut by_name: BTreeMap<(&str, String), Vec<&GroupKey>> = BTreeMap::new();
    for key in &indexes {
        if let ResultingConfig::Content(content) = read(key)
            && let Some(name) = server_name(key.parts(), &content)
        {
            by_name.entry((key.namespace(), name)).or_default().push(key);
        }
    }
    let clashes = by_name.iter().filter_map(|((_, name), keys)| {
        let key = keys.iter().copied().find(|key| written.contains(*key))?;
        let other = keys.iter().copied().find(|other| *other != key)?;
        Some(name_clash(key.parts(), name, other.data_id()))
    });
    clashes.collect()
}

/// Returns the configs that must exist because an index lists a document's version.
fn needed(
    document: RegistryDocument,
    key: &GroupKey,
    read: &dyn Fn(&GroupKey) -> ResultingConfig,
) -> Vec<GroupKey> {
    use RegistryDocument as Document;
    match document {
        Document::AgentCard => vec![key.clone()],
        Document::McpServer => {
            let ResultingConfig::Content(content) = read(key) else { return vec![key.clone()] };
            let server: ServerOutline =
                bounded_json::parse(&content, STORED_MEMORY).unwrap_or_default();
            let references = [
                (Document::McpTools, server.tools_description_ref),
                (Document::McpResources, server.resource_description_ref),
            ];
            references.into_iter().filter_map(|(it, data_id)| sibling(key, it, &data_id?)).collect()
        }
        Document::McpTools | Document::McpResources | Document::McpIndex | Document::AgentIndex => {
            Vec::new()
        }
    }
}
