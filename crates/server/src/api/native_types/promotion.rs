//! The request that plans a promotion.

use serde::{Deserialize, Serialize};

use super::config::ConfigName;
use crate::domain::config::promotion::plan::KeySelection;

/// The body of `POST /quorate/v1/configs/promotion`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PromotionRequest {
    #[cfg_attr(test, schemars(with = "super::config::RequestedConfig"))]
    pub source: ConfigName,
    #[cfg_attr(test, schemars(with = "super::config::RequestedConfig"))]
    pub target: ConfigName,
    #[serde(default)]
    pub selection: KeySelection,
    /// Return the content to publish, which is not masked.
    #[serde(default)]
    pub with_content: bool,
}
