//! Returns a service's instance list from the cache, and rebuilds it when it is outdated.

use std::time::Duration;

use bytes::Bytes;
use quorate_core::naming::ServiceKey;
use quorate_core::naming::filter::InstanceFilter;
use tokio::time::Instant;

use super::records::snapshot;
use super::service_info::{CachedBody, ListFormat, write};
use super::state::Naming;
use crate::auth::{Allowed, Read};

/// Maximum age of a cached instance list. It is rebuilt even without a change, because some clients
/// treat a response with an unchanged `lastRefTime` as stale and keep requesting it.
const MAX_BODY_AGE: Duration = Duration::from_millis(500);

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
        let is_match = |cached: &CachedBody| {
            (cached.changed == changed || built_after.is_some_and(|at| cached.built_at > at))
                && cached.form == form
                && cached.filter == *filter
                && cached.cache_millis == cache_millis
                && cached.built_at.elapsed() < MAX_BODY_AGE
        };
        if let Some(body) = self.bodies.get(key, is_match) {
            return body;
        }
        let mut guard = self.list_changes.lock(key);
        // Another thread may have built the list while this one waited for the lock.
        if let Some(body) = self.bodies.get(key, is_match) {
            return body;
        }
        let service = snapshot(&self.node, key);
        guard.record_read(&service);
        let body = write(&service, form, filter, cache_millis);
        // Do not cache unknown services, because clients can request arbitrary names.
        if service.exists {
            let (changed, filter, body) = (service.changed, filter.clone(), body.clone());
            let built_at = Instant::now();
            let cached = CachedBody { form, filter, changed, built_at, cache_millis, body };
            self.bodies.insert(key, cached);
        }
        body
    }
}
