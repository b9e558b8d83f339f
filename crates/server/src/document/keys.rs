//! The keys of a config and their values, as an application reads them. A list is one value.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ops::Range;

use super::error::UnreadableContent;
use super::findings::{PitfallCounts, path_hash};
use super::flat::{FlatContent, FlatKey, FlatValue};
use super::format::{DocumentFormat, prefixes, quote};
use super::key_path::camel_case;
use super::outline::OutlineEntry;
use super::profiles::{self, ProfileKey, is_activation};
use super::readers;
use super::text::{BOM, blank, slice};
use super::tree::{NodeIndex, SourceNode, SourceScalar, SourceTree, needs_quotes};

/// Limits that keep a source, a target and their result within one slot of the work queue.
const MAX_VALUES: usize = 20_000;
const MAX_FLAT_BYTES: usize = 2 << 20;
pub(super) const MAX_PATH_PARTS: usize = 32;

/// One level of a key's nesting.
#[derive(Clone)]
pub(super) struct KeyLevel {
    /// The offset in the path at which the name ends.
    pub(super) end: usize,
    pub(super) spelling: String,
}

/// A scalar of a value.
pub(crate) struct ValuePart {
    /// The index in [`FlatContent::values`].
    pub(crate) index: usize,
    pub(crate) path: String,
    /// The length of the key in `path`. The rest is a position in a list.
    pub(crate) key_bytes: usize,
    /// The text, in a form that does not depend on quoting style and escapes.
    pub(crate) text: String,
    /// The text that an application reads.
    pub(super) value: String,
    pub(super) span: Range<usize>,
}

impl ValuePart {
    /// Returns the position in a list, such as `[0].port`, or "".
    pub(crate) fn item(&self) -> &str {
        slice(&self.path, self.key_bytes..)
    }
}

#[derive(Default)]
pub(crate) struct KeyedValue {
    pub(crate) document: usize,
    /// The path as this text spells it.
    pub(crate) written_path: String,
    pub(super) levels: Vec<KeyLevel>,
    pub(crate) parts: Vec<ValuePart>,
    /// The YAML value on one line, with its aliases expanded.
    pub(super) inline: String,
}

impl KeyedValue {
    /// Returns a number that sorts values as in the text.
    pub(super) fn position(&self) -> usize {
        self.parts.first().map_or(0, |it| it.index)
    }

    /// Returns whether the value is an empty mapping or is omitted.
    pub(crate) fn is_empty(&self) -> bool {
        matches!(&*self.parts, [it] if it.item().is_empty() && matches!(&*it.text, "" | "{}"))
    }

    /// Iterates over the mappings that contain this value of `key`, outermost first.
    pub(crate) fn parents(&self, key: &ProfileKey) -> impl Iterator<Item = ProfileKey> {
        let outer = self.levels.iter().filter(|it| it.end < key.path.len());
        outer.map(|it| key.with_path(slice(&key.path, ..it.end)))
    }

    /// Returns the text of each scalar, by [`ValuePart::item`].
    pub(crate) fn scalars(&self) -> BTreeMap<&str, &str> {
        self.parts.iter().map(|it| (it.item(), &*it.text)).collect()
    }

    /// Iterates over the names in the placeholders that have no default.
    pub(crate) fn placeholders(&self) -> impl Iterator<Item = &str> {
        let starts = self.parts.iter().flat_map(|it| it.value.split("${").skip(1));
        starts.filter_map(|it| Some(it.split_once('}')?.0)).filter(|it| !it.contains(':'))
    }
}

impl PartialEq for KeyedValue {
    fn eq(&self, other: &Self) -> bool {
        self.scalars() == other.scalars()
    }
}

/// A parsed config.
pub(crate) struct KeyedText {
    pub(crate) format: DocumentFormat,
    /// The text without its byte order mark.
    pub(super) text: String,
    pub(super) has_bom: bool,
    pub(super) comments: Vec<Range<usize>>,
    pub(super) pitfalls: PitfallCounts,
    pub(super) documents: Vec<OutlineEntry>,
    /// The profile of each document.
    pub(crate) profiles: Vec<String>,
    /// The definitions that can apply. As in Spring, one never does if a later one has the same
    /// profile or none.
    pub(crate) values: BTreeMap<ProfileKey, KeyedValue>,
    /// Whether the text has other definitions too.
    pub(super) has_overridden: bool,
    pub(super) has_aliases: bool,
    ignores_profiles: bool,
}

impl KeyedText {
    pub(crate) fn parse(format: DocumentFormat, text: &str) -> Result<Self, UnreadableContent> {
        Self::new(&FlatContent::new(&readers::tree(Some(format), text.as_bytes())?)?, text)
    }

    /// Like [`Self::parse`], but also accepts content that is one list. It has one key, with an
    /// empty path.
    pub(super) fn parse_with_list(
        format: DocumentFormat,
        text: &str,
    ) -> Result<Self, UnreadableContent> {
        let tree = readers::tree(Some(format), text.as_bytes())?;
        Self::with_list(&FlatContent::new(&tree)?, text)
    }

    /// Like [`Self::new`], but also accepts content that is one list.
    pub(crate) fn with_list(flat: &FlatContent<'_>, text: &str) -> Result<Self, UnreadableContent> {
        let keyed = Self::group(flat, text)?;
        if keyed.documents.len() == 1 { Ok(keyed) } else { keyed.without_list() }
    }

    /// Groups the values that were read from `text`, whose documents must be mappings.
    pub(crate) fn new(flat: &FlatContent<'_>, text: &str) -> Result<Self, UnreadableContent> {
        Self::group(flat, text)?.without_list()
    }

    pub(crate) fn is_list(&self) -> bool {
        !self.documents.iter().all(OutlineEntry::is_mapping)
    }

    fn without_list(self) -> Result<Self, UnreadableContent> {
        if self.is_list() { Err(UnreadableContent::Malformed) } else { Ok(self) }
    }

    fn group(flat: &FlatContent<'_>, text: &str) -> Result<Self, UnreadableContent> {
        check_size(flat)?;
        let has_bom = text.starts_with(BOM);
        let text = text.trim_start_matches(BOM);
        let format = flat.tree.format;
        let comments = flat.tree.comments.clone();
        let documents = readers::outline(flat.tree, &blank(text, comments.iter().cloned()))
            .ok_or(UnreadableContent::Malformed)?;
        let definitions = group_values(format, flat);
        let profiles = conditions(&definitions, documents.len())?;
        let values = applicable(definitions, &profiles);
        Ok(Self {
            format,
            text: text.to_owned(),
            has_bom,
            comments,
            pitfalls: flat.tree.pitfalls.clone(),
            documents,
            profiles,
            has_overridden: flat.values.len() > values.values().map(|it| it.parts.len()).sum(),
            has_aliases: flat.tree.nodes.iter().any(|(it, _)| matches!(it, SourceNode::Alias(_))),
            values,
            ignores_profiles: false,
        })
    }

    /// Gives an edited version the byte order mark of this text.
    pub(super) fn with_bom(&self, text: String) -> String {
        if self.has_bom { format!("{BOM}{text}") } else { text }
    }

    /// Parses an edited version of this text.
    pub(crate) fn reparse(&self, text: &str) -> Result<Self, UnreadableContent> {
        let parse = if self.is_list() { Self::parse_with_list } else { Self::parse };
        let mut parsed = parse(self.format, text)?;
        if self.ignores_profiles {
            parsed.ignore_profiles();
        }
        Ok(parsed)
    }

    pub(crate) fn ignore_profiles(&mut self) {
        self.ignores_profiles = true;
        self.profiles.fill(String::new());
        let values = std::mem::take(&mut self.values).into_iter();
        self.values =
            values.map(|(key, it)| (ProfileKey { profile: String::new(), ..key }, it)).collect();
    }

    /// Returns the documents that apply if these comma-separated profiles are active. A document's
    /// own condition selects it too, and a single document needs no profile.
    pub(crate) fn active_documents(&self, active: &str) -> BTreeSet<usize> {
        let conditions =
            self.values.iter().filter(|(key, it)| key.is_activation() && !it.is_empty());
        let inactive: BTreeSet<_> = conditions
            .filter(|_| !active.is_empty() || self.profiles.len() > 1)
            .filter(|(key, _)| !key.profile.is_empty() && !profiles::is_same(&key.profile, active))
            .filter(|(_, value)| !value.parts.iter().any(|it| profiles::matches(&it.value, active)))
            .map(|(key, _)| &key.profile)
            .collect();
        let documents = self.profiles.iter().enumerate();
        documents.filter(|(_, it)| !inactive.contains(it)).map(|(at, _)| at).collect()
    }

    /// Renames keys and parent keys such as `maxSize` to the target's `max-size`, unless a side has
    /// both spellings.
    pub(crate) fn adopt_spellings(&mut self, target: &Self) {
        fn names(text: &KeyedText) -> BTreeSet<(&str, &str)> {
            let keys = text.values.keys().filter(|_| text.format.has_spring_keys());
            keys.flat_map(|key| prefixes(&key.path).map(|it| (&*key.profile, it))).collect()
        }
        let own = names(self);
        let theirs = names(target);
        let spellings = theirs.difference(&own);
        let spellings: HashMap<_, _> = spellings
            .map(|(profile, path)| (path_hash((profile, camel_case(path))), *path))
            .collect();
        let rename = |key: &ProfileKey| {
            let mut new =
                prefixes(&key.path).take_while(|it| !theirs.contains(&(&key.profile, it)));
            let path = new.find_map(|it| {
                let start = spellings.get(&path_hash((&key.profile, camel_case(it))))?;
                Some([start, slice(&key.path, it.len()..)].concat())
            })?;
            Some((key.with_path(&path), key.clone()))
        };
        let renamed: BTreeMap<_, _> = self.values.keys().filter_map(rename).collect();
        for (new, old) in renamed {
            let Some(mut value) = self.values.remove(&old) else { continue };
            // Both spellings have the same dots.
            let mut parts = new.path.split('.');
            let mut old_start = 0;
            let mut start = 0;
            for KeyLevel { end, spelling } in &mut value.levels {
                let old_name = slice(&old.path, old_start..*end);
                let name =
                    Vec::from_iter(parts.by_ref().take(old_name.split('.').count())).join(".");
                old_start = *end + 1;
                *end = start + name.len();
                start = *end + 1;
                if name != old_name {
                    *spelling = self.format.spell(&name);
                }
            }
            self.values.insert(new, value);
        }
    }

    /// Returns the keys and values in the order of the text.
    pub(crate) fn in_order(&self) -> Vec<(&ProfileKey, &KeyedValue)> {
        let mut values: Vec<_> = self.values.iter().collect();
        values.sort_by_key(|(_, value)| value.position());
        values
    }
}

fn check_size(flat: &FlatContent<'_>) -> Result<(), UnreadableContent> {
    let bytes: usize = flat.values.iter().map(|it| it.path.len() + it.scalar.value.len()).sum();
    let is_deep = flat.values.iter().any(|it| {
        it.path.split('.').count() > MAX_PATH_PARTS
            || prefixes(&it.path).count() > 3 * MAX_PATH_PARTS
    });
    if flat.values.len() > MAX_VALUES || bytes > MAX_FLAT_BYTES || is_deep {
        return Err(UnreadableContent::TooLarge);
    }
    Ok(())
}

/// Returns the profile of each document.
pub(super) fn document_profiles(flat: &FlatContent<'_>) -> Result<Vec<String>, UnreadableContent> {
    check_size(flat)?;
    conditions(&group_values(flat.tree.format, flat), flat.tree.documents.len())
}

fn conditions(
    definitions: &[KeyedValue],
    documents: usize,
) -> Result<Vec<String>, UnreadableContent> {
    /// Every key holds a copy of its profile.
    const MAX_PROFILE_BYTES: usize = 256;
    let mut names = vec![Vec::new(); documents];
    for value in definitions.iter().filter(|it| is_activation(&it.written_path)) {
        if let Some(names) = names.get_mut(value.document) {
            let scalars = value.parts.iter().filter(|it| !matches!(&*it.text, "[]" | "{}" | "~"));
            names.extend(scalars.flat_map(|it| it.value.split(',')));
        }
    }
    let join = |names: Vec<&str>| {
        // `profiles::matches` recurses once for each repetition too.
        let bytes: usize = names.iter().map(|it| it.trim().len() + 1).sum();
        let is_short = bytes <= MAX_PROFILE_BYTES + 1;
        is_short.then(|| profiles::join(names.into_iter())).ok_or(UnreadableContent::TooLarge)
    };
    names.into_iter().map(join).collect()
}

/// Drops the definitions that a later document always overrides, in either spelling.
fn applicable(
    definitions: Vec<KeyedValue>,
    profiles: &[String],
) -> BTreeMap<ProfileKey, KeyedValue> {
    let mut values = BTreeMap::new();
    let mut last_documents = HashMap::new();
    for value in definitions.into_iter().rev() {
        let profile = profiles.get(value.document).map_or("", String::as_str);
        let key = ProfileKey { profile: profile.to_owned(), path: value.written_path.clone() };
        let name = camel_case(&key.path);
        let has_default = !profile.is_empty() && last_documents.contains_key(&("", name.clone()));
        let last = *last_documents.entry((profile, name)).or_insert(value.document);
        if last == value.document && (!has_default || key.is_activation()) {
            values.insert(key, value);
        }
    }
    values
}

/// Returns the last definition of each key in each document, in the order of the documents.
fn group_values(format: DocumentFormat, flat: &FlatContent<'_>) -> Vec<KeyedValue> {
    let tree = flat.tree;
    let mut values = BTreeMap::new();
    let mut definitions = HashSet::new();
    for (index, value) in flat.values.iter().enumerate() {
        let names = names_of(flat, value);
        if names.is_empty() && value.path.is_empty() {
            continue;
        }
        let (path, levels) = levels(format, tree, &names);
        // An indexed property is only a part of its key's definition.
        let last = names
            .last()
            .filter(|it| format != DocumentFormat::Properties || path.len() >= it.name.len());
        let key_bytes = last.map_or(path.len(), |it| it.offset + it.name.len());
        let document = value.document;
        let is_first = definitions.insert((document, path.clone(), last.map(|it| it.node)));
        let keyed: &mut KeyedValue = values.entry((document, path.clone())).or_default();
        if is_first {
            let yaml_key = last.filter(|_| format == DocumentFormat::Yaml);
            let inline = yaml_key.map(|it| inline_yaml(tree, it.value)).unwrap_or_default();
            *keyed = KeyedValue { document, written_path: path, levels, parts: Vec::new(), inline };
        }
        let path = value.path.clone();
        let text = canonical(format, value.scalar);
        let span = tree.nodes.get(value.node).map(|(_, it)| it.span.clone()).unwrap_or_default();
        let value = value.scalar.value.to_string();
        keyed.parts.push(ValuePart { index, path, key_bytes, text, value, span });
    }
    values.into_values().collect()
}

/// Returns the first `end` bytes of a value's path, with the quotes that `get --key` needs.
pub(crate) fn exact_path(flat: &FlatContent<'_>, value: &FlatValue<'_>, end: usize) -> String {
    let format = flat.tree.format;
    let mut path = String::new();
    let mut rest = 0;
    for key in names_of(flat, value).into_iter().filter(|_| !format.has_spring_keys()) {
        if key.offset + key.name.len() <= end {
            path = format.child_path(&path, key.name);
            rest = key.offset + key.name.len();
        }
    }
    path + slice(&value.path, rest..end)
}

/// Returns the mapping keys in a value's path up to its first list, outermost first.
fn names_of<'a>(flat: &'a FlatContent<'_>, value: &FlatValue<'_>) -> Vec<&'a FlatKey<'a>> {
    let last = value.key.and_then(|it| flat.keys.get(it));
    let mut names: Vec<_> = std::iter::successors(last, |it| flat.keys.get(it.parent?)).collect();
    names.reverse();
    // In a document that is a list, a position comes before the first name.
    if names.first().is_some_and(|it| it.offset > 0) {
        names.clear();
    }
    let is_plain_mapping = |node: NodeIndex| {
        matches!(flat.tree.node(node), Some(SourceNode::Mapping(_)))
            && !flat.tree.tags.contains_key(&node)
    };
    let leaf = names.iter().position(|it| !is_plain_mapping(it.value));
    names.truncate(leaf.map_or(usize::MAX, |at| at + 1));
    names
}

fn levels(
    format: DocumentFormat,
    tree: &SourceTree<'_>,
    names: &[&FlatKey<'_>],
) -> (String, Vec<KeyLevel>) {
    let mut path = String::new();
    let mut levels = Vec::new();
    for key in names {
        path = format.child_path(&path, key.name);
        let is_yaml = format == DocumentFormat::Yaml;
        let spelling = if is_yaml { inline_yaml(tree, key.node) } else { format.spell(key.name) };
        levels.push(KeyLevel { end: path.len(), spelling });
    }
    (path, levels)
}

fn canonical(format: DocumentFormat, SourceScalar { value, written }: &SourceScalar<'_>) -> String {
    if format == DocumentFormat::Yaml && written.starts_with('!') {
        return written.to_string();
    }
    let is_quoted = format != DocumentFormat::Properties && written != value;
    if is_quoted && needs_quotes(value) { quote(value) } else { value.to_string() }
}

/// Writes a node in flow style. The check of the YAML's cost has limited the expanded size.
fn inline_yaml(tree: &SourceTree<'_>, node: NodeIndex) -> String {
    let node = tree.resolve(node);
    let tag = tree.tags.get(&node).map(|it| format!("{} ", it.written)).unwrap_or_default();
    let join = |nodes: &[NodeIndex], separator| {
        nodes.iter().map(|it| inline_yaml(tree, *it)).collect::<Vec<_>>().join(separator)
    };
    match tree.node(node) {
        // Spring Boot does not know every escape sequence.
        Some(SourceNode::Scalar(it)) if it.written != it.value && it.written.starts_with('"') => {
            quote(&it.value)
        }
        Some(SourceNode::Scalar(it)) if it.written != it.value || needs_quotes(&it.value) => {
            it.written.to_string()
        }
        Some(SourceNode::Scalar(it)) => DocumentFormat::Yaml.spell(&it.value),
        Some(SourceNode::List(items)) => format!("{tag}[{}]", join(items, ", ")),
        Some(SourceNode::Mapping(members)) => {
            let pairs: Vec<_> = members.chunks(2).map(|pair| join(pair, ": ")).collect();
            format!("{tag}{{{}}}", pairs.join(", "))
        }
        Some(SourceNode::Alias(_)) | None => String::new(),
    }
}
