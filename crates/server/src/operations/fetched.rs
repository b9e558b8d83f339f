//! Who has read a configuration while a publish waits for its listeners. Between two polls a client of
//! HTTP is not among those who listen, and it has fetched the new content then.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::key::GroupKey;
use quorate_core::time::Revision;
use tokio::time::Instant;

use super::listeners::ListenerCounts;

/// Longest that a publish and its listeners may take together.
const LONGEST: Duration = Duration::from_secs(66);
/// Keys whose readers are noted, and readers of all of them. Who comes later is not.
const MOST: (usize, usize) = (10_000, 100_000);

/// Readers of one key by their address, and which revision they have seen.
#[derive(Debug)]
struct Readers {
    until: Instant,
    seen: BTreeMap<Box<str>, Revision>,
}

#[derive(Debug, Default)]
struct ReaderIndex {
    keys: BTreeMap<GroupKey, Readers>,
    /// Of all keys.
    readers: usize,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Fetched {
    begun: Instant,
    /// Milliseconds after `begun` until which a publish waits for any: mostly they are over.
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

    /// Notes from now on who reads these keys.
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

    /// A client at this address has read a key as it was at a revision.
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

    /// Marks the addresses from which a key was read since a revision.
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
        assert_eq!(counted("k"), [("b".to_owned(), false)], "forgotten");
    }
}
