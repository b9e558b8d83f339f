//! The reasons that content cannot be read.
//!
//! Parsers quote the text that they reject, which is often a password with a special character.
//! Clients log their errors, so these messages have positions, but neither values nor key names,
//! which a masked view may hide.

use std::fmt::Display;

use crate::codec::line_column::line_and_column;

/// The reason content has no keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum UnreadableContent {
    #[error("the content is not a well-formed mapping of keys to values")]
    Malformed,
    #[error(
        "the content is too large or too deeply nested to read by key (limits: 1 MiB, 20,000 values, 32 levels)"
    )]
    TooLarge,
}

pub(super) fn malformed<E>(_: E) -> UnreadableContent {
    UnreadableContent::Malformed
}

pub(super) fn too_large<E>(_: E) -> UnreadableContent {
    UnreadableContent::TooLarge
}

/// A syntax error and its position.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub(crate) struct SyntaxError {
    message: String,
    /// The message without its position.
    pub(crate) text: String,
    /// The line, starting at 1.
    pub(crate) line: usize,
    /// The column in UTF-16 code units, starting at 1.
    pub(crate) column: usize,
    /// Whether the content is too costly to parse, rather than malformed.
    pub(crate) is_over_limit: bool,
}

impl SyntaxError {
    pub(super) fn new(text: impl Into<String>, content: &str, byte: usize) -> Self {
        let text = text.into();
        let (line, column) = line_and_column(content, byte);
        let message = format!("{text} at line {line}, column {column}");
        Self { message, text, line, column, is_over_limit: false }
    }

    /// Returns an error about the whole content.
    pub(super) fn whole(text: impl Display) -> Self {
        Self { message: text.to_string(), ..Self::new(text.to_string(), "", 0) }
    }

    pub(super) fn over_limit(format: &str, limit: impl Display) -> Self {
        Self { is_over_limit: true, ..Self::whole(format!("{format} is too complex: {limit}")) }
    }
}
