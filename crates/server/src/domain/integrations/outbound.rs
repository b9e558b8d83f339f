//! Requests to endpoints. Each request resolves the host, checks the addresses, and connects only to
//! those that passed. It follows no redirect and uses no proxy.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use hyper::header::RETRY_AFTER;
use hyper::{Method, StatusCode};
use parking_lot::Mutex;
use quorate_raft::blocking::spawn_blocking;
use quorate_raft::resolver::SERVERS;
use quorate_raft::types::Member;
use rustls::ClientConfig;
use tokio::sync::OnceCell;

use super::Integrations;
use super::endpoint::{self, OutboundEndpoint};
use super::error::OutboundError;
use super::pacing::parse_retry_after;
use super::records::IntegrationRecord as _;
use crate::codec::form::encoded;
use crate::platform::address_filter::AddressFilter;
use crate::platform::clock;
use crate::platform::http_client::{HttpClient, HttpError, HttpRequest, HttpResponse, Url};
use crate::platform::tls::files::client_config;

/// Timeout for name resolution, and separately for the request and its response body.
const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_RESPONSE_BYTES: usize = 256 << 10;

/// A request whose target has not been checked yet.
pub(super) struct OutboundRequest<'a> {
    pub(super) method: Method,
    /// The path to append to the endpoint's URL, or an empty string.
    pub(super) path: &'a str,
    pub(super) query: &'a [(&'a str, &'a str)],
    pub(super) headers: Vec<(&'static str, &'a str)>,
    pub(super) body: Bytes,
}

/// A response whose body has not been read yet.
#[derive(Debug)]
pub(crate) struct OutboundResponse {
    pub(crate) status: StatusCode,
    endpoint: String,
    inner: HttpResponse,
}

impl OutboundResponse {
    /// Returns the delay that the `Retry-After` header requests.
    pub(super) fn retry_after(&self) -> Option<Duration> {
        parse_retry_after(self.inner.headers().get(RETRY_AFTER)?.to_str().ok()?, clock::unix_ms())
    }

    /// Reads the body. It may hold another system's data, so never show or log it.
    ///
    /// # Errors
    /// The body exceeds 256 KiB, the request times out, or the connection fails.
    pub(crate) async fn body(self) -> Result<Bytes, OutboundError> {
        let Self { status: _, endpoint: name, inner } = self;
        inner.body(MAX_RESPONSE_BYTES).await.map_err(|error| OutboundError::Request { name, error })
    }
}

/// A client that connects only to `addresses`.
struct PinnedClient {
    is_tls: bool,
    addresses: Vec<SocketAddr>,
    client: HttpClient,
}

/// The client of each endpoint. It is reused, with its connections, while the addresses stay the same.
#[derive(Default)]
pub(super) struct OutboundClients {
    tls: OnceCell<ClientConfig>,
    by_endpoint: Mutex<HashMap<String, PinnedClient>>,
}

impl OutboundClients {
    async fn get(
        &self,
        name: &str,
        url: &Url,
        addresses: Vec<SocketAddr>,
    ) -> Result<HttpClient, HttpError> {
        let is_tls = url.scheme() == "https";
        let tls = if is_tls { Some(self.tls.get_or_try_init(load_tls).await?) } else { None };
        let mut clients = self.by_endpoint.lock();
        if let Some(cached) = clients.get(name)
            && cached.is_tls == is_tls
            && cached.addresses == addresses
        {
            return Ok(cached.client.clone());
        }
        let client = HttpClient::pinned(tls.cloned(), addresses.clone(), TIMEOUT)?;
        // The map can be this large only if it holds clients of deleted endpoints.
        if clients.len() > OutboundEndpoint::LIMIT {
            clients.clear();
        }
        clients.insert(name.to_owned(), PinnedClient { is_tls, addresses, client: client.clone() });
        Ok(client)
    }
}

async fn load_tls() -> Result<ClientConfig, HttpError> {
    let loaded = spawn_blocking(|| client_config(&[])).await;
    let loaded = loaded.map_err(|error| HttpError::Setup(error.to_string()))?;
    loaded.map_err(|error| HttpError::Setup(error.to_string()))
}

/// Returns whether a path can be appended to an endpoint's URL without leaving that URL's path.
pub(crate) fn is_valid_path(path: &str) -> bool {
    let is_plain = |it: char| it.is_ascii_graphic() && !matches!(it, '?' | '#' | '%' | '\\' | ';');
    (path.is_empty() || path.starts_with('/'))
        && path.chars().all(is_plain)
        && !path.split('/').any(|segment| matches!(segment, "." | ".."))
}

fn target_url(base: &str, path: &str, query: &[(&str, &str)]) -> Option<Url> {
    let mut url = Url::parse(base).ok().filter(|_| is_valid_path(path))?;
    if !path.is_empty() {
        let joined = format!("{}{path}", url.path().trim_end_matches('/'));
        url.set_path(&joined);
    }
    if !query.is_empty() {
        url.query_pairs_mut().extend_pairs(query);
    }
    Some(url)
}

/// Resolves a URL to the addresses that a request may connect to.
async fn allowed_addresses(
    allowlist: &AddressFilter,
    name: &str,
    url: &Url,
    members: impl FnOnce() -> Vec<Member>,
) -> Result<Vec<SocketAddr>, OutboundError> {
    let unresolved = || OutboundError::Resolve(name.to_owned());
    let (host, port) = url.host_str().zip(url.port_or_known_default()).ok_or_else(unresolved)?;
    // Unlike health checks, apply the strict rules in every auth mode.
    let found = allowlist.allowed_addresses(SERVERS.look_up(host), port, TIMEOUT, true, members);
    let mut addresses = found.await.map_err(|_| unresolved())?;
    if addresses.is_empty() {
        return Err(OutboundError::AddressDenied(name.to_owned()));
    }
    // DNS servers rotate their records, which should not replace the cached client.
    addresses.sort_unstable();
    Ok(addresses)
}

impl Integrations {
    /// Sends a GET request to an endpoint on behalf of a namespace. `path` and `query` are appended
    /// to the endpoint's URL.
    ///
    /// # Errors
    /// The endpoint is missing or not allowed, or there is no response.
    pub(crate) async fn get(
        &self,
        name: &str,
        namespace: &str,
        path: &str,
        query: &[(&str, &str)],
    ) -> Result<OutboundResponse, OutboundError> {
        let endpoint = self.endpoint_for(name, namespace)?;
        let method = Method::GET;
        let headers = Vec::new();
        let body = Bytes::new();
        self.send(name, &endpoint, OutboundRequest { method, path, query, headers, body }).await
    }

    /// Like [`Self::get`], but sends the parameters as the form body of a POST request.
    ///
    /// # Errors
    /// See [`Self::get`].
    pub(crate) async fn post_form(
        &self,
        name: &str,
        namespace: &str,
        path: &str,
        form: &[(&str, &str)],
    ) -> Result<OutboundResponse, OutboundError> {
        let endpoint = self.endpoint_for(name, namespace)?;
        let pairs: Vec<_> = form
            .iter()
            .map(|(name, value)| format!("{}={}", encoded(name), encoded(value)))
            .collect();
        let request = OutboundRequest {
            method: Method::POST,
            path,
            query: &[],
            headers: vec![("content-type", "application/x-www-form-urlencoded")],
            body: pairs.join("&").into(),
        };
        self.send(name, &endpoint, request).await
    }

    fn endpoint_for(&self, name: &str, namespace: &str) -> Result<OutboundEndpoint, OutboundError> {
        endpoint::find_for_namespace(&self.node.store().snapshot(), name, namespace)
    }

    pub(super) async fn send(
        &self,
        name: &str,
        endpoint: &OutboundEndpoint,
        request: OutboundRequest<'_>,
    ) -> Result<OutboundResponse, OutboundError> {
        let OutboundRequest { method, path, query, headers, body } = request;
        let url = target_url(&endpoint.url, path, query);
        let url = url.ok_or_else(|| OutboundError::Path(name.to_owned()))?;
        let stored = self.decrypt_headers(name, endpoint).ok_or_else(|| {
            OutboundError::Decrypt { kind: OutboundEndpoint::KIND, name: name.to_owned() }
        })?;
        let members = || self.node.members().into_iter().map(|(_, member)| member).collect();
        let addresses = allowed_addresses(&self.allowlist, name, &url, members).await?;
        let failed = |error| OutboundError::Request { name: name.to_owned(), error };
        let client = self.clients.get(name, &url, addresses).await.map_err(failed)?;
        let mut headers: Vec<(&str, &str)> = headers;
        headers.extend(stored.iter().map(|(header, value)| (*header, value.as_str())));
        let request = HttpRequest { method, url, headers, body, timeout: TIMEOUT };
        let inner = client.send(request).await.map_err(failed)?;
        Ok(OutboundResponse { status: inner.status(), endpoint: name.to_owned(), inner })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The hosts are IP literals and the policy has no ports of its own, so no socket is opened.
    #[tokio::test]
    async fn reserved_and_unlisted_addresses_are_denied() {
        for (networks, host, expected) in [
            ("", "192.0.2.1", true),
            ("", "[2001:db8::1]", true),
            ("", "127.0.0.1", false),
            ("", "0x7f.1", false),
            ("", "[::1]", false),
            ("", "0.0.0.0", false),
            ("", "169.254.169.254", false),
            ("", "2852039166", false),
            ("", "[::ffff:169.254.169.254]", false),
            ("", "[fe80::1]", false),
            ("", "100.100.100.200", false),
            ("", "[fd00:ec2::254]", false),
            ("", "224.0.0.1", false),
            ("192.0.2.0/24", "192.0.2.1", true),
            ("192.0.2.0/24", "198.51.100.1", false),
        ] {
            let networks = networks.split_whitespace().map(|it| it.parse().unwrap()).collect();
            let allowlist = AddressFilter { networks, ..AddressFilter::default() };
            let url = Url::parse(&format!("http://{host}/")).unwrap();
            let error = allowed_addresses(&allowlist, "e", &url, Vec::new).await.err();
            assert_eq!(
                error,
                (!expected).then(|| OutboundError::AddressDenied("e".into())),
                "{host}"
            );
        }
    }

    #[test]
    fn path_and_query_stay_below_endpoint_url() {
        let url = |path: &str, query: &[(&str, &str)]| {
            target_url("http://a.example/base/?k=1", path, query).map(String::from)
        };
        assert_eq!(url("", &[]).unwrap(), "http://a.example/base/?k=1");
        assert_eq!(url("/x", &[("q", "a&b#")]).unwrap(), "http://a.example/base/x?k=1&q=a%26b%23");
        for path in ["x", "/..", "/a/../..", "/%2e%2e", "/..;/a", "/a?b", "/a#b", "/a\\b", "/.\t."]
        {
            assert_eq!(url(path, &[]), None, "{path}");
        }
    }
}
