//! Tracks which clients read a config while a publish waits for its listeners. An HTTP client
//! fetches the new content between two long polls, when it is not registered as a listener, so
//! counting listeners alone would miss it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::key::GroupKey;
use quorate_core::time::{Revision, to_millis};
use tokio::time::Instant;

use super::listeners::ListenerCounts;

/// Time for which a key's readers are tracked. It covers the longest publish plus the longest wait
/// for its listeners.
const MAX_TRACKING_TIME: Duration = Duration::from_secs(66);
/// Maximum number of tracked keys, and of readers across all keys. Further ones are not tracked.
const LIMITS: (usize, usize) = (10_000, 100_000);

/// For one config, the latest revision that each client address has read.
#[derive(Debug)]
struct Readers {
    until: Instant,
    seen: BTreeMap<Box<str>, Revision>,
}

#[derive(Debug, Default)]
struct ReaderIndex {
    keys: BTreeMap<GroupKey, Readers>,
    /// Total number of readers across all keys.
    readers: usize,
}

/// The recent readers of the keys that publishes are waiting on.
#[derive(Debug)]
pub(crate) struct ReadTracker {
    started: Instant,
    /// The time at which tracking ends for all keys, in milliseconds after `started`. After that
    /// time, config reads do not have to lock `index`.
    until_ms: AtomicU64,
    index: Mutex<ReaderIndex>,
}

impl ReadTracker {
    pub(crate) fn new() -> Self {
        Self { started: Instant::now(), until_ms: AtomicU64::new(0), index: Mutex::default() }
    }

    fn now_ms(&self) -> u64 {
        to_millis(self.started.elapsed())
    }

    /// Starts tracking the readers of these keys.
    pub(crate) fn track(&self, keys: &[GroupKey]) {
        let now = Instant::now();
        let mut index = self.index.lock();
        index.keys.retain(|_, readers| readers.until > now);
        index.readers = index.keys.values().map(|readers| readers.seen.len()).sum();
        for key in keys.iter().take(LIMITS.0.saturating_sub(index.keys.len())) {
            let readers = index.keys.entry(key.clone());
            let readers = readers.or_insert_with(|| Readers { until: now, seen: BTreeMap::new() });
            readers.until = now + MAX_TRACKING_TIME;
        }
        let until = self.now_ms().saturating_add(to_millis(MAX_TRACKING_TIME));
        self.until_ms.fetch_max(until, Ordering::Relaxed);
    }

    /// Records that a client has read a key at a revision.
    pub(crate) fn record_read<'a>(
        &self,
        key: &GroupKey,
        ip: impl FnOnce() -> &'a str,
        revision: Revision,
    ) {
        let until = self.until_ms.load(Ordering::Relaxed);
        if until == 0 || until < self.now_ms() {
            return;
        }
        let mut index = self.index.lock();
        let ReaderIndex { keys, readers: all } = &mut *index;
        let Some(readers) = keys.get_mut(key) else { return };
        let ip = ip();
        if *all < LIMITS.1 || readers.seen.contains_key(ip) {
            let before = readers.seen.get(ip).copied();
            readers.seen.insert(ip.into(), before.map_or(revision, |before| before.max(revision)));
            *all += usize::from(before.is_none());
        }
    }

    /// Sets `has_read` in `counts` for the client addresses that have read a config at revision
    /// `since` or later.
    pub(crate) fn mark_readers(
        &self,
        key: &GroupKey,
        since: Revision,
        counts: &mut ListenerCounts,
    ) {
        let index = self.index.lock();
        let Some(readers) = index.keys.get(key) else { return };
        for (ip, _) in readers.seen.iter().filter(|(_, seen)| **seen >= since) {
            counts.entry(ip.to_string()).or_default().has_read = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::key::{DataId, Group, NamespaceId};

    use super::super::listeners::ListenerCount;
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn readers_since_revision_are_marked() {
        let tracker = ReadTracker::new();
        let group = Group::parse("G").unwrap();
        let key =
            |name| GroupKey::new(&NamespaceId::public(), &group, &DataId::parse(name).unwrap());
        let counted = |name| {
            let mut counts = ListenerCounts::from([("b".to_owned(), ListenerCount::default())]);
            tracker.mark_readers(&key(name), Revision(5), &mut counts);
            counts.into_iter().map(|(ip, count)| (ip, count.has_read)).collect::<Vec<_>>()
        };
        tracker.record_read(&key("k"), || "a", Revision(5));
        assert_eq!(counted("k"), [("b".to_owned(), false)], "the key is not tracked");
        tracker.track(&[key("k")]);
        for (ip, revision) in [("a", 5), ("a", 4), ("b", 6), ("c", 4)] {
            tracker.record_read(&key("k"), || ip, Revision(revision));
            tracker.record_read(&key("other"), || ip, Revision(revision));
        }
        assert_eq!(counted("k"), [("a".to_owned(), true), ("b".to_owned(), true)]);
        assert_eq!(counted("other"), [("b".to_owned(), false)]);
        tokio::time::advance(MAX_TRACKING_TIME + Duration::from_secs(1)).await;
        tracker.track(&[]);
        assert_eq!(counted("k"), [("b".to_owned(), false)], "tracking has expired");
    }
}
