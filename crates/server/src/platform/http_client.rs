//! The HTTP client for OIDC providers, S3, webhooks and rollout gates, and for the CLI.
//!
//! The client never follows a redirect and never repeats a request that may have reached the
//! server. Instance health checks do not use it, because they must connect to exactly the address
//! that the allowlist approved.

mod error;
mod pinned;
mod proxy;
mod streaming;
#[cfg(test)]
mod tests;

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use hyper::header::HeaderMap;
use hyper::{Method, StatusCode};
use quorate_raft::resolver::SERVERS;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::{Client, ClientBuilder, Proxy, redirect, retry};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::{ClientConfig, RootCertStore};

pub use reqwest::Url;

pub use self::error::HttpError;
pub use self::proxy::ProxySettings;
pub(crate) use self::proxy::is_loopback;

/// The `User-Agent` of every request. Web application firewalls commonly block requests that have
/// none.
const USER_AGENT: &str = concat!("quorate/", env!("CARGO_PKG_VERSION"));

/// Maximum idle time of a connection that is reused. The CLI does not notice a closed connection
/// while it waits for an editor or a prompt, and a write that fails on one cannot be retried.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// Connection settings of an [`HttpClient`].
pub struct HttpClientOptions {
    /// TLS configuration. `None` if the client requests only `http://` URLs.
    pub tls: Option<ClientConfig>,
    pub proxies: ProxySettings,
    /// Timeout for name resolution, the TCP connection, the proxy tunnel and the TLS handshake.
    pub connect_timeout: Duration,
}

/// An outgoing request.
pub struct HttpRequest<'a> {
    pub method: Method,
    pub url: Url,
    pub headers: Vec<(&'a str, &'a str)>,
    pub body: Bytes,
    /// Timeout from connecting until the end of the response body.
    pub timeout: Duration,
}

/// A response whose body has not been read yet.
#[derive(Debug)]
pub struct HttpResponse {
    inner: reqwest::Response,
    timeout: Duration,
}

/// An HTTP/1.1 client. Clones share one connection pool.
#[derive(Clone)]
pub struct HttpClient {
    inner: Client,
    proxies: Arc<ProxySettings>,
}

/// The adapter through which `reqwest` uses the node's resolver.
struct ServerResolver {
    timeout: Duration,
}

impl Resolve for ServerResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let timeout = self.timeout;
        Box::pin(async move {
            let addresses = SERVERS.look_up(name.as_str()).addresses(0, timeout).await?;
            Ok(Box::new(addresses.into_iter()) as Addrs)
        })
    }
}

impl HttpClient {
    /// Creates a client.
    ///
    /// # Errors
    /// [`HttpError::Setup`] if TLS cannot be configured.
    pub fn new(options: HttpClientOptions) -> Result<Self, HttpError> {
        let resolver = Arc::new(ServerResolver { timeout: options.connect_timeout });
        Self::with_builder(Client::builder().dns_resolver(resolver), options)
    }

    fn with_builder(builder: ClientBuilder, options: HttpClientOptions) -> Result<Self, HttpError> {
        // Resolve `localhost` to loopback without DNS. Requests to it may skip TLS and the proxy,
        // so they must not reach another host.
        let localhost: [SocketAddr; 2] =
            [(Ipv4Addr::LOCALHOST, 0).into(), (Ipv6Addr::LOCALHOST, 0).into()];
        Self::build(builder.resolve_to_addrs("localhost", &localhost), options)
    }

    fn build(builder: ClientBuilder, options: HttpClientOptions) -> Result<Self, HttpError> {
        let HttpClientOptions { tls, proxies, connect_timeout } = options;
        let tls = match tls {
            Some(tls) => tls,
            // Without TLS, load no CA certificates. Reading the system trust store would slow down
            // every command and readiness probe.
            None => without_roots().map_err(|error| HttpError::Setup(error.to_string()))?,
        };
        let proxies = Arc::new(proxies);
        let selector = Arc::clone(&proxies);
        let inner = builder
            .tls_backend_preconfigured(tls)
            .user_agent(USER_AGENT)
            .redirect(redirect::Policy::none())
            .retry(retry::never())
            // Ignoring the error of `select` is safe, because `send` has already rejected the
            // requests for which it fails.
            .proxy(Proxy::custom(move |url| selector.select(url).ok().flatten().cloned()))
            .connect_timeout(connect_timeout)
            .pool_idle_timeout(IDLE_TIMEOUT)
            .build()
            .map_err(|error| HttpError::setup(&error))?;
        Ok(Self { inner, proxies })
    }

    /// Sends a request and waits for the response headers.
    ///
    /// # Errors
    /// Any [`HttpError`]. [`HttpError::is_unsent`] tells whether the request can safely be repeated.
    pub async fn send(&self, request: HttpRequest<'_>) -> Result<HttpResponse, HttpError> {
        let HttpRequest { method, url, headers, body, timeout } = request;
        let proxy = self.proxies.select(&url)?;
        let mut request = self.inner.request(method, url).timeout(timeout).body(body);
        for (name, value) in headers {
            // As a string, the value could not have non-ASCII characters.
            request = request.header(name, value.as_bytes());
        }
        match request.send().await {
            Ok(inner) => Ok(HttpResponse { inner, timeout }),
            Err(error) => Err(HttpError::classify(&error, proxy, timeout)),
        }
    }
}

impl HttpResponse {
    pub fn status(&self) -> StatusCode {
        self.inner.status()
    }

    pub fn headers(&self) -> &HeaderMap {
        self.inner.headers()
    }

    /// Reads the complete body.
    ///
    /// # Errors
    /// The body exceeds `max_bytes`, the request times out, or the connection fails.
    pub async fn body(mut self, max_bytes: usize) -> Result<Bytes, HttpError> {
        let mut body = BytesMut::new();
        loop {
            let chunk = self.inner.chunk().await;
            match chunk.map_err(|error| HttpError::classify(&error, None, self.timeout))? {
                None => return Ok(body.freeze()),
                Some(chunk) if chunk.len() > max_bytes - body.len() => {
                    return Err(HttpError::TooLarge(max_bytes));
                }
                Some(chunk) => body.extend_from_slice(&chunk),
            }
        }
    }
}

/// Returns a TLS configuration that trusts no server.
fn without_roots() -> Result<ClientConfig, rustls::Error> {
    let builder = ClientConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()?;
    Ok(builder.with_root_certificates(RootCertStore::empty()).with_no_client_auth())
}
