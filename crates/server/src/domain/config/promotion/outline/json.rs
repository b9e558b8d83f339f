//! The outline of JSON.

use serde_json::value::RawValue;

use super::{EntryShape, OutlineEntry};
use crate::domain::config::promotion::format::KeyedFormat;
use crate::domain::config::promotion::text::slice;

/// Reads the first value at or after `at`.
pub(super) fn read(text: &str, at: usize, path: String) -> Option<OutlineEntry> {
    let start = next_token(text, at);
    if !slice(text, start..).starts_with('{') {
        let end = start + raw_value(text, start)?.len();
        return Some(OutlineEntry::new(path, EntryShape::Value, start..end));
    }
    let (mut children, mut at) = (Vec::new(), next_token(text, start + 1));
    while !slice(text, at..).starts_with('}') {
        let key = raw_value(text, at)?;
        let name: String = serde_json::from_str(key).ok()?;
        let mut child = read(text, at + key.len(), KeyedFormat::Json.child_path(&path, &name))?;
        child.span.start = at;
        at = next_token(text, child.span.end);
        children.push(child);
    }
    Some(OutlineEntry { children, ..OutlineEntry::new(path, EntryShape::Braces, start..at + 1) })
}

fn next_token(text: &str, at: usize) -> usize {
    text.len() - slice(text, at..).trim_start_matches([' ', '\t', '\r', '\n', ',', ':']).len()
}

fn raw_value(text: &str, at: usize) -> Option<&str> {
    let mut values = serde_json::Deserializer::from_str(slice(text, at..)).into_iter();
    values.next()?.ok().map(RawValue::get)
}
