//! Detects whether a service's instance list has changed since its subscribers were last notified.
//!
//! The registry also reports changes that clients cannot see. After a node fails, its clients
//! register the same instances on other nodes, and pushing every registration would multiply
//! the load during recovery.
//!
//! Comparing only at notification time is not enough: a client may have read a list that existed
//! between two equal ones. Every list that is sent to a client is therefore recorded here.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, Hasher, RandomState};

use parking_lot::{Mutex, MutexGuard};
use quorate_core::naming::{Instance, InstanceId, ServiceKey};
use tokio::time::Instant;

use super::service_info::InstanceListCache;
use crate::domain::service_records::Service;

const SHARDS: usize = 64;
/// Maximum number of tracked services per shard. A full shard is cleared, which costs at most one
/// unnecessary push per service.
const MAX_SERVICES_PER_SHARD: usize = 4096;

#[derive(Debug)]
struct TrackedList {
    /// The fingerprint of the list at the last notification, or `None` if a different list has been
    /// read since.
    fingerprint: Option<u64>,
    notified_at: Instant,
}

/// The tracked lists of the services that have had a notification.
#[derive(Debug)]
pub(super) struct ListChanges {
    hasher: RandomState,
    shards: [Mutex<HashMap<ServiceKey, TrackedList>>; SHARDS],
}

impl Default for ListChanges {
    fn default() -> Self {
        Self { hasher: RandomState::new(), shards: std::array::from_fn(|_| Mutex::default()) }
    }
}

impl ListChanges {
    /// Locks a service. Take its snapshot while holding the lock, so that snapshots are recorded in
    /// the order in which they were taken.
    #[expect(clippy::indexing_slicing, reason = "the index is reduced modulo the length")]
    pub(super) fn lock(&self, service: &ServiceKey) -> ListGuard<'_> {
        let [index, ..] = self.hasher.hash_one(service).to_le_bytes();
        ListGuard { hasher: &self.hasher, lists: self.shards[usize::from(index) % SHARDS].lock() }
    }

    /// Makes every service count as changed.
    pub(super) fn clear(&self) {
        self.shards.iter().for_each(|shard| shard.lock().clear());
    }
}

/// The lock on a service's tracked list.
pub(super) struct ListGuard<'a> {
    hasher: &'a RandomState,
    lists: MutexGuard<'a, HashMap<ServiceKey, TrackedList>>,
}

impl ListGuard<'_> {
    /// Returns the time of the service's last notification.
    pub(super) fn notified_at(&self, service: &ServiceKey) -> Option<Instant> {
        self.lists.get(service).map(|list| list.notified_at)
    }

    /// Records a snapshot that is sent to a client.
    pub(super) fn record_read(&mut self, service: &Service) {
        if let Some(list) = self.lists.get_mut(&service.key) {
            list.fingerprint.take_if(|notified| *notified != fingerprint(self.hasher, service));
        }
    }

    /// Records the snapshot for a notification. Returns false if every subscriber has this list
    /// already. Otherwise, removes the service's lists from `bodies`.
    pub(super) fn record_notification(
        &mut self,
        service: &Service,
        bodies: &InstanceListCache,
    ) -> bool {
        if self.lists.len() >= MAX_SERVICES_PER_SHARD {
            self.lists.clear();
        }
        let fingerprint = Some(fingerprint(self.hasher, service));
        let list = TrackedList { fingerprint, notified_at: Instant::now() };
        let previous = self.lists.insert(service.key.clone(), list);
        let is_changed = previous.is_none_or(|it| it.fingerprint != fingerprint);
        if is_changed {
            // A write reaches the store before the registry's change counter. An older list can
            // therefore still look current, and the write's own notification will be skipped.
            bodies.remove(&service.key);
        }
        is_changed
    }
}

/// Hashes everything that an instance list shows, except its timestamp. The hasher's key is random,
/// so clients cannot construct a collision.
fn fingerprint(hasher: &RandomState, service: &Service) -> u64 {
    let mut state = hasher.build_hasher();
    (service.threshold().map(f64::to_bits), service.is_ephemeral).hash(&mut state);
    for Instance { ip, port, cluster, weight, enabled, healthy, metadata, id } in &service.instances
    {
        (ip, port, cluster, weight.to_bits(), enabled, healthy).hash(&mut state);
        (metadata.iter().count(), std::mem::discriminant(id)).hash(&mut state);
        metadata.iter().for_each(|pair| pair.hash(&mut state));
        if let InstanceId::Given(id) = id {
            id.hash(&mut state);
        }
    }
    state.finish()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use quorate_core::naming::filter::InstanceFilter;

    use super::*;
    use crate::domain::discovery::service_info::{CachedBody, ListFormat};

    fn service(edit: impl FnOnce(&mut Instance)) -> Service {
        let mut instance = Instance {
            ip: "127.0.0.1".into(),
            port: 80,
            cluster: None,
            weight: 1.0,
            enabled: true,
            healthy: true,
            metadata: [("version", "1")].into_iter().collect(),
            id: InstanceId::Simple,
        };
        edit(&mut instance);
        Service {
            key: ServiceKey::new("public", "G", "orders").unwrap(),
            changed: 1,
            refreshed_ms: 1,
            settings: None,
            instances: vec![instance],
            is_ephemeral: true,
            exists: true,
        }
    }

    #[test]
    fn notification_is_needed_only_after_visible_change() {
        let edits: [fn(&mut Instance); 8] = [
            |it| it.ip = "127.0.0.2".into(),
            |it| it.port = 81,
            |it| it.cluster = Some("a".into()),
            |it| it.weight = 2.0,
            |it| it.enabled = false,
            |it| it.healthy = false,
            |it| it.metadata = [("version", "2")].into_iter().collect(),
            |it| it.id = InstanceId::Given("x".into()),
        ];
        for (number, edit) in edits.into_iter().enumerate() {
            let changes = ListChanges::default();
            let before = service(|_| ());
            let mut guard = changes.lock(&before.key);
            let bodies = InstanceListCache::default();
            assert!(guard.record_notification(&before, &bodies));
            guard.record_read(&before);
            assert!(
                !guard.record_notification(
                    &Service { changed: 2, refreshed_ms: 2, ..before },
                    &bodies
                )
            );
            assert!(guard.record_notification(&service(edit), &bodies), "edit {number}");
        }
    }

    #[test]
    fn notification_is_needed_after_client_read_transient_list() {
        let changes = ListChanges::default();
        let list = service(|_| ());
        let mut guard = changes.lock(&list.key);
        let bodies = InstanceListCache::default();
        assert!(guard.record_notification(&list, &bodies));
        guard.record_read(&service(|it| it.healthy = false));
        guard.record_read(&list);
        assert!(guard.record_notification(&list, &bodies));
        assert!(!guard.record_notification(&list, &bodies));
    }

    #[test]
    fn notification_evicts_older_list_with_same_change_counter() {
        let changes = ListChanges::default();
        let list = service(|_| ());
        let mut guard = changes.lock(&list.key);
        let bodies = InstanceListCache::default();
        assert!(guard.record_notification(&list, &bodies));
        let cached = CachedBody {
            form: ListFormat::Grpc,
            filter: InstanceFilter::default(),
            changed: list.changed,
            built_at: Instant::now(),
            stamped_at: Instant::now(),
            cache_millis: 0,
            body: Bytes::from_static(b"{}"),
        };
        bodies.insert(&list.key, cached);
        assert!(!guard.record_notification(&list, &bodies));
        assert!(bodies.get(&list.key, |_| true).is_some());
        assert!(guard.record_notification(&service(|it| it.enabled = false), &bodies));
        assert!(bodies.get(&list.key, |_| true).is_none());
    }
}
