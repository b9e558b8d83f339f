//! Server addresses: parses `--server` and `--from`, and finds the node of a data directory.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, bail};
use hyper::Uri;
use serde::Deserialize;
use tokio::sync::OnceCell;

const DEFAULT_PORT: u16 = 8848;

/// A value of `--server` or `--from` that is not a list of HTTP URLs.
#[derive(Debug, thiserror::Error)]
#[error(
    "invalid server address {0:?}: expected http://HOST:PORT or https://HOST:PORT, optionally with \
     a path prefix; the URLs in a list must all have the same scheme"
)]
pub(crate) struct InvalidServer(String);

/// One server URL.
#[derive(Debug, Clone)]
pub(crate) struct ServerEndpoint {
    pub(super) is_tls: bool,
    /// `HOST:PORT`.
    pub(crate) address: String,
    /// The path of the URL without a trailing slash: a reverse proxy's mount point, a Nacos context
    /// path, both, or empty.
    pub(crate) prefix: String,
    /// The leading part of `prefix` under which a reverse proxy serves the node. It is set once
    /// probe requests have determined it.
    pub(super) mount: Arc<OnceCell<String>>,
}

impl ServerEndpoint {
    fn parse(text: &str, scheme: &str) -> Option<Self> {
        let url = if text.contains("://") { text.to_owned() } else { format!("{scheme}://{text}") };
        let uri = url.parse::<Uri>().ok().filter(|uri| uri.scheme_str() == Some(scheme))?;
        let host = uri.host().filter(|host| !host.is_empty())?;
        // `Uri` reports an out-of-range port as absent. Check the text for a port, so that an
        // invalid one is rejected instead of replaced by the default.
        let has_port = !uri.authority()?.as_str().ends_with(host);
        let port = if has_port { uri.port_u16()? } else { DEFAULT_PORT };
        let segments: Vec<_> = uri.path().split('/').filter(|it| !it.is_empty()).collect();
        if segments.iter().any(|segment| matches!(*segment, "." | "..")) {
            return None;
        }
        Some(Self {
            is_tls: scheme == "https",
            address: format!("{}:{port}", host.to_ascii_lowercase()),
            prefix: segments.iter().map(|segment| format!("/{segment}")).collect(),
            mount: Arc::default(),
        })
    }

    /// Returns the URL without its path.
    pub(crate) fn origin(&self) -> String {
        format!("{}://{}", if self.is_tls { "https" } else { "http" }, self.address)
    }

    /// Returns the URL in a canonical form.
    pub(crate) fn url(&self) -> String {
        self.origin() + &self.prefix
    }

    fn is_loopback(&self) -> bool {
        let host = self.address.rsplit_once(':').map_or("", |(host, _)| host);
        host == "localhost" || quorate_core::ip::parse(host).is_some_and(|ip| ip.is_loopback())
    }
}

/// The interchangeable nodes that `--server` or `--from` lists.
#[derive(Debug, Clone)]
pub(crate) struct ServerEndpoints {
    pub(crate) nodes: Vec<ServerEndpoint>,
}

impl ServerEndpoints {
    /// Parses a comma-separated list of URLs or addresses. The scheme of the first applies to all.
    ///
    /// # Errors
    /// An entry is malformed or has another scheme.
    pub(crate) fn parse(server: &str) -> Result<Self, InvalidServer> {
        let first = server.split(',').next().unwrap_or_default().trim();
        let scheme = first.split_once("://").map_or("http", |(scheme, _)| scheme);
        let nodes: Option<_> =
            server.split(',').map(|text| ServerEndpoint::parse(text.trim(), scheme)).collect();
        let nodes = nodes.filter(|_| matches!(scheme, "http" | "https"));
        nodes.map(|nodes| Self { nodes }).ok_or_else(|| InvalidServer(server.to_owned()))
    }

    pub(crate) fn is_tls(&self) -> bool {
        self.nodes.iter().any(|node| node.is_tls)
    }

    /// Returns the canonical URL of each node.
    pub(crate) fn urls(&self) -> Vec<String> {
        self.nodes.iter().map(ServerEndpoint::url).collect()
    }

    /// Returns true if every endpoint is on this host: it has a loopback address, or it is the node
    /// that uses `data_dir`. The second case covers a node that does not listen on loopback.
    pub(super) fn are_local(&self, data_dir: &Path) -> bool {
        self.nodes.iter().all(ServerEndpoint::is_loopback) || {
            let local = node_address(data_dir).map(|address| address.to_string());
            local.is_ok_and(|local| self.nodes.iter().all(|node| node.address == local))
        }
    }
}

/// The field of `ports.json` that locates the HTTP listener.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct PortsFile {
    http_address: SocketAddr,
}

/// Returns the HTTP address of the node that uses `data_dir`, from its `ports.json`.
///
/// # Errors
/// The file is missing, unreadable or malformed.
pub(crate) fn node_address(data_dir: &Path) -> anyhow::Result<SocketAddr> {
    let path = data_dir.join("ports.json");
    let context = || format!("cannot read {}", path.display());
    let bytes = match std::fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            bail!("no node was started in {}: pass --data-dir or --server", data_dir.display())
        }
        read => read.with_context(context)?,
    };
    let ports: PortsFile = serde_json::from_slice(&bytes).with_context(context)?;
    Ok(ports.http_address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_accepts_urls_addresses_and_prefixes() {
        for (server, expected) in [
            ("http://127.0.0.1:8848", Some("http://127.0.0.1:8848")),
            ("http://Node-1", Some("http://node-1:8848")),
            ("node-1:18848", Some("http://node-1:18848")),
            ("http://[::1]:1/", Some("http://[::1]:1")),
            ("http://[::1]", Some("http://[::1]:8848")),
            ("https://node-1", Some("https://node-1:8848")),
            ("https://proxy:443/a//b/", Some("https://proxy:443/a/b")),
            ("http://a:1/nacos/#/login", Some("http://a:1/nacos")),
            ("http://a:1, b,http://c:3/nacos", Some("http://a:1 http://b:8848 http://c:3/nacos")),
            ("http://a:1,https://b:1", None),
            ("http://a:88488", None),
            ("http://a:1/b/../c", None),
            ("ftp://node-1", None),
            ("", None),
        ] {
            let urls = ServerEndpoints::parse(server).map(|it| it.urls().join(" "));
            assert_eq!(urls.ok().as_deref(), expected, "{server}");
        }
    }
}
