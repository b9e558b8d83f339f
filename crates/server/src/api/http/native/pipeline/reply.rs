//! The responses and errors of native handlers.
//!
//! An error has the body `{"error": text}`. The administrative routes were released with the error
//! page of Nacos instead, which [`NativeRequest`](super::request::NativeRequest) builds.

use hyper::StatusCode;
use serde::Serialize;
use serde_json::json;

use crate::api::http::response::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::response::{self, EarlyResponse, PLAIN_JSON, Response};
use crate::api::state::ScanError;
use crate::domain::operation::error::OperationError;

/// The result of a handler, or of one of its steps.
pub(crate) type NativeResult<T = Response> = Result<T, EarlyResponse>;

/// Returns a 200 response with a JSON body. A read whose response can be large uses
/// [`NativeRequest::reply`](super::request::NativeRequest::reply) instead.
pub(crate) fn ok(body: &impl Serialize) -> Response {
    response::json(StatusCode::OK, &PLAIN_JSON, body)
}

/// Returns an error whose code follows from its status.
pub(crate) fn error_response(status: StatusCode, text: &str) -> EarlyResponse {
    Box::new(response::json(status, &PLAIN_JSON, &json!({"error": text})))
}

pub(crate) fn coded_error(status: StatusCode, code: ApiErrorCode, text: &str) -> EarlyResponse {
    Box::new(error_response(status, text).with_code(code))
}

pub(crate) fn bad_request(text: &str) -> EarlyResponse {
    error_response(StatusCode::BAD_REQUEST, text)
}

/// Returns the error for a failed operation.
pub(crate) fn failed(failure: &OperationError) -> EarlyResponse {
    Box::new(error_response(failure.status(), &failure_text(failure)).with_code_of(failure))
}

pub(crate) fn failure_text(failure: &OperationError) -> String {
    failure.client_message().unwrap_or_else(|| failure.to_string())
}

pub(crate) fn scan_failed(reason: ScanError) -> EarlyResponse {
    let status = match reason {
        ScanError::Overloaded => StatusCode::SERVICE_UNAVAILABLE,
        ScanError::Internal => StatusCode::INTERNAL_SERVER_ERROR,
    };
    error_response(status, &reason.to_string())
}
