//! Restricts cluster administration to operators: callers with the row's permission, local requests,
//! and callers with the cluster secret.
//!
//! The secret is a bearer token, or the key of a signature. A signature covers the body, so the
//! check has one step before the body is read and one after it.

use hyper::header::AUTHORIZATION;
use subtle::ConstantTimeEq;

use crate::api::http::native::pipeline::reply::NativeResult;
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::request::{client_address, credentials};
use crate::api::http::response::denial::forbidden;
use crate::auth::credentials::request_signing::SignedRequest;

/// Error for a non-local request without the cluster secret.
const LOCAL_OR_SECRET_REQUIRED: &str =
    "cluster administration requires a request from the node's own host, or the cluster secret";

/// Rejects a request that cannot come from an operator, whatever its body.
pub(crate) fn check_headers(request: &NativeRequest) -> NativeResult<()> {
    let is_signed = credentials::signature(&request.parts.headers).is_some();
    require(request, is_signed || has_operator_headers(request))
}

/// Rejects a complete request that does not come from an operator.
pub(crate) fn check_request(request: &NativeRequest) -> NativeResult<()> {
    require(request, is_operator(request))
}

/// Like [`check_headers`], but accepts anyone unless access control is enforced.
pub(crate) fn check_headers_if_enforced(request: &NativeRequest) -> NativeResult<()> {
    if request.caller().is_enforced() { check_headers(request) } else { Ok(()) }
}

/// Like [`check_request`], but accepts anyone unless access control is enforced.
pub(crate) fn check_request_if_enforced(request: &NativeRequest) -> NativeResult<()> {
    if request.caller().is_enforced() { check_request(request) } else { Ok(()) }
}

/// Returns whether a complete request comes from an operator.
pub(super) fn is_operator(request: &NativeRequest) -> bool {
    has_operator_headers(request) || has_valid_signature(request)
}

fn require(request: &NativeRequest, is_allowed: bool) -> NativeResult<()> {
    if is_allowed {
        return Ok(());
    }
    Err(Box::new(forbidden(LOCAL_OR_SECRET_REQUIRED, request.path())))
}

/// Returns whether the request has the permission, is local, or has the secret as a bearer token.
fn has_operator_headers(request: &NativeRequest) -> bool {
    let headers = &request.parts.headers;
    if request.caller().has_permission() || client_address::is_local(headers, request.client.peer) {
        return true;
    }
    let given = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
    let given = given.and_then(|value| value.strip_prefix("Bearer ")).unwrap_or_default();
    let secrets = &request.app.cluster_secrets;
    secrets.iter().any(|secret| given.as_bytes().ct_eq(secret.as_bytes()).into())
}

fn has_valid_signature(request: &NativeRequest) -> bool {
    let parts = &request.parts;
    let signed = SignedRequest {
        method: parts.method.as_str(),
        path: parts.uri.path_and_query().map_or("/", |path| path.as_str()),
        body: request.body(),
    };
    let signature = credentials::signature(&parts.headers);
    signature.is_some_and(|given| request.app.auth.verify_signature(&signed, given))
}
