//! Compares two JSON Schemas, property by property.
//!
//! The comparison is conservative: it can call a harmless rewrite breaking or unknown, but not the
//! reverse. It assumes that callers send, and tools return, only the properties that a schema
//! declares, so adding an optional property to an open object is compatible.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};

use serde_json::Value;

use super::change::{ChangeImpact, SchemaEffect, ToolChange, ToolChangeKind, ToolPart, excerpt};
use super::document::{DiffLimit, SchemaDocuments, WorkBudget, is_reference_keyword};
use super::keywords::{KeywordComparison, constraint_change, enum_change};
use super::variant::{
    ClassSet, SCHEMA_ANNOTATIONS, SchemaFlattener, SchemaKeyword, SchemaVariant, ValueClass,
};

/// Maximum nesting of properties and array items.
const MAX_DEPTH: usize = 64;

/// Maximum number of paths at which a shared definition is compared. The first one decides the
/// impact, and the others only show where else the change applies.
const MAX_PATHS_PER_SCHEMA: usize = 8;

/// The work units that a change costs in addition to its texts.
const CHANGE_COST: usize = 16;

/// The schema that accepts any value.
static ANY: Value = Value::Bool(true);

/// Returns the changes between two schemas, with those nearest to the root first.
pub(super) fn compare_schemas(
    before: &Value,
    after: &Value,
    part: ToolPart,
    budget: &WorkBudget,
) -> Vec<ToolChange> {
    let mut comparison = SchemaComparison {
        documents: SchemaDocuments { before, after, budget },
        part,
        queue: VecDeque::from([SchemaPair {
            old: before,
            new: after,
            path: String::new(),
            depth: 0,
        }]),
        visited: HashMap::new(),
        changes: Vec::new(),
        reported: HashSet::new(),
    };
    while let Some(pair) = comparison.queue.pop_front() {
        let Err(limit) = comparison.compare(&pair) else { continue };
        if comparison.documents.are_same(pair.old, pair.new) == Ok(true) {
            continue;
        }
        let kind = ToolChangeKind::LimitReached;
        let message = limit.to_string();
        let change = ToolChange::new(kind, ChangeImpact::Unknown, "", message);
        comparison.changes.push(ToolChange { part, path: pair.path, ..change });
        if budget.charge(CHANGE_COST).is_err() {
            break;
        }
    }
    comparison.changes
}

/// The old and the new schema of one value.
struct SchemaPair<'a> {
    old: &'a Value,
    new: &'a Value,
    path: String,
    depth: usize,
}

impl SchemaPair<'_> {
    fn property_path(&self, name: &str) -> String {
        let separator = if self.path.is_empty() { "" } else { "." };
        excerpt(&format!("{}{separator}{}", self.path, excerpt(name, 0)), 0)
    }
}

struct SchemaComparison<'a> {
    documents: SchemaDocuments<'a>,
    part: ToolPart,
    queue: VecDeque<SchemaPair<'a>>,
    /// The paths at which each pair of schemas was queued, by their addresses.
    visited: HashMap<[*const Value; 2], Vec<String>>,
    changes: Vec<ToolChange>,
    /// The contents of `changes`. A keyword that applies to several classes is compared for each.
    reported: HashSet<ToolChange>,
}

type DiffResult<T = ()> = Result<T, DiffLimit>;

impl<'a> SchemaComparison<'a> {
    fn report(&mut self, path: &str, change: ToolChange) -> DiffResult {
        let budget = self.documents.budget;
        let texts = [Some(path), change.before.as_deref(), change.after.as_deref()];
        texts.into_iter().flatten().try_for_each(|text| budget.charge_text(text))?;
        budget.charge(CHANGE_COST)?;
        let change = ToolChange { part: self.part, path: path.to_owned(), ..change };
        if self.reported.insert(change.clone()) {
            self.changes.push(change);
        }
        Ok(())
    }

    /// Queues the schemas of a property or an item of `parent`.
    fn descend(
        &mut self,
        parent: &SchemaPair<'a>,
        path: String,
        [old, new]: [&'a Value; 2],
    ) -> DiffResult {
        self.documents.budget.charge_text(&path)?;
        let paths = self.visited.entry([old, new].map(std::ptr::from_ref)).or_default();
        let is_recursive = paths.iter().any(|earlier| {
            let rest = path.strip_prefix(earlier.as_str());
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
        });
        if !is_recursive && paths.len() < MAX_PATHS_PER_SCHEMA && !std::ptr::eq(old, new) {
            paths.push(path.clone());
            self.queue.push_back(SchemaPair { old, new, path, depth: parent.depth + 1 });
        }
        Ok(())
    }

    fn flatten(&self, root: &'a Value, schema: &'a Value) -> DiffResult<Vec<SchemaVariant<'a>>> {
        SchemaFlattener { root, budget: self.documents.budget }.variants(schema)
    }

    fn compare(&mut self, pair: &SchemaPair<'a>) -> DiffResult {
        if pair.depth > MAX_DEPTH {
            return Err(DiffLimit::Depth);
        }
        let old = self.flatten(self.documents.before, pair.old)?;
        let new = self.flatten(self.documents.after, pair.new)?;
        let [mut old_classes, mut new_classes] = [&old, &new].map(|it| ClassSet::accepted_by(it));
        let mut common = old_classes.intersection(new_classes);
        // The arguments of a tool are always an object, even if the schema omits the type.
        if pair.depth == 0 && self.part == ToolPart::Input && common.contains(ValueClass::Object) {
            common = ClassSet::only(ValueClass::Object);
            old_classes = common;
            new_classes = common;
        }
        if let Some(effect) = SchemaEffect::from_sets(old_classes != common, new_classes != common)
        {
            let before = old_classes.describe();
            let after = new_classes.describe();
            let message = format!("type changed from {before} to {after}");
            let impact = effect.impact(self.part);
            let change = ToolChange::new(ToolChangeKind::TypeChanged, impact, "type", message);
            self.report(&pair.path, change.with_texts(Some(&before), Some(&after)))?;
        }
        if let (true, Some(old), Some(new)) = (common.is_empty(), old.first(), new.first()) {
            self.compare_annotations(pair, &[old], &[new])?;
        }
        for class in common.classes() {
            let [old, new] = [&old, &new].map(|variants| {
                variants.iter().filter(|it| it.classes.contains(class)).collect::<Vec<_>>()
            });
            self.compare_class(pair, class, old, new)?;
        }
        Ok(())
    }

    /// Pairs the variants that accept `class`, and compares each pair.
    fn compare_class(
        &mut self,
        pair: &SchemaPair<'a>,
        class: ValueClass,
        mut old: Vec<&SchemaVariant<'a>>,
        mut new: Vec<&SchemaVariant<'a>>,
    ) -> DiffResult {
        let budget = self.documents.budget;
        budget.charge(old.iter().chain(&new).map(|variant| variant.size()).sum())?;
        // A union of constants is one enum.
        if old.iter().chain(&new).all(|it| it.constraints.is_empty() && it.opaque.is_empty()) {
            if let Some(change) = enum_change(&old, &new, class, self.part, budget)? {
                self.report(&pair.path, change)?;
            }
            return self.compare_annotations(pair, &old, &new);
        }
        for rule in [PairingRule::Identical, PairingRule::SameLabel, PairingRule::Remaining] {
            let is_last_pair = old.len() == 1 && new.len() == 1;
            let mut unpaired = Vec::new();
            for variant in old {
                let position =
                    if is_last_pair { Some(0) } else { self.find_partner(rule, variant, &new)? };
                match position {
                    Some(at) => self.compare_variants(pair, class, variant, new.remove(at))?,
                    None => unpaired.push(variant),
                }
            }
            old = unpaired;
        }
        for (variants, kind, effect, verb) in [
            (old, ToolChangeKind::VariantRemoved, SchemaEffect::Narrowed, "removed"),
            (new, ToolChangeKind::VariantAdded, SchemaEffect::Widened, "added"),
        ] {
            for variant in variants {
                let label =
                    variant.label().map_or_else(|| variant.classes.describe(), |it| excerpt(it, 0));
                let message = format!("alternative {label} {verb}");
                let change = ToolChange::new(kind, effect.impact(self.part), "anyOf", message);
                let text = |side| Some(label.as_str()).filter(|_| effect == side);
                let before = text(SchemaEffect::Narrowed);
                let after = text(SchemaEffect::Widened);
                self.report(&pair.path, change.with_texts(before, after))?;
            }
        }
        Ok(())
    }

    /// Returns the position of the first candidate that `rule` pairs with `old`.
    fn find_partner(
        &self,
        rule: PairingRule,
        old: &SchemaVariant<'a>,
        candidates: &[&SchemaVariant<'a>],
    ) -> DiffResult<Option<usize>> {
        for (position, new) in candidates.iter().enumerate() {
            self.documents.budget.charge(old.size() + new.size())?;
            self.documents.budget.charge_text(old.label().unwrap_or_default())?;
            let is_partner = match rule {
                PairingRule::Identical => self.are_identical(old, new)?,
                PairingRule::SameLabel => old.label().is_some() && old.label() == new.label(),
                PairingRule::Remaining => old.label().is_none() || new.label().is_none(),
            };
            if is_partner {
                return Ok(Some(position));
            }
        }
        Ok(None)
    }

    fn are_identical(&self, old: &SchemaVariant<'a>, new: &SchemaVariant<'a>) -> DiffResult<bool> {
        let [old_values, new_values] = [old, new].map(|it| it.values.unwrap_or_default());
        if old.classes != new.classes
            || old_values.len() != new_values.len()
            || old.opaque.len() != new.opaque.len()
            || !old.constraints.keys().eq(new.constraints.keys())
        {
            return Ok(false);
        }
        let constraints = old.constraints.values().copied().zip(new.constraints.values().copied());
        let opaque = old.opaque.iter().zip(&new.opaque).map(|(old, new)| (old.value, new.value));
        for (old, new) in constraints.chain(opaque).chain(old_values.iter().zip(new_values)) {
            if !self.documents.are_same(old, new)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn compare_variants(
        &mut self,
        pair: &SchemaPair<'a>,
        class: ValueClass,
        old: &SchemaVariant<'a>,
        new: &SchemaVariant<'a>,
    ) -> DiffResult {
        let part = self.part;
        let budget = self.documents.budget;
        let mut changes = KeywordComparison { old, new, class, part }.changes(budget)?;
        changes.extend(enum_change(&[old], &[new], class, part, budget)?);
        changes.into_iter().try_for_each(|change| self.report(&pair.path, change))?;
        self.compare_opaque(pair, old, new)?;
        self.compare_annotations(pair, &[old], &[new])?;
        if class == ValueClass::Object {
            self.compare_properties(pair, old, new)?;
            self.compare_required(pair, old, new)?;
        } else if class == ValueClass::Array {
            self.compare_items(pair, old, new)?;
        }
        Ok(())
    }

    fn compare_opaque(
        &mut self,
        pair: &SchemaPair<'a>,
        old: &SchemaVariant<'a>,
        new: &SchemaVariant<'a>,
    ) -> DiffResult {
        let mut by_name = BTreeMap::<&str, [Vec<&'a Value>; 2]>::new();
        for SchemaKeyword { name, value } in old.opaque.iter().copied() {
            by_name.entry(name).or_default()[0].push(value);
        }
        for SchemaKeyword { name, value } in new.opaque.iter().copied() {
            by_name.entry(name).or_default()[1].push(value);
        }
        for (name, [before, after]) in by_name {
            self.documents.budget.charge_text(name)?;
            let mut is_same = before.len() == after.len()
                && (!is_reference_keyword(name) || self.documents.have_same_definitions()?);
            for (old, new) in before.iter().zip(&after) {
                is_same = is_same && self.documents.are_same(old, new)?;
            }
            if !is_same {
                let before = self.join(&before)?;
                let after = self.join(&after)?;
                let change = ToolChange::unclassified(name);
                self.report(&pair.path, change.with_texts(before.as_deref(), after.as_deref()))?;
            }
        }
        Ok(())
    }

    /// Returns the values as JSON, one per line, or `None` if there are none.
    fn join(&self, values: &[&Value]) -> DiffResult<Option<String>> {
        let texts = values.iter().map(|value| self.documents.budget.canonical(value));
        let text = texts.collect::<DiffResult<Vec<_>>>()?.join("\n");
        Ok(Some(text).filter(|_| !values.is_empty()))
    }

    /// Reports the annotations that only one side has. A variant can have a keyword twice, for
    /// example the description of a property and that of the definition that it refers to.
    fn compare_annotations(
        &mut self,
        pair: &SchemaPair<'a>,
        old: &[&SchemaVariant<'a>],
        new: &[&SchemaVariant<'a>],
    ) -> DiffResult {
        let budget = self.documents.budget;
        for name in SCHEMA_ANNOTATIONS {
            let texts = |variants: &[&SchemaVariant<'a>]| -> DiffResult<BTreeSet<String>> {
                let keywords = variants.iter().flat_map(|variant| &variant.annotations);
                let text = |keyword: &SchemaKeyword<'a>| match keyword.value.as_str() {
                    Some(text) if name != "default" => {
                        budget.charge_text(text).map(|()| text.to_owned())
                    }
                    Some(_) | None => budget.canonical(keyword.value),
                };
                keywords.filter(|keyword| keyword.name == name).map(text).collect()
            };
            let before = texts(old)?;
            let after = texts(new)?;
            if before != after {
                let only = |own: &BTreeSet<String>, other| {
                    let texts: Vec<_> = own.difference(other).map(String::as_str).collect();
                    Some(texts.join("\n")).filter(|_| !texts.is_empty())
                };
                let removed = only(&before, &after);
                let added = only(&after, &before);
                let change = ToolChange::annotation(name);
                self.report(&pair.path, change.with_texts(removed.as_deref(), added.as_deref()))?;
            }
        }
        Ok(())
    }

    fn compare_properties(
        &mut self,
        pair: &SchemaPair<'a>,
        old: &SchemaVariant<'a>,
        new: &SchemaVariant<'a>,
    ) -> DiffResult {
        let [before, after] =
            [old, new].map(|it| it.constraint("properties").and_then(Value::as_object));
        let [old_rest, new_rest] = [old, new].map(|it| it.constraint("additionalProperties"));
        let is_closed = |rest: Option<&Value>| rest == Some(&Value::Bool(false));
        let noun = if self.part == ToolPart::Input { "parameter" } else { "field" };
        for (name, schema) in before.into_iter().flatten() {
            self.documents.budget.charge_text(name)?;
            let path = pair.property_path(name);
            if let Some(new_schema) = after.and_then(|properties| properties.get(name)) {
                self.descend(pair, path, [schema, new_schema])?;
                continue;
            }
            // Even if the schema still accepts the property, the tool no longer uses or returns it.
            let kind = ToolChangeKind::PropertyRemoved;
            let message = format!("{noun} removed");
            let change = ToolChange::new(kind, ChangeImpact::Breaking, "properties", message);
            let type_name = self.type_name(self.documents.before, schema);
            self.report(&path, change.with_texts(type_name.as_deref(), None))?;
        }
        for (name, schema) in after.into_iter().flatten() {
            self.documents.budget.charge_text(name)?;
            if before.is_some_and(|properties| properties.contains_key(name)) {
                continue;
            }
            let (impact, message) = if self.part == ToolPart::Output && is_closed(old_rest) {
                (ChangeImpact::Breaking, "field added, but the old schema allows no other fields")
            } else if self.part == ToolPart::Output {
                (ChangeImpact::Compatible, "field added")
            } else {
                (ChangeImpact::Compatible, "parameter added")
            };
            let kind = ToolChangeKind::PropertyAdded;
            let path = pair.property_path(name);
            let change = ToolChange::new(kind, impact, "properties", message.to_owned());
            let type_name = self.type_name(self.documents.after, schema);
            self.report(&path, change.with_texts(None, type_name.as_deref()))?;
            // In a map with typed values, the name was already in use.
            if let Some(rest) =
                old_rest.filter(|it| it.as_object().is_some_and(|it| !it.is_empty()))
            {
                self.descend(pair, path, [rest, schema])?;
            }
        }
        match SchemaEffect::from_sets(is_closed(new_rest), is_closed(old_rest)) {
            Some(SchemaEffect::Replaced) => Ok(()),
            Some(effect) => {
                for rest in [old_rest, new_rest].into_iter().flatten() {
                    self.documents.budget.canonical(rest)?;
                }
                let change = constraint_change(
                    "additionalProperties",
                    old_rest,
                    new_rest,
                    effect,
                    self.part,
                );
                self.report(&pair.path, change)
            }
            None => {
                let schemas = [old_rest, new_rest].map(|rest| rest.unwrap_or(&ANY));
                self.descend(pair, pair.property_path("*"), schemas)
            }
        }
    }

    fn type_name(&self, root: &'a Value, schema: &'a Value) -> Option<String> {
        self.flatten(root, schema).map(|it| ClassSet::accepted_by(&it).describe()).ok()
    }

    fn compare_required(
        &mut self,
        pair: &SchemaPair<'a>,
        old: &SchemaVariant<'a>,
        new: &SchemaVariant<'a>,
    ) -> DiffResult {
        let [before, after] = [old, new].map(|variant| {
            let names = variant.constraint("required").and_then(Value::as_array);
            names.into_iter().flatten().filter_map(Value::as_str).collect::<BTreeSet<_>>()
        });
        before.iter().chain(&after).try_for_each(|name| self.documents.budget.charge_text(name))?;
        for name in before.symmetric_difference(&after) {
            let [was_declared, is_declared] = [old, new]
                .map(|it| it.constraint("properties").is_some_and(|all| all.get(*name).is_some()));
            let (kind, effect, message) = if after.contains(name) {
                (ToolChangeKind::RequiredAdded, SchemaEffect::Narrowed, "is now required")
            } else if was_declared && !is_declared {
                // Already reported as removed.
                continue;
            } else {
                (ToolChangeKind::RequiredRemoved, SchemaEffect::Widened, "is now optional")
            };
            let impact = effect.impact(self.part);
            let change = ToolChange::new(kind, impact, "required", message.to_owned());
            self.report(&pair.property_path(name), change)?;
        }
        Ok(())
    }

    fn compare_items(
        &mut self,
        pair: &SchemaPair<'a>,
        old: &SchemaVariant<'a>,
        new: &SchemaVariant<'a>,
    ) -> DiffResult {
        let [old_rest, new_rest] = [old, new].map(|it| it.constraint("items").unwrap_or(&ANY));
        let [before, after] = [old, new].map(|variant| {
            let prefix = variant.constraint("prefixItems").and_then(Value::as_array);
            prefix.map(Vec::as_slice).unwrap_or_default()
        });
        for index in 0..before.len().max(after.len()) {
            let schemas =
                [before.get(index).unwrap_or(old_rest), after.get(index).unwrap_or(new_rest)];
            self.descend(pair, excerpt(&format!("{}[{index}]", pair.path), 0), schemas)?;
        }
        self.descend(pair, excerpt(&format!("{}[]", pair.path), 0), [old_rest, new_rest])
    }
}

/// A way to find the new version of an alternative.
#[derive(Clone, Copy)]
enum PairingRule {
    Identical,
    /// Both come from definitions with the same name, or have the same title.
    SameLabel,
    /// One of them has no label, so their order decides.
    Remaining,
}
