//! Selects the configs that no client has used in a period.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;

use super::observation::Observation;
use crate::auth::Caller;
use crate::domain::operation::config_kind::ConfigKind;

/// Time for which the later pages of a list use the records that an earlier page has collected.
const MAX_AGE: Duration = Duration::from_secs(10);

/// The namespace, or all of them, and the period of a list.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct UnusedScope {
    pub(super) namespace: Option<String>,
    pub(super) period_ms: u64,
}

/// Selects the configs without a recorded read or listener in a period that ends now. It is the same
/// for every viewer.
#[derive(Debug)]
pub(crate) struct UnusedFilter {
    pub(super) scope: UnusedScope,
    pub(super) collected: Instant,
    pub(super) since_ms: u64,
    pub(super) last_uses: HashMap<String, u64>,
    pub(crate) observation: Observation,
}

impl UnusedFilter {
    /// Returns whether the records cover the whole period.
    pub(crate) fn is_conclusive(&self) -> bool {
        self.observation.covers(self.since_ms)
    }

    pub(crate) fn last_used(&self, key: &GroupKey) -> Option<u64> {
        self.last_uses.get(key.as_str()).copied()
    }

    pub(crate) fn matches(&self, viewer: &Caller, key: &GroupKey, entry: &ConfigEntry) -> bool {
        // A config that was written in the period may still await its first client. While the
        // observation is shorter than the period, the whole list is marked as inconclusive instead.
        let is_new =
            entry.modified().0 >= self.since_ms && self.observation.observed_since <= self.since_ms;
        !is_new
            && self.last_used(key).is_none_or(|used_ms| used_ms < self.since_ms)
            && !ConfigKind::of(key, &entry.content()).is_read_by_server()
            && viewer.can_list(key)
    }
}

/// The filter that this node has collected last. Collecting one examines every client of the cluster,
/// which a long list must not repeat for each page.
#[derive(Debug, Default)]
pub(super) struct LatestUnused(Mutex<Option<Arc<UnusedFilter>>>);

impl LatestUnused {
    pub(super) fn get(&self, scope: &UnusedScope) -> Option<Arc<UnusedFilter>> {
        self.expire();
        self.0.lock().clone().filter(|filter| filter.scope == *scope)
    }

    pub(super) fn set(&self, filter: &Arc<UnusedFilter>) {
        *self.0.lock() = Some(Arc::clone(filter));
    }

    pub(super) fn expire(&self) {
        self.0.lock().take_if(|filter| filter.collected.elapsed() >= MAX_AGE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scope(namespace: Option<&str>, period_ms: u64) -> UnusedScope {
        UnusedScope { namespace: namespace.map(str::to_owned), period_ms }
    }

    #[test]
    fn latest_filter_serves_only_its_scope_until_it_expires() {
        let latest = LatestUnused::default();
        let collect = |collected| {
            latest.set(&Arc::new(UnusedFilter {
                scope: scope(Some("dev"), 1),
                collected,
                since_ms: 0,
                last_uses: HashMap::new(),
                observation: Observation::default(),
            }));
        };
        collect(Instant::now() + Duration::from_secs(3600));
        let scopes = [scope(Some("dev"), 1), scope(Some("dev"), 2), scope(None, 1)];
        assert_eq!(scopes.each_ref().map(|it| latest.get(it).is_some()), [true, false, false]);
        collect(Instant::now() - MAX_AGE);
        assert!(latest.get(&scopes[0]).is_none() && latest.0.lock().is_none());
    }
}
