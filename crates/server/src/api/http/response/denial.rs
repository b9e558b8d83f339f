//! Responses to denied requests, and the `quorate-denied` header that explains them.

use hyper::StatusCode;
use hyper::header::HeaderName;

use super::error_code::{ApiErrorCode, WithErrorCode};
use super::{Response, error_page, value};
use crate::auth::Denied;
use crate::codec::form::encode;

static DENIED: HeaderName = HeaderName::from_static("quorate-denied");

/// Size at which the reason for a denial is truncated, before it is percent-encoded for the header.
/// Proxies commonly limit all response headers to 4 KiB.
const MAX_REASON_BYTES: usize = 1024;

/// Adds the `quorate-denied` header and the error code to the denial of a request that is allowed
/// only from the node's own host.
pub(crate) fn with_reason(response: Response, reason: &str) -> Response {
    with_denied_header(response, reason).with_code(ApiErrorCode::LocalOnly)
}

pub(crate) fn with_denied_header(mut response: Response, reason: &str) -> Response {
    let mut header = String::new();
    for (_, character) in reason.char_indices().take_while(|(at, _)| *at < MAX_REASON_BYTES) {
        // Printable ASCII stays readable. `+` is encoded so that a form decoder gives the same result.
        if matches!(character, ' '..='~') && !matches!(character, '%' | '+') {
            header.push(character);
        } else {
            encode(character.encode_utf8(&mut [0; 4]), &mut header);
        }
    }
    response.headers_mut().insert(&DENIED, value(header));
    response
}

/// Returns a 403 error page with the same reason in the message and the header.
pub(crate) fn forbidden(reason: &str, path: &str) -> Response {
    with_reason(error_page(StatusCode::FORBIDDEN, reason, path), reason)
}

/// Returns the response to a failed authorization check.
///
/// The message always starts with Nacos's text, which SDKs match on. Only Quorate's own routes
/// append the reason to it.
pub(crate) fn page(denied: &Denied, path: &str) -> Response {
    let reason = denied.reason();
    let is_native = path.starts_with("/quorate/");
    let message = if is_native { format!("{denied} Reason: {reason}") } else { denied.to_string() };
    let response = with_denied_header(error_page(StatusCode::FORBIDDEN, &message, path), &reason);
    if denied.is_unauthenticated() {
        return response.with_code(ApiErrorCode::Unauthenticated);
    }
    let mut response = response.with_code(ApiErrorCode::PermissionDenied);
    if let Some(grant) = denied.required_grant() {
        response = response.with_detail("action", grant.action.as_str());
        if let Some(resource) = &grant.resource {
            response = response.with_detail("resource", resource);
        }
    }
    response
}
