//! Collects the pitfalls of one content, and finds duplicate keys, in bounded memory.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

use serde::Serialize;

use super::format::DocumentFormat;
use super::pitfall::Pitfall;
use crate::codec::line_column::line_and_column;

const MAX_WARNINGS: usize = 20;
/// The memory for one key in a hash set that is being resized.
const KEY_BYTES: usize = 32;

/// A pitfall and its position, counted as for a syntax error.
#[derive(Debug, PartialEq, Eq, Serialize, thiserror::Error)]
#[error("line {line}, column {column}: {text}")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ContentWarning {
    pub(crate) line: usize,
    pub(crate) column: usize,
    /// Kind of mistake, as listed in the validation guide.
    #[cfg_attr(test, schemars(with = "String"))]
    pub(crate) code: Pitfall,
    pub(crate) text: String,
}

impl ContentWarning {
    /// Returns a warning about the whole content.
    pub(crate) const fn whole(code: Pitfall, text: String) -> Self {
        Self { line: 1, column: 1, code, text }
    }

    /// Returns whether the check needs more memory to finish.
    pub(crate) const fn is_over_limit(&self) -> bool {
        matches!(self.code, Pitfall::TooManyKeys)
    }

    /// Returns whether `strict` rejects the content. Spring Boot 2 accepts the old key.
    pub(crate) const fn fails_strict(&self) -> bool {
        !matches!(self.code, Pitfall::OldProfileKey)
    }
}

/// Returns a hash that stands for a key's path, so that deep nesting needs no long strings.
pub(super) fn path_hash(parts: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(parts)
}

pub(crate) type PitfallCounts = BTreeMap<Pitfall, usize>;

/// Returns the pitfalls that an edit has added, and on which Spring Boot fails although our parser
/// does not. No command publishes such an edit.
pub(super) fn added_failures<'a>(
    format: DocumentFormat,
    before: &'a PitfallCounts,
    after: &'a PitfallCounts,
) -> impl Iterator<Item = Pitfall> + 'a {
    use Pitfall::{
        AnchorName, DocumentStart, DuplicateKey, Escape, NeedsQuotes, Tab, Tag, TooDeep,
    };
    [AnchorName, DocumentStart, DuplicateKey, Escape, NeedsQuotes, Tab, Tag, TooDeep]
        .into_iter()
        .filter(move |it| format == DocumentFormat::Yaml && after.get(it) > before.get(it))
}

#[derive(Default)]
pub(super) struct Findings {
    /// The first pitfalls by byte offset, and one more to mark where the omitted ones start.
    found: BTreeSet<(usize, Pitfall)>,
    /// The number of places with each pitfall.
    pub(super) counts: PitfallCounts,
    keys: HashSet<u64>,
    keys_left: usize,
}

impl Findings {
    pub(super) fn new(memory: usize) -> Self {
        Self { keys_left: memory / KEY_BYTES, ..Self::default() }
    }

    pub(super) fn add(&mut self, at: usize, pitfall: impl Into<Option<Pitfall>>) {
        let Some(pitfall) = pitfall.into() else { return };
        *self.counts.entry(pitfall).or_default() += 1;
        self.found.insert((at, pitfall));
        if self.found.len() > MAX_WARNINGS + 1 {
            self.found.pop_last();
        }
    }

    /// Records that the key at a byte offset sets a property.
    pub(super) fn define(&mut self, at: usize, path: impl Hash) {
        let Some(left) = self.keys_left.checked_sub(1) else { return };
        self.keys_left = left;
        if !self.keys.insert(path_hash(path)) {
            self.add(at, Pitfall::DuplicateKey);
        }
        if left == 0 {
            self.add(at, Pitfall::TooManyKeys);
        }
    }

    pub(super) const fn ignore_duplicates(&mut self) {
        self.keys_left = 0;
    }

    pub(super) fn into_warnings(self, text: &str) -> Vec<ContentWarning> {
        // Continue from the previous position, so that the text is scanned only once.
        let mut previous = 0;
        let mut line = 1;
        let mut column = 1;
        let warnings = self.found.into_iter().enumerate().map(|(index, (at, pitfall))| {
            let rest = text.get(previous..).unwrap_or_default();
            let (lines, columns) = line_and_column(rest, at - previous);
            column = if lines == 1 { column + columns - 1 } else { columns };
            previous = at;
            line = line + lines - 1;
            let code = if index < MAX_WARNINGS { pitfall } else { Pitfall::MoreWarnings };
            ContentWarning { line, column, code, text: code.to_string() }
        });
        warnings.collect()
    }
}
