//! The error responses of atomic changes.

use hyper::StatusCode;

use crate::api::http::native::pipeline::reply::{NativeError, failure_text};
use crate::api::http::response::EarlyResponse;
use crate::api::http::response::error_code::WithErrorCode;
use crate::domain::operation::error::OperationError;

/// Returns an error that names the entry of `changes` at position `part`, unless that is 0.
pub(crate) fn change_error(status: StatusCode, part: u64, text: &str) -> EarlyResponse {
    NativeError { error: text, change: (part > 0).then_some(part), field: None }.to_response(status)
}

/// Returns the error for a failed atomic change.
pub(crate) fn change_failed(failure: &OperationError) -> EarlyResponse {
    let part = failure.part();
    let is_conflict = part > 0
        && !matches!(failure, OperationError::Invalid { .. } | OperationError::OverCapacity { .. });
    let status = if is_conflict { StatusCode::CONFLICT } else { failure.status() };
    let text = if matches!(failure, OperationError::CasMismatch { .. }) {
        "the config has changed, and does not have the expected MD5 or revision".to_owned()
    } else {
        failure_text(failure)
    };
    Box::new(change_error(status, part, &text).with_code_of(failure))
}
