//! Decides where new keys and documents go. Their order matters, because a later document overrides
//! an earlier one, and because applications use the first matching rule of a mapping.

use std::collections::{HashMap, HashSet};

use crate::document::format::prefixes;
use crate::document::key_path::camel_case;
use crate::document::keys::{KeyedText, KeyedValue};
use crate::document::outline::OutlineEntry;
use crate::document::profiles::ProfileKey;

/// The first position of each key and parent key in the source, by profile and path.
pub(super) type SourceOrder<'a> = HashMap<(&'a str, &'a str), usize>;

pub(super) fn source_order(source: &KeyedText) -> SourceOrder<'_> {
    let mut order = SourceOrder::new();
    for (key, value) in source.in_order().into_iter().rev() {
        let paths = prefixes(&key.path).chain([""]);
        order.extend(paths.map(|it| ((&*key.profile, it), value.position())));
    }
    order
}

/// An entry that the source has too.
struct SharedEntry {
    position: usize,
    /// The first slot that follows this entry and all that precede it in the source.
    after: usize,
    /// The last slot that precedes this entry and all that follow it in the source.
    before: usize,
}

/// The entries of a mapping. Slot `n` is the place before entry `n`.
pub(super) struct SiblingIndex<'a> {
    pub(super) entries: Vec<&'a OutlineEntry>,
    /// The slot after the last entry of each path.
    own: HashMap<&'a str, usize>,
    /// For each parent key: the slot after its last entry, and its shared entries in source order.
    groups: HashMap<&'a str, (usize, Vec<SharedEntry>)>,
}

impl<'a> SiblingIndex<'a> {
    pub(super) fn new(
        entries: Vec<&'a OutlineEntry>,
        order: &SourceOrder<'_>,
        profile: &str,
    ) -> Self {
        let mut groups: HashMap<_, (_, Vec<_>)> = HashMap::new();
        for (before, entry) in entries.iter().enumerate() {
            let position = order.get(&(profile, &*entry.path));
            let after = before + 1;
            for parent in prefixes(&entry.path).chain([""]) {
                let (end, shared) = groups.entry(parent).or_default();
                *end = after;
                shared.extend(position.map(|&position| SharedEntry { position, after, before }));
            }
        }
        for (_, shared) in groups.values_mut() {
            shared.sort_by_key(|it| it.position);
            let mut after = 0;
            let mut before = usize::MAX;
            shared.iter_mut().for_each(|it| [after, it.after] = [after.max(it.after); 2]);
            shared.iter_mut().rev().for_each(|it| [before, it.before] = [before.min(it.before); 2]);
        }
        let own = entries.iter().map(|it| &*it.path).zip(1..).collect();
        Self { entries, own, groups }
    }

    /// Returns the slot between a key's predecessors and successors in the source. If the target
    /// orders them differently, only those with the same parent key count. Without any, the key
    /// follows the entries that share the most of its path.
    pub(super) fn slot(&self, path: &str, position: usize) -> usize {
        let mut groups = prefixes(path).chain([""]).filter_map(|it| self.groups.get(it)).peekable();
        let fallback = groups.peek().map_or(0, |(end, _)| *end);
        let mut slot = None;
        for (_, shared) in groups {
            let (earlier, later) =
                shared.split_at(shared.partition_point(|it| it.position <= position));
            let after = earlier.last().map(|it| it.after);
            let before = later.first().map(|it| it.before);
            if slot.is_none() || before.is_none() || after <= before {
                slot = after.or(before);
            }
        }
        self.own.get(path).copied().or(slot).unwrap_or(fallback)
    }
}

/// Finds the document of the target in which a new key applies without overriding a profile.
pub(super) struct DocumentIndex<'a> {
    /// The first and the last document of each profile.
    ends: HashMap<&'a str, [usize; 2]>,
    first_with_profile: usize,
    has_same_documents: bool,
    /// The document of each default, by [`camel_case`].
    defaults: HashMap<String, usize>,
    /// The keys that either side defines for a profile, by [`camel_case`].
    specific: HashSet<String>,
}

impl<'a> DocumentIndex<'a> {
    pub(super) fn new(source: &KeyedText, target: &'a KeyedText) -> Self {
        let mut ends = HashMap::new();
        for (at, profile) in target.profiles.iter().enumerate() {
            ends.entry(profile.as_str()).or_insert([at; 2])[1] = at;
        }
        let defaults = target.values.iter().filter(|(key, _)| key.profile.is_empty());
        let keys = source.values.keys().chain(target.values.keys());
        Self {
            ends,
            first_with_profile: target.profiles.iter().take_while(|it| it.is_empty()).count(),
            has_same_documents: source.profiles == target.profiles,
            defaults: defaults.map(|(key, it)| (camel_case(&key.path), it.document)).collect(),
            specific: keys
                .filter(|it| !it.profile.is_empty())
                .map(|it| camel_case(&it.path))
                .collect(),
        }
    }

    /// Returns `None` if the key needs a new document.
    pub(super) fn find(&self, key: &ProfileKey, value: &KeyedValue) -> Option<usize> {
        let [first, last] = *self.ends.get(&*key.profile)?;
        let name = camel_case(&key.path);
        let same = self.has_same_documents.then_some(value.document);
        same.into_iter().chain([last, first]).find(|at| match &*key.profile {
            "" => *at < self.first_with_profile || !self.specific.contains(&name),
            _ => self.defaults.get(&name) < Some(at),
        })
    }
}

/// Returns the number of the target's documents that precede a new one. Defaults come first, and a
/// profile precedes the final documents that also follow it in the source.
pub(super) fn document_slot(target: &KeyedText, order: &SourceOrder<'_>, profile: &str) -> usize {
    let own = order.get(&(profile, ""));
    let precedes = |it: &String| it.is_empty() || order.get(&(it.as_str(), "")) <= own;
    let last = target.profiles.iter().rposition(precedes).filter(|_| !profile.is_empty());
    last.map_or(0, |at| at + 1)
}
