//! Compiles a JSON Schema and validates documents against it, within limits on memory and work.

use jsonschema::{PatternOptions, Validator};
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::metered::{Metered, MeteredJson, ValidationBudget, ValidationLimit, within};
use super::mismatch::SchemaMismatch;
use super::schema_cost::{SchemaError, SchemaGraph, SchemaLimit, SchemaMemory, TreeShape};

/// The memory for describing violations. The validator builds all of them, even if few are read.
const ERROR_MEMORY: usize = 4 << 20;
/// The size of an error without its paths.
const ERROR_BYTES: usize = 512;
/// Maximum length of a pattern, and of a string in the format `regex`.
const MAX_PATTERN_BYTES: usize = 32 << 10;
/// The sizes to which a compiled pattern is rounded up. The last is the engine's own limit.
const PATTERN_SIZES: [usize; 7] =
    [4 << 10, 16 << 10, 64 << 10, 256 << 10, 1 << 20, 4 << 20, 10 << 20];
/// The size of each pattern's cache.
const PATTERN_CACHE_BYTES: usize = 64 << 10;
/// Maximum product of the sizes of a compiled pattern and a string, which bounds a match's time.
const MAX_MATCH_WORK: usize = 1 << 36;

/// The reason a document is rejected.
#[derive(Debug, thiserror::Error)]
pub(super) enum SchemaViolation {
    #[error("content does not match the schema: {0}")]
    Mismatch(SchemaMismatch),
    #[error("{0}; simplify the schema or split the content")]
    Limit(#[from] ValidationLimit),
}

/// A compiled schema.
pub(super) struct BoundedSchema {
    validator: Validator<MeteredJson>,
    max_text_bytes: usize,
    error_bytes: usize,
}

impl BoundedSchema {
    pub(super) fn compile(schema: &Value, memory: &mut SchemaMemory) -> Result<Self, SchemaError> {
        let graph = SchemaGraph::measure(schema, memory)?;
        let mut max_text_bytes =
            if graph.has_regex_format { MAX_PATTERN_BYTES } else { usize::MAX };
        for pattern in &graph.patterns {
            max_text_bytes = max_text_bytes.min(MAX_MATCH_WORK / charge_pattern(pattern, memory)?);
        }
        let [.., largest] = PATTERN_SIZES;
        let validator = build(schema, largest)?;
        Ok(Self { validator, max_text_bytes, error_bytes: ERROR_BYTES + graph.error_bytes })
    }

    /// Decides validity first, because describing violations can cost exponentially more.
    pub(super) fn check(
        &self,
        document: &Value,
        budget: &mut ValidationBudget,
    ) -> Result<(), SchemaViolation> {
        let validator = &self.validator;
        let metered = Metered(document);
        budget.max_text_bytes = self.max_text_bytes;
        if within(budget, || validator.is_valid(metered))? {
            return Ok(());
        }
        budget.error_memory = ERROR_MEMORY;
        budget.error_bytes = self.error_bytes + 2 * TreeShape::of(document).path_bytes;
        let [mut for_first, mut for_all] = [*budget; 2];
        let first =
            within(&mut for_first, || SchemaMismatch::new(validator.validate(metered).err()));
        let Ok(first) = first else {
            return Err(SchemaViolation::Mismatch(SchemaMismatch::too_nested()));
        };
        let all = within(&mut for_all, || SchemaMismatch::new(validator.iter_errors(metered)));
        Err(SchemaViolation::Mismatch(all.unwrap_or(first)))
    }
}

/// Builds a validator. Patterns use the `regex` engine, which runs in linear time but has no
/// look-around. A `$ref` must stay within the schema, because no external schema is fetched.
fn build(schema: &Value, pattern_bytes: usize) -> Result<Validator<MeteredJson>, SchemaError> {
    let patterns =
        PatternOptions::regex().size_limit(pattern_bytes).dfa_size_limit(PATTERN_CACHE_BYTES);
    jsonschema::options_for::<MeteredJson>()
        .with_pattern_options(patterns)
        // The default check builds a tree.
        .with_content_media_type("application/json", |text| {
            serde_json::from_str::<IgnoredAny>(text).is_ok()
        })
        .build(schema)
        .map_err(|cause| SchemaError::Invalid(Box::new(cause)))
}

/// Charges for a compiled pattern and returns its size. The engine does not report the size, so
/// this finds the lowest limit under which the pattern compiles.
fn charge_pattern(pattern: &str, memory: &mut SchemaMemory) -> Result<usize, SchemaLimit> {
    if pattern.len() > MAX_PATTERN_BYTES {
        return Err(SchemaLimit::Pattern(MAX_PATTERN_BYTES));
    }
    memory.charge(PATTERN_CACHE_BYTES)?;
    let schema = json!({"pattern": pattern});
    let mut size = 0;
    for limit in PATTERN_SIZES {
        // The engine compiles a pattern in both directions.
        memory.charge(2 * (limit - size))?;
        size = limit;
        if build(&schema, limit).is_ok() {
            break;
        }
    }
    Ok(size)
}
