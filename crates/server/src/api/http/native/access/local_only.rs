//! Restricts administrative routes while access control is not enforced.

use crate::api::http::nacos::users::is_permitted_or_local;
use crate::api::http::native::pipeline::reply::NativeResult;
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::request::sender::LOCAL_ONLY;
use crate::api::http::response::denial::forbidden;

/// Accepts a caller that has the row's permission or, unless access control is enforced, a request
/// from the node's own host.
pub(crate) fn require_permitted_or_local(request: &NativeRequest) -> NativeResult<()> {
    if request.caller().is_enforced() || is_permitted_or_local(&request.client, &request.parts) {
        return Ok(());
    }
    Err(Box::new(forbidden(LOCAL_ONLY, request.path())))
}
