//! Lists the locks that are held.

use serde::Serialize;

use crate::api::http::native::pipeline::parameters::ROW_LIMITS;
use crate::api::http::native::pipeline::reply::{Json, NativeResult};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::auth::Caller;
use crate::domain::ListSlice;
use crate::domain::lock::list::{self, HeldLock};
use crate::domain::lock::owned::LockKind;

/// The response of `GET /quorate/v1/locks`.
#[derive(Serialize)]
pub(crate) struct LockPage {
    total: usize,
    locks: Vec<LockRow>,
    next: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct LockRow {
    name: String,
    kind: HeldLockKind,
    owner: String,
    holds: u32,
    /// The token that releases a lock of kind `simple`. `None` for other kinds, and if the caller
    /// may not write the lock.
    token: Option<u64>,
    remaining_ms: u64,
    may_write: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
enum HeldLockKind {
    Simple,
    Reentrant,
    NonReentrant,
}

/// Lists the locks that are held.
pub(crate) async fn list(request: NativeRequest) -> NativeResult<Json<LockPage>> {
    let caller = request.caller().clone();
    let parameters = &request.parameters()?;
    let (name, skip) = (parameters.name_filter()?, parameters.position()?);
    let limit = parameters.number("limit", ROW_LIMITS.0, ROW_LIMITS.1)?;
    let ListSlice { total, items, next } = request
        .scan(move |app, cancellation| {
            let held = list::held(&app.node, &caller, &name, cancellation);
            ListSlice::select(held, skip, limit).map(|lock| row(&caller, lock))
        })
        .await?;
    request.reply(&LockPage { total, locks: items, next: next.map(|next| next.to_string()) })
}

fn row(caller: &Caller, lock: HeldLock) -> LockRow {
    let HeldLock { name, kind, owner, holds, token, remaining_ms } = lock;
    let may_write = caller.can_write(&name);
    LockRow {
        name: name.as_str().to_owned(),
        kind: match kind {
            None => HeldLockKind::Simple,
            Some(LockKind::Reentrant) => HeldLockKind::Reentrant,
            Some(LockKind::NonReentrant) => HeldLockKind::NonReentrant,
        },
        owner,
        holds,
        token: (may_write && kind.is_none()).then_some(token.0),
        remaining_ms,
        may_write,
    }
}
