//! Authorizes the `emergency` field of a write request.

use quorate_core::key::GroupKey;

use crate::api::http::native::pipeline::reply::{NativeResult, bad_request};
use crate::audit::Actor;
use crate::auth::Caller;
use crate::domain::policy::emergency::Emergency;

/// Returns the bypass for `keys` if the request gives a reason for one.
///
/// # Errors
/// 403 unless the caller may administer every key, and 400 for an invalid reason.
pub(crate) fn authorize<'a>(
    caller: &Caller,
    actor: &Actor,
    reason: Option<&str>,
    keys: impl Iterator<Item = &'a GroupKey>,
) -> NativeResult<Option<Emergency>> {
    let Some(reason) = reason else { return Ok(None) };
    let keys = caller.authorize_all(keys.cloned().collect())?;
    Emergency::new(reason, actor.clone(), keys)
        .map(Some)
        .map_err(|error| bad_request(&error.to_string()))
}
