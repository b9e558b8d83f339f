//! Decides whether a syntax error is new. Lenient JSON and Maven templates never pass the strict
//! check, so they must stay editable, but an edit can still break them.

use std::sync::LazyLock;

use regex::bytes::{Captures, Regex};

use crate::document::error::{SyntaxError, UnreadableContent};
use crate::document::format::DocumentFormat;
use crate::document::readers;

/// Returns the syntax error of `new`, unless it is one of those that `stored` gets away with. Runs the
/// parser on the calling thread.
pub(super) fn new_error(
    format: DocumentFormat,
    stored: &[u8],
    new: &[u8],
    memory: usize,
) -> Option<SyntaxError> {
    if readers::check(format, stored, memory).is_ok() {
        return readers::check(format, new, memory).err();
    }
    let stored = fill_placeholders(stored);
    let new = fill_placeholders(new);
    let error = readers::check(format, &new, memory).err()?;
    // The reader of keys accepts comments in JSON.
    let read = |content| readers::bare_tree(Some(format), content).map(drop);
    let is_new = readers::check(format, &stored, memory).is_ok()
        || read(&stored).is_ok() && read(&new) == Err(UnreadableContent::Malformed);
    is_new.then_some(error)
}

/// Replaces each `@name@` with a number of the same length, which every format accepts as a value.
fn fill_placeholders(content: &[u8]) -> Vec<u8> {
    static PLACEHOLDER: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"(?-u)@[\w.-]+@").expect("a valid pattern"));
    let number = |found: &Captures<'_>| {
        let length = found.get(0).map_or(0, |it| it.len());
        let mut number = b"1.".to_vec();
        number.resize(length, b'0');
        number
    };
    PLACEHOLDER.replace_all(content, number).into_owned()
}

#[cfg(test)]
mod tests {
    use super::DocumentFormat::{Json, Yaml};
    use super::*;
    use crate::platform::work_queue::SMALL_MEMORY;

    #[test]
    fn lenient_content_is_broken_only_by_a_further_error() {
        let template = "v: @project.version@\na: 1\n";
        let lenient = "{\"a\": 1, // c\n\"b\": 2}";
        for (format, stored, new, line) in [
            (Yaml, "a: 1", "a: @v@", Some(1)),
            (Yaml, template, "v: @v@\nn: @name@-a\n", None),
            (Yaml, template, "v: @project.version@\na: b: c\n", Some(2)),
            (Json, lenient, "// c\n{\"v\": @v@}", None),
            (Json, lenient, "{\"a\": 1, // c\n\"b\": ", Some(2)),
            (Json, "{\"a\": 1,}", "{\"a\": 2,}", None),
            (Yaml, "a: [1", "a: [2", None),
        ] {
            let error = new_error(format, stored.as_bytes(), new.as_bytes(), SMALL_MEMORY);
            assert_eq!(error.map(|it| it.line), line, "{new:?}");
        }
    }
}
