//! SQL values, and the operations on them whose result is the same in every database.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::BTreeMap;

use quorate_core::content::Md5;

/// Limit for the result of a string function. It is above the maximum size of a configuration.
const MAX_COMPUTED_BYTES: usize = 16 << 20;

pub(super) const NOT_EVALUATED: SqlValue =
    SqlValue::Unknown("is computed by an unsupported expression");
pub(super) const GENERATED: SqlValue =
    SqlValue::Unknown("depends on an ID that the database generates");
const TOO_LARGE: SqlValue = SqlValue::Unknown("is larger than 16 MiB");

/// Values by column or variable name.
pub(super) type SqlValues = BTreeMap<String, SqlValue>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum SqlValue {
    Null,
    /// An integer or a boolean.
    Integer(i64),
    Text(String),
    /// A value that the reader cannot determine, such as `now()`. It is an error only if imported
    /// data depends on it. The text completes the sentence "the value …".
    Unknown(&'static str),
}

impl SqlValue {
    pub(super) fn from_bytes(bytes: Option<Vec<u8>>) -> Self {
        match bytes.map(String::from_utf8) {
            Some(Ok(text)) => Self::Text(text),
            Some(Err(_)) => Self::Unknown("is not valid UTF-8"),
            None => Self::Unknown("contains an invalid escape sequence"),
        }
    }

    pub(super) fn from_bool(value: bool) -> Self {
        Self::Integer(value.into())
    }

    pub(super) fn text(&self) -> Option<Cow<'_, str>> {
        match self {
            Self::Integer(number) => Some(number.to_string().into()),
            Self::Text(text) => Some(text.into()),
            Self::Null | Self::Unknown(_) => None,
        }
    }

    pub(super) fn integer(&self) -> Option<i64> {
        self.text()?.parse().ok()
    }

    /// Converts the value to a truth value: 0, 1, NULL or unknown.
    pub(super) fn truth(&self) -> Self {
        match self {
            Self::Integer(number) => Self::from_bool(*number != 0),
            Self::Text(_) => NOT_EVALUATED,
            Self::Null | Self::Unknown(_) => self.clone(),
        }
    }

    /// Compares two values. `accepted` lists the orderings for which the result is true.
    pub(super) fn compare(&self, other: &Self, accepted: &[Ordering], is_mysql: bool) -> Self {
        let is_equality =
            accepted.contains(&Ordering::Less) == accepted.contains(&Ordering::Greater);
        let ordering = match (self, other) {
            (Self::Null, _) | (_, Self::Null) => return Self::Null,
            (Self::Unknown(reason), _) | (_, Self::Unknown(reason)) => {
                return Self::Unknown(reason);
            }
            (Self::Text(left), Self::Text(right)) => {
                if left != right && (!is_equality || is_mysql && fold(left) == fold(right)) {
                    return Self::Unknown("depends on the collation");
                }
                left.cmp(right)
            }
            (Self::Integer(_), _) | (_, Self::Integer(_)) => {
                let Some((left, right)) = self.integer().zip(other.integer()) else {
                    return Self::Unknown("compares text with a number");
                };
                left.cmp(&right)
            }
        };
        Self::from_bool(accepted.contains(&ordering))
    }
}

/// Removes the differences that MySQL's default collations ignore: case and trailing spaces.
pub(super) fn fold(text: &str) -> String {
    text.trim_end_matches(' ').to_lowercase()
}

/// Functions that [`call`] evaluates.
pub(super) const FUNCTIONS: [&str; 5] = ["concat", "empty_clob", "md5", "replace", "to_clob"];

pub(super) fn call(function: &str, arguments: &[Cow<'_, SqlValue>]) -> SqlValue {
    // Databases disagree on NULL arguments, so they make the result unknown.
    let texts: Option<Vec<_>> = arguments.iter().map(|argument| argument.text()).collect();
    let Some(texts) = texts else { return NOT_EVALUATED };
    match (function, texts.as_slice()) {
        ("concat", parts) => {
            let size: usize = parts.iter().map(|part| part.len()).sum();
            if size > MAX_COMPUTED_BYTES { TOO_LARGE } else { SqlValue::Text(parts.concat()) }
        }
        ("empty_clob", []) => SqlValue::Text(String::new()),
        ("md5", [text]) => SqlValue::Text(Md5::compute(text.as_bytes()).to_string()),
        ("to_clob", [text]) => SqlValue::Text(text.to_string()),
        ("replace", [text, from, _]) if from.is_empty() => SqlValue::Text(text.to_string()),
        ("replace", [text, from, to]) => {
            let added = text.matches(&**from).count().saturating_mul(to.len());
            if text.len().saturating_add(added) > MAX_COMPUTED_BYTES {
                return TOO_LARGE;
            }
            SqlValue::Text(text.replace(&**from, to))
        }
        _ => NOT_EVALUATED,
    }
}
