//! Merges two edits of one text by key.
//!
//! The caller merges the lines first, which keeps comments and layout but knows nothing about
//! nesting. This module determines the value that each key must have, and corrects that text.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::format::{DocumentFormat, prefixes};
use super::keys::{KeyedText, KeyedValue};
use super::merge::merge;
use super::pitfall::Pitfall;
use super::profiles::ProfileKey;
use super::text::slice;

/// Half the limit of [`KeyedText`], because a merge holds twice as many texts as a promotion.
const MAX_SCALARS: usize = 10_000;

/// The input of a merge.
pub(crate) struct EditedTexts<'a> {
    pub(crate) base: &'a str,
    pub(crate) mine: &'a str,
    pub(crate) theirs: &'a str,
    /// The result of merging the lines.
    pub(crate) by_line: &'a str,
    /// The conflicts in which their value is kept. The default is mine.
    pub(crate) keep_theirs: &'a BTreeSet<String>,
    /// The conflicts in which the value of `by_line` is kept.
    pub(crate) keep_both: &'a BTreeSet<String>,
}

/// A key that both edits changed differently, or that one added to a mapping that the other removed.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ConflictingKey {
    key: String,
    /// One line for each scalar of the value. Empty if the key is absent.
    mine: Vec<String>,
    /// Like mine.
    theirs: Vec<String>,
    /// Whether the value in byLine, such as a list, has the changes of both edits.
    can_keep_both: bool,
}

/// The result of merging two edits by key.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct MergedByKey {
    /// False if the format has no keys, or if base, mine or theirs is malformed or too large.
    has_keys: bool,
    conflicts: Vec<ConflictingKey>,
    /// Text with exactly the intended keys and values, or null if none was found.
    content: Option<String>,
    /// The comments that an edit added and that content lacks.
    lost_comments: Vec<String>,
}

/// The text from which each key of the result takes its value.
type ValueSources<'a> = BTreeMap<&'a ProfileKey, &'a KeyedText>;

/// The mappings of a text, by profile and path. A profile's document has the empty path.
type MappingPaths<'a> = BTreeSet<(&'a str, &'a str)>;

struct ParsedEdits {
    base: KeyedText,
    mine: KeyedText,
    theirs: KeyedText,
    /// `None` if merging the lines broke the syntax.
    by_line: Option<KeyedText>,
}

/// Returns the conflicts, and the text that results from the choices in `texts`.
pub(crate) fn merge_edits(format: Option<DocumentFormat>, texts: &EditedTexts<'_>) -> MergedByKey {
    let Some(edits) = format.and_then(|it| ParsedEdits::new(it, texts)) else {
        return MergedByKey::default();
    };
    let (sources, conflicts) = edits.decide(texts);
    let mut merged = MergedByKey { has_keys: true, conflicts, ..MergedByKey::default() };
    for start in edits.by_line.iter().chain([&edits.theirs, &edits.mine]) {
        let Some(result) = edits.correct(start, &sources) else { continue };
        let lost = edits.lost_comments(&result);
        if merged.content.is_none() || lost.len() < merged.lost_comments.len() {
            merged.content = Some(start.with_bom(result.text));
            merged.lost_comments = lost;
        }
        if merged.lost_comments.is_empty() {
            break;
        }
    }
    merged
}

impl ParsedEdits {
    fn new(format: DocumentFormat, texts: &EditedTexts<'_>) -> Option<Self> {
        if !format.has_keys() {
            return None;
        }
        let parse = |text: &str| {
            let parsed = KeyedText::parse_with_list(format, text).ok()?;
            let scalars: usize = parsed.values.values().map(|it| it.parts.len()).sum();
            (scalars <= MAX_SCALARS).then_some(parsed)
        };
        Some(Self {
            base: parse(texts.base).filter(is_literal)?,
            mine: parse(texts.mine).filter(is_literal)?,
            theirs: parse(texts.theirs).filter(is_literal)?,
            by_line: parse(texts.by_line),
        })
    }

    /// Groups the keys that must be decided together: the spellings of a new key, such as `max-size`
    /// and `maxSize`.
    fn key_groups(&self) -> BTreeMap<ProfileKey, BTreeSet<&ProfileKey>> {
        let mut groups: BTreeMap<ProfileKey, BTreeSet<&ProfileKey>> = BTreeMap::new();
        for key in keys_of(&self.mine).chain(keys_of(&self.theirs)) {
            let name = if self.base.values.contains_key(key) {
                key.clone()
            } else {
                key.with_path(&self.base.format.relaxed(&key.path))
            };
            groups.entry(name).or_default().insert(key);
        }
        groups
    }

    fn decide(&self, texts: &EditedTexts<'_>) -> (ValueSources<'_>, Vec<ConflictingKey>) {
        let removed_by_me = self.removed_mappings(&self.mine);
        let removed_by_them = self.removed_mappings(&self.theirs);
        let mut sources = ValueSources::new();
        let mut conflicts = Vec::new();
        for keys in self.key_groups().into_values() {
            let Some(first) = keys.first().copied() else { continue };
            let base = values_of(&self.base, &keys);
            let mine = values_of(&self.mine, &keys);
            let theirs = values_of(&self.theirs, &keys);
            let source = if mine == theirs
                || (theirs == base && !is_inside(&self.mine, first, &removed_by_them))
            {
                &self.mine
            } else if mine == base && !is_inside(&self.theirs, first, &removed_by_me) {
                &self.theirs
            } else if let Some(by_line) = self.merged_items(first) {
                by_line
            } else {
                let key = first.to_string();
                let both = self.with_both_changes(first);
                let side = if texts.keep_theirs.contains(&key) { &self.theirs } else { &self.mine };
                let chosen = both.filter(|_| texts.keep_both.contains(&key)).unwrap_or(side);
                conflicts.push(ConflictingKey {
                    key,
                    mine: describe(&self.mine, &keys),
                    theirs: describe(&self.theirs, &keys),
                    can_keep_both: both.is_some(),
                });
                chosen
            };
            let defined = keys.into_iter().filter(|key| source.values.contains_key(*key));
            sources.extend(defined.map(|key| (key, source)));
        }
        remove_filled_mappings(&mut sources);
        (sources, conflicts)
    }

    fn removed_mappings<'a>(&'a self, side: &'a KeyedText) -> MappingPaths<'a> {
        let kept = mappings(side);
        mappings(&self.base).into_iter().filter(|it| !kept.contains(it)).collect()
    }

    /// Reads the key in the base, mine, theirs and the merged lines, unless an edit lacks it.
    fn versions<'a, T: Default>(
        &'a self,
        key: &ProfileKey,
        read: impl Fn(&'a KeyedValue) -> T,
    ) -> Option<[T; 4]> {
        let texts = [&self.base, &self.mine, &self.theirs, self.by_line.as_ref()?];
        let is_removed = [&self.mine, &self.theirs].iter().any(|it| !it.values.contains_key(key));
        (!is_removed).then(|| texts.map(|it| it.values.get(key).map(&read).unwrap_or_default()))
    }

    /// Returns the merged lines if merging a list by index has the same result. Either method alone
    /// can put a change into the wrong item.
    fn merged_items(&self, key: &ProfileKey) -> Option<&KeyedText> {
        let [base, mine, theirs, merged] = self.versions(key, KeyedValue::scalars)?;
        let is_merged = mine.keys().chain(theirs.keys()).chain(merged.keys()).all(|item| {
            let [base, mine, theirs, merged] =
                [&base, &mine, &theirs, &merged].map(|it| it.get(item).copied());
            if mine == base {
                merged == theirs
            } else {
                merged == mine && (theirs == base || theirs == mine)
            }
        });
        self.by_line.as_ref().filter(|_| is_merged && !base.is_empty())
    }

    /// Returns the merged lines if the key's value in them has what both edits added, and lacks what
    /// they removed.
    fn with_both_changes(&self, key: &ProfileKey) -> Option<&KeyedText> {
        let [base, mine, theirs, merged] = self.versions(key, count_lines)?;
        let has_both = mine.keys().chain(theirs.keys()).chain(merged.keys()).all(|line| {
            let [base, mine, theirs, merged] =
                [&base, &mine, &theirs, &merged].map(|it| it.get(line).copied().unwrap_or(0));
            merged + base == mine + theirs || (merged == mine && mine == theirs)
        });
        self.by_line.as_ref().filter(|_| has_both && merged != mine && merged != theirs)
    }

    /// Edits `start` until it has exactly the values of `sources`.
    fn correct(&self, start: &KeyedText, sources: &ValueSources<'_>) -> Option<KeyedText> {
        let empty = KeyedText::parse(start.format, start.format.empty()).ok()?;
        // A key that both edits added can be in the merged lines twice. It is written again below.
        let has_duplicates = has_duplicate_key(start);
        let is_repeated = |key: &ProfileKey| {
            has_duplicates
                && !self.base.values.contains_key(key)
                && self.mine.values.contains_key(key)
                && self.theirs.values.contains_key(key)
        };
        let unwanted: Vec<&ProfileKey> =
            keys_of(start).filter(|key| !sources.contains_key(key) || is_repeated(key)).collect();
        let mut result = copy_values(&empty, start, &unwanted)?;
        for source in [&self.theirs, &self.mine].into_iter().chain(self.by_line.as_ref()) {
            let own = sources.iter().filter(|(_, it)| std::ptr::eq::<KeyedText>(**it, source));
            let wrong: Vec<&ProfileKey> = own
                .map(|(key, _)| *key)
                .filter(|key| result.values.get(*key) != source.values.get(*key))
                .collect();
            if !wrong.is_empty() {
                result = copy_values(source, &result, &wrong)?;
            }
        }
        let is_exact = keys_of(&result).all(|key| sources.contains_key(key))
            && sources.iter().all(|(key, it)| it.values.get(*key) == result.values.get(*key));
        (is_exact && !has_duplicate_key(&result)).then_some(result)
    }

    fn lost_comments(&self, merged: &KeyedText) -> Vec<String> {
        let known: BTreeSet<&str> = comments(&self.base).chain(comments(merged)).collect();
        let edited: BTreeSet<&str> = comments(&self.mine).chain(comments(&self.theirs)).collect();
        edited.difference(&known).copied().map(str::to_owned).collect()
    }
}

fn has_duplicate_key(text: &KeyedText) -> bool {
    text.pitfalls.get(&Pitfall::DuplicateKey).is_some_and(|count| *count > 0)
}

/// Returns whether each value is written once, at its key. Otherwise the values do not tell what an
/// edit intended: an edit of an overridden definition changes none, and one of an anchor several.
fn is_literal(text: &KeyedText) -> bool {
    !text.has_overridden && !text.has_aliases && !has_duplicate_key(text)
}

/// Iterates over the keys, except those that activate a document. The other keys have their effect.
fn keys_of(text: &KeyedText) -> impl Iterator<Item = &ProfileKey> {
    text.values.keys().filter(|it| it.profile.is_empty() || !it.is_activation())
}

fn values_of<'a>(text: &'a KeyedText, keys: &BTreeSet<&ProfileKey>) -> Vec<Option<&'a KeyedValue>> {
    keys.iter().map(|key| text.values.get(*key)).collect()
}

fn describe(text: &KeyedText, keys: &BTreeSet<&ProfileKey>) -> Vec<String> {
    let parts = values_of(text, keys).into_iter().flatten().flat_map(|it| &it.parts);
    parts.map(|it| format!("{}{}{}", it.path, text.format.assignment(), it.text)).collect()
}

fn comments(text: &KeyedText) -> impl Iterator<Item = &str> {
    text.comments.iter().map(|it| slice(&text.text, it.clone()).trim())
}

fn count_lines(value: &KeyedValue) -> BTreeMap<&str, usize> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for line in value.parts.iter().flat_map(|it| it.value.lines()) {
        *counts.entry(line).or_default() += 1;
    }
    counts
}

fn mappings(text: &KeyedText) -> MappingPaths<'_> {
    let mut paths = MappingPaths::new();
    for key in text.values.keys() {
        if !key.profile.is_empty() {
            paths.insert((key.profile.as_str(), ""));
        }
        paths.extend(prefixes(&key.path).skip(1).map(|it| (key.profile.as_str(), it)));
    }
    paths
}

/// Returns whether a text nests the key in one of the mappings.
fn is_inside(text: &KeyedText, key: &ProfileKey, paths: &MappingPaths<'_>) -> bool {
    let Some(value) = text.values.get(key) else { return false };
    paths.contains(&(key.profile.as_str(), ""))
        || value.parents(key).any(|it| paths.contains(&(it.profile.as_str(), it.path.as_str())))
}

/// Removes the empty mappings to which the other edit adds a key, so that they are no longer values.
fn remove_filled_mappings(sources: &mut ValueSources<'_>) {
    let mut filled: BTreeSet<ProfileKey> = BTreeSet::new();
    for (key, source) in &*sources {
        let Some(value) = source.values.get(*key) else { continue };
        filled.extend(value.parents(key).filter(|it| sources.contains_key(it)));
    }
    sources.retain(|key, source| {
        !(filled.contains(*key) && source.values.get(*key).is_some_and(KeyedValue::is_empty))
    });
}

/// Returns the target with the source's values for `keys`. Content that is one list is never edited.
fn copy_values(source: &KeyedText, target: &KeyedText, keys: &[&ProfileKey]) -> Option<KeyedText> {
    if !keys.is_empty() && (source.is_list() || target.is_list()) {
        return None;
    }
    target.reparse(&merge(source, target, keys).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::DocumentFormat::{Json, Properties, Xml, Yaml};
    use super::*;

    /// Merges the base, mine, theirs and the merged lines.
    fn run(
        format: DocumentFormat,
        texts: [&str; 4],
        theirs: &[&str],
        both: &[&str],
    ) -> MergedByKey {
        let keep_theirs = &theirs.iter().copied().map(str::to_owned).collect::<BTreeSet<_>>();
        let keep_both = &both.iter().copied().map(str::to_owned).collect::<BTreeSet<_>>();
        let [base, mine, theirs, by_line] = texts;
        let texts = EditedTexts { base, mine, theirs, by_line, keep_theirs, keep_both };
        merge_edits(Some(format), &texts)
    }

    fn conflicts(merged: &MergedByKey) -> Vec<&str> {
        merged.conflicts.iter().map(|it| it.key.as_str()).collect()
    }

    #[test]
    fn key_under_the_wrong_parent_is_moved() {
        let texts = ["a:\n  b: 1\n", "a:\n  b: 1\n  c: 2\n", "a:\n  b: 1\nd:\n  e: 3\n"];
        let [base, mine, theirs] = texts;
        let merged = run(Yaml, [base, mine, theirs, "a:\n  b: 1\nd:\n  e: 3\n  c: 2\n"], &[], &[]);
        assert!(merged.conflicts.is_empty());
        assert_eq!(merged.content.unwrap(), "a:\n  b: 1\n  c: 2\nd:\n  e: 3\n");
    }

    #[test]
    fn key_that_both_edits_add_conflicts_and_is_written_once() {
        let texts = ["a=1\n", "t=5\na=1\n", "a=1\nt=30\n", "t=5\na=1\nt=30\n"];
        let merged = run(Properties, texts, &[], &[]);
        assert_eq!(conflicts(&merged), ["t"]);
        assert!(!merged.conflicts[0].can_keep_both);
        assert_eq!(merged.content.unwrap(), "t=5\na=1\n");
        assert_eq!(run(Properties, texts, &["t"], &[]).content.unwrap(), "a=1\nt=30\n");
    }

    #[test]
    fn two_spellings_of_a_new_key_conflict() {
        let texts =
            ["a=1\n", "max-size=5\na=1\n", "a=1\nmaxSize=9\n", "max-size=5\na=1\nmaxSize=9\n"];
        let merged = run(Properties, texts, &[], &[]);
        assert_eq!(conflicts(&merged), ["max-size"]);
        assert_eq!(merged.content.unwrap(), "max-size=5\na=1\n");
    }

    #[test]
    fn key_in_a_removed_mapping_conflicts() {
        let mine = "a: 1\nb:\n  c: 1\n  d: 1\n";
        let merged = run(Yaml, ["a: 1\nb:\n  c: 1\n", mine, "a: 1\n", mine], &["b.d"], &[]);
        assert_eq!(conflicts(&merged), ["b.d"]);
        assert_eq!(merged.content.unwrap(), "a: 1\n");
    }

    #[test]
    fn key_in_a_removed_profile_conflicts() {
        let base = "a: 1\n---\nspring.config.activate.on-profile: prod\na: 3\n";
        let theirs = format!("{base}b: 4\n");
        let merged = run(Yaml, [base, "a: 1\n", &theirs, "a: 1\n"], &[], &[]);
        assert_eq!(merged.conflicts.len(), 1);
        assert_eq!(merged.content.unwrap(), "a: 1\n");
    }

    #[test]
    fn content_with_overridden_definitions_or_aliases_is_merged_by_line() {
        for (format, base, has_keys) in [
            (Yaml, "r: 1\n---\nr: 2\n", false),
            (Yaml, "d: &d\n  r: 1\nx:\n  <<: *d\n", false),
            (Properties, "r=1\nr=2\n", false),
            (Yaml, "r: 1\n---\nspring.config.activate.on-profile: prod\nr: 2\n", true),
        ] {
            let mine = base.replace('1', "5");
            let merged = run(format, [base, &mine, &base.replace('1', "6"), &mine], &[], &[]);
            assert_eq!(merged.has_keys, has_keys, "{base}");
        }
    }

    #[test]
    fn list_conflicts_unless_its_items_merge_by_index() {
        let merged = run(Json, ["[1, 2]", "[3, 2]", "[1, 4]", "[3, 4]"], &[], &[]);
        assert!(merged.conflicts.is_empty());
        assert_eq!(merged.content.unwrap(), "[3, 4]");
        let texts = ["a: [1]\n", "a: [1, 2]\n", "a: [1, 3]\n", "a: [1, 3, 2]\n"];
        let merged = run(Yaml, texts, &[], &["a"]);
        assert_eq!(conflicts(&merged), ["a"]);
        assert_eq!(merged.content.unwrap(), "a: [1, 3, 2]\n");
    }

    #[test]
    fn comment_that_cannot_be_kept_is_reported() {
        let merged = run(Yaml, ["a: 1\n", "a: 1 # x\n", "a: 1 # y\n", "a: 1 # x\n"], &[], &[]);
        assert_eq!(merged.lost_comments, ["# y"]);
    }

    #[test]
    fn content_without_keys_has_no_result() {
        assert!(!run(Xml, ["<a/>"; 4], &[], &[]).has_keys);
        assert!(!run(Json, ["{}", "{", "{}", "{}"], &[], &[]).has_keys);
    }
}
