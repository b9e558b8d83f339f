//! The rules in a namespace's `QUORATE/secrets.json`, which add to the built-in ones.

use regex::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::names;
use crate::codec::bounded_json::{self, REQUEST_MEMORY};
use crate::codec::glob;
use crate::domain::operation::rule_patterns::{ConfigPattern, InvalidPattern, check_paths};

/// Maximum number of patterns in each list.
const MAX_PATTERNS: usize = 100;
/// Maximum length of a pattern, in characters.
const MAX_PATTERN_CHARS: usize = 256;

/// The content of `secrets.json`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SecretPatterns {
    /// Globs for property paths. Letter case is ignored.
    pub(crate) keys: Vec<String>,
    /// Globs for `GROUP/DATA-ID`. A match hides the whole content.
    pub(crate) configs: Vec<String>,
    /// Globs for the ends of property paths whose names the built-in rules should ignore.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) except_keys: Vec<String>,
}

/// The reason `secrets.json` is invalid.
#[derive(Debug, thiserror::Error)]
pub enum InvalidSecretRules {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("expected a JSON object with the fields keys, configs and exceptKeys")]
    NotAnObject,
    #[error("{field}: {reason}")]
    Field { field: String, reason: &'static str },
    #[error("{0}: expected at most {MAX_PATTERNS} patterns")]
    TooMany(String),
    #[error("{0}: expected a pattern of 1 to {MAX_PATTERN_CHARS} characters")]
    Length(String),
    #[error(transparent)]
    Pattern(#[from] InvalidPattern),
    #[error("{0}: the patterns are too complex; use fewer or shorter ones")]
    TooComplex(&'static str),
}

/// The built-in rules and compiled [`SecretPatterns`]. The default has only the built-in rules.
#[derive(Debug, Clone, Default)]
pub struct SecretRules {
    patterns: SecretPatterns,
    /// Each matches a path in which one of `keys` matches a run of whole segments.
    keys: Vec<Regex>,
    exceptions: Option<Regex>,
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
                "exceptKeys" => patterns.except_keys = parse_list(&field, value)?,
                _ => {
                    let reason = "unknown field; expected keys, configs or exceptKeys";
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

    /// Checks rules that are about to be published.
    pub(super) fn check_new(content: &[u8]) -> Result<(), InvalidSecretRules> {
        let rules = Self::parse(content)?;
        check_paths("keys", &rules.patterns.keys)?;
        check_paths("exceptKeys", &rules.patterns.except_keys)?;
        Ok(rules.config_patterns().iter().try_for_each(ConfigPattern::check)?)
    }

    pub(crate) fn config_patterns(&self) -> Vec<ConfigPattern> {
        let split = |(index, pattern): (usize, &String)| {
            let (group, data_id) = pattern.split_once('/').unwrap_or(("*", pattern));
            let field = format!("configs[{index}]");
            ConfigPattern { field, group: group.to_owned(), data_id: data_id.to_owned() }
        };
        self.patterns.configs.iter().enumerate().map(split).collect()
    }

    /// Compiles the key patterns.
    ///
    /// # Errors
    /// A pattern is invalid.
    pub fn compile(patterns: SecretPatterns) -> Result<Self, InvalidSecretRules> {
        let keys = compile_globs("keys", &patterns.keys, r"(?:$|[.\[])")?;
        let exceptions = compile_globs("exceptKeys", &patterns.except_keys, r"(?:\[[0-9]+\])*$")?;
        Ok(Self { keys: keys.into_iter().collect(), exceptions, patterns })
    }

    /// Returns rules that hide everything that either set hides.
    pub(super) fn and(&self, other: &Self) -> Self {
        let mut rules = self.clone();
        rules.keys.extend_from_slice(&other.keys);
        rules.patterns.configs.extend_from_slice(&other.patterns.configs);
        rules.exceptions.take_if(|_| self.patterns.except_keys != other.patterns.except_keys);
        rules
    }

    pub(crate) const fn patterns(&self) -> &SecretPatterns {
        &self.patterns
    }

    /// Returns whether the whole content of a config is secret.
    pub(crate) fn hides_config(&self, group: &str, data_id: &str) -> bool {
        let name = format!("{group}/{data_id}");
        self.patterns.configs.iter().any(|pattern| glob::matches(pattern, &name))
    }

    /// Returns the length of the prefix of a property path that makes its value secret.
    pub(super) fn secret_prefix(&self, path: &str, value: &str) -> Option<usize> {
        let is_exception = || self.exceptions.as_ref().is_some_and(|it| it.is_match(path));
        let built_in = names::secret_prefix(path, value).filter(|_| !is_exception());
        self.configured_prefix(path).into_iter().chain(built_in).min()
    }

    /// Returns the length of the shortest prefix of a property path that `keys` match.
    pub(super) fn configured_prefix(&self, path: &str) -> Option<usize> {
        let is_match = |path: &str| self.keys.iter().any(|keys| keys.is_match(path));
        is_match(path).then(|| {
            let ends: Vec<_> = names::segments(path).map(|(_, end)| end).collect();
            let first = ends.partition_point(|end| !is_match(path.split_at(*end).0));
            ends.get(first).copied().unwrap_or(path.len())
        })
    }

    /// Returns whether the name of a variable, header or command-line option makes its value secret.
    pub(crate) fn is_secret(&self, name: &str, value: &str) -> bool {
        let mut names = name.strip_prefix("-D").into_iter().chain([name.trim_start_matches('-')]);
        names.any(|name| self.secret_prefix(name, value).is_some())
    }
}

/// Compiles globs that match from the start of a segment up to the pattern `end`.
fn compile_globs(
    field: &'static str,
    globs: &[String],
    end: &str,
) -> Result<Option<Regex>, InvalidSecretRules> {
    let to_regex =
        |glob: &String| glob.split('*').map(regex::escape).collect::<Vec<_>>().join(".*");
    let any = globs.iter().map(to_regex).collect::<Vec<_>>().join("|");
    let mut builder = RegexBuilder::new(&format!(r"(?:^|\.)(?:{any}){end}"));
    builder.case_insensitive(true).dot_matches_new_line(true);
    let regex = (!globs.is_empty()).then(|| builder.build()).transpose();
    regex.map_err(|_| InvalidSecretRules::TooComplex(field))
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
