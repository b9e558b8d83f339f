//! Response envelopes of the administrative routes, and their errors in the format of each API
//! version.

use hyper::StatusCode;
use serde::Serialize;

use super::response::{JSON, PLAIN_JSON, Response, caused, failed, json, respond, tell_allowed};
use crate::access::Denied;
use crate::app::NoWalk;
use crate::failure::Failure;
use crate::operations::Page;

/// One page of results.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PageRow<T> {
    total_count: usize,
    page_number: usize,
    pages_available: usize,
    page_items: Vec<T>,
}

impl<T> PageRow<T> {
    pub(crate) fn of<I>(page: Page<I>, row: impl FnMut(I) -> T) -> Self {
        Self {
            total_count: page.total,
            page_number: page.number,
            pages_available: page.pages(),
            page_items: page.items.into_iter().map(row).collect(),
        }
    }
}

/// The Nacos API version of a route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// `/v1`
    V1,
    /// `/v2`
    V2,
    /// `/v3/admin`
    Admin,
    /// `/v3/console`
    Console,
}

impl Dialect {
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
pub(crate) struct Code(pub(crate) u32, pub(crate) &'static str);

impl Code {
    pub(crate) const SUCCESS: Self = Self(0, "success");
    pub(crate) const MISSING: Self = Self(10000, "parameter missing");
    pub(crate) const DENIED: Self = Self(10001, "access denied");
    pub(crate) const INVALID: Self = Self(20002, "parameter validate error");
    pub(crate) const NOT_FOUND: Self = Self(20004, "resource not found");
    pub(crate) const CONFLICT: Self = Self(20005, "resource conflict");
    pub(crate) const TOO_MANY_RELEASES: Self =
        Self(20010, "config gray version version over max count");
    pub(crate) const ILLEGAL_NAMESPACE: Self = Self(22000, "illegal namespace");
    pub(crate) const NO_NAMESPACE: Self = Self(22001, "namespace not exist");
    pub(crate) const NAMESPACE_EXISTS: Self = Self(22002, "namespace already exist");
    pub(crate) const SERVER: Self = Self(30000, "server error");
}

/// An error of an administrative request.
#[derive(Debug)]
pub(crate) enum Trouble {
    /// An error with an explicit status, code and message.
    Known(StatusCode, Code, String),
    /// A failed domain operation.
    Failed(Failure),
    /// An already rendered response, from a check that ran before the operation.
    Written(Box<Response>),
}

impl From<Box<Response>> for Trouble {
    fn from(written: Box<Response>) -> Self {
        Self::Written(written)
    }
}

impl From<Denied> for Trouble {
    fn from(denied: Denied) -> Self {
        Self::Written(denied.into())
    }
}

impl From<Failure> for Trouble {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl From<NoWalk> for Trouble {
    fn from(why: NoWalk) -> Self {
        let (status, text) = match why {
            NoWalk::Crowded => {
                (StatusCode::SERVICE_UNAVAILABLE, "errCode: 503, errMsg: server limit match. ")
            }
            NoWalk::Broken => {
                (StatusCode::INTERNAL_SERVER_ERROR, "internal error while building the response")
            }
        };
        Self::Known(status, Code::SERVER, text.to_owned())
    }
}

impl Trouble {
    /// Returns a 400 error for an invalid parameter.
    pub(crate) fn invalid(text: impl Into<String>) -> Self {
        Self::Known(StatusCode::BAD_REQUEST, Code::INVALID, text.into())
    }

    /// Returns a 400 error for a missing parameter.
    pub(crate) fn missing(text: impl Into<String>) -> Self {
        Self::Known(StatusCode::BAD_REQUEST, Code::MISSING, text.into())
    }

    /// Returns a 404 error.
    pub(crate) fn not_found(text: impl Into<String>) -> Self {
        Self::Known(StatusCode::NOT_FOUND, Code::NOT_FOUND, text.into())
    }

    /// Renders the error in the format of the given API version.
    pub(crate) fn write(self, dialect: Dialect) -> Response {
        match self {
            Self::Written(response) => *response,
            Self::Known(status, _, text) if dialect == Dialect::V1 => caused(status, &text),
            Self::Known(status, code, text) => {
                let mut response = result(status, code, &text);
                tell_allowed(response.headers_mut(), &text);
                response
            }
            Self::Failed(failure) if dialect == Dialect::V1 => failed(&failure),
            Self::Failed(failure) => write_failed(&failure),
        }
    }
}

fn write_failed(failure: &Failure) -> Response {
    let (code, text) = match failure {
        Failure::CasMismatch { .. } => {
            (Code::CONFLICT, "Cas publish fail, server md5 may have changed.".to_owned())
        }
        Failure::ReleaseCasMismatch => (Code::CONFLICT, failure.to_string()),
        Failure::TooManyReleases => (Code::TOO_MANY_RELEASES, failure.to_string()),
        Failure::FieldTooLong(_) | Failure::Invalid { .. } => (Code::INVALID, failure.to_string()),
        Failure::OverCapacity { what, .. } => {
            let (code, text) = what.row();
            (Code(code, text), failure.to_string())
        }
        Failure::FieldDoesNotFit => (Code::SERVER, failure.to_string()),
        Failure::Exists { .. } | Failure::InUse => (Code::CONFLICT, failure.to_string()),
        Failure::Absent { .. } => (Code::NOT_FOUND, failure.to_string()),
        Failure::FeatureLevel { .. }
        | Failure::Superseded { .. }
        | Failure::Propose { .. }
        | Failure::History
        | Failure::Read(_)
        | Failure::BodiesInFlight
        | Failure::AnswersInFlight => (Code::SERVER, failure.text().unwrap_or_default()),
    };
    result(failure.status(), code, &text)
}

#[derive(Serialize)]
struct Rest<'a, T> {
    code: u32,
    message: Option<&'a str>,
    data: T,
    #[serde(rename = "noRight")]
    no_right: bool,
}

/// Returns a response in the v1 envelope.
pub(crate) fn rest(code: u32, message: Option<&str>, data: impl Serialize) -> Response {
    let no_right = matches!(code, 401 | 403);
    json(StatusCode::OK, &JSON, &Rest { code, message, data, no_right })
}

#[derive(Serialize)]
struct Enveloped<T> {
    code: u32,
    message: &'static str,
    data: T,
}

/// Returns a response in the v2 and v3 envelope.
pub(crate) fn result(status: StatusCode, code: Code, data: impl Serialize) -> Response {
    let Code(code, message) = code;
    json(status, &PLAIN_JSON, &Enveloped { code, message, data })
}

/// Returns a successful response in the v2 and v3 envelope.
pub(crate) fn success(data: impl Serialize) -> Response {
    result(StatusCode::OK, Code::SUCCESS, data)
}

/// Returns a value without an envelope, as many v1 routes do.
pub(crate) fn bare(data: impl Serialize) -> Response {
    json(StatusCode::OK, &JSON, &data)
}

/// Returns an empty 200 response, which v1 uses for "not found".
pub(crate) fn nothing() -> Response {
    respond(StatusCode::OK, &JSON, "")
}
