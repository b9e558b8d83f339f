//! Converts a version of an MCP server to an entry of the MCP Registry API. Only the fields of the
//! official format are copied. A part that the format does not allow is left out, and named in the
//! entry's `_meta`, because clients reject a whole page for one invalid entry.

use std::collections::BTreeMap;

use chrono::DateTime;
use reqwest::Url;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};

use super::input::{CatalogInput, has_url_credential, is_secret_name};
use crate::auth::AiName;
use crate::codec::date::iso8601;
use crate::domain::ai::documents::JsonMap;
use crate::domain::ai::mcp::model::{McpDetail, McpEndpoint, is_stdio};
use crate::domain::ai::mcp::server_json::fixed_url;

const SCHEMA: &str = "https://static.modelcontextprotocol.io/schemas/2025-12-11/server.schema.json";
/// The official limit on a title and a description, in characters.
const MAX_TEXT_CHARS: usize = 100;
/// The official limit on the URL of an icon.
const MAX_ICON_URL_BYTES: usize = 255;
const ICON_TYPES: [&str; 5] =
    ["image/png", "image/jpeg", "image/jpg", "image/svg+xml", "image/webp"];
/// Maximum number of endpoints in an entry.
const MAX_REMOTES: usize = 100;

/// One version in the catalog.
pub(super) struct CatalogEntry {
    pub(super) json: Box<RawValue>,
    pub(super) updated_ms: u64,
    pub(super) is_deleted: bool,
}

impl CatalogEntry {
    /// Converts a version of `source`, whose catalog name is `name`.
    pub(super) fn new(
        name: &str,
        source: &AiName,
        shadowed: &[AiName],
        detail: &McpDetail,
    ) -> serde_json::Result<Self> {
        let mut reader = CatalogFieldReader { server: &detail.server, omitted: Vec::new() };
        let status = reader.text("status").filter(|it| matches!(*it, "deprecated" | "deleted"));
        let version = detail.versions.iter().find(|it| it.version == detail.version);
        let released = version.and_then(|it| it.release_date.as_deref());
        let released = released.and_then(|date| DateTime::parse_from_rfc3339(date).ok());
        let published_ms = released.and_then(|date| u64::try_from(date.timestamp_millis()).ok());
        let server = json!({
            "$schema": SCHEMA,
            "name": name,
            "description": shorten(reader.text("description").unwrap_or(source.name())),
            "title": reader.text("title").map(shorten),
            "version": detail.version,
            "websiteUrl": reader.one("websiteUrl", |url: String| is_web_url(&url).then_some(url)),
            "repository": reader.one("repository", CatalogRepository::checked),
            "icons": reader.many("icons", CatalogIcon::checked),
            "packages": reader.many("packages", CatalogPackage::checked),
            "remotes": reader.remotes(detail),
        });
        let identify =
            |it: &AiName| json!({"namespace": it.namespace().as_str(), "name": it.name()});
        let mut entry = json!({
            "server": server,
            "_meta": {
                "io.modelcontextprotocol.registry/official": {
                    "status": status.unwrap_or("active"),
                    "publishedAt": iso8601(published_ms.unwrap_or(detail.modified_ms)),
                    "updatedAt": iso8601(detail.modified_ms),
                    "isLatest": detail.is_latest,
                },
                "quorate/source": {
                    "namespace": source.namespace().as_str(),
                    "name": source.name(),
                    "omitted": non_empty(reader.omitted),
                    "shadows": non_empty(shadowed.iter().map(identify).collect()),
                },
            },
        });
        remove_nulls(&mut entry);
        let updated_ms = detail.modified_ms;
        let is_deleted = status == Some("deleted");
        Ok(Self { json: to_raw_value(&entry)?, updated_ms, is_deleted })
    }
}

/// Returns the paths of the parts of a server that no entry would include.
pub fn invalid_parts(server: &JsonMap) -> Vec<String> {
    let mut reader = CatalogFieldReader { server, omitted: Vec::new() };
    reader.one("websiteUrl", |url: String| is_web_url(&url).then_some(url));
    reader.one("repository", CatalogRepository::checked);
    reader.many("icons", CatalogIcon::checked);
    reader.many("packages", CatalogPackage::checked);
    reader.many("remotes", CatalogTransport::checked_remote);
    let packages = server.get("packages").and_then(Value::as_array).into_iter().flatten();
    let missing = packages.enumerate().filter_map(|(at, package)| {
        let error = CatalogPackage::deserialize(package).err()?.to_string();
        // Other errors quote a value, which can be a secret.
        error.starts_with("missing field").then(|| (format!("packages[{at}]"), error))
    });
    let missing: BTreeMap<String, String> = missing.collect();
    let explain =
        |path: String| missing.get(&path).map(|it| format!("{path} ({it})")).unwrap_or(path);
    reader.omitted.into_iter().map(explain).collect()
}

/// Reads the optional fields of a stored server, and collects the paths of the invalid ones.
struct CatalogFieldReader<'a> {
    server: &'a JsonMap,
    omitted: Vec<String>,
}

impl<'a> CatalogFieldReader<'a> {
    fn text(&self, field: &str) -> Option<&'a str> {
        self.server.get(field)?.as_str().map(str::trim).filter(|text| !text.is_empty())
    }

    /// Returns `value`, and records `path` as omitted if there is none.
    fn keep<T>(&mut self, path: impl FnOnce() -> String, value: Option<T>) -> Option<T> {
        if value.is_none() {
            self.omitted.push(path());
        }
        value
    }

    fn one<T: DeserializeOwned>(&mut self, field: &str, check: fn(T) -> Option<T>) -> Option<T> {
        let value = self.server.get(field).filter(|it| !it.is_null() && it.as_str() != Some(""))?;
        self.keep(|| field.to_owned(), T::deserialize(value).ok().and_then(check))
    }

    fn many<T: DeserializeOwned>(
        &mut self,
        field: &str,
        check: fn(T) -> Option<T>,
    ) -> Option<Vec<T>> {
        let value = self.server.get(field).filter(|value| !value.is_null())?;
        let items = self.keep(|| field.to_owned(), value.as_array())?.iter().enumerate();
        let items = items.filter_map(|(at, item)| {
            self.keep(|| format!("{field}[{at}]"), T::deserialize(item).ok().and_then(check))
        });
        non_empty(items.collect())
    }

    fn has_frontends(&self) -> bool {
        let config = self.server.get("remoteServerConfig");
        config.is_some_and(|config| config.pointer("/frontEndpointConfigList/0").is_some())
    }

    /// Returns the server's own `remotes` and its other endpoints. The former are omitted once a
    /// gateway or another address has replaced them.
    fn remotes(&mut self, detail: &McpDetail) -> Option<Vec<CatalogTransport>> {
        let declared = self.server.get("remotes").and_then(Value::as_array).into_iter().flatten();
        let fixed: Vec<_> = declared.filter_map(|it| fixed_url(it.get("url")?.as_str()?)).collect();
        let is_declared = |it: &McpEndpoint| fixed.iter().any(|url| is_url_of(url, it));
        let backends = &detail.backend_endpoints;
        let is_current =
            backends.iter().any(is_declared) || backends.is_empty() && fixed.is_empty();
        let declared = if is_stdio(self.server) || is_current && !self.has_frontends() {
            self.many("remotes", CatalogTransport::checked_remote)
        } else {
            self.many("remotes", |_: CatalogTransport| None)
        };
        let mut remotes = declared.unwrap_or_default();
        let listed: Vec<_> = remotes.iter().filter_map(CatalogTransport::fixed_url).collect();
        let endpoints = self.endpoints(detail).into_iter().flatten();
        remotes
            .extend(endpoints.filter(|it| it.fixed_url().is_none_or(|url| !listed.contains(&url))));
        non_empty(remotes)
    }

    /// Returns the frontend endpoints or, for a server without frontends, the backend endpoints.
    fn endpoints(&mut self, detail: &McpDetail) -> Option<Vec<CatalogTransport>> {
        // A gateway that is down must not expose the backends behind it.
        let (field, endpoints, protocol) = if self.has_frontends() {
            let protocol = self.text("frontProtocol").or(self.text("protocol"));
            ("frontendEndpoints", &detail.frontend_endpoints, protocol)
        } else {
            ("backendEndpoints", &detail.backend_endpoints, self.text("protocol"))
        };
        // Backends of the protocols `http` and `dubbo` do not speak MCP.
        let kind = match protocol? {
            "mcp-sse" => CatalogTransportKind::Sse,
            "mcp-streamable" => CatalogTransportKind::StreamableHttp,
            _ => return None,
        };
        if endpoints.len() > MAX_REMOTES {
            self.omitted.push(format!("{field}[{MAX_REMOTES}..]"));
        }
        let remotes =
            endpoints.iter().take(MAX_REMOTES).enumerate().filter_map(|(at, endpoint)| {
                self.keep(|| format!("{field}[{at}]"), CatalogTransport::remote(kind, endpoint))
            });
        non_empty(remotes.collect())
    }
}

#[derive(Deserialize, Serialize)]
struct CatalogRepository {
    url: String,
    source: String,
    id: Option<String>,
    subfolder: Option<String>,
}

impl CatalogRepository {
    fn checked(self) -> Option<Self> {
        is_web_url(&self.url).then_some(self)
    }
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct CatalogIcon {
    src: String,
    mime_type: Option<String>,
    sizes: Option<Vec<String>>,
    theme: Option<String>,
}

impl CatalogIcon {
    fn checked(self) -> Option<Self> {
        let is_number = |text: &str| !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit());
        let is_size = |size: &String| {
            size == "any" || size.split_once('x').is_some_and(|(w, h)| is_number(w) && is_number(h))
        };
        let is_valid = self.src.starts_with("https://")
            && self.src.len() <= MAX_ICON_URL_BYTES
            && is_web_url(&self.src)
            && self.mime_type.as_deref().is_none_or(|it| ICON_TYPES.contains(&it))
            && self.sizes.iter().flatten().all(is_size)
            && self.theme.as_deref().is_none_or(|it| matches!(it, "light" | "dark"));
        is_valid.then_some(self)
    }
}

/// A package. The aliases are the field names of the format before September 2025.
#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct CatalogPackage {
    #[serde(alias = "registry_type")]
    registry_type: String,
    #[serde(alias = "registry_base_url")]
    registry_base_url: Option<String>,
    identifier: String,
    version: Option<String>,
    #[serde(alias = "file_sha256")]
    file_sha256: Option<String>,
    #[serde(alias = "runtime_hint")]
    runtime_hint: Option<String>,
    transport: Option<CatalogTransport>,
    #[serde(alias = "runtime_arguments")]
    runtime_arguments: Option<Vec<CatalogInput>>,
    #[serde(alias = "package_arguments")]
    package_arguments: Option<Vec<CatalogInput>>,
    #[serde(alias = "environment_variables")]
    environment_variables: Option<Vec<CatalogInput>>,
}

impl CatalogPackage {
    /// Returns `None` if any part is invalid, because a package without one of its arguments would
    /// run a different command.
    fn checked(mut self) -> Option<Self> {
        let is_sha256 = |hash: &str| {
            hash.len() == 64 && hash.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'))
        };
        // The format has no version `latest`. A package without a version means the same.
        self.version.take_if(|version| matches!(version.as_str(), "" | "latest"));
        self.transport = Some(self.transport.unwrap_or_default().checked()?);
        for arguments in self.runtime_arguments.iter_mut().chain(&mut self.package_arguments) {
            CatalogInput::mark_option_values(arguments);
        }
        convert_all(&mut self.runtime_arguments, CatalogInput::into_argument)?;
        convert_all(&mut self.package_arguments, CatalogInput::into_argument)?;
        convert_all(&mut self.environment_variables, CatalogInput::into_environment_variable)?;
        let is_valid = self.registry_base_url.as_deref().is_none_or(is_web_url)
            && self.file_sha256.as_deref().is_none_or(is_sha256)
            && !has_url_credential(&self.identifier);
        is_valid.then_some(self)
    }
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
enum CatalogTransportKind {
    #[default]
    Stdio,
    Sse,
    #[serde(alias = "streamable")]
    StreamableHttp,
}

#[derive(Default, Deserialize, Serialize)]
struct CatalogTransport {
    #[serde(rename = "type", alias = "transport_type")]
    kind: CatalogTransportKind,
    url: Option<String>,
    headers: Option<Vec<CatalogInput>>,
    /// The variables in `url`.
    variables: Option<BTreeMap<String, CatalogInput>>,
}

impl CatalogTransport {
    /// Converts an endpoint. A query parameter that looks like a credential becomes a variable.
    fn remote(kind: CatalogTransportKind, endpoint: &McpEndpoint) -> Option<Self> {
        let McpEndpoint { protocol, address, port, path, headers, .. } = endpoint;
        let scheme = protocol.as_deref().filter(|it| !it.is_empty()).unwrap_or("http");
        let is_ipv6 = address.contains(':') && !address.starts_with('[');
        let host = if is_ipv6 { format!("[{address}]") } else { address.clone() };
        let origin = Url::parse(&format!("{scheme}://{host}:{port}")).ok()?;
        let path = path.as_deref().unwrap_or_default();
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let slash = if path.is_empty() || path.starts_with('/') { "" } else { "/" };
        let mut url = format!("{}{slash}{path}", origin.origin().ascii_serialization());
        let mut variables = BTreeMap::new();
        for (at, pair) in query.split('&').filter(|pair| !pair.is_empty()).enumerate() {
            url.push(if at == 0 { '?' } else { '&' });
            if let Some((name, _)) = pair.split_once('=').filter(|(name, _)| is_secret_name(name)) {
                url.extend([name, "={", name, "}"]);
                variables.insert(name.to_owned(), CatalogInput::required_secret());
            } else {
                url.push_str(pair);
            }
        }
        let headers = Deserialize::deserialize(headers.as_ref().unwrap_or(&Value::Null)).ok()?;
        let variables = Some(variables).filter(|variables| !variables.is_empty());
        Self { kind, url: Some(url), headers, variables }.checked()
    }

    fn fixed_url(&self) -> Option<Url> {
        fixed_url(self.url.as_deref()?)
    }

    fn checked_remote(self) -> Option<Self> {
        self.checked().filter(|remote| remote.kind != CatalogTransportKind::Stdio)
    }

    fn checked(mut self) -> Option<Self> {
        if self.kind == CatalogTransportKind::Stdio {
            return Some(Self::default());
        }
        convert_all(&mut self.headers, CatalogInput::into_header)?;
        let url = self.url.as_deref()?;
        for (name, variable) in self.variables.iter_mut().flatten() {
            // In `?api_key={id}`, the parameter shows that the variable is a secret.
            let suffix = format!("={{{name}}}");
            let parameter = url.split(['?', '&']).skip(1).find_map(|it| it.strip_suffix(&suffix));
            let label = parameter.filter(|it| is_secret_name(it)).unwrap_or(name);
            *variable = std::mem::take(variable).into_variable(label);
        }
        let rest = url.strip_prefix("https://").or(url.strip_prefix("http://"))?;
        let is_valid =
            !rest.is_empty() && !url.contains(char::is_whitespace) && !has_url_credential(url);
        is_valid.then_some(self)
    }
}

fn is_url_of(url: &Url, endpoint: &McpEndpoint) -> bool {
    let path = endpoint.path.as_deref().filter(|path| !path.is_empty()).unwrap_or("/");
    url.host_str().is_some_and(|host| host.trim_matches(['[', ']']) == endpoint.address)
        && url.port_or_known_default() == Some(endpoint.port)
        && url.scheme() == endpoint.protocol.as_deref().unwrap_or("http")
        && path.split('?').next() == Some(url.path())
}

/// Converts each input of a list. Returns `None` if one is invalid.
fn convert_all(
    inputs: &mut Option<Vec<CatalogInput>>,
    convert: fn(CatalogInput) -> Option<CatalogInput>,
) -> Option<()> {
    let converted = inputs.take().into_iter().flatten().map(convert);
    *inputs = non_empty(converted.collect::<Option<_>>()?);
    Some(())
}

/// Returns whether a string is an HTTP or HTTPS URL (RFC 3986) without a credential.
fn is_web_url(text: &str) -> bool {
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || "-._~:/?#@!$&'()*+,;=%".contains(it);
    let is_escape = |rest: &str| {
        rest.get(..2).is_some_and(|digits| digits.bytes().all(|it| it.is_ascii_hexdigit()))
    };
    (text.starts_with("https://") || text.starts_with("http://"))
        && text.chars().all(is_allowed)
        && text.split('%').skip(1).all(is_escape)
        && text.matches('#').count() <= 1
        && Url::parse(text).is_ok()
        && !has_url_credential(text)
}

/// Truncates a string to [`MAX_TEXT_CHARS`] characters, including an ellipsis.
fn shorten(text: &str) -> String {
    if text.chars().nth(MAX_TEXT_CHARS).is_none() {
        return text.to_owned();
    }
    text.chars().take(MAX_TEXT_CHARS - 1).chain(['…']).collect()
}

fn non_empty<T>(items: Vec<T>) -> Option<Vec<T>> {
    Some(items).filter(|items| !items.is_empty())
}

/// Removes the fields whose value is null, which the official format does not allow.
fn remove_nulls(value: &mut Value) {
    if let Value::Object(fields) = value {
        fields.retain(|_, field| !field.is_null());
        fields.values_mut().for_each(remove_nulls);
    } else if let Value::Array(items) = value {
        items.iter_mut().for_each(remove_nulls);
    }
}
