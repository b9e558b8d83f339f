//! Resolves host names with the system resolver, which can block for many seconds.
//!
//! Lookups run on a bounded number of threads of their own, and continue after their callers have
//! stopped waiting. While a lookup is slow or fails temporarily, callers get the last addresses.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use dns_lookup::{AddrInfoHints, LookupErrorKind, SockType};
use parking_lot::Mutex;
use quorate_core::naming::instance::strip_brackets;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// The resolver for the members of the cluster.
pub static PEERS: Resolver = Resolver::new(system_lookup, 16, Duration::ZERO, REMOVAL_DELAY);
/// The resolver for the servers that operators configure, such as LDAP, OIDC, S3 and webhooks.
pub static SERVERS: Resolver = Resolver::new(system_lookup, 16, Duration::ZERO, Duration::ZERO);
/// The resolver for the host names that clients register. The system resolver reports no TTL.
pub static INSTANCES: Resolver =
    Resolver::new(system_lookup, 32, Duration::from_secs(5), REMOVAL_DELAY);

/// Time for which a peer or an instance keeps its addresses after "no such host". glibc reports a
/// silent name server that way if another source follows `dns` in `nsswitch.conf`, as on RHEL.
const REMOVAL_DELAY: Duration = Duration::from_mins(10);
/// Maximum number of host names in one resolver, including those with a pending lookup.
const MAX_HOSTS: usize = 8192;
/// Time from the start of a lookup after which callers use the last addresses instead of waiting.
const MAX_REFRESH_WAIT: Duration = Duration::from_millis(250);

/// A blocking lookup. Its error has the kind `NotFound` if the name does not exist.
type LookupFn = fn(&str) -> io::Result<Vec<SocketAddr>>;

/// A cache of host names, with at most one pending lookup for each. Resolvers share neither entries
/// nor threads, so that one kind of name cannot delay another.
pub struct Resolver {
    look_up: LookupFn,
    max_threads: usize,
    /// Time for which a result is used without a new lookup.
    cache_time: Duration,
    /// Time for which the last addresses of a name that does not exist are still used.
    removal_delay: Duration,
    state: Mutex<ResolverState>,
}

struct ResolverState {
    hosts: BTreeMap<String, watch::Sender<HostEntry>>,
    /// The pending lookups that no thread has taken yet.
    waiting: VecDeque<(String, watch::Sender<HostEntry>)>,
    threads: usize,
}

#[derive(Default)]
struct HostEntry {
    /// The result of the last successful lookup, with port 0.
    addresses: Vec<SocketAddr>,
    /// The time from which the name counts as removed, if later lookups found that it does not exist.
    removed_at: Option<Instant>,
    /// The error of the last lookup.
    error: Option<io::Error>,
    resolved_at: Option<Instant>,
    pending_since: Option<Instant>,
}

/// The addresses of one host, which may still be looked up.
pub struct Lookup<'a> {
    host: &'a str,
    entry: watch::Sender<HostEntry>,
}

impl Resolver {
    const fn new(
        look_up: LookupFn,
        max_threads: usize,
        cache_time: Duration,
        removal_delay: Duration,
    ) -> Self {
        let state = ResolverState { hosts: BTreeMap::new(), waiting: VecDeque::new(), threads: 0 };
        Self { look_up, max_threads, cache_time, removal_delay, state: Mutex::new(state) }
    }

    /// Starts to look up a host name, unless its result is cached or pending, or it is an IP address.
    pub fn look_up<'a>(&'static self, host: &'a str) -> Lookup<'a> {
        let host = strip_brackets(host);
        let entry = match host.parse::<IpAddr>() {
            Ok(ip) => uncached(Ok(vec![(ip, 0).into()])),
            Err(_) => self.refresh(host).unwrap_or_else(|error| uncached(Err(error))),
        };
        Lookup { host, entry }
    }

    /// Connects to `HOST:PORT` within `timeout`.
    ///
    /// A name server that restarts may deny a name for a while. The last addresses of a name that
    /// no longer exists therefore stay in use until they fail too.
    ///
    /// # Errors
    /// The name cannot be resolved, or the last of its addresses does not accept the connection.
    pub async fn connect(&'static self, address: &str, timeout: Duration) -> io::Result<TcpStream> {
        let deadline = Instant::now() + timeout;
        let (host, port) = address
            .rsplit_once(':')
            .and_then(|(host, port)| Some((host, port.parse().ok()?)))
            .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "expected HOST:PORT"))?;
        let lookup = self.look_up(host);
        lookup.wait(timeout).await;
        let mut targets = lookup.last_addresses(port);
        let mut error = lookup.error();
        while !targets.is_empty() {
            // Divide the time, so that a silent address does not hide the following ones.
            let left = deadline.saturating_duration_since(Instant::now());
            let share = left / u32::try_from(targets.len()).unwrap_or(u32::MAX);
            let connected = tokio::time::timeout(share, TcpStream::connect(targets.remove(0)));
            match connected.await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
                Ok(stream) => return stream.set_nodelay(true).map(|()| stream),
                Err(failure) => error = failure,
            }
        }
        lookup.entry.send_modify(|entry| {
            if entry.is_removed() {
                entry.addresses.clear();
            }
        });
        Err(error)
    }

    fn refresh(&'static self, host: &str) -> io::Result<watch::Sender<HostEntry>> {
        let mut state = self.state.lock();
        let entry = state.entry(host)?;
        let (is_current, is_failing) = {
            let entry = entry.borrow();
            let is_cached = entry.resolved_at.is_some_and(|at| at.elapsed() < self.cache_time);
            (is_cached || entry.pending_since.is_some(), entry.error.is_some())
        };
        if is_current {
            return Ok(entry);
        }
        if state.threads < self.max_threads {
            let thread = std::thread::Builder::new().name("resolver".to_owned());
            thread.spawn(|| self.run_lookups())?;
            state.threads += 1;
        }
        entry.send_modify(|entry| entry.pending_since = Some(Instant::now()));
        // A failing name may block its thread again, so the other names go first.
        let position = if is_failing { state.waiting.len() } else { 0 };
        state.waiting.insert(position, (host.to_owned(), entry.clone()));
        Ok(entry)
    }

    /// Runs lookups on this thread until none is waiting.
    fn run_lookups(&self) {
        loop {
            let mut state = self.state.lock();
            let Some((host, entry)) = state.waiting.pop_front() else {
                state.threads -= 1;
                return;
            };
            drop(state);
            let result = (self.look_up)(&host);
            if let Err(error) = &result
                && entry.borrow().error.is_none()
            {
                tracing::warn!(?host, %error, "cannot resolve a host name");
            }
            entry.send_modify(|entry| entry.record(result, self.removal_delay));
        }
    }
}

impl ResolverState {
    /// Returns the entry of a host. At the limit, a new entry replaces the one with the oldest result.
    fn entry(&mut self, host: &str) -> io::Result<watch::Sender<HostEntry>> {
        if self.hosts.len() >= MAX_HOSTS && !self.hosts.contains_key(host) {
            let idle = self.hosts.iter().filter(|(_, it)| it.borrow().pending_since.is_none());
            let oldest = idle.min_by_key(|(_, it)| it.borrow().resolved_at);
            let (oldest, _) = oldest.ok_or_else(|| io::Error::other("too many pending lookups"))?;
            self.hosts.remove(&oldest.clone());
        }
        Ok(self.hosts.entry(host.to_owned()).or_default().clone())
    }
}

impl HostEntry {
    fn record(&mut self, result: io::Result<Vec<SocketAddr>>, removal_delay: Duration) {
        let now = Instant::now();
        self.resolved_at = Some(now);
        self.pending_since = None;
        match result {
            Ok(found) => (self.addresses, self.removed_at, self.error) = (found, None, None),
            Err(error) => {
                if error.kind() == io::ErrorKind::NotFound {
                    let delay =
                        if self.addresses.is_empty() { Duration::ZERO } else { removal_delay };
                    self.removed_at.get_or_insert(now + delay);
                }
                self.error = Some(error);
            }
        }
    }

    fn is_removed(&self) -> bool {
        self.removed_at.is_some_and(|at| at <= Instant::now())
    }
}

impl Lookup<'_> {
    /// Returns the host's addresses. `timeout` counts from the start of the lookup, so that only the
    /// first callers wait for a name server that does not respond.
    ///
    /// # Errors
    /// The name does not exist, or no lookup has succeeded. The kind is `TimedOut` if a lookup is
    /// still pending.
    pub async fn addresses(&self, port: u16, timeout: Duration) -> io::Result<Vec<SocketAddr>> {
        self.wait(timeout).await;
        let addresses = self.last_addresses(port);
        if addresses.is_empty() || self.entry.borrow().is_removed() {
            return Err(self.error());
        }
        Ok(addresses)
    }

    async fn wait(&self, timeout: Duration) {
        let Some(started) = self.entry.borrow().pending_since else { return };
        let is_known = !self.entry.borrow().addresses.is_empty();
        let deadline = started + if is_known { timeout.min(MAX_REFRESH_WAIT) } else { timeout };
        let mut entry = self.entry.subscribe();
        drop(timeout_at(deadline, entry.wait_for(|it| it.pending_since != Some(started))).await);
    }

    fn last_addresses(&self, port: u16) -> Vec<SocketAddr> {
        let mut addresses = self.entry.borrow().addresses.clone();
        addresses.iter_mut().for_each(|address| address.set_port(port));
        addresses
    }

    /// Returns the reason why the host has no address.
    fn error(&self) -> io::Error {
        let entry = self.entry.borrow();
        let (kind, reason) = match &entry.error {
            Some(error) if entry.removed_at.is_some() || entry.pending_since.is_none() => {
                (error.kind(), error.to_string())
            }
            Some(_) | None => (io::ErrorKind::TimedOut, "the DNS lookup timed out".to_owned()),
        };
        io::Error::new(kind, format!("cannot resolve {}: {reason}", self.host))
    }
}

fn uncached(result: io::Result<Vec<SocketAddr>>) -> watch::Sender<HostEntry> {
    let mut entry = HostEntry::default();
    entry.record(result, Duration::ZERO);
    watch::Sender::new(entry)
}

fn system_lookup(host: &str) -> io::Result<Vec<SocketAddr>> {
    let hints = AddrInfoHints { socktype: SockType::Stream.into(), ..AddrInfoHints::default() };
    match dns_lookup::getaddrinfo(Some(host), None, Some(hints)) {
        Ok(found) => found.map(|it| Ok(it?.sockaddr)).collect(),
        Err(error) if matches!(error.kind(), LookupErrorKind::NoName | LookupErrorKind::NoData) => {
            Err(io::Error::new(io::ErrorKind::NotFound, "no such host"))
        }
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests;
