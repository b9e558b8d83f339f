//! Parses JSON within a memory limit.
//!
//! A tree of values takes up to 150 times the memory of its text, so a limit on bytes is not
//! enough. One pass over the text computes the tree's size before anything is allocated.

use memchr::{memchr, memchr2};
use serde::de::{DeserializeOwned, Error as _};

/// Maximum size of the tree of a request body or parameter.
pub(crate) const REQUEST_MEMORY: usize = 16 << 20;
/// Maximum ratio of the size of a tree to the size of its text.
pub(crate) const MAX_GROWTH: usize = 150;
/// The allocator's overhead for a string.
pub(crate) const STRING_BYTES: usize = 16;
/// `serde_json` parses the string under this key as JSON, with a new limit on nesting. That would
/// bypass every bound, and can overflow the stack.
pub(crate) const RAW_VALUE_KEY: &str = "$serde_json::private::RawValue";
/// `serde_json` builds no value below this depth.
const MAX_DEPTH: usize = 128;
/// Maximum length of a string that a type error quotes.
const MAX_QUOTED_BYTES: usize = 64 * 1024;
/// The text that stands for a longer string in a type error.
const LONG_STRING: &str = "<long string>";

/// The reason a document is too costly to parse.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ParseLimit {
    #[error("too many values: parsing would exceed the memory limit of {} MiB", .0 >> 20)]
    Memory(usize),
    #[error("aliases expand to more than the limit of {0} values")]
    Aliases(usize),
    #[error("the key {RAW_VALUE_KEY} is not allowed")]
    ReservedKey,
}

/// Rewords the error for the parser's limit on nesting, whose message lacks the number. Returns
/// `None` for any other error.
fn nesting_error(error: &serde_json::Error) -> Option<serde_json::Error> {
    let message = error.is_syntax().then(|| error.to_string())?;
    let position = message.strip_prefix("recursion limit exceeded")?;
    let message = format!("nesting reaches the limit of {MAX_DEPTH} levels{position}");
    Some(serde_json::Error::custom(message))
}

/// Returns a parser error whose message names the limit on nesting, if that is the cause.
pub fn name_limit(error: serde_json::Error) -> serde_json::Error {
    nesting_error(&error).unwrap_or(error)
}

/// Returns the message that [`name_limit`] would give an error.
pub(crate) fn describe(error: &serde_json::Error) -> String {
    nesting_error(error).as_ref().unwrap_or(error).to_string()
}

/// An object or array, and its number of members.
#[derive(Clone, Copy)]
pub(crate) enum JsonContainer {
    Object(usize),
    Array(usize),
}

impl JsonContainer {
    /// Returns the size of the container's own allocations, which grow by doubling.
    pub(crate) fn bytes(self) -> usize {
        const VALUE: usize = size_of::<serde_json::Value>();
        const ENTRY: usize = VALUE + size_of::<String>() + 2 * size_of::<usize>();
        match self {
            Self::Object(0) | Self::Array(0) => 0,
            Self::Object(count) => (count + count.div_ceil(7)).next_power_of_two().max(4) * ENTRY,
            Self::Array(count) => count.next_power_of_two().max(4) * VALUE,
        }
    }

    /// Adds a member, and returns the number of bytes by which the container grows.
    pub(crate) fn grow(&mut self) -> usize {
        let before = self.bytes();
        let (Self::Object(count) | Self::Array(count)) = self;
        *count += 1;
        self.bytes() - before
    }
}

/// Returns the memory that the tree of a JSON text needs besides one copy of its strings. Syntax
/// errors are left to the parser.
///
/// # Errors
/// [`ParseLimit`] as soon as the size exceeds `memory`.
pub(crate) fn tree_bytes(json: &[u8], memory: usize) -> Result<usize, ParseLimit> {
    let mut open = Vec::<JsonContainer>::new();
    let mut depth = 0_usize;
    let mut rest = json;
    let mut previous = 0;
    let mut bytes = 0;
    while let [byte, after @ ..] = rest.trim_ascii_start() {
        if matches!(previous, b'{' | b'[' | b',') && !matches!(byte, b'}' | b']') {
            let parent = open.get_mut(depth.saturating_sub(1));
            bytes += parent.map_or(0, JsonContainer::grow);
        }
        rest = after;
        match byte {
            b'"' => {
                let string;
                (string, rest) = split_string(rest);
                if previous == b'{' && is_raw_value_key(string) {
                    return Err(ParseLimit::ReservedKey);
                }
                bytes += STRING_BYTES;
            }
            b'{' | b'[' => {
                depth += 1;
                let new = if *byte == b'{' { JsonContainer::Object } else { JsonContainer::Array };
                open.extend((depth <= MAX_DEPTH).then(|| new(0)));
            }
            b'}' | b']' => {
                depth = depth.saturating_sub(1);
                open.truncate(depth);
            }
            _ => {}
        }
        if bytes > memory {
            return Err(ParseLimit::Memory(memory));
        }
        previous = *byte;
    }
    Ok(bytes)
}

/// Splits the text after an opening quote around the closing quote.
fn split_string(text: &[u8]) -> (&[u8], &[u8]) {
    let mut at = 0;
    while let Some(offset) = text.get(at..).and_then(|rest| memchr2(b'"', b'\\', rest)) {
        if let (string, [b'"', rest @ ..]) = text.split_at(at + offset) {
            return (string, rest);
        }
        at += offset + 2;
    }
    (text, &[])
}

fn is_raw_value_key(escaped: &[u8]) -> bool {
    let decode = || serde_json::from_slice::<String>(&[b"\"", escaped, b"\""].concat());
    matches!(escaped, [b'$' | b'\\', ..])
        && escaped.len() >= RAW_VALUE_KEY.len()
        && decode().is_ok_and(|key| key == RAW_VALUE_KEY)
}

/// Parses JSON if its tree fits in `memory`.
///
/// # Errors
/// The text is invalid, or exceeds a [`ParseLimit`].
pub(crate) fn parse<T: DeserializeOwned>(json: &[u8], memory: usize) -> serde_json::Result<T> {
    tree_bytes(json, memory).map_err(serde_json::Error::custom)?;
    parse_measured(json)
}

/// Parses JSON that [`tree_bytes`] has accepted.
///
/// serde quotes a misplaced string in full, at up to six times its size. A first pass without the
/// long strings finds those errors cheaply.
///
/// # Errors
/// The text is invalid.
pub(crate) fn parse_measured<T: DeserializeOwned>(json: &[u8]) -> serde_json::Result<T> {
    if let Some(outline) = without_long_strings(json)
        && let Err(error) = serde_json::from_slice::<T>(&outline)
    {
        let message = error.to_string();
        let is_misplaced = message.starts_with("invalid type") || message.starts_with("unknown ");
        if is_misplaced && message.contains(LONG_STRING) {
            return Err(error);
        }
    }
    serde_json::from_slice(json).map_err(name_limit)
}

/// Replaces each long string with [`LONG_STRING`]. Returns `None` if there is none.
fn without_long_strings(json: &[u8]) -> Option<Vec<u8>> {
    let mut outline = Vec::new();
    let mut copied = 0;
    let mut rest = json;
    while rest.len() > MAX_QUOTED_BYTES
        && let Some(quote) = memchr(b'"', rest)
    {
        let start = json.len() - rest.len() + quote + 1;
        let string;
        (string, rest) = split_string(json.get(start..)?);
        if string.len() > MAX_QUOTED_BYTES {
            outline.extend_from_slice(json.get(copied..start)?);
            outline.extend_from_slice(LONG_STRING.as_bytes());
            copied = start + string.len();
        }
    }
    if copied == 0 {
        return None;
    }
    outline.extend_from_slice(json.get(copied..)?);
    Some(outline)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size(json: &str) -> Result<usize, ParseLimit> {
        tree_bytes(json.as_bytes(), 1 << 20)
    }

    #[test]
    fn long_string_is_parsed_but_never_quoted() {
        let long = "\u{7f}\"".repeat(MAX_QUOTED_BYTES);
        let json = serde_json::to_vec(&["a", &long, &long]).unwrap();
        assert_eq!(parse_measured::<Vec<String>>(&json).unwrap(), ["a", &long, &long]);
        let error = parse_measured::<(String, String, u8)>(&json).unwrap_err().to_string();
        assert!(error.contains(r#""<long string>", expected u8"#), "{error:.200}");
    }

    #[test]
    fn nesting_error_names_limit_and_position() {
        let json = "[".repeat(200) + &"]".repeat(200);
        let error = parse::<serde_json::Value>(json.as_bytes(), REQUEST_MEMORY).unwrap_err();
        let expected = "nesting reaches the limit of 128 levels at line 1 column 128";
        assert_eq!(error.to_string(), expected);
        assert_eq!(describe(&error), expected);
    }

    #[test]
    fn size_counts_containers_outside_strings() {
        let containers = JsonContainer::Object(2).bytes() + JsonContainer::Array(5).bytes();
        let json = r#"{"a": "\"[[1,\\", "b": [1, 22, [ ], {}, null]}"#;
        assert_eq!(size(json), Ok(containers + 3 * STRING_BYTES));
    }

    #[test]
    fn values_count_after_deeply_nested_field() {
        let deep = "[".repeat(100_000) + &"]".repeat(100_000);
        assert!(size(&deep).is_ok());
        let json = format!(r#"{{"ignored": {deep}, "a": [{}0]}}"#, "0,".repeat(50_000));
        assert_eq!(size(&json), Err(ParseLimit::Memory(1 << 20)));
    }

    #[test]
    fn json_hidden_in_raw_value_is_rejected() {
        for key in [RAW_VALUE_KEY.to_owned(), RAW_VALUE_KEY.replace('$', "\\u0024")] {
            let json = format!(r#"{{ "{key}": "[1]"}}"#);
            assert!(serde_json::from_str::<serde_json::Value>(&json).unwrap().is_array());
            assert_eq!(size(&json), Err(ParseLimit::ReservedKey));
        }
    }
}
