//! Binds the node's listen addresses and explains bind errors.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use quorate_raft::node::Node;
use quorate_raft::types::{Member, NodeId};
use tokio::net::{TcpListener, TcpSocket, UdpSocket};

use crate::config::endpoint::Endpoint;
use crate::config::{Config, SettingNames};

/// Accept queue length, sized for many clients that reconnect at once.
const BACKLOG: u32 = 4096;
/// Maximum time that startup waits for the member list.
const MEMBERS_LIMIT: Duration = Duration::from_secs(3);

/// The UDP and TCP sockets for DNS, which share a port.
#[derive(Debug)]
pub(crate) struct DnsSockets {
    pub(crate) udp: UdpSocket,
    pub(crate) tcp: TcpListener,
}

/// The node's listening sockets.
pub(crate) struct Listeners {
    pub(crate) http: TcpListener,
    pub(crate) grpc: TcpListener,
    pub(crate) peer: TcpListener,
    pub(crate) dns: Option<DnsSockets>,
}

impl Listeners {
    /// Binds all listen addresses.
    ///
    /// # Errors
    /// Lists each address that failed, with its setting and the fix.
    pub(crate) async fn bind(config: &Config) -> anyhow::Result<Self> {
        let http = listen(&config.http_listen).await;
        let grpc = listen(&config.grpc_listen).await;
        let peer = listen(&config.peer_listen).await;
        let dns = match &config.dns_listen {
            Some(endpoint) => listen_dns(endpoint).await.map(Some),
            None => Ok(None),
        };
        let dns_listen = config.dns_listen.as_ref().unwrap_or(&config.http_listen);
        let refused = [
            ("http_listen", &config.http_listen, http.as_ref().err()),
            ("grpc_listen", &config.grpc_listen, grpc.as_ref().err()),
            ("peer_listen", &config.peer_listen, peer.as_ref().err()),
            ("dns_listen", dns_listen, dns.as_ref().err()),
        ];
        let why: Vec<_> = refused
            .into_iter()
            .filter_map(|(key, place, error)| Some(refusal(&config.names, key, place, error?)))
            .collect();
        match (http, grpc, peer, dns) {
            (Ok(http), Ok(grpc), Ok(peer), Ok(dns)) => Ok(Self { http, grpc, peer, dns }),
            _ => Err(anyhow::anyhow!("cannot bind listen addresses:\n{}", why.join("\n"))),
        }
    }
}

/// Checks that a node whose peer port defaulted to loopback has no members on other hosts. That
/// happens when a cluster member is started without its cluster secret.
///
/// # Errors
/// Names the members that cannot reach this node, and the fix.
pub(crate) async fn check_reachable(config: &Config, node: &Node) -> anyhow::Result<()> {
    if !config.is_alone {
        return Ok(());
    }
    // The list is available at once unless the disk stalls, which is reported separately.
    let members = tokio::time::timeout(MEMBERS_LIMIT, node.first_members()).await;
    let beyond = beyond(&members.unwrap_or_default(), node.id());
    anyhow::ensure!(
        beyond.is_empty(),
        "{}: required because this node is in a cluster with {beyond}; set it to the file that \
         contains the cluster secret",
        config.names.of("cluster_secret_file"),
    );
    Ok(())
}

/// Returns the comma-separated peer addresses of the members on other hosts.
fn beyond(members: &[(NodeId, Member)], me: NodeId) -> String {
    let is_beyond = |peer: &str| Endpoint::parse(peer).is_ok_and(|peer| !peer.is_loopback());
    let others = members.iter().filter(|(id, member)| *id != me && is_beyond(&member.peer));
    let others: Vec<&str> = others.map(|(_, member)| member.peer.as_str()).collect();
    others.join(", ")
}

/// Formats a bind error with the setting that specifies the address.
fn refusal(names: &SettingNames, key: &str, place: &Endpoint, error: &io::Error) -> String {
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
        format!(" (default: {} port{step})", names.of("http_listen"))
    };
    let kind = error.kind();
    let why = if kind == io::ErrorKind::AddrInUse {
        "is in use by another process; stop that process or choose another port".to_owned()
    } else if kind == io::ErrorKind::AddrNotAvailable {
        "is not a local address; use an address of this host, or 0.0.0.0 for all interfaces"
            .to_owned()
    } else if kind == io::ErrorKind::PermissionDenied {
        format!("cannot be bound: {error}; use a port of 1024 or higher")
    } else {
        format!("cannot be bound: {error}")
    };
    format!("{}: {place}{origin} {why}", names.of(key))
}

/// Binds the first address that an endpoint resolves to and that can be bound.
async fn listen(endpoint: &Endpoint) -> io::Result<TcpListener> {
    let addresses = tokio::net::lookup_host(endpoint.to_string()).await?;
    let mut refused = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in addresses {
        match bind(address) {
            Ok(listener) => return Ok(listener),
            Err(error) => refused = error,
        }
    }
    Err(refused)
}

/// Binds UDP and TCP to the same port. For port 0, retries to find one that is free for both.
async fn listen_dns(endpoint: &Endpoint) -> io::Result<DnsSockets> {
    let tries = if endpoint.port() == 0 { 16 } else { 1 };
    let mut refused = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for _ in 0..tries {
        let tcp = listen(endpoint).await?;
        match UdpSocket::bind(tcp.local_addr()?).await {
            Ok(udp) => return Ok(DnsSockets { udp, tcp }),
            Err(error) => refused = error,
        }
    }
    Err(refused)
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::settings::Settings;

    async fn bind(http: SocketAddr) -> Result<Listeners, String> {
        let flag = |key| (key == "http_listen").then(|| http.to_string());
        let settings = Settings::gather(|setting| flag(setting.key), |_| None, None);
        let config = Config::from_settings(settings).unwrap();
        Listeners::bind(&config).await.map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn what_is_in_use_is_told_at_each_setting_that_wants_it() {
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
    fn members_elsewhere_are_told_from_those_here() {
        let member = |id, peer: &str| (id, Member { peer: peer.to_owned(), ..Member::default() });
        let here = [member(1, "10.0.0.1:7848"), member(2, "127.0.0.1:7849")];
        assert_eq!(beyond(&here, 1), "");
        let there = [member(1, "127.0.0.1:7848"), member(2, "b:7848"), member(3, "10.0.0.3:7848")];
        assert_eq!(beyond(&there, 1), "b:7848, 10.0.0.3:7848");
    }

    #[test]
    fn other_reasons_are_told_with_what_to_write() {
        let said = |key, kind| {
            refusal(&SettingNames::default(), key, &Endpoint::loopback(53), &io::Error::from(kind))
        };
        assert_eq!(
            said("http_listen", io::ErrorKind::AddrNotAvailable),
            "--http-listen: 127.0.0.1:53 (default) is not a local address; use an address of \
             this host, or 0.0.0.0 for all interfaces"
        );
        assert!(
            said("dns_listen", io::ErrorKind::PermissionDenied)
                .contains("a port of 1024 or higher")
        );
    }
}
