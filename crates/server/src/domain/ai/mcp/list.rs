//! Lists the MCP servers of a namespace, and the version indexes that are ignored.

use std::sync::Arc;

use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::store::State;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::layout::VersionKeys;
use super::model::normalize;
use super::query::StoredServer;
use crate::auth::{Action, Caller};
use crate::domain::ai::documents;
use crate::domain::ai::error::AiError;
use crate::domain::ai::listing::{AiPageRequest, NameFilter};
use crate::domain::ai::name_index::NamespaceNames;
use crate::domain::ai::registry::AiRegistry;
use crate::domain::operation::paging::Page;

/// Maximum number of ignored documents in one response.
const MAX_IGNORED: usize = 100;

/// A config in the group of version indexes that does not appear as a server.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct IgnoredDocument {
    pub data_id: String,
    pub reason: String,
}

/// One page of servers.
#[derive(Debug)]
pub(crate) struct McpList {
    /// The version indexes, each with the `version` and `versionDetail` of the latest version.
    pub(crate) page: Page<Value>,
    /// The ignored documents that the caller may read as configs. Empty for an exact search.
    pub(crate) ignored: Vec<IgnoredDocument>,
}

/// The keys that a list query copies out of the name index.
#[derive(Default)]
struct ListedKeys {
    servers: Vec<(Arc<str>, GroupKey)>,
    ignored: Vec<GroupKey>,
}

impl ListedKeys {
    fn copy(names: &NamespaceNames, filter: &NameFilter) -> Self {
        let mut listed = Self::default();
        if let NameFilter::Exact(name) = filter {
            let key = names.find(name).into_iter().next();
            listed.servers.extend(key.map(|key| (name.as_str().into(), key)));
            return listed;
        }
        for (name, keys) in names.iter() {
            let mut keys = keys.iter().cloned();
            listed.servers.extend(keys.next().map(|key| (Arc::clone(name), key)));
            listed.ignored.extend(keys);
        }
        listed.ignored.extend(names.malformed().cloned());
        listed
    }
}

/// Returns one page of the servers that the caller may read, sorted by name. Unless the filter is
/// exact, its cost grows with the number of servers in the namespace.
pub(crate) fn list(
    ai: &AiRegistry,
    caller: &Caller,
    namespace: &NamespaceId,
    filter: &NameFilter,
    AiPageRequest { number, size }: AiPageRequest,
) -> Result<McpList, AiError> {
    let (ListedKeys { mut servers, ignored }, state) =
        ai.mcp_names.read(ai.node.store(), namespace, |names| ListedKeys::copy(names, filter));
    servers
        .retain(|(name, _)| filter.matches(name) && caller.can_list_ai(namespace.as_str(), name));
    let Page { total, items, .. } = Page::select(servers, number, size);
    documents::check_page(&state, items.iter().map(|(_, key)| key.clone()))?;
    // The name index has parsed these documents from the same state, so none is malformed.
    let stored = items.iter().filter_map(|(_, key)| StoredServer::read(&state, key).ok()?);
    let items = stored.map(|server| summary(&state, namespace, server)).collect();
    let readable = ignored.iter().filter(|key| caller.can(*key, Action::Read));
    let ignored = readable.take(MAX_IGNORED).map(|key| explain(&state, key)).collect();
    Ok(McpList { page: Page { total, number, size, items }, ignored })
}

/// The field of a version's server document that a list shows.
#[derive(Deserialize)]
struct EnabledField {
    enabled: Option<bool>,
}

/// Returns whether a server's latest version is disabled. Nacos 3.1 does not copy that to the index.
fn is_latest_disabled(state: &State, namespace: &NamespaceId, server: &StoredServer) -> bool {
    let keys = VersionKeys::new(namespace, &server.id, server.index.latest().unwrap_or_default());
    let stored = keys.and_then(|keys| documents::read(state, &keys.server));
    matches!(stored, Ok(Some(EnabledField { enabled: Some(false) })))
}

fn summary(state: &State, namespace: &NamespaceId, server: StoredServer) -> Value {
    let is_disabled = is_latest_disabled(state, namespace, &server);
    let StoredServer { id, mut index, key: _ } = server;
    if is_disabled {
        index.other.insert("enabled".to_owned(), false.into());
    }
    let latest = index.versions.iter().find(|detail| detail.is_latest);
    let computed = [
        ("id".to_owned(), id.into()),
        ("namespaceId".to_owned(), namespace.as_str().into()),
        ("version".to_owned(), index.latest().into()),
        ("versionDetail".to_owned(), serde_json::to_value(latest).unwrap_or_default()),
    ];
    normalize(&mut index.other);
    index.other.extend(computed);
    serde_json::to_value(index).unwrap_or_default()
}

fn explain(state: &State, key: &GroupKey) -> IgnoredDocument {
    let reason = match StoredServer::read(state, key) {
        Ok(server) => {
            let name = server.map(|server| server.index.name).unwrap_or_default();
            format!("a server with a lower ID has the same name, \"{name}\"")
        }
        Err(AiError::Malformed { reason, .. }) => reason,
        Err(error) => error.to_string(),
    };
    IgnoredDocument { data_id: key.data_id().to_owned(), reason }
}
