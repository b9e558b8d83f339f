//! The JSON documents of the AI registry: their keys, limits and encoding. Reads from one
//! [`State`] are consistent with each other.

use bytes::Bytes;
use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::store::State;
use quorate_raft::node::Node;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::error::AiError;
use crate::codec::{bounded_json, date};
pub(crate) use crate::domain::operation::registry_document::{
    SPECIFICATION_MEMORY, STORED_MEMORY, encode_version,
};

/// A JSON object that keeps the order of its fields.
pub(crate) type JsonMap = serde_json::Map<String, Value>;

/// Maximum size of one specification in a request. A response with all of a version's
/// specifications stays below the SDKs' message limit of 10 MiB.
pub(crate) const MAX_SPECIFICATION_BYTES: usize = 2 << 20;
/// Maximum memory for parsing a server or a card in a request.
pub(crate) const DOCUMENT_MEMORY: usize = 6 << 20;
/// Maximum memory for the parsed documents of one page of a list.
const PAGE_MEMORY: usize = 64 << 20;
/// Maximum nesting of objects and arrays in a specification.
pub(crate) const MAX_DEPTH: usize = 64;
/// Maximum number of versions of one name. Every query parses the list of versions.
pub(crate) const MAX_VERSIONS: usize = 1000;
const MAX_VERSION_CHARS: usize = 64;
/// Maximum length of a client's text that an error message repeats.
const MAX_QUOTED_CHARS: usize = 200;

/// Returns the key of a document.
///
/// # Errors
/// [`AiError::Invalid`] if the data ID is too long or has an illegal character.
pub(crate) fn key(
    namespace: &NamespaceId,
    group: &str,
    data_id: &str,
) -> Result<GroupKey, AiError> {
    GroupKey::parse(namespace.as_str(), group, data_id).map_err(|reason| {
        AiError::Invalid(format!("invalid data ID \"{}\": {reason}", shortened(data_id)))
    })
}

/// Reads and parses a document, if it exists. Gray releases of it are ignored.
///
/// # Errors
/// [`AiError::Malformed`].
pub(crate) fn read<T: DeserializeOwned>(
    state: &State,
    key: &GroupKey,
) -> Result<Option<T>, AiError> {
    let parsed =
        state.config(key).map(|entry| bounded_json::parse(&entry.content(), STORED_MEMORY));
    parsed.transpose().map_err(|error| malformed(key, &error))
}

/// Returns the memory that a document takes when it is parsed, if the limits allow that.
pub(crate) fn parsed_bytes(json: &[u8]) -> usize {
    json.len() + bounded_json::tree_bytes(json, SPECIFICATION_MEMORY).unwrap_or_default()
}

/// Checks that the documents of a page can be in memory together.
///
/// # Errors
/// [`AiError::TooLarge`].
pub(crate) fn check_page(
    state: &State,
    keys: impl Iterator<Item = GroupKey>,
) -> Result<(), AiError> {
    let mut bytes = 0;
    for key in keys {
        bytes += state.config(&key).map_or(0, |entry| parsed_bytes(&entry.content()));
        if bytes > PAGE_MEMORY {
            return Err(AiError::TooLarge(format!(
                "the page exceeds the memory limit of {} MiB; use a smaller `pageSize`",
                PAGE_MEMORY >> 20
            )));
        }
    }
    Ok(())
}

/// Returns the error for a stored document that cannot be used.
pub(crate) fn malformed(key: &GroupKey, reason: &impl ToString) -> AiError {
    AiError::Malformed { key: key.clone(), reason: shortened(&reason.to_string()) }
}

/// Shortens a text that may be as long as a request, for an error message.
pub(crate) fn shortened(text: &str) -> String {
    let mut characters = text.chars();
    let start: String = characters.by_ref().take(MAX_QUOTED_CHARS).collect();
    if characters.next().is_some() { start + "…" } else { start }
}

/// Parses a JSON object that a client sent as the parameter `field`.
///
/// # Errors
/// [`AiError::TooLarge`] past the limits on size and nesting, otherwise [`AiError::Invalid`].
pub(crate) fn parse_object(field: &str, json: &[u8], memory: usize) -> Result<JsonMap, AiError> {
    if json.len() > MAX_SPECIFICATION_BYTES {
        return Err(AiError::TooLarge(format!(
            "`{field}` has {} bytes; the limit is {MAX_SPECIFICATION_BYTES}",
            json.len()
        )));
    }
    if depth(json) > MAX_DEPTH {
        let text = format!("`{field}` is nested too deeply; the limit is {MAX_DEPTH} levels");
        return Err(AiError::TooLarge(text));
    }
    bounded_json::tree_bytes(json, memory)
        .map_err(|limit| AiError::TooLarge(format!("`{field}` is too complex: {limit}")))?;
    serde_json::from_slice(json).map_err(|error| {
        let reason = shortened(&error.to_string());
        AiError::Invalid(format!("`{field}` is not a valid JSON object: {reason}"))
    })
}

/// Returns the deepest nesting of objects and arrays in a JSON text.
fn depth(json: &[u8]) -> usize {
    let mut current = 0_usize;
    let mut deepest = 0;
    let mut is_in_string = false;
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match (byte, is_in_string) {
            (b'"', _) => is_in_string = !is_in_string,
            (b'\\', true) => _ = bytes.next(),
            (b'{' | b'[', false) => current += 1,
            (b'}' | b']', false) => current = current.saturating_sub(1),
            _ => {}
        }
        deepest = deepest.max(current);
    }
    deepest
}

/// Checks a version that is about to be written. It becomes part of data IDs.
///
/// # Errors
/// [`AiError::Invalid`].
pub(crate) fn check_version(version: &str) -> Result<(), AiError> {
    let is_legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.' | ':' | '+');
    if (1..=MAX_VERSION_CHARS).contains(&version.len()) && version.chars().all(is_legal) {
        return Ok(());
    }
    Err(AiError::Invalid(format!(
        "invalid version \"{}\": it becomes part of a data ID, so use 1 to {MAX_VERSION_CHARS} \
         letters, digits, _ - . + and :",
        shortened(version)
    )))
}

/// Checks that a version does not share its data IDs with another one.
///
/// # Errors
/// [`AiError::Invalid`].
pub(crate) fn check_distinct<'a>(
    version: &str,
    mut existing: impl Iterator<Item = &'a str>,
) -> Result<(), AiError> {
    let encoded = encode_version(version);
    existing.find(|it| *it != version && encode_version(it) == encoded).map_or(Ok(()), |other| {
        Err(AiError::Invalid(format!(
            "invalid version \"{version}\": it has the same data ID as version \"{other}\""
        )))
    })
}

/// Serializes a document into an allocation of exactly its size, which the log retains.
pub(crate) fn encode(document: &impl Serialize) -> Bytes {
    // Serializing JSON values and structs with string keys cannot fail.
    serde_json::to_vec(document).unwrap_or_default().into_boxed_slice().into()
}

/// Returns the cluster's current date in the format of release dates.
pub(crate) fn timestamp(node: &Node) -> String {
    date::iso8601_seconds(node.date().0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_object_limits_nesting_outside_strings() {
        let nested = |levels: usize| {
            format!("{{\"a\":{}1{}}}", "[".repeat(levels - 1), "]".repeat(levels - 1))
        };
        assert!(parse_object("f", nested(MAX_DEPTH).as_bytes(), DOCUMENT_MEMORY).is_ok());
        for levels in [MAX_DEPTH + 1, 100_000] {
            let result = parse_object("f", nested(levels).as_bytes(), DOCUMENT_MEMORY);
            assert!(matches!(result, Err(AiError::TooLarge(_))), "{levels}");
        }
        let quoted = format!(r#"{{"a":"\"{}\\"}}"#, "[".repeat(1000));
        assert!(parse_object("f", quoted.as_bytes(), DOCUMENT_MEMORY).is_ok());
    }

    #[test]
    fn parse_object_error_is_short_for_long_input() {
        let long = format!("\"{}\"", "x".repeat(100_000));
        let error = parse_object("f", long.as_bytes(), DOCUMENT_MEMORY).unwrap_err();
        assert!(matches!(&error, AiError::Invalid(text) if text.len() < 300), "{error}");
    }
}
