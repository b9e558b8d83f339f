//! An outage of the cluster, and the return of its clients.
//!
//! An outage begins when all nodes restart, when a majority is lost, or when no node has been ready
//! for longer than an election takes. It ends when a node is ready again. It keeps the instances
//! without a connection for [`GRACE`] after that, and up to [`MAX_GRACE`] while a substantial share
//! of them keeps returning.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_core::naming::registry::lost_addresses::LostAddresses;
use quorate_core::naming::{ClientId, Registry, ServiceKey};
use tokio::time::Instant;

/// Time after which the instances of a lost node are removed, unless their clients appear on
/// another node. It allows for nacos-sdk-python, which tries to register again only every 30 s and
/// skips the attempt if it has not reconnected by then.
pub(super) const GRACE: Duration = Duration::from_secs(45);
/// The limit for each extension of `GRACE`: by `held_back_percent`, by returning clients and by
/// further outages. Nacos uses the same limit.
pub(super) const MAX_GRACE: Duration = Duration::from_secs(180);
/// Time without a ready node that starts an outage. An election is shorter, and the readiness probe
/// of the Kubernetes manifests takes at least as long to fail.
const LONGEST_ELECTION: Duration = Duration::from_secs(10);
/// The time for which a returned address shows that clients are still returning.
const RETURN_WINDOW: Duration = Duration::from_secs(15);
/// The share of the lost addresses that must return within `RETURN_WINDOW`. A fleet that needs all
/// of `MAX_GRACE` at a steady rate has 8%.
const MIN_RETURNED_PERCENT: usize = 5;

/// The state of the cluster, as this node sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClusterState {
    /// This node has not synced with its peers yet, so it can neither begin nor end an outage.
    Unknown,
    /// This node reaches no majority of the voters.
    Minority,
    /// This node rejects its clients, and no other node is ready.
    Rejecting,
    /// No node is known to be ready, as in every election.
    Unready,
    /// A node has a leader and accepts clients.
    Ready,
}

/// The effect of an outage at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OutagePhase {
    None,
    Ongoing,
    /// The outage has ended, and still keeps the instances without a connection.
    Recovering {
        ended: Instant,
    },
}

/// The current or most recent outage.
#[derive(Debug, Default)]
pub(super) struct OutageTracker {
    outage: Outage,
    unready_since: Option<Instant>,
}

#[derive(Debug, Default)]
enum Outage {
    #[default]
    None,
    Ongoing,
    Ended(Recovery),
}

#[derive(Debug)]
struct Recovery {
    ended: Instant,
    /// `None` until this node is ready, if it has learned of the outage from a peer.
    lost: Option<LostAddresses>,
    /// The time from which `returns` are counted.
    counted_since: Option<Instant>,
    /// The number of addresses that each check within `RETURN_WINDOW` found returned.
    returns: VecDeque<(Instant, usize)>,
    is_holding: bool,
}

impl Outage {
    const fn ended_at(ended: Instant) -> Self {
        let returns = VecDeque::new();
        Self::Ended(Recovery { ended, lost: None, counted_since: None, returns, is_holding: true })
    }
}

impl OutageTracker {
    pub(super) const fn phase(&self) -> OutagePhase {
        match &self.outage {
            Outage::Ongoing => OutagePhase::Ongoing,
            Outage::Ended(it) if it.is_holding => OutagePhase::Recovering { ended: it.ended },
            Outage::Ended(_) | Outage::None => OutagePhase::None,
        }
    }

    /// Returns the time since the outage ended, or zero during it, if it keeps instances.
    pub(super) fn age(&self, now: Instant) -> Option<Duration> {
        match self.phase() {
            OutagePhase::None => None,
            OutagePhase::Ongoing => Some(Duration::ZERO),
            OutagePhase::Recovering { ended } => Some(now.saturating_duration_since(ended)),
        }
    }

    pub(super) fn begin(&mut self) {
        self.outage = Outage::Ongoing;
    }

    /// Takes over a peer's [`Self::age`], unless this node knows of a later outage.
    pub(super) fn adopt(&mut self, age: Duration, now: Instant) {
        if age.is_zero() {
            self.begin();
        } else if self.age(now).is_none_or(|own| age < own) {
            self.outage = Outage::ended_at(now.checked_sub(age).unwrap_or(now));
        }
    }

    /// Advances the outage. `separated` returns this node's clients of a service that Quorate has
    /// disconnected.
    pub(super) fn update(
        &mut self,
        cluster: ClusterState,
        now: Instant,
        registry: &Registry,
        separated: impl Fn(&ServiceKey) -> Vec<ClientId>,
    ) {
        let unready_since = self.unready_since.unwrap_or(now);
        self.unready_since = (cluster == ClusterState::Unready).then_some(unready_since);
        match cluster {
            ClusterState::Minority | ClusterState::Rejecting => self.begin(),
            ClusterState::Unready if now >= unready_since + LONGEST_ELECTION => self.begin(),
            ClusterState::Ready if self.phase() == OutagePhase::Ongoing => {
                self.outage = Outage::ended_at(now);
            }
            ClusterState::Ready | ClusterState::Unready | ClusterState::Unknown => {}
        }
        let Outage::Ended(recovery) = &mut self.outage else { return };
        if recovery.lost.is_none() && cluster == ClusterState::Ready {
            recovery.lost = Some(registry.lost_addresses(separated));
        }
        recovery.count_returns(now, registry);
        let has_missing = recovery.lost.as_ref().is_none_or(LostAddresses::has_missing);
        if now >= recovery.ended + MAX_GRACE || !has_missing && now >= recovery.ended + GRACE {
            self.outage = Outage::None;
        }
    }
}

impl Recovery {
    fn count_returns(&mut self, now: Instant, registry: &Registry) {
        // Earlier returns cannot extend the grace period.
        let is_due = now + RETURN_WINDOW >= self.ended + GRACE;
        let Some(lost) = self.lost.as_mut().filter(|_| is_due) else { return };
        let returned = registry.take_returned(lost);
        let Some(counted_since) = self.counted_since else {
            self.counted_since = Some(now);
            return;
        };
        self.returns.push_back((now, returned));
        self.returns.retain(|(at, _)| now < *at + RETURN_WINDOW);
        let recent: usize = self.returns.iter().map(|(_, count)| count).sum();
        let is_substantial = recent > 0 && recent * 100 >= lost.total() * MIN_RETURNED_PERCENT;
        self.is_holding = now < counted_since + RETURN_WINDOW || is_substantial;
    }
}
