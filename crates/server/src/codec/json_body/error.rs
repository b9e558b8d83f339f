//! The error for a request body. It holds names from the body, but never a value.

use std::fmt::{self, Display};

use serde::de::{Expected, Unexpected};

use crate::codec::bounded_json::ParseLimit;
use crate::codec::excerpt::excerpt;

/// The reason a request body cannot be parsed.
#[derive(Debug)]
pub(crate) struct BodyError {
    /// The path of the value, such as `.changes[0].publish`. Empty for the body itself.
    path: String,
    fault: BodyFault,
}

#[derive(Debug)]
pub(super) enum BodyFault {
    Empty,
    ByteOrderMark,
    Limit(ParseLimit),
    Truncated,
    /// serde's description of a syntax error, which quotes nothing.
    Syntax(String),
    /// The description of the valid values.
    MustBe(String),
    /// The message of a type's own check, which must not quote the value.
    Invalid(String),
    UnknownField {
        name: String,
        known: FieldNames,
    },
    MissingField(&'static str),
    DuplicateField(String),
    NotOneField(FieldNames),
}

/// The fields of a struct, or the variants of an enum.
#[derive(Debug, Clone, Copy)]
pub(super) struct FieldNames(pub(super) &'static [&'static str]);

impl Display for FieldNames {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            [] => f.write_str("no fields"),
            [only] => write!(f, "`{only}`"),
            names => write!(f, "one of `{}`", names.join("`, `")),
        }
    }
}

impl BodyError {
    pub(super) fn unexplained() -> Self {
        BodyFault::MustBe("a request of this route".to_owned()).into()
    }

    /// Places the error in the field `name` of an object.
    pub(super) fn in_field(mut self, name: &str) -> Self {
        self.path = excerpt(&format!(".{}{}", excerpt(name), self.path)).into_owned();
        self
    }

    /// Places the error in an item of an array.
    pub(super) fn in_item(mut self, index: usize) -> Self {
        self.path.insert_str(0, &format!("[{index}]"));
        self
    }

    /// Replaces the description of the valid values, unless the error is about a nested value.
    pub(super) fn expecting(mut self, valid: impl Display) -> Self {
        if self.path.is_empty() && matches!(self.fault, BodyFault::MustBe(_)) {
            self.fault = BodyFault::MustBe(valid.to_string());
        }
        self
    }

    /// Sets the fault of a path that was collected without one.
    pub(super) fn with_fault(self, fault: BodyFault) -> Self {
        Self { fault, ..self }
    }

    pub(super) const fn is_duplicate(&self) -> bool {
        matches!(self.fault, BodyFault::DuplicateField(_))
    }
}

impl From<BodyFault> for BodyError {
    fn from(fault: BodyFault) -> Self {
        Self { path: String::new(), fault }
    }
}

impl From<ParseLimit> for BodyError {
    fn from(limit: ParseLimit) -> Self {
        BodyFault::Limit(limit).into()
    }
}

impl Display for BodyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.path.strip_prefix('.').unwrap_or(&self.path);
        let subject = if path.is_empty() { "the body".to_owned() } else { format!("`{path}`") };
        let place = if path.is_empty() { String::new() } else { format!(" in {subject}") };
        match &self.fault {
            BodyFault::Empty => f.write_str("the body is empty, expected JSON"),
            BodyFault::ByteOrderMark => {
                f.write_str("the body starts with a byte order mark, expected UTF-8 without one")
            }
            BodyFault::Limit(limit) => limit.fmt(f),
            BodyFault::Truncated => write!(f, "the JSON is truncated{place}"),
            BodyFault::Syntax(description) => write!(f, "invalid JSON{place}: {description}"),
            BodyFault::MustBe(valid) => write!(f, "{subject} must be {valid}"),
            BodyFault::Invalid(reason) => write!(f, "{subject} is invalid: {reason}"),
            BodyFault::UnknownField { name, known } => {
                write!(f, "unknown field `{name}`{place}, expected {known}")
            }
            BodyFault::MissingField(name) => write!(f, "missing field `{name}`{place}"),
            BodyFault::DuplicateField(name) => write!(f, "duplicate field `{name}`{place}"),
            BodyFault::NotOneField(names) => write!(f, "{subject} must have exactly {names}"),
        }
    }
}

impl std::error::Error for BodyError {}

impl serde::de::Error for BodyError {
    fn custom<T: Display>(message: T) -> Self {
        BodyFault::Invalid(message.to_string()).into()
    }

    fn invalid_type(_: Unexpected<'_>, expected: &dyn Expected) -> Self {
        BodyFault::MustBe(expected.to_string()).into()
    }

    fn invalid_value(_: Unexpected<'_>, expected: &dyn Expected) -> Self {
        BodyFault::MustBe(expected.to_string()).into()
    }

    fn invalid_length(_: usize, expected: &dyn Expected) -> Self {
        BodyFault::MustBe(expected.to_string()).into()
    }

    fn unknown_variant(_: &str, expected: &'static [&'static str]) -> Self {
        BodyFault::MustBe(FieldNames(expected).to_string()).into()
    }

    fn unknown_field(name: &str, expected: &'static [&'static str]) -> Self {
        BodyFault::UnknownField { name: excerpt(name).into_owned(), known: FieldNames(expected) }
            .into()
    }

    fn missing_field(name: &'static str) -> Self {
        BodyFault::MissingField(name).into()
    }

    fn duplicate_field(name: &'static str) -> Self {
        BodyFault::DuplicateField(name.to_owned()).into()
    }
}
