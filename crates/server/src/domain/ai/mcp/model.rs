//! The version index of an MCP server, and the detail that a query returns.

use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use super::direct::FixedAddress;
use crate::codec::bounded_json;
use crate::domain::ai::documents::{
    JsonMap, SPECIFICATION_MEMORY, STORED_MEMORY, malformed, parsed_bytes,
};
use crate::domain::ai::error::AiError;
pub(super) use crate::domain::operation::registry_document::MAX_NAME_CHARS;

/// The version that stands for a server's latest version in the catalog.
pub(crate) const LATEST: &str = "latest";
/// The server fields that name the documents with its tools and resources.
pub(super) const TOOLS_REF: &str = "toolsDescriptionRef";
pub(super) const RESOURCES_REF: &str = "resourceDescriptionRef";
/// The fields that a query adds to a server. They are dropped if a client sends them back.
pub(super) const DETAIL_FIELDS: [&str; 6] = [
    "backendEndpoints",
    "frontendEndpoints",
    "fixedAddresses",
    "toolSpec",
    "resourceSpec",
    "allVersions",
];
/// The fields that the index copies from the latest version.
const SUMMARY_FIELDS: [&str; 7] =
    ["description", "protocol", "frontProtocol", "repository", "capabilities", "enabled", "status"];

/// One version in a version index.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct McpVersionDetail {
    pub(crate) version: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) release_date: Option<String>,
    #[serde(default, deserialize_with = "null_as_false")]
    pub(crate) is_latest: bool,
    #[serde(flatten)]
    pub(crate) other: JsonMap,
}

fn null_as_false<'de, D: Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

/// The document that lists a server's versions.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct McpIndex {
    pub(crate) name: String,
    #[serde(flatten)]
    pub(crate) other: JsonMap,
    #[serde(rename = "latestPublishedVersion", default)]
    latest: Option<String>,
    /// The versions in the order in which they were added.
    #[serde(rename = "versionDetails")]
    pub(crate) versions: Vec<McpVersionDetail>,
}

impl McpIndex {
    /// Creates an index without versions.
    pub(super) fn new(id: &str, name: &str) -> Self {
        let other = JsonMap::from_iter([("id".to_owned(), id.into())]);
        Self { name: name.to_owned(), other, ..Self::default() }
    }

    /// Parses a stored index. If it does not name a listed version as the latest, the version that
    /// was added last is the latest, as in Nacos's queries.
    ///
    /// # Errors
    /// [`AiError::Malformed`].
    pub(crate) fn parse(key: &GroupKey, entry: &ConfigEntry) -> Result<Self, AiError> {
        let mut index: Self = bounded_json::parse(&entry.content(), STORED_MEMORY)
            .map_err(|error| malformed(key, &error))?;
        let name = &index.name;
        if name.trim().is_empty()
            || name.encode_utf16().nth(MAX_NAME_CHARS).is_some()
            || name.contains(char::is_control)
        {
            let reason = format!("`name` must be one line of 1 to {MAX_NAME_CHARS} characters");
            return Err(malformed(key, &reason));
        }
        let latest = index.latest().and_then(|latest| index.version(latest));
        let Some(latest) = latest.or(index.versions.last()).map(|it| it.version.clone()) else {
            return Err(malformed(key, &"`versionDetails` is empty"));
        };
        index.set_latest(&latest);
        Ok(index)
    }

    pub(crate) fn latest(&self) -> Option<&str> {
        self.latest.as_deref()
    }

    pub(crate) fn version(&self, version: &str) -> Option<&McpVersionDetail> {
        self.versions.iter().find(|detail| detail.version == version)
    }

    pub(super) fn set_latest(&mut self, version: &str) {
        self.latest = Some(version.to_owned());
        self.versions.iter_mut().for_each(|detail| detail.is_latest = detail.version == version);
    }

    /// Makes the index describe this server document, which is that of the latest version.
    pub(super) fn summarize(&mut self, server: &JsonMap) {
        for field in SUMMARY_FIELDS {
            match server.get(field) {
                Some(value) => self.other.insert(field.to_owned(), value.clone()),
                None => self.other.shift_remove(field),
            };
        }
    }
}

/// Returns whether clients start a server themselves, in which case it has no endpoints.
pub(crate) fn is_stdio(server: &JsonMap) -> bool {
    let protocol = server.get("protocol").and_then(Value::as_str);
    protocol.is_some_and(|protocol| protocol.eq_ignore_ascii_case("stdio"))
}

/// Removes the null fields of a server or an index, and adds those that have a default in Nacos.
pub(super) fn normalize(server: &mut JsonMap) {
    server.retain(|_, value| !value.is_null());
    server.entry("enabled").or_insert(Value::Bool(true));
    server.entry("status").or_insert_with(|| "active".into());
}

/// An address at which a server can be called.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct McpEndpoint {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) protocol: Option<String>,
    pub(crate) address: String,
    pub(crate) port: u16,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) path: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) headers: Option<Value>,
    /// Whether a connection, heartbeats or a health check show that the endpoint is up. Nacos's
    /// format has no such field.
    #[serde(skip)]
    pub(crate) is_checked: bool,
}

/// A stored tool or resource specification, which may be large and is parsed only on demand.
#[derive(Debug, Clone)]
pub(crate) struct StoredSpecification {
    pub(super) key: GroupKey,
    pub(super) entry: ConfigEntry,
}

impl StoredSpecification {
    /// Parses the specification.
    ///
    /// # Errors
    /// [`AiError::Malformed`].
    pub(crate) fn parse(&self) -> Result<JsonMap, AiError> {
        bounded_json::parse(&self.entry.content(), SPECIFICATION_MEMORY)
            .map_err(|error| malformed(&self.key, &error))
    }

    /// Checks the syntax without building a tree. Every subscriber polls for the specification.
    fn raw(&self) -> Result<Box<RawValue>, AiError> {
        let raw: Box<RawValue> = serde_json::from_slice(&self.entry.content())
            .map_err(|error| malformed(&self.key, &error))?;
        let is_object = raw.get().starts_with('{');
        if is_object { Ok(raw) } else { Err(malformed(&self.key, &"expected a JSON object")) }
    }
}

/// One version of a server, with its live endpoints.
#[derive(Debug, Clone)]
pub(crate) struct McpDetail {
    pub(crate) version: String,
    pub(crate) is_latest: bool,
    /// The server's fields, including its ID, name and version.
    pub(crate) server: JsonMap,
    pub(crate) versions: Vec<McpVersionDetail>,
    pub(crate) backend_endpoints: Vec<McpEndpoint>,
    pub(crate) frontend_endpoints: Vec<McpEndpoint>,
    /// The `DIRECT` addresses, including those that are unhealthy or disabled.
    pub(super) fixed_addresses: Vec<FixedAddress>,
    pub(crate) tools: Option<StoredSpecification>,
    pub(crate) resources: Option<StoredSpecification>,
    /// The time of the last write of this version.
    pub(crate) modified_ms: u64,
}

/// Nacos's `McpServerDetailInfo`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct McpDetailBody<'a, S> {
    #[serde(flatten)]
    server: &'a JsonMap,
    #[serde(skip_serializing_if = "Option::is_none")]
    backend_endpoints: Option<&'a [McpEndpoint]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    frontend_endpoints: Option<&'a [McpEndpoint]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tool_spec: Option<S>,
    #[serde(skip_serializing_if = "Option::is_none")]
    resource_spec: Option<S>,
    all_versions: &'a [McpVersionDetail],
}

impl McpDetail {
    /// Returns the size of the tool and resource specifications.
    pub(crate) fn specification_bytes(&self) -> usize {
        self.tools.iter().chain(&self.resources).map(|it| it.entry.content_bytes()).sum()
    }

    /// Returns the memory that [`Self::to_value`] needs for the specifications.
    pub(crate) fn parsed_specification_bytes(&self) -> usize {
        self.tools.iter().chain(&self.resources).map(|it| parsed_bytes(&it.entry.content())).sum()
    }

    fn body<S>(
        &self,
        read: fn(&StoredSpecification) -> Result<S, AiError>,
    ) -> Result<McpDetailBody<'_, S>, AiError> {
        let is_remote = !is_stdio(&self.server);
        Ok(McpDetailBody {
            server: &self.server,
            backend_endpoints: is_remote.then_some(self.backend_endpoints.as_slice()),
            frontend_endpoints: is_remote.then_some(self.frontend_endpoints.as_slice()),
            tool_spec: self.tools.as_ref().map(read).transpose()?,
            resource_spec: self.resources.as_ref().map(read).transpose()?,
            all_versions: &self.versions,
        })
    }

    /// Serializes the detail in Nacos's format, without absent fields.
    ///
    /// # Errors
    /// [`AiError::Malformed`] for the tool or resource specification.
    pub(crate) fn to_json(&self) -> Result<Vec<u8>, AiError> {
        Ok(serde_json::to_vec(&self.body(StoredSpecification::raw)?).unwrap_or_default())
    }

    /// Like [`Self::to_json`], as a value.
    ///
    /// # Errors
    /// [`AiError::Malformed`] for the tool or resource specification.
    pub(crate) fn to_value(&self) -> Result<Value, AiError> {
        Ok(serde_json::to_value(self.body(StoredSpecification::parse)?).unwrap_or_default())
    }

    /// Adds `fixedAddresses`, and `isChecked` for each endpoint, to the result of [`Self::to_value`].
    pub(crate) fn add_health(&self, value: &mut Value) {
        if let Some(fields) = value.as_object_mut() {
            fields.insert("fixedAddresses".to_owned(), serde_json::json!(self.fixed_addresses));
        }
        for (field, endpoints) in [
            ("backendEndpoints", &self.backend_endpoints),
            ("frontendEndpoints", &self.frontend_endpoints),
        ] {
            let rows = value.get_mut(field).and_then(Value::as_array_mut).into_iter().flatten();
            for (row, endpoint) in rows.filter_map(Value::as_object_mut).zip(endpoints) {
                row.insert("isChecked".to_owned(), endpoint.is_checked.into());
            }
        }
    }
}
