//! Applies the selected keys to the target, and verifies that nothing else changed.

use std::collections::{BTreeMap, BTreeSet};

use super::edit::{CopyMode, edit};
use super::error::UnreadableContent;
use super::findings::added_failures;
use super::format::DocumentFormat;
use super::keys::{KeyedText, KeyedValue};
use super::pitfall::Pitfall;
use super::profiles::ProfileKey;
use super::text::{LINE_BREAKS, line_break, remove_comments};

/// The reason the selected keys cannot be applied.
#[derive(Debug)]
pub(crate) enum MergeFailure {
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
        // The profile of the other keys already shows the effect of an activation key.
        let keys = keys.filter(|it| it.profile.is_empty() || !it.is_activation());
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
        // A source with tags is not meant for Spring Boot.
        let is_new = |it| it != Pitfall::Tag || !self.source.pitfalls.contains_key(&it);
        if added_failures(target.format, &target.pitfalls, &result.pitfalls).any(is_new) {
            return Err(UnreadableContent::Malformed);
        }
        let lacks_break = target.text.ends_with(|it| !LINE_BREAKS.contains(&it));
        let stripped = result.text.strip_suffix(line_break(&target.text)).filter(|_| lacks_break);
        let stripped = stripped.and_then(|it| target.reparse(it).ok());
        Ok(stripped
            .filter(|it| self.mismatches(it).is_subset(&self.mismatches(&result)))
            .unwrap_or(result))
    }

    fn apply(&self, target: &KeyedText) -> Result<KeyedText, UnreadableContent> {
        let result = match self.edit(target, &self.keys, CopyMode::Verbatim) {
            // The source may lack quotes that Spring Boot needs.
            Err(UnreadableContent::Malformed) if target.format == DocumentFormat::Yaml => {
                return self.edit(target, &self.keys, CopyMode::Inline);
            }
            result => result?,
        };
        // Keys that the target also inherits from an anchor are correct by now, and keep their alias.
        let remaining = &self.mismatches(&result) & &self.keys;
        if remaining.is_empty() || target.format != DocumentFormat::Yaml {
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

/// Like [`merge`], but copies none of the source's comments, in which no rule recognizes every
/// secret. If the target `is_new`, the result has the source's layout where possible.
pub(crate) fn copy_keys(
    source: &KeyedText,
    target: &KeyedText,
    is_new: bool,
    selected: &[&ProfileKey],
) -> Result<Option<String>, MergeFailure> {
    let Some(first) = selected.first() else { return Ok(None) };
    let copy =
        copyable(source, target).ok_or_else(|| MergeFailure::Unwritable((*first).clone()))?;
    // Removing the other keys fails if they define an anchor that is still needed.
    let extracted = (is_new && !copy.has_overridden).then(|| {
        let kept: BTreeSet<_> = selected.iter().copied().collect();
        let others = copy.values.keys().filter(|it| !kept.contains(it) && !it.is_activation());
        merge(target, &copy, &others.collect::<Vec<_>>()).ok()
    });
    let text = extracted.flatten().map_or_else(|| merge(&copy, target, selected), Ok)?;
    Ok(Some(if is_new { source } else { target }.with_bom(text)))
}

/// Returns the source in the form from which text is copied, or `None` if that changes a value.
fn copyable(source: &KeyedText, target: &KeyedText) -> Option<KeyedText> {
    let mut text = remove_comments(&source.text, &source.comments);
    // Without an empty line to continue on, the value would absorb the target's next line.
    if source.format == DocumentFormat::Properties && text.ends_with('\\') {
        text.push_str(line_break(&source.text));
    }
    let mut copy = source.reparse(&text).ok()?;
    copy.adopt_spellings(target);
    (copy.values == source.values).then_some(copy)
}
