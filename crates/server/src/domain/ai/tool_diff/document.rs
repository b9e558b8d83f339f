//! Resolves the references of a JSON Schema, and compares JSON values within a work limit.

use std::cell::Cell;
use std::collections::BTreeSet;

use percent_encoding::percent_decode_str;
use serde_json::{Number, Value};

/// A unit of work is one JSON value, or this many bytes of text.
const BYTES_PER_UNIT: usize = 16;

/// A limit that stopped a comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum DiffLimit {
    #[error("the schemas are too large to compare (limit: 2 million steps)")]
    Work,
    #[error(
        "the schema is nested too deeply to compare (limits: 64 levels, 16 references or unions)"
    )]
    Depth,
    #[error("the schema has too many alternatives to compare (limit: 1,000)")]
    Variants,
}

/// The work that a diff may do. References let a small schema describe an exponentially large one.
pub(super) struct WorkBudget {
    used: Cell<usize>,
    limit: usize,
}

impl WorkBudget {
    pub(super) const fn new(limit: usize) -> Self {
        Self { used: Cell::new(0), limit }
    }

    pub(super) fn charge(&self, units: usize) -> Result<(), DiffLimit> {
        self.used.set(self.used.get().saturating_add(units));
        if self.used.get() > self.limit { Err(DiffLimit::Work) } else { Ok(()) }
    }

    pub(super) fn charge_text(&self, text: &str) -> Result<(), DiffLimit> {
        self.charge(1 + text.len() / BYTES_PER_UNIT)
    }

    /// Returns JSON text that is equal for values that JSON Schema considers equal: the order of
    /// fields does not matter, and 1.0 equals 1.
    pub(super) fn canonical(&self, value: &Value) -> Result<String, DiffLimit> {
        let text = self.normalized(value)?.to_string();
        self.charge_text(&text)?;
        Ok(text)
    }

    /// The recursion is bounded by the JSON parser's limit of 128 levels.
    fn normalized(&self, value: &Value) -> Result<Value, DiffLimit> {
        self.charge(1)?;
        Ok(match value {
            Value::Number(number) => {
                let integer = integer_value(number).and_then(Number::from_i128);
                Value::Number(integer.unwrap_or_else(|| number.clone()))
            }
            Value::Array(items) => {
                items.iter().map(|item| self.normalized(item)).collect::<Result<_, _>>()?
            }
            Value::Object(fields) => {
                let mut sorted = serde_json::Map::new();
                for (name, field) in fields {
                    sorted.insert(name.clone(), self.normalized(field)?);
                }
                sorted.sort_keys();
                Value::Object(sorted)
            }
            Value::Null | Value::Bool(_) | Value::String(_) => value.clone(),
        })
    }
}

/// Returns the value of a number without a fractional part, such as 1 or 1.0.
#[expect(clippy::cast_possible_truncation, reason = "the float is an integer within the range")]
pub(super) fn integer_value(number: &Number) -> Option<i128> {
    let is_integer = |float: &f64| float.fract() == 0.0 && float.abs() < 1e38;
    number.as_i128().or_else(|| number.as_f64().filter(is_integer).map(|float| float as i128))
}

/// Returns the target of a reference such as `#/$defs/Place`. Other documents are never fetched.
pub(super) fn resolve<'a>(root: &'a Value, reference: &str) -> Option<&'a Value> {
    root.pointer(&percent_decode_str(reference.strip_prefix('#')?).decode_utf8().ok()?)
}

/// The old and the new version of a schema.
pub(super) struct SchemaDocuments<'a> {
    pub(super) before: &'a Value,
    pub(super) after: &'a Value,
    pub(super) budget: &'a WorkBudget,
}

impl<'a> SchemaDocuments<'a> {
    /// Returns true if a value in the old schema equals one in the new schema, and so does
    /// everything that they refer to.
    pub(super) fn are_same(&self, old: &'a Value, new: &'a Value) -> Result<bool, DiffLimit> {
        let mut pending = vec![(old, new)];
        let mut seen = BTreeSet::new();
        while let Some((old, new)) = pending.pop() {
            if self.budget.canonical(old)? != self.budget.canonical(new)? {
                return Ok(false);
            }
            let mut found = Vec::new();
            collect_references(old, &mut found);
            for reference in found.into_iter().filter(|reference| seen.insert(*reference)) {
                match (resolve(self.before, reference), resolve(self.after, reference)) {
                    (Some(old), Some(new)) => pending.push((old, new)),
                    (None, None) if self.have_same_definitions()? => {}
                    (_, _) => return Ok(false),
                }
            }
        }
        Ok(true)
    }

    /// Returns true if no definition changed. A reference by anchor or ID can name any of them.
    pub(super) fn have_same_definitions(&self) -> Result<bool, DiffLimit> {
        for keyword in ["$defs", "definitions"] {
            let text = |root: &Value| root.get(keyword).map(|it| self.budget.canonical(it));
            if text(self.before).transpose()? != text(self.after).transpose()? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

pub(super) fn is_reference_keyword(keyword: &str) -> bool {
    matches!(keyword, "$ref" | "$dynamicRef" | "$recursiveRef")
}

fn collect_references<'a>(value: &'a Value, found: &mut Vec<&'a str>) {
    for item in value.as_array().into_iter().flatten() {
        collect_references(item, found);
    }
    for (name, field) in value.as_object().into_iter().flatten() {
        found.extend(field.as_str().filter(|_| is_reference_keyword(name)));
        collect_references(field, found);
    }
}
