//! Owner-based locks, which a client acquires, renews and releases with its owner ID instead of a
//! fencing token. The owner of a reentrant lock can acquire it repeatedly and must release it as
//! often. These locks are independent of the parent module's locks, even if they have the same
//! name.

use std::time::Duration;

use quorate_core::model::kv::{KvKey, KvOp, Mutation, Precondition, SEPARATOR, Table};
use quorate_core::store::State;
use quorate_core::time::{MonotonicTime, Revision};
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{LockName, Owner, put_with_ttl, stored_holder, stored_value};
use crate::auth::{Allowed, Caller, Write};
use crate::domain::operation::error::{OperationError, Subject};
use crate::domain::operation::propose::update_kv;

/// The name and type of an owner-based lock on which the caller has write permission.
#[derive(Clone, Copy)]
pub(crate) struct OwnedLock<'a> {
    pub(crate) name: &'a Allowed<Write, LockName>,
    pub(crate) kind: LockKind,
    pub(crate) caller: &'a Caller,
}

/// Whether the current holder of an owner-based lock may acquire it again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LockKind {
    /// The owner can acquire the lock again while it holds it.
    Reentrant,
    /// The owner cannot acquire the lock again until it has released it.
    NonReentrant,
}

impl LockKind {
    /// Parses Nacos's name for a lock type.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        [Self::Reentrant, Self::NonReentrant].into_iter().find(|kind| kind.as_str() == text)
    }

    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Reentrant => "REENTRANT",
            Self::NonReentrant => "NON_REENTRANT",
        }
    }

    /// Returns the KV key of a lock of this type. It contains a separator that lock names cannot,
    /// so it never equals the key of a lock that uses a fencing token.
    pub(crate) fn kv_key(self, name: &LockName) -> KvKey {
        KvKey::new(Table::Lock, &format!("{}{SEPARATOR}{}", self.as_str(), name.0))
    }
}

/// The owner of a lock and its hold count.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ownership {
    pub(super) owner: Box<str>,
    pub(super) count: u32,
}

impl Ownership {
    fn put_for(&self, caller: &Caller, ttl: Duration) -> Mutation {
        // Serializing a string and an integer cannot fail.
        let holder = serde_json::to_string(self).unwrap_or_default();
        put_with_ttl(stored_value(&holder, caller), ttl)
    }
}

/// Returns a held lock's ownership, modification revision and remaining time.
fn read_ownership(
    state: &State,
    key: &KvKey,
    now: MonotonicTime,
) -> Option<(Ownership, Revision, Duration)> {
    let current = state.kv_entry(key).filter(|current| current.is_live(now))?;
    let left = current.expires.map_or(0, |expires| expires.0.saturating_sub(now.0));
    let read = serde_json::from_str(&stored_holder(current)).ok()?;
    Some((read, current.modify_revision, Duration::from_millis(left)))
}

/// Returns whether a lock is free in this node's state.
pub(crate) fn is_free(node: &Node, key: &KvKey) -> bool {
    let now = node.monotonic_time();
    node.store().with_state(|state| state.kv_entry(key).is_none_or(|current| !current.is_live(now)))
}

/// Acquires a lock for `ttl` and returns the hold count. Returns `None` if another owner holds it,
/// or if it is already held and not reentrant.
pub(crate) async fn acquire(
    node: &Node,
    OwnedLock { name, kind, caller }: OwnedLock<'_>,
    owner: &Owner,
    ttl: Duration,
    deadline: Instant,
) -> Result<Option<u32>, OperationError> {
    let key = kind.kv_key(name);
    // This node's state may be outdated, so the first attempt proposes a write even if the lock
    // appears to be held. Only a retry, which follows a rejected write, reports it as held.
    let mut was_rejected = false;
    let taken = update_kv(node, Subject::Lock(name.0.clone()), deadline, |state| {
        let current = read_ownership(state, &key, node.monotonic_time());
        let is_taken = std::mem::replace(&mut was_rejected, true) && current.is_some();
        let owned =
            current.filter(|(current, ..)| kind == LockKind::Reentrant && current.owner == owner.0);
        let (count, expected, ttl) = match owned {
            // Reacquiring with a shorter time must not shorten the lease.
            Some((current, at, left)) => {
                (current.count.saturating_add(1), Precondition::Written(at), ttl.max(left))
            }
            None if is_taken => return Ok((Vec::new(), None)),
            None => (1, Precondition::Absent, ttl),
        };
        let mutation = Ownership { owner: owner.0.clone(), count }.put_for(caller, ttl);
        Ok((vec![KvOp { key: key.clone(), precondition: expected, mutation }], Some(count)))
    });
    match taken.await {
        Ok((count, _)) => Ok(count),
        Err(OperationError::Exists { .. }) => Ok(None),
        Err(failure) => Err(failure),
    }
}

/// Updates a lock that `owner` holds and returns the new hold count, or `None` if `owner` does not
/// hold it.
async fn change(
    node: &Node,
    OwnedLock { name, kind, .. }: OwnedLock<'_>,
    owner: &Owner,
    deadline: Instant,
    change: impl Fn(Ownership, Duration) -> (u32, Mutation),
) -> Result<Option<u32>, OperationError> {
    let key = kind.kv_key(name);
    let owned = |state: &State| {
        read_ownership(state, &key, node.monotonic_time())
            .filter(|(current, ..)| current.owner == owner.0)
    };
    if node.store().with_state(|state| owned(state).is_none()) {
        // The owner may have just acquired the lock through another node, so catch up with the
        // leader.
        node.read_barrier(deadline).await.map_err(OperationError::Read)?;
    }
    let changed = update_kv(node, Subject::Lock(name.0.clone()), deadline, |state| {
        let Some((current, at, left)) = owned(state) else { return Ok((Vec::new(), None)) };
        let (count, mutation) = change(current, left);
        let write = KvOp { key: key.clone(), precondition: Precondition::Written(at), mutation };
        Ok::<_, OperationError>((vec![write], Some(count)))
    });
    changed.await.map(|(count, _)| count)
}

/// Sets the lease to `ttl` from now. Returns false if `owner` does not hold the lock.
pub(crate) async fn renew(
    node: &Node,
    lock: OwnedLock<'_>,
    owner: &Owner,
    ttl: Duration,
    deadline: Instant,
) -> Result<bool, OperationError> {
    let renewed = change(node, lock, owner, deadline, |current, _| {
        (current.count, current.put_for(lock.caller, ttl))
    });
    Ok(renewed.await?.is_some())
}

/// Decrements the hold count and returns it, or `None` if `owner` does not hold the lock.
pub(crate) async fn release(
    node: &Node,
    lock: OwnedLock<'_>,
    owner: &Owner,
    deadline: Instant,
) -> Result<Option<u32>, OperationError> {
    change(node, lock, owner, deadline, |current, left| match current.count.saturating_sub(1) {
        0 => (0, Mutation::Delete),
        count => {
            let left = left.max(Duration::from_millis(1));
            (count, Ownership { count, ..current }.put_for(lock.caller, left))
        }
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::Ownership;
    use crate::codec::golden::assert_round_trip;

    #[test]
    fn ownership_keeps_released_json() {
        assert_round_trip::<Ownership>(&serde_json::json!({"owner": "a", "count": 2}));
    }
}
