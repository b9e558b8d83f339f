//! The request for the plan of a replacement.

use serde::{Deserialize, Serialize};

/// The body of `POST /quorate/v1/configs/replacement`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ReplacementRequest {
    #[serde(default)]
    pub namespace: String,
    /// Search only this group.
    pub group: Option<String>,
    /// Replace only in this key or below it, as PATH or PATH@PROFILE.
    pub key: Option<String>,
    /// The whole value as an application reads it, of at most 64 KiB.
    pub old: String,
    pub new: String,
}
