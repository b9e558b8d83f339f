//! When a client is told of a service: soon after it came and after each change, once more without an
//! acknowledgement, and no longer when it has stopped asking. Time is given, so that tests choose it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;
use std::time::Duration;

use quorate_core::naming::ServiceKey;
use tokio::time::Instant;

use crate::clock;
use crate::naming::info::InfoForm;

/// Clients and services together.
const MOST: usize = 100_000;
/// Who has not asked for longer is forgotten.
const IDLE: Duration = Duration::from_secs(30);
/// From the first question to the first datagram.
const FIRST: Duration = Duration::from_millis(500);
/// For an acknowledgement.
const PATIENCE: Duration = Duration::from_secs(10);

/// One client's interest in one service.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Who {
    pub(super) address: SocketAddr,
    pub(super) service: ServiceKey,
}

/// The list that a client asked for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LeasedList {
    pub(super) clusters: Box<str>,
    pub(super) form: InfoForm,
}

/// What is to be done for a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum LeaseStep {
    /// Send it what it asked for under this number.
    Send { id: u64, list: LeasedList },
    /// It has not acknowledged two datagrams: there is no third.
    GiveUp,
    /// It has stopped asking.
    Leave,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LeaseStage {
    /// It knows what there is, as far as can be done.
    Told,
    /// It is to be told.
    Due,
    /// It was told under this number and has not said that it knows.
    Sent { id: u64, is_last: bool },
}

#[derive(Debug)]
struct Lease {
    list: LeasedList,
    asked: Instant,
    stage: LeaseStage,
    /// When to look at it again: its place in [`Leases::times`].
    next: Instant,
}

/// All of them.
#[derive(Debug)]
pub(super) struct Leases {
    leases: BTreeMap<Who, Lease>,
    times: BTreeSet<(Instant, Who)>,
    /// By address and number. One at most for each lease.
    sent: HashMap<(SocketAddr, u64), ServiceKey>,
    last_id: u64,
}

impl Default for Leases {
    fn default() -> Self {
        // Nanoseconds as in the reference: larger than those of before a restart.
        let last_id = clock::unix_ms().saturating_mul(1_000_000);
        Self { leases: BTreeMap::new(), times: BTreeSet::new(), sent: HashMap::new(), last_id }
    }
}

impl Leases {
    /// A client asked for a list. False: there are too many.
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

    /// The service has changed.
    pub(super) fn changed(&mut self, who: &Who, now: Instant) {
        self.turn(who, LeaseStage::Due, |_| now);
    }

    /// A client says that it knows what it was told. False: it was not told that.
    pub(super) fn acknowledged(&mut self, from: SocketAddr, id: u64) -> bool {
        let Some(service) = self.sent.remove(&(from, id)) else { return false };
        self.turn(&Who { address: from, service }, LeaseStage::Told, |lease| lease.asked + IDLE);
        true
    }

    /// When there is something to do.
    pub(super) fn next(&self) -> Option<Instant> {
        self.times.first().map(|(at, _)| *at)
    }

    /// What there is to do now, one thing at a time.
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

    /// Brings a lease to another stage. What it was sent before needs no acknowledgement any more.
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

        /// What is to be done at this time; of a datagram its number.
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
        assert!(!bench.leases.acknowledged(who(2).address, id), "another's");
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
