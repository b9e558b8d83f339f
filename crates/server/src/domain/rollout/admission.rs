//! The limits on pending rollouts.

use std::time::Duration;

use quorate_core::capacity::{CapacityGuard, CapacityReport, SharedCapacity, Tenant, TenantUsage};
use quorate_core::command::ChangeItem;
use quorate_core::failpoint;
use quorate_core::store::State;
use quorate_raft::error::{ProposeError, QuotaUsage};
use quorate_raft::node::Node;

use super::error::RolloutError;
use super::storage::{self, MAX_PHASE_BYTES, RolloutPhase};
use crate::domain::events::retention::namespace_of;
use crate::domain::operation::error::{OperationError, Subject};

const fn capacity(shared: u64, reserve: u64) -> SharedCapacity {
    SharedCapacity { shared, reserve, total: 4 * shared, retention: Duration::ZERO }
}

const MAX_PENDING: u64 = 1000;
const PENDING_RESERVE: u64 = 20;
/// The reserve fits the largest rollout.
const BYTES: SharedCapacity = capacity(MAX_PHASE_BYTES as u64, 8 << 20);
/// A namespace's pending rollouts can use this fraction of the data quota when it is full.
const QUOTA_DIVISOR: u64 = 32;

/// The number or the size of the pending rollouts.
struct PendingUsage {
    capacity: SharedCapacity,
    usage: TenantUsage,
    guard: CapacityGuard,
}

impl PendingUsage {
    /// Returns the number and the size. It admits the rollouts again in their order, so that every
    /// node finds the same levels.
    fn read(state: &State) -> [Self; 2] {
        let count = capacity(failpoint::bound("pending-rollouts", MAX_PENDING), PENDING_RESERVE);
        let [mut count, mut bytes] = [count, BYTES].map(|capacity| Self {
            capacity,
            usage: TenantUsage::default(),
            guard: CapacityGuard::default(),
        });
        for (id, entry) in RolloutPhase::Pending.entries(state) {
            let tenant = Tenant::namespace(&namespace_of(&entry.value));
            count.add(&tenant, 1);
            bytes.add(&tenant, storage::size(state, id, entry) as u64);
        }
        [count, bytes]
    }

    /// Adds to the usage, and returns whether the amount fits.
    fn add(&mut self, tenant: &Tenant, amount: u64) -> bool {
        let fits = self.guard.admit(self.capacity, &self.usage, tenant, amount);
        self.usage.add(tenant, amount);
        fits
    }

    fn report(mut self) -> Option<CapacityReport> {
        for (tenant, _) in self.usage.iter() {
            self.guard.admit(self.capacity, &self.usage, tenant, 1);
        }
        self.guard.observe(self.capacity, &self.usage, Duration::ZERO)
    }
}

/// Returns a report if the pending rollouts are near a limit.
pub(crate) fn report(state: &State) -> Option<CapacityReport> {
    PendingUsage::read(state).into_iter().find_map(PendingUsage::report)
}

/// Checks that a namespace can have another pending rollout, whose contents have this size.
///
/// # Errors
/// [`RolloutError::Limit`], or the error of a full data quota.
pub(super) fn check(
    node: &Node,
    state: &State,
    namespace: &str,
    items: &[ChangeItem],
    size: usize,
) -> Result<(), RolloutError> {
    let usage @ QuotaUsage { used_bytes, quota_bytes } = node.quota_usage();
    let tenant = Tenant::namespace(namespace);
    let [mut count, mut bytes] = PendingUsage::read(state);
    // Small rollouts are exempt from the data quota, so limit them here. Deletions always pass,
    // because under a policy they are the only way to make room.
    if used_bytes > quota_bytes
        && (bytes.usage.of(&tenant) > quota_bytes / QUOTA_DIVISOR
            || bytes.usage.total() > SharedCapacity::new(quota_bytes, Duration::ZERO).total)
        && !items.iter().all(|item| matches!(item, ChangeItem::Remove(_)))
    {
        let limit_source = node.limit_source(|it| it.quota_bytes);
        let cause = ProposeError::OverQuota { usage, limit_source };
        return Err(
            OperationError::Propose { subject: Subject::Changes(items.len()), cause }.into()
        );
    }
    let limit = if !count.add(&tenant, 1) {
        format!("the cluster has at least {} pending rollouts", count.capacity.shared)
    } else if !bytes.add(&tenant, size as u64) {
        format!("the pending rollouts would exceed {} MiB", BYTES.shared >> 20)
    } else {
        return Ok(());
    };
    Err(RolloutError::Limit(format!("{limit}, and no reserve is left for {tenant}")))
}
