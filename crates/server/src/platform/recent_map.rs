//! A bounded map that evicts the entries that have not been written for the longest time.

use std::collections::HashMap;
use std::hash::Hash;

/// A map of at most `MAX` entries, which always retains the `MAX / 2` most recently written ones.
#[derive(Debug)]
pub(crate) struct RecentMap<K, V, const MAX: usize> {
    newer: HashMap<K, V>,
    older: HashMap<K, V>,
}

impl<K, V, const MAX: usize> Default for RecentMap<K, V, MAX> {
    fn default() -> Self {
        Self { newer: HashMap::new(), older: HashMap::new() }
    }
}

impl<K: Eq + Hash, V, const MAX: usize> RecentMap<K, V, MAX> {
    /// Replaces a key's value with one that is computed from the previous value.
    pub(crate) fn update(&mut self, key: K, next: impl FnOnce(Option<V>) -> V) {
        let previous = self.newer.remove(&key).or_else(|| self.older.remove(&key));
        if self.newer.len() >= MAX / 2 {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(key, next(previous));
    }

    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        self.newer.get(key).or_else(|| self.older.get(key))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.older.iter().chain(&self.newer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn churn_evicts_only_idle_entries() {
        let mut map = RecentMap::<u32, u32, 10>::default();
        for key in 1..=100 {
            map.update(key, |_| 0);
            map.update(0, |count| count.unwrap_or_default() + 1);
            assert!(map.iter().count() <= 10);
        }
        assert_eq!([0, 1, 100].map(|key| map.get(&key)), [Some(&100), None, Some(&0)]);
    }
}
