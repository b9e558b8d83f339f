//! A client that connects only to addresses that its creator has checked.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use reqwest::Client;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use rustls::ClientConfig;

use super::error::HttpError;
use super::proxy::ProxySettings;
use super::{HttpClient, HttpClientOptions};

/// A resolver that returns the same addresses for every name.
struct FixedResolver(Vec<SocketAddr>);

impl Resolve for FixedResolver {
    fn resolve(&self, _: Name) -> Resolving {
        let addresses: Addrs = Box::new(self.0.clone().into_iter());
        Box::pin(std::future::ready(Ok(addresses)))
    }
}

impl HttpClient {
    /// Creates a client that resolves every host name to `addresses` and uses no proxy. A second DNS
    /// lookup could return an address that was never checked. A URL with an IP address is not
    /// resolved, so that address must be the one that was checked.
    ///
    /// # Errors
    /// [`HttpError::Setup`] if TLS cannot be configured.
    pub(crate) fn pinned(
        tls: Option<ClientConfig>,
        addresses: Vec<SocketAddr>,
        connect_timeout: Duration,
    ) -> Result<Self, HttpError> {
        let builder = Client::builder().dns_resolver(Arc::new(FixedResolver(addresses)));
        let proxies = ProxySettings::default();
        Self::build(builder, HttpClientOptions { tls, proxies, connect_timeout })
    }
}
