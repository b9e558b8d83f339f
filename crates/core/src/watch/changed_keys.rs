//! A feed of changed config or service keys, for fuzzy watchers.
//!
//! When disabled, it costs one atomic load per change. When enabled, it collects each changed key
//! once until it is consumed. On overflow, it drops the keys and reports that any key may have
//! changed.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// Maximum number of buffered keys.
const MAX_BUFFERED_KEYS: usize = 65_536;

/// The keys that changed since the last read of the feed.
#[derive(Debug, PartialEq, Eq)]
pub enum ChangedKeys<K> {
    /// Exactly these keys changed.
    Keys(BTreeSet<K>),
    /// Any key may have changed: the state was replaced or the buffer overflowed.
    Any,
}

/// A bounded, deduplicating buffer of changed keys.
#[derive(Debug)]
pub struct KeyFeed<K> {
    is_enabled: AtomicBool,
    /// The changed keys, or `None` if any key may have changed.
    changed: Mutex<Option<BTreeSet<K>>>,
    wakeup: Notify,
}

impl<K> Default for KeyFeed<K> {
    fn default() -> Self {
        Self {
            is_enabled: AtomicBool::new(false),
            changed: Mutex::default(),
            wakeup: Notify::new(),
        }
    }
}

impl<K: Ord + Clone> KeyFeed<K> {
    /// Starts recording changed keys. Read the state after this call, not before, so that no change
    /// is missed.
    pub fn enable(&self) {
        if !self.is_enabled.swap(true, Ordering::SeqCst) {
            *self.changed.lock() = Some(BTreeSet::new());
        }
    }

    /// Stops recording and clears the buffer.
    pub fn disable(&self) {
        self.is_enabled.store(false, Ordering::SeqCst);
        *self.changed.lock() = Some(BTreeSet::new());
    }

    /// Records a changed key. Call it only after the change is visible in the store or registry,
    /// because the consumer then reads the new state there.
    pub fn record(&self, key: &K) {
        if !self.is_enabled.load(Ordering::SeqCst) {
            return;
        }
        let mut changed = self.changed.lock();
        if let Some(keys) = changed.as_mut() {
            keys.insert(key.clone());
            if keys.len() > MAX_BUFFERED_KEYS {
                *changed = None;
            }
        }
        drop(changed);
        self.wakeup.notify_one();
    }

    /// Records that the entire state was replaced.
    pub fn record_all(&self) {
        if self.is_enabled.load(Ordering::SeqCst) {
            *self.changed.lock() = None;
            self.wakeup.notify_one();
        }
    }

    /// Waits for changes, then returns and clears them. Supports only one caller.
    pub async fn next(&self) -> ChangedKeys<K> {
        loop {
            self.wakeup.notified().await;
            match self.changed.lock().replace(BTreeSet::new()) {
                None => return ChangedKeys::Any,
                Some(keys) if !keys.is_empty() => return ChangedKeys::Keys(keys),
                Some(_) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::{DataId, Group, GroupKey, NamespaceId};

    fn key(number: usize) -> GroupKey {
        let data_id = DataId::parse(&format!("d{number}")).expect("valid");
        GroupKey::new(&NamespaceId::public(), &Group::parse("G").expect("valid"), &data_id)
    }

    #[tokio::test]
    async fn feed_deduplicates_keys_up_to_limit() {
        let feed = KeyFeed::default();
        feed.record(&key(0));
        feed.enable();
        feed.record(&key(1));
        feed.record(&key(1));
        assert_eq!(feed.next().await, ChangedKeys::Keys(BTreeSet::from([key(1)])));
        (0..=MAX_BUFFERED_KEYS).for_each(|number| feed.record(&key(number)));
        assert_eq!(feed.next().await, ChangedKeys::Any);
        feed.record_all();
        assert_eq!(feed.next().await, ChangedKeys::Any);
    }
}
