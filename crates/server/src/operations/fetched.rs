//! Tracks the readers of a config while a publish waits for its listeners. An HTTP client is not a
//! listener between two polls, which is when it fetches the new content.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::key::GroupKey;
use quorate_core::time::Revision;
use tokio::time::Instant;

use super::listeners::ListenerCounts;

/// Maximum duration of a publish and the wait for its listeners.
const LONGEST: Duration = Duration::from_secs(66);
/// Maximum number of tracked keys, and of readers across all keys. Further ones are not tracked.
const MOST: (usize, usize) = (10_000, 100_000);

/// The latest revision of one key that each client address has read.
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
pub(crate) struct Fetched {
    begun: Instant,
    /// End of all tracking, in milliseconds after `begun`. It lets most reads skip the lock.
    until_ms: AtomicU64,
    noted: Mutex<ReaderIndex>,
}

impl Fetched {
    pub(crate) fn new() -> Self {
        Self { begun: Instant::now(), until_ms: AtomicU64::new(0), noted: Mutex::default() }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.begun.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Starts tracking the readers of these keys.
    pub(crate) fn watch(&self, keys: &[GroupKey]) {
        let now = Instant::now();
        let mut noted = self.noted.lock();
        noted.keys.retain(|_, readers| readers.until > now);
        noted.readers = noted.keys.values().map(|readers| readers.seen.len()).sum();
        for key in keys.iter().take(MOST.0.saturating_sub(noted.keys.len())) {
            let readers = noted.keys.entry(key.clone());
            let readers = readers.or_insert_with(|| Readers { until: now, seen: BTreeMap::new() });
            readers.until = now + LONGEST;
        }
        let until = self.now_ms().saturating_add(u64::try_from(LONGEST.as_millis()).unwrap_or(0));
        self.until_ms.fetch_max(until, Ordering::Relaxed);
    }

    /// Records that a client has read a key at a revision.
    pub(crate) fn note<'a>(
        &self,
        key: &GroupKey,
        ip: impl FnOnce() -> &'a str,
        revision: Revision,
    ) {
        let until = self.until_ms.load(Ordering::Relaxed);
        if until == 0 || until < self.now_ms() {
            return;
        }
        let mut noted = self.noted.lock();
        let ReaderIndex { keys, readers: all } = &mut *noted;
        let Some(readers) = keys.get_mut(key) else { return };
        let ip = ip();
        if *all < MOST.1 || readers.seen.contains_key(ip) {
            let before = readers.seen.get(ip).copied();
            readers.seen.insert(ip.into(), before.map_or(revision, |before| before.max(revision)));
            *all += usize::from(before.is_none());
        }
    }

    /// Marks the addresses that have read a key at revision `since` or later.
    pub(crate) fn count(&self, key: &GroupKey, since: Revision, counts: &mut ListenerCounts) {
        let noted = self.noted.lock();
        let Some(readers) = noted.keys.get(key) else { return };
        for (ip, _) in readers.seen.iter().filter(|(_, seen)| **seen >= since) {
            counts.entry(ip.to_string()).or_default().has_read = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::key::{DataId, Group, NamespaceId};

    use super::super::listeners::Count;
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn who_read_since_is_marked() {
        let fetched = Fetched::new();
        let group = Group::parse("G").unwrap();
        let key =
            |name| GroupKey::new(&NamespaceId::public(), &group, &DataId::parse(name).unwrap());
        let counted = |name| {
            let mut counts = ListenerCounts::from([("b".to_owned(), Count::default())]);
            fetched.count(&key(name), Revision(5), &mut counts);
            counts.into_iter().map(|(ip, count)| (ip, count.has_read)).collect::<Vec<_>>()
        };
        fetched.note(&key("k"), || "a", Revision(5));
        assert_eq!(counted("k"), [("b".to_owned(), false)], "the key is not tracked");
        fetched.watch(&[key("k")]);
        for (ip, revision) in [("a", 5), ("a", 4), ("b", 6), ("c", 4)] {
            fetched.note(&key("k"), || ip, Revision(revision));
            fetched.note(&key("other"), || ip, Revision(revision));
        }
        assert_eq!(counted("k"), [("a".to_owned(), true), ("b".to_owned(), true)]);
        assert_eq!(counted("other"), [("b".to_owned(), false)]);
        tokio::time::advance(LONGEST + Duration::from_secs(1)).await;
        fetched.watch(&[]);
        assert_eq!(counted("k"), [("b".to_owned(), false)], "tracking has expired");
    }
}
