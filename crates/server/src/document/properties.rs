//! Reads properties files, in which nearly any text is well-formed.

use std::ops::Range;

use super::error::{SyntaxError, UnreadableContent};
use super::findings::Findings;
use super::format::list_name;
use super::pitfall::Pitfall;
use super::reading::ContentReading;
use super::text::{LINE_BREAKS, line_end, slice};
use super::tree::{EntryShape, NodeLayout, SourceNode, SourceScalar};
use super::value;
use crate::codec::line_column::lines;
use crate::codec::properties::{Property, WHITESPACE as SPACE, logical_lines};

/// Checks for the only possible error: a Unicode escape without four hexadecimal digits.
pub(super) fn check(text: &str) -> Result<(), SyntaxError> {
    for span in logical_lines(text).map(|it| it.span) {
        let source = slice(text, span.clone());
        let digits = |at| slice(source, at..).bytes().take(4).filter(u8::is_ascii_hexdigit).count();
        let is_malformed = |&(at, escaped): &(usize, _)| escaped == Some('u') && digits(at + 2) < 4;
        if let Some((at, _)) = value::escapes(source).find(is_malformed) {
            let reason = "invalid properties: malformed \\uxxxx escape";
            return Err(SyntaxError::new(reason, text, span.start + at));
        }
    }
    Ok(())
}

pub(super) fn read<'a>(
    text: &'a str,
    out: &mut ContentReading<'a>,
) -> Result<(), UnreadableContent> {
    let mut end = 0;
    let mut previous = "";
    let mut result = Ok(());
    for line in logical_lines(text) {
        let at = line.span.start;
        let first_end = line_end(text, line.span.start);
        if read_gap(text, end..at, out) || out.depth() == 0 {
            out.close(end);
            out.add(SourceNode::Mapping(Vec::new()), NodeLayout::new(EntryShape::Lines, at..at))?;
        }
        end = line.span.end;
        let is_nested =
            slice(text, ..at).ends_with(SPACE) && value::after_name(previous) == Some(":");
        previous = check_lines(at, slice(text, at..end), &mut out.findings);
        let Ok(property) = line.parse() else {
            out.findings.add(at, Pitfall::Escape);
            result = Err(UnreadableContent::Malformed);
            continue;
        };
        check_property(at, slice(text, at..first_end), &property, is_nested, &mut out.findings);
        let Property { key, value, written_value, has_separator, .. } = property;
        let value_at = at + line.text.len() - written_value.len();
        let is_simple = (has_separator || !value.is_empty())
            && !key.is_empty()
            && list_name(&key).is_none()
            && (value_at < first_end || end == first_end);
        let shape = if is_simple { EntryShape::Value } else { EntryShape::Statement };
        let layout = NodeLayout { is_bare: !has_separator, ..(at..value_at).into() };
        out.add(SourceNode::Scalar(SourceScalar::name(key)), layout)?;
        let is_open_ended = line.is_dangling && end == text.len();
        let layout = NodeLayout { is_open_ended, ..NodeLayout::new(shape, value_at..end) };
        let scalar = SourceScalar { value: value.into(), written: written_value.into() };
        out.add(SourceNode::Scalar(scalar), layout)?;
    }
    out.close(end);
    read_gap(text, end..text.len(), out);
    result
}

fn comment_mark(line: &str) -> Option<char> {
    line.trim_start_matches(SPACE).chars().next().filter(|it| matches!(it, '#' | '!'))
}

fn is_separator(line: &str) -> bool {
    matches!(line.trim_end_matches(SPACE), "#---" | "!---")
}

/// Reads the comments between two properties, and returns whether a document starts there. Spring
/// Boot ignores a separator directly below a comment with the same mark, or above any comment.
fn read_gap(text: &str, gap: Range<usize>, out: &mut ContentReading<'_>) -> bool {
    let all = || lines(slice(text, gap.clone())).map(|(at, line)| (gap.start + at, line));
    let mut separator = None;
    let mut previous_mark = None;
    for (at, line) in all() {
        if is_separator(line) && comment_mark(line) != previous_mark {
            separator = Some(at);
        } else {
            previous_mark = comment_mark(line);
            separator.take_if(|_| previous_mark.is_some());
        }
    }
    let comments = all().filter(|(at, it)| comment_mark(it).is_some() && Some(*at) != separator);
    out.add_comments(comments.map(|(at, line)| at..at + line.len()));
    separator.is_some()
}

/// Returns whether joining two texts would put a separator directly below a comment.
pub(super) fn needs_blank_line(before: &str, after: &str) -> bool {
    let before = before.strip_suffix("\r\n").or_else(|| before.strip_suffix(LINE_BREAKS));
    is_separator(slice(after, ..line_end(after, 0)))
        && before.and_then(|it| comment_mark(it.rsplit(LINE_BREAKS).next()?)).is_some()
}

/// Checks a property whose first line is `source`.
fn check_property(
    at: usize,
    source: &str,
    property: &Property,
    is_nested: bool,
    findings: &mut Findings,
) {
    let is_malformed = is_nested || !property.has_separator || property.key.is_empty();
    findings.add(at, value::text(&property.key).or(is_malformed.then_some(Pitfall::NotAProperty)));
    let Some((_, written)) = source.split_once(['=', ':']) else { return };
    let written = written.trim_start_matches(SPACE);
    let pitfall = value::escaped_text(written).or_else(|| value::literal_quotes(written));
    // A continuation line may close the placeholder.
    if pitfall != Some(Pitfall::UnclosedPlaceholder) || value::text(&property.value) == pitfall {
        findings.add(at + source.len() - written.len(), pitfall);
    }
    if !property.value.is_empty() && written.ends_with(SPACE) {
        findings.add(at + source.trim_end_matches(SPACE).len(), Pitfall::TrailingWhitespace);
    }
    // `#{` starts a Spring expression.
    let comment = written
        .match_indices('#')
        .map(|(offset, _)| written.split_at(offset))
        .find(|(before, comment)| before.ends_with(SPACE) && !comment.starts_with("#{"));
    if let Some((_, comment)) = comment {
        findings.add(at + source.len() - comment.len(), Pitfall::InlineComment);
    }
}

/// Checks the backslashes in the lines of a property, and returns its last line.
fn check_lines<'a>(start: usize, property: &'a str, findings: &mut Findings) -> &'a str {
    let mut previous = "";
    for (offset, line) in lines(property) {
        let at = start + offset;
        // After punctuation, the author meant to continue a list or a URL.
        let is_cut = offset > 0
            && !previous.trim_end_matches('\\').ends_with([' ', ',', ';', '&', '?', '='])
            && value::after_name(line).is_some_and(|it| it.trim_start().starts_with('='));
        findings.add(at, is_cut.then_some(Pitfall::JoinedLine));
        // A backslash before a character that needs none is lost, as in a regular expression.
        let is_lost = |it: char| !"\\tnrfu=:#!\"'/, \t".contains(it);
        if let Some((offset, _)) = value::escapes(line).find(|(_, it)| it.is_some_and(is_lost)) {
            findings.add(at + offset, Pitfall::Backslash);
        }
        previous = line.trim_start_matches(SPACE);
    }
    previous
}
