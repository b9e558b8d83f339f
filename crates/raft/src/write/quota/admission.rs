//! Decides which writes fit into the data quota, or into their tenant's reserve above it.

use std::time::Duration;

use bytes::Bytes;
use quorate_core::capacity::{CapacityGuard, CapacityReport, SharedCapacity, TenantUsage};
use quorate_core::command::{ChangeItem, Command};
use quorate_core::model::kv::{KvKey, KvOp, Mutation, Precondition, Table};
use quorate_core::store::{DataGrowth, GrowthKind, State};

use crate::error::QuotaUsage;

/// Growth up to which a correction has more room, so that larger ones cannot block it.
const SMALL_CORRECTION_BYTES: u64 = 1024;

/// Returns the key of the replicated [`CapacityGuard`]. Without it, each restart would give the
/// tenant that keeps growing another reserve.
fn guard_key() -> KvKey {
    KvKey::new(Table::Operations, "quota-levels")
}

/// The growth of the proposals in flight, and the tenants' levels.
#[derive(Debug, Clone, Default)]
pub(super) struct QuotaAdmission {
    reserved: TenantUsage,
    guard: CapacityGuard,
    /// The last replicated guard that this node has read, and the last one that it has proposed.
    loaded: Bytes,
    proposed: Option<Bytes>,
}

impl QuotaAdmission {
    pub(super) fn without_reservations(&self) -> Self {
        Self { reserved: TenantUsage::default(), ..self.clone() }
    }

    /// Returns the bounds for a kind of growth. Each kind has room that the lower kinds cannot use.
    fn capacity(&self, quota: u64, kind: GrowthKind, bytes: u64) -> SharedCapacity {
        // The data exceeds a quota that was lowered, and must remain repairable.
        let filled = self.guard.levels().map_or(0, TenantUsage::total).max(quota);
        let (reserve, total) = match kind {
            GrowthKind::Addition => (quota / 64, quota.saturating_add(quota / 32 * 3)),
            GrowthKind::Correction if bytes <= SMALL_CORRECTION_BYTES => {
                (quota / 32 * 3, filled.saturating_add(quota / 16 * 3))
            }
            GrowthKind::Correction => (quota / 32, filled.saturating_add(quota / 8)),
            GrowthKind::Repair => (quota / 8, filled.saturating_add(quota / 4)),
        };
        SharedCapacity { shared: quota, reserve, total, retention: Duration::ZERO }
    }

    /// Brings the guard up to date, and returns the usage including the proposals in flight.
    fn refresh(&mut self, state: &State, quota: u64) -> TenantUsage {
        let mut usage = state.data_usage().clone();
        self.reserved.iter().for_each(|(tenant, bytes)| usage.add(tenant, bytes));
        let stored = state.kv_entry(&guard_key()).map(|it| it.value.clone()).unwrap_or_default();
        // The leader's guard is newer than the copy that it proposed.
        let is_newer = stored != self.loaded && self.proposed.take().as_ref() != Some(&stored);
        let lacks_levels =
            |guard: &CapacityGuard| usage.total() > quota && guard.levels().is_none();
        if is_newer || lacks_levels(&self.guard) {
            self.guard = serde_json::from_slice(&stored).unwrap_or_default();
        }
        self.loaded = stored;
        if lacks_levels(&self.guard) {
            self.guard.set_levels(Some(state.data_usage().clone()));
        }
        usage
    }

    /// Reserves room for a command's growth, until [`Self::release`].
    pub(super) fn reserve(
        &mut self,
        state: &State,
        quota: u64,
        command: &Command,
        growth: &[DataGrowth],
    ) -> Result<(), QuotaUsage> {
        let used = state.data_usage().total();
        let in_flight = self.reserved.total();
        let added: u64 = growth.iter().map(|it| it.added).sum();
        let freed: u64 = growth.iter().map(|it| it.freed).sum();
        // Offset the freed bytes against the writes in flight too. Otherwise, concurrent writes
        // could each pay for a new config by deleting the same old one.
        let needed = (in_flight + added).saturating_sub(freed);
        if used + in_flight + added <= quota {
            self.guard.set_levels(None);
        } else if needed > quota.saturating_sub(used) && !self.admit(state, quota, command, growth)
        {
            return Err(QuotaUsage { used_bytes: used + in_flight, quota_bytes: quota });
        }
        growth.iter().for_each(|part| self.reserved.add(&part.tenant, part.added));
        Ok(())
    }

    pub(super) fn release(&mut self, growth: &[DataGrowth]) {
        growth.iter().for_each(|part| self.reserved.subtract(&part.tenant, part.added));
    }

    /// Returns whether a command that exceeds the quota fits into its tenants' reserves.
    fn admit(
        &mut self,
        state: &State,
        quota: u64,
        command: &Command,
        growth: &[DataGrowth],
    ) -> bool {
        let mut usage = self.refresh(state, quota);
        growth.iter().filter(|part| part.added > 0).all(|part| {
            // Stopping a promoted release frees more than the publish adds. A tenant that never
            // stops it has exceeded its reserve at its next promotion.
            let (kind, bytes) = if is_promotion(state, command) {
                (part.kind.max(GrowthKind::Correction), 0)
            } else {
                (part.kind, part.added.saturating_sub(part.freed))
            };
            let capacity = self.capacity(quota, kind, bytes);
            let is_admitted = self.guard.admit(capacity, &usage, &part.tenant, bytes);
            if self.guard.levels().is_none() {
                self.guard.set_levels(Some(usage.clone()));
            }
            usage.add(&part.tenant, bytes);
            is_admitted
        })
    }

    /// Returns a report if the quota is nearly full.
    pub(super) fn observe(&mut self, state: &State, quota: u64) -> Option<CapacityReport> {
        let usage = self.refresh(state, quota);
        let capacity = self.capacity(quota, GrowthKind::Addition, 0);
        self.guard.observe(capacity, &usage, Duration::ZERO)
    }

    /// Returns the command that replicates the guard, if it has changed.
    pub(super) fn level_update(&mut self, state: &State, quota: u64) -> Option<Command> {
        self.observe(state, quota);
        let is_unused = self.guard == CapacityGuard::default();
        let value = Bytes::from(if is_unused {
            Vec::new()
        } else {
            serde_json::to_vec(&self.guard).ok()?
        });
        if value == self.loaded {
            return None;
        }
        self.proposed = Some(value.clone());
        let mutation =
            if is_unused { Mutation::Delete } else { Mutation::Put { value, ttl_ms: None } };
        let write = KvOp { key: guard_key(), precondition: Precondition::Any, mutation };
        Some(Command::KvTransaction(vec![write]))
    }
}

/// Returns whether a command publishes the content of a gray release. Clients promote in two writes:
/// they publish that content, and then stop the release.
fn is_promotion(state: &State, command: &Command) -> bool {
    let publish = if let Command::Publish(publish) = command {
        publish
    } else if let Command::Changes(items) = command
        && let [ChangeItem::Publish(publish)] = items.as_slice()
    {
        publish
    } else if let Command::Transaction(transaction) = command
        && transaction.grays.is_empty()
        && let [ChangeItem::Publish(publish)] = transaction.changes.as_slice()
    {
        publish
    } else {
        return false;
    };
    state
        .gray_releases(&publish.key)
        .is_some_and(|all| all.iter().any(|gray| gray.is_active() && gray.md5 == publish.md5))
}
