//! The masked view of content: `path = value` lines without comments and without secrets.
//!
//! The view is built from parsed values, never by editing the source text. Whatever the parser does
//! not understand therefore cannot appear in it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use aho_corasick::{AhoCorasick, AhoCorasickKind, MatchKind};
use quorate_core::content::ContentType;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::rules::SecretRules;
use crate::codec::properties;
use crate::domain::config::validation::syntax;

/// The text that stands for a secret.
pub(crate) const PLACEHOLDER: &str = "<quorate:masked>";

/// Maximum size of content that is parsed.
const MAX_CONTENT_BYTES: usize = 1 << 20;
/// Maximum memory for parsing it.
const MAX_PARSE_MEMORY: usize = 96 << 20;
/// Maximum time for matching paths against the rules, whose cost depends on their patterns.
const MAX_MATCH_TIME: Duration = Duration::from_secs(10);
/// Maximum size of all paths and values. Every line repeats its path, so a view can be far larger
/// than its content.
const MAX_VIEW_BYTES: usize = 16 << 20;
/// Minimum length of a secret that is also looked for inside other values. Shorter ones occur by
/// chance, and masking those values would hint at the secret.
const MIN_CONTAINED_BYTES: usize = 8;
/// The key under which the `toml` crate serializes a date.
const TOML_DATE_KEY: &str = "$__toml_private_datetime";

/// The reason a view hides all of the content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum HiddenReason {
    /// The data ID starts with `cipher-`.
    Cipher,
    /// A `configs` pattern matches, or a property name contains a secret.
    Rule,
    /// The content is not a properties, YAML, JSON or TOML document.
    Unparsable,
    TooLarge,
    /// The namespace's `secrets.json` is invalid.
    InvalidRules,
}

/// Whether a diff may show that a secret changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SecretComparison {
    Allowed,
    /// The caller controls one side, and could use the result to test guesses.
    Denied,
}

/// The position of a value: the number of its YAML document, and its path.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct ValuePath {
    document: usize,
    path: String,
}

struct ViewEntry {
    at: ValuePath,
    /// The path that the line shows: for a secret, the prefix that the rules match.
    shown_bytes: usize,
    value: String,
    is_secret: bool,
}

impl ViewEntry {
    fn shown_path(&self) -> ValuePath {
        let path = self.at.path.get(..self.shown_bytes).unwrap_or_default().to_owned();
        ValuePath { document: self.at.document, path }
    }
}

/// Parsed content with its secrets marked. It holds them for comparison, so it is not `Debug`.
pub(crate) struct MaskedView {
    entries: Vec<ViewEntry>,
    hidden: Option<HiddenReason>,
}

impl MaskedView {
    /// Returns a view that shows nothing of the content.
    pub(crate) fn hide(reason: HiddenReason, content: &[u8]) -> Self {
        let entry = ViewEntry {
            at: ValuePath { document: 0, path: String::new() },
            shown_bytes: 0,
            value: quorate_core::content::Md5::compute(content).to_string(),
            is_secret: true,
        };
        Self { entries: vec![entry], hidden: Some(reason) }
    }

    /// Parses content by its type, or else by the extension of its data ID.
    pub(crate) fn new(
        rules: &SecretRules,
        data_id: &str,
        kind: ContentType,
        content: &[u8],
    ) -> Self {
        match flatten(rules, format(data_id, kind), content) {
            Ok(entries) => Self { entries, hidden: None },
            Err(reason) => Self::hide(reason, content),
        }
    }

    pub(crate) const fn hidden(&self) -> Option<HiddenReason> {
        self.hidden
    }

    pub(crate) fn text(&self) -> String {
        self.render(|_| "")
    }

    /// Returns the text as the second side of a diff, in which a changed secret has a mark. An
    /// unchanged one has the same line as in `before`.
    pub(crate) fn text_after(&self, before: &Self, comparison: SecretComparison) -> String {
        let (old, new) = (before.secrets(), self.secrets());
        self.render(|at| match (old.get(at), comparison) {
            (None, _) => "",
            (Some(_), SecretComparison::Denied) => " (not compared)",
            (old, SecretComparison::Allowed) if old == new.get(at) => "",
            (Some(_), SecretComparison::Allowed) => " (changed)",
        })
    }

    /// Returns the paths and values behind each masked line.
    fn secrets(&self) -> BTreeMap<ValuePath, BTreeMap<&str, &str>> {
        let mut secrets: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
        for entry in self.entries.iter().filter(|entry| entry.is_secret) {
            let values = secrets.entry(entry.shown_path()).or_default();
            values.insert(entry.at.path.as_str(), entry.value.as_str());
        }
        secrets
    }

    fn render(&self, mark: impl Fn(&ValuePath) -> &'static str) -> String {
        let (mut text, mut document) = (String::new(), 0);
        let mut masked = BTreeSet::new();
        for entry in &self.entries {
            let at = entry.shown_path();
            if entry.is_secret && !masked.insert(at.clone()) {
                continue;
            }
            if std::mem::replace(&mut document, at.document) != at.document {
                text.push_str("---\n");
            }
            if self.hidden.is_none() {
                push_escaped(&mut text, &at.path);
                text.push_str(" = ");
            }
            if entry.is_secret {
                text.extend([PLACEHOLDER, mark(&at)]);
            } else {
                push_escaped(&mut text, &entry.value);
            }
            text.push('\n');
        }
        text
    }
}

/// Appends text with its control characters escaped, so that one value takes one line.
fn push_escaped(text: &mut String, part: &str) {
    for character in part.chars() {
        if character.is_control() {
            text.extend(character.escape_default());
        } else {
            text.push(character);
        }
    }
}

/// Returns the number of bytes that [`push_escaped`] appends.
fn escaped_len(part: &str) -> usize {
    let len = |it: char| if it.is_control() { it.escape_default().len() } else { it.len_utf8() };
    part.chars().map(len).sum()
}

/// Returns the format in which to parse a config.
fn format(data_id: &str, declared: ContentType) -> ContentType {
    let extension = data_id.rsplit_once('.').map(|(_, end)| end.to_ascii_lowercase());
    let implied = match extension.as_deref() {
        Some("yaml" | "yml") => ContentType::Yaml,
        Some("json") => ContentType::Json,
        Some("toml") => ContentType::Toml,
        Some("properties") => ContentType::Properties,
        Some(_) | None => declared,
    };
    // Most YAML is also valid as properties, but loses the nesting that makes a value secret.
    let is_weak =
        matches!(declared, ContentType::Text | ContentType::Unset | ContentType::Properties);
    if is_weak { implied } else { declared }
}

fn flatten(
    rules: &SecretRules,
    kind: ContentType,
    content: &[u8],
) -> Result<Vec<ViewEntry>, HiddenReason> {
    if content.len() > MAX_CONTENT_BYTES {
        return Err(HiddenReason::TooLarge);
    }
    let text = std::str::from_utf8(content).map_err(|_| HiddenReason::Unparsable)?;
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let mut flattener = Flattener {
        rules,
        entries: Vec::new(),
        names: BTreeSet::new(),
        document: 0,
        bytes: 0,
        started: Instant::now(),
    };
    if kind == ContentType::Properties {
        for property in properties::parse(text) {
            // Any text parses as properties. A line without `=` or `:` is more likely part of a
            // pasted certificate or password, which would be shown as a name.
            let property = property.ok().filter(|property| property.has_separator);
            let property = property.ok_or(HiddenReason::Unparsable)?;
            flattener.check_name(&property.key)?;
            flattener.add(property.key, property.value, None)?;
        }
    } else {
        // Parser errors can quote the content, so they are dropped.
        let documents = syntax::values(kind, text.as_bytes(), MAX_PARSE_MEMORY).map_err(|error| {
            if error.is_over_limit() { HiddenReason::TooLarge } else { HiddenReason::Unparsable }
        });
        for document in documents? {
            flattener.add_document(&document)?;
        }
    }
    let Flattener { mut entries, mut names, .. } = flattener;
    // Only a YAML alias can turn a secret value into a name. In other content, such a name is a
    // coincidence, as with the password `postgres`.
    if kind != ContentType::Yaml || !text.contains('&') {
        names.clear();
    }
    mask_copies(&mut entries, &names)?;
    Ok(entries)
}

/// Masks the values that repeat a secret, as YAML aliases do.
fn mask_copies(entries: &mut [ViewEntry], names: &BTreeSet<String>) -> Result<(), HiddenReason> {
    let is_trivial = |value: &str| matches!(value, "" | "true" | "false" | "null" | "[]" | "{}");
    let secrets = entries.iter().filter(|entry| entry.is_secret && !is_trivial(&entry.value));
    let secrets: BTreeSet<String> = secrets.map(|entry| entry.value.clone()).collect();
    if !secrets.is_disjoint(names) {
        return Err(HiddenReason::Rule);
    }
    // With these options, the automaton's memory is linear in the size of the secrets.
    let long = AhoCorasick::builder()
        .kind(Some(AhoCorasickKind::NoncontiguousNFA))
        .match_kind(MatchKind::LeftmostFirst)
        .dense_depth(1)
        .prefilter(false)
        .build(secrets.iter().filter(|it| it.len() >= MIN_CONTAINED_BYTES))
        .map_err(|_| HiddenReason::TooLarge)?;
    for entry in entries.iter_mut().filter(|entry| !entry.is_secret) {
        entry.is_secret = secrets.contains(&entry.value) || long.is_match(entry.value.as_str());
    }
    Ok(())
}

/// Turns nested values into a list of paths and values.
struct Flattener<'a> {
    rules: &'a SecretRules,
    entries: Vec<ViewEntry>,
    /// The mapping keys that the view shows.
    names: BTreeSet<String>,
    document: usize,
    bytes: usize,
    started: Instant,
}

impl Flattener<'_> {
    fn add_document(&mut self, document: &Value) -> Result<(), HiddenReason> {
        match document {
            Value::Null => {}
            Value::Object(_) | Value::Array(_) => self.add_value(String::new(), document, None)?,
            // Plain text is valid YAML, but has no property name to match against the rules.
            Value::Bool(_) | Value::Number(_) | Value::String(_) => {
                return Err(HiddenReason::Unparsable);
            }
        }
        self.document += 1;
        Ok(())
    }

    /// Adds a value and everything in it. `secret` is the length of the path's secret prefix, if one
    /// is already known. The parsers limit the depth of the recursion.
    fn add_value(
        &mut self,
        path: String,
        value: &Value,
        secret: Option<usize>,
    ) -> Result<(), HiddenReason> {
        self.count(path.len())?;
        let secret = secret.or_else(|| self.rules.secret_prefix(&path).map(str::len));
        match value {
            Value::Object(fields) if !fields.is_empty() => self.add_fields(path, fields, secret),
            Value::Array(items) if !items.is_empty() => {
                items.iter().enumerate().try_for_each(|(index, item)| {
                    self.add_value(format!("{path}[{index}]"), item, secret)
                })
            }
            Value::String(text) => self.add(path, text.clone(), secret),
            Value::Null
            | Value::Bool(_)
            | Value::Number(_)
            | Value::Object(_)
            | Value::Array(_) => self.add(path, value.to_string(), secret),
        }
    }

    fn add_fields(
        &mut self,
        path: String,
        fields: &Map<String, Value>,
        secret: Option<usize>,
    ) -> Result<(), HiddenReason> {
        if let (Some(Value::String(date)), 1) = (fields.get(TOML_DATE_KEY), fields.len()) {
            return self.add(path, date.clone(), secret);
        }
        // Environment variables are often listed as `{name: DB_PASSWORD, value: ...}`.
        let mut labels = ["name", "key"].into_iter().filter_map(|it| fields.get(it)?.as_str());
        let is_secret_pair = labels.any(|label| self.rules.is_secret_path(label));
        for (name, value) in fields {
            let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
            if secret.is_none() {
                self.check_name(name)?;
                self.names.insert(name.clone());
            }
            let is_secret_value = is_secret_pair && name == "value";
            let secret = secret.or(is_secret_value.then_some(path.len()));
            self.add_value(path, value, secret)?;
        }
        Ok(())
    }

    /// Hides the content if a name holds a secret, as in the YAML typo `{password:x}`.
    fn check_name(&self, name: &str) -> Result<(), HiddenReason> {
        if self.rules.has_embedded_secret(name) { Err(HiddenReason::Rule) } else { Ok(()) }
    }

    fn add(
        &mut self,
        path: String,
        value: String,
        secret: Option<usize>,
    ) -> Result<(), HiddenReason> {
        self.count(escaped_len(&path) + escaped_len(&value))?;
        let secret = secret.or_else(|| self.rules.secret_prefix(&path).map(str::len));
        self.entries.push(ViewEntry {
            shown_bytes: secret.unwrap_or(path.len()),
            is_secret: secret.is_some() || self.rules.has_embedded_secret(&value),
            at: ValuePath { document: self.document, path },
            value,
        });
        Ok(())
    }

    fn count(&mut self, bytes: usize) -> Result<(), HiddenReason> {
        self.bytes += bytes + size_of::<ViewEntry>();
        let is_over = self.bytes > MAX_VIEW_BYTES || self.started.elapsed() > MAX_MATCH_TIME;
        if is_over { Err(HiddenReason::TooLarge) } else { Ok(()) }
    }
}

/// Entry point of the fuzz target `masked_view`. Masking never panics, and a password stays hidden
/// whatever follows it in the content.
pub fn fuzz(bytes: &[u8]) {
    const SECRET: &str = "Zq7xKw93";
    let Some(rules) = SecretRules::built_in() else { return };
    let input = String::from_utf8_lossy(bytes);
    for (kind, content) in [
        (ContentType::Properties, format!("password={SECRET}\n{input}")),
        (ContentType::Yaml, format!("password: &a {SECRET}\n{input}")),
        (ContentType::Json, format!("{{\"password\": \"{SECRET}\", \"a\": {input}}}")),
        (ContentType::Toml, format!("password = '{SECRET}'\n{input}")),
    ] {
        let view = MaskedView::new(&rules, "a", kind, content.as_bytes());
        let text = view.text();
        // The fuzzer learns constants, and may write the password itself.
        assert!(!text.contains(SECRET) || input.contains("Zq7"), "{text}");
        assert_eq!(view.text_after(&view, SecretComparison::Allowed), text);
    }
}
