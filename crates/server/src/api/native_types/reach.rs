//! The request for the notes on a change.

use serde::{Deserialize, Serialize};

use super::config::ConfigName;

/// Maximum number of configs or drafts in a request.
pub const MAX_REACH_CONFIGS: usize = 1000;
/// Maximum number of revisions in a request. Each can have changed 1,000 configs.
pub const MAX_REACH_REVISIONS: usize = 10;

/// The change to report on. Give exactly one field. An empty list beside it is ignored.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(transform = crate::codec::json_schema::merge_variants))]
pub enum ReachRequest {
    /// Up to 1,000 configs without a change, for which only `notListening` is reported.
    #[cfg_attr(test, schemars(with = "Vec<super::config::RequestedConfig>"))]
    Configs(Vec<ConfigName>),
    /// Up to 1,000 unpublished changes, which are compared with the current content.
    Drafts(Vec<ReachDraft>),
    /// Up to 10 revisions, whose changes are taken from the history.
    Revisions(Vec<u64>),
    /// The ID of a rollout.
    Rollout(u64),
}

/// An unpublished change. It has one of `content` and `version`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ReachDraft {
    /// Namespace ID. Blank means public.
    #[serde(default)]
    pub namespace: String,
    pub group: String,
    pub data_id: String,
    pub content: Option<String>,
    /// The config type of `content`. If omitted, the config keeps its type.
    #[serde(default)]
    pub r#type: String,
    /// A stored version to publish, as `history:ID` or `gray:NAME`, or `absent` for a deletion.
    pub version: Option<String>,
}
