//! The description of one change to a tool.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Maximum number of characters of a value, a path or a keyword in a change.
pub(super) const MAX_EXCERPT_CHARS: usize = 2000;

/// Number of characters that an excerpt shows before the first difference.
const CONTEXT_CHARS: usize = 200;

/// The effect of a change on existing callers, from harmless to harmful.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum ChangeImpact {
    #[default]
    Compatible,
    /// The change could not be classified, and needs a review.
    Unknown,
    Breaking,
}

impl ChangeImpact {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Compatible => "compatible",
            Self::Unknown => "unknown",
            Self::Breaking => "breaking",
        }
    }
}

/// The part of a tool that changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) enum ToolPart {
    Tool,
    Input,
    Output,
}

/// The effect of a change on the set of valid values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SchemaEffect {
    Narrowed,
    Widened,
    /// Some values are no longer accepted, and others are newly accepted.
    Replaced,
    Unknown,
}

impl SchemaEffect {
    /// Returns the effect of losing and gaining values, or `None` if neither happened.
    pub(super) const fn from_sets(is_narrowed: bool, is_widened: bool) -> Option<Self> {
        match (is_narrowed, is_widened) {
            (true, true) => Some(Self::Replaced),
            (true, false) => Some(Self::Narrowed),
            (false, true) => Some(Self::Widened),
            (false, false) => None,
        }
    }

    /// Returns the impact on callers, which produce the input and consume the output.
    pub(super) const fn impact(self, part: ToolPart) -> ChangeImpact {
        match (self, part) {
            (Self::Unknown, _) => ChangeImpact::Unknown,
            (Self::Widened, ToolPart::Input) | (Self::Narrowed, ToolPart::Output) => {
                ChangeImpact::Compatible
            }
            (Self::Narrowed | Self::Widened | Self::Replaced, _) => ChangeImpact::Breaking,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) enum ToolChangeKind {
    ToolDisabled,
    ToolEnabled,
    DescriptionChanged,
    AnnotationChanged,
    PropertyAdded,
    PropertyRemoved,
    RequiredAdded,
    RequiredRemoved,
    TypeChanged,
    EnumChanged,
    ConstraintChanged,
    VariantAdded,
    VariantRemoved,
    SchemaAdded,
    SchemaRemoved,
    Unclassified,
    LimitReached,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "McpToolChange"))]
pub(super) struct ToolChange {
    pub(super) part: ToolPart,
    /// The property, such as place.tags[], or empty for the tool or the root of its schema.
    pub(super) path: String,
    /// Later releases can add kinds.
    pub(super) kind: ToolChangeKind,
    /// The JSON field that changed, or empty.
    pub(super) keyword: String,
    pub(super) impact: ChangeImpact,
    /// The old value as text, cut to 2,000 characters.
    pub(super) before: Option<String>,
    pub(super) after: Option<String>,
    pub(super) message: String,
}

impl ToolChange {
    pub(super) fn new(
        kind: ToolChangeKind,
        impact: ChangeImpact,
        keyword: &str,
        message: String,
    ) -> Self {
        Self {
            part: ToolPart::Tool,
            path: String::new(),
            kind,
            keyword: excerpt(keyword, 0),
            impact,
            before: None,
            after: None,
            message,
        }
    }

    /// Returns a change to a description, or to another field that does not affect validation.
    pub(super) fn annotation(keyword: &str) -> Self {
        let kind = if keyword == "description" {
            ToolChangeKind::DescriptionChanged
        } else {
            ToolChangeKind::AnnotationChanged
        };
        Self::new(kind, ChangeImpact::Compatible, keyword, format!("{keyword} changed"))
    }

    pub(super) fn unclassified(keyword: &str) -> Self {
        let message = format!("{} changed, and the effect is unknown", excerpt(keyword, 0));
        Self::new(ToolChangeKind::Unclassified, ChangeImpact::Unknown, keyword, message)
    }

    pub(super) fn with_values(self, before: Option<&Value>, after: Option<&Value>) -> Self {
        // Strings need their quotes next to a value of another type: "1" differs from 1.
        let is_text = [before, after].into_iter().flatten().all(Value::is_string);
        let text = |value: &Value| {
            value.as_str().filter(|_| is_text).map_or_else(|| value.to_string(), str::to_owned)
        };
        self.with_texts(before.map(text).as_deref(), after.map(text).as_deref())
    }

    /// Sets the old and the new text. Long texts start near their first difference, so that a
    /// sentence added to the end of a long description is visible.
    pub(super) fn with_texts(self, before: Option<&str>, after: Option<&str>) -> Self {
        let old = before.unwrap_or_default();
        let new = after.unwrap_or_default();
        let common = old.chars().zip(new.chars()).take_while(|(left, right)| left == right).count();
        let is_long = [old, new].iter().any(|text| text.chars().nth(MAX_EXCERPT_CHARS).is_some());
        let start = if is_long { common.saturating_sub(CONTEXT_CHARS) } else { 0 };
        let cut = |text| excerpt(text, start);
        Self { before: before.map(cut), after: after.map(cut), ..self }
    }
}

/// Returns up to [`MAX_EXCERPT_CHARS`] characters from position `start`, with `…` for each cut.
pub(super) fn excerpt(text: &str, start: usize) -> String {
    let mut rest = text.chars().skip(start);
    let mut result = String::from(if start > 0 { "…" } else { "" });
    result.extend(rest.by_ref().take(MAX_EXCERPT_CHARS));
    result.extend(rest.next().map(|_| '…'));
    result
}
