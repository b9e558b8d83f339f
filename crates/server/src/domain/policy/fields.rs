//! Reads the JSON of a policy field by field, so that every error names its field.

use std::collections::BTreeSet;
use std::fmt;

use serde::Deserialize;
use serde::de::{self, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

use crate::codec::bounded_json::{self, REQUEST_MEMORY};
use crate::codec::excerpt::excerpt;
use crate::domain::operation::policy_violation::{InvalidPolicy, TextPosition};

/// Parses JSON that may start with a byte order mark. A repeated field is an error, because a
/// reviewer could read the first value while the last one takes effect.
///
/// # Errors
/// [`InvalidPolicy`] with the position of the error.
pub fn parse_json(content: &[u8]) -> Result<Value, InvalidPolicy> {
    let content = content.strip_prefix("\u{feff}".as_bytes()).unwrap_or(content);
    let parsed = serde_json::from_slice(content)
        .and_then(|NoRepeatedFields| bounded_json::parse(content, REQUEST_MEMORY));
    parsed.map_err(|error| InvalidPolicy {
        position: Some(TextPosition { line: error.line().max(1), column: error.column().max(1) }),
        ..InvalidPolicy::new("", format!("invalid JSON: {}", bounded_json::describe(&error)))
    })
}

/// Any JSON value in which no object has a field twice.
struct NoRepeatedFields;

impl<'de> Deserialize<'de> for NoRepeatedFields {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self)
    }
}

impl<'de> Visitor<'de> for NoRepeatedFields {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Self, A::Error> {
        let mut names = BTreeSet::new();
        while let Some(name) = fields.next_key::<String>()? {
            if let Some(name) = names.replace(name) {
                return Err(de::Error::custom(format!(
                    "duplicate field {name:?}",
                    name = excerpt(&name)
                )));
            }
            fields.next_value::<Self>()?;
        }
        Ok(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self, A::Error> {
        while items.next_element::<Self>()?.is_some() {}
        Ok(self)
    }

    fn visit_unit<E>(self) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_bool<E>(self, _: bool) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_str<E>(self, _: &str) -> Result<Self, E> {
        Ok(self)
    }
}

/// A JSON object of a policy, and its path.
pub(super) struct PolicyObject<'a> {
    path: &'a str,
    fields: &'a Map<String, Value>,
}

impl<'a> PolicyObject<'a> {
    /// Checks that `value` is an object with no fields other than `known`.
    pub(super) fn new(
        value: &'a Value,
        path: &'a str,
        known: &[&str],
    ) -> Result<Self, InvalidPolicy> {
        let fields =
            value.as_object().ok_or_else(|| InvalidPolicy::new(path, "expected an object"))?;
        let object = Self { path, fields };
        match fields.keys().find(|name| !known.contains(&name.as_str())) {
            Some(name) => {
                let name: String = name.escape_debug().take(64).collect();
                let reason = format!("unknown field; expected one of {}", known.join(", "));
                Err(object.invalid(&name, reason))
            }
            None => Ok(object),
        }
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.fields.contains_key(name)
    }

    /// Returns an error about a field of this object.
    pub(super) fn invalid(&self, name: &str, reason: impl Into<String>) -> InvalidPolicy {
        let separator = if self.path.is_empty() { "" } else { "." };
        InvalidPolicy::new(format!("{}{separator}{name}", self.path), reason)
    }

    /// Converts an optional field. If `convert` fails, the error includes `expected`.
    pub(super) fn optional<T>(
        &self,
        name: &str,
        expected: &str,
        convert: impl FnOnce(&'a Value) -> Option<T>,
    ) -> Result<Option<T>, InvalidPolicy> {
        let invalid = || self.invalid(name, format!("expected {expected}"));
        self.fields.get(name).map(|value| convert(value).ok_or_else(invalid)).transpose()
    }

    /// Like [`Self::optional`], but a missing field is an error.
    pub(super) fn required<T>(
        &self,
        name: &str,
        expected: &str,
        convert: impl FnOnce(&'a Value) -> Option<T>,
    ) -> Result<T, InvalidPolicy> {
        let missing = || self.invalid(name, format!("missing field; expected {expected}"));
        self.optional(name, expected, convert)?.ok_or_else(missing)
    }

    /// Parses each item of an optional array of at most `max` items. `parse` gets the item's path.
    pub(super) fn list<T>(
        &self,
        name: &str,
        max: usize,
        parse: impl Fn(&Value, &str) -> Result<T, InvalidPolicy>,
    ) -> Result<Vec<T>, InvalidPolicy> {
        let expected = format!("an array of at most {max} items");
        let items =
            self.optional(name, &expected, |it| it.as_array().filter(|it| it.len() <= max))?;
        let items = items.into_iter().flatten().enumerate();
        items.map(|(index, item)| parse(item, &format!("{name}[{index}]"))).collect()
    }
}
