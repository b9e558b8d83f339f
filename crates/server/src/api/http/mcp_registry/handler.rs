//! The routes of the MCP Registry API, which are the same under `/v0.1` and `/v0`.

use std::net::IpAddr;
use std::sync::Arc;

use chrono::DateTime;
use hyper::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_MAX_AGE, HeaderValue,
};
use hyper::{Method, Request, StatusCode};
use percent_encoding::percent_decode_str;
use serde::Serialize;
use serde_json::value::RawValue;

use crate::api::host_filter::HostRejection;
use crate::api::http::request::{client_address, forwarded};
use crate::api::http::response::budget::charge_to_budget;
use crate::api::http::response::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::response::{PLAIN_JSON, Response, STARTING, json, respond, set_retry_after};
use crate::api::rate_limit::{ADDRESS_LIMIT, rate_limit_message};
use crate::api::state::{App, ScanError};
use crate::codec::form::{Form, FormParams};
use crate::domain::ai::catalog::{
    CatalogError, CatalogQuery, McpCatalog, McpCatalogCursor, McpCatalogPage,
};
use crate::domain::operation::scan_cancellation::Cancellation;
use crate::platform::fair_queue::{FairQueue, QueueSize};
use crate::telemetry::metrics::Operation;

/// The default page size of the official registry.
const DEFAULT_LIMIT: usize = 30;
/// The maximum page size of the official registry.
const MAX_LIMIT: usize = 100;
/// The concurrent and waiting reads of the catalog. They have their own limit, so that
/// unauthenticated callers cannot delay the searches of authenticated ones.
const READS: QueueSize = QueueSize { slots: 2, places: 256 };

#[derive(Debug, thiserror::Error)]
enum McpRegistryError {
    #[error(
        "no such route; use /v0.1/servers or /v0.1/servers/NAME/versions[/VERSION], with %2F for the slash in NAME"
    )]
    NoRoute,
    #[error("this registry is read-only; publish servers with `quorate mcp` or the Nacos API")]
    ReadOnly,
    #[error("invalid {name}: expected {expected}")]
    Parameter { name: &'static str, expected: &'static str },
    #[error("{}", rate_limit_message(ADDRESS_LIMIT))]
    RateLimited,
    #[error("{STARTING}")]
    Starting,
    #[error("the node cannot serve data; see `quorate cluster status`")]
    Unavailable,
    #[error("too many large responses in flight, try again later")]
    Overloaded,
    #[error(transparent)]
    Host(#[from] HostRejection),
    #[error(transparent)]
    Scan(#[from] ScanError),
    #[error(transparent)]
    McpCatalog(#[from] CatalogError),
}

#[derive(Serialize)]
struct McpRegistryErrorBody {
    error: String,
}

impl McpRegistryError {
    fn render(&self) -> Response {
        let (status, code) = match self {
            Self::NoRoute
            | Self::McpCatalog(CatalogError::NoServer(_) | CatalogError::NoVersion { .. }) => {
                (StatusCode::NOT_FOUND, ApiErrorCode::NotFound)
            }
            Self::ReadOnly => (StatusCode::NOT_IMPLEMENTED, ApiErrorCode::NotSupported),
            Self::Parameter { .. } | Self::McpCatalog(CatalogError::InvalidCursor) => {
                (StatusCode::BAD_REQUEST, ApiErrorCode::InvalidRequest)
            }
            Self::RateLimited => (StatusCode::TOO_MANY_REQUESTS, ApiErrorCode::RateLimited),
            Self::Host(HostRejection::NotAllowed(_)) => {
                (StatusCode::FORBIDDEN, ApiErrorCode::HostNotAllowed)
            }
            Self::Starting | Self::Host(HostRejection::ModeUnknown) => {
                (StatusCode::SERVICE_UNAVAILABLE, ApiErrorCode::Starting)
            }
            Self::Unavailable => (StatusCode::SERVICE_UNAVAILABLE, ApiErrorCode::Unavailable),
            Self::Overloaded | Self::Scan(ScanError::Overloaded) => {
                (StatusCode::SERVICE_UNAVAILABLE, ApiErrorCode::Overloaded)
            }
            Self::Scan(ScanError::Internal) | Self::McpCatalog(CatalogError::Malformed(_)) => {
                (StatusCode::INTERNAL_SERVER_ERROR, ApiErrorCode::Internal)
            }
        };
        let body = McpRegistryErrorBody { error: self.to_string() };
        let mut response = json(status, &PLAIN_JSON, &body);
        if matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE) {
            set_retry_after(&mut response);
        }
        response.with_code(code)
    }
}

#[derive(Debug, PartialEq, Eq)]
enum McpRegistryRoute {
    Servers,
    Versions { name: String },
    Version { name: String, version: String },
}

impl McpRegistryRoute {
    fn parse(path: &str) -> Option<Self> {
        let path = path.strip_prefix("/v0.1/").or(path.strip_prefix("/v0/"))?;
        let segments: Vec<&str> = path.strip_suffix('/').unwrap_or(path).split('/').collect();
        let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        // Some proxies decode `%2F`. A name has exactly one slash, so both forms are unambiguous.
        let (name, rest) = match segments.as_slice() {
            ["servers"] => return Some(Self::Servers),
            ["servers", name, rest @ ..] if decode(name).contains('/') => (decode(name), rest),
            ["servers", prefix, name, rest @ ..] => (decode(&format!("{prefix}/{name}")), rest),
            _ => return None,
        };
        match rest {
            ["versions"] => Some(Self::Versions { name }),
            ["versions", version] => Some(Self::Version { name, version: decode(version) }),
            _ => None,
        }
    }

    /// Parses the query string. Unknown parameters are ignored, because the API adds new ones.
    fn query(&self, query: &str) -> Result<CatalogQuery, McpRegistryError> {
        let invalid = |name, expected| McpRegistryError::Parameter { name, expected };
        let malformed = |name| invalid(name, "percent-encoded UTF-8");
        let params = FormParams::parse(query, Form::None).map_err(|_| malformed("query"))?;
        let text = |name: &'static str| {
            let value = params.first(name).map_err(|_| malformed(name))?;
            Ok::<_, McpRegistryError>(value.filter(|value| !value.is_empty()))
        };
        let limit = match text("limit")? {
            // Clients expect all versions of a server in one response.
            None if *self != Self::Servers => Some(usize::MAX),
            None => Some(DEFAULT_LIMIT),
            Some(text) => text.parse().ok().filter(|it| *it > 0).map(|it| MAX_LIMIT.min(it)),
        };
        // An unescaped `+` in the time zone arrives as a space.
        let since =
            text("updated_since")?.map(|it| DateTime::parse_from_rfc3339(&it.replace(' ', "+")));
        let since = since.transpose().map_err(|_| {
            invalid("updated_since", "an RFC 3339 time, such as 2026-01-31T12:00:00Z")
        })?;
        let includes_deleted = text("include_deleted")?.map(|it| it.parse::<bool>()).transpose();
        let includes_deleted =
            includes_deleted.map_err(|_| invalid("include_deleted", "true or false"))?;
        Ok(CatalogQuery {
            cursor: text("cursor")?.map(|it| McpCatalogCursor::parse(&it)).transpose()?,
            limit: limit.ok_or_else(|| invalid("limit", "a positive integer"))?,
            search: text("search")?.unwrap_or_default().to_lowercase(),
            updated_since_ms: since.map(|time| time.timestamp_millis()),
            version: text("version")?.map(|it| it.into_owned()),
            // A mirror that polls with `updated_since` must learn of deletions.
            includes_deleted: includes_deleted.unwrap_or(since.is_some()),
        })
    }

    fn respond(
        &self,
        catalog: &McpCatalog<'_>,
        query: &CatalogQuery,
        cancellation: &Cancellation,
    ) -> Result<Response, CatalogError> {
        let McpCatalogPage { entries, next_cursor } = match self {
            Self::Servers => catalog.list(query, cancellation),
            Self::Versions { name } => catalog.versions(name, query)?,
            Self::Version { name, version } => {
                return Ok(json(StatusCode::OK, &PLAIN_JSON, &catalog.get(name, version, query)?));
            }
        };
        let metadata = McpRegistryListMetadata { count: entries.len(), next_cursor };
        Ok(json(StatusCode::OK, &PLAIN_JSON, &McpRegistryList { servers: entries, metadata }))
    }
}

#[derive(Serialize)]
struct McpRegistryList {
    servers: Vec<Box<RawValue>>,
    metadata: McpRegistryListMetadata,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct McpRegistryListMetadata {
    count: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_cursor: Option<String>,
}

/// Handles the requests of the MCP Registry API.
#[derive(Clone)]
pub(super) struct McpRegistryHandler {
    app: App,
    /// The address that the listener is bound to.
    listen_ip: IpAddr,
    reads: Arc<FairQueue>,
}

impl McpRegistryHandler {
    pub(super) fn new(app: App, listen_ip: IpAddr) -> Self {
        Self { app, listen_ip, reads: Arc::new(FairQueue::new("catalog reads", READS)) }
    }

    pub(super) async fn handle(&self, peer: IpAddr, request: Request<()>) -> Response {
        let mut response = self.respond(peer, request).await.unwrap_or_else(|it| it.render());
        // Any page may read the catalog. No request carries credentials that it could abuse.
        response.headers_mut().insert(ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
        self.app.metrics.record_response(Operation::Other, response.status());
        response
    }

    async fn respond(
        &self,
        peer: IpAddr,
        mut request: Request<()>,
    ) -> Result<Response, McpRegistryError> {
        let app = &self.app;
        app.check_host(self.listen_ip, peer, &request)?;
        if request.method() == Method::OPTIONS {
            return Ok(preflight());
        }
        if request.method() != Method::GET && request.method() != Method::HEAD {
            return Err(McpRegistryError::ReadOnly);
        }
        forwarded::normalize(&mut request, peer, &app.http);
        let address = client_address::verified_address(app, request.headers(), peer);
        if !app.rate_limiter.allows_address(address) {
            app.metrics.rate_limited.inc();
            return Err(McpRegistryError::RateLimited);
        }
        let route =
            McpRegistryRoute::parse(request.uri().path()).ok_or(McpRegistryError::NoRoute)?;
        let query = route.query(request.uri().query().unwrap_or_default())?;
        if !app.node.may_serve() {
            return Err(McpRegistryError::Unavailable);
        }
        if !app.node.has_started() || app.require_instance_lists().await.is_err() {
            return Err(McpRegistryError::Starting);
        }
        let read = app.scan_blocking(&self.reads, move |app, cancellation| {
            let namespaces = app.ai_settings.registry.iter().flat_map(|it| &it.namespaces);
            route.respond(&McpCatalog::new(&app.ai, namespaces), &query, cancellation)
        });
        let response = charge_to_budget(app, read.await??);
        // The budget's error has the format of the Nacos API.
        if response.status() == StatusCode::SERVICE_UNAVAILABLE {
            return Err(McpRegistryError::Overloaded);
        }
        Ok(response)
    }
}

/// Returns the response to a CORS preflight request.
fn preflight() -> Response {
    let mut response = respond(StatusCode::NO_CONTENT, &PLAIN_JSON, "");
    for (name, value) in [
        (ACCESS_CONTROL_ALLOW_METHODS, "GET, HEAD, OPTIONS"),
        // The wildcard does not cover `Authorization`, which some IDEs always send.
        (ACCESS_CONTROL_ALLOW_HEADERS, "Authorization, Content-Type, *"),
        (ACCESS_CONTROL_MAX_AGE, "86400"),
    ] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn route_accepts_encoded_and_plain_slash() {
        let versions = |name: &str| Some(McpRegistryRoute::Versions { name: name.to_owned() });
        let version = |name: &str, version: &str| {
            Some(McpRegistryRoute::Version { name: name.to_owned(), version: version.to_owned() })
        };
        for (path, expected) in [
            ("/v0.1/servers", Some(McpRegistryRoute::Servers)),
            ("/v0/servers/", Some(McpRegistryRoute::Servers)),
            ("/v0.1/servers/a%2Fb/versions", versions("a/b")),
            ("/v0.1/servers/a/b/versions", versions("a/b")),
            ("/v0.1/servers/a/versions/versions", versions("a/versions")),
            ("/v0.1/servers/a%2fb/versions/versions", version("a/b", "versions")),
            ("/v0/servers/a/b/versions/1.0%2Bb+c", version("a/b", "1.0+b+c")),
            ("/v0.1/servers/a%2Fb", None),
            ("/v0.1/servers/a/versions", None),
            ("/v0.1/servers/a%2Fb/versions/1/x", None),
            ("/v1/servers", None),
        ] {
            assert_eq!(McpRegistryRoute::parse(path), expected, "{path}");
        }
    }
}
