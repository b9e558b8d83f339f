//! The request that plans a promotion.

use serde::{Deserialize, Serialize};

use super::config::ConfigName;
use crate::domain::config::promotion::plan::KeySelection;

/// The body of `POST /quorate/v1/configs/promotion`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct PromotionRequest {
    pub source: ConfigName,
    pub target: ConfigName,
    #[serde(default)]
    pub selection: KeySelection,
    /// Whether to return the content to publish, which is never masked.
    #[serde(default)]
    pub with_content: bool,
}
