//! The keys of a config and their values, as an application reads them. A list is one value.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;

use super::format::{KeyedFormat, camel_case, quote};
use super::outline::{self, OutlineEntry};
use super::text::{line_end, slice};
use crate::codec::properties;
use crate::domain::config::masking::flat::{FlatContent, FlatKey, FlatValue};
use crate::domain::config::masking::source::{
    NodeIndex, SourceNode, SourceScalar, SourceTree, UnreadableContent, needs_quotes,
};

/// Limits that keep a source, a target and their result within one slot of the work queue.
const MAX_TEXT_BYTES: usize = 1 << 20;
const MAX_VALUES: usize = 20_000;
const MAX_FLAT_BYTES: usize = 2 << 20;
const MAX_PATH_PARTS: usize = 32;

/// The keys that limit a document to a Spring profile or platform.
const ACTIVATION_KEYS: [&str; 3] = [
    "spring.config.activate.on-profile",
    "spring.config.activate.on-cloud-platform",
    "spring.profiles",
];

/// The identity of a key in any version of a config.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ProfileKey {
    /// The condition that activates the key's document, or "".
    pub(super) profile: String,
    pub(super) path: String,
}

impl ProfileKey {
    pub(super) fn with_path(&self, path: &str) -> Self {
        Self { profile: self.profile.clone(), path: path.to_owned() }
    }

    pub(super) fn is_activation(&self) -> bool {
        ACTIVATION_KEYS.contains(&self.path.as_str())
    }
}

impl fmt::Display for ProfileKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mark = if self.profile.is_empty() { "" } else { "@" };
        write!(out, "{}{mark}{}", self.path, self.profile)
    }
}

/// One level of a key's nesting.
#[derive(Clone)]
pub(super) struct KeyLevel {
    /// The offset in the path at which the name ends.
    pub(super) end: usize,
    pub(super) spelling: String,
}

/// A scalar of a value.
pub(super) struct ValuePart {
    /// The index in [`FlatContent::values`].
    pub(super) index: usize,
    pub(super) path: String,
    /// The length of the key in `path`. The rest is a position in a list.
    pub(super) key_bytes: usize,
    /// The text, in a form that does not depend on quoting style and escapes.
    pub(super) text: String,
}

#[derive(Default)]
pub(super) struct KeyedValue {
    pub(super) document: usize,
    /// The path as this text spells it.
    pub(super) written_path: String,
    pub(super) levels: Vec<KeyLevel>,
    pub(super) parts: Vec<ValuePart>,
    /// The YAML value on one line, with its aliases expanded.
    pub(super) inline: String,
}

impl KeyedValue {
    /// Returns a number that sorts values as in the text.
    pub(super) fn position(&self) -> usize {
        self.parts.first().map_or(0, |it| it.index)
    }

    /// Returns whether the value is an empty mapping or is omitted.
    pub(super) fn is_empty(&self) -> bool {
        matches!(&*self.parts, [it] if it.path.len() == it.key_bytes && matches!(&*it.text, "" | "{}"))
    }

    /// Iterates over the mappings that contain this value of `key`, outermost first.
    pub(super) fn parents(&self, key: &ProfileKey) -> impl Iterator<Item = ProfileKey> {
        let outer = self.levels.iter().filter(|it| it.end < key.path.len());
        outer.map(|it| key.with_path(slice(&key.path, ..it.end)))
    }

    fn scalars(&self) -> BTreeMap<&str, &str> {
        self.parts.iter().map(|it| (slice(&it.path, it.key_bytes..), &*it.text)).collect()
    }
}

impl PartialEq for KeyedValue {
    fn eq(&self, other: &Self) -> bool {
        self.scalars() == other.scalars()
    }
}

/// A parsed config. As in Spring, the last definition of a key within a profile applies.
pub(super) struct KeyedText {
    pub(super) format: KeyedFormat,
    pub(super) text: String,
    pub(super) documents: Vec<OutlineEntry>,
    /// The profile of each document.
    pub(super) profiles: Vec<String>,
    pub(super) values: BTreeMap<ProfileKey, KeyedValue>,
    ignores_profiles: bool,
}

impl KeyedText {
    /// Parses text without a byte order mark.
    pub(super) fn parse(format: KeyedFormat, text: &str) -> Result<Self, UnreadableContent> {
        if text.len() > MAX_TEXT_BYTES {
            return Err(UnreadableContent::TooLarge);
        }
        let strict = with_separators(format, text);
        let mut tree = SourceTree::parse(format.content_type(), strict.as_bytes())?;
        check_size(&FlatContent::new(&tree)?)?;
        let documents = outline::read(format, text)
            .filter(|documents| documents.iter().all(OutlineEntry::is_mapping))
            .ok_or(UnreadableContent::Malformed)?;
        if documents
            .last()
            .is_some_and(|it| it.is_open_ended && line_end(text, it.span.end) == text.len())
        {
            drop_implied_break(&mut tree);
        }
        let mut flat = FlatContent::new(&tree)?;
        if format == KeyedFormat::Properties {
            let numbers = documents.iter().enumerate();
            let numbers = numbers.flat_map(|(at, it)| std::iter::repeat_n(at, it.children.len()));
            flat.values.iter_mut().zip(numbers).for_each(|(value, at)| value.document = at);
        }
        let profiles = profiles(&flat, documents.len())?;
        let (text, values) = (text.to_owned(), group_values(format, &flat, &profiles));
        Ok(Self { format, text, documents, profiles, values, ignores_profiles: false })
    }

    /// Parses an edited version of this text.
    pub(super) fn reparse(&self, text: &str) -> Result<Self, UnreadableContent> {
        let mut parsed = Self::parse(self.format, text)?;
        if self.ignores_profiles {
            parsed.ignore_profiles();
        }
        Ok(parsed)
    }

    pub(super) fn ignore_profiles(&mut self) {
        self.ignores_profiles = true;
        self.profiles.fill(String::new());
        let values = std::mem::take(&mut self.values).into_iter();
        self.values =
            values.map(|(key, it)| (ProfileKey { profile: String::new(), ..key }, it)).collect();
    }

    /// Renames keys such as `maxSize` to the target's `max-size`, so that only their values change.
    pub(super) fn adopt_spellings(&mut self, target: &Self) {
        // The lines of an indexed property are copied with their keys.
        let can_rename = |value: &KeyedValue| match target.format {
            KeyedFormat::Yaml => true,
            KeyedFormat::Properties => value.parts.iter().all(|it| it.path.len() == it.key_bytes),
            KeyedFormat::Json | KeyedFormat::Toml => false,
        };
        let only_in = |own: &Self, other: &Self| -> BTreeMap<_, _> {
            let values = own.values.iter();
            let values =
                values.filter(|(key, it)| can_rename(it) && !other.values.contains_key(key));
            values.map(|(key, _)| (key.with_path(&camel_case(&key.path)), key.clone())).collect()
        };
        let added = only_in(self, target);
        for (name, key) in only_in(target, self) {
            if let Some(KeyedValue { levels, .. }) = target.values.get(&key)
                && let Some(value) = added.get(&name).and_then(|it| self.values.remove(it))
            {
                self.values.insert(key, KeyedValue { levels: levels.clone(), ..value });
            }
        }
    }

    /// Returns the keys and values in the order of the text.
    pub(super) fn in_order(&self) -> Vec<(&ProfileKey, &KeyedValue)> {
        let mut values: Vec<_> = self.values.iter().collect();
        values.sort_by_key(|(_, value)| value.position());
        values
    }
}

/// Rewrites properties such as `key value` with `=`, which the parser of masked views requires.
pub(super) fn with_separators(format: KeyedFormat, text: &str) -> Cow<'_, str> {
    if format != KeyedFormat::Properties {
        return text.into();
    }
    let escape = |it: char| {
        let is_special = it.is_ascii_whitespace() || "\\=:#!".contains(it);
        if is_special { format!("\\u{:04x}", u32::from(it)) } else { it.to_string() }
    };
    let lines = properties::parse(text).flatten().map(|property| {
        let key: String = property.key.chars().map(escape).collect();
        format!("{key}={}\n", property.written_value)
    });
    lines.collect()
}

/// Corrects a block scalar on a last line that has no line break. Our parser adds one to its value,
/// but SnakeYAML and libyaml do not.
fn drop_implied_break(tree: &mut SourceTree<'_>) {
    if let Some(SourceNode::Scalar(last)) = tree.nodes.last_mut()
        && let Some(value) = last.value.strip_suffix('\n')
        && !last.written.starts_with('!')
    {
        *last = SourceScalar { written: quote(value).into(), value: value.to_owned().into() };
    }
}

fn check_size(flat: &FlatContent<'_>) -> Result<(), UnreadableContent> {
    let bytes: usize = flat.values.iter().map(|it| it.path.len() + it.scalar.value.len()).sum();
    let is_deep = flat.values.iter().any(|it| it.path.split('.').count() > MAX_PATH_PARTS);
    if flat.values.len() > MAX_VALUES || bytes > MAX_FLAT_BYTES || is_deep {
        return Err(UnreadableContent::TooLarge);
    }
    Ok(())
}

fn profiles(flat: &FlatContent<'_>, documents: usize) -> Result<Vec<String>, UnreadableContent> {
    /// Every key holds a copy of its profile.
    const MAX_PROFILE_BYTES: usize = 256;
    let mut names = vec![Vec::new(); documents];
    for value in &flat.values {
        if ACTIVATION_KEYS.contains(&value.path.split('[').next().unwrap_or_default())
            && let Some(names) = names.get_mut(value.document)
        {
            names.extend(value.scalar.value.split(',').map(str::trim));
        }
    }
    let join = |mut names: Vec<&str>| {
        names.sort_unstable();
        let profile = Some(names.join(",")).filter(|it| it.len() <= MAX_PROFILE_BYTES);
        profile.ok_or(UnreadableContent::TooLarge)
    };
    names.into_iter().map(join).collect()
}

fn group_values(
    format: KeyedFormat,
    flat: &FlatContent<'_>,
    profiles: &[String],
) -> BTreeMap<ProfileKey, KeyedValue> {
    let mut value_nodes = HashMap::new();
    for node in &flat.tree.nodes {
        if let SourceNode::Mapping(members) = node {
            value_nodes.extend(members.as_chunks().0.iter().map(|&[key, value]| (key, value)));
        }
    }
    let is_plain_mapping = |node: &NodeIndex| {
        matches!(flat.tree.nodes.get(*node), Some(SourceNode::Mapping(_)))
            && !flat.tree.tags.contains_key(node)
    };
    let (mut values, mut definitions) = (BTreeMap::new(), HashSet::new());
    for (index, value) in flat.values.iter().enumerate() {
        let mut names = names_of(flat, value);
        let leaf =
            names.iter().position(|it| !value_nodes.get(&it.node).is_some_and(is_plain_mapping));
        names.truncate(leaf.map_or(usize::MAX, |at| at + 1));
        let Some(last) = names.last() else { continue };
        let (path, levels) = levels(format, flat.tree, &names);
        let is_item = format == KeyedFormat::Properties && path.len() < last.name.len();
        let key_bytes = if is_item { path.len() } else { last.offset + last.name.len() };
        let document = value.document;
        let is_first =
            definitions.insert((document, path.clone(), (!is_item).then_some(last.node)));
        let profile = profiles.get(document).cloned().unwrap_or_default();
        let keyed: &mut KeyedValue =
            values.entry(ProfileKey { profile, path: path.clone() }).or_default();
        if is_first {
            let node = value_nodes.get(&last.node).filter(|_| format == KeyedFormat::Yaml);
            let inline = node.map(|it| inline_yaml(flat.tree, *it)).unwrap_or_default();
            *keyed = KeyedValue { document, written_path: path, levels, parts: Vec::new(), inline };
        }
        let text = canonical(format, value.scalar);
        keyed.parts.push(ValuePart { index, path: value.path.clone(), key_bytes, text });
    }
    values
}

/// Returns the mapping keys in a value's path, outermost first.
fn names_of<'a>(flat: &'a FlatContent<'_>, value: &FlatValue<'_>) -> Vec<&'a FlatKey<'a>> {
    let last = value.key.and_then(|it| flat.keys.get(it));
    let mut names: Vec<_> = std::iter::successors(last, |it| flat.keys.get(it.parent?)).collect();
    names.reverse();
    names
}

fn levels(
    format: KeyedFormat,
    tree: &SourceTree<'_>,
    names: &[&FlatKey<'_>],
) -> (String, Vec<KeyLevel>) {
    let (mut path, mut levels) = (String::new(), Vec::new());
    for key in names {
        path = format.child_path(&path, key.name);
        let is_yaml = format == KeyedFormat::Yaml;
        let spelling = if is_yaml { inline_yaml(tree, key.node) } else { format.spell(key.name) };
        levels.push(KeyLevel { end: path.len(), spelling });
    }
    (path, levels)
}

fn canonical(format: KeyedFormat, SourceScalar { value, written }: &SourceScalar<'_>) -> String {
    match format {
        KeyedFormat::Yaml if written.starts_with('!') => written.to_string(),
        KeyedFormat::Properties => value.to_string(),
        _ if written != value && needs_quotes(value) => quote(value),
        KeyedFormat::Yaml | KeyedFormat::Json | KeyedFormat::Toml => value.to_string(),
    }
}

/// Writes a node in flow style. The check of the YAML's cost has limited the expanded size.
fn inline_yaml(tree: &SourceTree<'_>, node: NodeIndex) -> String {
    let tag = tree.tags.get(&node).map(|it| format!("{} ", it.written)).unwrap_or_default();
    let join = |nodes: &[NodeIndex], separator| {
        nodes.iter().map(|it| inline_yaml(tree, *it)).collect::<Vec<_>>().join(separator)
    };
    match tree.nodes.get(node) {
        Some(SourceNode::Scalar(it)) if it.written != it.value || needs_quotes(&it.value) => {
            it.written.to_string()
        }
        Some(SourceNode::Scalar(it)) => KeyedFormat::Yaml.spell(&it.value),
        Some(SourceNode::List(items)) => format!("{tag}[{}]", join(items, ", ")),
        Some(SourceNode::Mapping(members)) => {
            let pairs: Vec<_> = members.chunks(2).map(|pair| join(pair, ": ")).collect();
            format!("{tag}{{{}}}", pairs.join(", "))
        }
        None => String::new(),
    }
}
