//! An outage of the cluster, and the return of its clients.
//!
//! An outage begins when all nodes restart or a majority is lost, and ends when a node is ready
//! again. It keeps the instances without a connection for [`GRACE`] after that, and up to
//! [`MAX_GRACE`] while a substantial share of them keeps returning.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_core::naming::registry::lost_addresses::LostAddresses;
use quorate_core::naming::{ClientId, Registry, ServiceKey};
use tokio::time::Instant;

use super::{ClusterState, GRACE, MAX_GRACE};

/// The time for which a returned address shows that clients are still returning.
const RETURN_WINDOW: Duration = Duration::from_secs(15);
/// The share of the lost addresses that must return within `RETURN_WINDOW`. A fleet that needs all
/// of `MAX_GRACE` at a steady rate has 8%.
const MIN_RETURNED_PERCENT: usize = 5;

#[derive(Debug, Default)]
pub(super) enum Outage {
    #[default]
    None,
    Ongoing,
    Ended(Recovery),
}

#[derive(Debug)]
pub(super) struct Recovery {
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

    pub(super) const fn is_ongoing(&self) -> bool {
        matches!(self, Self::Ongoing)
    }

    /// Returns the time since the outage ended, or zero during it, if it keeps instances.
    pub(super) fn age(&self, now: Instant) -> Option<Duration> {
        match self {
            Self::None => None,
            Self::Ongoing => Some(Duration::ZERO),
            Self::Ended(it) => it.is_holding.then(|| now.saturating_duration_since(it.ended)),
        }
    }

    /// Takes over a peer's [`Self::age`], unless this node knows of a later outage.
    pub(super) fn adopt(&mut self, age: Duration, now: Instant) {
        if age.is_zero() {
            *self = Self::Ongoing;
        } else if self.age(now).is_none_or(|own| age < own) {
            *self = Self::ended_at(now.checked_sub(age).unwrap_or(now));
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
        match cluster {
            ClusterState::Minority | ClusterState::Rejecting => *self = Self::Ongoing,
            ClusterState::Ready if self.is_ongoing() => *self = Self::ended_at(now),
            ClusterState::Ready | ClusterState::Unready => {}
        }
        let Self::Ended(recovery) = self else { return };
        if recovery.lost.is_none() && cluster == ClusterState::Ready {
            recovery.lost = Some(registry.lost_addresses(separated));
        }
        recovery.count_returns(now, registry);
        let has_missing = recovery.lost.as_ref().is_none_or(LostAddresses::has_missing);
        if now >= recovery.ended + MAX_GRACE || !has_missing && now >= recovery.ended + GRACE {
            *self = Self::None;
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
