//! The timestamp by which clients order a service's instance lists, Nacos's `lastRefTime`.
//!
//! SDKs discard a list that is not newer than the one they have. The timestamp is therefore the
//! registry's clock, which never goes back, and each change of the service adds 1. Counting changes
//! by service keeps a busy registry from running ahead of the date, and so of the other nodes.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use crate::naming::key::ServiceKey;

/// The number of slots in [`SharedListTimes`]. Removing 100,000 services at once advances each slot
/// by about 100 ms.
const SLOTS: u64 = 1024;

/// The timestamp of a service's last change, in Unix milliseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ListTime(u64);

impl ListTime {
    /// Returns the timestamp of a list that is read now.
    pub(super) fn read(self, now_ms: u64) -> u64 {
        self.0.max(now_ms)
    }

    /// Records a change, after which the timestamp exceeds every earlier one.
    pub(super) fn advance(&mut self, now_ms: u64) {
        self.0 = self.read(now_ms) + 1;
    }
}

/// The timestamps of the services without records, such as those with persistent instances. Their
/// number has no bound, so they share slots by the hash of their keys.
#[derive(Debug, Default)]
pub(super) struct SharedListTimes(BTreeMap<u64, ListTime>);

fn slot(service: &ServiceKey) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(service) % SLOTS
}

impl SharedListTimes {
    pub(super) fn get(&self, service: &ServiceKey) -> ListTime {
        self.0.get(&slot(service)).copied().unwrap_or_default()
    }

    /// Takes over the timestamp of a service that has lost its last record.
    pub(super) fn insert(&mut self, service: &ServiceKey, time: ListTime) {
        let shared = self.0.entry(slot(service)).or_default();
        *shared = time.max(*shared);
    }

    pub(super) fn advance(&mut self, service: &ServiceKey, now_ms: u64) {
        self.0.entry(slot(service)).or_default().advance(now_ms);
    }

    pub(super) fn advance_all(&mut self, now_ms: u64) {
        (0..SLOTS).for_each(|slot| self.0.entry(slot).or_default().advance(now_ms));
    }
}
