//! Calls the reader of a format. Each function rejects content that needs more than its memory.

use serde::de::IgnoredAny;
use serde_json::Value;

use super::error::{SyntaxError, UnreadableContent, malformed};
use super::findings::ContentWarning;
use super::format::DocumentFormat::{self, Json, Properties, Toml, Xml, Yaml};
use super::outline::{self, OutlineEntry};
use super::pitfall::Pitfall;
use super::profile_check::ConditionPath;
use super::reading::ContentReading;
use super::text::BOM;
use super::tree::SourceTree;
use super::{json, properties, toml, xml, yaml};
use crate::codec::yaml_cost::YamlOutput;

/// Maximum size of content for which a tree is built, and the memory for parsing it.
pub(crate) const MAX_TREE_CONTENT_BYTES: usize = 1 << 20;
const TREE_MEMORY: usize = 96 << 20;

fn decode(content: &[u8]) -> Result<&str, SyntaxError> {
    str::from_utf8(content).map_err(|error| {
        SyntaxError::new(error.to_string(), &String::from_utf8_lossy(content), error.valid_up_to())
    })
}

/// Returns the first syntax error.
pub(crate) fn check(
    format: DocumentFormat,
    content: &[u8],
    memory: usize,
) -> Result<(), SyntaxError> {
    let text = decode(content)?;
    match format {
        Yaml => yaml::syntax::parse::<IgnoredAny>(text, YamlOutput::Nothing, memory).map(drop),
        Properties => properties::check(text),
        Json => json::parse::<IgnoredAny>(text).map(drop),
        Toml => toml::parse(text, memory).map(drop),
        Xml => xml::check(text, memory),
    }
}

/// Returns the line of the syntax error because of which content has no tree.
pub(crate) fn error_line(format: DocumentFormat, content: &[u8]) -> Option<usize> {
    check(format, content, TREE_MEMORY).err().filter(|it| !it.is_over_limit).map(|it| it.line)
}

/// Returns one JSON value for each document, or `None` if the format's values have no types.
pub(crate) fn values(
    format: DocumentFormat,
    content: &[u8],
    memory: usize,
) -> Result<Option<Vec<Value>>, SyntaxError> {
    let text = decode(content)?;
    Ok(match format {
        Yaml => Some(yaml::syntax::values(text, memory)?),
        Json => Some(vec![json::value(text, memory)?]),
        Toml => Some(vec![toml::to_json(toml::parse(text, memory)?.into())?]),
        Properties | Xml => None,
    })
}

/// Walks the text once. Offsets start after the byte order mark.
fn read<'a>(
    format: DocumentFormat,
    text: &'a str,
    reading: &mut ContentReading<'a>,
) -> Result<(), UnreadableContent> {
    // Java makes a byte order mark part of the first key.
    if format == Properties && text.starts_with(BOM) {
        reading.findings.add(0, Pitfall::InvisibleCharacter);
    }
    let text = text.trim_start_matches(BOM);
    if let Some(at) = text.find(char::REPLACEMENT_CHARACTER) {
        reading.findings.add(at, Pitfall::GarbledText);
    }
    if format.has_spring_keys() && !reading.skips_checks {
        reading.root = ConditionPath::Root;
    }
    match format {
        Yaml => yaml::read(text, reading),
        Properties => properties::read(text, reading),
        Json => json::read(text, reading),
        Toml => toml::read(text, reading),
        Xml => xml::read(text, &mut reading.findings),
    }
}

/// Checks the syntax, which also bounds the cost of reading, and returns the first pitfalls.
pub(crate) fn inspect(
    format: DocumentFormat,
    content: &[u8],
    memory: usize,
) -> Result<Vec<ContentWarning>, SyntaxError> {
    check(format, content, memory)?;
    Ok(pitfalls(format, decode(content)?, memory))
}

/// Returns the first pitfalls in content that has passed [`check`] or [`values`].
pub(crate) fn pitfalls(format: DocumentFormat, text: &str, memory: usize) -> Vec<ContentWarning> {
    let mut reading = ContentReading::new(memory);
    // A reader that stops in well-formed content reports the reason as a pitfall.
    read(format, text, &mut reading).unwrap_or_default();
    reading.findings.into_warnings(text.trim_start_matches(BOM))
}

/// Counts the keys in `after` that `before` lacks. Invalid text has the keys before its error.
pub(crate) fn count_added_keys(format: DocumentFormat, before: &[u8], after: &[u8]) -> usize {
    let paths = |content| {
        let text = String::from_utf8_lossy(content);
        let mut reading = ContentReading::new(TREE_MEMORY);
        reading.findings.ignore_duplicates();
        reading.paths.get_or_insert_default();
        read(format, &text, &mut reading).unwrap_or_default();
        reading.paths.unwrap_or_default()
    };
    if format.has_keys() { paths(after).difference(&paths(before)).count() } else { 0 }
}

pub(crate) fn tree(
    format: Option<DocumentFormat>,
    content: &[u8],
) -> Result<SourceTree<'_>, UnreadableContent> {
    build_tree(format, content, ContentReading::new(TREE_MEMORY))
}

/// Like [`tree`], but faster, because its pitfalls and comments are incomplete.
pub(crate) fn bare_tree(
    format: Option<DocumentFormat>,
    content: &[u8],
) -> Result<SourceTree<'_>, UnreadableContent> {
    let mut reading = ContentReading::new(TREE_MEMORY);
    reading.skips_checks = true;
    build_tree(format, content, reading)
}

fn build_tree<'a>(
    format: Option<DocumentFormat>,
    content: &'a [u8],
    mut reading: ContentReading<'a>,
) -> Result<SourceTree<'a>, UnreadableContent> {
    if content.len() > MAX_TREE_CONTENT_BYTES {
        return Err(UnreadableContent::TooLarge);
    }
    let format = format.filter(|it| it.has_keys()).ok_or(UnreadableContent::Malformed)?;
    reading.tree = Some(SourceTree::new(format));
    read(format, str::from_utf8(content).map_err(malformed)?, &mut reading)?;
    let mut tree = reading.tree.ok_or(UnreadableContent::Malformed)?;
    tree.pitfalls = reading.findings.counts;
    Ok(tree)
}

/// Returns the positions in each document. `code` is the tree's text with blanks for comments.
pub(super) fn outline(tree: &SourceTree<'_>, code: &str) -> Option<Vec<OutlineEntry>> {
    // A TOML table can be spread over the text, so its tree does not follow the lines.
    if tree.format == Toml {
        Some(vec![toml::outline::read(code)?])
    } else {
        outline::read(tree, code)
    }
}

/// Entry point of the fuzz target `pitfalls`. The checks never panic.
pub fn fuzz(bytes: &[u8]) {
    for format in DocumentFormat::KEYED.into_iter().chain([Xml]) {
        drop(inspect(format, String::from_utf8_lossy(bytes).as_bytes(), TREE_MEMORY));
        assert_eq!(count_added_keys(format, bytes, bytes), 0);
    }
}
