//! The bodies of the search routes.

use serde::{Deserialize, Serialize};

use super::config::ConfigName;

/// The body of `POST /quorate/v1/search`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SearchText {
    /// Text or key to search for: a single line of 1 to 256 characters.
    pub text: String,
}

/// The response of `GET /quorate/v1/search`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Matches", !default))]
pub struct MatchList<R = SearchMatch> {
    pub matches: Vec<R>,
    /// Number of configs in this page that were not searched, because masking hides their whole
    /// content. Omitted if 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unsearched: Option<usize>,
    /// Number of other configs in this page whose masked values or comments were not searched.
    /// Omitted if 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub masked: Option<usize>,
    /// Number of configs in this page that may define the key, but could not be parsed. Omitted if
    /// 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unparsed: Option<usize>,
    /// Present if the caller lacks r or m on some possible config in the requested namespace and
    /// group. It does not tell whether such a config exists.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_partial: bool,
    /// Cursor to send as after, or null at the end. A page without matches is not necessarily the
    /// last.
    pub next: Option<String>,
}

/// A data ID or a line that contains the text, or a line that defines the key.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SearchMatch {
    #[serde(flatten)]
    pub name: ConfigName,
    pub(crate) r#type: String,
    /// Line number, starting at 1. Lines end with LF, CRLF or CR. Null if the match is in the data
    /// ID, or with mask=built-in if the caller lacks read permission.
    pub line: Option<usize>,
    /// Column at which the match starts, in UTF-16 code units, starting at 1.
    pub(crate) column: usize,
    /// Text of the line before the match, truncated at the start.
    pub before: String,
    pub r#match: String,
    /// Text of the line after the match, truncated at the end.
    pub after: String,
    /// Whether the text in after was truncated.
    pub(crate) is_cut: bool,
    /// Present if the text is from the masked view. column then refers to that view, and so does line
    /// without mask=built-in. match is empty if the view hides the matching text.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_masked: bool,
}
