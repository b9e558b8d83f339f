//! Bloom filters of the names that a channel or a usage record refers to.
//!
//! A query compares the filter, which is stored inline, and reads only the few records that pass.
//! Unlike an index, a filter has a fixed size, and needs no shared lock when a client adds a name.
//! A record that passes may still not match, so every query checks it afterward.

use std::hash::{BuildHasher as _, Hash};
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_core::key::GroupKey;
use quorate_core::naming::ServiceKey;

use crate::codec::fast_hash::FastHash;

/// Number of names from which comparing all of them costs about as much as reading the record.
pub(crate) const MAX_PROBED_NAMES: usize = 128;
const NO_NAMESPACE: u64 = 0;
const SEVERAL_NAMESPACES: u64 = u64::MAX;

/// A set of names. Each name sets one bit in each half of each word, so a set of 15 names appears to
/// have 0.04% of all others.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct NameBits([u64; 4]);

impl NameBits {
    pub(crate) fn new(name: &str) -> Self {
        let hash = name_hash(name);
        let bit = |shift: u32| 1_u64 << ((hash >> shift) % 32);
        Self([0, 16, 32, 48].map(|shift| bit(shift) | (bit(shift + 8) << 32)))
    }

    /// Adds a name, unless it is empty.
    pub(crate) fn add(&mut self, name: &str) {
        if !name.is_empty() {
            self.0.iter_mut().zip(Self::new(name).0).for_each(|(word, bit)| *word |= bit);
        }
    }

    /// Returns false if the set lacks one of the names in `other`.
    pub(crate) fn may_contain(&self, other: &Self) -> bool {
        self.0.iter().zip(&other.0).all(|(word, bits)| word & bits == *bits)
    }
}

/// The names that a query searches for. The default accepts every set.
#[derive(Debug, Default)]
pub(crate) struct NameProbe(Option<Vec<NameBits>>);

impl NameProbe {
    pub(crate) fn new<T: AsRef<str>>(names: impl IntoIterator<Item = T>) -> Self {
        let names = names.into_iter().take(MAX_PROBED_NAMES + 1);
        let all: Vec<_> = names.map(|name| NameBits::new(name.as_ref())).collect();
        Self((all.len() <= MAX_PROBED_NAMES).then_some(all))
    }

    /// Returns false if a set has none of the names.
    pub(crate) fn may_match(&self, set: &NameBits) -> bool {
        self.0.as_ref().is_none_or(|all| all.iter().any(|name| set.may_contain(name)))
    }
}

pub(crate) fn namespace_hash(namespace: &str) -> u64 {
    FastHash::UNSEEDED.hash_one(namespace).clamp(NO_NAMESPACE + 1, SEVERAL_NAMESPACES - 1)
}

pub(crate) fn name_hash(name: &str) -> u64 {
    FastHash::UNSEEDED.hash_one(name)
}

/// The [`namespace_hash`] and the [`name_hash`] of a config or service.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ItemSignature {
    pub(crate) namespace: u64,
    pub(crate) name: u64,
}

/// The key of a config or service.
pub(crate) trait UsageKey: Clone + Eq + Hash {
    fn namespace_and_name(&self) -> [&str; 2];

    fn signature(&self) -> ItemSignature {
        let [namespace, name] = self.namespace_and_name();
        ItemSignature { namespace: namespace_hash(namespace), name: name_hash(name) }
    }
}

impl UsageKey for GroupKey {
    fn namespace_and_name(&self) -> [&str; 2] {
        [self.namespace(), self.data_id()]
    }
}

impl UsageKey for ServiceKey {
    fn namespace_and_name(&self) -> [&str; 2] {
        [self.namespace(), self.name()]
    }
}

const fn combine_namespaces(known: u64, added: u64) -> u64 {
    if known == NO_NAMESPACE || known == added { added } else { SEVERAL_NAMESPACES }
}

/// The names of a channel's client and items, and the namespace of those items.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ChannelSignature {
    pub(crate) names: NameBits,
    namespace: u64,
}

impl ChannelSignature {
    pub(crate) fn add_item(&mut self, namespace: &str, name: &str) {
        self.names.add(name);
        self.namespace = combine_namespaces(self.namespace, namespace_hash(namespace));
    }

    /// Returns false if the channel has no item, or if all are in one namespace whose
    /// [`namespace_hash`] is not selected.
    pub(crate) fn may_use(&self, is_selected: impl FnOnce(u64) -> bool) -> bool {
        match self.namespace {
            NO_NAMESPACE => false,
            SEVERAL_NAMESPACES => true,
            hash => is_selected(hash),
        }
    }
}

/// The [`ChannelSignature`] of an open connection, which queries read without a lock.
#[derive(Debug, Default)]
pub(crate) struct SharedSignature {
    names: [AtomicU64; 4],
    namespace: AtomicU64,
}

impl SharedSignature {
    pub(crate) fn add_name(&self, name: &str) {
        for (word, bit) in self.names.iter().zip(NameBits::new(name).0) {
            word.fetch_or(bit, Ordering::Relaxed);
        }
    }

    pub(crate) fn add_item(&self, namespace: &str, name: &str) {
        self.add_name(name);
        let added = namespace_hash(namespace);
        let known = self.namespace.compare_exchange(
            NO_NAMESPACE,
            added,
            Ordering::Relaxed,
            Ordering::Relaxed,
        );
        if known.is_err_and(|known| known != added) {
            self.namespace.store(SEVERAL_NAMESPACES, Ordering::Relaxed);
        }
    }

    pub(crate) fn clear(&self) {
        self.names.iter().for_each(|word| word.store(0, Ordering::Relaxed));
        self.namespace.store(NO_NAMESPACE, Ordering::Relaxed);
    }

    pub(crate) fn load(&self) -> ChannelSignature {
        ChannelSignature {
            names: NameBits(self.names.each_ref().map(|word| word.load(Ordering::Relaxed))),
            namespace: self.namespace.load(Ordering::Relaxed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signature_has_its_names_and_rejects_most_others() {
        let shared = SharedSignature::default();
        let mut plain = ChannelSignature::default();
        assert!(!shared.load().may_use(|_| true));
        for number in 0..12 {
            shared.add_item("prod", &format!("app-{number}.yml"));
            plain.add_item("prod", &format!("app-{number}.yml"));
        }
        assert_eq!(shared.load().names, plain.names);
        let passes = |number| NameProbe::new([format!("app-{number}.yml")]).may_match(&plain.names);
        assert!((0..12).all(passes));
        assert!((12..10_000).filter(|number| passes(*number)).count() < 10);
        let is_dev = |hash| hash == namespace_hash("dev");
        assert!(!shared.load().may_use(is_dev) && !plain.may_use(is_dev));
        shared.add_item("test", "a");
        plain.add_item("test", "a");
        assert!(shared.load().may_use(is_dev) && plain.may_use(is_dev));
    }

    #[test]
    fn probe_with_too_many_names_accepts_every_set() {
        let probe = |count: usize| NameProbe::new((0..count).map(|it| it.to_string()));
        assert!(!probe(MAX_PROBED_NAMES).may_match(&NameBits::default()));
        assert!(probe(MAX_PROBED_NAMES + 1).may_match(&NameBits::default()));
    }
}
