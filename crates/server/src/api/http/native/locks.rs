//! `/quorate/v1/locks`: locks that only their holder can renew and release. Requests and responses
//! are JSON, as described in `docs/openapi.json`.

use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::Body;
use hyper::http::request::Parts;
use quorate_core::time::Revision;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::api::http::body;
use crate::api::http::error_code::WithErrorCode;
use crate::api::http::response::{self, PLAIN_JSON, Response, json as answer_json, set_revision};
use crate::api::state::App;
use crate::auth::{Caller, Denied};
use crate::codec::bounded_json::parse_measured;
use crate::domain::lock::{self, LockName, MAX_TTL, Owner};
use crate::domain::operation::error::OperationError;

/// The lock routes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LockRoute {
    /// `POST /quorate/v1/locks/acquire`
    Acquire,
    /// `POST /quorate/v1/locks/renew`
    Renew,
    /// `POST /quorate/v1/locks/release`
    Release,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct AcquireRequest {
    name: String,
    owner: String,
    ttl_ms: u64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct RenewRequest {
    name: String,
    token: u64,
    ttl_ms: u64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ReleaseRequest {
    name: String,
    token: u64,
}

/// An error of a lock request.
enum LockApiError {
    /// A complete error response: its HTTP status and JSON body.
    Response(StatusCode, Value),
    Denied(Denied),
    Failed(OperationError),
}

impl From<Denied> for LockApiError {
    fn from(denied: Denied) -> Self {
        Self::Denied(denied)
    }
}

fn bad_request(text: impl Into<String>) -> LockApiError {
    LockApiError::Response(StatusCode::BAD_REQUEST, json!({"error": text.into()}))
}

impl From<OperationError> for LockApiError {
    fn from(failure: OperationError) -> Self {
        if matches!(failure, OperationError::CasMismatch { .. }) {
            let text = "the lock is not held with this token: the token is wrong, or the lock has \
                 expired or been released";
            return Self::Response(StatusCode::CONFLICT, json!({"error": text}));
        }
        Self::Failed(failure)
    }
}

/// Handles a lock request.
pub(crate) async fn handle<B>(
    app: App,
    caller: Caller,
    route: LockRoute,
    parts: Parts,
    body: B,
) -> Response
where
    B: Body<Data = Bytes> + Unpin,
{
    let buffered = match body::read_json(&app, body, parts.uri.path()).await {
        Ok(buffered) => buffered,
        Err(rejection) => return *rejection,
    };
    let result = match route {
        LockRoute::Acquire => acquire(&app, &caller, &buffered.bytes).await,
        LockRoute::Renew => renew(&app, &caller, &buffered.bytes).await,
        LockRoute::Release => release(&app, &caller, &buffered.bytes).await,
    };
    let mut response = match result {
        Ok(body) => answer_json(StatusCode::OK, &PLAIN_JSON, &body),
        Err(LockApiError::Response(status, body)) => answer_json(status, &PLAIN_JSON, &body),
        Err(LockApiError::Failed(failure)) => {
            let text = failure.client_message().unwrap_or_else(|| failure.to_string());
            answer_json(failure.status(), &PLAIN_JSON, &json!({"error": text}))
                .with_code_of(&failure)
        }
        Err(LockApiError::Denied(denied)) => return *response::EarlyResponse::from(denied),
    };
    set_revision(response.headers_mut(), app.node.store().revision());
    response
}

fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, LockApiError> {
    parse_measured(bytes).map_err(|error| bad_request(error.to_string()))
}

fn name(text: &str) -> Result<LockName, LockApiError> {
    LockName::parse(text).ok_or_else(|| {
        bad_request("name must be 1 to 512 bytes long and contain no control characters")
    })
}

fn ttl(ttl_ms: u64) -> Result<Duration, LockApiError> {
    let ttl = Duration::from_millis(ttl_ms);
    if ttl.is_zero() || ttl > MAX_TTL {
        return Err(bad_request(format!("ttlMs must be between 1 and {}", MAX_TTL.as_millis())));
    }
    Ok(ttl)
}

async fn acquire(app: &App, caller: &Caller, bytes: &[u8]) -> Result<Value, LockApiError> {
    let AcquireRequest { name: text, owner, ttl_ms } = read(bytes)?;
    let (name, ttl) = (caller.authorize(name(&text)?)?, ttl(ttl_ms)?);
    let owner = Owner::parse(&owner).ok_or_else(|| {
        bad_request("owner must be 1 to 512 bytes long and contain no control characters")
    })?;
    match lock::acquire(&app.node, &name, caller, &owner, ttl, app.deadline()).await {
        Ok(token) => Ok(json!({"name": text, "token": token, "ttlMs": ttl_ms})),
        Err(OperationError::Exists { .. }) => {
            let owner = lock::owner(&app.node, &name);
            Err(LockApiError::Response(
                StatusCode::CONFLICT,
                json!({"error": "the lock is already held", "owner": owner}),
            ))
        }
        Err(failure) => Err(failure.into()),
    }
}

async fn renew(app: &App, caller: &Caller, bytes: &[u8]) -> Result<Value, LockApiError> {
    let RenewRequest { name: text, token, ttl_ms } = read(bytes)?;
    let (name, ttl) = (caller.authorize(name(&text)?)?, ttl(ttl_ms)?);
    lock::renew(&app.node, &name, Revision(token), ttl, app.deadline()).await?;
    Ok(json!({"name": text, "token": token, "ttlMs": ttl_ms}))
}

async fn release(app: &App, caller: &Caller, bytes: &[u8]) -> Result<Value, LockApiError> {
    let ReleaseRequest { name: text, token } = read(bytes)?;
    lock::release(&app.node, &caller.authorize(name(&text)?)?, Revision(token), app.deadline())
        .await?;
    Ok(json!({"name": text}))
}
