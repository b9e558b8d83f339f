//! The selection that a promotion takes, and the plan that it returns.

use serde::{Deserialize, Serialize};

use crate::document::format::DocumentFormat;
use crate::document::readers;
use crate::domain::config::masking::ContentDiff;
use crate::domain::config::masking::view::{HiddenReason, PLACEHOLDER};

/// Maximum number of patterns in each list of a selection. Exact names do not count.
pub(super) const MAX_KEY_PATTERNS: usize = 100;

/// The changes to promote. A name selects its change, whatever its kind. A pattern, which is a glob
/// or a parent key, selects secrets and removals only if the flags allow them.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct KeySelection {
    /// Names, parent keys and patterns with *. A name also selects a secret or a removal. Default:
    /// the added keys.
    pub keys: Option<Vec<String>>,
    pub exclude: Vec<String>,
    /// Select secrets like other keys.
    pub include_secrets: bool,
    /// Also select removals.
    pub prune: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum KeyChangeKind {
    Added,
    Changed,
    Removed,
}

/// An effect of a change that its values do not show.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum KeyRisk {
    /// The added key may take precedence over a value in another profile or spelling.
    Overrides,
    /// The target's masked view would show this secret.
    Unmasked,
}

/// One difference between the source and the target.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct KeyChange {
    pub key: String,
    pub kind: KeyChangeKind,
    /// Value for display: masked, and shortened if it is long.
    pub source: Option<String>,
    /// Value for display.
    pub target: Option<String>,
    pub is_secret: bool,
    pub is_selected: bool,
    /// `overrides`: the added key may override a value in another profile or spelling. `unmasked`:
    /// the target's masked view would show this secret in the result, or in a whole copy if there
    /// is no result.
    pub risks: Vec<KeyRisk>,
}

/// Content that has no keys. The parser's message is omitted, because it can quote a secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error(
    "not a well-formed {format} mapping of keys to values{}",
    .line.map(|it| format!(": syntax error at line {it}")).unwrap_or_default()
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct MalformedMapping {
    format: String,
    line: Option<usize>,
}

impl MalformedMapping {
    pub(super) fn new(format: DocumentFormat, content: &[u8]) -> Self {
        let line = readers::error_line(format, content);
        Self { format: format.content_type().as_str().to_owned(), line }
    }
}

/// The reason a promotion has no result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(tag = "code", content = "subject", rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum PromotionObstacle {
    #[error(
        "only yaml, properties, json or toml content has keys, and both sides need the same type"
    )]
    Format,
    #[error("the source is {0}")]
    MalformedSource(MalformedMapping),
    #[error("the target is {0}")]
    MalformedTarget(MalformedMapping),
    #[error(
        "the content is too large or too deeply nested to compare by key (limits: 1 MiB, 20,000 values, 32 levels)"
    )]
    TooLarge,
    #[error("the content is encrypted by its clients, so the server cannot read its keys")]
    Encrypted,
    #[error("the content is hidden because {}", .0.explanation())]
    Hidden(HiddenReason),
    #[error("it belongs to the AI registry or to a migration")]
    Managed,
    #[error("no key matches {0:?}")]
    UnknownKey(String),
    #[error("more than {MAX_KEY_PATTERNS} of the given keys are patterns or do not exist")]
    TooManyPatterns,
    #[error(
        "key {0:?} cannot be edited in the target's text (in YAML, usually because of an alias)"
    )]
    Unwritable(String),
    #[error("key {0:?} is not selected but would change too, for example through a YAML anchor")]
    SideEffect(String),
    #[error("key {0:?} has {PLACEHOLDER} in the source instead of its real value")]
    Placeholder(String),
    #[error("key {0:?} would change the profile of the target's keys")]
    Activation(String),
}

/// A placeholder that names a key which the result lacks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error(
    "key {key:?} refers to ${{{placeholder}}}, which the target will not have; the application fails \
     unless it gets that key from elsewhere"
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct UnresolvedPlaceholder {
    pub(super) key: String,
    pub(super) placeholder: String,
}

/// The changes between two configs, and the result of promoting the selected ones.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PromotionPlan {
    pub changes: Vec<KeyChange>,
    /// The reason that there is no result.
    pub obstacle: Option<PromotionObstacle>,
    /// Up to 100 placeholders whose key the result lacks. Omitted if empty.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) unresolved: Vec<UnresolvedPlaceholder>,
    /// Messages about those placeholders, and about a selection without `keys`. Omitted if empty.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Whether the source is hidden whole, and the target's masked view would show a copy of it.
    /// Omitted if false.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_copy_unmasked: bool,
    /// The target before and after.
    pub diff: Option<ContentDiff>,
    /// The content to publish, with its secrets. Null without withContent, or if nothing is
    /// selected.
    pub content: Option<String>,
    pub source_md5: String,
    /// Null if the target does not exist.
    pub target_md5: Option<String>,
}
