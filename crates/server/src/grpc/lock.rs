//! Locks for the Java SDK's `LockService`.
//!
//! The original `NACOS_LOCK` type has no owner and no renewal, and any client that knows the name
//! can release it. The other types belong to their owner, and waiting clients are notified when the
//! lock is free.

pub(super) mod waiting;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use self::waiting::Waiter;
use super::Server;
use super::connection::Connection;
use super::unary::{Answered, Asker};
use super::wire::{Object, Refusal};
use crate::access::{Allowed, Write};
use crate::failure::Failure;
use crate::operations::lock::owned::{self, LockKind};
use crate::operations::lock::{self, LONGEST, LockName, Owner};
use crate::text::fields::{Fields, Unreadable};

/// The lock type without an owner.
const PLAIN: &str = "NACOS_LOCK";
/// The TTL of a lock whose client leaves the choice to the server
/// (`nacos.lock.default_expire_time`).
const DEFAULT: Duration = Duration::from_secs(30);
/// Maximum time that a client stays in the wait queue without a new request.
const LONGEST_WAIT: Duration = Duration::from_mins(10);

/// The result of a lock operation, with details for locks that have an owner.
struct Done {
    result: bool,
    more: Option<Detail>,
}

impl Done {
    const fn plain(result: bool) -> Self {
        Self { result, more: None }
    }
}

/// The owner's reentrant count, the position in the wait queue, or the reason for a failure.
#[derive(Clone, Copy)]
enum Detail {
    Count(u32),
    Position(usize),
    Failed(&'static str),
}

impl Detail {
    fn write(self, is_done: bool) -> Vec<u8> {
        let (count, position, why) = match self {
            Self::Count(count) => (count, -1, None),
            Self::Position(before) => (0, i64::try_from(before).unwrap_or(i64::MAX), None),
            Self::Failed(why) => (0, -1, Some(why)),
        };
        let detail = serde_json::json!({
            "success": is_done, "reentrantCount": count, "waitPosition": position, "errorMessage": why,
        });
        detail.to_string().into_bytes()
    }
}

/// `LockOperationRequest`
pub(super) async fn operate(asker: Asker<'_>, fields: &Fields) -> Result<Answered, Unreadable> {
    let Asker { server, connection, caller } = asker;
    let operation = fields.text("lockOperationEnum")?.unwrap_or_default();
    let lock = fields.object("lockInstance")?.unwrap_or_default();
    let (key, kind) = (lock.text("key")?, lock.text("lockType")?);
    let (time, owner, wait) =
        (lock.text("expiredTime")?, lock.text("owner")?, lock.text("waitTime")?);
    let outcome = async {
        let (Some(key), Some(kind)) = (key, kind) else {
            return Err(refused("lockType or lockKey is null."));
        };
        let owned = LockKind::parse(&kind);
        if owned.is_none() && kind != PLAIN {
            return Err(refused(format!("lockType: {kind} is not exist.")));
        }
        let name = LockName::parse(&key).ok_or_else(|| {
            refused("lockKey must be 1 to 512 bytes long and contain no control characters")
        })?;
        let name = caller.may(name)?;
        if let Some(kind) = owned {
            let owner = owner.as_deref().and_then(Owner::parse);
            let owner = owner.ok_or_else(|| {
                refused("owner must be 1 to 512 bytes long and contain no control characters")
            })?;
            let asked = OwnedLockRequest { server, connection, name: &name, kind, owner: &owner };
            return asked.operate(&operation, (time, wait)).await;
        }
        match operation.as_str() {
            "ACQUIRE" => acquire(server, connection, &name, time).await.map(Done::plain),
            "RELEASE" => {
                let freed = lock::free(&server.app.node, &name, server.app.deadline()).await;
                freed.map(Done::plain).map_err(|failure| failed("unLock error.", &failure))
            }
            // This lock type has no owner and no wait queue.
            "RENEW" | "CANCEL_WAIT" => Ok(Done::plain(false)),
            _ => Err(refused("There is no Handler of such operations!")),
        }
    };
    let outcome = outcome.await;
    let (result, more) = outcome.as_ref().map_or((false, None), |done| (done.result, done.more));
    let outcome = outcome.map(drop);
    let object = Object::response(&outcome).flag("result", result);
    let object = match more {
        Some(detail) => object.raw("lockResult", &detail.write(result)),
        None => object,
    };
    Ok(Answered { more: object, outcome })
}

async fn acquire(
    server: &Server,
    connection: &Connection,
    name: &Allowed<Write, LockName>,
    time: Option<String>,
) -> Result<bool, Refusal> {
    let owner = Owner::parse(&connection.id).ok_or_else(|| refused("tryLock error."))?;
    match lock::acquire(&server.app.node, name, &owner, read_time(time)?, server.app.deadline())
        .await
    {
        Ok(_) => Ok(true),
        Err(Failure::Exists { .. }) => Ok(false),
        Err(failure) => Err(failed("tryLock error.", &failure)),
    }
}

/// Parses a lock's TTL. A negative value selects the default.
fn read_time(time: Option<String>) -> Result<Duration, Refusal> {
    // Nacos also fails on a missing value. SDKs always send one.
    let time = time.and_then(|text| text.parse::<i64>().ok());
    let time = time.ok_or_else(|| refused("expiredTime is missing or not an integer"))?;
    Ok(u64::try_from(time).map_or(DEFAULT, Duration::from_millis).min(LONGEST))
}

/// A request for a lock that has an owner.
struct OwnedLockRequest<'a> {
    server: &'a Server,
    connection: &'a Arc<Connection>,
    name: &'a Allowed<Write, LockName>,
    kind: LockKind,
    owner: &'a Owner,
}

impl OwnedLockRequest<'_> {
    async fn operate(
        &self,
        operation: &str,
        (time, wait): (Option<String>, Option<String>),
    ) -> Result<Done, Refusal> {
        let (node, deadline) = (&self.server.app.node, self.server.app.deadline());
        let lock = (self.name, self.kind);
        let detailed =
            |detail| Done { result: matches!(detail, Detail::Count(_)), more: Some(detail) };
        match operation {
            "ACQUIRE" => {
                let taken =
                    owned::acquire(node, lock, self.owner, read_time(time)?, deadline).await;
                let taken = taken.map_err(|failure| failed("tryLock error.", &failure))?;
                let wait = wait.and_then(|wait| wait.parse().ok()).filter(|wait| *wait > 0);
                Ok(detailed(match (taken, wait) {
                    (Some(count), _) => {
                        self.leave();
                        Detail::Count(count)
                    }
                    (None, Some(wait)) => self.wait(Duration::from_millis(wait)),
                    (None, None) => Detail::Failed("Lock is held by another owner"),
                }))
            }
            "RELEASE" => {
                let left = owned::release(node, lock, self.owner, deadline).await;
                let left = left.map_err(|failure| failed("unLock error.", &failure))?;
                let not_held = Detail::Failed("Unlock failed: not held by this owner");
                Ok(detailed(left.map_or(not_held, Detail::Count)))
            }
            "RENEW" => {
                let renewed =
                    owned::renew(node, lock, self.owner, read_time(time)?, deadline).await;
                renewed.map(Done::plain).map_err(|failure| failed("renew error.", &failure))
            }
            "CANCEL_WAIT" => Ok(Done::plain(self.leave())),
            _ => Err(refused("There is no Handler of such operations!")),
        }
    }

    fn wait(&self, time: Duration) -> Detail {
        let names =
            [self.name.as_str(), self.kind.as_str(), self.owner.as_str()].map(str::to_owned);
        let waiter = Waiter {
            cell: self.kind.cell(self.name),
            names,
            connection: Arc::downgrade(self.connection),
            until: Instant::now() + time.min(LONGEST_WAIT),
            told: None,
        };
        let position = self.server.waiting.enter(waiter);
        position.map_or(Detail::Failed("too many clients are waiting for locks"), Detail::Position)
    }

    fn leave(&self) -> bool {
        self.server.waiting.leave(&self.kind.cell(self.name), self.owner.as_str(), self.connection)
    }
}

fn refused(message: impl Into<String>) -> Refusal {
    Refusal::new(0, message)
}

fn failed(message: &str, failure: &Failure) -> Refusal {
    tracing::debug!(%failure, message);
    refused(message)
}
