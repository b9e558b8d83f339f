//! The requests and responses about what `quorate apply` last wrote.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::config::ConfigName;
pub use crate::domain::config::applied::AppliedDigests;

/// Maximum number of records in a page, and in a request.
pub const MAX_APPLIED_RECORDS: usize = 1000;

/// The response of `GET /quorate/v1/applied`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AppliedPage {
    /// Whether the cluster keeps records, which it does from feature level 12.
    pub is_enabled: bool,
    pub records: Vec<AppliedRow>,
    /// The after parameter for the next page, or null on the last page.
    pub next: Option<String>,
}

/// The record of a config, which may have been changed or deleted since.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AppliedRow {
    #[serde(flatten)]
    pub name: ConfigName,
    /// Digest of the file's content.
    pub content: String,
    /// Digests of the metadata fields that the file sets, by field name.
    pub metadata: BTreeMap<String, String>,
}

impl AppliedRow {
    pub fn digests(&self) -> AppliedDigests {
        AppliedDigests { content: self.content.clone(), metadata: self.metadata.clone() }
    }
}

/// The body of `POST /quorate/v1/applied`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AppliedUpdates {
    #[cfg_attr(test, schemars(length(min = 1, max = MAX_APPLIED_RECORDS)))]
    pub records: Vec<AppliedUpdate>,
}

/// The new record of a config that needs no change.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AppliedUpdate {
    pub namespace: String,
    pub group: String,
    pub data_id: String,
    /// The revision that the config must have. If omitted, only expectedMd5 is compared.
    pub revision: Option<u64>,
    /// The MD5 that the config must have. If omitted, the config must not exist.
    pub expected_md5: Option<String>,
    /// If omitted, the record is deleted.
    pub applied: Option<AppliedDigests>,
}

/// The response of `POST /quorate/v1/applied`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AppliedResult {
    /// The number of records that are now as requested, or that an open rollout will write.
    pub recorded: usize,
    /// The number of configs on which the caller lacks read or write permission.
    pub denied: usize,
    /// The number of configs that do not have the expected version.
    pub outdated: usize,
}
