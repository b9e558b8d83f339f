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

use super::response::{PLAIN_JSON, Response, json as answer_json, stamp};
use super::{body, response};
use crate::access::{Caller, Denied};
use crate::app::App;
use crate::failure::Failure;
use crate::operations::lock::{self, LONGEST, LockName, Owner};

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
struct Acquired {
    name: String,
    owner: String,
    ttl_ms: u64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Renewed {
    name: String,
    token: u64,
    ttl_ms: u64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Released {
    name: String,
    token: u64,
}

/// An error of a lock request.
enum LockRefusal {
    /// The status and JSON body of the response.
    Told(StatusCode, Value),
    Denied(Denied),
}

impl From<Denied> for LockRefusal {
    fn from(denied: Denied) -> Self {
        Self::Denied(denied)
    }
}

fn bad(text: impl Into<String>) -> LockRefusal {
    LockRefusal::Told(StatusCode::BAD_REQUEST, json!({"error": text.into()}))
}

impl From<Failure> for LockRefusal {
    fn from(failure: Failure) -> Self {
        if matches!(failure, Failure::CasMismatch { .. }) {
            let text = "the lock is not held with this token: the token is wrong, or the lock has \
                 expired or been released";
            return Self::Told(StatusCode::CONFLICT, json!({"error": text}));
        }
        let text = failure.text().unwrap_or_else(|| failure.to_string());
        Self::Told(failure.status(), json!({"error": text}))
    }
}

/// Handles a lock request.
pub(crate) async fn answer<B>(
    app: App,
    caller: Caller,
    asked: LockRoute,
    head: Parts,
    body: B,
) -> Response
where
    B: Body<Data = Bytes> + Unpin,
{
    let whole = match body::read(&app, body, head.uri.path()).await {
        Ok(whole) => whole,
        Err(refused) => return *refused,
    };
    let done = match asked {
        LockRoute::Acquire => acquire(&app, &caller, &whole.bytes).await,
        LockRoute::Renew => renew(&app, &caller, &whole.bytes).await,
        LockRoute::Release => release(&app, &caller, &whole.bytes).await,
    };
    let (status, body) = match done {
        Ok(body) => (StatusCode::OK, body),
        Err(LockRefusal::Told(status, body)) => (status, body),
        Err(LockRefusal::Denied(denied)) => return *response::Refused::from(denied),
    };
    let mut response = answer_json(status, &PLAIN_JSON, &body);
    stamp(response.headers_mut(), app.node.store().revision());
    response
}

fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, LockRefusal> {
    serde_json::from_slice(bytes).map_err(|error| bad(error.to_string()))
}

fn name(text: &str) -> Result<LockName, LockRefusal> {
    LockName::parse(text)
        .ok_or_else(|| bad("name must be 1 to 512 bytes long and contain no control characters"))
}

fn time(ttl_ms: u64) -> Result<Duration, LockRefusal> {
    let time = Duration::from_millis(ttl_ms);
    if time.is_zero() || time > LONGEST {
        return Err(bad(format!("ttlMs must be between 1 and {}", LONGEST.as_millis())));
    }
    Ok(time)
}

async fn acquire(app: &App, caller: &Caller, bytes: &[u8]) -> Result<Value, LockRefusal> {
    let Acquired { name: text, owner, ttl_ms } = read(bytes)?;
    let (name, time) = (caller.may(name(&text)?)?, time(ttl_ms)?);
    let owner = Owner::parse(&owner).ok_or_else(|| {
        bad("owner must be 1 to 512 bytes long and contain no control characters")
    })?;
    match lock::acquire(&app.node, &name, &owner, time, app.deadline()).await {
        Ok(token) => Ok(json!({"name": text, "token": token, "ttlMs": ttl_ms})),
        Err(Failure::Exists { .. }) => {
            let owner = lock::owner(&app.node, &name);
            Err(LockRefusal::Told(
                StatusCode::CONFLICT,
                json!({"error": "the lock is already held", "owner": owner}),
            ))
        }
        Err(failure) => Err(failure.into()),
    }
}

async fn renew(app: &App, caller: &Caller, bytes: &[u8]) -> Result<Value, LockRefusal> {
    let Renewed { name: text, token, ttl_ms } = read(bytes)?;
    let (name, time) = (caller.may(name(&text)?)?, time(ttl_ms)?);
    lock::renew(&app.node, &name, Revision(token), time, app.deadline()).await?;
    Ok(json!({"name": text, "token": token, "ttlMs": ttl_ms}))
}

async fn release(app: &App, caller: &Caller, bytes: &[u8]) -> Result<Value, LockRefusal> {
    let Released { name: text, token } = read(bytes)?;
    lock::release(&app.node, &caller.may(name(&text)?)?, Revision(token), app.deadline()).await?;
    Ok(json!({"name": text}))
}
