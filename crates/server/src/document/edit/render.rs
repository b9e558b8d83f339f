//! Writes the source's keys and values in the style of their place in the target.

use std::collections::HashMap;

use crate::document::format::DocumentFormat;
use crate::document::keys::{KeyLevel, KeyedText, KeyedValue};
use crate::document::outline::OutlineEntry;
use crate::document::text::{indentation, reindent, slice};
use crate::document::tree::EntryShape;

/// A key that is copied from the source.
#[derive(Clone)]
pub(super) struct CopiedKey<'a> {
    pub(super) path: &'a str,
    pub(super) value: &'a KeyedValue,
    /// The entries whose text is copied. Without any, the value is written inline.
    pub(super) entries: &'a [&'a OutlineEntry],
    /// The levels that the target does not have yet.
    pub(super) levels: Vec<KeyLevel>,
}

impl<'a> CopiedKey<'a> {
    /// Returns the path of the outermost level that must be written.
    pub(super) fn outer_path(&self) -> &'a str {
        self.levels.first().map_or(self.path, |it| slice(self.path, ..it.end))
    }

    /// Drops the levels that the target's mapping at `parent` provides. It can end inside a dotted
    /// name.
    pub(super) fn enter(&mut self, format: DocumentFormat, parent: &str) {
        let is_level = self.levels.iter().any(|it| it.end == parent.len());
        self.levels.retain(|it| it.end > parent.len());
        if let Some(first) = self.levels.first_mut().filter(|_| !is_level) {
            first.spelling = format.spell(slice(self.path, parent.len() + 1..first.end));
        }
    }

    /// Joins the remaining levels into one dotted name.
    pub(super) fn flatten(&mut self, format: DocumentFormat, parent: &str) {
        let spelling = if format == DocumentFormat::Toml {
            dotted(&self.levels)
        } else {
            format.spell(slice(self.path, parent.len() + usize::from(!parent.is_empty())..))
        };
        self.levels = vec![KeyLevel { end: self.path.len(), spelling }];
    }

    pub(super) fn is_statement(&self) -> bool {
        self.entries.iter().any(|it| it.shape == EntryShape::Statement)
    }
}

pub(super) fn dotted(levels: &[KeyLevel]) -> String {
    levels.iter().map(|it| it.spelling.as_str()).collect::<Vec<_>>().join(".")
}

/// Returns the position of a group's first key in the source.
pub(super) fn position(keys: &[CopiedKey<'_>]) -> usize {
    keys.first().map_or(0, |it| it.value.position())
}

/// Groups keys by a path, in the order of first appearance.
pub(super) fn group_by<'a>(
    keys: Vec<CopiedKey<'a>>,
    path: impl Fn(&CopiedKey<'a>) -> &'a str,
) -> Vec<(&'a str, Vec<CopiedKey<'a>>)> {
    let mut groups: HashMap<_, Vec<_>> = HashMap::new();
    keys.into_iter().for_each(|key| groups.entry(path(&key)).or_default().push(key));
    let mut groups = Vec::from_iter(groups);
    groups.sort_by_key(|(_, keys)| position(keys));
    groups
}

/// The place in the target where a key is written.
#[derive(Clone, Copy)]
pub(super) struct KeyPlacement<'a> {
    /// `None` if the key shares its line with others.
    pub(super) indent: Option<&'a str>,
    pub(super) is_in_braces: bool,
}

/// A value, split as in [`OutlineEntry`].
pub(super) struct RenderedValue {
    pub(super) value: String,
    pub(super) body: String,
}

pub(super) struct KeyRenderer<'a> {
    pub(super) source: &'a KeyedText,
    /// The indentation that the target adds for each level.
    pub(super) step: &'a str,
}

impl KeyRenderer<'_> {
    pub(super) fn value(&self, key: &CopiedKey<'_>, place: KeyPlacement<'_>) -> RenderedValue {
        let KeyedText { format, text, .. } = self.source;
        let one_line = |value: &str| RenderedValue { value: value.to_owned(), body: String::new() };
        let entry = match (format, key.entries.last()) {
            (DocumentFormat::Yaml, _) if place.is_in_braces => return one_line(&key.value.inline),
            (DocumentFormat::Toml, Some(entry)) if entry.is_mapping() => return one_line("{}"),
            (_, None) => return one_line(&key.value.inline),
            (_, Some(entry)) => entry,
        };
        // Indentation inside a TOML string is part of the value.
        let indents = [indentation(text, entry.span.start), place.indent];
        let [from, to] =
            indents.map(|it| it.filter(|_| *format != DocumentFormat::Toml).unwrap_or(""));
        let copy = |range| reindent(slice(text, range), from, to);
        let body = entry.body.clone().map(copy).unwrap_or_default();
        RenderedValue { value: copy(entry.value.clone()), body }
    }

    /// Returns the entries of a mapping that hold `keys`, without their first line's indentation.
    pub(super) fn entries(&self, keys: Vec<CopiedKey<'_>>, place: KeyPlacement<'_>) -> Vec<String> {
        let groups = group_by(keys, CopiedKey::outer_path);
        groups.into_iter().map(|(_, keys)| self.entry(keys, place)).collect()
    }

    /// Returns one entry for keys that have the same outer path.
    pub(super) fn entry(&self, mut keys: Vec<CopiedKey<'_>>, place: KeyPlacement<'_>) -> String {
        let KeyedText { format, text, .. } = self.source;
        let Some(key) = keys.first() else { return String::new() };
        if key.is_statement() || *format == DocumentFormat::Properties {
            let lines = key.entries.iter().map(|it| {
                let line = reindent(slice(text, it.span.clone()), "", "");
                // The key takes the target's spelling.
                let written = &key.value.written_path;
                let rest = line.strip_prefix(written).filter(|_| written != key.path);
                rest.map(|it| format.spell(key.path) + it).unwrap_or(line)
            });
            let separator = if *format == DocumentFormat::Toml { "\n\n" } else { "\n" };
            return lines.collect::<Vec<_>>().join(separator);
        }
        let name = key.levels.first().map(|it| it.spelling.clone()).unwrap_or_default();
        if key.levels.len() <= 1 {
            let RenderedValue { value, body } = self.value(key, place);
            let sign =
                if value.is_empty() && !place.is_in_braces { ":" } else { format.assignment() };
            return format!("{name}{sign}{value}{body}");
        }
        keys.iter_mut().for_each(|it| it.enter(*format, it.outer_path()));
        if place.is_in_braces {
            return format!("{name}: {{{}}}", self.between_braces(keys, place.indent));
        }
        let inner = format!("{}{}", place.indent.unwrap_or_default(), self.step);
        let entries = self.entries(keys, KeyPlacement { indent: Some(&inner), ..place });
        format!("{name}:\n{inner}{}", entries.join(&format!("\n{inner}")))
    }

    /// Returns the content of a new mapping in braces, whose own key has the indentation `outer`.
    pub(super) fn between_braces(&self, keys: Vec<CopiedKey<'_>>, outer: Option<&str>) -> String {
        let Some(outer) = outer.filter(|_| self.source.format == DocumentFormat::Json) else {
            return self
                .entries(keys, KeyPlacement { indent: None, is_in_braces: true })
                .join(", ");
        };
        let inner = format!("{outer}{}", self.step);
        let entries = self.entries(keys, KeyPlacement { indent: Some(&inner), is_in_braces: true });
        format!("\n{inner}{}\n{outer}", entries.join(&format!(",\n{inner}")))
    }
}
