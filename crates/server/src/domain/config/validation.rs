//! Per-namespace content validation: syntax checks by content type, and JSON Schema. It is enabled
//! by publishing the rules as [`RULES_DATA_ID`] in the group [`RULES_GROUP`]:
//!
//! ```json
//! {
//!   "wellFormed": ["json", "yaml", "toml", "xml", "properties"],
//!   "strict": true,
//!   "schemas": [{"dataId": "limits*.json", "group": "*", "schema": {"type": "object"}}]
//! }
//! ```
//!
//! The rules are an ordinary config, so they are replicated and have a history. A node uses new
//! rules as soon as it has applied them.

mod metered;
mod mismatch;
mod schema;
mod schema_cost;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_core::content::{ContentType, Md5};
use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;
use quorate_core::model::policy::is_policy_key;
use quorate_raft::node::Node;
use serde::Deserialize;
use serde_json::{Map, Value};

use self::metered::ValidationBudget;
use self::schema::{BoundedSchema, SchemaViolation};
use self::schema_cost::{SchemaError, SchemaLimit, SchemaMemory};
use super::masking::rejection::VisibleNames;
use super::masking::{ConfigMasking, ContentVersion, NamespaceSecrets};
use super::search::TextMatcher;
use crate::auth::permissions::RULES_GROUP;
use crate::codec::bounded_json::{self, ParseLimit, REQUEST_MEMORY};
use crate::document::error::SyntaxError;
use crate::document::findings::ContentWarning;
use crate::document::format::DocumentFormat;
use crate::document::pitfall::Pitfall;
use crate::document::readers;
use crate::domain::operation::error::OperationError;
use crate::domain::operation::rule_patterns::{ConfigPattern, InvalidPattern};
use crate::domain::policy;
use crate::platform::work_queue::{LARGE_MEMORY, WORK_QUEUE, WorkClass, WorkError};

/// The data ID of the config that holds a namespace's validation rules.
pub(crate) const RULES_DATA_ID: &str = "validation.json";

/// Maximum size of all cached rule sets. At the limit the cache is cleared.
const MAX_CACHED_BYTES: usize = 64 << 20;
/// The least that a rule set counts toward that size.
const MIN_RULES_BYTES: usize = 16 << 10;
/// The stack for compiling schemas, whose recursion has large frames.
const COMPILER_STACK_BYTES: usize = 32 << 20;

/// The steps and CPU time of schema validation in a small slot of the work queue, and in the large one.
const SMALL_WORK: (usize, Duration) = (500_000, Duration::from_millis(500));
const LARGE_WORK: (usize, Duration) = (20_000_000, Duration::from_secs(20));

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct RulesDocument {
    #[serde(default)]
    well_formed: Vec<String>,
    strict: Option<bool>,
    #[serde(default)]
    schemas: Vec<SchemaBinding>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct SchemaBinding {
    data_id: String,
    #[serde(default = "any")]
    group: String,
    schema: Value,
}

fn any() -> String {
    "*".to_owned()
}

/// Returns the patterns of the schemas in `validation.json`, or none if it is malformed.
pub(super) fn patterns(content: &[u8]) -> Vec<ConfigPattern> {
    #[derive(Default, Deserialize)]
    struct SchemaPatterns {
        schemas: Vec<ConfigPattern>,
    }
    let SchemaPatterns { mut schemas } =
        bounded_json::parse(content, LARGE_MEMORY / 6).unwrap_or_default();
    for (index, ConfigPattern { field, group, data_id }) in schemas.iter_mut().enumerate() {
        *field = format!("schemas[{index}]");
        [group, data_id].into_iter().filter(|it| it.trim().is_empty()).for_each(|it| *it = any());
    }
    schemas
}

/// The type that a publish gives its content.
#[derive(Clone, Copy)]
pub(crate) struct PublishedType {
    pub(crate) kind: ContentType,
    /// Whether the request states the type, rather than getting the stored or the default one.
    pub(crate) is_explicit: bool,
}

impl PublishedType {
    /// Returns the format to check: that of the type, or else that of the data ID's extension.
    fn format(self, key: &GroupKey) -> Option<DocumentFormat> {
        DocumentFormat::named(self.kind).or_else(|| DocumentFormat::of(key.data_id(), self.kind))
    }

    /// Returns how the type contradicts the extension. A `text` that the request does not state
    /// contradicts nothing, because the extension then decides.
    pub(crate) fn pitfall(self, key: &GroupKey) -> Option<Pitfall> {
        let pitfall = Pitfall::of_type(key.data_id(), self.kind);
        pitfall.filter(|it| self.is_explicit || *it != Pitfall::TextType)
    }

    /// Returns the format to check, unless the request says `text`.
    pub(crate) fn checked_format(self, key: &GroupKey) -> Option<DocumentFormat> {
        self.format(key).filter(|_| !self.skips_check(key))
    }

    /// Returns whether the request says `text`, although the extension names a format.
    pub(super) fn skips_check(self, key: &GroupKey) -> bool {
        self.pitfall(key) == Some(Pitfall::TextType)
    }
}

/// The reason a namespace's rules do not compile.
#[derive(Debug, thiserror::Error)]
enum RulesError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("wellFormed: unknown type {0}")]
    UnknownType(String),
    #[error("invalid schema for {data_id}: {cause}")]
    Schema { data_id: String, cause: SchemaError },
    #[error(transparent)]
    TooLarge(#[from] ParseLimit),
    #[error(transparent)]
    Pattern(#[from] InvalidPattern),
    #[error("the schema compiler did not finish")]
    Interrupted,
}

impl RulesError {
    const fn is_over_limit(&self) -> bool {
        matches!(self, Self::TooLarge(_) | Self::Schema { cause: SchemaError::Limit(_), .. })
    }
}

/// The reason content fails validation.
#[derive(Debug, thiserror::Error)]
enum ContentViolation {
    #[error(transparent)]
    Syntax(#[from] SyntaxError),
    #[error("schema validation requires the type json, yaml or toml, not {}", .0.as_str())]
    UnsupportedType(ContentType),
    #[error(transparent)]
    Schema(#[from] SchemaViolation),
    #[error("strict check at {0}")]
    Strict(ContentWarning),
    #[error("its schema in {RULES_GROUP}/{RULES_DATA_ID} is too complex: {0}")]
    UnusableSchema(SchemaLimit),
    #[error("cannot use {RULES_GROUP}/{RULES_DATA_ID}: {0}")]
    UnusableRules(RulesError),
}

impl ContentViolation {
    const fn is_over_limit(&self) -> bool {
        match self {
            Self::Syntax(error) => error.is_over_limit,
            Self::Schema(violation) => matches!(violation, SchemaViolation::Limit(_)),
            Self::Strict(warning) => warning.is_over_limit(),
            Self::UnsupportedType(_) | Self::UnusableSchema(_) => false,
            Self::UnusableRules(error) => error.is_over_limit(),
        }
    }

    /// Masks the names that the view of `version` hides. Runs the parser on the calling thread.
    fn masked(mut self, masking: &ConfigMasking, data_id: &str, version: &ContentVersion) -> Self {
        if let Self::Schema(SchemaViolation::Mismatch(mismatch)) = &mut self {
            mismatch.mask(&VisibleNames::of(&masking.view(data_id, version)));
        }
        self
    }
}

/// A schema and the configs that it applies to.
struct CompiledSchema {
    /// The data ID pattern as written.
    name: String,
    data_id: TextMatcher,
    group: TextMatcher,
    /// An earlier release may have stored a schema that exceeds a limit. It rejects its configs.
    validator: Result<BoundedSchema, SchemaLimit>,
}

/// The compiled rules of a namespace.
struct ValidationRules {
    well_formed: Vec<ContentType>,
    /// Whether syntax errors and warnings reject content of every type.
    strict: Option<bool>,
    schemas: Vec<CompiledSchema>,
    bytes: usize,
}

impl ValidationRules {
    fn read(content: &[u8], memory: usize) -> Result<Self, RulesError> {
        thread::scope(|scope| {
            let builder = thread::Builder::new().stack_size(COMPILER_STACK_BYTES);
            let compiler = builder.spawn_scoped(scope, || Self::compile(content, memory));
            compiler.ok().and_then(|it| it.join().ok()).unwrap_or(Err(RulesError::Interrupted))
        })
    }

    fn compile(content: &[u8], memory: usize) -> Result<Self, RulesError> {
        // The other half of the memory is for the compiler's temporary data.
        bounded_json::tree_bytes(content, memory / 6)?;
        let mut memory = SchemaMemory { used: content.len(), limit: memory / 3 };
        // Parse as a map first, because serde would also accept an array for a struct.
        let object: Map<String, Value> =
            serde_json::from_slice(content).map_err(bounded_json::name_limit)?;
        let RulesDocument { well_formed, strict, schemas } = serde_json::from_value(object.into())?;
        let well_formed = well_formed
            .into_iter()
            .map(|name| {
                let known = ContentType::parse(&name).and_then(DocumentFormat::named);
                known.map(DocumentFormat::content_type).ok_or(RulesError::UnknownType(name))
            })
            .collect::<Result<_, _>>()?;
        let schemas = schemas
            .into_iter()
            .map(|SchemaBinding { data_id: name, group, schema }| {
                let validator = match BoundedSchema::compile(&schema, &mut memory) {
                    Ok(validator) => Ok(validator),
                    Err(SchemaError::Limit(limit)) => Err(limit),
                    Err(cause) => return Err(RulesError::Schema { data_id: name, cause }),
                };
                let data_id = TextMatcher::like(&name);
                let group = TextMatcher::like(&group);
                Ok(CompiledSchema { name, data_id, group, validator })
            })
            .collect::<Result<_, RulesError>>()?;
        Ok(Self { well_formed, strict, schemas, bytes: memory.used.max(MIN_RULES_BYTES) })
    }

    /// Checks that no schema exceeds a limit.
    fn check_limits(&self) -> Result<(), RulesError> {
        self.schemas.iter().try_for_each(|schema| match schema.validator {
            Ok(_) => Ok(()),
            Err(limit) => {
                Err(RulesError::Schema { data_id: schema.name.clone(), cause: limit.into() })
            }
        })
    }

    /// Returns whether any rule applies to a config.
    fn covers(&self, key: &GroupKey, published: PublishedType) -> bool {
        self.well_formed.contains(&published.kind)
            || self.strict == Some(true)
                && published.format(key).is_some()
                && !published.skips_check(key)
            || self.schemas_for(key).next().is_some()
    }

    fn schemas_for(&self, key: &GroupKey) -> impl Iterator<Item = &CompiledSchema> {
        self.schemas.iter().filter(|schema| {
            schema.data_id.matches(key.data_id()) && schema.group.matches(key.group())
        })
    }

    /// Validates content against the rules.
    fn check(
        &self,
        key: &GroupKey,
        published: PublishedType,
        content: &[u8],
        memory: usize,
    ) -> Result<(), ContentViolation> {
        if !self.covers(key, published) {
            return Ok(());
        }
        let unsupported = || ContentViolation::UnsupportedType(published.kind);
        let format = published.format(key).ok_or_else(unsupported)?;
        if self.schemas_for(key).next().is_some() {
            let documents = readers::values(format, content, memory)?.ok_or_else(unsupported)?;
            self.check_schemas(key, &documents, memory)?;
        } else {
            readers::check(format, content, memory)?;
        }
        // A publisher who declares no format has not asked for Spring's reading of it.
        if self.strict != Some(true) || format.content_type() != published.kind {
            return Ok(());
        }
        let warnings = readers::pitfalls(format, &String::from_utf8_lossy(content), memory);
        let first = warnings.into_iter().find(ContentWarning::fails_strict);
        first.map_or(Ok(()), |first| Err(ContentViolation::Strict(first)))
    }

    fn check_schemas(
        &self,
        key: &GroupKey,
        documents: &[Value],
        memory: usize,
    ) -> Result<(), ContentViolation> {
        let (steps, time) = if memory < LARGE_MEMORY { SMALL_WORK } else { LARGE_WORK };
        let mut budget = ValidationBudget::new(steps, time);
        for CompiledSchema { validator, .. } in self.schemas_for(key) {
            let validator =
                validator.as_ref().map_err(|it| ContentViolation::UnusableSchema(*it))?;
            documents.iter().try_for_each(|document| validator.check(document, &mut budget))?;
        }
        Ok(())
    }
}

/// Cache of compiled rules, by the MD5 of their source.
static COMPILED: Mutex<BTreeMap<[u8; 16], Arc<ValidationRules>>> = Mutex::new(BTreeMap::new());

fn cached(md5: Md5) -> Option<Arc<ValidationRules>> {
    COMPILED.lock().get(&md5.0).cloned()
}

fn compiled(entry: &ConfigEntry, memory: usize) -> Result<Arc<ValidationRules>, RulesError> {
    let md5 = entry.md5();
    if let Some(rules) = cached(md5) {
        return Ok(rules);
    }
    let rules = Arc::new(ValidationRules::read(&entry.content(), memory)?);
    // Only the limits of the large slot are final.
    if memory < LARGE_MEMORY {
        rules.check_limits()?;
    }
    let mut compiled = COMPILED.lock();
    if compiled.values().map(|it| it.bytes).sum::<usize>() + rules.bytes > MAX_CACHED_BYTES {
        compiled.clear();
    }
    compiled.insert(md5.0, Arc::clone(&rules));
    Ok(rules)
}

fn rules_key_for(config_key: &GroupKey) -> Option<GroupKey> {
    GroupKey::parse(config_key.namespace(), RULES_GROUP, RULES_DATA_ID).ok()
}

/// Returns whether validation rules apply to a config, according to this node's state.
pub(crate) fn applies_to(node: &Node, key: &GroupKey) -> bool {
    rules_key_for(key).is_some_and(|rules| rules != *key && node.store().md5(&rules).is_some())
}

/// The warnings about well-formed content, or its syntax error.
pub(crate) type Inspection = Result<Vec<ContentWarning>, SyntaxError>;

/// Checks unpublished content, regardless of the namespace's validation rules. Runs the parser on
/// the calling thread.
pub(crate) fn inspect(format: Option<DocumentFormat>, content: &[u8], memory: usize) -> Inspection {
    format.map_or(Ok(Vec::new()), |format| readers::inspect(format, content, memory))
}

/// Returns whether an inspection needs more memory to finish.
pub(crate) fn is_over_limit(inspection: &Inspection) -> bool {
    match inspection {
        Ok(warnings) => warnings.iter().any(ContentWarning::is_over_limit),
        Err(error) => error.is_over_limit,
    }
}

/// Returns the warnings about a publish. Those about its content are omitted if the content is
/// malformed or the node is too busy.
pub(super) async fn warnings(
    key: &GroupKey,
    published: PublishedType,
    content: Bytes,
) -> Vec<ContentWarning> {
    let of_type = published.pitfall(key).map(|it| ContentWarning::whole(it, it.to_string()));
    let mut warnings = Vec::from_iter(of_type);
    let inspected = inspect_in_queue(published.checked_format(key), content).await;
    warnings.extend(inspected.ok().and_then(Result::ok).unwrap_or_default());
    warnings
}

/// Runs [`inspect`] in the work queue.
///
/// # Errors
/// [`WorkError`].
pub(crate) async fn inspect_in_queue(
    format: Option<DocumentFormat>,
    content: Bytes,
) -> Result<Inspection, WorkError> {
    if format.is_none() {
        return Ok(Ok(Vec::new()));
    }
    let bytes = content.len();
    let work = move |memory| inspect(format, &content, memory);
    WORK_QUEUE.run_growing(WorkClass::Draft, bytes, work, is_over_limit).await
}

/// Validates content against its namespace's rules. If the content is the rules config or the
/// policy, checks that it is valid as such.
///
/// # Errors
/// [`OperationError::Invalid`] with the reason, or [`OperationError::Work`].
pub(crate) async fn check(
    node: &Node,
    key: &GroupKey,
    kind: PublishedType,
    content: &Bytes,
) -> Result<(), OperationError> {
    let Some(rules_key) = rules_key_for(key) else { return Ok(()) };
    let invalid = |text| OperationError::Invalid { part: 0, text };
    let bytes = content.len();
    let content = content.clone();
    if is_policy_key(key) {
        let parse = move || policy::parser::parse_new(&content);
        let parsed = WORK_QUEUE.run(WorkClass::Write, bytes, REQUEST_MEMORY, parse).await?;
        let checked = policy::dubbo_exemption::check_support(node, parsed).await;
        return checked.map_err(|reason| invalid(format!("invalid policy: {reason}")));
    }
    if rules_key == *key {
        let read = move |memory| {
            let rules = ValidationRules::read(&content, memory)?;
            patterns(&content).iter().try_for_each(ConfigPattern::check)?;
            rules.check_limits()
        };
        let read = WORK_QUEUE.run_growing(WorkClass::Write, bytes, read, |read| {
            read.as_ref().is_err_and(RulesError::is_over_limit)
        });
        return read
            .await?
            .map_err(|reason| invalid(format!("invalid validation rules: {reason}")));
    }
    let (Some(rules), _) = node.store().config(&rules_key) else { return Ok(()) };
    if cached(rules.md5()).is_some_and(|rules| !rules.covers(key, kind)) {
        return Ok(());
    }
    let config_key = key.clone();
    let version = ContentVersion { content: content.clone(), content_type: kind.kind };
    let check = move |memory| match compiled(&rules, memory) {
        Ok(rules) => rules.check(&config_key, kind, &content, memory),
        Err(reason) if reason.is_over_limit() || matches!(reason, RulesError::Interrupted) => {
            Err(ContentViolation::UnusableRules(reason))
        }
        // Invalid rules may have been published before the server checked them. Skip validation, or
        // they would block every publish in the namespace.
        Err(reason) => {
            tracing::warn!(key = %rules_key, why = %reason, "invalid validation rules; skipping validation");
            Ok(())
        }
    };
    let checked = WORK_QUEUE.run_growing(WorkClass::Write, bytes, check, |checked| {
        checked.as_ref().is_err_and(ContentViolation::is_over_limit)
    });
    let Err(violation) = checked.await? else { return Ok(()) };
    let violation = mask_violation(node, key, version, violation).await?;
    Err(invalid(format!("validation failed for {}: {violation}", key.data_id())))
}

/// Applies a config's masking, if it has any, to the description of a violation.
async fn mask_violation(
    node: &Node,
    key: &GroupKey,
    version: ContentVersion,
    violation: ContentViolation,
) -> Result<ContentViolation, OperationError> {
    if !matches!(violation, ContentViolation::Schema(SchemaViolation::Mismatch(_))) {
        return Ok(violation);
    }
    let secrets = NamespaceSecrets::load(&node.store().snapshot(), key.namespace());
    let Some(masking) = secrets.masking(key.group(), key.data_id()) else { return Ok(violation) };
    let bytes = version.content.len();
    let data_id = key.data_id().to_owned();
    let mask = move || violation.masked(&masking, &data_id, &version);
    // Boxed, so that the wait does not enlarge the future of every other write.
    Ok(Box::pin(WORK_QUEUE.run(WorkClass::Write, bytes, LARGE_MEMORY, mask)).await?)
}
