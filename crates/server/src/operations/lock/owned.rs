//! Locks with an owner. The owner of a reentrant lock can acquire it repeatedly and must release it
//! as often. These locks are distinct from ownerless locks of the same name.

use std::time::Duration;

use bytes::Bytes;
use quorate_core::kind::cell::{CellKey, CellWrite, Expected, Fate, SEPARATOR, Table};
use quorate_core::store::State;
use quorate_core::time::{Revision, SteadyTime};
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{LockName, Owner, held_for};
use crate::access::{Allowed, Write};
use crate::failure::{Failure, Subject};
use crate::operations::rewrite::rewrite;

/// The type of an owned lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LockKind {
    /// The owner can acquire the lock again.
    Reentrant,
    /// The owner can acquire the lock only once.
    Single,
}

impl LockKind {
    /// Parses Nacos's name for a lock type.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        [Self::Reentrant, Self::Single].into_iter().find(|kind| kind.as_str() == text)
    }

    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Reentrant => "REENTRANT",
            Self::Single => "NON_REENTRANT",
        }
    }

    /// Returns the key of a lock of this type. The separator cannot occur in a lock name.
    pub(crate) fn cell(self, name: &LockName) -> CellKey {
        CellKey::new(Table::Lock, &format!("{}{SEPARATOR}{}", self.as_str(), name.0))
    }
}

/// The owner of a lock and its hold count.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Ownership {
    owner: Box<str>,
    count: u32,
}

impl Ownership {
    fn kept_for(&self, time: Duration) -> Fate {
        // Serializing a string and an integer cannot fail.
        held_for(serde_json::to_vec(self).map(Bytes::from).unwrap_or_default(), time)
    }
}

/// Returns a held lock's ownership, modification revision and remaining time.
fn look(state: &State, cell: &CellKey, now: SteadyTime) -> Option<(Ownership, Revision, Duration)> {
    let held = state.cell(cell).filter(|held| held.is_alive(now))?;
    let left = held.expires.map_or(0, |expires| expires.0.saturating_sub(now.0));
    let read = serde_json::from_slice(&held.value).ok()?;
    Some((read, held.modify_revision, Duration::from_millis(left)))
}

/// Returns whether a lock is free in this node's state.
pub(crate) fn is_free(node: &Node, cell: &CellKey) -> bool {
    let now = node.steady_time();
    node.store().look(|state| state.cell(cell).is_none_or(|held| !held.is_alive(now)))
}

/// Acquires a lock for `time` and returns the hold count. Returns `None` if another owner holds it,
/// or if it is already held and not reentrant.
pub(crate) async fn acquire(
    node: &Node,
    (name, kind): (&Allowed<Write, LockName>, LockKind),
    owner: &Owner,
    time: Duration,
    deadline: Instant,
) -> Result<Option<u32>, Failure> {
    let cell = kind.cell(name);
    // This node may lag, so report the lock as held only after a write has been rejected.
    let mut was_refused = false;
    let taken = rewrite(node, Subject::Lock(name.0.clone()), deadline, |state| {
        let held = look(state, &cell, node.steady_time());
        let is_taken = std::mem::replace(&mut was_refused, true) && held.is_some();
        let mine = held.filter(|(held, ..)| kind == LockKind::Reentrant && held.owner == owner.0);
        let (count, expected, time) = match mine {
            // Reacquiring with a shorter time must not shorten the lease.
            Some((held, at, left)) => {
                (held.count.saturating_add(1), Expected::Written(at), time.max(left))
            }
            None if is_taken => return Ok((Vec::new(), None)),
            None => (1, Expected::Absent, time),
        };
        let fate = Ownership { owner: owner.0.clone(), count }.kept_for(time);
        Ok((vec![CellWrite { key: cell.clone(), expected, fate }], Some(count)))
    });
    match taken.await {
        Ok((count, _)) => Ok(count),
        Err(Failure::Exists { .. }) => Ok(None),
        Err(failure) => Err(failure),
    }
}

/// Updates a lock that `owner` holds and returns the new hold count, or `None` if `owner` does not
/// hold it.
async fn change(
    node: &Node,
    (name, kind): (&Allowed<Write, LockName>, LockKind),
    owner: &Owner,
    deadline: Instant,
    change: impl Fn(Ownership, Duration) -> (u32, Fate),
) -> Result<Option<u32>, Failure> {
    let cell = kind.cell(name);
    let mine = |state: &State| {
        look(state, &cell, node.steady_time()).filter(|(held, ..)| held.owner == owner.0)
    };
    if node.store().look(|state| mine(state).is_none()) {
        // The owner may have just acquired it through another node.
        node.read_barrier(deadline).await.map_err(Failure::Read)?;
    }
    let changed = rewrite(node, Subject::Lock(name.0.clone()), deadline, |state| {
        let Some((held, at, left)) = mine(state) else { return Ok((Vec::new(), None)) };
        let (count, fate) = change(held, left);
        let write = CellWrite { key: cell.clone(), expected: Expected::Written(at), fate };
        Ok::<_, Failure>((vec![write], Some(count)))
    });
    changed.await.map(|(count, _)| count)
}

/// Sets the lease to `time` from now. Returns false if `owner` does not hold the lock.
pub(crate) async fn renew(
    node: &Node,
    lock: (&Allowed<Write, LockName>, LockKind),
    owner: &Owner,
    time: Duration,
    deadline: Instant,
) -> Result<bool, Failure> {
    let renewed = change(node, lock, owner, deadline, |held, _| (held.count, held.kept_for(time)));
    Ok(renewed.await?.is_some())
}

/// Decrements the hold count and returns it, or `None` if `owner` does not hold the lock.
pub(crate) async fn release(
    node: &Node,
    lock: (&Allowed<Write, LockName>, LockKind),
    owner: &Owner,
    deadline: Instant,
) -> Result<Option<u32>, Failure> {
    change(node, lock, owner, deadline, |held, left| match held.count.saturating_sub(1) {
        0 => (0, Fate::Removed),
        count => (count, Ownership { count, ..held }.kept_for(left.max(Duration::from_millis(1)))),
    })
    .await
}
