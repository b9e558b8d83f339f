//! Reads and sets one key, which is named `PATH` or `PATH@PROFILE`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::error::UnreadableContent;
use super::findings::added_failures;
use super::format::{DocumentFormat, escape_property, prefixes, quote};
use super::key_name::{KeyMatcher, KeyName, KeyRelation, MatchMode};
use super::key_path::{self, is_index, literal_names, segments, without_separators};
use super::keys::{KeyLevel, KeyedText, KeyedValue, MAX_PATH_PARTS, ValuePart};
use super::merge::{MergeFailure, merge};
use super::profiles::{self, ProfileKey};
use super::readers;
use super::text::slice;
use super::tree::needs_quotes;
use super::yaml::scalar::is_respelled;

/// The reason a key cannot be read or set.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum LookupError {
    #[error(transparent)]
    Unreadable(#[from] UnreadableContent),
    #[error("the content has a syntax error at line {0}")]
    Syntax(usize),
    #[error("the key does not exist")]
    Missing,
    #[error("the key does not exist; did you mean {0:?}?")]
    Similar(String),
    #[error(
        "the key does not exist; select a list item by its index, such as [0].name, or use `quorate config edit` to add an item or a key in one"
    )]
    NotInList,
    #[error("another definition overrides it; set {0:?} instead, or use `quorate config edit`")]
    Overridden(String),
    #[error("no document has the profile {0:?}")]
    Profile(String),
    #[error(
        "the profile has no document of its own; set {0:?} to change the one that names it, or use `quorate config edit`"
    )]
    SharedDocument(String),
    #[error("the key holds a list or a mapping; name one value in it, such as {0:?}")]
    Collection(String),
    #[error("the path has an empty name, an unclosed bracket, or more than {MAX_PATH_PARTS} names")]
    Path,
    #[error("the key cannot be written, for example because its parent is a value or an alias")]
    Unwritable,
    #[error("key {0:?} would change too, for example through a YAML anchor")]
    SideEffect(String),
}

/// The result of [`set`].
#[derive(Debug, PartialEq, Eq)]
pub struct KeyEdit {
    pub text: String,
    /// The name of the key as the text spells it.
    pub key: String,
    /// Whether that is another spelling than the given one.
    pub is_respelled: bool,
}

/// An added key that differs from an existing one only in case or separators.
#[derive(Debug, PartialEq, Eq)]
pub struct LookalikeKey {
    pub added: String,
    /// The key that resembles the added one or a new parent of it.
    pub existing: String,
}

/// A scalar, and the key whose value has it.
#[derive(Clone)]
struct NamedScalar<'a> {
    path: String,
    key: &'a ProfileKey,
    value: &'a KeyedValue,
    part: &'a ValuePart,
}

impl NamedScalar<'_> {
    fn name(&self) -> ProfileKey {
        self.key.with_path(&self.path)
    }
}

fn scalars(text: &KeyedText) -> impl Iterator<Item = NamedScalar<'_>> {
    text.in_order().into_iter().flat_map(|(key, value)| {
        let path = |part: &ValuePart| format!("{}{}", key.path, part.item());
        value.parts.iter().map(move |part| NamedScalar { path: path(part), key, value, part })
    })
}

/// Parses content, and the name of a key in it.
fn parse(
    format: DocumentFormat,
    text: &str,
    name: &str,
) -> Result<(KeyedText, KeyMatcher), LookupError> {
    let mut keyed = KeyedText::parse_with_list(format, text).map_err(|error| {
        let line = (error == UnreadableContent::Malformed)
            .then(|| readers::error_line(format, text.as_bytes()));
        line.flatten().map_or(error.into(), LookupError::Syntax)
    })?;
    let paths: Vec<_> = scalars(&keyed).map(|it| it.path).collect();
    let matcher =
        KeyName::new(name).matcher(MatchMode::Exact(format), paths.iter().map(|it| &**it));
    let ProfileKey { profile, path } = &matcher.key;
    if profile.is_empty() && keyed.profiles.len() == 1 {
        keyed.ignore_profiles();
    }
    if let Some(quoted) = paths.iter().find(|it| it.replace('"', "") == *path)
        && !paths.contains(path)
    {
        return Err(LookupError::Similar(quoted.clone()));
    }
    Ok((keyed, matcher))
}

/// Returns the value that Spring reads if the name's comma-separated profiles are active, without
/// resolving placeholders. It is a string, or an object with the paths in a list or a mapping.
///
/// # Errors
/// The content has no keys, or not this one.
pub fn get(format: DocumentFormat, text: &str, name: &str) -> Result<Value, LookupError> {
    let (keyed, name) = parse(format, text, name)?;
    read(&keyed, &name)
}

/// Returns the scalars of the documents that apply if these comma-separated profiles are active.
fn active_scalars<'a>(keyed: &'a KeyedText, profile: &str) -> Vec<NamedScalar<'a>> {
    let active = keyed.active_documents(profile);
    scalars(keyed).filter(|it| active.contains(&it.value.document)).collect()
}

/// Returns the scalar that has exactly this name, preferably in the given spelling.
fn named<'s, 'a>(all: &'s [NamedScalar<'a>], name: &KeyMatcher) -> Option<&'s NamedScalar<'a>> {
    let same = all.iter().rev().filter(|it| name.relation(&it.path) == Some(KeyRelation::Same));
    same.min_by_key(|it| (it.path != name.key.path, &it.path))
}

/// Iterates over the keys that a user who typed `path` may have meant.
fn similar<'s, 'a>(
    format: DocumentFormat,
    all: &'s [NamedScalar<'a>],
    path: &str,
) -> impl Iterator<Item = &'s NamedScalar<'a>> {
    let wanted = key_path::loose(path);
    all.iter().filter(move |it| format.has_spring_keys() && key_path::loose(&it.path) == wanted)
}

fn read(keyed: &KeyedText, name: &KeyMatcher) -> Result<Value, LookupError> {
    let ProfileKey { profile, path } = &name.key;
    let format = keyed.format;
    // The last document that has a key wins, and it replaces a list as a whole.
    let bound = |it: &NamedScalar<'_>| format.bound_name(&it.key.path);
    let last: BTreeMap<_, _> =
        active_scalars(keyed, profile).iter().map(|it| (bound(it), it.value.document)).collect();
    // Spring also binds the spellings that `set` does not take for the same key.
    let wanted = format.relaxed(path);
    let is_bound = |it: &NamedScalar<'_>| {
        matches!(name.relation(&it.path), Some(KeyRelation::Same | KeyRelation::Parent))
            || prefixes(&format.relaxed(&it.path)).any(|parent| parent == wanted)
    };
    let (found, others): (Vec<_>, Vec<_>) = scalars(keyed)
        .filter(is_bound)
        .partition(|it| last.get(&bound(it)) == Some(&it.value.document));
    let relaxed = found.iter().rev().filter(|it| format.relaxed(&it.path) == wanted);
    if let Some(it) = named(&found, name).or_else(|| relaxed.min_by_key(|it| &it.path)) {
        return Ok(it.part.value.clone().into());
    }
    if found.is_empty() {
        let all = Vec::from_iter(scalars(keyed));
        let entry = key_path::map_entry(path);
        let is_entry = |it: &&NamedScalar<'_>| {
            key_path::map_entry(&it.path) == entry
                && last.get(&bound(it)) == Some(&it.value.document)
        };
        if let Some(it) = all.iter().filter(|_| format.has_spring_keys()).rfind(is_entry) {
            return Ok(it.part.value.clone().into());
        }
        let other = others.first().map(|it| it.key.with_path(path));
        let other = other.or_else(|| similar(format, &all, path).next().map(NamedScalar::name));
        return Err(other.map_or(LookupError::Missing, |it| LookupError::Similar(it.to_string())));
    }
    Ok(found.into_iter().map(|it| (it.path, it.part.value.clone())).collect())
}

/// Returns the text with a key changed or added. Nothing else changes.
///
/// # Errors
/// The content has no keys, this key cannot change alone, or [`get`] would return another value.
pub fn set(
    format: DocumentFormat,
    text: &str,
    name: &str,
    value: &str,
) -> Result<KeyEdit, LookupError> {
    let (target, mut name) = parse(format, text, name)?;
    let profile = document_profile(&target, &name.key)?;
    let text = if let Some(old) = find_scalar(&target, &name, &profile)? {
        replace(&target, &old, value)?
    } else {
        let (key, levels) = new_key(format, &ProfileKey { profile: profile.clone(), ..name.key })?;
        name = KeyMatcher::new(MatchMode::Exact(format), key.clone());
        write_key(&target, key, levels, &literal(format, value, ""))?
    };
    let result = target.reparse(&text)?;
    check_applies(&result, &name, value)?;
    let own = Vec::from_iter(scalars(&result).filter(|it| it.key.profile == profile));
    let key = named(&own, &name).map_or_else(|| name.key.clone(), NamedScalar::name);
    let is_respelled = segments(format, &key.path).ne(segments(format, &name.key.path));
    Ok(KeyEdit { text, key: key.to_string(), is_respelled })
}

/// Returns the condition of the documents that a write to `key` changes.
fn document_profile(target: &KeyedText, key: &ProfileKey) -> Result<String, LookupError> {
    let find = |is_match: fn(&str, &str) -> bool| {
        target.profiles.iter().rfind(|it| is_match(it, &key.profile)).cloned()
    };
    match (find(profiles::is_same), find(profiles::mentions)) {
        _ if key.profile.is_empty() => Ok(String::new()),
        (Some(own), _) => Ok(own),
        (None, Some(profile)) => {
            Err(LookupError::SharedDocument(ProfileKey { profile, ..key.clone() }.to_string()))
        }
        (None, None) => Err(LookupError::Profile(key.profile.clone())),
    }
}

/// Returns the JSON or TOML keys that an edit adds, and that .NET or Spring may confuse with a key
/// that it keeps. Content without keys has none.
pub fn added_lookalikes(format: DocumentFormat, before: &str, after: &str) -> Vec<LookalikeKey> {
    if format.has_spring_keys() {
        return Vec::new();
    }
    let [Ok(before), Ok(after)] = [before, after].map(|it| KeyedText::parse(format, it)) else {
        return Vec::new();
    };
    let old = level_paths(&before);
    let mut kept = BTreeMap::new();
    for path in level_paths(&after).into_iter().filter(|it| old.contains(it)) {
        kept.insert(without_separators(path), path);
    }
    let mut found = Vec::new();
    for (key, value) in &after.values {
        let paths = value.levels.iter().rev().map(|level| slice(&key.path, ..level.end));
        let mut new = paths.take_while(|it| !old.contains(it));
        if let Some(existing) = new.find_map(|it| kept.get(&without_separators(it))) {
            found.push(LookalikeKey { added: key.to_string(), existing: (*existing).to_owned() });
        }
    }
    found
}

/// Returns the paths of all keys and of their parents.
fn level_paths(text: &KeyedText) -> BTreeSet<&str> {
    let keys = text.values.iter();
    keys.flat_map(|(key, it)| it.levels.iter().map(|it| slice(&key.path, ..it.end))).collect()
}

/// Returns the text with another value for a scalar.
fn replace(target: &KeyedText, old: &NamedScalar<'_>, value: &str) -> Result<String, LookupError> {
    let written = slice(&target.text, old.part.span.clone());
    let lacks_quotes = target.format == DocumentFormat::Yaml && is_respelled(written);
    if old.part.value == value && !lacks_quotes {
        return Ok(target.with_bom(target.text.clone()));
    }
    let literal = literal(target.format, value, written);
    if old.part.item().is_empty() {
        write_key(target, old.key.clone(), old.value.levels.clone(), &literal)
    } else {
        set_item(target, old, &literal, value)
    }
}

/// Returns the text with a key that is outside any list changed or added.
fn write_key(
    target: &KeyedText,
    key: ProfileKey,
    levels: Vec<KeyLevel>,
    literal: &str,
) -> Result<String, LookupError> {
    let mut source = KeyedText::parse(target.format, &sample(target.format, literal))?;
    let (_, new) = source.values.pop_first().ok_or(LookupError::Unwritable)?;
    source.values.insert(key, KeyedValue { levels, ..new });
    source.adopt_spellings(target);
    merge(&source, target, &Vec::from_iter(source.values.keys()))
        .map(|it| target.with_bom(it))
        .map_err(|failure| match failure {
            MergeFailure::Unwritable(_) => LookupError::Unwritable,
            MergeFailure::SideEffect(other) => LookupError::SideEffect(other.to_string()),
            MergeFailure::TooLarge => UnreadableContent::TooLarge.into(),
        })
}

/// Checks that an application reads the value that was set, and otherwise names the key that wins.
fn check_applies(result: &KeyedText, name: &KeyMatcher, value: &str) -> Result<(), LookupError> {
    let key = &name.key;
    // A new condition changes the name of its own document.
    if key.is_activation() || read(result, name).is_ok_and(|it| it == value) {
        return Ok(());
    }
    let format = result.format;
    let wanted = format.bound_name(&key.path);
    let active = active_scalars(result, &key.profile);
    let winner = active.iter().rfind(|it| format.bound_name(&it.key.path) == wanted);
    let winner = winner.ok_or(LookupError::Unwritable)?;
    let path = if winner.part.item().is_empty() { &winner.path } else { &key.path };
    Err(LookupError::Overridden(winner.key.with_path(path).to_string()))
}

/// Returns the named scalar in the documents with this `profile`, or `None` if the key can be added.
fn find_scalar<'a>(
    target: &'a KeyedText,
    name: &KeyMatcher,
    profile: &str,
) -> Result<Option<NamedScalar<'a>>, LookupError> {
    let format = target.format;
    let path = &name.key.path;
    let own = Vec::from_iter(scalars(target).filter(|it| it.key.profile == profile));
    if let Some(it) = named(&own, name) {
        return Ok(Some(it.clone()));
    }
    // `A` and `a` are different keys of a map, but one property. Brackets mark a key of a map.
    let is_other_entry = |it: &&NamedScalar<'_>| {
        literal_names(&it.path).count() == literal_names(path).count()
            && literal_names(&it.path).ne(literal_names(path))
    };
    if let Some(it) = similar(format, &own, path).find(|it| !is_other_entry(it)) {
        return Err(LookupError::Similar(it.path.clone()));
    }
    let wanted = format.relaxed(path);
    // A dotted key, such as the name of a logger, is not inside the key that it starts with.
    let is_inside = |it: &NamedScalar<'_>| {
        let in_list = prefixes(&it.path).take_while(|parent| parent.len() >= it.key.path.len());
        let mappings = it.value.levels.iter().map(|level| slice(&it.path, ..level.end));
        in_list.chain(mappings).any(|parent| format.relaxed(parent) == wanted)
    };
    match own.into_iter().find(is_inside) {
        Some(inner) => Err(LookupError::Collection(inner.path)),
        None if target.is_list() || segments(format, path).any(is_index) => {
            Err(LookupError::NotInList)
        }
        None => Ok(None),
    }
}

/// Splits a path at the dots outside quotes and brackets.
fn new_key(
    format: DocumentFormat,
    key: &ProfileKey,
) -> Result<(ProfileKey, Vec<KeyLevel>), LookupError> {
    // The command line is split at the first `=`, even between brackets.
    if key.path.matches('[').count() > key.path.matches(']').count() {
        return Err(LookupError::Path);
    }
    let mut path = String::new();
    let mut levels = Vec::new();
    let mut is_enclosed = false;
    let names = key.path.split(|it| {
        is_enclosed ^= matches!(it, '"' | '[' | ']');
        it == '.' && !is_enclosed
    });
    for name in names {
        let name = serde_json::from_str(name).unwrap_or_else(|_| name.to_owned());
        if name.is_empty() || levels.len() == MAX_PATH_PARTS {
            return Err(LookupError::Path);
        }
        path = format.child_path(&path, &name);
        let is_typed = format == DocumentFormat::Yaml && needs_quotes(&name);
        let spelling = if is_typed { quote(&name) } else { format.spell(&name) };
        levels.push(KeyLevel { end: path.len(), spelling });
    }
    if format == DocumentFormat::Properties {
        levels = Vec::from_iter(levels.pop());
    }
    Ok((key.with_path(&path), levels))
}

/// Returns content that has one key with this value.
fn sample(format: DocumentFormat, literal: &str) -> String {
    let entry = format!("{}{}{literal}\n", format.spell("key"), format.assignment());
    if format == DocumentFormat::Json { format!("{{{entry}}}") } else { entry }
}

/// Writes a value so that it is read as typed. It has quotes if it needs them, or if `old` has them.
pub(super) fn literal(format: DocumentFormat, value: &str, old: &str) -> String {
    if format == DocumentFormat::Properties {
        let start = if value.starts_with([' ', '=', ':']) { "\\" } else { "" };
        let inner = escape_property(value, "").replace(" #", " \\#");
        let inner = inner.strip_suffix(' ').map(|it| format!("{it}\\u0020")).unwrap_or(inner);
        return if value == " " { inner } else { format!("{start}{inner}") };
    }
    if is_unportable(format, value) {
        return quote(value);
    }
    let is_typed = match serde_json::from_str(value) {
        // Quotes would turn a date or a number such as `1_000` into a string.
        _ if format == DocumentFormat::Toml && !old.is_empty() => true,
        _ if format == DocumentFormat::Yaml && is_respelled(value) => false,
        parsed => matches!(parsed, Ok(Value::Bool(_) | Value::Number(_))),
    };
    let candidate = match old.chars().next() {
        Some('\'') => format!("'{value}'"),
        first if first != Some('"') && (is_typed || !needs_quotes(value)) => value.to_owned(),
        _ => return quote(value),
    };
    let sample = sample(format, &candidate);
    let is_exact = readers::tree(Some(format), sample.as_bytes()).is_ok_and(|tree| {
        let last = tree.nodes.len().checked_sub(1).and_then(|at| tree.scalar(at));
        tree.pitfalls.is_empty() && last.is_some_and(|it| it.value == value)
    });
    if is_exact { candidate } else { quote(value) }
}

/// Returns whether common parsers reject a value without quotes, although ours reads it.
fn is_unportable(format: DocumentFormat, value: &str) -> bool {
    if format != DocumentFormat::Toml {
        // YAML 1.1 gives `=` a type that PyYAML cannot construct.
        return value == "=";
    }
    let digits = value.trim_start_matches(['+', '-']);
    let is_too_large =
        digits.bytes().all(|it| it.is_ascii_digit()) && value.parse::<i64>().is_err();
    // TOML 1.0 has no time without seconds.
    is_too_large || value.matches(':').count() == 1
}

/// Replaces a scalar inside a list, and verifies that no other one changes.
fn set_item(
    target: &KeyedText,
    old: &NamedScalar<'_>,
    literal: &str,
    value: &str,
) -> Result<String, LookupError> {
    let before = slice(&target.text, ..old.part.span.start);
    let after = slice(&target.text, old.part.span.end..);
    let is_correct = |result: KeyedText| {
        let expected = scalars(target).map(|it| {
            (it.key, it.path, if it.part.index == old.part.index { value } else { &*it.part.value })
        });
        scalars(&result).map(|it| (it.key, it.path, &*it.part.value)).eq(expected)
            && added_failures(target.format, &target.pitfalls, &result.pitfalls).next().is_none()
    };
    // Between brackets, more values need quotes.
    let texts = [literal, &quote(value)].map(|it| [before, it, after].concat());
    let text = texts.into_iter().find(|it| target.reparse(it).is_ok_and(is_correct));
    text.map(|it| target.with_bom(it)).ok_or(LookupError::Unwritable)
}

/// Checks that nothing panics, and that the result of setting a key has its value.
pub(super) fn fuzz(text: &str, name: &str, value: &str) {
    for format in DocumentFormat::KEYED {
        drop(get(format, text, name));
        let Ok(KeyEdit { text: result, .. }) = set(format, text, name, value) else { continue };
        let keyed = KeyedText::parse_with_list(format, &result);
        assert!(keyed.is_ok_and(|it| scalars(&it).any(|it| it.part.value == value)), "{result:?}");
    }
}
