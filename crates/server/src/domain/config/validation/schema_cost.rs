//! Computes the cost of compiling a JSON Schema. Compilation cannot be stopped, and references can
//! make it exponential in the size of the schema.

use std::collections::{BTreeSet, HashMap};

use jsonschema::{Draft, ReferencingError, Registry, ValidationError};
use serde_json::Value;

use crate::codec::bounded_json::{JsonContainer, STRING_BYTES};

/// The size of a compiled subschema or keyword, without its location and its value.
const KEYWORD_BYTES: usize = 256;
/// Maximum length of a chain of subschemas and references. Dropping a validator recurses that deep.
const MAX_DEPTH: usize = 512;
/// Maximum number of subschemas that apply to one value, counting every path to each.
const MAX_EXPANSION: usize = 100_000;
/// Keywords whose whole value is copied: into the validator, or into the error for an invalid schema.
const COPIED_KEYWORDS: [&str; 5] =
    ["not", "items", "additionalItems", "additionalProperties", "dependencies"];

/// The limit that a schema exceeds.
#[derive(Debug, Clone, Copy, thiserror::Error)]
pub(super) enum SchemaLimit {
    #[error("compiling the schemas would exceed the memory limit of {} MiB", .0 >> 20)]
    Memory(usize),
    #[error("subschemas and references exceed the limit of {MAX_DEPTH} levels")]
    Depth,
    #[error("references expand to more than the limit of {MAX_EXPANSION} subschemas for one value")]
    Expansion,
    #[error("a pattern exceeds the limit of {0} bytes")]
    Pattern(usize),
}

/// The reason a schema does not compile.
#[derive(Debug, thiserror::Error)]
pub(super) enum SchemaError {
    #[error(transparent)]
    Invalid(Box<ValidationError<'static>>),
    #[error(transparent)]
    Limit(#[from] SchemaLimit),
}

impl From<ReferencingError> for SchemaError {
    fn from(error: ReferencingError) -> Self {
        Self::Invalid(Box::new(error.into()))
    }
}

/// The memory for all schemas of a namespace.
pub(super) struct SchemaMemory {
    pub(super) used: usize,
    pub(super) limit: usize,
}

impl SchemaMemory {
    pub(super) const fn charge(&mut self, bytes: usize) -> Result<(), SchemaLimit> {
        self.used = self.used.saturating_add(bytes);
        if self.used > self.limit { Err(SchemaLimit::Memory(self.limit)) } else { Ok(()) }
    }
}

/// The measurements of a JSON value.
#[derive(Default)]
pub(super) struct TreeShape {
    values: usize,
    bytes: usize,
    /// The size of the values of [`COPIED_KEYWORDS`].
    copied_bytes: usize,
    /// The length of the longest JSON Pointer, including the IDs along it.
    pub(super) path_bytes: usize,
}

impl TreeShape {
    pub(super) fn of(value: &Value) -> Self {
        let mut shape = Self { values: 1, ..Self::default() };
        match value {
            Value::Object(fields) => {
                shape.bytes = JsonContainer::Object(fields.len()).bytes();
                fields.iter().for_each(|(name, field)| shape.add(name, field));
                let ids = ["$id", "id"].into_iter().filter_map(|it| fields.get(it)?.as_str());
                shape.path_bytes += ids.map(str::len).sum::<usize>();
            }
            Value::Array(items) => {
                shape.bytes = JsonContainer::Array(items.len()).bytes();
                items.iter().for_each(|item| shape.add("0", item));
            }
            Value::String(text) => shape.bytes = text.len() + STRING_BYTES,
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
        shape
    }

    fn add(&mut self, name: &str, member: &Value) {
        let Self { values, bytes, copied_bytes, path_bytes } = Self::of(member);
        self.values += values;
        self.bytes += name.len() + bytes;
        self.copied_bytes += copied_bytes + if COPIED_KEYWORDS.contains(&name) { bytes } else { 0 };
        self.path_bytes = self.path_bytes.max(1 + name.len() + path_bytes);
    }
}

/// The way in which a schema uses a subschema.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SchemaLink {
    Reference,
    /// The subschema applies to the same value, as in `allOf`.
    InPlace,
    /// The subschema applies to properties by name.
    Property,
    /// The subschema applies to other members.
    Member,
}

/// Returns the subschemas in a keyword's value.
fn subschemas<'a>(keyword: &str, value: &'a Value) -> Option<(SchemaLink, Vec<&'a Value>)> {
    let listed = || value.as_array().map_or_else(|| vec![value], |items| items.iter().collect());
    let named = || value.as_object().into_iter().flat_map(|fields| fields.values()).collect();
    Some(match keyword {
        "allOf" | "anyOf" | "oneOf" | "not" | "if" | "then" | "else" => {
            (SchemaLink::InPlace, listed())
        }
        "dependentSchemas" | "dependencies" => (SchemaLink::InPlace, named()),
        "properties" | "patternProperties" => (SchemaLink::Property, named()),
        "items"
        | "prefixItems"
        | "additionalItems"
        | "unevaluatedItems"
        | "contains"
        | "additionalProperties"
        | "unevaluatedProperties"
        | "propertyNames" => (SchemaLink::Member, listed()),
        _ => return None,
    })
}

#[derive(Default)]
struct Subschema {
    bytes: usize,
    /// Whether it has `unevaluatedProperties` or `unevaluatedItems`.
    has_unevaluated: bool,
    links: Vec<(SchemaLink, usize)>,
    /// The length of the longest chain below it, once all of its links are known.
    height: usize,
}

/// The subschemas that the compiler reaches, and the facts that bound a validation.
#[derive(Default)]
pub(super) struct SchemaGraph {
    nodes: Vec<Subschema>,
    path_bytes: usize,
    pub(super) patterns: BTreeSet<String>,
    pub(super) has_regex_format: bool,
    /// The most that one validation error copies from the schema.
    pub(super) error_bytes: usize,
}

impl SchemaGraph {
    /// Charges `memory` for everything in a compiled schema except its patterns.
    pub(super) fn measure(schema: &Value, memory: &mut SchemaMemory) -> Result<Self, SchemaError> {
        let TreeShape { values, copied_bytes, path_bytes, .. } = TreeShape::of(schema);
        if values * path_bytes + copied_bytes > memory.limit {
            return Err(SchemaLimit::Memory(memory.limit).into());
        }
        let mut graph = Self { path_bytes, ..Self::default() };
        graph.explore(schema, memory)?;
        for (index, node) in graph.nodes.iter().enumerate() {
            let mut count = 0;
            graph.expand(index, &mut Vec::new(), &mut count)?;
            // This bounds the work of the loop itself.
            memory.charge(count * 16)?;
            if node.has_unevaluated {
                graph.charge_unevaluated(index, SchemaLink::InPlace, &mut Vec::new(), memory)?;
            }
        }
        Ok(graph)
    }

    /// Visits the subschemas depth-first. Like the compiler, it visits a subschema once for each
    /// dynamic scope, which is the list of resources through which it was reached.
    fn explore(&mut self, schema: &Value, memory: &mut SchemaMemory) -> Result<(), SchemaError> {
        let draft = Draft::default().detect(schema);
        let root = draft.create_resource_ref(schema);
        let base = jsonschema::uri::from_str(
            root.id().unwrap_or("json-schema:///").trim_end_matches('#'),
        )?;
        let registry = Registry::new().draft(draft).retrieve_known_draft_meta_schemas(true);
        let registry = registry.add(base.as_str(), root)?.prepare()?;
        let mut pending = vec![(schema, registry.resolver(base), draft, SchemaLink::Member, 0)];
        let mut path = Vec::<(&Value, usize)>::new();
        let mut seen = HashMap::new();
        while let Some((value, mut resolver, draft, link, depth)) = pending.pop() {
            self.leave(&mut path, depth)?;
            let draft = draft.detect(value);
            if link != SchemaLink::Reference {
                resolver = resolver.in_subresource(draft.create_resource_ref(value))?;
            }
            let scope: String = resolver.dynamic_scope().iter().map(|it| it.as_str()).collect();
            memory.charge(scope.len())?;
            let new = self.nodes.len();
            let key = (std::ptr::from_ref(value), scope);
            let cycle = path.iter().find(|(ancestor, _)| std::ptr::eq(*ancestor, value));
            let index = cycle.map_or_else(|| *seen.entry(key).or_insert(new), |(_, index)| *index);
            if let Some(parent) = path.last().and_then(|(_, parent)| self.nodes.get_mut(*parent)) {
                parent.links.push((link, index));
            }
            if index != new {
                continue;
            }
            memory.charge(self.add(value))?;
            path.push((value, index));
            // Reversed, so that subschemas are visited in the compiler's order.
            for (keyword, value) in value.as_object().into_iter().flatten().rev() {
                // The compiler reports an invalid reference, unless the schema's draft ignores it.
                let target = match (keyword.as_str(), value.as_str()) {
                    ("$ref" | "$dynamicRef", Some(reference)) => resolver.lookup(reference).ok(),
                    ("$recursiveRef", _) => resolver.lookup_recursive_ref().ok(),
                    _ => None,
                };
                if let Some((target, resolver, draft)) = target.map(|it| it.into_inner()) {
                    pending.push((target, resolver, draft, SchemaLink::Reference, depth + 1));
                } else if let Some((link, all)) = subschemas(keyword, value) {
                    let next = |it| (it, resolver.clone(), draft, link, depth + 1);
                    pending.extend(all.into_iter().rev().map(next));
                }
            }
        }
        Ok(self.leave(&mut path, 0)?)
    }

    /// Shortens the path to `depth`, and records the height of each finished subschema.
    fn leave(&mut self, path: &mut Vec<(&Value, usize)>, depth: usize) -> Result<(), SchemaLimit> {
        let mut longest = depth;
        for (_, index) in path.drain(depth..).rev() {
            let below = self.links(index).filter_map(|(_, to)| self.nodes.get(to));
            let height = 1 + below.map(|node| node.height).max().unwrap_or_default();
            if let Some(node) = self.nodes.get_mut(index) {
                node.height = height;
            }
            longest = longest.max(height);
        }
        if longest > MAX_DEPTH { Err(SchemaLimit::Depth) } else { Ok(()) }
    }

    /// Adds a subschema without its links, and returns its size.
    fn add(&mut self, schema: &Value) -> usize {
        let unit = KEYWORD_BYTES + self.path_bytes;
        let mut node = Subschema { bytes: unit, ..Subschema::default() };
        for (keyword, value) in schema.as_object().into_iter().flatten() {
            let names = || value.as_object().into_iter().flat_map(|fields| fields.keys());
            let bytes = match keyword.as_str() {
                "$defs" | "definitions" => 0,
                "not" | "dependencies" => TreeShape::of(value).bytes,
                _ if subschemas(keyword, value).is_none() => TreeShape::of(value).bytes,
                _ => names().map(|name| name.len() + 4 * STRING_BYTES).sum(),
            };
            node.bytes += unit + bytes;
            match keyword.as_str() {
                "pattern" => self.patterns.extend(value.as_str().map(str::to_owned)),
                "patternProperties" => self.patterns.extend(names().cloned()),
                "format" => self.has_regex_format |= value == "regex",
                "unevaluatedProperties" | "unevaluatedItems" => node.has_unevaluated = true,
                _ => {}
            }
            let quoted =
                ["not", "pattern", "const", "required", "dependentRequired", "dependencies"];
            let quoted_bytes = if quoted.contains(&keyword.as_str()) { bytes } else { 0 };
            self.error_bytes = self.error_bytes.max(unit + quoted_bytes);
        }
        let bytes = node.bytes;
        self.nodes.push(node);
        bytes
    }

    fn links(&self, index: usize) -> impl Iterator<Item = (SchemaLink, usize)> {
        self.nodes.get(index).into_iter().flat_map(|node| node.links.iter().copied())
    }

    /// Counts the subschemas that a validator may run without moving to another value.
    fn expand(
        &self,
        index: usize,
        path: &mut Vec<usize>,
        count: &mut usize,
    ) -> Result<(), SchemaLimit> {
        *count += 1;
        if *count > MAX_EXPANSION {
            return Err(SchemaLimit::Expansion);
        }
        descend(index, path, |path| {
            self.links(index)
                .filter(|(link, _)| matches!(link, SchemaLink::Reference | SchemaLink::InPlace))
                .try_for_each(|(_, to)| self.expand(to, path, count))
        })
    }

    /// Charges for the `unevaluated` keywords, which copy every subschema that applies in place.
    /// The subschemas of a reference's target are also compiled again.
    fn charge_unevaluated(
        &self,
        index: usize,
        reached_by: SchemaLink,
        path: &mut Vec<usize>,
        memory: &mut SchemaMemory,
    ) -> Result<(), SchemaLimit> {
        memory.charge(self.nodes.get(index).map_or(0, |node| node.bytes))?;
        descend(index, path, |path| {
            for (link, to) in self.links(index) {
                let is_compiled = matches!(link, SchemaLink::InPlace | SchemaLink::Member);
                if is_compiled && reached_by == SchemaLink::Reference {
                    self.charge_copy(to, path, memory)?;
                }
                if matches!(link, SchemaLink::Reference | SchemaLink::InPlace) {
                    self.charge_unevaluated(to, link, path, memory)?;
                }
            }
            Ok(())
        })
    }

    /// Charges for compiling a subschema again. The targets of its references are shared.
    fn charge_copy(
        &self,
        index: usize,
        path: &mut Vec<usize>,
        memory: &mut SchemaMemory,
    ) -> Result<(), SchemaLimit> {
        let Some(node) = self.nodes.get(index) else { return Ok(()) };
        memory.charge(node.bytes)?;
        if node.has_unevaluated {
            self.charge_unevaluated(index, SchemaLink::InPlace, path, memory)?;
        }
        descend(index, path, |path| {
            self.links(index)
                .filter(|(link, _)| *link != SchemaLink::Reference)
                .try_for_each(|(_, to)| self.charge_copy(to, path, memory))
        })
    }
}

/// Calls `visit` with a subschema added to the path, unless that would close a cycle.
fn descend(
    index: usize,
    path: &mut Vec<usize>,
    visit: impl FnOnce(&mut Vec<usize>) -> Result<(), SchemaLimit>,
) -> Result<(), SchemaLimit> {
    if path.len() > MAX_DEPTH {
        return Err(SchemaLimit::Depth);
    }
    if !path.contains(&index) {
        path.push(index);
        visit(path)?;
        path.pop();
    }
    Ok(())
}
