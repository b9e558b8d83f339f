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
const KEPT_KEYS: usize = 65_536;

/// The keys that changed since the last read of the feed.
#[derive(Debug, PartialEq, Eq)]
pub enum Fed<K> {
    /// Exactly these keys changed.
    Keys(BTreeSet<K>),
    /// Any key may have changed: the state was replaced or the buffer overflowed.
    Any,
}

/// A bounded, deduplicating buffer of changed keys.
#[derive(Debug)]
pub struct KeyFeed<K> {
    is_on: AtomicBool,
    /// The changed keys, or `None` if any key may have changed.
    written: Mutex<Option<BTreeSet<K>>>,
    news: Notify,
}

impl<K> Default for KeyFeed<K> {
    fn default() -> Self {
        Self { is_on: AtomicBool::new(false), written: Mutex::default(), news: Notify::new() }
    }
}

impl<K: Ord + Clone> KeyFeed<K> {
    /// Starts recording keys. Read the state after this call, not before.
    pub fn switch_on(&self) {
        if !self.is_on.swap(true, Ordering::SeqCst) {
            *self.written.lock() = Some(BTreeSet::new());
        }
    }

    /// Stops recording and clears the buffer.
    pub fn switch_off(&self) {
        self.is_on.store(false, Ordering::SeqCst);
        *self.written.lock() = Some(BTreeSet::new());
    }

    /// Records a changed key. Its new state must already be readable.
    pub fn note(&self, key: &K) {
        if !self.is_on.load(Ordering::SeqCst) {
            return;
        }
        let mut written = self.written.lock();
        if let Some(keys) = written.as_mut() {
            keys.insert(key.clone());
            if keys.len() > KEPT_KEYS {
                *written = None;
            }
        }
        drop(written);
        self.news.notify_one();
    }

    /// Records that the entire state was replaced.
    pub fn note_any(&self) {
        if self.is_on.load(Ordering::SeqCst) {
            *self.written.lock() = None;
            self.news.notify_one();
        }
    }

    /// Waits for changes, then returns and clears them. Supports only one caller.
    pub async fn next(&self) -> Fed<K> {
        loop {
            self.news.notified().await;
            match self.written.lock().replace(BTreeSet::new()) {
                None => return Fed::Any,
                Some(keys) if !keys.is_empty() => return Fed::Keys(keys),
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
    async fn keys_are_kept_once_up_to_the_bound() {
        let feed = KeyFeed::default();
        feed.note(&key(0));
        feed.switch_on();
        feed.note(&key(1));
        feed.note(&key(1));
        assert_eq!(feed.next().await, Fed::Keys(BTreeSet::from([key(1)])));
        (0..=KEPT_KEYS).for_each(|number| feed.note(&key(number)));
        assert_eq!(feed.next().await, Fed::Any);
        feed.note_any();
        assert_eq!(feed.next().await, Fed::Any);
    }
}
