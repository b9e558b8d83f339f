//! Parser for Java properties files, with the rules of `java.util.Properties.load`.

use std::ops::Range;

use thiserror::Error;

use super::line_column::lines;

/// The only characters that Java treats as whitespace in a properties file.
pub(crate) const WHITESPACE: [char; 3] = [' ', '\t', '\u{c}'];

/// One key and its value, with escape sequences resolved.
#[derive(Debug, PartialEq, Eq)]
pub struct Property {
    /// The line on which the key starts, counted from 1.
    pub line: usize,
    pub key: String,
    pub value: String,
    /// The value with its escape sequences, and with continuation lines joined.
    pub(crate) written_value: String,
    /// Whether the source is a single `key=value` line without a backslash, which means the same in
    /// other line-based formats.
    pub is_plain: bool,
    /// Whether `=` or `:` follows the key, rather than only whitespace or nothing.
    pub(crate) has_separator: bool,
}

/// An escape sequence that does not produce valid text.
#[derive(Debug, Error, PartialEq, Eq)]
pub enum PropertiesError {
    #[error(
        "line {0}: \\u must be followed by four hexadecimal digits; write \\\\ for a literal backslash"
    )]
    MalformedEscape(usize),
    /// A lone UTF-16 surrogate. Java accepts it, but UTF-8 cannot represent it.
    #[error("line {0}: a \\u escape contains half of a UTF-16 surrogate pair; add the other half")]
    UnpairedSurrogate(usize),
}

/// Returns the properties in file order, including repeated keys.
pub fn parse(text: &str) -> impl Iterator<Item = Result<Property, PropertiesError>> {
    logical_lines(text).map(|line| line.parse())
}

/// A line with its continuation lines appended.
#[derive(Default)]
pub(crate) struct LogicalLine {
    number: usize,
    pub(crate) text: String,
    /// From the start of the key to the end of the last continuation line.
    pub(crate) span: Range<usize>,
    is_continued: bool,
    /// Whether no text follows the last backslash that continues the line.
    pub(crate) is_dangling: bool,
}

/// Iterates over the lines that are neither blank nor a comment.
pub(crate) fn logical_lines(text: &str) -> impl Iterator<Item = LogicalLine> {
    let mut lines = (1..).zip(lines(text));
    std::iter::from_fn(move || logical_line(&mut lines))
}

fn logical_line<'a>(
    lines: &mut impl Iterator<Item = (usize, (usize, &'a str))>,
) -> Option<LogicalLine> {
    let mut logical = LogicalLine::default();
    for (number, (start, line)) in lines {
        logical.span.end = start + line.len();
        let line = line.trim_start_matches(WHITESPACE);
        if logical.text.is_empty() {
            if line.is_empty() || line.starts_with(['#', '!']) {
                continue;
            }
            logical.number = number;
            logical.span.start = logical.span.end - line.len();
        }
        logical.text.push_str(line);
        let backslashes = line.bytes().rev().take_while(|byte| *byte == b'\\').count();
        logical.is_dangling = line.is_empty() || backslashes % 2 == 1;
        if backslashes % 2 == 0 {
            break;
        }
        logical.text.pop();
        logical.is_continued = true;
    }
    (!logical.text.is_empty()).then_some(logical)
}

impl LogicalLine {
    pub(crate) fn parse(&self) -> Result<Property, PropertiesError> {
        let mut is_escaped = false;
        let key_end = self.text.char_indices().find(|&(_, c)| {
            let is_separator = !is_escaped && (matches!(c, '=' | ':') || WHITESPACE.contains(&c));
            is_escaped = !is_escaped && c == '\\';
            is_separator
        });
        let (key, rest) = self.text.split_at(key_end.map_or(self.text.len(), |(at, _)| at));
        let rest = rest.trim_start_matches(WHITESPACE);
        let value = rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start_matches(WHITESPACE);
        Ok(Property {
            line: self.number,
            key: unescape(key, self.number)?,
            value: unescape(value, self.number)?,
            written_value: value.to_owned(),
            has_separator: rest.starts_with(['=', ':']),
            is_plain: rest.starts_with('=') && !self.is_continued && !self.text.contains('\\'),
        })
    }
}

fn unescape(text: &str, line: usize) -> Result<String, PropertiesError> {
    if !text.contains('\\') {
        return Ok(text.to_owned());
    }
    // `\u` escapes are UTF-16 code units: two of them can form one character.
    let mut units = Vec::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let c = match (c == '\\').then(|| chars.next()).flatten() {
            Some('u') => {
                let unit =
                    (0..4).try_fold(0, |unit, _| Some(unit * 16 + chars.next()?.to_digit(16)?));
                let unit = unit.and_then(|unit: u32| u16::try_from(unit).ok());
                units.push(unit.ok_or(PropertiesError::MalformedEscape(line))?);
                continue;
            }
            Some('t') => '\t',
            Some('n') => '\n',
            Some('f') => '\u{c}',
            Some('r') => '\r',
            Some(escaped) => escaped,
            None => c,
        };
        units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16(&units).map_err(|_| PropertiesError::UnpairedSurrogate(line))
}

/// Entry point of the fuzz target `properties`. Parsing never panics, and a property that is written
/// back with `\u` escapes parses to the same key and value.
pub fn fuzz(bytes: &[u8]) {
    let escape = |text: &str| -> String {
        text.encode_utf16().map(|unit| format!("\\u{unit:04x}")).collect()
    };
    for property in parse(&String::from_utf8_lossy(bytes)).flatten() {
        let written = format!("{}={}", escape(&property.key), escape(&property.value));
        let again: Vec<_> = parse(&written).flatten().map(|it| (it.key, it.value)).collect();
        assert_eq!(again, [(property.key, property.value)]);
    }
}
