//! Decides which changes a [`KeySelection`] includes.

use std::collections::{BTreeSet, HashSet};

use super::changes::KeyGroup;
use super::plan::{
    KeyChange, KeyChangeKind, KeyRisk, KeySelection, MAX_KEY_PATTERNS, PromotionObstacle,
};
use crate::codec::excerpt::excerpt;
use crate::codec::glob;
use crate::document::format::{DocumentFormat, prefixes};
use crate::document::keys::{KeyedText, KeyedValue};
use crate::document::profiles::ProfileKey;

/// One list of a [`KeySelection`].
struct KeyMatcher {
    names: HashSet<String>,
    patterns: HashSet<String>,
}

impl KeyMatcher {
    /// Checks that each item, after `normalize`, matches one of the `known` keys.
    fn new(
        list: &[String],
        known: &HashSet<String>,
        normalize: impl Fn(&str) -> String,
    ) -> Result<Self, PromotionObstacle> {
        let (names, patterns) =
            list.iter().map(|it| normalize(it)).partition(|it| known.contains(it));
        let matcher = Self { names, patterns };
        if matcher.patterns.len() > MAX_KEY_PATTERNS {
            return Err(PromotionObstacle::TooManyPatterns);
        }
        let is_unknown = |it: &&String| *it != "*" && !known.iter().any(|key| covers(it, key));
        let unknown: HashSet<_> = matcher.patterns.iter().filter(is_unknown).collect();
        match list.iter().find(|it| unknown.contains(&normalize(it))) {
            Some(unknown) => Err(PromotionObstacle::UnknownKey(excerpt(unknown).into_owned())),
            None => Ok(matcher),
        }
    }

    fn has_pattern(&self, name: &str) -> bool {
        self.patterns.iter().any(|it| covers(it, name))
    }
}

fn covers(pattern: &str, key: &str) -> bool {
    // A longer pattern could match only with repeated wildcards, and is slow to scan.
    pattern.len() <= 2 * key.len() + 1 && glob::matches(pattern, key)
        || key.strip_prefix(pattern).is_some_and(|rest| rest.starts_with(['.', '[', '@']))
}

/// Returns a name in the form in which exclusions are compared. Profiles have only one spelling.
fn relaxed(format: DocumentFormat, name: &str) -> String {
    let (path, profile) = name.split_at(name.find('@').unwrap_or(name.len()));
    format.relaxed(path) + profile
}

/// Returns the names that exclude a key: those of the key and of its list `items`, each with and
/// without the profile.
fn exclusion_names(format: DocumentFormat, key: &ProfileKey, items: Vec<&str>) -> Vec<String> {
    let paths = items.into_iter().chain([""]).map(|item| [&key.path, item].concat());
    let names = paths.flat_map(|it| [key.with_path(&it).to_string(), it]);
    Vec::from_iter(names.map(|it| relaxed(format, &it)).collect::<BTreeSet<_>>())
}

/// Returns, for each change, whether it would alter an excluded value.
fn exclusions(
    list: &[String],
    sides @ [source, _]: [&KeyedText; 2],
    groups: &[KeyGroup<'_>],
    changes: &[KeyChange],
) -> Result<Vec<bool>, PromotionObstacle> {
    if list.is_empty() {
        return Ok(vec![false; groups.len()]);
    }
    let format = source.format;
    let known = sides.iter().flat_map(|it| &it.values);
    let known = known
        .flat_map(|(key, it)| exclusion_names(format, key, it.scalars().into_keys().collect()));
    let known = known.chain(changes.iter().map(|it| relaxed(format, &it.key))).collect();
    let excluded = KeyMatcher::new(list, &known, |it| relaxed(format, it))?;
    let profiles: BTreeSet<_> = list.iter().filter_map(|it| Some(it.split_once('@')?.1)).collect();
    let is_excluded = |(group, change): (&KeyGroup<'_>, &KeyChange)| {
        let mut names = group.keys.iter().flat_map(|key| {
            let [new, old] =
                sides.map(|it| it.values.get(key).map(KeyedValue::scalars).unwrap_or_default());
            let items = new.keys().chain(old.keys()).filter(|it| new.get(*it) != old.get(*it));
            let items: Vec<_> = items.copied().collect();
            // A document for several profiles changes the value in each of them.
            let named =
                key.profile.split([',', '|']).map(str::trim).filter(|it| profiles.contains(it));
            named.chain([&*key.profile]).flat_map(move |profile| {
                let key = ProfileKey { profile: profile.to_owned(), path: key.path.clone() };
                exclusion_names(format, &key, items.clone())
            })
        });
        excluded.names.contains(&relaxed(format, &change.key))
            || names.any(|name| {
                excluded.has_pattern(&name) || prefixes(&name).any(|it| excluded.names.contains(it))
            })
    };
    Ok(groups.iter().zip(changes).map(is_excluded).collect())
}

/// Marks the selected `changes`, which describe `groups`. A selection may name unchanged keys, so
/// that repeating a promotion is not an error.
pub(super) fn select(
    selection: &KeySelection,
    sides @ [source, target]: [&KeyedText; 2],
    groups: &[KeyGroup<'_>],
    changes: &mut [KeyChange],
) -> Result<(), PromotionObstacle> {
    // A key has the target's spelling, and can be named in the source's too.
    let spellings = |key: &ProfileKey| {
        let written = source.values.get(key).map_or(&key.path, |it| &it.written_path);
        [key.to_string(), key.with_path(written).to_string()]
    };
    let grouped: BTreeSet<_> = groups.iter().flat_map(|it| it.keys.iter().copied()).collect();
    let unlisted =
        || sides.iter().flat_map(|it| it.values.keys()).filter(|it| !grouped.contains(it));
    let names = unlisted().chain(groups.iter().map(|it| &it.name)).flat_map(spellings);
    let known = names.chain(changes.iter().map(|it| it.key.clone())).collect();
    let included =
        KeyMatcher::new(selection.keys.as_deref().unwrap_or_default(), &known, str::to_owned)?;
    if let Some(key) =
        unlisted().filter(|it| it.profile.is_empty() && it.is_activation()).find(|it| {
            included.names.contains(&it.path) && source.values.get(it) != target.values.get(it)
        })
    {
        return Err(PromotionObstacle::Activation(key.to_string()));
    }
    let excluded = exclusions(&selection.exclude, sides, groups, changes)?;
    for ((group, change), is_excluded) in groups.iter().zip(changes).zip(excluded) {
        let names = spellings(&group.name);
        // A value that replaces a mapping removes the keys in it.
        let is_removal = change.kind == KeyChangeKind::Removed
            || group.keys.iter().any(|it| **it != group.name && !source.values.contains_key(it));
        let is_allowed =
            (!change.is_secret || selection.include_secrets) && (!is_removal || selection.prune);
        let is_covered = match selection.keys {
            Some(_) => names.iter().any(|it| included.has_pattern(it)),
            None => {
                change.kind != KeyChangeKind::Changed && !change.risks.contains(&KeyRisk::Overrides)
            }
        };
        let is_named = names.iter().chain([&change.key]).any(|it| included.names.contains(it));
        change.is_selected = (is_named || is_allowed && is_covered) && !is_excluded;
    }
    Ok(())
}
