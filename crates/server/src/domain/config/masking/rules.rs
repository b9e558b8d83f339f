//! The rules in a namespace's `QUORATE/secrets.json`, which select the values to mask.

use std::sync::{Arc, LazyLock};

use regex::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::codec::bounded_json::{self, REQUEST_MEMORY};
use crate::codec::glob;

/// Maximum number of patterns in each list.
const MAX_PATTERNS: usize = 100;
/// Maximum length of a pattern, in characters.
const MAX_PATTERN_CHARS: usize = 256;

/// The `keys` for a caller without read permission in a namespace that has no rules.
const DEFAULT_KEYS: [&str; 7] =
    ["*password*", "*passwd*", "*pwd*", "*secret*", "*token*", "*credential*", "*key"];

/// The content of `secrets.json`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct SecretPatterns {
    /// Globs for property paths. Letter case is ignored.
    pub(crate) keys: Vec<String>,
    /// Globs for `GROUP/DATA-ID`. A match hides the whole content.
    pub(crate) configs: Vec<String>,
}

/// The reason `secrets.json` is invalid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InvalidSecretRules {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("expected a JSON object with the fields keys and configs")]
    NotAnObject,
    #[error("{field}: {reason}")]
    Field { field: String, reason: &'static str },
    #[error("{0}: expected at most {MAX_PATTERNS} patterns")]
    TooMany(String),
    #[error("{0}: expected a pattern of 1 to {MAX_PATTERN_CHARS} characters")]
    Length(String),
    #[error("keys: the patterns are too complex; use fewer or shorter ones")]
    TooComplex,
}

/// Compiled [`SecretPatterns`].
#[derive(Debug)]
pub(crate) struct SecretRules {
    patterns: SecretPatterns,
    /// Matches a path in which one of `keys` matches a run of whole segments. `None` without keys.
    path: Option<Regex>,
}

impl SecretRules {
    /// Parses and compiles the content of `secrets.json`.
    pub(crate) fn parse(content: &[u8]) -> Result<Self, InvalidSecretRules> {
        let Value::Object(fields) = bounded_json::parse(content, REQUEST_MEMORY)? else {
            return Err(InvalidSecretRules::NotAnObject);
        };
        let mut patterns = SecretPatterns::default();
        for (field, value) in fields {
            match field.as_str() {
                "keys" => patterns.keys = parse_list(&field, value)?,
                "configs" => patterns.configs = parse_list(&field, value)?,
                _ => {
                    let reason = "unknown field; expected keys or configs";
                    return Err(InvalidSecretRules::Field { field, reason });
                }
            }
        }
        // A data ID without its group would match nothing, and leave the config readable.
        let lacks_group = |it: &String| !it.starts_with('*') && !it.contains('/');
        if let Some(index) = patterns.configs.iter().position(lacks_group) {
            let reason = "expected GROUP/DATA-ID, such as */*.pem";
            return Err(InvalidSecretRules::Field { field: format!("configs[{index}]"), reason });
        }
        Self::compile(patterns)
    }

    pub(crate) fn compile(patterns: SecretPatterns) -> Result<Self, InvalidSecretRules> {
        let to_regex =
            |glob: &String| glob.split('*').map(regex::escape).collect::<Vec<_>>().join(".*");
        let any_key = patterns.keys.iter().map(to_regex).collect::<Vec<_>>().join("|");
        let mut builder = RegexBuilder::new(&format!(r"(?:^|\.)(?:{any_key})(?:$|[.\[])"));
        builder.case_insensitive(true).dot_matches_new_line(true);
        let path = (!patterns.keys.is_empty()).then(|| builder.build()).transpose();
        Ok(Self { path: path.map_err(|_| InvalidSecretRules::TooComplex)?, patterns })
    }

    /// Returns the rules that apply if a namespace has none and the caller may see only masked views.
    pub(crate) fn built_in() -> Option<Arc<Self>> {
        static RULES: LazyLock<Option<Arc<SecretRules>>> = LazyLock::new(|| {
            let keys = DEFAULT_KEYS.map(str::to_owned).to_vec();
            SecretRules::compile(SecretPatterns { keys, configs: Vec::new() }).ok().map(Arc::new)
        });
        RULES.clone()
    }

    pub(crate) const fn patterns(&self) -> &SecretPatterns {
        &self.patterns
    }

    /// Returns whether the whole content of a config is secret.
    pub(crate) fn hides_config(&self, group: &str, data_id: &str) -> bool {
        let name = format!("{group}/{data_id}");
        self.patterns.configs.iter().any(|pattern| glob::matches(pattern, &name))
    }

    /// Returns the shortest prefix of a property path under which all values are secret.
    pub(super) fn secret_prefix<'a>(&self, path: &'a str) -> Option<&'a str> {
        if !self.is_secret_path(path) {
            return None;
        }
        let prefixes = path.match_indices(['.', '[']).filter_map(|(end, _)| path.get(..end));
        let prefixes: Vec<&str> = prefixes.collect();
        let first = prefixes.partition_point(|prefix| !self.is_secret_path(prefix));
        Some(prefixes.get(first).copied().unwrap_or(path))
    }

    pub(super) fn is_secret_path(&self, path: &str) -> bool {
        self.path.as_ref().is_some_and(|regex| regex.is_match(path))
    }

    /// Returns whether text has a secret inside it: credentials in a URL or connection string, a
    /// private key, or an assignment to a secret name, as in `?password=x` or embedded JSON.
    pub(super) fn has_embedded_secret(&self, text: &str) -> bool {
        const PASSWORD_NAMES: [&str; 3] = ["password", "passwd", "pwd"];
        let is_secret_name = |name: &str| {
            let lowercase = name.to_ascii_lowercase();
            PASSWORD_NAMES.iter().any(|end| lowercase.ends_with(end))
                || self.is_secret_path(name.trim_start_matches('-'))
        };
        text.contains("PRIVATE KEY")
            || text.split_whitespace().any(has_user_info)
            || assigned_names(text).any(is_secret_name)
    }
}

fn parse_list(field: &str, value: Value) -> Result<Vec<String>, InvalidSecretRules> {
    let Value::Array(items) = value else {
        let reason = "expected an array of strings";
        return Err(InvalidSecretRules::Field { field: field.to_owned(), reason });
    };
    if items.len() > MAX_PATTERNS {
        return Err(InvalidSecretRules::TooMany(field.to_owned()));
    }
    let parse_item = |(index, item)| {
        let field = format!("{field}[{index}]");
        let Value::String(pattern) = item else {
            return Err(InvalidSecretRules::Field { field, reason: "expected a string" });
        };
        if !(1..=MAX_PATTERN_CHARS).contains(&pattern.chars().count()) {
            return Err(InvalidSecretRules::Length(field));
        }
        if pattern.trim() != pattern || pattern.contains(['?', '\\', '^', '$', '|']) {
            let reason = "the only wildcard is *; remove other pattern syntax and outer spaces";
            return Err(InvalidSecretRules::Field { field, reason });
        }
        Ok(pattern)
    };
    items.into_iter().enumerate().map(parse_item).collect()
}

/// Returns whether a word has a colon and then an `@`. Besides `scheme://user:password@host`, that
/// covers Oracle's `thin:user/password@host` and Go's `user:password@tcp(host)`.
fn has_user_info(word: &str) -> bool {
    word.split_once(':').is_some_and(|(_, rest)| rest.contains('@'))
}

/// Iterates over the names that `text` gives a value: `name=`, `"name":`, `<name>` and `--name`.
fn assigned_names(text: &str) -> impl Iterator<Item = &str> {
    let is_name = |it: char| it.is_alphanumeric() || matches!(it, '_' | '.' | '-');
    let is_padding = |it: char| it.is_whitespace() || matches!(it, '"' | '\'' | '\\');
    let mut rest = text;
    std::iter::from_fn(move || {
        loop {
            rest = rest.get(rest.find(is_name)?..)?;
            let end = rest.find(|it| !is_name(it)).unwrap_or(rest.len());
            let (name, after) = rest.split_at_checked(end)?;
            rest = after.trim_start_matches(is_padding);
            if rest.starts_with(['=', ':', '>']) || name.starts_with("--") {
                return Some(name);
            }
        }
    })
}
