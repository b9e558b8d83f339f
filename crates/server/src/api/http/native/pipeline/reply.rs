//! The responses and errors of native handlers.
//!
//! An error has the body `{"error": text}`. The administrative routes have the error
//! page of Nacos instead, which [`NativeRequest`](super::request::NativeRequest) builds.

use std::marker::PhantomData;

use hyper::{HeaderMap, StatusCode};
use serde::Serialize;

use crate::api::http::response::audit_subject::AuditSubject;
use crate::api::http::response::budget::{json_within_budget, with_content};
use crate::api::http::response::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::response::{self, EarlyResponse, PLAIN_JSON, Response};
use crate::api::state::{App, ScanError};
use crate::domain::clients::model::survey::SurveyFailure;
use crate::domain::operation::error::OperationError;

/// The result of a handler, or of one of its steps.
pub(crate) type NativeResult<T> = Result<T, EarlyResponse>;

/// A successful response whose body is the JSON of a `T`.
///
/// The body is already encoded, so each handler decides on which thread that happens, and whether
/// the memory budget applies.
pub(crate) struct Json<T> {
    response: Response,
    /// As the parameter of a function, a `T` that borrows from the handler coerces to `'static`.
    body: PhantomData<fn(T)>,
}

impl<T: Serialize> Json<T> {
    /// Returns a 200 response. Reserves the memory of a large body before encoding it, and fails
    /// with 503 if the budget is exhausted. Never use it after a write.
    pub(crate) fn within_budget(app: &App, body: &T) -> NativeResult<Self> {
        let response = json_within_budget(app, &PLAIN_JSON, body).map_err(|it| failed(&it))?;
        Ok(Self { response, body: PhantomData })
    }

    /// Returns a 200 response with stored content, whose JSON has at most `bytes`. Waits for that much
    /// of the budget before `render` copies the content, and fails with 503 at the deadline.
    pub(crate) async fn awaiting_budget(
        app: &App,
        bytes: usize,
        render: impl FnOnce() -> T + Send + 'static,
    ) -> NativeResult<Self>
    where
        T: 'static,
    {
        let write = move || response::json(StatusCode::OK, &PLAIN_JSON, &render());
        let response = with_content(app, bytes, write).await.map_err(|it| failed(&it))?;
        Ok(Self { response, body: PhantomData })
    }

    /// Returns a response with a 2xx status.
    pub(crate) fn with_status(status: StatusCode, body: &T) -> Self {
        Self { response: response::json(status, &PLAIN_JSON, body), body: PhantomData }
    }
}

impl<T> Json<T> {
    pub(crate) fn headers_mut(&mut self) -> &mut HeaderMap {
        self.response.headers_mut()
    }

    /// Attaches the description of the request for the audit log.
    pub(crate) fn audited(mut self, subject: Option<AuditSubject>) -> Self {
        AuditSubject::attach(subject, &mut self.response);
        self
    }
}

impl<T> From<Json<T>> for Response {
    fn from(json: Json<T>) -> Self {
        json.response
    }
}

/// Returns a 200 response with a JSON body. A read whose response can be large uses
/// [`NativeRequest::reply`](super::request::NativeRequest::reply) instead.
pub(crate) fn ok<T: Serialize>(body: &T) -> Json<T> {
    Json::with_status(StatusCode::OK, body)
}

/// The cause of a failed request.
#[derive(Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Error"))]
pub(crate) struct NativeError<'a> {
    pub(crate) error: &'a str,
    /// Position of the change that failed, starting at 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) change: Option<u64>,
    /// Path of the invalid field of a rollout request, such as strategy.steps[1].bake.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) field: Option<&'a str>,
}

impl NativeError<'_> {
    pub(crate) fn to_response(&self, status: StatusCode) -> EarlyResponse {
        Box::new(response::json(status, &PLAIN_JSON, self))
    }
}

/// Returns an error whose code follows from its status.
pub(crate) fn error_response(status: StatusCode, text: &str) -> EarlyResponse {
    NativeError { error: text, ..NativeError::default() }.to_response(status)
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

pub(crate) fn survey_failed(failure: SurveyFailure) -> EarlyResponse {
    error_response(StatusCode::INTERNAL_SERVER_ERROR, &failure.to_string())
}
