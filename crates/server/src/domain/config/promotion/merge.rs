//! Applies the selected keys to the target, and verifies that nothing else changed.

use std::collections::{BTreeMap, BTreeSet};

use super::edit::{CopyMode, edit};
use super::format::KeyedFormat;
use super::keys::{KeyedText, KeyedValue, ProfileKey};
use super::text::{LINE_BREAKS, line_break};
use crate::domain::config::masking::source::UnreadableContent;

/// The reason the selected keys cannot be applied.
#[derive(Debug)]
pub(super) enum MergeFailure {
    /// This key would not get the source's value.
    Unwritable(ProfileKey),
    /// This key is not selected, but would change.
    SideEffect(ProfileKey),
    TooLarge,
}

/// The keys to edit, and all values that the result must have.
struct MergeGoal<'a> {
    source: &'a KeyedText,
    keys: BTreeSet<&'a ProfileKey>,
    values: BTreeMap<&'a ProfileKey, &'a KeyedValue>,
}

impl<'a> MergeGoal<'a> {
    fn new(source: &'a KeyedText, target: &'a KeyedText, selected: &[&'a ProfileKey]) -> Self {
        let mut keys: BTreeSet<_> = selected.iter().copied().collect();
        // A new document needs the keys that activate it.
        let profiles: BTreeSet<_> = keys.iter().map(|it| &it.profile).collect();
        let new_profiles = &profiles - &target.profiles.iter().collect();
        let activations =
            source.values.keys().filter(|it| it.is_activation() && !it.profile.is_empty());
        keys.extend(activations.filter(|it| new_profiles.contains(&it.profile)));
        // An empty mapping stops being a value when it gets a key.
        let parents = selected.iter().filter_map(|key| Some(source.values.get(key)?.parents(key)));
        let filled = parents.flatten().filter_map(|it| target.values.get_key_value(&it));
        keys.extend(filled.filter(|(_, value)| value.is_empty()).map(|(key, _)| key));
        let kept = target.values.iter().filter(|(key, _)| !keys.contains(key));
        let values =
            kept.chain(source.values.iter().filter(|(key, _)| keys.contains(key))).collect();
        Self { source, keys, values }
    }

    /// Returns the keys that do not have their expected value in `result`.
    fn mismatches<'r>(&'r self, result: &'r KeyedText) -> BTreeSet<&'r ProfileKey> {
        let keys = self.values.keys().copied().chain(result.values.keys());
        keys.filter(|key| self.values.get(key).copied() != result.values.get(key)).collect()
    }

    /// Edits and parses the text. It gains a final line break only if a block scalar needs one.
    fn edit(
        &self,
        target: &KeyedText,
        keys: &BTreeSet<&ProfileKey>,
        mode: CopyMode,
    ) -> Result<KeyedText, UnreadableContent> {
        let result = target.reparse(&edit(self.source, target, keys, mode))?;
        let lacks_break = target.text.ends_with(|it| !LINE_BREAKS.contains(&it));
        let stripped = result.text.strip_suffix(line_break(&target.text)).filter(|_| lacks_break);
        let stripped = stripped.and_then(|it| target.reparse(it).ok());
        Ok(stripped
            .filter(|it| self.mismatches(it).is_subset(&self.mismatches(&result)))
            .unwrap_or(result))
    }

    fn apply(&self, target: &KeyedText) -> Result<KeyedText, UnreadableContent> {
        let result = self.edit(target, &self.keys, CopyMode::Verbatim)?;
        // Keys that the target also inherits from an anchor are correct by now, and keep their alias.
        let remaining = &self.mismatches(&result) & &self.keys;
        if remaining.is_empty() || target.format != KeyedFormat::Yaml {
            return Ok(result);
        }
        self.edit(&result, &remaining, CopyMode::Inline)
    }
}

/// Returns the target with the source's values for the `selected` keys.
pub(super) fn merge(
    source: &KeyedText,
    target: &KeyedText,
    selected: &[&ProfileKey],
) -> Result<String, MergeFailure> {
    let Some(last) = selected.last() else { return Ok(target.text.clone()) };
    let goal = MergeGoal::new(source, target, selected);
    let result = goal.apply(target).map_err(|error| match error {
        UnreadableContent::TooLarge => MergeFailure::TooLarge,
        UnreadableContent::Malformed => MergeFailure::Unwritable(
            first_malformed(source, target, selected).unwrap_or(last).clone(),
        ),
    })?;
    let mismatches = goal.mismatches(&result);
    if let Some(key) = mismatches.intersection(&goal.keys).next() {
        return Err(MergeFailure::Unwritable((*key).clone()));
    }
    if let Some(key) = mismatches.first() {
        return Err(MergeFailure::SideEffect((*key).clone()));
    }
    Ok(result.text)
}

/// Finds a key whose edit breaks the syntax, by bisection.
fn first_malformed<'a>(
    source: &KeyedText,
    target: &KeyedText,
    selected: &[&'a ProfileKey],
) -> Option<&'a ProfileKey> {
    let starts: Vec<_> = (1..=selected.len()).filter_map(|count| selected.get(..count)).collect();
    let valid =
        starts.partition_point(|keys| MergeGoal::new(source, target, keys).apply(target).is_ok());
    selected.get(valid).copied()
}

/// Returns the source with only the `selected` keys, for a target that does not exist. Removing the
/// others keeps the layout, but fails if they define an anchor that is still needed.
pub(super) fn extract(
    source: &KeyedText,
    empty: &KeyedText,
    selected: &[&ProfileKey],
) -> Result<String, MergeFailure> {
    let kept: BTreeSet<_> = selected.iter().copied().collect();
    let others = source.values.keys().filter(|it| !kept.contains(it) && !it.is_activation());
    merge(empty, source, &others.collect::<Vec<_>>()).or_else(|_| merge(source, empty, selected))
}
