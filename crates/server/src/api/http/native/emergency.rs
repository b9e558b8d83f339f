//! Authorizes the `emergency` field of a write request.

use hyper::StatusCode;
use quorate_core::key::GroupKey;
use serde_json::json;

use crate::api::http::response::{EarlyResponse, PLAIN_JSON, json as json_response};
use crate::audit::Actor;
use crate::auth::Caller;
use crate::domain::safe_changes::policy::emergency::Emergency;

/// Returns the bypass for `keys` if the request gives a reason for one.
///
/// # Errors
/// 403 unless the caller may administer every key, and 400 for an invalid reason.
pub(super) fn authorize<'a>(
    caller: &Caller,
    actor: &Actor,
    reason: Option<&str>,
    keys: impl Iterator<Item = &'a GroupKey>,
) -> Result<Option<Emergency>, EarlyResponse> {
    let Some(reason) = reason else { return Ok(None) };
    let keys = caller.authorize_all(keys.cloned().collect())?;
    Emergency::new(reason, actor.clone(), keys).map(Some).map_err(|error| {
        let body = json!({"error": error.to_string()});
        Box::new(json_response(StatusCode::BAD_REQUEST, &PLAIN_JSON, &body))
    })
}
