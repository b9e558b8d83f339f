//! Decides whether a syntax error is new. Lenient JSON and Maven templates never pass the strict
//! check, so they must stay editable, but an edit can still break them.

use std::sync::LazyLock;

use regex::bytes::{Captures, Regex};

use crate::document::error::{SyntaxError, UnreadableContent};
use crate::document::format::DocumentFormat;
use crate::document::readers;

/// The comparison of malformed content with the version that it replaces.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SyntaxChange {
    NotWorse,
    /// The stored version is well-formed.
    Broken,
    /// The stored version parses leniently, but the new one does not. The strict error is about
    /// something that both have. This one is the real one, if its position is known.
    BrokenLeniently(Option<SyntaxError>),
}

impl SyntaxChange {
    /// Runs the parser on the calling thread.
    pub(super) fn of(format: DocumentFormat, stored: &[u8], new: &[u8], memory: usize) -> Self {
        if readers::check(format, stored, memory).is_ok() {
            return Self::Broken;
        }
        let stored = fill_placeholders(stored);
        let new = fill_placeholders(new);
        let Err(error) = readers::check(format, &new, memory) else { return Self::NotWorse };
        if readers::check(format, &stored, memory).is_ok() {
            return Self::BrokenLeniently(Some(error));
        }
        let read = |content| readers::bare_tree(Some(format), content).map(drop);
        if read(&stored).is_ok() && read(&new) == Err(UnreadableContent::Malformed) {
            Self::BrokenLeniently(None)
        } else {
            Self::NotWorse
        }
    }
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
        let compare = |format, stored: &str, new: &str| {
            SyntaxChange::of(format, stored.as_bytes(), new.as_bytes(), SMALL_MEMORY)
        };
        assert_eq!(compare(Yaml, "a: 1", "a: @v@"), SyntaxChange::Broken);
        let template = "v: @project.version@\na: 1\n";
        assert_eq!(compare(Yaml, template, "v: @v@\nn: @name@-a\n"), SyntaxChange::NotWorse);
        let broken = compare(Yaml, template, "v: @project.version@\na: b: c\n");
        assert!(matches!(broken, SyntaxChange::BrokenLeniently(Some(it)) if it.line == 2));
        let lenient = "{\"a\": 1, // c\n\"b\": 2}";
        assert_eq!(compare(Json, lenient, "// c\n{\"v\": @v@,}"), SyntaxChange::NotWorse);
        let truncated = compare(Json, lenient, "{\"a\": 1, // c\n\"b\": ");
        assert_eq!(truncated, SyntaxChange::BrokenLeniently(None));
        assert_eq!(compare(Yaml, "a: [1", "a: [2"), SyntaxChange::NotWorse);
    }
}
