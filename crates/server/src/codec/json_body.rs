//! Parses the JSON body of a native request.
//!
//! An error names the field or the alternatives, and quotes no value, because any value can be a
//! secret. serde's errors do the opposite. So a body that serde rejects is read again, only to
//! explain the failure: [`tree`] finds the faults of the text, and [`reader`] those of the types.

mod error;
mod reader;
mod tree;

use serde::de::DeserializeOwned;
use serde_json::Value;

pub(crate) use self::error::BodyError;
use super::bounded_json::{self, parse_measured};

/// Parses a body whose size, or [`bounded_json::tree_bytes`], has bounded the memory of its tree.
pub(crate) fn parse<T: DeserializeOwned>(json: &[u8]) -> Result<T, BodyError> {
    parse_measured(json).or_else(|_| Err(explain::<T>(tree::build(json)?)))
}

/// Parses a body if its tree fits in `memory`.
pub(crate) fn parse_within<T: DeserializeOwned>(
    json: &[u8],
    memory: usize,
) -> Result<T, BodyError> {
    bounded_json::tree_bytes(json, memory)?;
    parse(json)
}

/// Like [`parse`], for a body that is one of several alternatives.
pub(crate) fn parse_alternative<T: DeserializeOwned>(
    json: &[u8],
    alternatives: &Alternatives,
) -> Result<T, BodyError> {
    parse_measured(json).or_else(|_| {
        let mut tree = tree::build(json)?;
        alternatives.remove_unset_lists(&mut tree);
        reader::read(tree)
    })
}

/// Returns the reason why serde has rejected the text of `tree`.
fn explain<T: DeserializeOwned>(tree: Value) -> BodyError {
    reader::read::<T>(tree).err().unwrap_or_else(BodyError::unexplained)
}

/// The fields of an object of which a request sets exactly one.
pub(crate) struct Alternatives {
    /// The alternatives whose value is a list.
    pub(crate) lists: &'static [&'static str],
    pub(crate) others: &'static [&'static str],
}

impl Alternatives {
    /// Removes the empty lists beside another alternative. Generated Java clients send one for each
    /// list that is not set.
    pub(crate) fn remove_unset_lists(&self, object: &mut Value) {
        let Some(fields) = object.as_object_mut() else { return };
        let is_unset = |name: &str, value: &Value| {
            self.lists.contains(&name) && value.as_array().is_some_and(Vec::is_empty)
        };
        let is_alternative = |name: &str| self.lists.contains(&name) || self.others.contains(&name);
        if fields.iter().any(|(name, value)| is_alternative(name) && !is_unset(name, value)) {
            fields.retain(|name, value| !is_unset(name, value));
        }
    }
}

#[cfg(test)]
mod tests;
