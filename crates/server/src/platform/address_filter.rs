//! Restricts the addresses that health checks, webhooks and gates connect to. Users choose these
//! addresses, so unrestricted connections would allow server-side request forgery.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use ipnet::IpNet;
use quorate_raft::resolver::{Lookup, PEERS};
use quorate_raft::types::Member;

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
///
/// # Errors
/// The addresses of a member with the same port are not known within `timeout`.
async fn is_member_address(
    target: SocketAddr,
    members: &[Member],
    timeout: Duration,
) -> io::Result<bool> {
    for address in members.iter().flat_map(|it| [&it.http, &it.grpc, &it.peer]) {
        // Resolve a name only if the port matches, which is rare.
        let Some(host) = address.strip_suffix(&format!(":{}", target.port())) else { continue };
        let found = match PEERS.look_up(host).addresses(0, timeout).await {
            Err(error) if error.kind() == io::ErrorKind::TimedOut => return Err(error),
            found => found.unwrap_or_default(),
        };
        if found.iter().any(|it| it.ip().to_canonical() == target.ip().to_canonical()) {
            return Ok(true);
        }
    }
    Ok(false)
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

    /// Returns the allowed addresses of a host. With access control enforced, the cluster's own
    /// ports are excluded, because nodes trust requests from each other.
    ///
    /// # Errors
    /// The host name cannot be resolved within `timeout`.
    pub(crate) async fn allowed_addresses(
        &self,
        host: Lookup<'_>,
        port: u16,
        timeout: Duration,
        is_auth_enforced: bool,
        members: impl FnOnce() -> Vec<Member>,
    ) -> io::Result<Vec<SocketAddr>> {
        let all = host.addresses(port, timeout).await?.into_iter();
        let all = all.filter(|target| self.allows(target.ip(), is_auth_enforced));
        let mut targets: Vec<SocketAddr> = all.collect();
        if is_auth_enforced {
            let members = members();
            let mut external = Vec::with_capacity(targets.len());
            for target in targets {
                let is_own =
                    self.own_ports.contains(&target.port()) && is_local_address(target.ip());
                if !is_own && !is_member_address(target, &members, timeout).await? {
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
    use quorate_raft::resolver::INSTANCES;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(30);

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
            let found = chosen
                .allowed_addresses(INSTANCES.look_up(host), 80, TIMEOUT, is_auth_enforced, Vec::new)
                .await
                .unwrap();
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
            let found = async |counts| {
                filter
                    .allowed_addresses(INSTANCES.look_up(host), port, TIMEOUT, counts, members)
                    .await
                    .unwrap()
            };
            assert_eq!(!found(true).await.is_empty(), expected, "{host} {port}");
            assert!(
                !found(false).await.is_empty(),
                "allowed without access control: {host} {port}"
            );
        }
    }
}
