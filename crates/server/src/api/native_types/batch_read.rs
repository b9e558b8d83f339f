//! The requests and responses that read or compare several configs at once.

use serde::{Deserialize, Serialize};

use super::config::ConfigName;
use crate::domain::config::masking::ContentDiff;

/// Maximum number of configs in a [`BatchReadRequest`], and of pairs in a [`BatchDiffRequest`].
pub const MAX_BATCH_CONFIGS: usize = 1000;

/// The body of `POST /quorate/v1/configs/read`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BatchReadRequest {
    #[cfg_attr(test, schemars(with = "Vec<super::config::RequestedConfig>"))]
    #[cfg_attr(test, schemars(length(min = 1, max = MAX_BATCH_CONFIGS)))]
    pub configs: Vec<ConfigName>,
}

/// The response of `POST /quorate/v1/configs/read`.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BatchReadResult {
    /// The first of the requested configs, in their order: as many as fit in 4 MiB, and at least one.
    /// Request the others again.
    pub configs: Vec<BatchReadRow>,
}

/// One of the requested configs.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BatchReadRow {
    #[serde(flatten)]
    pub name: ConfigName,
    /// Null if the config does not exist.
    pub current: Option<ConfigWithContent>,
}

/// The content and the metadata of a config. A field that is not set is empty.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ConfigWithContent {
    pub content: String,
    pub md5: String,
    pub r#type: String,
    pub description: String,
    /// Comma-separated tags.
    pub tags: String,
    pub app: String,
    pub r#use: String,
    pub effect: String,
    pub schema: String,
    pub encrypted_data_key: String,
    /// Revision of the last change.
    pub revision: u64,
    /// Unix time in milliseconds.
    pub time: u64,
    /// Author of the last change.
    pub user: String,
    /// The author's IP address.
    pub address: String,
}

/// The body of `POST /quorate/v1/configs/diffs`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BatchDiffRequest {
    #[cfg_attr(test, schemars(length(min = 1, max = MAX_BATCH_CONFIGS)))]
    pub pairs: Vec<ConfigPairRequest>,
}

/// Two configs whose current versions are compared.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ConfigPairRequest {
    #[cfg_attr(test, schemars(with = "super::config::RequestedConfig"))]
    pub from: ConfigName,
    #[cfg_attr(test, schemars(with = "super::config::RequestedConfig"))]
    pub to: ConfigName,
}

/// The response of `POST /quorate/v1/configs/diffs`.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BatchDiffResult {
    /// The diffs of the first pairs, in their order. The list ends after 4 MiB or 2 seconds, but has at
    /// least one entry. Request the others again.
    pub diffs: Vec<ContentDiff>,
}
