//! Looks up the addresses of instances that are registered by host name.
//!
//! A CNAME record alone would not do. It cannot be combined with other instances, and glibc, dnsmasq
//! and CoreDNS expect the server that sends it to include the target's addresses.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use quorate_raft::resolver::INSTANCES;
use tokio::sync::Semaphore;

/// Time from the start of a lookup after which queries no longer wait for it.
const MAX_WAIT: Duration = Duration::from_millis(750);
/// Maximum number of queries that wait for lookups. Further queries use the previous results.
pub(super) const MAX_WAITING_QUERIES: usize = 256;

static WAITING_QUERIES: Semaphore = Semaphore::const_new(MAX_WAITING_QUERIES);

/// Returns the addresses of the `hosts` that can be resolved in time.
pub(super) async fn resolve(hosts: &[String]) -> Vec<IpAddr> {
    let permit = WAITING_QUERIES.try_acquire();
    let timeout = if permit.is_ok() { MAX_WAIT } else { Duration::ZERO };
    // Start all lookups before waiting for the first.
    let lookups: Vec<_> = hosts.iter().map(|host| INSTANCES.look_up(host)).collect();
    let mut addresses = Vec::new();
    for lookup in lookups {
        addresses.extend(lookup.addresses(0, timeout).await.iter().flatten().map(SocketAddr::ip));
    }
    addresses
}
