//! The rule by which namespaces and users share a bounded resource.
//!
//! Any tenant can use the whole shared capacity. When it fills, each tenant's usage becomes its
//! *level*, and the tenant can grow by one reserve above that level. The one that keeps growing is
//! therefore rejected, whatever its size. See `docs/decisions/shared-capacity.md`.

mod pool;
#[cfg(test)]
mod tests;
mod usage;

use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use self::pool::{CapacityPermit, CapacityPool, PoolExhausted};
pub use self::usage::{Tenant, TenantUsage};

/// Share of the capacity, in percent, from which an alarm is due.
const ALARM_PERCENT: u64 = 80;
/// Time for which clients that lost their connections can still claim their level. It spans the restart
/// of a large application.
pub const RECONNECT_TIME: Duration = Duration::from_mins(5);
/// Maximum number of rejected tenants that are remembered. Clients choose the names.
const MAX_REJECTED: usize = 100;
/// Number of tenants that a report names in each list.
const REPORTED_TENANTS: usize = 3;

/// The bounds of a resource, in bytes or items.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SharedCapacity {
    /// The amount that is available to any tenant.
    pub shared: u64,
    /// The amount by which each tenant can exceed its level.
    pub reserve: u64,
    /// The limit including all reserves, because the number of tenants is not bounded.
    pub total: u64,
    /// Time for which the levels last after the usage has fallen below `shared`. It is zero for a
    /// resource that a client does not lose with its connection.
    pub retention: Duration,
}

impl SharedCapacity {
    /// Returns a capacity whose total is a quarter larger, with room for eight reserves.
    #[must_use]
    pub const fn new(shared: u64, retention: Duration) -> Self {
        let reserve = shared.div_ceil(32);
        Self { shared, reserve, total: shared.saturating_add(8 * reserve), retention }
    }
}

/// The state of one resource's admission.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CapacityGuard {
    /// The usage when the shared capacity filled. `None` while there is room.
    levels: Option<TenantUsage>,
    /// In the order of their first rejection, so the first one has filled the resource.
    rejected: Vec<Tenant>,
    /// The time for which the shared capacity has had room again.
    #[serde(skip)]
    calm_time: Duration,
}

impl CapacityGuard {
    /// Replaces the levels, for a resource whose owner knows them better than [`Self::admit`].
    pub fn set_levels(&mut self, levels: Option<TenantUsage>) {
        self.levels = levels;
    }

    /// Returns the usage when the shared capacity filled, or `None` if it is not full.
    #[must_use]
    pub const fn levels(&self) -> Option<&TenantUsage> {
        self.levels.as_ref()
    }

    /// Returns whether a tenant may add `amount` to `usage`.
    pub fn admit(
        &mut self,
        capacity: SharedCapacity,
        usage: &TenantUsage,
        tenant: &Tenant,
        amount: u64,
    ) -> bool {
        let total = usage.total().saturating_add(amount);
        let has_room = total <= capacity.shared;
        if has_room && (self.levels.is_none() || capacity.retention.is_zero()) {
            self.levels = None;
            return true;
        }
        if !has_room {
            self.calm_time = Duration::ZERO;
        }
        let levels = self.levels.get_or_insert_with(|| usage.clone());
        let limit = |tenant: &Tenant| levels.of(tenant).saturating_add(capacity.reserve);
        // Usage that was exempt, or that another node admitted, must not take the others' reserves.
        let admitted = || usage.iter().map(|(it, used)| used.min(limit(it))).sum::<u64>() + amount;
        if usage.of(tenant).saturating_add(amount) <= limit(tenant)
            && (total <= capacity.total || admitted() <= capacity.total)
        {
            return true;
        }
        // Free room may be that of clients that are reconnecting, which a rejected tenant must leave.
        let is_rejected = self.rejected.contains(tenant);
        let absent = || -> u64 {
            let others = levels.iter().filter(|(it, _)| Some(*it) != self.rejected.first());
            others.map(|(it, level)| level.saturating_sub(usage.of(it))).sum()
        };
        if has_room && (!is_rejected || total + absent() <= capacity.shared) {
            *self = Self::default();
            return true;
        }
        if !is_rejected && self.rejected.len() < MAX_REJECTED {
            self.rejected.push(tenant.clone());
        }
        false
    }

    /// Updates the levels after `elapsed` has passed, and returns a report if an alarm is due. Call
    /// it periodically.
    pub fn observe(
        &mut self,
        capacity: SharedCapacity,
        usage: &TenantUsage,
        elapsed: Duration,
    ) -> Option<CapacityReport> {
        if usage.total() > capacity.shared {
            self.levels.get_or_insert_with(|| usage.clone());
            self.calm_time = Duration::ZERO;
        } else if self.calm_time >= capacity.retention {
            self.levels = None;
        } else {
            self.calm_time += elapsed;
        }
        let percent = usage.total().saturating_mul(100) / capacity.shared.max(1);
        if percent < ALARM_PERCENT && self.levels.is_none() {
            self.rejected.clear();
        }
        (percent >= ALARM_PERCENT).then(|| CapacityReport {
            percent,
            rejected: self.rejected.iter().take(REPORTED_TENANTS).cloned().collect(),
            largest: usage.largest(REPORTED_TENANTS),
        })
    }
}

/// The facts for the alarm about a resource that is nearly full.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CapacityReport {
    /// The usage, relative to the shared capacity.
    pub percent: u64,
    /// The first tenants that have been rejected.
    pub rejected: Vec<Tenant>,
    /// The largest tenants, each with its percentage of the usage.
    pub largest: Vec<(Tenant, u64)>,
}

impl CapacityReport {
    /// Returns the sentence that names the rejected tenants, or else the largest ones.
    #[must_use]
    pub fn describe_tenants(&self) -> String {
        if self.rejected.is_empty() {
            let share = |(tenant, percent): &(Tenant, u64)| format!("{tenant} ({percent}%)");
            format!("Largest: {}", self.largest.iter().map(share).collect::<Vec<_>>().join(", "))
        } else {
            let names: Vec<_> = self.rejected.iter().map(Tenant::to_string).collect();
            format!("Growth has been rejected for {}", names.join(", "))
        }
    }
}
