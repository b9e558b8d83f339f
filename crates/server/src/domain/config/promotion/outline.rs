//! Locates the keys and values in a config's text.

mod json;
mod properties;
mod toml;
mod yaml;

use std::ops::Range;

use super::format::KeyedFormat;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum EntryShape {
    /// A scalar or a list, which can be replaced without its key.
    #[default]
    Value,
    /// Lines that are copied with their key: an indexed property, or a TOML `[[table]]`.
    Statement,
    /// A mapping with one key per line.
    Lines,
    /// A mapping in braces.
    Braces,
}

/// The position of a key and its value, or of a document.
#[derive(Default)]
pub(super) struct OutlineEntry {
    pub(super) path: String,
    pub(super) shape: EntryShape,
    /// From the start of the key to the end of the value.
    pub(super) span: Range<usize>,
    /// The value, without its anchor and its `body`.
    pub(super) value: Range<usize>,
    /// The lines of a YAML value below its key, from the line break before them.
    pub(super) body: Option<Range<usize>>,
    /// Whether the value contains a YAML anchor or alias, and so is valid only in this text.
    pub(super) has_references: bool,
    /// Whether the entry ends with a block scalar or a backslash that would absorb a following line.
    pub(super) is_open_ended: bool,
    pub(super) children: Vec<Self>,
}

impl OutlineEntry {
    fn new(path: String, shape: EntryShape, span: Range<usize>) -> Self {
        Self { path, shape, value: span.clone(), span, ..Self::default() }
    }

    /// Returns a document without keys, to which lines are added at `at`.
    pub(super) fn empty_document(at: usize) -> Self {
        Self::new(String::new(), EntryShape::Lines, at..at)
    }

    pub(super) const fn is_mapping(&self) -> bool {
        matches!(self.shape, EntryShape::Lines | EntryShape::Braces)
    }
}

/// Returns the documents of a text. The readers recurse, so the nesting must have been checked.
pub(super) fn read(format: KeyedFormat, text: &str) -> Option<Vec<OutlineEntry>> {
    match format {
        KeyedFormat::Yaml => yaml::read(text),
        KeyedFormat::Properties => properties::read(text),
        KeyedFormat::Json => Some(vec![json::read(text, 0, String::new())?]),
        KeyedFormat::Toml => Some(vec![toml::read(text)?]),
    }
}
