//! Lists the locks that are held.

use serde::Serialize;

use crate::api::http::native::pipeline::parameters::ROW_LIMITS;
use crate::api::http::native::pipeline::reply::{Json, NativeResult};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::auth::Caller;
use crate::domain::lock::list::{self, HeldLock};
use crate::domain::lock::owned::LockKind;
use crate::domain::operation::paging::ListSlice;

/// The response of `GET /quorate/v1/locks`.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Locks"))]
pub(crate) struct LockPage {
    total: usize,
    locks: Vec<LockRow>,
    /// Cursor to send as after for the next page, or null on the last page.
    next: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct LockRow {
    name: String,
    kind: HeldLockKind,
    owner: String,
    /// Number of times that the owner has acquired the lock.
    holds: u32,
    /// Fencing token of a simple lock, if the caller may write it.
    token: Option<u64>,
    remaining_ms: u64,
    may_write: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
enum HeldLockKind {
    Simple,
    Reentrant,
    NonReentrant,
}

/// Lists the locks that are held.
pub(crate) async fn list(request: NativeRequest) -> NativeResult<Json<LockPage>> {
    let caller = request.caller().clone();
    let parameters = &request.parameters()?;
    let name = parameters.name_filter()?;
    let skip = parameters.position()?;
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

#[cfg(test)]
pub(crate) mod docs {
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn list() -> OperationSpec {
        OperationSpec::new(Tag::Locks, "listLocks", "List the locks that are held")
            .param(Param::matching("name", "the lock name"))
            .params(Param::page())
            .response(200, "One page of locks, ordered by name")
    }
}
