//! Handles the lock requests of the Java SDK's `LockService`.
//!
//! The original `NACOS_LOCK` type has no owner and no renewal, and any client that knows the name
//! can release it. The other types belong to their owner, and waiting clients are notified when the
//! lock is free.

pub(super) mod wait_queue;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use self::wait_queue::Waiter;
use super::Server;
use super::connection::Connection;
use super::handler_context::{HandlerOutput, RequestContext};
use super::payload::{GrpcError, JsonObject};
use crate::auth::{Allowed, Caller, Write};
use crate::codec::lenient_json::{JsonError, JsonFields};
use crate::domain::lock::owned::{self, LockKind, OwnedLock};
use crate::domain::lock::{self, LockName, MAX_TTL, Owner};
use crate::domain::operation::error::OperationError;

/// The name of Nacos's original lock type, whose requests carry no owner ID.
const PLAIN: &str = "NACOS_LOCK";
/// The TTL of a lock whose request has a negative TTL. Nacos's setting is
/// `nacos.lock.default_expire_time`.
const DEFAULT_TTL: Duration = Duration::from_secs(30);
/// Maximum time that a client stays in the wait queue without a new request.
const MAX_WAIT: Duration = Duration::from_mins(10);

/// The result of a lock operation. `extra` is set only for the lock types that take an owner ID.
struct LockOutcome {
    result: bool,
    extra: Option<LockDetail>,
}

impl LockOutcome {
    const fn plain(result: bool) -> Self {
        Self { result, extra: None }
    }
}

/// The `lockResult` field of a response: how many times the owner holds the lock, the client's
/// position in the wait queue, or the reason for a failure.
#[derive(Clone, Copy)]
enum LockDetail {
    Count(u32),
    Position(usize),
    Failed(&'static str),
}

impl LockDetail {
    fn write(self, is_done: bool) -> Vec<u8> {
        let (count, position, reason) = match self {
            Self::Count(count) => (count, -1, None),
            Self::Position(before) => (0, i64::try_from(before).unwrap_or(i64::MAX), None),
            Self::Failed(reason) => (0, -1, Some(reason)),
        };
        let detail = serde_json::json!({
            "success": is_done, "reentrantCount": count, "waitPosition": position, "errorMessage": reason,
        });
        detail.to_string().into_bytes()
    }
}

/// Handles `LockOperationRequest`: acquires, releases or renews a lock, or cancels a wait for one.
pub(super) async fn operate(
    context: RequestContext<'_>,
    fields: &JsonFields,
) -> Result<HandlerOutput, JsonError> {
    let RequestContext { server, connection, caller } = context;
    let operation = fields.text("lockOperationEnum")?.unwrap_or_default();
    let lock = fields.object("lockInstance")?.unwrap_or_default();
    let key = lock.text("key")?;
    let kind = lock.text("lockType")?;
    let ttl = lock.text("expiredTime")?;
    let owner = lock.text("owner")?;
    let wait = lock.text("waitTime")?;
    let outcome = async {
        let (Some(key), Some(kind)) = (key, kind) else {
            return Err(lock_error("lockType or lockKey is null."));
        };
        let owned = LockKind::parse(&kind);
        if owned.is_none() && kind != PLAIN {
            return Err(lock_error(format!("lockType: {kind} is not exist.")));
        }
        let name = LockName::parse(&key).ok_or_else(|| {
            lock_error("lockKey must be 1 to 512 bytes long and contain no control characters")
        })?;
        let name = caller.authorize(name)?;
        if let Some(kind) = owned {
            let owner = owner.as_deref().and_then(Owner::parse);
            let owner = owner.ok_or_else(|| {
                lock_error("owner must be 1 to 512 bytes long and contain no control characters")
            })?;
            let request =
                OwnedLockRequest { server, connection, caller, name: &name, kind, owner: &owner };
            return request.operate(&operation, ttl, wait).await;
        }
        match operation.as_str() {
            "ACQUIRE" => acquire(context, &name, ttl).await.map(LockOutcome::plain),
            "RELEASE" => {
                let freed =
                    lock::force_release(&server.app.node, &name, server.app.deadline()).await;
                freed.map(LockOutcome::plain).map_err(|failure| failed("unLock error.", &failure))
            }
            // `NACOS_LOCK` supports neither renewal nor waiting, so these operations return false.
            "RENEW" | "CANCEL_WAIT" => Ok(LockOutcome::plain(false)),
            _ => Err(lock_error("There is no Handler of such operations!")),
        }
    };
    let outcome = outcome.await;
    let (result, extra) = outcome.as_ref().map_or((false, None), |done| (done.result, done.extra));
    let outcome = outcome.map(drop);
    let object = JsonObject::response(&outcome).flag("result", result);
    let object = match extra {
        Some(detail) => object.raw("lockResult", &detail.write(result)),
        None => object,
    };
    Ok(HandlerOutput { body: object, outcome })
}

async fn acquire(
    RequestContext { server, connection, caller }: RequestContext<'_>,
    name: &Allowed<Write, LockName>,
    ttl: Option<String>,
) -> Result<bool, GrpcError> {
    let owner = Owner::parse(&connection.id).ok_or_else(|| lock_error("tryLock error."))?;
    let app = &server.app;
    match lock::acquire(&app.node, name, caller, &owner, parse_ttl(ttl)?, app.deadline()).await {
        Ok(_) => Ok(true),
        Err(OperationError::Exists { .. }) => Ok(false),
        Err(failure) => Err(failed("tryLock error.", &failure)),
    }
}

/// Parses a lock's TTL. A negative value selects the default.
fn parse_ttl(ttl: Option<String>) -> Result<Duration, GrpcError> {
    // Reject a missing TTL, as Nacos does. SDKs always send one.
    let ttl = ttl.and_then(|text| text.parse::<i64>().ok());
    let ttl = ttl.ok_or_else(|| lock_error("expiredTime is missing or not an integer"))?;
    Ok(u64::try_from(ttl).map_or(DEFAULT_TTL, Duration::from_millis).min(MAX_TTL))
}

/// A request for a reentrant or non-reentrant lock. Unlike `NACOS_LOCK`, these types take an owner
/// ID.
struct OwnedLockRequest<'a> {
    server: &'a Server,
    connection: &'a Arc<Connection>,
    caller: &'a Caller,
    name: &'a Allowed<Write, LockName>,
    kind: LockKind,
    owner: &'a Owner,
}

impl OwnedLockRequest<'_> {
    async fn operate(
        &self,
        operation: &str,
        ttl: Option<String>,
        wait: Option<String>,
    ) -> Result<LockOutcome, GrpcError> {
        let node = &self.server.app.node;
        let deadline = self.server.app.deadline();
        let lock = OwnedLock { name: self.name, kind: self.kind, caller: self.caller };
        let detailed = |detail| LockOutcome {
            result: matches!(detail, LockDetail::Count(_)),
            extra: Some(detail),
        };
        match operation {
            "ACQUIRE" => {
                let taken = owned::acquire(node, lock, self.owner, parse_ttl(ttl)?, deadline).await;
                let taken = taken.map_err(|failure| failed("tryLock error.", &failure))?;
                let wait = wait.and_then(|wait| wait.parse().ok()).filter(|wait| *wait > 0);
                Ok(detailed(match (taken, wait) {
                    (Some(count), _) => {
                        self.leave();
                        LockDetail::Count(count)
                    }
                    (None, Some(wait)) => self.wait(Duration::from_millis(wait)),
                    (None, None) => LockDetail::Failed("Lock is held by another owner"),
                }))
            }
            "RELEASE" => {
                let left = owned::release(node, lock, self.owner, deadline).await;
                let left = left.map_err(|failure| failed("unLock error.", &failure))?;
                let not_held = LockDetail::Failed("Unlock failed: not held by this owner");
                Ok(detailed(left.map_or(not_held, LockDetail::Count)))
            }
            "RENEW" => {
                let renewed = owned::renew(node, lock, self.owner, parse_ttl(ttl)?, deadline).await;
                renewed.map(LockOutcome::plain).map_err(|failure| failed("renew error.", &failure))
            }
            "CANCEL_WAIT" => Ok(LockOutcome::plain(self.leave())),
            _ => Err(lock_error("There is no Handler of such operations!")),
        }
    }

    fn wait(&self, time: Duration) -> LockDetail {
        let names =
            [self.name.as_str(), self.kind.as_str(), self.owner.as_str()].map(str::to_owned);
        let waiter = Waiter {
            key: self.kind.kv_key(self.name),
            names,
            connection: Arc::downgrade(self.connection),
            until: Instant::now() + time.min(MAX_WAIT),
            notified_at: None,
        };
        let position =
            self.server.lock_waiters.enqueue(waiter, self.caller.user().unwrap_or_default());
        position.map_or(
            LockDetail::Failed("too many clients are waiting for locks"),
            LockDetail::Position,
        )
    }

    fn leave(&self) -> bool {
        self.server.lock_waiters.remove(
            &self.kind.kv_key(self.name),
            self.owner.as_str(),
            self.connection,
        )
    }
}

fn lock_error(message: impl Into<String>) -> GrpcError {
    GrpcError::new(0, message)
}

fn failed(message: &str, failure: &OperationError) -> GrpcError {
    tracing::debug!(%failure, message);
    if failure.is_over_quota() {
        return GrpcError::new(0, failure.client_message().unwrap_or_default());
    }
    lock_error(message)
}
