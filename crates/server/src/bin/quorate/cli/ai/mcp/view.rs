//! Formats MCP servers, versions and tools as tables.
//!
//! Any client may have written these documents, so a field of an unexpected type is shown as empty.

use std::collections::BTreeMap;

use quorate::domain::operation::registry_document::encode_version;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Map, Value};

use crate::client::lenient_serde::{from_object, or_default};
use crate::client::response::Received;
use crate::terminal::output::{or_dash, plain_text, row, table, yes_or_no};

/// Maximum number of characters of a description in a list.
const MAX_SUMMARY_CHARS: usize = 80;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct McpListRow {
    #[serde(deserialize_with = "or_default")]
    name: String,
    #[serde(deserialize_with = "or_default")]
    version: String,
    #[serde(deserialize_with = "or_default")]
    protocol: String,
    #[serde(deserialize_with = "or_default")]
    description: String,
    #[serde(deserialize_with = "or_default")]
    enabled: Option<bool>,
    #[serde(deserialize_with = "or_default")]
    version_details: Vec<IgnoredAny>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct McpDetailView {
    #[serde(flatten)]
    summary: McpListRow,
    #[serde(deserialize_with = "or_default")]
    id: String,
    #[serde(deserialize_with = "or_default")]
    version_detail: McpVersionRow,
    #[serde(deserialize_with = "or_default")]
    pub(super) all_versions: Vec<Received<McpVersionRow>>,
    #[serde(deserialize_with = "or_default")]
    remote_server_config: RemoteConfigView,
    local_server_config: Option<Value>,
    #[serde(deserialize_with = "or_default")]
    backend_endpoints: Vec<McpEndpointView>,
    #[serde(deserialize_with = "or_default")]
    frontend_endpoints: Vec<McpEndpointView>,
    pub(super) tool_spec: Option<Received<ToolListView>>,
}

impl McpDetailView {
    /// Returns the data ID of one of this version's documents.
    pub(super) fn data_id(&self, suffix: &str) -> String {
        format!("{}-{}{suffix}", self.id, encode_version(&self.summary.version))
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct McpVersionRow {
    #[serde(deserialize_with = "or_default")]
    pub(super) version: String,
    #[serde(deserialize_with = "or_default")]
    release_date: String,
    #[serde(deserialize_with = "or_default")]
    pub(super) is_latest: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct RemoteConfigView {
    service_ref: Option<ServiceRefView>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ServiceRefView {
    group_name: String,
    service_name: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct McpEndpointView {
    #[serde(deserialize_with = "or_default")]
    protocol: Option<String>,
    #[serde(deserialize_with = "or_default")]
    address: String,
    port: Value,
    #[serde(deserialize_with = "or_default")]
    path: String,
    #[serde(deserialize_with = "or_default")]
    is_checked: Option<bool>,
}

impl McpEndpointView {
    fn describe(&self) -> String {
        let Self { protocol, address, port, path, is_checked } = self;
        let is_ipv6 = address.contains(':') && !address.starts_with('[');
        let host = if is_ipv6 { format!("[{address}]") } else { address.clone() };
        let slash = if path.is_empty() || path.starts_with('/') { "" } else { "/" };
        let scheme = protocol.as_deref().unwrap_or("http");
        let port = plain_text(port);
        let health = if *is_checked == Some(false) { " (not checked)" } else { "" };
        format!("{scheme}://{host}:{port}{slash}{path}{health}")
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct ToolListView {
    #[serde(deserialize_with = "or_default")]
    tools: Vec<Value>,
    #[serde(deserialize_with = "or_default")]
    tools_meta: BTreeMap<String, Value>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ToolView {
    #[serde(deserialize_with = "or_default")]
    name: String,
    #[serde(deserialize_with = "or_default")]
    description: String,
    #[serde(deserialize_with = "or_default")]
    input_schema: ParametersView,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ParametersView {
    #[serde(deserialize_with = "or_default")]
    properties: Map<String, Value>,
    #[serde(deserialize_with = "or_default")]
    required: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ToolMetaView {
    enabled: Option<bool>,
}

/// Returns the start of a description's first line.
fn summary(description: &str) -> String {
    let description = description.trim();
    let line = description.lines().next().unwrap_or_default();
    let start: String = line.chars().take(MAX_SUMMARY_CHARS).collect();
    if start == description { or_dash(&start).to_owned() } else { start + "…" }
}

pub(super) fn servers(rows: &[Received<McpListRow>]) -> String {
    let mut lines = vec![row(["NAME", "LATEST", "VERSIONS", "PROTOCOL", "ENABLED", "DESCRIPTION"])];
    lines.extend(rows.iter().map(|it| {
        row([
            it.name.as_str(),
            or_dash(&it.version),
            &it.version_details.len().to_string(),
            or_dash(&it.protocol),
            yes_or_no(it.enabled != Some(false)),
            &summary(&it.description),
        ])
    }));
    table(&lines)
}

pub(super) fn server(detail: &McpDetailView) -> String {
    let McpListRow { name, version, protocol, description, enabled, .. } = &detail.summary;
    let latest = if detail.version_detail.is_latest { " (latest)" } else { "" };
    let tools = detail.tool_spec.as_ref().map_or(0, |it| it.tools.len());
    let mut lines = vec![
        row(["Name", name.as_str()]),
        row(["ID", detail.id.as_str()]),
        row(["Version", &*format!("{version}{latest}")]),
        row(["Description", or_dash(description)]),
        row(["Protocol", or_dash(protocol)]),
        row(["Enabled", yes_or_no(*enabled != Some(false))]),
        row(["Tools", &*tools.to_string()]),
    ];
    if let Some(config) = &detail.local_server_config {
        lines.push(row(["Local settings", &*config.to_string()]));
    }
    if let Some(service) = &detail.remote_server_config.service_ref {
        lines.push(row(["Service", &*format!("{}/{}", service.group_name, service.service_name)]));
        if detail.backend_endpoints.is_empty() {
            lines.push(row(["Endpoint", "none: the service has no healthy, enabled instance"]));
        }
    }
    for (label, endpoints) in
        [("Endpoint", &detail.backend_endpoints), ("Frontend", &detail.frontend_endpoints)]
    {
        lines.extend(endpoints.iter().map(|endpoint| row([label, &*endpoint.describe()])));
    }
    table(&lines)
}

pub(super) fn versions(rows: &[Received<McpVersionRow>]) -> String {
    let mut lines = vec![row(["VERSION", "LATEST", "RELEASED"])];
    lines.extend(
        rows.iter()
            .map(|it| row([&*it.version, yes_or_no(it.is_latest), or_dash(&it.release_date)])),
    );
    table(&lines)
}

/// Formats the tools, with their optional parameters in brackets.
pub(super) fn tools(specification: Option<&ToolListView>) -> String {
    let mut lines = vec![row(["NAME", "ENABLED", "PARAMETERS", "DESCRIPTION"])];
    for tool in specification.into_iter().flat_map(|it| &it.tools) {
        let ToolView { name, description, input_schema } = from_object(tool);
        let meta = specification.and_then(|it| it.tools_meta.get(&name));
        let enabled = meta.and_then(|meta| from_object::<ToolMetaView>(meta).enabled);
        let parameter = |name: &String| {
            if input_schema.required.contains(name) { name.clone() } else { format!("[{name}]") }
        };
        let parameters: Vec<_> = input_schema.properties.keys().map(parameter).collect();
        lines.push(row([
            name.as_str(),
            yes_or_no(enabled != Some(false)),
            or_dash(&parameters.join(" ")),
            &summary(&description),
        ]));
    }
    table(&lines)
}
