//! The open file limit, and the connection limit derived from it.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use quorate_raft::node::connection_limit::ConnectionLimiter;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::os::highest_file_limit;

/// Accept queue length of a listener, sized for many clients that reconnect at once.
pub(crate) const LISTEN_BACKLOG: u32 = 4096;
/// File descriptors reserved for the log, the store, snapshots, listeners and outgoing connections.
const RESERVED_FILES: u64 = 384;
/// Number of connections reserved for other Quorate nodes.
const PEER_CONNECTIONS: usize = 128;

/// Raises the soft open file limit as far as possible, and returns the resulting limit.
pub(crate) fn raise_file_limit() -> u64 {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: highest_file_limit(limit), ..limit };
    if let Err(error) = setrlimit(Resource::Nofile, raised) {
        tracing::warn!(%error, "cannot raise the open file limit");
    }
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Creates the connection limiter for an open file limit and a number of log segments. It admits at
/// most `max_clients` clients.
pub(crate) fn connection_limiter(
    files: u64,
    segments: u64,
    max_clients: usize,
) -> ConnectionLimiter {
    let own = RESERVED_FILES.saturating_add(segments);
    // Allow connections at least half of the file limit, even if that leaves fewer files than are
    // reserved.
    let connections = files.saturating_sub(own).max(files / 2);
    if connections > files.saturating_sub(own) {
        tracing::warn!(
            files,
            recommended = own * 2,
            "open file limit is low and writes may stall; raise it with `ulimit -n` or \
             LimitNOFILE"
        );
    }
    let connections = usize::try_from(connections).unwrap_or(usize::MAX);
    let peers = PEER_CONNECTIONS.min(connections / 2);
    ConnectionLimiter::new(connections.min(max_clients.saturating_add(peers)), peers)
}

/// Returns whether an address is 127.0.0.1 or ::1. The rest of 127/8 is excluded because service
/// meshes forward remote requests from it (127.0.0.6).
pub(crate) fn is_localhost(ip: IpAddr) -> bool {
    matches!(ip.to_canonical(), IpAddr::V4(Ipv4Addr::LOCALHOST) | IpAddr::V6(Ipv6Addr::LOCALHOST))
}

/// Returns the address under which a client counts toward per-address limits. For IPv6, that is the
/// /64 prefix, because one host controls all of it.
pub(crate) fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_limit_reserves_descriptors_for_log_and_peers() {
        for (files, segments, clients) in [
            (u64::MAX, 8, usize::MAX - 392 - 128),
            (1_048_576, 8, 1_048_576 - 392 - 128),
            (1024, 0, 512),
            (1024, 300, 384),
            (256, 8, 64),
            (64, 8, 16),
        ] {
            assert_eq!(
                connection_limiter(files, segments, usize::MAX).client_limit(),
                clients,
                "{files} {segments}"
            );
        }
    }
}
