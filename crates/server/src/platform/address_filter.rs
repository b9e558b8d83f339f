//! Restricts the addresses that health checks, webhooks and gates connect to. Users choose these
//! addresses, so unrestricted connections would allow server-side request forgery.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use ipnet::IpNet;
use quorate_core::naming::instance::strip_brackets;
use quorate_raft::types::Member;
use tokio::net::lookup_host;

/// The addresses that one kind of outbound connection may use.
#[derive(Debug, Clone, Default)]
pub(crate) struct AddressFilter {
    /// The networks that this node may connect to. If empty, all addresses are allowed, except
    /// that special ones, such as link-local and cloud metadata addresses, are blocked while access
    /// control is enforced.
    pub(crate) networks: Vec<IpNet>,
    /// Whether only local clients can reach this node. If so, loopback targets are allowed.
    pub(crate) is_on_loopback: bool,
    /// The ports that this node listens on.
    pub(crate) own_ports: Vec<u16>,
}

/// Cloud metadata endpoints outside the link-local ranges.
const CLOUD_METADATA_ADDRESSES: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(100, 100, 100, 200)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254)),
];

const fn is_link_local(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    }
}

/// Returns whether an address belongs to this host, by trying to bind it.
fn is_local_address(ip: IpAddr) -> bool {
    UdpSocket::bind((ip, 0)).is_ok()
}

/// Returns whether a cluster member advertises this address.
async fn is_member_address(target: SocketAddr, members: &[Member]) -> bool {
    let addresses = members.iter().flat_map(|it| [&it.http, &it.grpc, &it.peer]);
    for address in addresses {
        let port = address.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
        // Resolve a name only if the port matches, which is rare.
        if port == Some(target.port())
            && let Ok(mut found) = lookup_host(address).await
            && found.any(|it| it.ip().to_canonical() == target.ip().to_canonical())
        {
            return true;
        }
    }
    false
}

impl AddressFilter {
    /// Returns whether this node may connect to an address. Without access control and without
    /// configured networks, every address is allowed.
    fn allows(&self, ip: IpAddr, is_auth_enforced: bool) -> bool {
        let ip = ip.to_canonical();
        if !self.networks.is_empty() {
            return self.networks.iter().any(|network| network.contains(&ip));
        }
        let is_special = ip.is_unspecified()
            || ip.is_multicast()
            || is_link_local(ip)
            || CLOUD_METADATA_ADDRESSES.contains(&ip);
        let is_blocked_loopback = ip.is_loopback() && !self.is_on_loopback;
        !is_auth_enforced || !(is_special || is_blocked_loopback)
    }

    /// Resolves a host to its allowed addresses. With access control enforced, the
    /// cluster's own ports are excluded, because nodes trust requests from each other.
    ///
    /// # Errors
    /// The host name cannot be resolved.
    pub(crate) async fn allowed_addresses(
        &self,
        host: &str,
        port: u16,
        is_auth_enforced: bool,
        members: impl FnOnce() -> Vec<Member>,
    ) -> std::io::Result<Vec<SocketAddr>> {
        let all = lookup_host((strip_brackets(host), port)).await?;
        let all = all.filter(|target| self.allows(target.ip(), is_auth_enforced));
        let mut targets: Vec<SocketAddr> = all.collect();
        if is_auth_enforced {
            let members = members();
            let mut external = Vec::with_capacity(targets.len());
            for target in targets {
                let is_own =
                    self.own_ports.contains(&target.port()) && is_local_address(target.ip());
                if !is_own && !is_member_address(target, &members).await {
                    external.push(target);
                }
            }
            targets = external;
        }
        Ok(targets)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn filter_blocks_local_and_metadata_addresses() {
        let filter = |networks: &str, is_on_loopback| AddressFilter {
            networks: networks.split_whitespace().map(|it| it.parse().unwrap()).collect(),
            is_on_loopback,
            own_ports: vec![8848],
        };
        for (chosen, host, is_auth_enforced, expected) in [
            (filter("", false), "10.0.0.1", true, true),
            (filter("", false), "127.0.0.1", true, false),
            (filter("", false), "::ffff:127.0.0.1", true, false),
            (filter("", false), "localhost", true, false),
            (filter("", true), "127.0.0.1", true, true),
            (filter("", true), "169.254.169.254", true, false),
            (filter("", false), "fe80::1", true, false),
            (filter("", false), "[fe80::1]", true, false),
            (filter("", false), "[2001:db8::1]", true, true),
            (filter("", false), "100.100.100.200", true, false),
            (filter("", false), "fd00:ec2::254", true, false),
            (filter("", false), "169.254.169.254", false, true),
            (filter("10.1.0.0/16", true), "10.1.2.3", true, true),
            (filter("10.1.0.0/16", true), "10.2.0.1", false, false),
            (filter("127.0.0.0/8", false), "127.0.0.1", true, true),
        ] {
            let found =
                chosen.allowed_addresses(host, 80, is_auth_enforced, Vec::new).await.unwrap();
            assert_eq!(!found.is_empty(), expected, "{chosen:?} {host}");
        }
    }

    #[tokio::test]
    async fn filter_blocks_cluster_ports() {
        let filter = AddressFilter {
            is_on_loopback: true,
            own_ports: vec![8848],
            ..AddressFilter::default()
        };
        let member = |host: &str| Member {
            peer: format!("{host}:7848"),
            http: format!("{host}:18848"),
            grpc: format!("{host}:19848"),
            stays_learner: false,
        };
        let members = || vec![member("10.0.0.1"), member("[2001:db8::1]"), member("localhost")];
        for (host, port, expected) in [
            ("127.0.0.1", 8848, false),
            ("127.0.0.1", 80, true),
            // The same port on another host is allowed.
            ("192.0.2.9", 8848, true),
            ("10.0.0.1", 7848, false),
            ("::ffff:10.0.0.1", 19848, false),
            ("10.0.0.2", 7848, true),
            ("2001:db8::1", 18848, false),
            ("127.0.0.1", 18848, false),
        ] {
            let found =
                async |counts| filter.allowed_addresses(host, port, counts, members).await.unwrap();
            assert_eq!(!found(true).await.is_empty(), expected, "{host} {port}");
            assert!(
                !found(false).await.is_empty(),
                "allowed without access control: {host} {port}"
            );
        }
    }
}
