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
        let (changed, cache_millis) =
            (self.node.naming().last_change(key), self.switches().default_push_cache_millis);
        let is_match = |cached: &CachedBody| {
            cached.changed == changed
                && cached.form == form
                && cached.filter == *filter
                && cached.cache_millis == cache_millis
                && cached.built_at.elapsed() < MAX_BODY_AGE
        };
        if let Some(body) = self.bodies.get(key, is_match) {
            return body;
        }
        let service = snapshot(&self.node, key);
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
