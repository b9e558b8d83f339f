//! Removes the overrides of instances that no longer exist, because the next instance at the same
//! address may be unrelated. Also ends the holds of [`super::draining`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::model::kv::{KvKey, Table};
use quorate_core::naming::ServiceKey;
use quorate_core::time::Revision;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::instances;
use super::state::Naming;
use crate::domain::service_records::HOLD_SUFFIX;

/// The released log target, which operators' filters name.
const LOG_TARGET: &str = "quorate::domain::naming::metadata_gc";
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);
/// The grace period after which the override of an absent instance is removed, and the length of a
/// hold. It is Nacos's default for `nacos.naming.clean.expired-metadata.expired-time`.
const GRACE_PERIOD: Duration = Duration::from_secs(60);

/// The time since which each override has had no instance, by KV key and modification revision.
#[derive(Debug, Default)]
struct OrphanedSince(BTreeMap<(KvKey, Revision), Instant>);

impl OrphanedSince {
    /// Records the overrides that have no instance now, and returns those past the grace period.
    fn update(&mut self, orphaned: Vec<(KvKey, Revision)>, now: Instant) -> Vec<(KvKey, Revision)> {
        let before = std::mem::take(&mut self.0);
        let since = |it: &_| before.get(it).copied().unwrap_or(now);
        self.0 = orphaned.into_iter().map(|it| (it.clone(), since(&it))).collect();
        let old = self.0.iter().filter(|(_, since)| now.duration_since(**since) >= GRACE_PERIOD);
        old.map(|(it, _)| it.clone()).collect()
    }
}

/// Runs the cleanup until the server stops. Each service is assigned to one node.
pub(crate) async fn run(naming: Arc<Naming>) {
    let mut orphaned: BTreeMap<ServiceKey, OrphanedSince> = BTreeMap::new();
    let mut ticks = interval(SWEEP_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        if !naming.node.has_instance_lists() {
            continue;
        }
        let services = assigned_services(&naming);
        orphaned.retain(|service, _| services.contains(service));
        for service in services {
            let found = instances::orphaned_overrides(&naming.node, &service);
            let (mut old, rest): (Vec<_>, _) =
                found.into_iter().partition(|(key, _)| is_expired_hold(&naming, key));
            old.extend(orphaned.entry(service.clone()).or_default().update(rest, Instant::now()));
            if old.is_empty() {
                continue;
            }
            let result =
                instances::remove_overrides(&naming.node, &service, old, naming.deadline()).await;
            if let Err(error) = result {
                tracing::debug!(
                    target: LOG_TARGET, %service, %error,
                    "cannot remove stale instance overrides; will retry"
                );
            }
        }
    }
}

/// Measures a hold in cluster time, so that it does not start over when its service is reassigned.
fn is_expired_hold(naming: &Naming, key: &KvKey) -> bool {
    let since = naming.node.store().with_state(|state| Some(state.kv_entry(key)?.modified));
    let age_ms = since.map_or(0, |since| naming.node.monotonic_time().0.saturating_sub(since.0));
    key.name.ends_with(HOLD_SUFFIX) && Duration::from_millis(age_ms) >= GRACE_PERIOD
}

/// Returns the services that are assigned to this node and have overrides.
fn assigned_services(naming: &Naming) -> Vec<ServiceKey> {
    let assignment = naming.node.work_assignment();
    let state = naming.node.store().snapshot();
    let overrides = state.kv_entries_with_prefix(Table::Overlay, "");
    let mut services: Vec<_> = overrides.filter_map(|(key, _)| key.service()).collect();
    services.dedup();
    services.retain(|service| assignment.contains(service.as_str()));
    services
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn override_survives_return_within_grace_period() {
        let mut orphaned = OrphanedSince::default();
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let kv_key = |name| (KvKey::new(Table::Overlay, name), Revision(1));
        let one = kv_key("one");
        let other = kv_key("other");
        assert_eq!(orphaned.update(vec![one.clone(), other.clone()], at(0)), []);
        // The second instance returns and disappears again.
        assert_eq!(orphaned.update(vec![one.clone()], at(30)), []);
        let both = vec![one.clone(), other.clone()];
        assert_eq!(orphaned.update(both.clone(), at(59)), []);
        assert_eq!(orphaned.update(both.clone(), at(60)), std::slice::from_ref(&one));
        assert_eq!(orphaned.update(vec![other.clone()], at(119)), [other]);
    }
}
