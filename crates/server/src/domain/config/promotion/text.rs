//! Lines, indentation and comments of a config's text. Offsets are in bytes.

use std::collections::{HashMap, HashSet};
use std::slice::SliceIndex;

pub(super) const BLANKS: [char; 2] = [' ', '\t'];
pub(super) const LINE_BREAKS: [char; 2] = ['\n', '\r'];
/// Maximum indentation that is copied to new lines, which limits the growth of the text.
const MAX_INDENT_BYTES: usize = 128;

/// Returns a part of the text, or "" if the range is invalid.
pub(super) fn slice(text: &str, range: impl SliceIndex<str, Output = str>) -> &str {
    text.get(range).unwrap_or_default()
}

/// Returns the offset of the first line break at or after `at`.
pub(super) fn line_end(text: &str, at: usize) -> usize {
    slice(text, at..).find(LINE_BREAKS).map_or(text.len(), |length| at + length)
}

pub(super) fn next_line(text: &str, at: usize) -> usize {
    let end = line_end(text, at);
    text.len().min(end + if slice(text, end..).starts_with("\r\n") { 2 } else { 1 })
}

/// Returns the line break that ends the first line.
pub(super) fn line_break(text: &str) -> &str {
    let found = slice(text, line_end(text, 0)..next_line(text, 0));
    if found.is_empty() { "\n" } else { found }
}

/// Returns the offset after the blanks that start at `at`.
pub(super) fn after_blanks(text: &str, at: usize) -> usize {
    text.len() - slice(text, at..).trim_start_matches(BLANKS).len()
}

/// Returns the offset of the blanks that end at `at`.
pub(super) fn before_blanks(text: &str, at: usize) -> usize {
    slice(text, ..at).trim_end_matches(BLANKS).len()
}

/// Returns the indentation before `at`, or `None` if other text precedes it on its line.
pub(super) fn indentation(text: &str, at: usize) -> Option<&str> {
    let start = before_blanks(text, at);
    let is_first = start == 0 || slice(text, ..start).ends_with(LINE_BREAKS);
    is_first.then(|| slice(text, start..at.min(start + MAX_INDENT_BYTES)))
}

/// Replaces the indentation `from` with `to` in all lines but the first, and joins them with `\n`.
pub(super) fn reindent(text: &str, from: &str, to: &str) -> String {
    let text = text.replace("\r\n", "\n");
    let lines = text.split(LINE_BREAKS).enumerate().map(|(index, line)| {
        let rest = line.strip_prefix(from).filter(|_| index > 0 && !line.is_empty());
        rest.map_or_else(|| line.to_owned(), |rest| format!("{to}{rest}"))
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Returns whether a comment line separates the documents of properties, as in Spring Boot.
pub(super) fn is_document_separator(line: &str) -> bool {
    matches!(line.trim_end(), "#---" | "!---")
}

/// Splits a line before the blanks that precede its comment.
pub(super) fn split_comment(line: &str) -> (&str, &str) {
    let mut marks = line.match_indices('#').map(|(at, _)| at);
    let mark = marks.find(|at| *at == 0 || slice(line, ..*at).ends_with(BLANKS));
    line.split_at(before_blanks(line, mark.unwrap_or(line.len())))
}

/// Copies the comments of a list to the lines that its `new` version still has.
pub(super) fn keep_comments(old: &str, new: &str) -> String {
    fn item(line: &str) -> &str {
        line.trim().trim_end_matches(',')
    }
    // In a multi-line string, `#` starts no comment.
    let starts_string = |line: &str| {
        split_comment(line).0.trim_end_matches(['-', '+']).ends_with(['|', '>'])
            || line.contains("\"\"\"")
            || line.contains("'''")
    };
    if old.lines().any(starts_string) {
        return new.to_owned();
    }
    let present: HashSet<_> = new.lines().map(str::trim).collect();
    let (mut comments, mut above) = (HashMap::new(), String::new());
    for line in old.lines() {
        let (code, comment) = split_comment(line);
        if !code.is_empty() {
            let after = if present.contains(line.trim()) { "" } else { comment };
            comments.entry(item(code)).or_insert((std::mem::take(&mut above), after));
        } else if !comment.trim().is_empty() && !present.contains(line.trim()) {
            above.extend([line, "\n"]);
        }
    }
    let lines = new.split('\n').map(|line| {
        let (above, after) = comments.remove(item(line)).unwrap_or_default();
        format!("{above}{line}{after}")
    });
    lines.collect::<Vec<_>>().join("\n")
}
