//! The errors for AI registry routes that this node does not serve.

use hyper::StatusCode;

use super::error_code::{ApiErrorCode, WithErrorCode};
use super::response::{Response, error_page};
use crate::settings::AiSettings;

/// Returns the response of an MCP or agent route while the AI registry is disabled.
pub(super) fn disabled(path: &str) -> Response {
    error_page(StatusCode::NOT_FOUND, AiSettings::DISABLED, path)
        .with_code(ApiErrorCode::FeatureDisabled)
}
