//! Compares the keywords that constrain a single value: bounds, patterns, formats and enums.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use serde_json::{Number, Value};

use super::change::{SchemaEffect, ToolChange, ToolChangeKind, ToolPart, excerpt};
use super::document::{DiffLimit, WorkBudget, integer_value};
use super::variant::{SchemaVariant, ValueClass};

/// The keywords for one end of a range.
struct BoundKeywords {
    inclusive: &'static str,
    /// The exclusive form, or "" for a length or a count.
    exclusive: &'static str,
    is_lower: bool,
}

/// One end of a range.
#[derive(Clone, Copy)]
struct RangeBound<'a> {
    keyword: &'static str,
    number: &'a Number,
    is_exclusive: bool,
}

impl BoundKeywords {
    const fn for_class(class: ValueClass) -> Option<[Self; 2]> {
        let [min, exclusive_min, max, exclusive_max] = match class {
            ValueClass::Integer | ValueClass::Fraction => {
                ["minimum", "exclusiveMinimum", "maximum", "exclusiveMaximum"]
            }
            ValueClass::String => ["minLength", "", "maxLength", ""],
            ValueClass::Array => ["minItems", "", "maxItems", ""],
            ValueClass::Object => ["minProperties", "", "maxProperties", ""],
            ValueClass::Boolean | ValueClass::Null => return None,
        };
        Some([
            Self { inclusive: min, exclusive: exclusive_min, is_lower: true },
            Self { inclusive: max, exclusive: exclusive_max, is_lower: false },
        ])
    }

    /// Returns the stricter of the variant's inclusive and exclusive bound.
    fn strictest<'a>(
        &self,
        variant: &SchemaVariant<'a>,
        class: ValueClass,
    ) -> Option<RangeBound<'a>> {
        let bounds = [self.inclusive, self.exclusive].into_iter().filter_map(|keyword| {
            let number = variant.constraint(keyword)?.as_number()?;
            // A length is never below 0.
            let is_trivial =
                self.is_lower && self.exclusive.is_empty() && integer_value(number) == Some(0);
            let is_exclusive = keyword == self.exclusive;
            (!is_trivial).then_some(RangeBound { keyword, number, is_exclusive })
        });
        bounds.max_by(|left, right| self.strictness(*left, *right, class))
    }

    /// Returns `Greater` if `left` excludes more values than `right`.
    fn strictness(
        &self,
        left: RangeBound<'_>,
        right: RangeBound<'_>,
        class: ValueClass,
    ) -> Ordering {
        let inward = |order: Ordering| if self.is_lower { order } else { order.reverse() };
        let order = match (integer_value(left.number), integer_value(right.number)) {
            // For integers, "above 0" equals "at least 1".
            (Some(first), Some(second)) if class == ValueClass::Integer => {
                let step = |bound: RangeBound<'_>| {
                    i128::from(bound.is_exclusive) * if self.is_lower { 1 } else { -1 }
                };
                return inward((first + step(left)).cmp(&(second + step(right))));
            }
            (Some(first), Some(second)) => first.cmp(&second),
            (_, _) => {
                left.number.as_f64().partial_cmp(&right.number.as_f64()).unwrap_or(Ordering::Equal)
            }
        };
        inward(order).then(left.is_exclusive.cmp(&right.is_exclusive))
    }
}

/// Compares two variants for the values of one class.
pub(super) struct KeywordComparison<'v, 'a> {
    pub(super) old: &'v SchemaVariant<'a>,
    pub(super) new: &'v SchemaVariant<'a>,
    pub(super) class: ValueClass,
    pub(super) part: ToolPart,
}

impl KeywordComparison<'_, '_> {
    /// Returns the changes of all constraints except enums, properties and items.
    pub(super) fn changes(&self, budget: &WorkBudget) -> Result<Vec<ToolChange>, DiffLimit> {
        let bounds = BoundKeywords::for_class(self.class).into_iter().flatten();
        let mut changes: Vec<_> = bounds.filter_map(|bound| self.bound_change(&bound)).collect();
        let keywords: &[&str] = match self.class {
            ValueClass::String => &["pattern", "format"],
            ValueClass::Integer | ValueClass::Fraction => &["multipleOf", "format"],
            ValueClass::Array => &["uniqueItems", "format"],
            ValueClass::Object | ValueClass::Boolean => &["format"],
            ValueClass::Null => &[],
        };
        for keyword in keywords {
            let [old, new] = [self.old, self.new].map(|variant| {
                variant.constraint(keyword).filter(|value| **value != Value::Bool(false))
            });
            let text = |value: Option<&Value>| value.map(|it| budget.canonical(it)).transpose();
            if text(old)? != text(new)? {
                changes.push(constraint_change(keyword, old, new, effect(old, new), self.part));
            }
        }
        Ok(changes)
    }

    fn bound_change(&self, keywords: &BoundKeywords) -> Option<ToolChange> {
        let [old, new] = [self.old, self.new].map(|it| keywords.strictest(it, self.class));
        let order = match (old, new) {
            (Some(old), Some(new)) => keywords.strictness(new, old, self.class),
            (_, _) => new.is_some().cmp(&old.is_some()),
        };
        let effect = SchemaEffect::from_sets(order.is_gt(), order.is_lt())?;
        let keyword = new.or(old)?.keyword;
        let value = |bound: RangeBound<'_>| {
            if bound.keyword == keyword {
                Value::Number(bound.number.clone())
            } else {
                Value::String(format!("{} {}", bound.keyword, bound.number))
            }
        };
        let old = old.map(value);
        let new = new.map(value);
        Some(constraint_change(keyword, old.as_ref(), new.as_ref(), effect, self.part))
    }
}

/// Returns the effect of a change to `pattern`, `format`, `uniqueItems` or `multipleOf`.
fn effect(old: Option<&Value>, new: Option<&Value>) -> SchemaEffect {
    let divisor = |value: &Value| integer_value(value.as_number()?).filter(|it| *it > 0);
    match (old.map(divisor), new.map(divisor)) {
        (None, _) => SchemaEffect::Narrowed,
        (_, None) => SchemaEffect::Widened,
        (Some(Some(old)), Some(Some(new))) => {
            SchemaEffect::from_sets(old % new != 0, new % old != 0).unwrap_or(SchemaEffect::Unknown)
        }
        (Some(_), Some(_)) => SchemaEffect::Unknown,
    }
}

pub(super) fn constraint_change(
    keyword: &str,
    old: Option<&Value>,
    new: Option<&Value>,
    effect: SchemaEffect,
    part: ToolPart,
) -> ToolChange {
    if effect == SchemaEffect::Unknown {
        return ToolChange::unclassified(keyword).with_values(old, new);
    }
    let change = ToolChange::new(
        ToolChangeKind::ConstraintChanged,
        effect.impact(part),
        keyword,
        String::new(),
    );
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let change = change.with_texts(old.map(text).as_deref(), new.map(text).as_deref());
    let message = match (&change.before, &change.after) {
        (Some(before), Some(after)) => format!("{keyword} changed from {before} to {after}"),
        (None, Some(after)) => format!("{keyword} {after} added"),
        (Some(before), None) => format!("{keyword} {before} removed"),
        (None, None) => format!("{keyword} changed"),
    };
    ToolChange { message, ..change }
}

/// Returns the values of `class` that the variants list, or `None` if one of them allows any value.
fn allowed_values(
    variants: &[&SchemaVariant<'_>],
    class: ValueClass,
    budget: &WorkBudget,
) -> Result<Option<BTreeSet<String>>, DiffLimit> {
    let mut allowed = BTreeSet::new();
    for variant in variants {
        let Some(values) = variant.values else { return Ok(None) };
        budget.charge(values.len())?;
        for value in values.iter().filter(|value| ValueClass::from_value(value) == class) {
            allowed.insert(budget.canonical(value)?);
        }
    }
    let is_complete =
        class == ValueClass::Null || class == ValueClass::Boolean && allowed.len() > 1;
    Ok(Some(allowed).filter(|_| !is_complete))
}

/// Compares the values of `class` that the old and the new variants list.
pub(super) fn enum_change(
    old: &[&SchemaVariant<'_>],
    new: &[&SchemaVariant<'_>],
    class: ValueClass,
    part: ToolPart,
    budget: &WorkBudget,
) -> Result<Option<ToolChange>, DiffLimit> {
    fn join<'t>(values: impl IntoIterator<Item = &'t String>) -> String {
        values.into_iter().map(String::as_str).collect::<Vec<_>>().join(", ")
    }
    let old = allowed_values(old, class, budget)?;
    let new = allowed_values(new, class, budget)?;
    let (effect, message) = match (&old, &new) {
        (None, None) => return Ok(None),
        (None, Some(new)) => (SchemaEffect::Narrowed, format!("now limited to {}", join(new))),
        (Some(old), None) => (SchemaEffect::Widened, format!("no longer limited to {}", join(old))),
        (Some(old), Some(new)) => {
            let removed = join(old.difference(new));
            let added = join(new.difference(old));
            let Some(effect) = SchemaEffect::from_sets(!removed.is_empty(), !added.is_empty())
            else {
                return Ok(None);
            };
            let phrases = [("no longer allows", removed), ("now allows", added)].into_iter();
            let phrases = phrases.filter(|(_, values)| !values.is_empty());
            let phrases: Vec<_> =
                phrases.map(|(verb, values)| format!("{verb} {values}")).collect();
            (effect, phrases.join("; "))
        }
    };
    let [before, after] = [old, new].map(|values| values.map(|it| format!("[{}]", join(&it))));
    let kind = ToolChangeKind::EnumChanged;
    let message = excerpt(&message, 0);
    let change = ToolChange::new(kind, effect.impact(part), "enum", message);
    Ok(Some(change.with_texts(before.as_deref(), after.as_deref())))
}
