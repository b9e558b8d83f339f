//! Looks up the addresses of instances that are registered by host name.
//!
//! A CNAME record alone would not do. It cannot be combined with other instances, and glibc, dnsmasq
//! and CoreDNS expect the server that sends it to include the target's addresses.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::lookup_host;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Time for which the result of a lookup is reused. The system resolver does not report a TTL.
const CACHE_TIME: Duration = Duration::from_secs(5);
/// Time from the start of a lookup after which queries use the previous result instead of waiting.
const MAX_WAIT: Duration = Duration::from_millis(750);
/// Maximum number of cached host names, including those with a pending lookup.
const MAX_HOSTS: usize = 4096;
/// Maximum number of concurrent lookups, each of which blocks a thread.
const MAX_LOOKUPS: usize = 32;
/// Maximum number of queries that wait for lookups. Further queries use the previous results.
pub(super) const MAX_WAITING_QUERIES: usize = 256;

#[derive(Debug, Default)]
struct HostEntry {
    /// The result of the last lookup, which is empty after a failure.
    addresses: Vec<IpAddr>,
    resolved_at: Option<Instant>,
    pending_since: Option<Instant>,
}

impl HostEntry {
    fn is_expired(&self) -> bool {
        self.pending_since.is_none() && self.resolved_at.is_none_or(|at| at.elapsed() > CACHE_TIME)
    }
}

/// A cache in front of the system resolver, with at most one pending lookup per host name.
pub(super) struct HostResolver {
    entries: Mutex<HashMap<String, watch::Sender<HostEntry>>>,
    lookups: Arc<Semaphore>,
    waiting_queries: Semaphore,
    tasks: TaskTracker,
    stop: CancellationToken,
}

impl HostResolver {
    pub(super) fn new(tasks: TaskTracker, stop: CancellationToken) -> Self {
        let lookups = Arc::new(Semaphore::new(MAX_LOOKUPS));
        let waiting_queries = Semaphore::new(MAX_WAITING_QUERIES);
        Self { entries: Mutex::default(), lookups, waiting_queries, tasks, stop }
    }

    /// Returns the addresses of the `hosts` that can be resolved in time.
    pub(super) async fn resolve(&self, hosts: Vec<String>) -> Vec<IpAddr> {
        let may_wait = self.waiting_queries.try_acquire();
        let mut addresses = Vec::new();
        for mut entry in self.refresh(hosts) {
            let pending_since = entry.borrow_and_update().pending_since;
            if let Some(start) = pending_since.filter(|_| may_wait.is_ok()) {
                drop(timeout_at(start + MAX_WAIT, entry.changed()).await);
            }
            addresses.extend_from_slice(&entry.borrow().addresses);
        }
        addresses
    }

    /// Returns the entries of `hosts`, and starts a lookup for each that is new or expired.
    fn refresh(&self, hosts: Vec<String>) -> Vec<watch::Receiver<HostEntry>> {
        let mut entries = self.entries.lock();
        if entries.len() + hosts.len() > MAX_HOSTS {
            entries.retain(|_, entry| !entry.borrow().is_expired());
        }
        let refresh = |host: String| {
            if entries.len() >= MAX_HOSTS && !entries.contains_key(&host) {
                return None;
            }
            let entry = entries.entry(host.clone()).or_default();
            if entry.borrow().is_expired() {
                entry.send_modify(|entry| entry.pending_since = Some(Instant::now()));
                let lookup = look_up(host, entry.clone(), Arc::clone(&self.lookups));
                self.tasks.spawn(self.stop.clone().run_until_cancelled_owned(lookup));
            }
            Some(entry.subscribe())
        };
        hosts.into_iter().filter_map(refresh).collect()
    }
}

async fn look_up(host: String, entry: watch::Sender<HostEntry>, lookups: Arc<Semaphore>) {
    let _permit = lookups.acquire().await;
    let (addresses, error) = match lookup_host((host.as_str(), 0)).await {
        Ok(found) => (found.map(|address| address.ip()).collect(), None),
        Err(error) => (Vec::new(), Some(error)),
    };
    let resolved_at = Some(Instant::now());
    let previous = entry.send_replace(HostEntry { addresses, resolved_at, pending_since: None });
    let was_failing = previous.resolved_at.is_some() && previous.addresses.is_empty();
    if let Some(error) = error.filter(|_| !was_failing) {
        tracing::warn!(?host, %error, "cannot resolve an instance's host name for DNS responses");
    }
}
