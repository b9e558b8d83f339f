//! Moves gRPC clients away from a stale node. See docs/decisions/client-failover.md.
//!
//! The node closes a connection and briefly rejects the client's address, so that the client tries
//! its other servers. A client that keeps returning has no other node. It is "stranded" and stays.

#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use quorate_raft::node::Staleness;
use tokio::time::{Instant, sleep};

use super::Server;
use super::connection::{Connection, Setup};
use super::disconnect::REPLACEMENT_AGE;
use super::payload::Payload;
use super::status::{GrpcCode, Status};
use crate::api::http_failover::STALE;

/// Time for which an address is rejected. A client that picks servers at random, or connects
/// through a load balancer, gets several attempts within it.
const REJECT_TIME: Duration = Duration::from_secs(2);
/// Delay of each rejection, because the Python SDK can retry without any pause.
const REJECT_DELAY: Duration = Duration::from_millis(100);
/// Minimum interval between two rejection periods, so that a shared address is not locked out.
const REJECT_INTERVAL: Duration = Duration::from_secs(6);
/// Number of attempts from an address that are rejected while another node is known to have newer data.
const REJECTED_ATTEMPTS: u32 = 3;
/// Time for which a new connection is served, so that an application can start without a quorum.
const FIRST_STAY: Duration = Duration::from_secs(5);
/// Time after which a stranded client tries its other servers again. It doubles each time, up to
/// `MAX_DOUBLINGS` times.
const STRANDED_STAY: Duration = Duration::from_mins(5);
const MAX_DOUBLINGS: u32 = 3;
/// A client needs about the same time for each pass through its server list. Two absences within
/// this tolerance distinguish it from new clients with the same attributes.
const ABSENCE_TOLERANCE: Duration = Duration::from_millis(1500);
/// Number of returns after which a client is stranded however long its absences were.
const MAX_RETURNS: u32 = 4;
/// Time for which closed connections and rejected addresses are remembered. It covers a connect
/// timeout on each of the other nodes.
const RETENTION: Duration = Duration::from_secs(45);
/// Maximum number of addresses that connection attempts add. Further addresses are accepted.
const MAX_ADDRESSES: usize = 100_000;

/// The attributes of an open connection.
#[derive(Debug, Clone, Copy)]
pub struct TrackedConnection {
    pub number: u64,
    /// A hash of the address that the client reports, which NAT and load balancers do not change.
    pub address: u64,
    /// A hash of that address, the SDK version, the namespace and the labels.
    pub fingerprint: u64,
    pub opened_at: Instant,
}

/// The history of a client's returns to this node.
#[derive(Debug, Clone, Copy, Default)]
struct ReturnHistory {
    returns: u32,
    last_absence: Option<Duration>,
    /// The number of returns since the client became stranded, or `None` before.
    stranded: Option<u32>,
}

impl ReturnHistory {
    fn after_return(self, absence: Duration) -> Self {
        let returns = self.returns.saturating_add(1);
        let is_regular =
            self.last_absence.is_some_and(|last| last.abs_diff(absence) <= ABSENCE_TOLERANCE);
        let stranded = match self.stranded {
            Some(count) => Some((count + 1).min(MAX_DOUBLINGS)),
            None => (is_regular || returns >= MAX_RETURNS).then_some(0),
        };
        Self { returns, last_absence: Some(absence), stranded }
    }

    fn stay(self) -> Duration {
        self.stranded.map_or(FIRST_STAY, |count| STRANDED_STAY * (1 << count))
    }
}

/// A period in which connections from one address are rejected.
#[derive(Debug, Clone, Copy)]
struct RejectionPeriod {
    started: Instant,
    last_attempt: Instant,
    attempts: u32,
}

impl RejectionPeriod {
    const fn new(now: Instant) -> Self {
        Self { started: now, last_attempt: now, attempts: 0 }
    }
}

/// The clients of this node since it became stale. Empty on a healthy node.
#[derive(Debug, Default)]
pub struct GrpcFailover {
    staleness: Option<Staleness>,
    /// The fingerprints and histories of the open connections, by connection number.
    open: HashMap<u64, (u64, ReturnHistory)>,
    /// The closed connections by fingerprint, oldest first. The connection limit and `FIRST_STAY`
    /// bound their number.
    closed: HashMap<u64, VecDeque<(Instant, ReturnHistory)>>,
    rejections: HashMap<u64, RejectionPeriod>,
}

impl GrpcFailover {
    /// Returns the numbers of the connections that must close now. Call it once per second.
    pub fn check(&mut self, staleness: Option<Staleness>, open: &[TrackedConnection]) -> Vec<u64> {
        let Some(staleness) = staleness else {
            *self = Self::default();
            return Vec::new();
        };
        self.select(staleness, open, Instant::now())
    }

    /// Returns whether a stale node accepts a new connection from `address`.
    pub fn admit(&mut self, address: u64, now: Instant) -> bool {
        let is_behind = self.staleness == Some(Staleness::Behind);
        if is_behind && self.rejections.len() < MAX_ADDRESSES {
            self.rejections.entry(address).or_insert_with(|| RejectionPeriod::new(now));
        }
        let Some(period) = self.rejections.get_mut(&address) else { return true };
        let is_rejected =
            now < period.started + REJECT_TIME || is_behind && period.attempts < REJECTED_ATTEMPTS;
        if is_rejected {
            period.attempts = period.attempts.saturating_add(1);
            period.last_attempt = now;
        }
        !is_rejected
    }

    /// Returns the numbers of the connections to close now.
    fn select(
        &mut self,
        staleness: Staleness,
        all: &[TrackedConnection],
        now: Instant,
    ) -> Vec<u64> {
        let is_new_fault = self.staleness != Some(staleness);
        if is_new_fault {
            *self = Self { staleness: Some(staleness), ..Self::default() };
        }
        self.rejections.retain(|_, period| now < period.last_attempt + RETENTION);
        self.closed.retain(|_, closed| {
            closed.retain(|(at, _)| now < *at + RETENTION);
            !closed.is_empty()
        });
        let mut abandoned = self.abandoned_histories(all);
        let known = std::mem::take(&mut self.open);
        let mut selected = Vec::new();
        for connection in all {
            let mut history = known.get(&connection.number).map(|(_, history)| *history);
            if now < connection.opened_at + REPLACEMENT_AGE
                && history.is_none_or(|it| it.returns == 0)
            {
                history = abandoned.get_mut(&connection.fingerprint).and_then(Vec::pop).or(history);
            }
            let history = history.unwrap_or_else(|| self.take_history(connection));
            let may_reject = self.rejections.get(&connection.address).is_none_or(|period| {
                period.started == now || now >= period.started + REJECT_INTERVAL
            });
            if is_new_fault || may_reject && now >= connection.opened_at + history.stay() {
                self.rejections.insert(connection.address, RejectionPeriod::new(now));
                self.closed.entry(connection.fingerprint).or_default().push_back((now, history));
                selected.push(connection.number);
            } else {
                self.open.insert(connection.number, (connection.fingerprint, history));
            }
        }
        selected
    }

    /// Returns the histories of the connections that their clients have just closed, by fingerprint.
    fn abandoned_histories(&self, all: &[TrackedConnection]) -> HashMap<u64, Vec<ReturnHistory>> {
        let numbers: HashSet<u64> = all.iter().map(|it| it.number).collect();
        let mut abandoned: HashMap<u64, Vec<ReturnHistory>> = HashMap::new();
        for (number, (fingerprint, history)) in &self.open {
            if history.returns > 0 && !numbers.contains(number) {
                abandoned.entry(*fingerprint).or_default().push(*history);
            }
        }
        abandoned
    }

    /// Returns the history of a new connection, which continues that of the last one like it.
    fn take_history(&mut self, connection: &TrackedConnection) -> ReturnHistory {
        let earlier = self.closed.get_mut(&connection.fingerprint).and_then(|closed| {
            let count = closed.partition_point(|(at, _)| *at < connection.opened_at);
            closed.remove(count.checked_sub(1)?)
        });
        earlier.map_or_else(ReturnHistory::default, |(closed_at, history)| {
            history.after_return(connection.opened_at - closed_at)
        })
    }
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

fn fingerprint(setup: &Setup) -> u64 {
    // The order of the labels can vary.
    let labels = setup.labels.iter().fold(0, |all, label| all ^ hash(label));
    hash((&setup.client_ip, &setup.version, &setup.namespace, labels))
}

fn describe(number: u64, connection: &Connection) -> Option<TrackedConnection> {
    let setup = connection.setup().filter(|_| !connection.is_closing())?;
    Some(TrackedConnection {
        number,
        address: hash(&setup.client_ip),
        fingerprint: fingerprint(setup),
        opened_at: connection.opened_at,
    })
}

impl Server {
    fn admits(&self, client_ip: &str) -> bool {
        self.failover.lock().admit(hash(client_ip), Instant::now())
    }

    /// Fails the `ServerCheckRequest` of a new client that should use another node. The error must
    /// be a gRPC status: the Go SDK retries Nacos's codes 300 to 399 here and ignores all others.
    pub(super) async fn check_new_client(
        &self,
        connection: &Connection,
        payload: &Payload,
    ) -> Result<(), Status> {
        if connection.setup().is_none()
            && self.app.node.staleness().is_some()
            && self.app.node.has_started()
            && let Some(metadata) = &payload.metadata
            && metadata.r#type == "ServerCheckRequest"
            && !self.admits(&metadata.client_ip)
        {
            sleep(REJECT_DELAY).await;
            connection.close();
            return Err(Status::new(GrpcCode::Unavailable, STALE));
        }
        Ok(())
    }

    /// Returns whether the client of a closed connection has opened another one within `max_age`,
    /// on which it has neither registered nor subscribed yet.
    pub(super) fn has_successor(&self, closed: &Connection, max_age: Duration) -> bool {
        let Some(setup) = closed.setup() else { return false };
        let connections = self.connections.lock();
        let recent = connections
            .values()
            .rev()
            .take_while(|it| it.opened_at > closed.opened_at && it.opened_at.elapsed() < max_age);
        let recent: Vec<_> =
            recent.filter(|it| it.peer.ip() == closed.peer.ip()).cloned().collect();
        drop(connections);
        recent.iter().any(|it| {
            it.setup().map(fingerprint) == Some(fingerprint(setup))
                && it.with_services(|it| it.published.is_empty() && it.subscribed.is_empty())
                    == Some(true)
        })
    }

    /// Closes the connections that should leave, if this node is stale.
    pub(super) fn fail_over_clients(&self) {
        let staleness = self.app.node.staleness();
        let connections = staleness.map(|_| self.connections.lock().clone()).unwrap_or_default();
        let open: Vec<_> =
            connections.iter().filter_map(|(number, it)| describe(*number, it)).collect();
        let selected = self.failover.lock().check(staleness, &open);
        for connection in selected.iter().filter_map(|number| connections.get(number)) {
            self.mark_moving(connection);
            connection.close();
        }
    }
}
