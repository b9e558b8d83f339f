//! Writes one version of an MCP server: its index entry, server, tools, resources and `DIRECT`
//! endpoint, all in one command.

use bytes::Bytes;
use quorate_core::key::GroupKey;
use quorate_core::model::kv::KvOp;
use serde_json::{Value, json};

use super::direct::{self, ExistingInstances, FixedAddress};
use super::layout::{self, TAG, VersionKeys};
use super::model::{LATEST, McpIndex, McpVersionDetail, RESOURCES_REF, TOOLS_REF, is_stdio};
use super::query::{NameLookup, StoredMcpVersion, StoredServer, describe};
use super::remote::{REMOTE_CONFIG, RemoteConfig, ServiceRef};
use super::specification::{EndpointSpecification, EndpointTarget, McpSpecification};
use crate::auth::{Action, Caller};
use crate::codec::bounded_json::{self, REQUEST_MEMORY};
use crate::domain::ai::changes::{AiWrite, AiWritten, DocumentChanges};
use crate::domain::ai::documents::{
    JsonMap, MAX_VERSIONS, check_distinct, encode, shortened, timestamp,
};
use crate::domain::ai::error::AiError;
use crate::domain::ai::registry::AiRegistry;
use crate::domain::ai::tool_diff::summarize_changes;
use crate::platform::blocking::LARGE_BYTES;

/// The options of an update.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct McpUpdateOptions {
    /// Whether the version becomes the latest. If not, the latest version stays as it is.
    pub(crate) make_latest: bool,
    /// Whether an existing version is overwritten. If not, it is a conflict.
    pub(crate) overwrite: bool,
    /// Whether a `DIRECT` endpoint replaces the version's other ones, or is added to them.
    pub(crate) replace_direct: bool,
}

/// The operation that writes a version. A server's first version is always the latest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SaveMode {
    /// Creates a server, which must not exist.
    Create,
    /// Adds a version, and creates the server if necessary. Without an endpoint specification, the
    /// version refers to its own service.
    Release { make_latest: bool },
    /// Adds or overwrites a version of an existing server.
    Update(McpUpdateOptions),
}

/// Atomically writes a version, and returns the server's ID. `write` names the same server as the
/// specification.
///
/// # Errors
/// [`AiError::NameExists`], [`AiError::VersionExists`] or [`AiError::NotFound`], depending on the
/// mode; [`AiError::Denied`] for a reference to a service on which the caller has no permission;
/// and those of [`AiRegistry::write`].
pub(crate) async fn save(
    ai: &AiRegistry,
    caller: &Caller,
    write: AiWrite<'_>,
    specification: &McpSpecification,
    mode: SaveMode,
) -> Result<AiWritten<String>, AiError> {
    debug_assert!(**write.name == specification.name, "the written name is the authorized one");
    let _permit = ai.reserve(&specification.server)?;
    let attempt = || async {
        let lookup = NameLookup::new(ai, write.name);
        let plan = SavePlan { ai, caller, lookup: &lookup, specification, mode };
        let (changes, id) = plan.changes()?;
        Ok((changes.prepare(&lookup.state, write), id))
    };
    ai.write_conditional(write, attempt).await
}

/// One attempt to write a version.
struct SavePlan<'a> {
    ai: &'a AiRegistry,
    caller: &'a Caller,
    lookup: &'a NameLookup<'a>,
    specification: &'a McpSpecification,
    mode: SaveMode,
}

impl SavePlan<'_> {
    fn changes(&self) -> Result<(DocumentChanges, String), AiError> {
        let McpSpecification { name, version, tools, resources, .. } = self.specification;
        let StoredServer { id, key, mut index } = self.find_or_create()?;
        let is_new = index.version(version).is_none();
        // A version whose document is missing or malformed can be overwritten.
        let before = self.lookup.read_version(&id, version).ok().filter(|_| !is_new);
        let (make_latest, overwrite) = match self.mode {
            SaveMode::Create => (true, false),
            SaveMode::Release { make_latest } => (make_latest, false),
            SaveMode::Update(options) => (options.make_latest, options.overwrite),
        };
        if !is_new && !overwrite {
            return Err(self.version_exists(before.as_ref()));
        }
        if is_new {
            self.add_version(&mut index)?;
        }
        let mut changes = DocumentChanges::default();
        let mut server = self.specification.server.clone();
        let remote = self.set_service_ref(&mut server, before.as_ref())?;
        changes.naming = self.direct_endpoints(&id, &remote, is_new)?;

        let keys = VersionKeys::new(name.namespace(), &id, version)?;
        let mut capabilities = Vec::new();
        let mut attach = |key: GroupKey, content: &Option<Bytes>, field: &str, capability| {
            let Some(content) = content else { return changes.remove(key) };
            server.insert(field.to_owned(), key.data_id().into());
            capabilities.push(capability);
            changes.put(key, content.clone(), TAG);
        };
        attach(keys.tools, tools, TOOLS_REF, "TOOL");
        attach(keys.resources, resources, RESOURCES_REF, "RESOURCE");
        let date = index.version(version).and_then(|detail| detail.release_date.clone());
        let date = date.unwrap_or_else(|| timestamp(&self.ai.node));
        server.extend([
            ("id".to_owned(), id.as_str().into()),
            ("name".to_owned(), name.name().into()),
            ("version".to_owned(), version.as_str().into()),
            ("versionDetail".to_owned(), json!({ "version": version, "release_date": date })),
            ("capabilities".to_owned(), capabilities.into()),
        ]);
        changes.put(keys.server, encode(&server), TAG);

        if make_latest || index.latest().is_none_or(|latest| latest == version) {
            index.set_latest(version);
            index.summarize(&server);
        }
        changes.put(key, encode(&index), &layout::index_tags(name.name()));
        Ok((changes, id))
    }

    /// Returns the server to change. A new one has no versions.
    fn find_or_create(&self) -> Result<StoredServer, AiError> {
        let name = &self.specification.name;
        let id = self.specification.id.as_deref();
        let by_id = |id: &str| StoredServer::read_by_id(&self.lookup.state, name.namespace(), id);
        if let Some(id) = id
            && by_id(id)?.is_some_and(|other| other.index.name != name.name())
        {
            return Err(AiError::Invalid(format!(
                "ID \"{}\" belongs to an MCP server with another name, and a server cannot be \
                 renamed; omit `serverSpecification.id`",
                shortened(id)
            )));
        }
        match self.mode {
            SaveMode::Update(_) => return self.lookup.get(id),
            SaveMode::Release { .. } => {
                if let Some(server) = self.lookup.find(id)? {
                    return Ok(server);
                }
            }
            SaveMode::Create => {}
        }
        if let Some(existing) = self.lookup.find(None)? {
            let server = describe(name);
            let id = existing.id;
            return Err(AiError::NameExists(format!(
                "{server} already exists with ID {id}; update it or use another name"
            )));
        }
        self.specification.check_new()?;
        let mut id = id.map_or_else(|| layout::derived_id(name, 0), str::to_owned);
        let mut attempt = 0;
        while by_id(&id)?.is_some() {
            attempt += 1;
            id = layout::derived_id(name, attempt);
        }
        let key = layout::index_key(name.namespace(), &id)?;
        Ok(StoredServer { index: McpIndex::new(&id, name.name()), id, key })
    }

    fn add_version(&self, index: &mut McpIndex) -> Result<(), AiError> {
        let version = &self.specification.version;
        if version == LATEST {
            return Err(AiError::Invalid(format!(
                "version \"{LATEST}\" is reserved as the alias of the latest version; choose another"
            )));
        }
        check_distinct(version, index.versions.iter().map(|it| it.version.as_str()))?;
        if index.versions.len() >= MAX_VERSIONS {
            let server = describe(&self.specification.name);
            return Err(AiError::TooLarge(format!(
                "{server} has reached the limit of {MAX_VERSIONS} versions; delete an old one"
            )));
        }
        index.versions.push(McpVersionDetail {
            version: self.specification.version.clone(),
            release_date: Some(timestamp(&self.ai.node)),
            ..McpVersionDetail::default()
        });
        Ok(())
    }

    /// Returns the conflict for an existing version, with a summary of how the tools differ.
    fn version_exists(&self, stored: Option<&StoredMcpVersion>) -> AiError {
        let McpSpecification { name, version, tools, .. } = self.specification;
        let difference = || {
            let stored = stored?.tools.as_ref().map(|stored| stored.entry.content());
            // The comparison runs on a request thread, and reveals something about stored tools.
            let bytes: usize = stored.iter().chain(tools).map(Bytes::len).sum();
            let can_read = self.caller.can(name, Action::Read);
            if stored == *tools || bytes > LARGE_BYTES || !can_read {
                return None;
            }
            let parse = |json: Option<&[u8]>| {
                json.map_or(Some(Value::Null), |json| {
                    bounded_json::parse(json, REQUEST_MEMORY).ok()
                })
            };
            summarize_changes(&parse(stored.as_deref())?, &parse(tools.as_deref())?)
        };
        let difference = difference().map(|summary| format!(" with other tools: {summary}"));
        AiError::VersionExists(format!(
            "version \"{version}\" of {} already exists{}; release changes as a new version",
            describe(name),
            difference.unwrap_or_default()
        ))
    }

    /// Sets the server's `serviceRef`, and checks its references.
    fn set_service_ref(
        &self,
        server: &mut JsonMap,
        before: Option<&StoredMcpVersion>,
    ) -> Result<RemoteConfig, AiError> {
        let McpSpecification { name, version, endpoint, .. } = self.specification;
        if is_stdio(server) {
            return Ok(RemoteConfig::default());
        }
        let kept = before.and_then(|before| before.remote.service_ref.clone());
        let mut reference = match (endpoint, kept) {
            (Some(EndpointSpecification { target, transport_protocol }), _) => {
                let service = match target {
                    EndpointTarget::Service(service) => service.clone(),
                    EndpointTarget::Direct(_) | EndpointTarget::Registered => {
                        layout::own_service(name, version)?
                    }
                };
                ServiceRef::new(&service, transport_protocol.clone())
            }
            (None, Some(kept)) => kept,
            (None, None) if matches!(self.mode, SaveMode::Release { .. }) => {
                ServiceRef::new(&layout::own_service(name, version)?, None)
            }
            (None, None) => {
                let text = "Required parameter `endpointSpecification` not present: a server needs \
                            it unless its protocol is stdio";
                return Err(AiError::Missing(text.to_owned()));
            }
        };
        reference.addresses = self.fixed_addresses(before)?;
        if let Value::Object(config) = server.entry(REMOTE_CONFIG).or_insert_with(|| json!({})) {
            config.retain(|_, value| !value.is_null());
            config.insert("serviceRef".to_owned(), json!(reference));
        }
        let remote = RemoteConfig::read(server)?;
        remote.check(name.namespace())?;
        self.authorize_references(&remote)?;
        Ok(remote)
    }

    /// Returns the `DIRECT` endpoints that the version has after the write.
    fn fixed_addresses(
        &self,
        before: Option<&StoredMcpVersion>,
    ) -> Result<Vec<FixedAddress>, AiError> {
        let McpSpecification { name, version, endpoint, .. } = self.specification;
        let kept = before.map(|it| it.remote.fixed(&self.lookup.state, name.namespace()));
        let mut addresses = kept.unwrap_or_default();
        match endpoint.as_ref().map(|it| &it.target) {
            Some(EndpointTarget::Direct(instance)) => {
                if !matches!(self.mode, SaveMode::Update(options) if !options.replace_direct) {
                    addresses.clear();
                }
                addresses.push(instance.into());
                addresses.sort_unstable();
                addresses.dedup();
            }
            Some(EndpointTarget::Service(it)) if *it != layout::own_service(name, version)? => {
                addresses.clear();
            }
            Some(EndpointTarget::Registered) => addresses.clear(),
            Some(EndpointTarget::Service(_)) | None => {}
        }
        Ok(addresses)
    }

    /// Authorizes the references to services that no stored version refers to yet. Clients write
    /// back what they have read.
    fn authorize_references(&self, remote: &RemoteConfig) -> Result<(), AiError> {
        let name = &self.specification.name;
        let mut services = remote.services(name.namespace());
        // Finding the stored references reads every version, so do it only if it can matter.
        services.retain(|service| !name.owns(service) && !self.caller.can_list(service));
        if services.is_empty() {
            return Ok(());
        }
        let approved = self.lookup.referenced_services(|_, _| false);
        for service in services.iter().filter(|service| !approved.contains(*service)) {
            self.caller.authorize_service_reference(name, service)?;
        }
        Ok(())
    }

    /// Returns the writes that set the version's `DIRECT` endpoint, or delete obsolete ones.
    fn direct_endpoints(
        &self,
        id: &str,
        remote: &RemoteConfig,
        is_new: bool,
    ) -> Result<Vec<KvOp>, AiError> {
        let McpSpecification { name, version, endpoint, .. } = self.specification;
        let state = &self.lookup.state;
        let service = layout::own_service(name, version)?;
        if !remote.listed().is_empty() {
            if self.ai.node.naming().is_published(&service) {
                return Err(AiError::Invalid(format!(
                    "cannot set a DIRECT endpoint for version \"{version}\" of {}: clients have \
                     registered endpoints for it; stop them first",
                    describe(name)
                )));
            }
            let existing = if is_new { ExistingInstances::Reset } else { ExistingInstances::Keep };
            return Ok(direct::set(state, &service, remote.listed(), existing));
        }
        let is_this_version = |other_id: &str, other: &str| other_id == id && other == version;
        // For a new version, the service is left over from a deleted one.
        let is_unused = || {
            (is_new || !remote.services(name.namespace()).contains(&service))
                && !self.lookup.referenced_services(is_this_version).contains(&service)
        };
        let is_cleared = !is_new
            && endpoint.as_ref().is_some_and(|it| matches!(it.target, EndpointTarget::Registered));
        let is_obsolete = direct::is_managed(state, &service) && (is_cleared || is_unused());
        Ok(if is_obsolete { direct::remove(state, &service) } else { Vec::new() })
    }
}
