//! Terminal output: tables, JSON and error messages.

use std::io::{ErrorKind, Write as _};

use anyhow::{Context as _, Result};
use serde::Serialize;
use serde_json::{Value, json};
use unicode_width::UnicodeWidthStr as _;

use super::screen;
pub(crate) use super::screen::escape_control_chars;

/// Prints progress or a preview. A write error must not interrupt the command, and recurs in
/// [`print_result`].
pub(crate) fn print(text: &str) {
    drop(print_result(text));
}

/// Prints a command's result. Returns false if the reader has closed the pipe, as `| head` does, which
/// is not a failure.
pub(crate) fn print_result(text: &str) -> Result<bool> {
    match screen::write(std::io::stdout().lock(), text) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
        written => {
            written.map(|()| true).context("the command ran, but its output could not be written")
        }
    }
}

/// Prints the result of a command that has written its data to a stream.
pub(crate) fn print_summary(text: &str) {
    drop(screen::write(std::io::stderr().lock(), text));
}

pub(crate) fn print_error(text: &str) {
    drop(writeln!(std::io::stderr().lock(), "quorate: {}", escape_control_chars(text)));
}

/// Builds a table row.
pub(crate) fn row<const N: usize, T: Into<String>>(cells: [T; N]) -> Vec<String> {
    cells.into_iter().map(Into::into).collect()
}

/// Formats a value as JSON, except that a string has no quotes and null becomes `-`.
pub(crate) fn plain_text(value: &impl Serialize) -> String {
    match json!(value) {
        Value::Null => "-".to_owned(),
        Value::String(text) => text,
        other @ (Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_)) => {
            other.to_string()
        }
    }
}

/// Returns `text`, or `-` if it is empty.
pub(crate) const fn or_dash(text: &str) -> &str {
    if text.is_empty() { "-" } else { text }
}

pub(crate) const fn yes_or_no(value: bool) -> &'static str {
    if value { "yes" } else { "no" }
}

/// Formats the output of `--json`.
pub(crate) fn pretty_json(value: &impl Serialize) -> String {
    format!("{:#}\n", json!(value))
}

/// Formats rows with each column as wide as its widest cell.
pub(crate) fn table(rows: &[Vec<String>]) -> String {
    let cell = |cell: &String| escape_control_chars(cell).replace('\n', "\\n");
    let rows: Vec<Vec<String>> = rows.iter().map(|row| row.iter().map(cell).collect()).collect();
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let widest = |column: usize| {
        rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.width()).max().unwrap_or(0)
    };
    let widths: Vec<_> = (0..columns).map(widest).collect();
    let mut out = String::new();
    for row in &rows {
        let padded = |(cell, widest): (&String, &usize)| {
            format!("{cell}{}", " ".repeat(widest.saturating_sub(cell.width())))
        };
        let cells: Vec<_> = row.iter().zip(&widths).map(padded).collect();
        out.push_str(cells.join("  ").trim_end());
        out.push('\n');
    }
    out
}

/// Returns the note that follows a truncated list, or "".
pub(crate) const fn truncation_note(is_truncated: bool) -> &'static str {
    if is_truncated { "the list is truncated: raise --limit to see more rows\n" } else { "" }
}

/// Formats a count with its noun, such as "1 client" or "2 clients".
pub(crate) fn pluralize(count: impl TryInto<u64>, noun: &str) -> String {
    let count = count.try_into().unwrap_or(u64::MAX);
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_aligns_columns_and_escapes_cells() {
        let rows = [vec!["a".to_owned(), "bb".to_owned()], vec!["ccc".to_owned(), "d".to_owned()]];
        assert_eq!(table(&rows), "a    bb\nccc  d\n");
        let wide = [["开发", "x"], ["dev", "y"]].map(row);
        assert_eq!(table(&wide), "开发  x\ndev   y\n");
        assert_eq!(table(&[row(["a\u{202e}b\u{2067}"])]), "a\\u{202e}b\\u{2067}\n");
        let combining = [["e\u{301}", "x"], ["ab", "y"]].map(row);
        assert_eq!(table(&combining), "e\u{301}   x\nab  y\n");
        assert_eq!(table(&[vec!["a\nb\u{1b}[2J".to_owned()]]), "a\\nb\\u{1b}[2J\n");
        assert_eq!(escape_control_chars("a\tb\r\n\u{1b}[2J"), "a\tb\\r\n\\u{1b}[2J");
    }
}
