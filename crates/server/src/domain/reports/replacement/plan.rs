//! The plan that a replacement returns.

use std::collections::BTreeSet;
use std::ops::Not;

use serde::{Deserialize, Serialize};

/// One page of the plan.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ReplacementPlan {
    pub configs: Vec<ReplacedConfig>,
    /// Messages about the places that have the text and are not changed.
    pub unchanged: Vec<String>,
    /// The positions, from 0, of the messages in unchanged that are no reason to stop: the text is
    /// only a part of a longer word or number, or is outside the request's key. Each other message
    /// names a place that would keep the old value.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unrelated: BTreeSet<usize>,
    /// Messages about the configs that cannot be edited. If there is one, publish nothing.
    pub obstacles: Vec<String>,
    /// Number of YAML, properties, JSON and TOML configs that could not be parsed.
    pub unparsed: usize,
    /// Number of configs that were not searched because their clients encrypt them.
    pub encrypted: usize,
    /// Whether unchanged also names the places that have the text in an encoded form.
    #[serde(skip_serializing_if = "Not::not")]
    pub checks_encodings: bool,
    /// The positions, from 0, of the request's inside keys that selected a value on this page.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub used_inside: BTreeSet<usize>,
    /// Whether the caller lacks r on some possible config in the namespace and group. It does not
    /// tell whether such a config exists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub is_partial: Option<bool>,
    /// Cursor to send as after for the next page, or null on the last page. Publish nothing before
    /// the last page.
    pub next: Option<String>,
}

/// A config that the replacement changes.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ReplacedConfig {
    pub group: String,
    pub data_id: String,
    /// MD5 of the current content, to send as expectedMd5.
    pub md5: String,
    pub(super) revision: u64,
    /// The content to publish, with its secrets.
    pub content: String,
    pub keys: Vec<ReplacedKey>,
}

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ReplacedKey {
    /// PATH or PATH@PROFILE, masked as in the config's view.
    pub key: String,
    /// The unmasked path, in a form that is equal for all spellings and list indexes.
    pub id: String,
    /// Whether only a part of the value changes.
    #[serde(skip_serializing_if = "Not::not")]
    pub is_inside: bool,
}
