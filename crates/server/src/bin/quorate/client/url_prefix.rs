//! Determines what the path of a server URL means.
//!
//! The path can be a reverse proxy's mount point (the prefix under which the proxy serves the
//! node), a Nacos context path such as `/nacos`, or one followed by the other. Quorate's own API is
//! outside the context path, so the two must be distinguished. This module does so with probe
//! requests, which carry no credentials.

use std::time::Duration;

use bytes::Bytes;
use hyper::Method;
use quorate::platform::http_client::{HttpClient, HttpError, HttpRequest, Url};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::endpoints::ServerEndpoint;

/// The context path that the CLI assumes until the server reports another.
pub(super) const DEFAULT_CONTEXT: &str = "/nacos";

/// A route that is served only outside the context path and needs no credentials.
const API_PROBE: &str = "/quorate/v1/login";
/// A route that is also served below the context path. Probing it confirms that the URL ends in the
/// context path.
const CONTEXT_PROBE: &str = "/v1/console/health/liveness";
const MAX_PROBE_BYTES: usize = 1 << 20;

/// The reason that a URL with a path cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum MountError {
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error("the server responded with status {0} to a request for {API_PROBE}")]
    Status(u16),
    #[error(
        "{prefix} is neither a reverse-proxy prefix nor the context path of this server; a Quorate \
         server responds at {found}"
    )]
    WrongPrefix { prefix: String, found: String },
    #[error(
        "no Quorate API was found under {0}; check that the server is Quorate rather than Nacos, and \
         that a reverse proxy forwards {0}/quorate/ to /quorate/"
    )]
    NotFound(String),
}

struct ProbeResponse {
    status: u16,
    body: Bytes,
}

/// The response of [`API_PROBE`].
#[derive(Deserialize)]
struct LoginProviders {
    #[serde(rename = "issuers")]
    _issuers: IgnoredAny,
}

/// Returns the mount point: the part of the endpoint's path that must precede every request path.
///
/// The rest of the path is ignored only if the server confirms that it is the context path.
/// Otherwise a mistyped prefix could send requests to another cluster behind the same proxy.
pub(super) async fn find(
    client: &HttpClient,
    endpoint: &ServerEndpoint,
    timeout: Duration,
) -> Result<String, MountError> {
    let origin = endpoint.origin();
    let prefix = &endpoint.prefix;
    if prefix.is_empty() {
        return Ok(String::new());
    }
    let is_api = |ProbeResponse { status, body }: &ProbeResponse| {
        *status == 200 && serde_json::from_slice::<LoginProviders>(body).is_ok()
    };
    let response = get(client, format!("{origin}{prefix}{API_PROBE}"), timeout).await?;
    if is_api(&response) {
        return Ok(prefix.clone());
    }
    if !matches!(response.status, 200 | 404) {
        return Err(MountError::Status(response.status));
    }
    let mut mount = prefix.clone();
    while let Some(slash) = mount.rfind('/') {
        mount.truncate(slash);
        if is_api(&get(client, format!("{origin}{mount}{API_PROBE}"), timeout).await?) {
            let ProbeResponse { status, body } =
                get(client, format!("{origin}{prefix}{CONTEXT_PROBE}"), timeout).await?;
            // People copy `/nacos` from a client's settings and `/console` from a browser, so accept
            // both even if the probe fails.
            let rest = prefix.strip_prefix(mount.as_str());
            if status == 200 && body == "OK" || matches!(rest, Some(DEFAULT_CONTEXT | "/console")) {
                return Ok(mount);
            }
            return Err(MountError::WrongPrefix { prefix: prefix.clone(), found: origin + &mount });
        }
    }
    Err(MountError::NotFound(prefix.clone()))
}

async fn get(
    client: &HttpClient,
    url: String,
    timeout: Duration,
) -> Result<ProbeResponse, HttpError> {
    let url = Url::parse(&url).map_err(|error| HttpError::Setup(error.to_string()))?;
    let method = Method::GET;
    let headers = Vec::new();
    let body = Bytes::new();
    let response = client.send(HttpRequest { method, url, headers, body, timeout }).await?;
    Ok(ProbeResponse {
        status: response.status().as_u16(),
        body: response.body(MAX_PROBE_BYTES).await?,
    })
}

/// Returns the context path that a 404 page reports, without a trailing slash. The server adds this
/// hint (`http::context::hint`) when a Nacos route is requested under another context path.
pub(super) fn reported_context(page: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    struct ProbeErrorBody {
        message: String,
    }
    let ProbeErrorBody { message } = serde_json::from_slice(page).ok()?;
    let hint = message.strip_prefix("No static resource ")?;
    let (_, rest) = hint.rsplit_once("context path is ")?;
    let is_path = |c: &char| c.is_ascii_alphanumeric() || "-_.~/".contains(*c);
    let context: String = rest.trim_start_matches('"').chars().take_while(is_path).collect();
    context.starts_with('/').then(|| context.trim_end_matches(['/', '.']).to_owned())
}
