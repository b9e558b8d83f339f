//! Removes the source's comments. A plan does not show them, and no rule recognizes every secret in
//! free text.

use std::ops::Range;

use serde_saphyr::granit_parser::{Event, Parser};
use toml_parser::Source;
use toml_parser::lexer::TokenKind;

use super::format::KeyedFormat;
use super::keys::KeyedText;
use super::text::{
    after_blanks, before_blanks, indentation, is_document_separator, line_end, next_line, slice,
};

/// Returns the text without comments. The caller verifies that the values are unchanged.
pub(super) fn without_comments(source: &KeyedText) -> String {
    let text = &source.text;
    let (mut result, mut at) = (String::new(), 0);
    for start in comment_starts(source) {
        result.push_str(slice(text, at..before_blanks(text, start)));
        at = line_end(text, start);
        // Blank lines after a comment line would become part of a block scalar above it.
        let is_whole_line = indentation(text, start).is_some();
        while is_whole_line && at < text.len() && after_blanks(text, at) == line_end(text, at) {
            at = next_line(text, at);
        }
    }
    result + slice(text, at..)
}

fn comment_starts(KeyedText { format, text, documents, .. }: &KeyedText) -> Vec<usize> {
    match format {
        KeyedFormat::Json => Vec::new(),
        KeyedFormat::Yaml => {
            let events = Parser::new_from_str(text).map_while(Result::ok);
            let scalars = events.filter(
                |(event, _)| matches!(event, Event::Scalar(value, ..) if value.contains('#')),
            );
            marks_outside(text, &['#'], scalars.filter_map(|(_, span)| span.byte_range()))
        }
        KeyedFormat::Toml => {
            let comments = Source::new(text).lex().filter(|it| it.kind() == TokenKind::Comment);
            comments.map(|it| it.span().start()).collect()
        }
        KeyedFormat::Properties => {
            let entries = documents.iter().flat_map(|it| &it.children);
            let mut starts = marks_outside(text, &['#', '!'], entries.map(|it| it.span.clone()));
            starts.retain(|at| {
                !is_document_separator(slice(text, before_blanks(text, *at)..line_end(text, *at)))
            });
            starts
        }
    }
}

/// Returns the offset of each line's first mark that starts a word outside the sorted `values`.
fn marks_outside(
    text: &str,
    marks: &[char],
    values: impl Iterator<Item = Range<usize>>,
) -> Vec<usize> {
    let (mut values, mut starts, mut end) = (values.peekable(), Vec::new(), 0);
    for (at, _) in text.match_indices(marks) {
        while values.next_if(|it| it.end <= at).is_some() {}
        let starts_word = at == 0 || slice(text, ..at).ends_with(char::is_whitespace);
        if at >= end && starts_word && values.peek().is_none_or(|it| at < it.start) {
            starts.push(at);
            end = line_end(text, at);
        }
    }
    starts
}
