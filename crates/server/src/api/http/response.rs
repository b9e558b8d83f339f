//! Response builders: bodies, common headers and Nacos's error formats.
//!
//! Known differences from Nacos: the status line has the standard reason phrase instead of none,
//! and a body always has a `Content-Length`.
//!
//! - [`error_code`], [`denial`], [`stale_header`]: the headers that Quorate adds.
//! - [`status`]: the statuses of domain errors.
//! - [`budget`], [`stream`]: large and streamed bodies.
//! - [`audit_subject`]: the details that a response carries to the audit log.

pub(crate) mod audit_subject;
pub(crate) mod budget;
pub(crate) mod denial;
pub(crate) mod error_code;
pub(crate) mod stale_header;
pub(crate) mod status;
pub(crate) mod stream;

use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use http_body_util::Full;
use hyper::StatusCode;
use hyper::body::Body;
use hyper::header::{
    CACHE_CONTROL, CONNECTION, CONTENT_TYPE, EXPIRES, HeaderMap, HeaderName, HeaderValue, PRAGMA,
    RETRY_AFTER, X_CONTENT_TYPE_OPTIONS,
};
use quorate_core::capacity::PoolExhausted;
use quorate_core::time::Revision;
use serde::Serialize;

use self::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::params::allowed;
use crate::auth::Denied;
use crate::codec::date::iso8601;
use crate::codec::excerpt::{limit_message, limit_messages};
use crate::codec::form::FormError;
use crate::domain::operation::error::OperationError;
use crate::platform::clock;
use crate::platform::memory_budget::BudgetPermit;

/// The response type of all handlers.
pub(crate) type Response = hyper::Response<Full<Bytes>>;

/// A response that ends a request early. It is boxed because errors are rare.
pub(crate) type EarlyResponse = Box<Response>;

/// The default content type of `/v1/cs/*`.
pub(crate) static JSON: HeaderValue = HeaderValue::from_static("application/json;charset=UTF-8");
/// The content type of JSON on all other routes.
pub(crate) static PLAIN_JSON: HeaderValue = HeaderValue::from_static("application/json");
/// The content type of plain text, including config content.
pub(crate) static TEXT: HeaderValue = HeaderValue::from_static("text/plain;charset=UTF-8");

pub(crate) static REVISION: HeaderName = HeaderName::from_static("quorate-revision");
/// The response header that lists the allowed characters when a parameter contains an illegal one.
static ALLOWED: HeaderName = HeaderName::from_static("quorate-allowed");
/// The response header that gives the reason for a failure when the body has no field for it.
static REASON: HeaderName = HeaderName::from_static("quorate-reason");
static NO_CACHE: HeaderValue = HeaderValue::from_static("no-cache");
static EPOCH: HeaderValue = HeaderValue::from_static("Thu, 01 Jan 1970 00:00:00 GMT");
static NEVER_STORE: HeaderValue =
    HeaderValue::from_static("no-cache, no-store, max-age=0, must-revalidate");
static NO_STORE: HeaderValue = HeaderValue::from_static("no-cache,no-store");
static CLOSE: HeaderValue = HeaderValue::from_static("close");
static ONE_SECOND: HeaderValue = HeaderValue::from_static("1");

/// Builds a response with a content type and the headers that every response has.
pub(crate) fn respond(
    status: StatusCode,
    content_type: &HeaderValue,
    body: impl Into<Bytes>,
) -> Response {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    response.headers_mut().reserve(8);
    response.headers_mut().insert(CONTENT_TYPE, content_type.clone());
    disable_sniffing(response.headers_mut());
    close_like_nacos(&mut response);
    response
}

/// Disables MIME sniffing, so that browsers never render user-controlled content or names as HTML.
pub(crate) fn disable_sniffing(headers: &mut HeaderMap) {
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
}

/// Marks a response that holds a reservation in the memory budget.
#[derive(Clone, Copy)]
pub(super) struct HasPermit;

/// Attaches a memory reservation to a response, to be released when the body has been sent.
pub(crate) fn attach_permit(mut response: Response, permit: BudgetPermit) -> Response {
    response.extensions_mut().insert(HasPermit);
    response.map(|body| Full::new(permit.attach_to(body_bytes(body))))
}

/// Returns the bytes of a body that has not been polled yet.
pub(super) fn body_bytes(mut body: Full<Bytes>) -> Bytes {
    let mut context = Context::from_waker(Waker::noop());
    let Poll::Ready(Some(Ok(frame))) = Pin::new(&mut body).poll_frame(&mut context) else {
        return Bytes::new();
    };
    frame.into_data().unwrap_or_default()
}

/// Adds `Connection: close` for the statuses after which Nacos's servlet container closes the
/// connection.
fn close_like_nacos(response: &mut Response) {
    if matches!(response.status().as_u16(), 400 | 408 | 411 | 413 | 414 | 500 | 501 | 503) {
        announce_close(response);
    }
}

/// Adds `Connection: close`, which also makes hyper close the connection after the response.
pub(crate) fn announce_close(response: &mut Response) {
    response.headers_mut().insert(CONNECTION, CLOSE.clone());
}

/// Adds `Pragma`, `Expires` and `Cache-Control`, in Nacos's order.
pub(crate) fn forbid_caching(headers: &mut HeaderMap) {
    headers.insert(PRAGMA, NO_CACHE.clone());
    headers.insert(EXPIRES, EPOCH.clone());
    headers.insert(CACHE_CONTROL, NO_STORE.clone());
}

/// Forbids caching by proxies, unless the response already has a `Cache-Control` header.
pub(crate) fn default_to_no_store(headers: &mut HeaderMap) {
    headers.entry(CACHE_CONTROL).or_insert_with(|| NEVER_STORE.clone());
}

impl From<Denied> for EarlyResponse {
    /// Returns an empty 403 response that carries the denial. The auth middleware, which knows the
    /// request path, replaces it with the error page.
    fn from(denied: Denied) -> Self {
        let mut response = respond(StatusCode::FORBIDDEN, &TEXT, "");
        response.extensions_mut().insert(denied);
        Self::new(response)
    }
}

/// Adds the `quorate-revision` header with the revision that the response reflects.
pub(crate) fn set_revision(headers: &mut HeaderMap, revision: Revision) {
    headers.insert(&REVISION, HeaderValue::from(revision.0));
}

/// Like [`set_revision`], but keeps the revision that a query has set from the state that it read.
pub(crate) fn set_default_revision(headers: &mut HeaderMap, revision: Revision) {
    headers.entry(&REVISION).or_insert_with(|| HeaderValue::from(revision.0));
}

/// Converts a string to a header value. Returns an empty value if the string is not valid in a
/// header.
pub(crate) fn value(text: impl Into<Bytes>) -> HeaderValue {
    HeaderValue::from_maybe_shared(text.into()).unwrap_or_else(|_| HeaderValue::from_static(""))
}

/// Builds a JSON response with the given content type. Long strings in an error are shortened.
pub(crate) fn json(
    status: StatusCode,
    content_type: &HeaderValue,
    body: &impl Serialize,
) -> Response {
    let encoded = if status.is_success() {
        serde_json::to_vec(body)
    } else {
        serde_json::to_value(body).and_then(|mut body| {
            limit_messages(&mut body);
            serde_json::to_vec(&body)
        })
    };
    match encoded {
        Ok(body) => respond(status, content_type, body),
        Err(_) => respond(StatusCode::INTERNAL_SERVER_ERROR, &TEXT, ""),
    }
}

/// Builds an error whose body is only the message.
pub(crate) fn plain_error(status: StatusCode, message: &str) -> Response {
    respond(status, &TEXT, limit_message(message).into_owned())
}

/// Builds an error in the v1 format, `caused: …;`.
pub(crate) fn with_cause(status: StatusCode, message: &str) -> Response {
    respond(status, &TEXT, format!("caused: {};", limit_message(message)))
}

/// Returns the v1 error for an invalid parameter.
pub(crate) fn invalid(message: &str) -> EarlyResponse {
    Box::new(with_cause(StatusCode::BAD_REQUEST, message))
}

/// Returns the v1 error for parameters that cannot be parsed.
pub(crate) fn malformed(reason: FormError) -> EarlyResponse {
    invalid(&reason.to_string())
}

/// Returns an error in the format of Nacos's parameter check, which runs before the controllers.
pub(crate) fn check_failed(message: &str) -> EarlyResponse {
    let mut response =
        respond(StatusCode::BAD_REQUEST, &JSON, format!("{}\r\n", limit_message(message)));
    forbid_caching(response.headers_mut());
    set_allowed_header(response.headers_mut(), message);
    Box::new(response)
}

/// Adds the `quorate-allowed` header if the error is about an illegal character.
pub(super) fn set_allowed_header(headers: &mut HeaderMap, message: &str) {
    if let Some(allowed) = allowed(message) {
        headers.insert(&ALLOWED, HeaderValue::from_static(allowed));
    }
}

/// Adds the `quorate-reason` header, which explains why a response's body is `false`.
pub(super) fn set_reason_header(headers: &mut HeaderMap, reason: &str) {
    headers.insert(&REASON, value(limit_message(reason).into_owned()));
    set_allowed_header(headers, reason);
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct ErrorPage<'a> {
    timestamp: String,
    status: u16,
    /// Reason phrase of the status.
    error: &'a str,
    /// Cause of the error.
    message: &'a str,
    path: &'a str,
}

/// Marks a response as an error page.
#[derive(Clone, Copy)]
pub(super) struct ErrorPageMark;

/// Builds the JSON error page of Nacos's servlet container.
pub(crate) fn error_page(status: StatusCode, message: &str, path: &str) -> Response {
    let message = limit_message(message);
    let page = ErrorPage {
        timestamp: iso8601(clock::unix_ms()),
        status: status.as_u16(),
        error: status.canonical_reason().unwrap_or_default(),
        message: &message,
        path,
    };
    let preset = path.starts_with("/nacos/v1/cs/");
    let mut response = json(status, if preset { &JSON } else { &PLAIN_JSON }, &page);
    response.extensions_mut().insert(ErrorPageMark);
    response
}

/// Returns the error page for a missing required parameter.
pub(crate) fn missing(parameter: &str, path: &str) -> EarlyResponse {
    let message = format!("Required parameter '{parameter}' is not present.");
    Box::new(error_page(StatusCode::BAD_REQUEST, &message, path))
}

/// Renders a failed operation in the v1 format: `caused: …;` if the failure has a message for
/// clients, and otherwise the body `false`.
pub(crate) fn failed(failure: &OperationError) -> Response {
    let status = failure.status();
    let response = match failure.client_message() {
        Some(text) => with_cause(status, &text),
        None if matches!(
            failure,
            OperationError::CasMismatch { .. } | OperationError::GrayCasMismatch
        ) =>
        {
            respond(status, &JSON, "false")
        }
        // Nacos's body does not name the exceeded limit.
        None => {
            let mut response = respond(status, &JSON, "false");
            set_reason_header(response.headers_mut(), &failure.to_string());
            response
        }
    };
    response.with_code_of(failure)
}

/// Error for requests that arrive before the node has the state to serve them.
pub(super) const STARTING: &str = "the node is starting, try again later";

/// Returns a 503 error, which clients should retry.
pub(super) fn unavailable(text: &str) -> Response {
    let code = if text == STARTING { ApiErrorCode::Starting } else { ApiErrorCode::Unavailable };
    with_cause(StatusCode::SERVICE_UNAVAILABLE, text).with_code(code)
}

/// Returns the 503 response that closes a connection for which its tenant has no capacity.
pub(super) fn connection_rejected(reason: &PoolExhausted) -> Response {
    with_cause(StatusCode::SERVICE_UNAVAILABLE, &format!("too many connections: {reason}"))
        .with_code(ApiErrorCode::Overloaded)
}

/// Adds `Retry-After: 1`, which every 503 response has.
pub(crate) fn set_retry_after(response: &mut Response) {
    response.headers_mut().insert(RETRY_AFTER, ONE_SECOND.clone());
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::platform::memory_budget::Budget;
    use http_body_util::BodyExt;

    /// Returns the status, the headers in order, and the body.
    pub(crate) fn response_parts(response: Response) -> (u16, Vec<(String, String)>, String) {
        let status = response.status().as_u16();
        let headers = response
            .headers()
            .iter()
            .map(|(name, value)| (name.to_string(), value.to_str().unwrap().to_owned()))
            .collect();
        let body = response.into_body().collect();
        let body = std::pin::pin!(body);
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        let std::task::Poll::Ready(Ok(body)) = body.poll(&mut context) else {
            panic!("a full body is ready")
        };
        (status, headers, String::from_utf8(body.to_bytes().to_vec()).unwrap())
    }

    #[test]
    fn errors_close_the_connection() {
        for (status, closes) in [(400, true), (404, false), (500, true), (503, true), (410, false)]
        {
            let (_, headers, body) =
                response_parts(with_cause(StatusCode::from_u16(status).unwrap(), "why"));
            assert_eq!(headers.iter().any(|(name, _)| name == "connection"), closes, "{status}");
            assert_eq!(body, "caused: why;");
        }
    }

    #[test]
    fn response_holds_permit_until_sent() {
        let all = Budget::new("bytes", 5);
        let mut permit = BudgetPermit::default();
        assert!(all.try_reserve(&mut permit, 5));
        let response = attach_permit(respond(StatusCode::OK, &TEXT, "large"), permit);
        assert_eq!((all.used(), response.body().size_hint().exact()), (5, Some(5)));
        assert_eq!((response_parts(response).2.as_str(), all.used()), ("large", 0));
    }

    #[test]
    fn parameter_check_error_ends_with_crlf() {
        let (status, headers, body) = response_parts(*check_failed("no"));
        assert_eq!((status, body.as_str()), (400, "no\r\n"));
        let names: Vec<_> = headers.iter().map(|(name, _)| name.as_str()).collect();
        let [kind, guess, connection, more @ ..] = &names[..] else { panic!("{names:?}") };
        assert_eq!(
            [*kind, *guess, *connection],
            ["content-type", "x-content-type-options", "connection"]
        );
        assert_eq!(more, ["pragma", "expires", "cache-control"]);
    }

    #[test]
    fn error_pages_are_json() {
        let (status, _, body) = response_parts(*missing("dataId", "/nacos/v1/cs/configs"));
        assert_eq!(status, 400);
        let body: serde_json::Value = serde_json::from_str(&body).unwrap();
        assert_eq!(body["message"], "Required parameter 'dataId' is not present.");
        assert_eq!(
            (&body["error"], &body["path"]),
            (&"Bad Request".into(), &"/nacos/v1/cs/configs".into())
        );
    }
}
