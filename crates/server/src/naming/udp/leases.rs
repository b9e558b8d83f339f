//! Scheduling of UDP pushes. A client gets a push shortly after it subscribes and after each
//! change, with one retry if it does not acknowledge. Its lease expires when it stops requesting
//! the list. The time is a parameter, so that tests can control it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;
use std::time::Duration;

use quorate_core::naming::ServiceKey;
use tokio::time::Instant;

use crate::clock;
use crate::naming::info::InfoForm;

/// Maximum number of leases.
const MOST: usize = 100_000;
/// Time without a request after which a lease expires.
const IDLE: Duration = Duration::from_secs(30);
/// Delay between the first request and the first push.
const FIRST: Duration = Duration::from_millis(500);
/// Timeout for an acknowledgment.
const PATIENCE: Duration = Duration::from_secs(10);

/// The key of a lease: a client address and a service.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Who {
    pub(super) address: SocketAddr,
    pub(super) service: ServiceKey,
}

/// The list that a client requested.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LeasedList {
    pub(super) clusters: Box<str>,
    pub(super) form: InfoForm,
}

/// An action that is due for a lease.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum LeaseStep {
    /// Push the list with this ID.
    Send { id: u64, list: LeasedList },
    /// Abandon the push after two unacknowledged attempts.
    GiveUp,
    /// The lease has expired.
    Leave,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LeaseStage {
    /// The last push was acknowledged or abandoned.
    Told,
    /// A push is pending.
    Due,
    /// The push with this ID awaits an acknowledgment.
    Sent { id: u64, is_last: bool },
}

#[derive(Debug)]
struct Lease {
    list: LeasedList,
    asked: Instant,
    stage: LeaseStage,
    /// Time of the next action, which is the lease's key in [`Leases::times`].
    next: Instant,
}

/// All UDP leases and their timers.
#[derive(Debug)]
pub(super) struct Leases {
    leases: BTreeMap<Who, Lease>,
    times: BTreeSet<(Instant, Who)>,
    /// Unacknowledged pushes by address and ID, at most one per lease.
    sent: HashMap<(SocketAddr, u64), ServiceKey>,
    last_id: u64,
}

impl Default for Leases {
    fn default() -> Self {
        // Start at the time in nanoseconds, as Nacos does, so that IDs increase across restarts.
        let last_id = clock::unix_ms().saturating_mul(1_000_000);
        Self { leases: BTreeMap::new(), times: BTreeSet::new(), sent: HashMap::new(), last_id }
    }
}

impl Leases {
    /// Creates or renews a lease. Returns false if the limit is reached.
    pub(super) fn ask(&mut self, who: &Who, list: LeasedList, now: Instant) -> bool {
        if let Some(lease) = self.leases.get_mut(who) {
            (lease.list, lease.asked) = (list, now);
            return true;
        }
        if self.leases.len() >= MOST {
            return false;
        }
        let next = now + FIRST;
        let lease = Lease { list, asked: now, stage: LeaseStage::Due, next };
        self.leases.insert(who.clone(), lease);
        self.times.insert((next, who.clone()));
        true
    }

    /// Schedules a push after a change to the service.
    pub(super) fn changed(&mut self, who: &Who, now: Instant) {
        self.turn(who, LeaseStage::Due, |_| now);
    }

    /// Records an acknowledgment. Returns false if no such push is outstanding.
    pub(super) fn acknowledged(&mut self, from: SocketAddr, id: u64) -> bool {
        let Some(service) = self.sent.remove(&(from, id)) else { return false };
        self.turn(&Who { address: from, service }, LeaseStage::Told, |lease| lease.asked + IDLE);
        true
    }

    /// Returns the time of the next action.
    pub(super) fn next(&self) -> Option<Instant> {
        self.times.first().map(|(at, _)| *at)
    }

    /// Returns the next action that is due, if any.
    pub(super) fn step(&mut self, now: Instant) -> Option<(Who, LeaseStep)> {
        while self.next()? <= now {
            let (_, who) = self.times.pop_first()?;
            if let Some(step) = self.look(&who, now) {
                return Some((who, step));
            }
        }
        None
    }

    fn look(&mut self, who: &Who, now: Instant) -> Option<LeaseStep> {
        let lease = self.leases.get(who)?;
        if now >= lease.asked + IDLE {
            self.forget_sent(who);
            self.leases.remove(who);
            return Some(LeaseStep::Leave);
        }
        let is_last = match lease.stage {
            LeaseStage::Due => false,
            LeaseStage::Sent { is_last: false, .. } => true,
            LeaseStage::Sent { is_last: true, .. } => {
                self.turn(who, LeaseStage::Told, |lease| lease.asked + IDLE);
                return Some(LeaseStep::GiveUp);
            }
            LeaseStage::Told => {
                self.turn(who, LeaseStage::Told, |lease| lease.asked + IDLE);
                return None;
            }
        };
        let list = lease.list.clone();
        self.last_id += 1;
        let id = self.last_id;
        self.turn(who, LeaseStage::Sent { id, is_last }, |_| now + PATIENCE);
        self.sent.insert((who.address, id), who.service.clone());
        Some(LeaseStep::Send { id, list })
    }

    /// Moves a lease to another stage, and stops waiting for any outstanding acknowledgment.
    fn turn(&mut self, who: &Who, stage: LeaseStage, next: impl Fn(&Lease) -> Instant) {
        self.forget_sent(who);
        let Some(lease) = self.leases.get_mut(who) else { return };
        self.times.remove(&(lease.next, who.clone()));
        lease.stage = stage;
        lease.next = next(lease);
        self.times.insert((lease.next, who.clone()));
    }

    fn forget_sent(&mut self, who: &Who) {
        if let Some(Lease { stage: LeaseStage::Sent { id, .. }, .. }) = self.leases.get(who) {
            self.sent.remove(&(who.address, *id));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Bench {
        leases: Leases,
        start: Instant,
    }

    impl Bench {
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
            let told = |(_, step)| match step {
                LeaseStep::Send { id, .. } => Ok(id),
                LeaseStep::GiveUp | LeaseStep::Leave => Err(step),
            };
            steps.map(told).collect()
        }
    }

    fn all() -> LeasedList {
        LeasedList { clusters: "".into(), form: InfoForm::Udp }
    }

    fn who(port: u16) -> Who {
        let service = ServiceKey::new("public", "G", "s").unwrap();
        Who { address: SocketAddr::from(([127, 0, 0, 1], port)), service }
    }

    #[test]
    fn told_soon_then_after_changes_and_once_more_without_an_answer() {
        let mut bench = Bench::new();
        assert!(bench.leases.ask(&who(1), all(), bench.at(0)));
        assert_eq!((bench.steps(499), bench.steps(500).len()), (vec![], 1));
        let id = bench.leases.last_id;
        assert!(
            !bench.leases.acknowledged(who(2).address, id),
            "acknowledgment from another client"
        );
        assert!(bench.leases.acknowledged(who(1).address, id));
        assert!(!bench.leases.acknowledged(who(1).address, id), "twice");
        assert_eq!(bench.steps(15_000), []);
        assert!(bench.leases.ask(&who(1), all(), bench.at(15_000)));
        bench.leases.changed(&who(1), bench.at(16_000));
        assert_eq!(bench.steps(16_000), [Ok(id + 1)]);
        assert_eq!((bench.steps(25_999), bench.steps(26_000)), (vec![], vec![Ok(id + 2)]));
        assert_eq!(bench.steps(36_000), [Err(LeaseStep::GiveUp)]);
        assert!(!bench.leases.acknowledged(who(1).address, id + 2), "too late");
        assert_eq!(
            (bench.steps(44_999), bench.steps(45_000)),
            (vec![], vec![Err(LeaseStep::Leave)])
        );
        assert_eq!((bench.leases.next(), bench.leases.sent.len()), (None, 0));
    }

    #[test]
    fn who_asks_again_stays_and_too_many_are_refused() {
        let mut bench = Bench::new();
        assert!(bench.leases.ask(&who(1), all(), bench.at(0)));
        assert_eq!(bench.steps(500).len(), 1);
        assert!(bench.leases.acknowledged(who(1).address, bench.leases.last_id));
        assert!(bench.leases.ask(&who(1), all(), bench.at(29_000)));
        assert_eq!(
            (bench.steps(58_999), bench.steps(59_000)),
            (vec![], vec![Err(LeaseStep::Leave)])
        );
        let many = (0..=u16::MAX).flat_map(|port| {
            [[127, 0, 0, 1], [127, 0, 0, 2]]
                .map(|ip| Who { address: SocketAddr::from((ip, port)), ..who(1) })
        });
        let now = bench.at(60_000);
        let taken = many.filter(|who| bench.leases.ask(who, all(), now)).count();
        assert_eq!(taken, MOST);
    }
}
