//! Parses and validates the specifications of an MCP server version that a client sends.
//!
//! The types of the fields that the SDKs know are checked, because one value of another type would
//! make every client fail to read the server. Unknown fields are kept.

use bytes::Bytes;
use quorate_core::key::NamespaceId;
use quorate_core::naming::{Instance, Metadata, ServiceKey};
use serde::Deserialize;
use serde_json::Value;

use super::layout::is_uuid;
use super::model::{DETAIL_FIELDS, MAX_NAME_CHARS, RESOURCES_REF, TOOLS_REF, is_stdio, normalize};
use super::remote::ServiceRef;
use super::server_json;
use crate::auth::AiName;
use crate::codec::bounded_json::MAX_GROWTH;
use crate::domain::ai::documents::{
    DOCUMENT_MEMORY, JsonMap, SPECIFICATION_MEMORY, check_version, encode, parse_object, shortened,
};
use crate::domain::ai::error::AiError;
use crate::domain::ai::instances;
use crate::domain::operation::error::OperationError;
use crate::platform::work_queue::{WORK_QUEUE, WorkClass};

/// Maximum size of a server without its tools and resources. Every query parses it.
const MAX_SERVER_BYTES: usize = 256 << 10;
const MAX_TOOLS: usize = 10_000;

/// The text that the Python maintainer SDK sends for a parameter that is not set.
pub(crate) const PYTHON_NONE: &str = "None";

const SERVER: &str = "serverSpecification";
const TOOLS: &str = "toolSpecification";
const RESOURCES: &str = "resourceSpecification";
const ENDPOINT: &str = "endpointSpecification";

/// The JSON type of a known field.
#[derive(Clone, Copy)]
enum McpFieldType {
    Text,
    Flag,
    Object,
    Objects,
}

impl McpFieldType {
    /// Returns a description of the type if a value does not have it. Null means absent.
    fn mismatch(self, value: &Value) -> Option<&'static str> {
        let (fits, expected) = match self {
            Self::Text => (value.is_string(), "a string"),
            Self::Flag => (value.is_boolean(), "true or false"),
            Self::Object => (value.is_object(), "an object"),
            Self::Objects => {
                let fits = value.as_array().is_some_and(|it| it.iter().all(Value::is_object));
                (fits, "a list of objects")
            }
        };
        (!fits && !value.is_null()).then_some(expected)
    }
}

type KnownFields = &'static [(&'static str, McpFieldType)];

const SERVER_FIELDS: KnownFields = &[
    ("id", McpFieldType::Text),
    ("name", McpFieldType::Text),
    ("protocol", McpFieldType::Text),
    ("frontProtocol", McpFieldType::Text),
    ("description", McpFieldType::Text),
    ("websiteUrl", McpFieldType::Text),
    ("version", McpFieldType::Text),
    ("status", McpFieldType::Text),
    ("enabled", McpFieldType::Flag),
    ("repository", McpFieldType::Object),
    ("versionDetail", McpFieldType::Object),
    ("remoteServerConfig", McpFieldType::Object),
    ("localServerConfig", McpFieldType::Object),
    ("packages", McpFieldType::Objects),
    ("icons", McpFieldType::Objects),
];
const VERSION_FIELDS: KnownFields =
    &[("version", McpFieldType::Text), ("is_latest", McpFieldType::Flag)];
const TOOL_SPECIFICATION_FIELDS: KnownFields = &[
    ("tools", McpFieldType::Objects),
    ("toolsMeta", McpFieldType::Object),
    ("securitySchemes", McpFieldType::Objects),
    ("extensions", McpFieldType::Object),
    ("specificationType", McpFieldType::Text),
    ("encryptData", McpFieldType::Object),
];
const TOOL_FIELDS: KnownFields = &[
    ("description", McpFieldType::Text),
    ("inputSchema", McpFieldType::Object),
    ("outputSchema", McpFieldType::Object),
    ("_meta", McpFieldType::Object),
    ("annotations", McpFieldType::Object),
];
const TOOL_META_FIELDS: KnownFields = &[
    ("enabled", McpFieldType::Flag),
    ("invokeContext", McpFieldType::Object),
    ("templates", McpFieldType::Object),
];
const RESOURCE_FIELDS: KnownFields = &[
    ("resources", McpFieldType::Objects),
    ("resourceTemplates", McpFieldType::Objects),
    ("extensions", McpFieldType::Object),
    ("specificationType", McpFieldType::Text),
    ("encryptData", McpFieldType::Object),
];
const ENDPOINT_FIELDS: KnownFields =
    &[("type", McpFieldType::Text), ("data", McpFieldType::Object)];

fn check_types(path: &str, object: &JsonMap, known: KnownFields) -> Result<(), AiError> {
    for (field, kind) in known {
        if let Some(expected) = object.get(*field).and_then(|value| kind.mismatch(value)) {
            return Err(AiError::Invalid(format!("`{path}.{field}` must be {expected}")));
        }
    }
    Ok(())
}

/// Returns a string field, unless it is blank.
fn text<'a>(object: &'a JsonMap, field: &str) -> Option<&'a str> {
    object.get(field)?.as_str().filter(|text| !text.trim().is_empty())
}

fn missing(path: &str) -> AiError {
    AiError::Missing(format!("Required parameter `{path}` not present"))
}

/// The backend endpoints that a client specifies.
#[derive(Debug)]
pub(super) enum EndpointTarget {
    /// The instances of a service.
    Service(ServiceKey),
    /// A fixed address.
    Direct(Instance),
    /// Only the endpoints that clients register. A reference to the version's own service differs
    /// in that it keeps fixed addresses, because Nacos's clients send back the reference they read.
    Registered,
}

/// A valid `endpointSpecification`.
#[derive(Debug)]
pub(super) struct EndpointSpecification {
    pub(super) target: EndpointTarget,
    pub(super) transport_protocol: Option<String>,
}

/// The JSON texts of a request that writes a version.
#[derive(Debug)]
pub(crate) struct SentSpecifications {
    pub(crate) namespace: NamespaceId,
    /// The name to use if the server specification has none.
    pub(crate) default_name: Option<String>,
    pub(crate) server: Option<Bytes>,
    pub(crate) tools: Option<Bytes>,
    pub(crate) resources: Option<Bytes>,
    pub(crate) endpoint: Option<Bytes>,
}

/// A valid version of an MCP server.
#[derive(Debug)]
pub(crate) struct McpSpecification {
    pub(crate) name: AiName,
    pub(crate) version: String,
    /// Whether `versionDetail.is_latest` is set.
    pub(crate) is_latest: bool,
    pub(super) id: Option<String>,
    /// The server without the fields that a query adds.
    pub(super) server: JsonMap,
    pub(super) tools: Option<Bytes>,
    pub(super) resources: Option<Bytes>,
    pub(super) endpoint: Option<EndpointSpecification>,
}

impl SentSpecifications {
    /// Parses and validates the specifications in the work queue.
    ///
    /// # Errors
    /// [`AiError::Missing`], [`AiError::Invalid`] or [`AiError::TooLarge`], with the field's name.
    pub(crate) async fn parse(self) -> Result<McpSpecification, AiError> {
        let parts = [&self.server, &self.tools, &self.resources, &self.endpoint];
        let bytes: usize = parts.into_iter().flatten().map(Bytes::len).sum();
        let parse = move || self.parse_blocking();
        let parsed = WORK_QUEUE.run(WorkClass::Write, bytes, bytes * MAX_GROWTH, parse).await;
        parsed.map_err(OperationError::Work)?
    }

    fn parse_blocking(self) -> Result<McpSpecification, AiError> {
        let Self { namespace, default_name, server, tools, resources, endpoint } = self;
        let mut server =
            parse_object(SERVER, &server.ok_or_else(|| missing(SERVER))?, DOCUMENT_MEMORY)?;
        check_types(SERVER, &server, SERVER_FIELDS)?;
        let name = text(&server, "name").map(str::to_owned).or(default_name);
        let name = name.ok_or_else(|| missing("serverSpecification.name"))?;
        let detail = server.get("versionDetail").and_then(Value::as_object);
        if let Some(detail) = detail {
            check_types("serverSpecification.versionDetail", detail, VERSION_FIELDS)?;
        }
        let is_latest = detail.and_then(|it| it.get("is_latest")?.as_bool()).unwrap_or(false);
        let version = detail.and_then(|it| text(it, "version")).or(text(&server, "version"));
        let version = version.or(server_json::early_version(&server));
        // Nacos reports a missing version as an invalid parameter.
        let message = "`serverSpecification.versionDetail.version` is required";
        let version = version.ok_or_else(|| AiError::Invalid(message.to_owned()))?;
        let version = version.to_owned();
        let id = text(&server, "id").map(str::to_owned);
        check_version(&version)?;
        if version == PYTHON_NONE {
            let text =
                format!("invalid version \"{version}\": in a request, it means all versions");
            return Err(AiError::Invalid(text));
        }
        // A reference from a client could name the tools of a server that it may not read.
        let computed = [TOOLS_REF, RESOURCES_REF, "namespaceId"];
        for field in DETAIL_FIELDS.into_iter().chain(computed) {
            server.shift_remove(field);
        }
        normalize(&mut server);
        server_json::complete_front_protocol(&mut server);
        if encode(&server).len() > MAX_SERVER_BYTES {
            let text = format!("`{SERVER}` exceeds the limit of {MAX_SERVER_BYTES} bytes");
            return Err(AiError::TooLarge(text));
        }
        let endpoint = resolve_endpoint(&namespace, &mut server, endpoint, &name, &version)?;
        Ok(McpSpecification {
            name: AiName::new(namespace, &name),
            version,
            is_latest,
            id,
            server,
            tools: tools.as_deref().map(parse_tools).transpose()?,
            resources: resources.as_deref().map(parse_resources).transpose()?,
            endpoint,
        })
    }
}

impl McpSpecification {
    /// Checks the name and ID of a new server. Existing servers may have others, because their
    /// documents can be written directly.
    pub(super) fn check_new(&self) -> Result<(), AiError> {
        let name = self.name.name();
        let is_legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.' | '/');
        if name.len() > MAX_NAME_CHARS || !name.chars().all(is_legal) {
            return Err(AiError::Invalid(format!(
                "invalid MCP server name \"{}\": use 1 to {MAX_NAME_CHARS} letters, digits, _ - . \
                 and /",
                shortened(name)
            )));
        }
        if self.id.as_deref().is_some_and(|id| !is_uuid(id)) {
            let text = "`serverSpecification.id` must be a UUID; omit it to have one assigned";
            return Err(AiError::Invalid(text.to_owned()));
        }
        Ok(())
    }
}

/// Validates a tool specification, and returns it as it is stored.
pub(crate) fn parse_tools(json: &[u8]) -> Result<Bytes, AiError> {
    let mut specification = parse_object(TOOLS, json, SPECIFICATION_MEMORY)?;
    check_types(TOOLS, &specification, TOOL_SPECIFICATION_FIELDS)?;
    let tools = specification.get("tools").and_then(Value::as_array);
    if tools.is_some_and(|tools| tools.len() > MAX_TOOLS) {
        let text = format!("`{TOOLS}` has too many tools; the limit is {MAX_TOOLS}");
        return Err(AiError::TooLarge(text));
    }
    for (position, tool) in tools.into_iter().flatten().filter_map(Value::as_object).enumerate() {
        let path = format!("{TOOLS}.tools[{position}]");
        text(tool, "name").ok_or_else(|| missing(&format!("{path}.name")))?;
        check_types(&path, tool, TOOL_FIELDS)?;
    }
    let metas = specification.get("toolsMeta").and_then(Value::as_object);
    for (tool, meta) in metas.into_iter().flatten() {
        let path = format!("{TOOLS}.toolsMeta.{}", shortened(tool));
        let invalid = || AiError::Invalid(format!("`{path}` must be an object"));
        check_types(&path, meta.as_object().ok_or_else(invalid)?, TOOL_META_FIELDS)?;
    }
    specification.retain(|_, value| !value.is_null());
    specification.entry("tools").or_insert_with(|| Value::Array(Vec::new()));
    specification.entry("toolsMeta").or_insert_with(|| JsonMap::new().into());
    specification.entry("securitySchemes").or_insert_with(|| Value::Array(Vec::new()));
    Ok(encode(&specification))
}

fn parse_resources(json: &[u8]) -> Result<Bytes, AiError> {
    let mut specification = parse_object(RESOURCES, json, SPECIFICATION_MEMORY)?;
    check_types(RESOURCES, &specification, RESOURCE_FIELDS)?;
    specification.retain(|_, value| !value.is_null());
    for field in ["resources", "resourceTemplates"] {
        specification.entry(field).or_insert_with(|| Value::Array(Vec::new()));
    }
    Ok(encode(&specification))
}

/// Returns the endpoint that a client sent, or else the one in its `server.json`.
fn resolve_endpoint(
    namespace: &NamespaceId,
    server: &mut JsonMap,
    sent: Option<Bytes>,
    name: &str,
    version: &str,
) -> Result<Option<EndpointSpecification>, AiError> {
    let parse = |json: Option<Bytes>| json.map_or(Ok(None), |it| parse_endpoint(namespace, &it));
    let Some(sent) = parse(sent.filter(|_| !is_stdio(server)))? else {
        let derived = server_json::complete(server, name, version)?;
        return parse(derived.specification.as_ref().map(encode));
    };
    if server_json::is_official(server) {
        server_json::complete_protocol(server);
    }
    Ok(Some(sent))
}

/// Parses an endpoint specification. Clients send an empty one to mean none.
fn parse_endpoint(
    namespace: &NamespaceId,
    json: &[u8],
) -> Result<Option<EndpointSpecification>, AiError> {
    let specification = parse_object(ENDPOINT, json, DOCUMENT_MEMORY)?;
    check_types(ENDPOINT, &specification, ENDPOINT_FIELDS)?;
    let data = specification.get("data").and_then(Value::as_object).cloned().unwrap_or_default();
    check_types("endpointSpecification.data", &data, &[("transportProtocol", McpFieldType::Text)])?;
    let transport_protocol = text(&data, "transportProtocol").map(str::to_owned);
    let target = match text(&specification, "type").map(str::to_ascii_uppercase).as_deref() {
        None if data.is_empty() => return Ok(None),
        Some("REF") => {
            let reference = ServiceRef::deserialize(Value::Object(data)).map_err(|_| {
                AiError::Invalid(format!("the values in `{ENDPOINT}.data` must be strings"))
            })?;
            EndpointTarget::Service(reference.checked_key(namespace)?)
        }
        Some("DIRECT") => {
            let address = text(&data, "address");
            let address = address.ok_or_else(|| missing("endpointSpecification.data.address"))?;
            let port = data.get("port").filter(|port| !port.is_null());
            let port = port.ok_or_else(|| missing("endpointSpecification.data.port"))?;
            let port = port.as_str().map_or_else(|| port.to_string(), str::to_owned);
            EndpointTarget::Direct(instances::parse(address, &port, Metadata::default())?)
        }
        Some("REGISTERED") => EndpointTarget::Registered,
        None | Some(_) => {
            let text = format!("`{ENDPOINT}.type` must be REGISTERED, REF or DIRECT");
            return Err(AiError::Invalid(text));
        }
    };
    Ok(Some(EndpointSpecification { target, transport_protocol }))
}
