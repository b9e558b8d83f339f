//! Finds an MCP server by name or ID, and reads one version of it from one state.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::naming::ServiceKey;
use quorate_core::store::State;
use serde_json::Value;
use tokio::time::Instant;

use super::layout::{self, INDEX_SUFFIX, VersionKeys};
use super::model::{
    DETAIL_FIELDS, McpDetail, McpIndex, McpVersionDetail, RESOURCES_REF, StoredSpecification,
    TOOLS_REF, normalize,
};
use super::remote::{McpEndpoints, RemoteConfig, hide_addresses, localize};
use crate::auth::{ActionMarker, AiName, Allowed, Caller, Read, Write};
use crate::domain::ai::documents::{self, JsonMap, malformed, shortened};
use crate::domain::ai::error::{AiError, MissingPart};
use crate::domain::ai::name_index::NamespaceNames;
use crate::domain::ai::registry::AiRegistry;
use crate::domain::operation::error::OperationError;

/// A stored server.
pub(super) struct StoredServer {
    /// The ID in the index's data ID, from which the keys of all other documents derive.
    pub(super) id: String,
    pub(super) key: GroupKey,
    pub(super) index: McpIndex,
}

impl StoredServer {
    pub(super) fn read(state: &State, key: &GroupKey) -> Result<Option<Self>, AiError> {
        let Some(entry) = state.config(key) else { return Ok(None) };
        let id = key.data_id().strip_suffix(INDEX_SUFFIX).ok_or_else(|| {
            malformed(key, &format!("the data ID does not end with {INDEX_SUFFIX}"))
        })?;
        Ok(Some(Self { id: id.to_owned(), key: key.clone(), index: McpIndex::parse(key, entry)? }))
    }

    /// Reads the server with an ID. An ID that is illegal in a data ID names no server.
    pub(super) fn read_by_id(
        state: &State,
        namespace: &NamespaceId,
        id: &str,
    ) -> Result<Option<Self>, AiError> {
        layout::index_key(namespace, id).map_or(Ok(None), |key| Self::read(state, &key))
    }

    /// Returns a listed version, by default the latest.
    pub(super) fn version(
        &self,
        name: &AiName,
        version: Option<&str>,
    ) -> Result<&McpVersionDetail, AiError> {
        let version = version.or(self.index.latest()).unwrap_or_default();
        self.index.version(version).ok_or_else(|| {
            let version = shortened(version);
            let server = describe(name);
            let text = format!("version \"{version}\" of {server} not found");
            AiError::NotFound(MissingPart::McpVersion, text)
        })
    }
}

/// A state, and the version indexes in it that have one name.
pub(super) struct NameLookup<'a> {
    pub(super) state: State,
    name: &'a AiName,
    keys: Vec<GroupKey>,
}

impl<'a> NameLookup<'a> {
    pub(super) fn new(ai: &AiRegistry, name: &'a AiName) -> Self {
        let (keys, state) =
            ai.mcp_names.read(ai.node.store(), name.namespace(), |names| names.find(name.name()));
        Self { state, name, keys }
    }

    /// Returns the server with this name. `id` selects among servers with the same name.
    pub(super) fn find(&self, id: Option<&str>) -> Result<Option<StoredServer>, AiError> {
        let is_selected = |key: &&GroupKey| {
            id.is_none_or(|id| key.data_id().strip_suffix(INDEX_SUFFIX) == Some(id))
        };
        let key = self.keys.iter().find(is_selected);
        key.map_or(Ok(None), |key| StoredServer::read(&self.state, key))
    }

    /// Like [`Self::find`], but the server must exist.
    pub(super) fn get(&self, id: Option<&str>) -> Result<StoredServer, AiError> {
        self.find(id)?.ok_or_else(|| {
            let name = shortened(self.name.name());
            let namespace = self.name.namespace();
            let id = id.map(|id| format!(" with ID \"{}\"", shortened(id))).unwrap_or_default();
            let text = format!("MCP server \"{name}\"{id} not found in namespace \"{namespace}\"");
            AiError::NotFound(MissingPart::McpServer, text)
        })
    }

    /// Returns the services that the versions with this name refer to, except the versions for
    /// which `is_excluded` returns true, given their server's ID.
    pub(super) fn referenced_services(
        &self,
        is_excluded: impl Fn(&str, &str) -> bool,
    ) -> BTreeSet<ServiceKey> {
        let mut services = BTreeSet::new();
        let servers =
            self.keys.iter().filter_map(|key| StoredServer::read(&self.state, key).ok()?);
        for StoredServer { id, index, key: _ } in servers {
            for detail in index.versions.iter().filter(|it| !is_excluded(&id, &it.version)) {
                // A malformed version serves no endpoints, and must not block changes to others.
                if let Ok(stored) = self.read_version(&id, &detail.version) {
                    services.extend(stored.remote.services(self.name.namespace()));
                }
            }
        }
        services
    }

    /// Reads the documents of a listed version.
    pub(super) fn read_version(
        &self,
        id: &str,
        version: &str,
    ) -> Result<StoredMcpVersion, AiError> {
        let namespace = self.name.namespace();
        let keys = VersionKeys::new(namespace, id, version)?;
        let Some(mut server) = documents::read::<JsonMap>(&self.state, &keys.server)? else {
            let server = describe(self.name);
            let data_id = keys.server.data_id();
            let text = format!(
                "version \"{version}\" of {server} not found: config \"{data_id}\" is missing; \
                 publish the version again or delete it"
            );
            return Err(AiError::NotFound(MissingPart::McpVersion, text));
        };
        normalize(&mut server);
        localize(&mut server, namespace);
        let mut specification = |field: &str, group: &str| {
            let data_id = server.shift_remove(field)?;
            let key = documents::key(namespace, group, data_id.as_str()?).ok()?;
            Some(StoredSpecification { entry: self.state.config(&key)?.clone(), key })
        };
        let tools = specification(TOOLS_REF, keys.tools.group());
        let resources = specification(RESOURCES_REF, keys.resources.group());
        let remote =
            RemoteConfig::read(&server).map_err(|error| malformed(&keys.server, &error))?;
        let modified_ms = self.state.config(&keys.server).map_or(0, |entry| entry.modified().0);
        Ok(StoredMcpVersion { server, remote, tools, resources, modified_ms })
    }
}

/// The documents of one version.
pub(super) struct StoredMcpVersion {
    pub(super) server: JsonMap,
    pub(super) remote: RemoteConfig,
    pub(super) tools: Option<StoredSpecification>,
    resources: Option<StoredSpecification>,
    modified_ms: u64,
}

/// Names a server in an error message.
pub(super) fn describe(name: &AiName) -> String {
    format!("MCP server \"{}\" in namespace \"{}\"", shortened(name.name()), name.namespace())
}

/// Finds the name of the server with an ID, and authorizes an action on it.
///
/// # Errors
/// [`AiError::Denied`], which reveals neither the name nor whether the ID exists, or
/// [`AiError::NotFound`].
pub(crate) fn authorize_id<A: ActionMarker>(
    ai: &AiRegistry,
    caller: &Caller,
    namespace: &NamespaceId,
    id: &str,
) -> Result<Allowed<A, AiName>, AiError> {
    let found = StoredServer::read_by_id(&ai.node.store().snapshot(), namespace, id);
    // Only a caller with permission on all names learns that an ID is unknown.
    let name = if let Ok(Some(server)) = &found { server.index.name.as_str() } else { "*" };
    let name =
        caller.authorize(AiName::new(namespace.clone(), name)).map_err(|it| it.redacted())?;
    found?.map(|_| name).ok_or_else(|| {
        let id = shortened(id);
        let text = format!("MCP server with ID \"{id}\" not found in namespace \"{namespace}\"");
        AiError::NotFound(MissingPart::McpServer, text)
    })
}

/// Returns the names of all servers in a namespace, sorted and regardless of permissions. Its cost
/// grows with their number.
pub(crate) fn names(ai: &AiRegistry, namespace: &NamespaceId) -> Vec<AiName> {
    let copy = |names: &NamespaceNames| -> Vec<_> {
        names.iter().map(|(name, _)| Arc::clone(name)).collect()
    };
    let (names, _) = ai.mcp_names.read(ai.node.store(), namespace, copy);
    names.iter().map(|name| AiName::new(namespace.clone(), name)).collect()
}

/// Returns a server's version index.
///
/// # Errors
/// [`AiError::NotFound`].
pub(crate) fn index(ai: &AiRegistry, name: &Allowed<Read, AiName>) -> Result<McpIndex, AiError> {
    Ok(NameLookup::new(ai, name).get(None)?.index)
}

/// Returns a version of a server, by default the latest, with its live endpoints.
///
/// # Errors
/// [`AiError::NotFound`] or [`AiError::Malformed`].
pub(crate) fn get(
    ai: &AiRegistry,
    name: &Allowed<Read, AiName>,
    version: Option<&str>,
) -> Result<McpDetail, AiError> {
    get_by_id(ai, name, None, version)
}

/// Like [`get`], but `id` selects among servers with the same name.
///
/// # Errors
/// As [`get`].
pub(crate) fn get_by_id(
    ai: &AiRegistry,
    name: &Allowed<Read, AiName>,
    id: Option<&str>,
    version: Option<&str>,
) -> Result<McpDetail, AiError> {
    let lookup = NameLookup::new(ai, name);
    let stored = lookup.get(id)?;
    let mut detail = stored.version(name, version)?.clone();
    let StoredMcpVersion { mut server, remote, tools, resources, modified_ms } =
        lookup.read_version(&stored.id, &detail.version)?;
    // Nacos dates a version that is not the latest only in its own document, if at all.
    let own_date = || Some(server.get("versionDetail")?.get("release_date")?.as_str()?.to_owned());
    detail.release_date = detail.release_date.take().or_else(own_date);
    hide_addresses(&mut server);
    server.retain(|field, _| !DETAIL_FIELDS.contains(&field.as_str()));
    server.extend([
        ("id".to_owned(), stored.id.as_str().into()),
        ("namespaceId".to_owned(), name.namespace().as_str().into()),
        ("name".to_owned(), name.name().into()),
        ("version".to_owned(), detail.version.as_str().into()),
        ("versionDetail".to_owned(), serde_json::to_value(&detail).unwrap_or_default()),
    ]);
    let McpEndpoints { backend, frontend } =
        remote.endpoints(&ai.node, &lookup.state, name.namespace());
    Ok(McpDetail {
        version: detail.version,
        is_latest: detail.is_latest,
        server,
        versions: stored.index.versions,
        backend_endpoints: backend,
        frontend_endpoints: frontend,
        fixed_addresses: remote.fixed(&lookup.state, name.namespace()),
        tools,
        resources,
        modified_ms,
    })
}

/// Returns the service in which a client registers an endpoint of a version, by default the latest.
///
/// # Errors
/// [`AiError::NotFound`].
pub(crate) async fn endpoint_service(
    ai: &AiRegistry,
    name: &Allowed<Write, AiName>,
    version: Option<&str>,
    deadline: Instant,
) -> Result<ServiceKey, AiError> {
    let mut found = find_endpoint_service(ai, name, version);
    if matches!(found, Err(AiError::NotFound(..))) {
        // The version may have just been released through another node.
        ai.node.read_barrier(deadline).await.map_err(OperationError::Read)?;
        found = find_endpoint_service(ai, name, version);
    }
    found
}

fn find_endpoint_service(
    ai: &AiRegistry,
    name: &AiName,
    version: Option<&str>,
) -> Result<ServiceKey, AiError> {
    let lookup = NameLookup::new(ai, name);
    let stored = lookup.get(None)?;
    let version = &stored.version(name, version)?.version;
    let StoredMcpVersion { server, remote, .. } = lookup.read_version(&stored.id, version)?;
    // The backend of an `http` server does not speak MCP. The gateway that converts it registers.
    let service = if server.get("protocol").and_then(Value::as_str) == Some("http") {
        remote.frontend_services(name.namespace()).into_iter().next()
    } else {
        remote.backend_service(name.namespace())
    };
    service.ok_or_else(|| {
        let server = describe(name);
        let text = format!("version \"{version}\" of {server} refers to no service for endpoints");
        AiError::NotFound(MissingPart::McpEndpointService, text)
    })
}
