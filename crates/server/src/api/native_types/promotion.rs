//! The request that plans a promotion.

use serde::{Deserialize, Serialize};

use super::config::ConfigName;
use crate::domain::config::promotion::plan::KeySelection;

/// The body of `POST /quorate/v1/configs/promotion`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(crate) struct PromotionRequest {
    pub(crate) source: ConfigName,
    pub(crate) target: ConfigName,
    #[serde(default)]
    pub(crate) selection: KeySelection,
    /// Whether to return the content to publish, which is never masked.
    #[serde(default)]
    pub(crate) with_content: bool,
}
