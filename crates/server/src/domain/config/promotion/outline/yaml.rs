//! The outline of YAML.

use std::iter::Peekable;
use std::ops::Range;

use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle, StructureStyle};

use super::{EntryShape, OutlineEntry};
use crate::domain::config::promotion::format::KeyedFormat;
use crate::domain::config::promotion::text::{
    LINE_BREAKS, after_blanks, line_end, slice, split_comment,
};

struct YamlOutliner<'a, I: Iterator> {
    text: &'a str,
    events: Peekable<I>,
    /// The end of the last scalar, alias, colon or bracket.
    end: usize,
    /// The number of anchors and aliases so far.
    references: usize,
    is_open_ended: bool,
}

pub(super) fn read(text: &str) -> Option<Vec<OutlineEntry>> {
    let events = Parser::new_from_str(text)
        .map_while(Result::ok)
        .filter(|(event, _)| event.is_node() || is_end(event))
        .map(|(event, span)| (event, span.byte_range().unwrap_or_default()))
        .peekable();
    let mut reader = YamlOutliner { text, events, end: 0, references: 0, is_open_ended: false };
    let mut documents = Vec::new();
    while let Some((event, _)) = reader.events.peek() {
        let is_empty = matches!(event, Event::Scalar(..));
        let document = reader.node(String::new())?;
        documents.extend((!is_empty).then_some(document));
    }
    Some(documents)
}

const fn is_end(event: &Event<'_>) -> bool {
    matches!(event, Event::MappingEnd | Event::SequenceEnd)
}

impl<'a, I: Iterator<Item = (Event<'a>, Range<usize>)>> YamlOutliner<'a, I> {
    fn node(&mut self, path: String) -> Option<OutlineEntry> {
        let (event, span) = self.events.next()?;
        let (mut shape, mut children) = (EntryShape::Value, Vec::new());
        self.references += usize::from(event.anchor_id().is_some());
        let references = self.references;
        self.is_open_ended = false;
        if let Event::Scalar(value, style, ..) = &event {
            self.scalar(value, *style, span.clone());
        } else if let Event::MappingStart(style, _, tag) = &event {
            let is_flow = *style == StructureStyle::Flow;
            while !self.take_end(*style) {
                children.push(self.pair(&path, *style)?);
            }
            if tag.is_none() || path.is_empty() {
                shape = if is_flow { EntryShape::Braces } else { EntryShape::Lines };
            } else {
                children.clear();
            }
        } else if let Event::SequenceStart(style, ..) = &event {
            while !self.take_end(*style) {
                let end = self.end;
                self.node(String::new())?;
                // An omitted item ends with its dash.
                if self.end == end {
                    self.end += slice(self.text, end..).find('-').map_or(0, |at| at + 1);
                }
            }
        } else {
            self.references += 1;
            self.end = span.end;
        }
        Some(OutlineEntry {
            children,
            has_references: self.references > references,
            is_open_ended: self.is_open_ended,
            ..OutlineEntry::new(path, shape, span.start.min(self.end)..self.end)
        })
    }

    fn scalar(&mut self, value: &str, style: ScalarStyle, span: Range<usize>) {
        let source = slice(self.text, span.clone());
        // The parser gives an omitted value the span of a neighboring token.
        if style == ScalarStyle::Plain && (value.is_empty() || value == "~" && source != "~") {
            return;
        }
        self.end = slice(self.text, ..span.end).trim_ascii_end().len();
        self.is_open_ended = matches!(style, ScalarStyle::Literal | ScalarStyle::Folded)
            && (value.ends_with("\n\n") || line_end(self.text, self.end) == self.text.len());
    }

    fn take_end(&mut self, style: StructureStyle) -> bool {
        let Some((_, span)) = self.events.next_if(|(event, _)| is_end(event)) else { return false };
        if style == StructureStyle::Flow {
            self.end = span.start + 1;
        }
        true
    }

    fn pair(&mut self, parent: &str, style: StructureStyle) -> Option<OutlineEntry> {
        let text = self.text;
        let (Event::Scalar(name, ..), key) = self.events.next()? else { return None };
        let key_end = self.skip_colon_and_anchor(key.end);
        self.end = key_end;
        let mut entry = self.node(KeyedFormat::Yaml.child_path(parent, &name))?;
        let start = after_blanks(text, key_end).min(self.end);
        let is_below = slice(text, key_end..entry.span.start).contains(LINE_BREAKS);
        if style != StructureStyle::Flow && is_below && entry.shape != EntryShape::Braces {
            let body = line_end(text, key_end)..line_end(text, self.end);
            let end = key_end + split_comment(slice(text, key_end..body.start)).0.len();
            (entry.value, entry.body) = (start.min(end)..end, Some(body));
        } else if entry.shape != EntryShape::Braces {
            entry.value = start..self.end;
        }
        // Keys can be added below a key without a value.
        if style != StructureStyle::Flow && self.end == key_end {
            entry.shape = EntryShape::Lines;
        }
        Some(OutlineEntry { span: key.start..self.end, ..entry })
    }

    fn skip_colon_and_anchor(&self, key_end: usize) -> usize {
        let colon = after_blanks(self.text, key_end);
        if !slice(self.text, colon..).starts_with(':') {
            return key_end;
        }
        let next = after_blanks(self.text, colon + 1);
        let Some(anchor) = slice(self.text, next..).strip_prefix('&') else { return colon + 1 };
        next + 1 + anchor.find([' ', '\t', '\r', '\n', ',', '}']).unwrap_or(anchor.len())
    }
}
