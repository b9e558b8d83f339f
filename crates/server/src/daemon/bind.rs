//! Binds the node's listen addresses and explains bind errors.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use quorate_raft::node::Node;
use quorate_raft::types::{Member, NodeId};
use tokio::net::{TcpListener, TcpSocket, UdpSocket};

use crate::api::dns::DnsSockets;
use crate::platform::fd_limit::LISTEN_BACKLOG;
use crate::settings::endpoint::Endpoint;
use crate::settings::{SettingNames, Settings};

/// Maximum time that startup waits for the Raft membership before it skips the reachability check.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(3);

/// The node's listening sockets.
pub(crate) struct Listeners {
    pub(crate) http: TcpListener,
    pub(crate) grpc: TcpListener,
    pub(crate) peer: TcpListener,
    pub(crate) dns: Option<DnsSockets>,
    pub(crate) mcp_registry: Option<TcpListener>,
}

impl Listeners {
    /// Binds all listen addresses.
    ///
    /// # Errors
    /// Lists each address that failed, with its setting and the fix.
    pub(crate) async fn bind(node_settings: &Settings) -> anyhow::Result<Self> {
        let http = listen(&node_settings.http_listen).await;
        let grpc = listen(&node_settings.grpc_listen).await;
        let peer = listen(&node_settings.peer_listen).await;
        let dns = match &node_settings.dns_listen {
            Some(endpoint) => listen_dns(endpoint).await.map(Some),
            None => Ok(None),
        };
        let dns_listen = node_settings.dns_listen.as_ref().unwrap_or(&node_settings.http_listen);
        let registry_listen = node_settings.ai.registry.as_ref().map(|registry| &registry.listen);
        let mcp_registry = match registry_listen {
            Some(endpoint) => listen(endpoint).await.map(Some),
            None => Ok(None),
        };
        let registry_listen = registry_listen.unwrap_or(&node_settings.http_listen);
        let results = [
            ("http_listen", &node_settings.http_listen, http.as_ref().err()),
            ("grpc_listen", &node_settings.grpc_listen, grpc.as_ref().err()),
            ("peer_listen", &node_settings.peer_listen, peer.as_ref().err()),
            ("dns_listen", dns_listen, dns.as_ref().err()),
            ("mcp_registry_listen", registry_listen, mcp_registry.as_ref().err()),
        ];
        let reason: Vec<_> = results
            .into_iter()
            .filter_map(|(key, endpoint, error)| {
                Some(bind_error(&node_settings.names, key, endpoint, error?))
            })
            .collect();
        match (http, grpc, peer, dns, mcp_registry) {
            (Ok(http), Ok(grpc), Ok(peer), Ok(dns), Ok(mcp_registry)) => {
                Ok(Self { http, grpc, peer, dns, mcp_registry })
            }
            _ => Err(anyhow::anyhow!("cannot bind listen addresses:\n{}", reason.join("\n"))),
        }
    }
}

/// Fails if this node's peer port defaulted to loopback although its cluster has members on other
/// hosts. That happens when a member is started without its cluster secret.
///
/// # Errors
/// Names the members that cannot reach this node, and the fix.
pub(crate) async fn check_reachable(node_settings: &Settings, node: &Node) -> anyhow::Result<()> {
    if !node_settings.is_standalone {
        return Ok(());
    }
    // The member list is available at once unless the disk stalls. A stall is reported elsewhere,
    // so a timeout just skips this check.
    let members = tokio::time::timeout(MEMBERS_TIMEOUT, node.wait_for_members()).await;
    let remote = remote_peers(&members.unwrap_or_default(), node.id());
    anyhow::ensure!(
        remote.is_empty(),
        "{}: required because this node is in a cluster with {remote}; set it to the file that \
         contains the cluster secret",
        node_settings.names.get("cluster_secret_file"),
    );
    Ok(())
}

/// Returns the comma-separated peer addresses of the members on other hosts.
fn remote_peers(members: &[(NodeId, Member)], local_id: NodeId) -> String {
    let is_remote = |peer: &str| Endpoint::parse(peer).is_ok_and(|peer| !peer.is_loopback());
    let others = members.iter().filter(|(id, member)| *id != local_id && is_remote(&member.peer));
    let others: Vec<&str> = others.map(|(_, member)| member.peer.as_str()).collect();
    others.join(", ")
}

/// Formats a bind error with the setting that specifies the address.
fn bind_error(names: &SettingNames, key: &str, endpoint: &Endpoint, error: &io::Error) -> String {
    let step = match key {
        "grpc_listen" => " + 1000",
        "peer_listen" => " - 1000",
        _ => "",
    };
    let origin = if names.has(key) {
        String::new()
    } else if step.is_empty() {
        " (default)".to_owned()
    } else {
        format!(" (default: {} port{step})", names.get("http_listen"))
    };
    let kind = error.kind();
    let reason = if kind == io::ErrorKind::AddrInUse {
        "is in use by another process; stop that process or choose another port".to_owned()
    } else if kind == io::ErrorKind::AddrNotAvailable {
        "is not a local address; use an address of this host, or 0.0.0.0 for all interfaces"
            .to_owned()
    } else if kind == io::ErrorKind::PermissionDenied {
        format!("cannot be bound: {error}; use a port of 1024 or higher")
    } else {
        format!("cannot be bound: {error}")
    };
    format!("{}: {endpoint}{origin} {reason}", names.get(key))
}

/// Resolves an endpoint, and binds the first of its addresses that can be bound.
#[expect(
    clippy::disallowed_methods,
    reason = "a node resolves its own name once, before it serves"
)]
async fn listen(endpoint: &Endpoint) -> io::Result<TcpListener> {
    let addresses = tokio::net::lookup_host(endpoint.to_string()).await?;
    let mut last_error = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in addresses {
        match bind(address) {
            Ok(listener) => return Ok(listener),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

/// Binds UDP and TCP to the same port. For port 0, retries to find one that is free for both.
async fn listen_dns(endpoint: &Endpoint) -> io::Result<DnsSockets> {
    let tries = if endpoint.port() == 0 { 16 } else { 1 };
    let mut last_error = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for _ in 0..tries {
        let tcp = listen(endpoint).await?;
        match UdpSocket::bind(tcp.local_addr()?).await {
            Ok(udp) => return Ok(DnsSockets { udp, tcp }),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(LISTEN_BACKLOG)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::schema::RawSettings;

    async fn bind(http: SocketAddr) -> Result<Listeners, String> {
        let flag = |key| (key == "http_listen").then(|| http.to_string());
        let settings = RawSettings::collect(|setting| flag(setting.key), |_| None, None);
        let node_settings = Settings::from_raw(settings).unwrap();
        Listeners::bind(&node_settings).await.map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn bind_error_names_each_setting_in_use() {
        // Avoid 127.0.0.1, where the outgoing connections of other tests can take any port.
        let probe = std::net::TcpListener::bind("127.2.3.4:0").unwrap();
        let http = probe.local_addr().unwrap();
        drop(probe);
        let first = bind(http).await.unwrap();
        let at = |step: i32| format!("127.2.3.4:{}", i32::from(http.port()) + step);
        let advice = "is in use by another process; stop that process or choose another port";
        assert_eq!(
            bind(http).await.map(drop).unwrap_err().lines().collect::<Vec<_>>(),
            [
                "cannot bind listen addresses:".to_owned(),
                format!("--http-listen: {} {advice}", at(0)),
                format!(
                    "--grpc-listen: {} (default: --http-listen port + 1000) {advice}",
                    at(1000)
                ),
                format!(
                    "--peer-listen: {} (default: --http-listen port - 1000) {advice}",
                    at(-1000)
                ),
            ]
        );
        drop(first);
        assert!(bind(http).await.is_ok());
    }

    #[test]
    fn remote_peers_exclude_loopback_and_self() {
        let member = |id, peer: &str| (id, Member { peer: peer.to_owned(), ..Member::default() });
        let here = [member(1, "10.0.0.1:7848"), member(2, "127.0.0.1:7849")];
        assert_eq!(remote_peers(&here, 1), "");
        let there = [member(1, "127.0.0.1:7848"), member(2, "b:7848"), member(3, "10.0.0.3:7848")];
        assert_eq!(remote_peers(&there, 1), "b:7848, 10.0.0.3:7848");
    }

    #[test]
    fn other_bind_errors_suggest_a_fix() {
        let message = |key, kind| {
            bind_error(
                &SettingNames::default(),
                key,
                &Endpoint::loopback(53),
                &io::Error::from(kind),
            )
        };
        assert_eq!(
            message("http_listen", io::ErrorKind::AddrNotAvailable),
            "--http-listen: 127.0.0.1:53 (default) is not a local address; use an address of \
             this host, or 0.0.0.0 for all interfaces"
        );
        assert!(
            message("dns_listen", io::ErrorKind::PermissionDenied)
                .contains("a port of 1024 or higher")
        );
    }
}
