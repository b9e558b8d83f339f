//! Finds the differences between two configs by key, and selects among them.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use super::keys::{KeyedText, KeyedValue, ProfileKey};
use super::plan::{
    KeyChange, KeyChangeKind, KeyRisk, KeySelection, MAX_KEY_PATTERNS, PromotionObstacle,
};
use crate::codec::excerpt::excerpt;
use crate::codec::glob;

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
    let (mut named, mut filled) = (Vec::new(), BTreeSet::new());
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
    named.retain(|(_, key)| key.profile.is_empty() || !key.is_activation());
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    named.iter().for_each(|(name, key)| groups.entry(name).or_default().push(*key));
    let group = |name| Some(KeyGroup { keys: groups.remove(name)?, name: ProfileKey::clone(name) });
    named.iter().map(|(name, _)| name).filter_map(group).collect()
}

/// One list of a [`KeySelection`].
struct KeyMatcher<'a> {
    names: HashSet<&'a str>,
    patterns: HashSet<&'a str>,
}

impl<'a> KeyMatcher<'a> {
    fn new(list: &'a [String], known: &HashSet<String>) -> Result<Self, PromotionObstacle> {
        let (names, patterns) = list.iter().map(String::as_str).partition(|it| known.contains(*it));
        let matcher = Self { names, patterns };
        if matcher.patterns.len() > MAX_KEY_PATTERNS {
            return Err(PromotionObstacle::TooManyPatterns);
        }
        let is_unknown = |it: &str| it != "*" && !known.iter().any(|key| covers(it, key));
        match matcher.patterns.iter().filter(|it| is_unknown(it)).min() {
            Some(unknown) => Err(PromotionObstacle::UnknownKey(excerpt(unknown).into_owned())),
            None => Ok(matcher),
        }
    }

    fn has_name(&self, names: [&str; 2]) -> bool {
        names.iter().any(|it| self.names.contains(it))
    }

    fn has_pattern(&self, name: &str) -> bool {
        self.patterns.iter().any(|it| covers(it, name))
    }
}

fn covers(pattern: &str, key: &str) -> bool {
    // A longer pattern could match only with repeated wildcards, and is slow to scan.
    pattern.len() <= 2 * key.len() + 1 && glob::matches(pattern, key)
        || key.strip_prefix(pattern).is_some_and(|rest| rest.starts_with(['.', '@']))
}

/// Marks the selected `changes`, which describe `groups`. A selection may name the source's
/// unchanged keys, so that repeating a promotion is not an error.
pub(super) fn select(
    selection: &KeySelection,
    source: &KeyedText,
    groups: &[KeyGroup<'_>],
    changes: &mut [KeyChange],
) -> Result<(), PromotionObstacle> {
    let grouped: BTreeSet<_> = groups.iter().flat_map(|it| it.keys.iter().copied()).collect();
    let unchanged = source.values.keys().filter(|it| !grouped.contains(it));
    let names = unchanged.chain(groups.iter().map(|it| &it.name)).map(ToString::to_string);
    let known = names.chain(changes.iter().map(|it| it.key.clone())).collect();
    let included = selection.keys.as_deref().map(|it| KeyMatcher::new(it, &known)).transpose()?;
    let excluded = KeyMatcher::new(&selection.exclude, &known)?;
    for (group, change) in groups.iter().zip(changes) {
        let name = group.name.to_string();
        let names = [name.as_str(), &change.key];
        let is_allowed = (!change.is_secret || selection.include_secrets)
            && (change.kind != KeyChangeKind::Removed || selection.prune);
        let is_included = match &included {
            Some(keys) => keys.has_name(names) || is_allowed && keys.has_pattern(&name),
            None => {
                is_allowed
                    && change.kind != KeyChangeKind::Changed
                    && !change.risks.contains(&KeyRisk::Overrides)
            }
        };
        change.is_selected =
            is_included && !excluded.has_name(names) && !excluded.has_pattern(&name);
    }
    Ok(())
}
