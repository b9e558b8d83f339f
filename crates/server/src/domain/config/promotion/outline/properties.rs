//! The outline of properties. As in Spring Boot, the line `#---` separates documents.

use super::{EntryShape, OutlineEntry};
use crate::codec::properties::{self, Property};
use crate::domain::config::promotion::format::KeyedFormat;
use crate::domain::config::promotion::text::{
    after_blanks, is_document_separator, line_end, next_line, slice,
};

pub(super) fn read(text: &str) -> Option<Vec<OutlineEntry>> {
    let mut documents = Vec::new();
    let (mut line, mut at) = (1, 0);
    for property in properties::parse(text) {
        let property = property.ok()?;
        let mut starts_document = documents.is_empty();
        while line < property.line {
            let skipped = slice(text, at..line_end(text, at));
            starts_document |= is_document_separator(skipped);
            (line, at) = (line + 1, next_line(text, at));
        }
        documents.extend(starts_document.then(|| OutlineEntry::empty_document(at)));
        documents.last_mut()?.children.push(entry(text, after_blanks(text, at), &property));
    }
    Some(documents)
}

fn entry(text: &str, start: usize, property: &Property) -> OutlineEntry {
    let first_end = line_end(text, start);
    let (mut end, mut joined_bytes) = (first_end, first_end - start);
    let mut is_open_ended = false;
    while !is_open_ended
        && slice(text, ..end).bytes().rev().take_while(|it| *it == b'\\').count() % 2 == 1
    {
        let continuation = after_blanks(text, next_line(text, end));
        is_open_ended = continuation == text.len();
        end = line_end(text, continuation);
        joined_bytes = joined_bytes + (end - continuation) - 1;
    }
    let value = start + joined_bytes.saturating_sub(property.written_value.len())..end;
    let path = KeyedFormat::Properties.child_path("", &property.key);
    let has_value = property.has_separator || !property.value.is_empty();
    let is_simple = has_value && path == property.key && value.start <= first_end;
    let shape = if is_simple { EntryShape::Value } else { EntryShape::Statement };
    OutlineEntry { value, is_open_ended, ..OutlineEntry::new(path, shape, start..end) }
}
