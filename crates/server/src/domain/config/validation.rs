//! Per-namespace content validation: syntax checks by content type, and JSON Schema. It is enabled
//! by publishing the rules as [`RULES_DATA_ID`] in the group [`RULES_GROUP`]:
//!
//! ```json
//! {
//!   "wellFormed": ["json", "yaml", "toml", "xml", "properties"],
//!   "schemas": [{"dataId": "limits*.json", "group": "*", "schema": {"type": "object"}}]
//! }
//! ```
//!
//! The rules are an ordinary config, so they are replicated and have a history. A node uses new
//! rules as soon as it has applied them.

mod redaction;
pub(super) mod syntax;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use jsonschema::{PatternOptions, Validator};
use parking_lot::Mutex;
use quorate_core::content::{ContentType, Md5};
use quorate_core::key::GroupKey;
use quorate_core::model::policy::is_policy_key;
use quorate_raft::node::Node;
use serde::Deserialize;
use serde_json::{Map, Value};
use tokio::task::JoinError;

use super::search::TextMatcher;
use crate::auth::policy::RULES_GROUP;
use crate::domain::error::OperationError;
use crate::domain::policy;
use crate::platform::blocking::off_thread;

/// The data ID of the config that holds a namespace's validation rules.
pub(crate) const RULES_DATA_ID: &str = "validation.json";

/// Maximum number of cached rule sets. At the limit the cache is cleared.
const MAX_CACHED_RULES: usize = 64;

/// Content above this size is validated on a blocking thread.
const LARGE_BYTES: usize = 64 * 1024;

/// Maximum number of schema violations that an error lists.
const MAX_LISTED_VIOLATIONS: usize = 3;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct RulesDocument {
    #[serde(default)]
    well_formed: Vec<String>,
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

/// The reason a namespace's rules do not compile.
#[derive(Debug, thiserror::Error)]
enum RulesError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("wellFormed: unknown type {0}")]
    UnknownType(String),
    #[error("invalid schema for {data_id}: {cause}")]
    Schema { data_id: String, cause: Box<jsonschema::ValidationError<'static>> },
    #[error(transparent)]
    Task(#[from] JoinError),
}

/// The reason content fails validation.
#[derive(Debug, thiserror::Error)]
enum ContentViolation {
    #[error(transparent)]
    Syntax(#[from] syntax::ContentError),
    #[error(transparent)]
    Conversion(#[from] syntax::ConversionError),
    #[error("content does not match the schema: {}", .0.join("; "))]
    Schema(Vec<String>),
    #[error(transparent)]
    Task(#[from] JoinError),
}

/// A schema and the configs that it applies to.
#[derive(Debug)]
struct CompiledSchema {
    data_id: TextMatcher,
    group: TextMatcher,
    validator: Validator,
}

/// The compiled rules of a namespace.
#[derive(Debug)]
struct ValidationRules {
    well_formed: Vec<ContentType>,
    schemas: Vec<CompiledSchema>,
}

impl ValidationRules {
    fn read(content: &[u8]) -> Result<Self, RulesError> {
        // Parse as a map first, because serde would also accept an array for a struct.
        let object: Map<String, Value> = serde_json::from_slice(content)?;
        let RulesDocument { well_formed, schemas } = serde_json::from_value(object.into())?;
        let well_formed = well_formed
            .into_iter()
            .map(|name| {
                let known = ContentType::parse_or_text(&name);
                let can_be_checked = syntax::can_check(known) && known.as_str() == name;
                can_be_checked.then_some(known).ok_or(RulesError::UnknownType(name))
            })
            .collect::<Result<_, _>>()?;
        let schemas = schemas
            .into_iter()
            .map(|SchemaBinding { data_id, group, schema }| {
                // Use the `regex` engine for schema patterns: it runs in linear time, but has no
                // look-around. A `$ref` must stay within the schema, because no external schema is
                // fetched.
                let options = jsonschema::options().with_pattern_options(PatternOptions::regex());
                let validator = options.build(&schema).map_err(|cause| RulesError::Schema {
                    data_id: data_id.clone(),
                    cause: Box::new(cause),
                })?;
                let (data_id, group) = (TextMatcher::like(&data_id), TextMatcher::like(&group));
                Ok(CompiledSchema { data_id, group, validator })
            })
            .collect::<Result<_, RulesError>>()?;
        Ok(Self { well_formed, schemas })
    }

    /// Validates content against the rules.
    fn check(
        &self,
        key: &GroupKey,
        kind: ContentType,
        content: &[u8],
    ) -> Result<(), ContentViolation> {
        let applies = |schema: &&CompiledSchema| {
            schema.data_id.matches(key.data_id()) && schema.group.matches(key.group())
        };
        let mut schemas = self.schemas.iter().filter(applies).peekable();
        if schemas.peek().is_none() {
            return match self.well_formed.contains(&kind) {
                true => Ok(syntax::check(kind, content)?),
                false => Ok(()),
            };
        }
        let documents = syntax::values(kind, content)?;
        for CompiledSchema { validator, .. } in schemas {
            for document in &documents {
                let violations: Vec<String> = validator
                    .iter_errors(document)
                    .take(MAX_LISTED_VIOLATIONS)
                    .map(|error| {
                        // Mask the rejected value, because it may be a secret and clients log the
                        // errors that they receive.
                        format!(
                            "{}: {}",
                            display_pointer(&error.instance_path().to_string()),
                            error.masked()
                        )
                    })
                    .collect();
                if !violations.is_empty() {
                    return Err(ContentViolation::Schema(violations));
                }
            }
        }
        Ok(())
    }
}

/// Formats a JSON Pointer, showing the root as `/`.
fn display_pointer(path: &str) -> &str {
    if path.is_empty() { "/" } else { path }
}

/// Cache of compiled rules, by the MD5 of their source.
static COMPILED: Mutex<BTreeMap<[u8; 16], Arc<ValidationRules>>> = Mutex::new(BTreeMap::new());

fn compiled(md5: Md5, content: &[u8]) -> Result<Arc<ValidationRules>, RulesError> {
    if let Some(rules) = COMPILED.lock().get(&md5.0) {
        return Ok(Arc::clone(rules));
    }
    let rules = Arc::new(ValidationRules::read(content)?);
    let mut compiled = COMPILED.lock();
    if compiled.len() == MAX_CACHED_RULES {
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

/// A syntax error and its position.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SyntaxError {
    pub(crate) text: String,
    /// The line, starting at 1.
    pub(crate) line: usize,
    /// The column in UTF-16 code units, starting at 1.
    pub(crate) column: usize,
}

/// Checks the syntax of unpublished content, regardless of the namespace's validation rules. Runs
/// the parser on the calling thread.
pub(crate) fn check_syntax(kind: ContentType, content: &str) -> Option<SyntaxError> {
    let syntax::ContentError { text, position_text, position: (line, column) } =
        syntax::check(kind, content.as_bytes()).err()?;
    Some(SyntaxError { text: text.replacen(&position_text, "", 1), line, column })
}

/// Validates content against its namespace's rules. If the content is the rules config or the
/// policy, checks that it is valid as such.
///
/// # Errors
/// [`OperationError::Invalid`] with the reason.
pub(crate) async fn check(
    node: &Node,
    key: &GroupKey,
    kind: ContentType,
    content: &Bytes,
) -> Result<(), OperationError> {
    let Some(rules_key) = rules_key_for(key) else { return Ok(()) };
    let invalid = |text| OperationError::Invalid { part: 0, text };
    if is_policy_key(key) {
        let parsed = policy::parser::parse_new(content);
        return parsed.map(drop).map_err(|reason| invalid(format!("invalid policy: {reason}")));
    }
    let (copy, is_large) = (content.clone(), content.len() > LARGE_BYTES);
    if rules_key == *key {
        let read = off_thread(is_large, move || ValidationRules::read(&copy).map(drop)).await;
        let read = read.unwrap_or_else(|error| Err(error.into()));
        return read.map_err(|reason| invalid(format!("invalid validation rules: {reason}")));
    }
    let (Some(rules), _) = node.store().config(&rules_key) else { return Ok(()) };
    let rules = match compiled(rules.md5(), &rules.content()) {
        Ok(rules) => rules,
        // Invalid rules may have been published before the server checked them. Skip validation, or
        // they would block every publish in the namespace.
        Err(reason) => {
            tracing::warn!(key = %rules_key, why = %reason, "invalid validation rules; skipping validation");
            return Ok(());
        }
    };
    let config_key = key.clone();
    let checked = off_thread(is_large, move || rules.check(&config_key, kind, &copy)).await;
    let checked = checked.unwrap_or_else(|error| Err(error.into()));
    checked.map_err(|reason| invalid(format!("validation failed for {}: {reason}", key.data_id())))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(rules: &str, data_id: &str, kind: &str, content: &str) -> Result<(), String> {
        let key = GroupKey::parse("", "G", data_id).unwrap();
        let kind = ContentType::parse_or_text(kind);
        let rules = ValidationRules::read(rules.as_bytes()).unwrap();
        rules.check(&key, kind, content.as_bytes()).map_err(|error| error.to_string())
    }

    #[test]
    fn costly_xml_is_rejected() {
        let element = |count: usize| -> String {
            let attributes: String = (0..count).map(|index| format!(" a{index}='>\"'")).collect();
            format!("<!-- \"\" --><a{attributes}><b x='1'/></a>")
        };
        let rules = "{\"wellFormed\": [\"xml\"]}";
        assert_eq!(check(rules, "a", "xml", &element(1000)), Ok(()));
        for costly in [
            element(1001),
            "<!DOCTYPE a [<!ENTITY e 'x'>]><a>&e;</a>".to_owned(),
            format!("<a>{}</a>", "<b xmlns='x'/>".repeat(20_000)),
            format!("{}{}", "<a>".repeat(257), "</a>".repeat(257)),
        ] {
            assert!(check(rules, "a", "xml", &costly).is_err(), "{costly}");
        }
    }

    /// Some editors write a byte order mark. It is invisible, so the error must name it.
    #[test]
    fn byte_order_mark_is_named_in_error() {
        let well_formed = "{\"wellFormed\": [\"json\"]}";
        let schema = "{\"schemas\": [{\"dataId\": \"a\", \"schema\": {\"type\": \"object\"}}]}";
        for rules in [well_formed, schema] {
            let reason = check(rules, "a", "json", "\u{feff}{}").unwrap_err();
            assert!(reason.contains("content starts with a byte order mark"), "{reason}");
        }
        let error = check_syntax(ContentType::parse_or_text("json"), "\u{feff}{").unwrap();
        assert!(
            !error.text.contains("byte order mark"),
            "another error takes precedence: {error:?}"
        );
    }

    /// The TOML parser limits the depth of brackets and of dotted keys separately, so combining
    /// them can nest far deeper than either limit.
    #[test]
    fn deeply_nested_toml_is_rejected() {
        let nested = |tables: usize, parts: usize| {
            let key = vec!["a"; parts].join(".");
            let value = format!("{{{key} = ").repeat(tables);
            format!("x = {value}1{}", "}".repeat(tables))
        };
        let rules = "{\"wellFormed\": [\"toml\"]}";
        for (tables, parts, is_good) in
            [(3, 75, true), (70, 1, true), (4, 75, false), (70, 78, false)]
        {
            let checked = check(rules, "a", "toml", &nested(tables, parts));
            assert_eq!(checked.is_ok(), is_good, "{tables} of {parts}: {checked:?}");
        }
    }

    #[test]
    fn invalid_rules_are_rejected() {
        for invalid in [
            "",
            "[]",
            "{\"other\": 1}",
            "{\"wellFormed\": [\"text\"]}",
            "{\"wellFormed\": [\"JSON\"]}",
            "{\"schemas\": [{\"dataId\": \"a\", \"schema\": {\"type\": 1}}]}",
            "{\"schemas\": [{\"dataId\": \"a\", \"schema\": {\"pattern\": \"(?=a)\"}}]}",
            "{\"schemas\": [{\"dataId\": \"a\", \"schema\": {\"$ref\": \"http://x.invalid/y\"}}]}",
        ] {
            assert!(ValidationRules::read(invalid.as_bytes()).is_err(), "{invalid}");
        }
        assert_eq!(check("{}", "d", "json", "{"), Ok(()));
    }

    #[test]
    fn contents_are_checked_by_their_type() {
        let rules = "{\"wellFormed\": [\"json\", \"yaml\", \"toml\", \"xml\", \"properties\"]}";
        for (kind, good, bad) in [
            ("json", "{\"a\": [1, null]} ", "{\"a\": 1,}"),
            ("json", "1", "{} {}"),
            ("yaml", "a: 1\n---\nb: [x]\n", "a: 1\na: 2\n"),
            ("yaml", "", "a: [1"),
            ("yaml", "a: &x 1\nb: *x", "a: *nobody"),
            ("xml", "<a><b/></a><!-- -->", "<a"),
            ("yaml", "a: .inf\nnull: 1\n? [b]\n: c\n", "a: [b"),
            ("toml", "[a]\nb = 1", "a = 1\na = 2"),
            ("xml", "<a><b x='1'/></a>", "<a><b></a>"),
            ("xml", "<?xml version='1.0' encoding='GBK'?><a>测</a>", "<a>测"),
            ("xml", "<!DOCTYPE a SYSTEM 'a.dtd'><a/>", "<a/><b/>"),
            ("properties", "a=\\u00e9\n#\\uzz\n! \\u\nb", "a=\\u00g9"),
            ("text", "{", ""),
        ] {
            assert_eq!(check(rules, "d", kind, good), Ok(()), "{kind} {good}");
            let invalid = check(rules, "d", kind, bad);
            assert_eq!(invalid.is_err(), kind != "text", "{kind} {bad}: {invalid:?}");
        }
    }

    #[test]
    fn syntax_errors_have_line_and_column() {
        for (kind, content, location) in [
            ("json", "{\"a\": 1,}", (1, 9)),
            ("json", "{\r\n  \"\u{1f600}\": x}", (2, 9)),
            ("json", "[1,\n", (2, 1)),
            ("json", "", (1, 1)),
            ("yaml", "a: 1\nb: 2\r\na: 3\n", (3, 1)),
            ("yaml", "测: [1", (1, 4)),
            ("toml", "a = 1\n\u{1f600} = 2", (2, 1)),
            ("toml", "[a]\nb = 1\nb = 2\n", (3, 1)),
            ("xml", "<a>\r\n测<b></a>", (2, 8)),
            ("xml", "<a>\n<!ENTITY", (2, 1)),
            ("properties", "a=1\r\nb=测\\u00g9", (2, 4)),
        ] {
            let found = check_syntax(ContentType::parse_or_text(kind), content);
            let found = found.unwrap_or_else(|| panic!("{kind} {content}"));
            assert_eq!((found.line, found.column), location, "{kind} {content:?}: {}", found.text);
        }
        assert_eq!(check_syntax(ContentType::Text, "{"), None);
        let twice = check_syntax(ContentType::parse_or_text("yaml"), "a: 1\na: 2\n").unwrap();
        assert_eq!(twice.text, "invalid YAML: duplicate mapping key `a` is not allowed here");
        for kind in ["json", "yaml", "xml"] {
            let text = check_syntax(ContentType::parse_or_text(kind), "[<").expect(kind).text;
            assert!(
                !text.contains("line") && !text.contains(":1"),
                "the message must not repeat the position: {text}"
            );
        }
    }

    #[test]
    fn schemas_apply_to_matching_configs() {
        let rules = "{\"schemas\": [{\"dataId\": \"limits*\", \"group\": \"G\", \"schema\": \
            {\"type\": \"object\", \"properties\": {\"max\": {\"type\": \"integer\", \
            \"maximum\": 10}}, \"required\": [\"max\"]}}]}";
        for (data_id, kind, content, is_good) in [
            ("limits", "json", "{\"max\": 3}", true),
            ("limits", "json", "{\"max\": 11}", false),
            ("limits.yaml", "yaml", "max: 3", true),
            ("limits.yaml", "yaml", "max: 3\n---\nmin: 3", false),
            ("limits.yaml", "yaml", "# nothing", false),
            ("limits.toml", "toml", "max = 3", true),
            ("limits.toml", "toml", "max = '3'", false),
            ("limits", "text", "{\"max\": 3}", false),
            ("others", "json", "no json", true),
        ] {
            let checked = check(rules, data_id, kind, content);
            assert_eq!(checked.is_ok(), is_good, "{data_id} {content}: {checked:?}");
        }
        let text = check(rules, "limits", "json", "{\"max\": 11}").unwrap_err();
        assert!(text.contains("/max") && text.contains("10"), "{text}");
    }
}
