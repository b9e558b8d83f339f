//! Edits the target's text in place. [`super::merge`] verifies the result.

mod braces;
mod placement;
mod render;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ops::Range;

use self::placement::{DocumentIndex, SiblingIndex, SourceOrder, document_slot, source_order};
use self::render::{
    CopiedKey, KeyPlacement, KeyRenderer, RenderedValue, dotted, group_by, position,
};
use super::format::{DocumentFormat, prefixes};
use super::keys::{KeyedText, KeyedValue};
use super::outline::OutlineEntry;
use super::profiles::ProfileKey;
use super::properties::needs_blank_line;
use super::text::{
    LINE_BREAKS, before_blanks, blank, indentation, keep_comments, line_break, line_end, next_line,
    slice,
};
use super::tree::EntryShape;

/// The way in which values are taken from the source.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CopyMode {
    /// Copies the text. Skips the values that come from a YAML alias.
    Verbatim,
    /// Writes YAML values on one line, with aliases expanded.
    Inline,
}

/// The entries of a text, by document and path.
type EntryIndex<'a> = HashMap<(usize, &'a str), Vec<&'a OutlineEntry>>;

fn index_entries(text: &KeyedText) -> EntryIndex<'_> {
    let mut index = EntryIndex::new();
    let mut pending: Vec<_> = text.documents.iter().enumerate().collect();
    while let Some((document, entry)) = pending.pop() {
        index.entry((document, &entry.path)).or_default().push(entry);
        pending.extend(entry.children.iter().rev().map(|it| (document, it)));
    }
    index
}

/// Returns the indentation that a text adds for each level.
fn indent_step(text: &KeyedText) -> Option<&str> {
    const MAX_STEP_BYTES: usize = 8;
    let parents = text.documents.iter().flat_map(|it| std::iter::once(it).chain(&it.children));
    let mut steps =
        parents.filter_map(|it| indentation(&text.text, it.children.first()?.span.start));
    steps.find(|it| (1..=MAX_STEP_BYTES).contains(&it.len()))
}

/// Returns the profiles and paths of the keys to remove, and of the parents that they leave empty.
fn removed_paths<'a>(
    source: &KeyedText,
    target: &'a KeyedText,
    keys: &BTreeSet<&ProfileKey>,
) -> HashSet<(&'a str, &'a str)> {
    let with_parents = |key: &'a ProfileKey| prefixes(&key.path).map(|it| (&*key.profile, it));
    let (removed, kept): (Vec<_>, Vec<_>) = target
        .values
        .keys()
        .partition(|key| keys.contains(key) && !source.values.contains_key(key));
    let needed: HashSet<_> = kept.into_iter().flat_map(with_parents).collect();
    let emptied = removed.iter().copied().flat_map(with_parents).filter(|it| !needed.contains(it));
    emptied.chain(removed.iter().map(|key| (&*key.profile, &*key.path))).collect()
}

/// Returns the target's text, in which each of `keys` has the source's value, or is removed if the
/// source has none.
pub(super) fn edit(
    source: &KeyedText,
    target: &KeyedText,
    keys: &BTreeSet<&ProfileKey>,
    mode: CopyMode,
) -> String {
    let source_entries = index_entries(source);
    let target_entries = index_entries(target);
    let step = indent_step(target).or_else(|| indent_step(source)).unwrap_or("  ");
    let mut text = target.text.clone();
    if !text.is_empty() && !text.ends_with(LINE_BREAKS) {
        text.push_str(line_break(&target.text));
    }
    let mut editor = TextEditor {
        target,
        code: blank(&text, target.comments.iter().cloned()),
        text,
        renderer: KeyRenderer { source, step },
        source_entries: &source_entries,
        order: source_order(source),
        profile: "",
        removed: removed_paths(source, target, keys),
        replaced: HashMap::new(),
        tables: Vec::new(),
        splices: Vec::new(),
    };
    let documents = DocumentIndex::new(source, target);
    let mut additions: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (key, value) in source.in_order().into_iter().filter(|(key, _)| keys.contains(key)) {
        let copied = editor.copy(key, value, mode);
        if copied.entries.is_empty() && mode == CopyMode::Verbatim {
            continue;
        }
        let current = target.values.get(key).map(|it| it.document);
        if let Some(entry) = current.and_then(|it| target_entries.get(&(it, &*key.path))?.last()) {
            if entry.shape != EntryShape::Statement
                && !editor.is_table(entry)
                && !copied.is_statement()
            {
                editor.replaced.insert(entry.span.start, copied);
                continue;
            }
            editor.removed.insert((&key.profile, &key.path));
        }
        let document = current.or_else(|| documents.find(key, value));
        additions.entry(document).or_default().push(copied);
    }
    let appended = editor.add_documents(additions.remove(&None).unwrap_or_default());
    for (index, (document, profile)) in target.documents.iter().zip(&target.profiles).enumerate() {
        editor.profile = profile;
        editor.edit_mapping(document, additions.remove(&Some(index)).unwrap_or_default());
    }
    editor.insert(editor.text.len(), appended);
    editor.finish()
}

struct TextEditor<'a> {
    target: &'a KeyedText,
    /// The target's text, with a final line break.
    text: String,
    /// The same text with blanks for its comments.
    code: String,
    order: SourceOrder<'a>,
    renderer: KeyRenderer<'a>,
    source_entries: &'a EntryIndex<'a>,
    /// The profile of the document that is being edited.
    profile: &'a str,
    /// The profiles and paths of the keys to remove.
    removed: HashSet<(&'a str, &'a str)>,
    /// The new values, by the offset of their entry.
    replaced: HashMap<usize, CopiedKey<'a>>,
    /// The TOML keys that need a new header.
    tables: Vec<CopiedKey<'a>>,
    /// The ranges to replace. New text has `\n` as its line break.
    splices: Vec<(Range<usize>, String)>,
}

impl<'a> TextEditor<'a> {
    fn copy(&self, key: &'a ProfileKey, value: &'a KeyedValue, mode: CopyMode) -> CopiedKey<'a> {
        let entries = self.source_entries.get(&(value.document, &*value.written_path));
        let entries = entries
            .filter(|all| mode == CopyMode::Verbatim && all.iter().all(|it| !it.has_references))
            .map_or(&[][..], Vec::as_slice);
        CopiedKey { path: &key.path, value, entries, levels: value.levels.clone() }
    }

    /// Indexes the entries of a mapping that are TOML tables, or else those that are not.
    fn siblings(&self, mapping: &'a OutlineEntry, are_tables: bool) -> SiblingIndex<'a> {
        let entries = mapping.children.iter().filter(|it| self.is_table(it) == are_tables);
        SiblingIndex::new(entries.collect(), &self.order, self.profile)
    }

    /// Returns the offset for lines that precede an entry and its comments. The comments at the top
    /// of a file stay there.
    fn above(&self, entry: &OutlineEntry) -> usize {
        match slice(&self.code, ..entry.span.start).trim_ascii_end().len() {
            0 => before_blanks(&self.text, entry.span.start),
            end => next_line(&self.code, end),
        }
    }

    /// Returns `new` with the comments of the `old` ranges.
    fn with_comments(&self, old: &[Range<usize>], new: &str) -> String {
        let [old, code] = [&self.text, &self.code]
            .map(|text| old.iter().map(|it| slice(text, it.clone())).collect::<String>());
        keep_comments(&old, &code, new)
    }

    fn insert(&mut self, at: usize, text: String) {
        self.splices.push((at..at, text));
    }

    fn delete(&mut self, range: Range<usize>) {
        self.splices.push((range, String::new()));
    }

    fn delete_lines(&mut self, span: Range<usize>) {
        self.delete(before_blanks(&self.text, span.start)..next_line(&self.code, span.end));
    }

    fn indent_of(&self, entry: &OutlineEntry) -> Option<&'a str> {
        indentation(&self.target.text, entry.span.start)
    }

    /// Returns whether an entry starts with a TOML header.
    fn is_table(&self, entry: &OutlineEntry) -> bool {
        self.target.format == DocumentFormat::Toml
            && matches!(entry.shape, EntryShape::Lines | EntryShape::Statement)
    }

    /// Edits a mapping and those inside it. Returns whether it still has keys.
    fn edit_mapping(&mut self, mapping: &'a OutlineEntry, keys: Vec<CopiedKey<'a>>) -> bool {
        let mut routed = self.route(mapping, keys);
        let mut kept = Vec::new();
        let mut removed = Vec::new();
        for (index, child) in mapping.children.iter().enumerate() {
            let keys = routed.remove(&Some(index)).unwrap_or_default();
            let is_kept = if let Some(key) = self.replaced.remove(&child.span.start) {
                self.replace_value(mapping, child, &key);
                true
            } else if child.children.is_empty() && keys.is_empty() {
                !self.removed.contains(&(self.profile, &*child.path))
            } else {
                self.edit_mapping(child, keys)
            };
            if is_kept { kept.push(child) } else { removed.push(child) }
        }
        let keys = self.match_style(mapping, &kept, routed.remove(&None).unwrap_or_default());
        let has_keys = !kept.is_empty() || !keys.is_empty();
        if mapping.shape == EntryShape::Braces {
            self.edit_braces(mapping, &kept, &removed, keys);
            return has_keys;
        }
        for OutlineEntry { shape, span, .. } in removed {
            // The comments inside an emptied mapping stay.
            let end = if *shape == EntryShape::Lines { span.start } else { span.end };
            self.delete_lines(span.start..end);
        }
        self.add_lines(mapping, keys);
        if mapping.path.is_empty() {
            self.add_tables(mapping);
        }
        has_keys
    }

    /// Assigns each new key to the index of the child that it belongs in, if there is one.
    fn route(
        &self,
        mapping: &OutlineEntry,
        keys: Vec<CopiedKey<'a>>,
    ) -> HashMap<Option<usize>, Vec<CopiedKey<'a>>> {
        let children = mapping.children.iter().enumerate().filter(|(_, it)| it.is_mapping());
        let children: HashMap<_, _> = children.map(|(at, it)| (&*it.path, (at, it))).collect();
        let mut routed: HashMap<_, Vec<_>> = HashMap::new();
        for mut key in keys {
            let parents = key.path.rmatch_indices('.').map(|(at, _)| slice(key.path, ..at));
            let parents = parents.filter_map(|it| children.get(it));
            // If the source has `a.b` next to `a`, the dot may be part of a name.
            let parent = parents.copied().find(|(_, it)| {
                key.levels.iter().any(|level| level.end == it.path.len())
                    || !it.children.is_empty()
                        && !self.source_entries.contains_key(&(key.value.document, &*it.path))
            });
            if let Some((_, parent)) = parent {
                key.enter(self.target.format, &parent.path);
            }
            routed.entry(parent.map(|(at, _)| at)).or_default().push(key);
        }
        routed
    }

    /// Makes new keys dotted where the mapping's own are, and sets aside those that need a header.
    fn match_style(
        &mut self,
        mapping: &OutlineEntry,
        kept: &[&OutlineEntry],
        keys: Vec<CopiedKey<'a>>,
    ) -> Vec<CopiedKey<'a>> {
        let format = self.target.format;
        let paths: HashSet<_> =
            kept.iter().filter(|it| !self.is_table(it)).map(|it| &*it.path).collect();
        let dotted: HashSet<_> = paths.iter().flat_map(|it| prefixes(it).skip(1)).collect();
        let mut own = Vec::new();
        // A key below an alias would repeat the alias's key. Verification reports it as missing.
        for mut key in keys.into_iter().filter(|it| !paths.contains(it.outer_path())) {
            let is_toml = format == DocumentFormat::Toml;
            let is_inline_table = is_toml && mapping.shape == EntryShape::Braces;
            if key.levels.len() > 1 && (is_inline_table || dotted.contains(key.outer_path())) {
                key.flatten(format, &mapping.path);
            }
            if is_toml && (key.levels.len() > 1 || key.is_statement()) {
                self.tables.push(key);
            } else {
                own.push(key);
            }
        }
        own
    }

    fn replace_value(&mut self, mapping: &OutlineEntry, entry: &OutlineEntry, key: &CopiedKey<'_>) {
        let is_in_braces = mapping.shape == EntryShape::Braces;
        let place = KeyPlacement { indent: self.indent_of(entry), is_in_braces };
        let RenderedValue { mut value, mut body } = self.renderer.value(key, place);
        let mut range = entry.value.clone();
        let old = slice(&self.text, entry.value.clone());
        if old.starts_with('[') && old.contains('\n') {
            value = self.with_comments(std::slice::from_ref(&range), &value);
        }
        if let Some(old_body) = entry.body.clone().filter(|_| old.is_empty() && value.is_empty()) {
            body = self.with_comments(&[old_body], &body);
        }
        if self.target.format == DocumentFormat::Yaml {
            if value.is_empty() && !is_in_braces {
                range.start = before_blanks(&self.text, range.start);
            } else if range.is_empty() {
                value.insert(0, ' ');
            }
        }
        self.splices.push((range, value));
        match entry.body.clone() {
            Some(old_body) => self.splices.push((old_body, body)),
            None if body.is_empty() => {}
            None => self.insert(line_end(&self.text, entry.span.end), body),
        }
    }

    fn add_lines(&mut self, mapping: &'a OutlineEntry, keys: Vec<CopiedKey<'a>>) {
        let siblings = self.siblings(mapping, false);
        let outer = self.indent_of(mapping).unwrap_or_default();
        let step = if self.is_table(mapping) { "" } else { self.renderer.step };
        let inner = format!("{outer}{step}");
        for (path, keys) in group_by(keys, CopiedKey::outer_path) {
            let slot = siblings.slot(path, position(&keys));
            let sibling = siblings.entries.get(slot.saturating_sub(1));
            let at = match sibling {
                Some(it) if slot == 0 || it.is_open_ended => self.above(it),
                Some(it) => next_line(&self.text, it.span.end),
                None if mapping.path.is_empty() && mapping.span.start == 0 => 0,
                None => next_line(&self.text, mapping.span.start),
            };
            let indent = sibling.and_then(|it| self.indent_of(it)).unwrap_or(&inner);
            let place = KeyPlacement { indent: Some(indent), is_in_braces: false };
            self.insert(at, format!("{indent}{}\n", self.renderer.entry(keys, place)));
        }
    }

    fn add_tables(&mut self, document: &'a OutlineEntry) {
        let siblings = self.siblings(document, true);
        let table_path = |key: &CopiedKey<'a>| match key.value.levels.as_slice() {
            [.., parent, _] if !key.is_statement() => slice(key.path, ..parent.end),
            _ => key.path,
        };
        let place = KeyPlacement { indent: Some(""), is_in_braces: false };
        for (path, mut keys) in group_by(std::mem::take(&mut self.tables), table_path) {
            let first = keys.first().filter(|it| !it.is_statement());
            let mut text = String::new();
            if let Some((_, parents)) = first.and_then(|it| it.value.levels.split_last()) {
                text = format!("[{}]\n", dotted(parents));
                keys.iter_mut().for_each(|it| it.enter(DocumentFormat::Toml, path));
            }
            let slot = siblings.slot(path, position(&keys));
            text += &self.renderer.entries(keys, place).join("\n");
            let lines = |it: &OutlineEntry| it.span.start..next_line(&self.text, it.span.end);
            let (at, text) = match siblings.entries.get(slot.saturating_sub(1)) {
                Some(it) if it.path == path => {
                    let old = document.children.iter().filter(|it| it.path == path).map(lines);
                    (lines(it).end, self.with_comments(&Vec::from_iter(old), &text) + "\n")
                }
                Some(it) if slot == 0 => (self.above(it), text + "\n"),
                sibling => {
                    (sibling.map_or(self.text.len(), |it| lines(it).end), format!("\n{text}\n"))
                }
            };
            self.insert(at, text);
        }
    }

    /// Adds the documents that precede one of the target, and returns the text of the others.
    fn add_documents(&mut self, mut keys: Vec<CopiedKey<'a>>) -> String {
        let KeyedText { format, profiles, values, .. } = self.renderer.source;
        let documents = &self.target.documents;
        let profile =
            |key: &CopiedKey<'a>| profiles.get(key.value.document).map_or("", String::as_str);
        // A new document needs the keys that activate it.
        let needed: HashSet<_> = keys.iter().map(profile).filter(|it| !it.is_empty()).collect();
        let last: HashMap<_, _> = profiles.iter().zip(0..).collect();
        for (key, value) in values.iter().filter(|(it, _)| needed.contains(&*it.profile)) {
            if key.is_activation() && last.get(&key.profile) == Some(&value.document) {
                keys.push(self.copy(key, value, CopyMode::Verbatim));
            }
        }
        keys.sort_by_key(|it| it.value.position());
        let mut groups = group_by(keys, profile);
        groups.sort_by_key(|(profile, _)| !profile.is_empty());
        let is_yaml = *format == DocumentFormat::Yaml;
        let separator = if is_yaml { "---\n" } else { "#---\n" };
        let is_continued = !is_yaml && documents.last().is_some_and(|it| it.is_open_ended);
        let gap = if is_continued { "\n" } else { "" };
        let place = KeyPlacement { indent: Some(""), is_in_braces: false };
        let mut appended = String::new();
        for (profile, keys) in groups {
            let lines = self.renderer.entries(keys, place).join("\n") + "\n";
            match documents.get(document_slot(self.target, &self.order, profile)) {
                Some(next) => self.insert(self.above(next), lines + separator),
                None if documents.is_empty() && appended.is_empty() => appended = lines,
                None => appended.extend([gap, separator, &lines]),
            }
        }
        appended
    }

    /// Applies the splices. Deletions may overlap.
    fn finish(mut self) -> String {
        let line_break = line_break(&self.target.text);
        // The sort is stable, so an inner mapping's new lines precede those of the outer one.
        self.splices.sort_by_key(|(range, _)| range.start);
        let mut result = String::new();
        let mut at = 0;
        let mut push = |text: &str| {
            if self.target.format == DocumentFormat::Properties && needs_blank_line(&result, text) {
                result.push_str(line_break);
            }
            result.push_str(text);
        };
        for (range, text) in &self.splices {
            push(slice(&self.text, at..range.start));
            push(&text.replace('\n', line_break));
            at = at.max(range.end);
        }
        push(slice(&self.text, at..));
        result
    }
}
