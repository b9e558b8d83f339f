//! Finds the differences between two configs by key.

use std::collections::{BTreeMap, BTreeSet};

use crate::document::keys::{KeyedText, KeyedValue};
use crate::document::profiles::ProfileKey;

/// Keys that can only be promoted together. Most groups have one.
pub(super) struct KeyGroup<'a> {
    pub(super) name: ProfileKey,
    pub(super) keys: Vec<&'a ProfileKey>,
}

/// Returns the differing keys in the order of the source, followed by those that it lacks.
pub(super) fn differences<'a>(source: &'a KeyedText, target: &'a KeyedText) -> Vec<KeyGroup<'a>> {
    let only_in = |own: &KeyedText, other: &KeyedText, key: &ProfileKey| {
        own.values.contains_key(key) && !other.values.contains_key(key)
    };
    let mut removed = target.in_order();
    removed.retain(|(key, _)| only_in(target, source, key));
    let mut named = Vec::new();
    let mut filled = BTreeSet::new();
    for (key, value) in source.in_order() {
        if target.values.get(key) == Some(value) {
            continue;
        }
        // A new key replaces a value if the target has one at its parent.
        let mut replaced = value.parents(key).find(|it| only_in(target, source, it));
        filled
            .extend(replaced.take_if(|it| target.values.get(it).is_some_and(KeyedValue::is_empty)));
        named.push((replaced.unwrap_or_else(|| key.clone()), key));
    }
    for (key, value) in removed.into_iter().filter(|(key, _)| !filled.contains(*key)) {
        let parent = value.parents(key).find(|it| only_in(source, target, it));
        named.push((parent.unwrap_or_else(|| key.clone()), key));
    }
    // Changing an activation key would move the target's other keys to another profile.
    named.retain(|(_, key)| !key.is_activation());
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    named.iter().for_each(|(name, key)| groups.entry(name).or_default().push(*key));
    let group = |name| Some(KeyGroup { keys: groups.remove(name)?, name: ProfileKey::clone(name) });
    named.iter().map(|(name, _)| name).filter_map(group).collect()
}
