//! Lines, indentation and comments of a config's text. Offsets are in bytes.

use std::collections::HashMap;
use std::ops::Range;
use std::slice::SliceIndex;

use crate::codec::line_column::lines;

/// The byte order mark, which some editors prepend.
pub(crate) const BOM: char = '\u{feff}';
const BLANKS: [char; 2] = [' ', '\t'];
pub(super) const LINE_BREAKS: [char; 2] = ['\n', '\r'];
/// Maximum indentation that is copied to new lines, which limits the growth of the text.
const MAX_INDENT_BYTES: usize = 128;

/// Returns a part of the text, or "" if the range is invalid.
pub(crate) fn slice(text: &str, range: impl SliceIndex<str, Output = str>) -> &str {
    text.get(range).unwrap_or_default()
}

/// Returns the offset of the first line break at or after `at`.
pub(crate) fn line_end(text: &str, at: usize) -> usize {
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

/// Replaces every byte of the sorted `comments` with a space, which keeps all offsets.
pub(super) fn blank(text: &str, comments: impl Iterator<Item = Range<usize>>) -> String {
    let mut code = String::with_capacity(text.len());
    for comment in comments {
        code.push_str(slice(text, code.len()..comment.start));
        code.extend(std::iter::repeat_n(' ', comment.len()));
    }
    code.push_str(slice(text, code.len()..));
    code
}

/// Removes the sorted `comments`, and the lines that have nothing else.
pub(super) fn remove_comments(text: &str, comments: &[Range<usize>]) -> String {
    let mut result = String::new();
    let mut at = 0;
    for comment in comments {
        result.push_str(slice(text, at..before_blanks(text, comment.start)));
        at = comment.end;
        // Blank lines after a comment line would become part of a block scalar above it.
        let is_whole_line = indentation(text, comment.start).is_some();
        while is_whole_line && slice(text, after_blanks(text, at)..).starts_with(LINE_BREAKS) {
            at = next_line(text, at);
        }
    }
    result + slice(text, at..)
}

/// Copies the comments of a list to the lines that its `new` version still has. `code` is the `old`
/// version after [`blank`].
pub(super) fn keep_comments(old: &str, code: &str, new: &str) -> String {
    fn item(line: &str) -> &str {
        line.trim().trim_end_matches(',')
    }
    let mut comments = HashMap::new();
    let mut above = String::new();
    for (at, line) in lines(code) {
        let comment = reindent(slice(old, at + line.trim_end().len()..at + line.len()), "", "");
        let comment = comment.trim_end().to_owned();
        if !line.trim().is_empty() {
            comments.entry(item(line)).or_insert((std::mem::take(&mut above), comment));
        } else if !comment.is_empty() {
            above.extend([&comment, "\n"]);
        }
    }
    let lines = new.split('\n').map(|line| {
        let (above, after) = comments.remove(item(line)).unwrap_or_default();
        format!("{above}{line}{after}")
    });
    lines.collect::<Vec<_>>().join("\n")
}
