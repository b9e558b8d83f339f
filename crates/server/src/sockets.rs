//! The limit of open files, and how many of them connections may have.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use quorate_raft::room::Room;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Files that are no connections of others: log, store, snapshots, listeners, and what this node
/// connects to itself.
const OWN_FILES: u64 = 384;
/// Connections that clients leave to the other nodes.
const FOR_PEERS: usize = 128;

/// Raises the soft limit of open files to the hard one and returns it.
pub(crate) fn raise_file_limit() -> u64 {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
        tracing::warn!(%error, "cannot raise the open file limit");
    }
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Room for connections under a limit of open files, beside a log of so many segments.
pub(crate) fn room(files: u64, segments: u64) -> Room {
    let own = OWN_FILES.saturating_add(segments);
    // Under a low limit each gets a half.
    let places = files.saturating_sub(own).max(files / 2);
    if places > files.saturating_sub(own) {
        tracing::warn!(
            files,
            recommended = own * 2,
            "open file limit is low and writes may stall; raise it with `ulimit -n` or \
             LimitNOFILE"
        );
    }
    let places = usize::try_from(places).unwrap_or(usize::MAX);
    Room::new(places, FOR_PEERS.min(places / 2))
}

/// The two that programs on a machine have. The rest of 127/8 is what service meshes hand on others'
/// requests from (127.0.0.6).
pub(crate) fn is_this_machine(ip: IpAddr) -> bool {
    matches!(ip.to_canonical(), IpAddr::V4(Ipv4Addr::LOCALHOST) | IpAddr::V6(Ipv6Addr::LOCALHOST))
}

/// Those who are one by their address: who has one of IPv6 has 2^64 of them.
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
    fn clients_leave_files_to_the_log_and_to_other_nodes() {
        for (files, segments, clients) in [
            (u64::MAX, 8, usize::MAX - 392 - 128),
            (1_048_576, 8, 1_048_576 - 392 - 128),
            (1024, 0, 512),
            (1024, 300, 384),
            (256, 8, 64),
            (64, 8, 16),
        ] {
            assert_eq!(room(files, segments).for_clients(), clients, "{files} {segments}");
        }
    }
}
