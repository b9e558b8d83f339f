//! Returns a service's instance list from the cache, and rebuilds it when it is outdated.

use std::time::Duration;

use bytes::Bytes;
use quorate_core::naming::ServiceKey;
use quorate_core::naming::filter::InstanceFilter;
use tokio::time::Instant;

use super::service_info::{CachedBody, ListFormat, MAX_BODY_AGE, with_timestamp, write};
use super::state::Naming;
use crate::auth::{Allowed, Read};
use crate::domain::service_records::snapshot;

/// Maximum age of a cached list's `lastRefTime`. It is renewed even without a change, because some
/// clients treat a response with an unchanged `lastRefTime` as stale and keep requesting it.
const MAX_TIMESTAMP_AGE: Duration = Duration::from_millis(500);

impl Naming {
    /// Returns a service's serialized instance list.
    pub(crate) fn info(
        &self,
        key: &Allowed<Read, ServiceKey>,
        form: ListFormat,
        filter: &InstanceFilter,
    ) -> Bytes {
        self.cached_list(key, form, filter, None)
    }

    /// Returns the instance list for a subscriber. It may lack the changes made after the last
    /// notification, because those cause another one. All subscribers of a service that keeps
    /// changing can then share one serialized list.
    pub(crate) fn info_for_push(
        &self,
        key: &Allowed<Read, ServiceKey>,
        form: ListFormat,
        filter: &InstanceFilter,
    ) -> Bytes {
        let notified_at = self.list_changes.lock(key).notified_at(key);
        self.cached_list(key, form, filter, notified_at)
    }

    /// Returns whether the subscribers of a service need its current list, and records that they
    /// are notified.
    pub(super) fn record_notification(&self, key: &ServiceKey) -> bool {
        let mut guard = self.list_changes.lock(key);
        guard.record_notification(&snapshot(&self.node, key), &self.bodies)
    }

    /// Records the list that the first subscriber of a service is about to read, so that a later
    /// change that leaves the list as it is needs no push. Call it before subscribing.
    pub(crate) fn prepare_subscription(&self, key: &ServiceKey) {
        if self.subscriptions.has(key) {
            return;
        }
        let mut guard = self.list_changes.lock(key);
        let service = snapshot(&self.node, key);
        self.bodies.remove(key);
        // Check again, because a client that subscribed meanwhile may have read an older list.
        if service.exists && !self.subscriptions.has(key) {
            guard.record_notification(&service, &self.bodies);
        }
    }

    /// Returns the current list, or one that was built after `built_after`.
    fn cached_list(
        &self,
        key: &ServiceKey,
        form: ListFormat,
        filter: &InstanceFilter,
        built_after: Option<Instant>,
    ) -> Bytes {
        let changed = self.node.naming().last_change(key);
        let cache_millis = self.switches().default_push_cache_millis;
        let is_same_request = |cached: &CachedBody| {
            cached.form == form && cached.filter == *filter && cached.cache_millis == cache_millis
        };
        let is_match = |cached: &CachedBody| {
            (cached.changed == changed || built_after.is_some_and(|at| cached.built_at > at))
                && is_same_request(cached)
                && cached.stamped_at.elapsed() < MAX_TIMESTAMP_AGE
        };
        if let Some(body) = self.bodies.get(key, is_match) {
            return body;
        }
        let mut guard = self.list_changes.lock(key);
        // Another thread may have built the list while this one waited for the lock.
        if let Some(body) = self.bodies.get(key, is_match) {
            return body;
        }
        let is_unchanged = |cached: &CachedBody| {
            cached.changed == changed
                && is_same_request(cached)
                && cached.built_at.elapsed() < MAX_BODY_AGE
        };
        if let Some(old) = self.bodies.entry(key, is_unchanged)
            && let Some(refreshed_ms) = self.node.naming().refreshed_ms_if_unchanged(key, changed)
            && let Some(body) = with_timestamp(&old.body, refreshed_ms)
        {
            let renewed = CachedBody { stamped_at: Instant::now(), body: body.clone(), ..old };
            self.bodies.insert(key, renewed);
            return body;
        }
        let service = snapshot(&self.node, key);
        guard.record_read(&service);
        let body = write(&service, form, filter, cache_millis);
        // Do not cache unknown services, because clients can request arbitrary names.
        if service.exists {
            let now = Instant::now();
            let cached = CachedBody {
                form,
                filter: filter.clone(),
                changed: service.changed,
                built_at: now,
                stamped_at: now,
                cache_millis,
                body: body.clone(),
            };
            self.bodies.insert(key, cached);
        }
        body
    }
}
