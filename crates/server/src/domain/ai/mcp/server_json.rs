//! Derives Nacos's protocol and endpoint from the official `server.json` format. Its `packages` and
//! `remotes` are stored as they are, for the catalog.

use reqwest::Url;
use serde_json::{Value, json};

use super::remote::REMOTE_CONFIG;
use crate::auth::MCP_ENDPOINTS_GROUP;
use crate::domain::ai::documents::JsonMap;
use crate::domain::ai::error::AiError;

const STDIO: &str = "stdio";
const SSE: &str = "mcp-sse";
const STREAMABLE: &str = "mcp-streamable";

/// The result of [`complete`].
#[derive(Debug, Default)]
pub struct DerivedEndpoint {
    /// The endpoint specification, if the file determines one.
    pub specification: Option<Value>,
    /// The assumptions, and the parts of the file that some clients do not receive.
    pub warnings: Vec<String>,
}

/// An entry of `remotes`.
struct DeclaredRemote {
    position: usize,
    protocol: &'static str,
    /// `None` if the URL is not a fixed address.
    url: Option<Url>,
    has_headers: bool,
}

fn list<'a>(server: &'a JsonMap, field: &str) -> &'a [Value] {
    server.get(field).and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default()
}

fn declared_protocol(server: &JsonMap) -> Option<&str> {
    server.get("protocol")?.as_str().filter(|text| !text.trim().is_empty())
}

/// Returns whether a server has the official format rather than Nacos's.
pub fn is_official(server: &JsonMap) -> bool {
    let has = |field: &str| server.get(field).is_some_and(|value| !value.is_null());
    let has_prefix = server.get("name").and_then(Value::as_str).is_some_and(|it| it.contains('/'));
    declared_protocol(server).is_none()
        && (["$schema", "packages", "remotes"].into_iter().any(has)
            || has_prefix && !has("versionDetail") && !has(REMOTE_CONFIG))
}

/// Returns the version of a file in the format before September 2025.
pub fn early_version(server: &JsonMap) -> Option<&str> {
    server.get("version_detail")?.get("version")?.as_str()
}

/// Returns Nacos's name for a remote transport. Early files have `transport_type`.
fn protocol(transport: &Value) -> Option<&'static str> {
    match transport.get("type").or(transport.get("transport_type"))?.as_str()? {
        "sse" => Some(SSE),
        "streamable-http" | "streamable" => Some(STREAMABLE),
        _ => None,
    }
}

/// Parses a URL that can be an endpoint: it has no variable and no user name.
pub fn fixed_url(text: &str) -> Option<Url> {
    Url::parse(text).ok().filter(|url| {
        matches!(url.scheme(), "http" | "https")
            && !text.contains('{')
            && url.username().is_empty()
            && url.password().is_none()
    })
}

fn remotes(server: &JsonMap) -> Result<Vec<DeclaredRemote>, AiError> {
    if server.get("remotes").is_some_and(|it| !it.is_array() && !it.is_null()) {
        return Err(AiError::Invalid("`remotes` must be a list of objects".to_owned()));
    }
    let read = |(position, remote): (usize, &Value)| {
        let invalid = |field: &str, expected: &str| {
            AiError::Invalid(format!("`remotes[{position}].{field}` must be {expected}"))
        };
        let protocol = protocol(remote).ok_or_else(|| invalid("type", "streamable-http or sse"))?;
        let text = remote.get("url").and_then(Value::as_str).unwrap_or_default();
        let url = fixed_url(text);
        if url.is_none() && !text.contains('{') {
            return Err(invalid("url", "an http or https URL without a user name"));
        }
        let has_headers = remote.pointer("/headers/0").is_some();
        Ok(DeclaredRemote { position, protocol, url, has_headers })
    };
    list(server, "remotes").iter().enumerate().map(read).collect()
}

/// Returns the endpoint specification for a URL, and stores its path and query in `server`.
///
/// # Errors
/// `remoteServerConfig` is not an object.
pub fn fixed_endpoint(url: &Url, server: &mut JsonMap) -> Result<Value, AiError> {
    let config = server.entry(REMOTE_CONFIG).or_insert(Value::Null);
    if config.is_null() {
        *config = json!({});
    }
    let invalid = || AiError::Invalid(format!("\"{REMOTE_CONFIG}\" must be an object"));
    let config = config.as_object_mut().ok_or_else(invalid)?;
    let query = url.query().map(|query| format!("?{query}")).unwrap_or_default();
    match format!("{}{query}", url.path()).as_str() {
        "/" => config.shift_remove("exportPath"),
        path => config.insert("exportPath".to_owned(), path.into()),
    };
    Ok(json!({"type": "DIRECT", "data": {
        "address": url.host_str().unwrap_or_default().trim_matches(['[', ']']),
        "port": url.port_or_known_default().unwrap_or_default().to_string(),
        "transportProtocol": url.scheme(),
    }}))
}

fn set_protocol(server: &mut JsonMap, protocol: &str) {
    if declared_protocol(server).is_none() {
        server.insert("protocol".to_owned(), protocol.into());
        server.entry("frontProtocol").or_insert_with(|| protocol.into());
    }
}

/// Sets the missing `frontProtocol` of a server that clients can call directly. Higress ignores a
/// server without one.
pub(super) fn complete_front_protocol(server: &mut JsonMap) {
    let front = server.get("frontProtocol").and_then(Value::as_str).unwrap_or_default();
    let direct = [SSE, STREAMABLE].into_iter().find(|it| declared_protocol(server) == Some(it));
    if let Some(protocol) = direct.filter(|_| front.trim().is_empty()) {
        server.insert("frontProtocol".to_owned(), protocol.into());
    }
}

/// Sets the missing protocol of a server whose endpoint the caller specifies. Returns a warning if
/// the file does not determine it.
pub fn complete_protocol(server: &mut JsonMap) -> Option<String> {
    if declared_protocol(server).is_some() {
        return None;
    }
    let packages = list(server, "packages").iter().filter_map(|it| it.get("transport"));
    let mut known: Vec<_> =
        list(server, "remotes").iter().chain(packages).filter_map(protocol).collect();
    known.dedup();
    if let [only] = known.as_slice() {
        set_protocol(server, only);
        return None;
    }
    let path = server.get(REMOTE_CONFIG).and_then(|it| it.get("exportPath")?.as_str());
    let assumed = if path.is_some_and(|it| it.ends_with("/sse")) { SSE } else { STREAMABLE };
    set_protocol(server, assumed);
    Some(format!(
        "assuming the protocol {assumed}; to choose another, set \"protocol\" in the file"
    ))
}

/// Sets the missing protocol of a server that has no endpoint specification, and derives one. Nacos
/// has one protocol and path for a version, so only the first suitable remote becomes the endpoint.
///
/// # Errors
/// [`AiError::Invalid`], with the field.
pub fn complete(
    server: &mut JsonMap,
    name: &str,
    version: &str,
) -> Result<DerivedEndpoint, AiError> {
    // A server that was read from the registry keeps its endpoints.
    let reference = server.get(REMOTE_CONFIG).and_then(|config| config.get("serviceRef"));
    let declared = declared_protocol(server);
    if reference.is_some_and(|it| !it.is_null())
        || !is_official(server) && !matches!(declared, Some(SSE | STREAMABLE))
    {
        return Ok(DerivedEndpoint::default());
    }
    let remotes = remotes(server)?;
    let mut derived = DerivedEndpoint::default();
    let mut suitable = remotes.iter().filter(|it| declared.is_none_or(|name| name == it.protocol));
    let fixed = suitable.clone().find_map(|remote| Some((remote, remote.url.as_ref()?)));
    let is_local = declared.is_none() && !list(server, "packages").is_empty();
    if let Some((remote, url)) = fixed {
        set_protocol(server, remote.protocol);
        derived.specification = Some(fixed_endpoint(url, server)?);
    } else if let Some(remote) = suitable.next().filter(|_| !is_local) {
        set_protocol(server, remote.protocol);
        let service = format!("{name}::{version}");
        let data = json!({"groupName": MCP_ENDPOINTS_GROUP, "serviceName": service});
        derived.specification = Some(json!({"type": "REF", "data": data}));
    } else if declared.is_none() {
        set_protocol(server, STDIO);
        let text = "the file has no packages and no remotes, so clients cannot reach the server";
        derived.warnings.extend((!is_local).then(|| text.to_owned()));
    }
    for DeclaredRemote { position, url, has_headers, .. } in &remotes {
        let (part, reason) = match fixed {
            Some((used, _)) if used.position == *position && !has_headers => continue,
            Some((used, _)) if used.position == *position => (".headers", "headers"),
            Some(_) | None if url.is_none() => ("", "variables"),
            Some(_) | None => ("", "second URL or protocol"),
        };
        derived.warnings.push(format!(
            "only clients of the MCP Registry API use remotes[{position}]{part}: the endpoint for \
             Nacos clients has no {reason}"
        ));
    }
    Ok(derived)
}
