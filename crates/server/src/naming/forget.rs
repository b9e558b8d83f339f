//! Removes the overrides of instances that no longer exist, because the next instance at the same
//! address may be unrelated.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::kind::cell::{CellKey, Table};
use quorate_core::naming::ServiceKey;
use quorate_core::time::Revision;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::Naming;
use crate::operations::naming::instances;

const LOOK_EVERY: Duration = Duration::from_secs(5);
/// Grace period in which a returning instance keeps its override.
const KEPT: Duration = Duration::from_secs(60);

/// The time since which each override has had no instance, by KV key and modification revision.
#[derive(Debug, Default)]
struct Left(BTreeMap<(CellKey, Revision), Instant>);

impl Left {
    /// Records the overrides that have no instance now, and returns those past the grace period.
    fn note(&mut self, left: Vec<(CellKey, Revision)>, now: Instant) -> Vec<(CellKey, Revision)> {
        let before = std::mem::take(&mut self.0);
        let since = |it: &_| before.get(it).copied().unwrap_or(now);
        self.0 = left.into_iter().map(|it| (it.clone(), since(&it))).collect();
        let old = self.0.iter().filter(|(_, since)| now.duration_since(**since) >= KEPT);
        old.map(|(it, _)| it.clone()).collect()
    }
}

/// Runs the cleanup until the server stops. Each service is assigned to one node.
pub(crate) async fn run(naming: Arc<Naming>) {
    let mut left: BTreeMap<ServiceKey, Left> = BTreeMap::new();
    let mut ticks = interval(LOOK_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        if !naming.is_settled() {
            continue;
        }
        let services = mine(&naming);
        left.retain(|service, _| services.contains(service));
        for service in services {
            let found = instances::left_overlays(&naming.node, &service);
            let old = left.entry(service.clone()).or_default().note(found, Instant::now());
            if old.is_empty() {
                continue;
            }
            let forgotten = instances::forget(&naming.node, &service, old, naming.deadline()).await;
            if let Err(error) = forgotten {
                tracing::debug!(%service, %error, "cannot remove stale instance overrides; will retry");
            }
        }
    }
}

/// Returns the services that are assigned to this node and have overrides.
fn mine(naming: &Naming) -> Vec<ServiceKey> {
    let (duties, state) = (naming.node.duties(), naming.node.store().freeze());
    let overlays = state.cells_under(Table::Overlay, "");
    let mut services: Vec<_> = overlays.filter_map(|(key, _)| key.service()).collect();
    services.dedup();
    services.retain(|service| duties.include(service.as_str()));
    services
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_comes_back_in_time_is_kept() {
        let (mut left, start) = (Left::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let cell = |name| (CellKey::new(Table::Overlay, name), Revision(1));
        let (one, other) = (cell("one"), cell("other"));
        assert_eq!(left.note(vec![one.clone(), other.clone()], at(0)), []);
        // The second instance returns and disappears again.
        assert_eq!(left.note(vec![one.clone()], at(30)), []);
        let both = vec![one.clone(), other.clone()];
        assert_eq!(left.note(both.clone(), at(59)), []);
        assert_eq!(left.note(both.clone(), at(60)), std::slice::from_ref(&one));
        assert_eq!(left.note(vec![other.clone()], at(119)), [other]);
    }
}
