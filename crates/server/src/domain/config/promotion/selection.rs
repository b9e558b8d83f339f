//! Decides which changes a [`KeySelection`] includes.

use std::collections::{BTreeSet, HashSet};

use super::changes::KeyGroup;
use super::plan::{
    KeyChange, KeyChangeKind, KeyRisk, KeySelection, MAX_KEY_PATTERNS, PromotionObstacle,
};
use crate::codec::excerpt::excerpt;
use crate::codec::glob;
use crate::document::format::{DocumentFormat, prefixes};
use crate::document::key_name::{KeyMatcher, KeyName, KeyRelation, MatchMode};
use crate::document::key_path::{self, literal_names};
use crate::document::keys::{KeyedText, KeyedValue};
use crate::document::profiles::{self, ProfileKey};

/// Splits one list of a [`KeySelection`] into the `known` names and the other items.
fn partition(
    list: impl Iterator<Item = String>,
    known: &HashSet<String>,
) -> Result<(HashSet<String>, HashSet<String>), PromotionObstacle> {
    let (names, others): (HashSet<_>, HashSet<_>) = list.partition(|it| known.contains(it));
    if others.len() > MAX_KEY_PATTERNS {
        return Err(PromotionObstacle::TooManyPatterns);
    }
    Ok((names, others))
}

/// Fails with the first item that matches no key.
fn check_known(
    list: &[String],
    is_unknown: impl Fn(&str) -> bool,
) -> Result<(), PromotionObstacle> {
    let unknown = list.iter().find(|it| *it != "*" && is_unknown(it));
    unknown.map_or(Ok(()), |it| Err(PromotionObstacle::UnknownKey(excerpt(it).into_owned())))
}

fn matches_pattern(pattern: &str, name: &str) -> bool {
    // A longer pattern could match only with repeated wildcards, and is slow to scan.
    pattern.len() <= 2 * name.len() + 1 && glob::matches(pattern, name)
}

/// An included item that is not a key's name as the plan prints it: a pattern, a parent key or
/// another spelling.
struct IncludedItem {
    text: String,
    matcher: KeyMatcher,
}

impl IncludedItem {
    fn is_name_of(&self, key: &ProfileKey) -> bool {
        profiles::is_same(&self.matcher.key.profile, &key.profile)
            && self.matcher.relation(&key.path) == Some(KeyRelation::Same)
    }

    fn covers(&self, key: &ProfileKey, spellings: &[String]) -> bool {
        self.matcher.covers(key) || spellings.iter().any(|it| matches_pattern(&self.text, it))
    }
}

/// An exclusion protects a value, so it covers every spelling that could change the value. Its
/// names are compared in these forms.
#[derive(Clone, Copy)]
enum ExclusionForm {
    Loose,
    /// For a name in brackets, which is literal unless it is part of a pattern.
    Bracketed,
}

impl ExclusionForm {
    fn of(item: &str) -> Self {
        let is_literal = !item.contains('*') && literal_names(item).next().is_some();
        if is_literal { Self::Bracketed } else { Self::Loose }
    }

    fn spell(self, format: DocumentFormat, key: &ProfileKey) -> String {
        let path = match self {
            _ if !format.has_spring_keys() => key.path.clone(),
            Self::Loose => key_path::loose(&key.path),
            Self::Bracketed => format!("[]{}", format.relaxed(&key.path)),
        };
        ProfileKey { profile: key.profile.replace(' ', ""), path }.to_string()
    }
}

/// Returns a name that a user has typed, or that a plan shows, in the form of an exclusion.
fn exclusion_name(format: DocumentFormat, name: &str) -> String {
    ExclusionForm::of(name).spell(format, &KeyName::new(name).key())
}

/// Returns the names that exclude a key: those of the key and of its list `items`, each with and
/// without the profile. `named` has the profiles in the exclusions.
fn exclusion_names(
    format: DocumentFormat,
    key: &ProfileKey,
    items: Vec<&str>,
    named: &BTreeSet<String>,
) -> BTreeSet<String> {
    let paths = items.into_iter().chain([""]).map(|item| [&key.path, item].concat());
    // A document for several profiles changes the value in each of them.
    let shared = profiles::names(&key.profile).filter(|it| profiles::matches(&key.profile, it));
    let conditions: BTreeSet<_> =
        shared.filter(|it| named.contains(*it)).chain([&key.profile, ""]).collect();
    let names = paths.flat_map(|path| {
        conditions
            .iter()
            .map(move |it| ProfileKey { profile: (*it).to_owned(), path: path.clone() }.to_string())
    });
    let keys = names.map(|it| KeyName::new(&it).key());
    let forms = [ExclusionForm::Loose, ExclusionForm::Bracketed];
    keys.flat_map(|key| forms.map(|it| it.spell(format, &key))).collect()
}

/// Returns whether an exclusion is a pattern for a name, or one of its parents.
fn excludes(pattern: &str, name: &str) -> bool {
    matches_pattern(pattern, name)
        || name.strip_prefix(pattern).is_some_and(|rest| rest.starts_with(['.', '[', '@']))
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
    let named: BTreeSet<_> = list.iter().map(|it| KeyName::new(it).key().profile).collect();
    let known = sides.iter().flat_map(|it| &it.values);
    let known = known.flat_map(|(key, it)| {
        exclusion_names(format, key, it.scalars().into_keys().collect(), &named)
    });
    let known = known.chain(changes.iter().map(|it| exclusion_name(format, &it.key))).collect();
    let (excluded, patterns) = partition(list.iter().map(|it| exclusion_name(format, it)), &known)?;
    let unknown: HashSet<_> =
        patterns.iter().filter(|it| !known.iter().any(|name| excludes(it, name))).collect();
    check_known(list, |it| unknown.contains(&exclusion_name(format, it)))?;
    let is_excluded = |(group, change): (&KeyGroup<'_>, &KeyChange)| {
        let mut names = group.keys.iter().flat_map(|key| {
            let [new, old] =
                sides.map(|it| it.values.get(key).map(KeyedValue::scalars).unwrap_or_default());
            let items = new.keys().chain(old.keys()).filter(|it| new.get(*it) != old.get(*it));
            exclusion_names(format, key, items.copied().collect(), &named)
        });
        excluded.contains(&exclusion_name(format, &change.key))
            || names.any(|name| {
                patterns.iter().any(|it| excludes(it, &name))
                    || prefixes(&name).any(|it| excluded.contains(it))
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
    let keys = unlisted().chain(groups.iter().map(|it| &it.name));
    let keys: Vec<_> = keys.map(|it| (it, spellings(it))).collect();
    let names = keys.iter().flat_map(|(_, names)| names.clone());
    let known = names.chain(changes.iter().map(|it| it.key.clone())).collect();
    let list = selection.keys.as_deref().unwrap_or_default();
    let (included, others) = partition(list.iter().cloned(), &known)?;
    let others = Vec::from_iter(others.into_iter().map(|text| {
        let paths = keys.iter().map(|(key, _)| &*key.path);
        let matcher = KeyName::new(&text).matcher(MatchMode::Exact(source.format), paths);
        IncludedItem { text, matcher }
    }));
    let unknown = others.iter().filter(|it| !keys.iter().any(|(key, names)| it.covers(key, names)));
    let unknown: HashSet<_> = unknown.map(|it| &*it.text).collect();
    check_known(list, |it| unknown.contains(it))?;
    let is_named = |key: &ProfileKey| {
        spellings(key).iter().any(|it| included.contains(it))
            || others.iter().any(|it| it.is_name_of(key))
    };
    let mut conditions = unlisted().filter(|it| it.profile.is_empty() && it.is_activation());
    if let Some(key) =
        conditions.find(|it| is_named(it) && source.values.get(it) != target.values.get(it))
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
            Some(_) => others.iter().any(|it| it.covers(&group.name, &names)),
            None => {
                change.kind != KeyChangeKind::Changed && !change.risks.contains(&KeyRisk::Overrides)
            }
        };
        let is_named = is_named(&group.name) || included.contains(&change.key);
        change.is_selected = (is_named || is_allowed && is_covered) && !is_excluded;
    }
    Ok(())
}
