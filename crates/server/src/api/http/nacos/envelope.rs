//! Response envelopes of the administrative routes, and their errors in the format of each API
//! version.

use std::borrow::Cow;

use hyper::StatusCode;
use serde::{Serialize, Serializer};

use crate::api::http::response::budget::json_within_budget;
use crate::api::http::response::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::response::{
    JSON, PLAIN_JSON, Response, failed, json, respond, set_allowed_header, with_cause,
};
use crate::api::params::ParamError;
use crate::api::state::{App, ScanError};
use crate::auth::Denied;
use crate::codec::excerpt::limit_message;
use crate::domain::operation::error::{OVER_CLUSTER_QUOTA, OperationError};
use crate::domain::operation::naming_error::NamingCode;
use crate::domain::operation::paging::Page;

/// One page of results.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PageBody<T> {
    total_count: usize,
    page_number: usize,
    pages_available: usize,
    page_items: Vec<T>,
}

impl<T> PageBody<T> {
    pub(crate) fn new<I>(page: Page<I>, route_spec: impl FnMut(I) -> T) -> Self {
        Self {
            total_count: page.total,
            page_number: page.number,
            pages_available: page.pages(),
            page_items: page.items.into_iter().map(route_spec).collect(),
        }
    }
}

/// A row that is rendered only while it is serialized, so that a page holds one row at a time.
pub(crate) struct LazyRow<F>(pub(crate) F);

impl<F: Fn() -> serde_json::Value> Serialize for LazyRow<F> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0().serialize(serializer)
    }
}

/// The Nacos API version of a route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ApiVersion {
    /// The routes below `/v1`.
    V1,
    /// The routes below `/v2`.
    V2,
    /// The v3 admin routes, below `/v3/admin`.
    Admin,
    /// The v3 console routes, below `/v3/console`.
    Console,
}

impl ApiVersion {
    /// Returns whether this is a v3 API.
    pub(crate) const fn is_v3(self) -> bool {
        matches!(self, Self::Admin | Self::Console)
    }

    /// Returns the name of the group parameter.
    pub(crate) const fn group(self) -> &'static str {
        if self.is_v3() { "groupName" } else { "group" }
    }

    /// Returns the name of the namespace parameter.
    pub(crate) const fn namespace(self) -> &'static str {
        if matches!(self, Self::V1) { "tenant" } else { "namespaceId" }
    }
}

/// A result code and its message in the v2 and v3 envelope.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ResultCode(pub(crate) u32, pub(crate) &'static str);

impl ResultCode {
    pub(crate) const SUCCESS: Self = Self(0, "success");
    pub(crate) const MISSING: Self = Self(10000, "parameter missing");
    pub(crate) const DENIED: Self = Self(10001, "access denied");
    pub(crate) const INVALID: Self = Self(20002, "parameter validate error");
    pub(crate) const NOT_FOUND: Self = Self(20004, "resource not found");
    pub(crate) const CONFLICT: Self = Self(20005, "resource conflict");
    pub(crate) const TOO_MANY_GRAY_RELEASES: Self =
        Self(20010, "config gray version version over max count");
    pub(crate) const ILLEGAL_NAMESPACE: Self = Self(22000, "illegal namespace");
    pub(crate) const NO_NAMESPACE: Self = Self(22001, "namespace not exist");
    pub(crate) const NAMESPACE_EXISTS: Self = Self(22002, "namespace already exist");
    pub(crate) const SERVER: Self = Self(30000, "server error");

    /// Adds Quorate's error code header for this Nacos result code, if the HTTP status does not
    /// imply it.
    fn classify(self, response: Response) -> Response {
        let is_naming = |code: NamingCode| self.0 == code.code_and_message().0;
        let (code, kind) = match self {
            Self::NAMESPACE_EXISTS => (ApiErrorCode::AlreadyExists, "namespace"),
            Self::NO_NAMESPACE => (ApiErrorCode::NotFound, "namespace"),
            _ if is_naming(NamingCode::ServiceExists) => (ApiErrorCode::AlreadyExists, "service"),
            _ if is_naming(NamingCode::NoService) => (ApiErrorCode::NotFound, "service"),
            _ if is_naming(NamingCode::ServiceInUse) => (ApiErrorCode::InUse, "service"),
            _ if is_naming(NamingCode::NoInstance) => (ApiErrorCode::NotFound, "instance"),
            _ => return response,
        };
        response.with_code(code).with_detail("kind", kind)
    }
}

/// An error of an administrative request.
#[derive(Debug)]
pub(crate) enum ApiError {
    /// An error with an explicit status, code and message.
    Status(StatusCode, ResultCode, String),
    /// A failed domain operation.
    Failed(OperationError),
    /// An already rendered response, from a check that ran before the operation.
    Rendered(Box<Response>),
}

impl From<Box<Response>> for ApiError {
    fn from(written: Box<Response>) -> Self {
        Self::Rendered(written)
    }
}

impl From<Denied> for ApiError {
    fn from(denied: Denied) -> Self {
        Self::Rendered(denied.into())
    }
}

impl From<OperationError> for ApiError {
    fn from(failure: OperationError) -> Self {
        Self::Failed(failure)
    }
}

impl From<ParamError> for ApiError {
    fn from(error: ParamError) -> Self {
        Self::invalid(error.to_string())
    }
}

impl From<ScanError> for ApiError {
    fn from(reason: ScanError) -> Self {
        let (status, text) = match reason {
            ScanError::Overloaded => {
                (StatusCode::SERVICE_UNAVAILABLE, "errCode: 503, errMsg: server limit match. ")
            }
            ScanError::Internal => {
                (StatusCode::INTERNAL_SERVER_ERROR, "internal error while building the response")
            }
        };
        Self::Status(status, ResultCode::SERVER, text.to_owned())
    }
}

impl ApiError {
    /// Returns a 400 error for an invalid parameter.
    pub(crate) fn invalid(text: impl Into<String>) -> Self {
        Self::Status(StatusCode::BAD_REQUEST, ResultCode::INVALID, text.into())
    }

    /// Returns a 400 error for a missing parameter.
    pub(crate) fn missing(text: impl Into<String>) -> Self {
        Self::Status(StatusCode::BAD_REQUEST, ResultCode::MISSING, text.into())
    }

    /// Returns a 404 error.
    pub(crate) fn not_found(text: impl Into<String>) -> Self {
        Self::Status(StatusCode::NOT_FOUND, ResultCode::NOT_FOUND, text.into())
    }

    /// Renders the error in the format of the given API version.
    pub(crate) fn render(self, version: ApiVersion) -> Response {
        match self {
            Self::Rendered(response) => *response,
            Self::Status(status, code, text) if version == ApiVersion::V1 => {
                code.classify(with_cause(status, &text))
            }
            Self::Status(status, code, text) => {
                let mut response = result(status, code, limit_message(&text));
                set_allowed_header(response.headers_mut(), &text);
                code.classify(response)
            }
            Self::Failed(failure) if version == ApiVersion::V1 => failed(&failure),
            Self::Failed(failure) => render_failure(&failure).with_code_of(&failure),
        }
    }
}

fn render_failure(failure: &OperationError) -> Response {
    let (code, text) = match failure {
        OperationError::CasMismatch { .. } => {
            (ResultCode::CONFLICT, "Cas publish fail, server md5 may have changed.".to_owned())
        }
        OperationError::GrayCasMismatch => (ResultCode::CONFLICT, failure.to_string()),
        OperationError::TooManyGrayReleases => {
            (ResultCode::TOO_MANY_GRAY_RELEASES, failure.to_string())
        }
        OperationError::FieldTooLong(_)
        | OperationError::InvalidNote
        | OperationError::Invalid { .. } => (ResultCode::INVALID, failure.to_string()),
        OperationError::OverCapacity { limit: what, .. } => {
            let (code, text) = what.code_and_message();
            (ResultCode(code, text), failure.to_string())
        }
        OperationError::Propose { .. } if failure.is_over_quota() => (
            ResultCode(OVER_CLUSTER_QUOTA, "cluster capacity reach quota"),
            failure.client_message().unwrap_or_default(),
        ),
        OperationError::FieldDoesNotFit { .. } => (ResultCode::SERVER, failure.to_string()),
        OperationError::Exists { .. }
        | OperationError::InUse
        | OperationError::Policy { .. }
        | OperationError::PolicyChanged
        | OperationError::InRollout { .. } => (ResultCode::CONFLICT, failure.to_string()),
        OperationError::NotFound { .. } => (ResultCode::NOT_FOUND, failure.to_string()),
        OperationError::Superseded { .. }
        | OperationError::Propose { .. }
        | OperationError::History
        | OperationError::Read(_)
        | OperationError::Work(_)
        | OperationError::BodiesInFlight
        | OperationError::ResponsesInFlight => {
            (ResultCode::SERVER, failure.client_message().unwrap_or_default())
        }
    };
    result(failure.status(), code, &text)
}

#[derive(Serialize)]
struct RestEnvelope<'a, T> {
    code: u32,
    message: Option<Cow<'a, str>>,
    data: T,
    #[serde(rename = "noRight")]
    no_right: bool,
}

/// Returns a response in the v1 envelope.
pub(crate) fn rest(code: u32, message: Option<&str>, data: impl Serialize) -> Response {
    let message = message.map(limit_message);
    let no_right = matches!(code, 401 | 403);
    json(StatusCode::OK, &JSON, &RestEnvelope { code, message, data, no_right })
}

#[derive(Serialize)]
struct Enveloped<T> {
    code: u32,
    message: &'static str,
    data: T,
}

/// Returns a response in the v2 and v3 envelope.
pub(crate) fn result(status: StatusCode, code: ResultCode, data: impl Serialize) -> Response {
    let ResultCode(code, message) = code;
    json(status, &PLAIN_JSON, &Enveloped { code, message, data })
}

/// Returns a successful response in the v2 and v3 envelope.
pub(crate) fn success(data: impl Serialize) -> Response {
    result(StatusCode::OK, ResultCode::SUCCESS, data)
}

/// Returns a value without an envelope, as many v1 routes do.
pub(crate) fn bare(data: impl Serialize) -> Response {
    json(StatusCode::OK, &JSON, &data)
}

/// Returns data that may be large, [`bare`] in v1 and as a [`success`] otherwise.
///
/// # Errors
/// The response does not fit in the memory budget.
pub(crate) fn within_budget(
    app: &App,
    version: ApiVersion,
    data: impl Serialize,
) -> Result<Response, ApiError> {
    if version == ApiVersion::V1 {
        return Ok(json_within_budget(app, &JSON, &data)?);
    }
    let ResultCode(code, message) = ResultCode::SUCCESS;
    Ok(json_within_budget(app, &PLAIN_JSON, &Enveloped { code, message, data })?)
}

/// Returns an empty 200 response, which v1 uses for "not found".
pub(crate) fn empty() -> Response {
    respond(StatusCode::OK, &JSON, "")
}
