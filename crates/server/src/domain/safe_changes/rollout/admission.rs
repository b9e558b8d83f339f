//! The limits on pending rollouts.

use quorate_core::model::kv::KvEntry;
use quorate_core::store::State;

use super::error::RolloutError;
use super::storage::{self, MAX_PHASE_BYTES, RolloutPhase, StoredRollout};

/// The number and size of some pending rollouts, or a limit on them.
#[derive(Debug, Clone, Copy, Default)]
struct PendingUsage {
    count: usize,
    bytes: usize,
}

/// The capacity that all namespaces share.
const SHARED: PendingUsage = PendingUsage { count: 1000, bytes: MAX_PHASE_BYTES };
/// The capacity that a namespace can use even if others have exhausted the shared one. It fits the
/// largest rollout.
const RESERVE: PendingUsage = PendingUsage { count: 20, bytes: 8 << 20 };
/// The limit including the reserves, because the number of namespaces is not bounded.
const TOTAL: PendingUsage = PendingUsage { count: 4 * SHARED.count, bytes: 4 * SHARED.bytes };

impl PendingUsage {
    const fn with(self, bytes: usize) -> Self {
        Self { count: self.count + 1, bytes: self.bytes + bytes }
    }

    const fn fits(self, limit: Self) -> bool {
        self.count <= limit.count && self.bytes <= limit.bytes
    }
}

/// Checks that a namespace can have another pending rollout, whose contents have this size.
///
/// # Errors
/// [`RolloutError::Limit`].
pub(super) fn check(state: &State, namespace: &str, bytes: usize) -> Result<(), RolloutError> {
    let usage = |is_counted: &dyn Fn(&KvEntry) -> bool| {
        let entries = RolloutPhase::Pending.entries(state).filter(|(_, entry)| is_counted(entry));
        let sizes = entries.map(|(id, entry)| storage::size(state, id, entry));
        sizes.fold(PendingUsage::default().with(bytes), PendingUsage::with)
    };
    let is_own = |entry: &KvEntry| {
        StoredRollout::decode(entry).is_some_and(|it| it.rollout.namespace == namespace)
    };
    admit(usage(&|_| true), || usage(&is_own))
}

/// Decides from the usage of the cluster and of the namespace, both including the new rollout.
fn admit(all: PendingUsage, own: impl FnOnce() -> PendingUsage) -> Result<(), RolloutError> {
    if all.fits(SHARED) || all.fits(TOTAL) && own().fits(RESERVE) {
        return Ok(());
    }
    Err(RolloutError::Limit(if all.count > SHARED.count {
        format!("the cluster has at least {} pending rollouts", SHARED.count)
    } else {
        format!("the pending rollouts would exceed {} MiB", SHARED.bytes >> 20)
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn namespace_keeps_its_reserve_when_others_fill_the_cluster() {
        let usage = |(count, mib): (usize, usize)| PendingUsage { count, bytes: mib << 20 };
        for (all, own, is_admitted) in [
            ((1000, 64), (1000, 64), true),
            ((1001, 1), (1001, 1), false),
            ((9, 65), (9, 65), false),
            ((1020, 72), (20, 8), true),
            ((1021, 1), (21, 1), false),
            ((10, 73), (2, 9), false),
            ((4001, 1), (1, 0), false),
            ((40, 257), (1, 1), false),
        ] {
            assert_eq!(admit(usage(all), || usage(own)).is_ok(), is_admitted, "{all:?} {own:?}");
        }
    }
}
