//! Scheduling of UDP pushes. A lease is one client's subscription to one service, and expires when
//! the client stops requesting the instance list. A client gets a push shortly after it subscribes
//! and after each change, with one retry if it does not acknowledge. The current time is a
//! parameter, so that tests can control it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;
use std::time::Duration;

use quorate_core::naming::ServiceKey;
use tokio::time::Instant;

use crate::domain::discovery::service_info::ListFormat;
use crate::platform::clock;

/// A UDP subscription expires if its client does not request the instance list for this long.
const LEASE_TTL: Duration = Duration::from_secs(30);
/// Delay between the first request and the first push.
const FIRST_PUSH_DELAY: Duration = Duration::from_millis(500);
/// Timeout for an acknowledgment.
const ACK_TIMEOUT: Duration = Duration::from_secs(10);

/// The key of a lease: a client address and a service.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LeaseKey {
    pub(super) address: SocketAddr,
    pub(super) service: ServiceKey,
}

/// The clusters and the format of the instance list that a client requested.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LeasedList {
    pub(super) clusters: Box<str>,
    pub(super) form: ListFormat,
}

/// An action that is due for a lease.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum LeaseStep {
    /// Push the instance list. `id` is the push ID that the client's acknowledgment must repeat.
    Send { id: u64, list: LeasedList },
    /// Abandon the push after two unacknowledged attempts.
    Abandon,
    /// The lease has expired.
    Expire,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LeaseStage {
    /// The last push was acknowledged or abandoned.
    Idle,
    /// A push is pending.
    Due,
    /// The push with this ID awaits an acknowledgment.
    Sent { id: u64, is_last: bool },
}

#[derive(Debug)]
struct Lease {
    list: LeasedList,
    renewed_at: Instant,
    stage: LeaseStage,
    /// Time of the next action, which is the lease's key in [`Leases::times`].
    next: Instant,
}

/// All UDP leases and their timers.
#[derive(Debug)]
pub(super) struct Leases {
    leases: BTreeMap<LeaseKey, Lease>,
    times: BTreeSet<(Instant, LeaseKey)>,
    /// Unacknowledged pushes by address and ID, at most one per lease.
    sent: HashMap<(SocketAddr, u64), ServiceKey>,
    last_id: u64,
}

impl Default for Leases {
    fn default() -> Self {
        // Start the push IDs at the Unix time in nanoseconds, as Nacos does, so that they increase
        // across restarts.
        let last_id = clock::unix_ms().saturating_mul(1_000_000);
        Self { leases: BTreeMap::new(), times: BTreeSet::new(), sent: HashMap::new(), last_id }
    }
}

impl Leases {
    /// Creates or renews a lease. The capacity for subscriptions bounds their number.
    pub(super) fn renew(&mut self, key: &LeaseKey, list: LeasedList, now: Instant) {
        if let Some(lease) = self.leases.get_mut(key) {
            lease.list = list;
            lease.renewed_at = now;
            return;
        }
        let next = now + FIRST_PUSH_DELAY;
        let lease = Lease { list, renewed_at: now, stage: LeaseStage::Due, next };
        self.leases.insert(key.clone(), lease);
        self.times.insert((next, key.clone()));
    }

    /// Schedules a push after a change to the service.
    pub(super) fn changed(&mut self, key: &LeaseKey, now: Instant) {
        self.transition(key, LeaseStage::Due, |_| now);
    }

    /// Records an acknowledgment. Returns false if no such push is outstanding.
    pub(super) fn acknowledged(&mut self, from: SocketAddr, id: u64) -> bool {
        let Some(service) = self.sent.remove(&(from, id)) else { return false };
        self.transition(&LeaseKey { address: from, service }, LeaseStage::Idle, |lease| {
            lease.renewed_at + LEASE_TTL
        });
        true
    }

    /// Returns the time of the next action.
    pub(super) fn next(&self) -> Option<Instant> {
        self.times.first().map(|(at, _)| *at)
    }

    /// Returns the next action that is due, if any.
    pub(super) fn step(&mut self, now: Instant) -> Option<(LeaseKey, LeaseStep)> {
        while self.next()? <= now {
            let (_, key) = self.times.pop_first()?;
            if let Some(step) = self.advance(&key, now) {
                return Some((key, step));
            }
        }
        None
    }

    fn advance(&mut self, key: &LeaseKey, now: Instant) -> Option<LeaseStep> {
        let lease = self.leases.get(key)?;
        if now >= lease.renewed_at + LEASE_TTL {
            self.forget_sent(key);
            self.leases.remove(key);
            return Some(LeaseStep::Expire);
        }
        let is_last = match lease.stage {
            LeaseStage::Due => false,
            LeaseStage::Sent { is_last: false, .. } => true,
            LeaseStage::Sent { is_last: true, .. } => {
                self.transition(key, LeaseStage::Idle, |lease| lease.renewed_at + LEASE_TTL);
                return Some(LeaseStep::Abandon);
            }
            LeaseStage::Idle => {
                self.transition(key, LeaseStage::Idle, |lease| lease.renewed_at + LEASE_TTL);
                return None;
            }
        };
        let list = lease.list.clone();
        self.last_id += 1;
        let id = self.last_id;
        self.transition(key, LeaseStage::Sent { id, is_last }, |_| now + ACK_TIMEOUT);
        self.sent.insert((key.address, id), key.service.clone());
        Some(LeaseStep::Send { id, list })
    }

    /// Moves a lease to another stage, and stops waiting for any outstanding acknowledgment.
    fn transition(&mut self, key: &LeaseKey, stage: LeaseStage, next: impl Fn(&Lease) -> Instant) {
        self.forget_sent(key);
        let Some(lease) = self.leases.get_mut(key) else { return };
        self.times.remove(&(lease.next, key.clone()));
        lease.stage = stage;
        lease.next = next(lease);
        self.times.insert((lease.next, key.clone()));
    }

    fn forget_sent(&mut self, key: &LeaseKey) {
        if let Some(Lease { stage: LeaseStage::Sent { id, .. }, .. }) = self.leases.get(key) {
            self.sent.remove(&(key.address, *id));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct LeaseFixture {
        leases: Leases,
        start: Instant,
    }

    impl LeaseFixture {
        fn new() -> Self {
            Self { leases: Leases::default(), start: Instant::now() }
        }

        fn at(&self, ms: u64) -> Instant {
            self.start + Duration::from_millis(ms)
        }

        /// Returns the actions due at this time. A push is represented by its ID.
        fn steps(&mut self, ms: u64) -> Vec<Result<u64, LeaseStep>> {
            let now = self.at(ms);
            let steps = std::iter::from_fn(|| self.leases.step(now));
            let push_id = |(_, step)| match step {
                LeaseStep::Send { id, .. } => Ok(id),
                LeaseStep::Abandon | LeaseStep::Expire => Err(step),
            };
            steps.map(push_id).collect()
        }
    }

    fn all() -> LeasedList {
        LeasedList { clusters: "".into(), form: ListFormat::Udp }
    }

    fn key(port: u16) -> LeaseKey {
        let service = ServiceKey::new("public", "G", "s").unwrap();
        LeaseKey { address: SocketAddr::from(([127, 0, 0, 1], port)), service }
    }

    #[test]
    fn push_follows_subscription_and_change_with_one_retry() {
        let mut bench = LeaseFixture::new();
        bench.leases.renew(&key(1), all(), bench.at(0));
        assert_eq!((bench.steps(499), bench.steps(500).len()), (vec![], 1));
        let id = bench.leases.last_id;
        assert!(
            !bench.leases.acknowledged(key(2).address, id),
            "acknowledgment from another client"
        );
        assert!(bench.leases.acknowledged(key(1).address, id));
        assert!(!bench.leases.acknowledged(key(1).address, id), "twice");
        assert_eq!(bench.steps(15_000), []);
        bench.leases.renew(&key(1), all(), bench.at(15_000));
        bench.leases.changed(&key(1), bench.at(16_000));
        assert_eq!(bench.steps(16_000), [Ok(id + 1)]);
        assert_eq!((bench.steps(25_999), bench.steps(26_000)), (vec![], vec![Ok(id + 2)]));
        assert_eq!(bench.steps(36_000), [Err(LeaseStep::Abandon)]);
        assert!(!bench.leases.acknowledged(key(1).address, id + 2), "too late");
        assert_eq!(
            (bench.steps(44_999), bench.steps(45_000)),
            (vec![], vec![Err(LeaseStep::Expire)])
        );
        assert_eq!((bench.leases.next(), bench.leases.sent.len()), (None, 0));
    }

    #[test]
    fn lease_expires_after_its_last_renewal() {
        let mut bench = LeaseFixture::new();
        bench.leases.renew(&key(1), all(), bench.at(0));
        assert_eq!(bench.steps(500).len(), 1);
        assert!(bench.leases.acknowledged(key(1).address, bench.leases.last_id));
        bench.leases.renew(&key(1), all(), bench.at(29_000));
        assert_eq!(
            (bench.steps(58_999), bench.steps(59_000)),
            (vec![], vec![Err(LeaseStep::Expire)])
        );
    }
}
