//! `/quorate/v1/locks`: locks that only their holder can renew and release.

pub(crate) mod held;

use std::time::Duration;

use hyper::StatusCode;
use quorate_core::time::Revision;
use serde::{Deserialize, Serialize};

use crate::api::http::native::pipeline::reply::{
    Json, NativeResult, bad_request, error_response, failed, ok,
};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::response::{self, EarlyResponse, PLAIN_JSON};
use crate::domain::lock::{self, LockName, MAX_TTL, Owner};
use crate::domain::operation::error::OperationError;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "LockWanted"))]
struct AcquireRequest {
    /// Lock name: 1 to 512 bytes without control characters. The Java SDK's LockService uses the
    /// same names.
    #[cfg_attr(test, schemars(length(min = 1, max = 512)))]
    name: String,
    /// Name of the holder, reported to other clients that try to acquire the lock.
    #[cfg_attr(test, schemars(length(min = 1, max = 512)))]
    owner: String,
    /// Time to live in milliseconds, counted from the commit. The lock expires unless it is
    /// renewed.
    #[cfg_attr(test, schemars(range(min = 1, max = MAX_TTL.as_secs() * 1000)))]
    ttl_ms: u64,
}

/// A held lock. Send it to `/quorate/v1/locks/renew` to keep the lock.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "LockHeld"))]
pub(crate) struct LockLease {
    /// Lock name: 1 to 512 bytes without control characters. The Java SDK's LockService uses the
    /// same names.
    #[cfg_attr(test, schemars(length(min = 1, max = 512)))]
    name: String,
    /// Fencing token: the revision at which the lock was acquired. Each later holder gets a larger
    /// token, so a protected resource can reject a stale holder.
    token: u64,
    /// Time to live in milliseconds, counted from the commit. The lock expires unless it is
    /// renewed.
    #[cfg_attr(test, schemars(range(min = 1, max = MAX_TTL.as_secs() * 1000)))]
    ttl_ms: u64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "LockReleased"))]
struct ReleaseRequest {
    /// Lock name: 1 to 512 bytes without control characters. The Java SDK's LockService uses the
    /// same names.
    #[cfg_attr(test, schemars(length(min = 1, max = 512)))]
    name: String,
    /// Fencing token: the revision at which the lock was acquired. Each later holder gets a larger
    /// token, so a protected resource can reject a stale holder.
    token: u64,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ReleasedLock {
    /// Lock name: 1 to 512 bytes without control characters. The Java SDK's LockService uses the
    /// same names.
    #[cfg_attr(test, schemars(length(min = 1, max = 512)))]
    name: String,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct LockConflict {
    error: &'static str,
    /// The holder, or null if the lock has been released since.
    owner: Option<String>,
}

fn lock_failed(failure: &OperationError) -> EarlyResponse {
    if matches!(failure, OperationError::CasMismatch { .. }) {
        let text = "the lock is not held with this token: the token is wrong, or the lock has \
             expired or been released";
        return error_response(StatusCode::CONFLICT, text);
    }
    failed(failure)
}

fn name(text: &str) -> NativeResult<LockName> {
    LockName::parse(text).ok_or_else(|| {
        bad_request("name must be 1 to 512 bytes long and contain no control characters")
    })
}

fn ttl(ttl_ms: u64) -> NativeResult<Duration> {
    let ttl = Duration::from_millis(ttl_ms);
    if ttl.is_zero() || ttl > MAX_TTL {
        return Err(bad_request(&format!("ttlMs must be between 1 and {}", MAX_TTL.as_millis())));
    }
    Ok(ttl)
}

/// Acquires a lock, and returns its token.
pub(crate) async fn acquire(request: NativeRequest) -> NativeResult<Json<LockLease>> {
    let app = &request.app;
    let AcquireRequest { name: text, owner, ttl_ms } = request.json()?;
    let name = request.caller().authorize(name(&text)?)?;
    let ttl = ttl(ttl_ms)?;
    let owner = Owner::parse(&owner).ok_or_else(|| {
        bad_request("owner must be 1 to 512 bytes long and contain no control characters")
    })?;
    match lock::acquire(&app.node, &name, request.caller(), &owner, ttl, app.deadline()).await {
        Ok(token) => Ok(ok(&LockLease { name: text, token: token.0, ttl_ms })),
        Err(OperationError::Exists { .. }) => {
            let owner = lock::owner(&app.node, &name);
            let body = LockConflict { error: "the lock is already held", owner };
            Err(Box::new(response::json(StatusCode::CONFLICT, &PLAIN_JSON, &body)))
        }
        Err(failure) => Err(lock_failed(&failure)),
    }
}

/// Extends the lease of a lock.
pub(crate) async fn renew(request: NativeRequest) -> NativeResult<Json<LockLease>> {
    let app = &request.app;
    let LockLease { name: text, token, ttl_ms } = request.json()?;
    let name = request.caller().authorize(name(&text)?)?;
    let ttl = ttl(ttl_ms)?;
    let renewed = lock::renew(&app.node, &name, Revision(token), ttl, app.deadline()).await;
    renewed.map_err(|failure| lock_failed(&failure))?;
    Ok(ok(&LockLease { name: text, token, ttl_ms }))
}

/// Releases a lock.
pub(crate) async fn release(request: NativeRequest) -> NativeResult<Json<ReleasedLock>> {
    let app = &request.app;
    let ReleaseRequest { name: text, token } = request.json()?;
    let name = request.caller().authorize(name(&text)?)?;
    let released = lock::release(&app.node, &name, Revision(token), app.deadline()).await;
    released.map_err(|failure| lock_failed(&failure))?;
    Ok(ok(&ReleasedLock { name: text }))
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn acquire() -> OperationSpec {
        OperationSpec::new(Tag::Locks, "acquireLock", "Acquire a lock")
            .body::<AcquireRequest>()
            .response(200, "The lock was acquired")
            .raw(
                409,
                BodySpec::json::<LockConflict>(),
                "The lock is already held. The owner field names the holder.",
            )
    }

    pub(crate) fn renew() -> OperationSpec {
        OperationSpec::new(Tag::Locks, "renewLock", "Renew a lock, with a TTL that starts now")
            .body::<LockLease>()
            .response(200, "The lock was renewed")
            .response(409, "The lock is not held with this token")
    }

    pub(crate) fn release() -> OperationSpec {
        OperationSpec::new(Tag::Locks, "releaseLock", "Release a lock")
            .body::<ReleaseRequest>()
            .response(200, "The lock was released")
            .response(409, "The lock is not held with this token")
    }
}
