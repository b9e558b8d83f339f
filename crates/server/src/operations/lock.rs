//! Distributed locks, each stored as a KV entry. The creator holds the lock until it releases it or
//! the lease expires. Setting the system clock does not shorten a lease. The entry's creation
//! revision is the fencing token, so a later holder always has a larger one.

pub(crate) mod owned;

use std::time::Duration;

use bytes::Bytes;
use quorate_core::command::{Command, Reply};
use quorate_core::key::PUBLIC_NAMESPACE;
use quorate_core::kind::cell::{Cell, CellKey, CellWrite, Expected, Fate, Table};
use quorate_core::store::State;
use quorate_core::time::{Revision, SteadyTime};
use quorate_raft::node::Node;
use quorate_raft::status::Role;
use tokio::time::{Instant, sleep};

use super::config::propose;
use crate::access::rules::LOCK_GROUP;
use crate::access::{Allowed, Kind, Place, Resource, Write};
use crate::failure::{Failure, Subject};

/// Maximum lease time (`nacos.lock.max_expire_time`).
pub(crate) const LONGEST: Duration = Duration::from_mins(30);
/// Maximum length of a lock name or owner name, in bytes.
const MAX_BYTES: usize = 512;
/// Interval between scans for expired locks.
const LOOK_EVERY: Duration = Duration::from_mins(1);
/// Time after expiry at which a lock is removed. Until then, releasing it reports success.
const FORGOTTEN: Duration = Duration::from_mins(10);
/// Maximum number of locks removed by one command.
const AT_ONCE: usize = 500;
/// Timeout of a removal command.
const LIMIT: Duration = Duration::from_secs(5);

/// A validated lock name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LockName(Box<str>);

/// Validates a lock or owner name: 1 to 512 bytes without control characters.
fn read_name(text: &str) -> Option<Box<str>> {
    let fits = (1..=MAX_BYTES).contains(&text.len()) && !text.chars().any(char::is_control);
    fits.then(|| text.into())
}

impl LockName {
    /// Returns `None` unless the name has 1 to 512 bytes and no control characters.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        read_name(text).map(Self)
    }

    fn cell(&self) -> CellKey {
        CellKey::new(Table::Lock, &self.0)
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

impl Resource for LockName {
    fn place(&self) -> Place<'_> {
        Place { namespace: PUBLIC_NAMESPACE, group: LOCK_GROUP, kind: Kind::Lock, name: &self.0 }
    }
}

/// The self-reported name of a lock's holder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Owner(Box<str>);

impl Owner {
    /// Validates a name by the rules of [`LockName::parse`].
    pub(crate) fn parse(text: &str) -> Option<Self> {
        read_name(text).map(Self)
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

async fn write(
    node: &Node,
    name: &LockName,
    (key, expected, fate): (CellKey, Expected, Fate),
    deadline: Instant,
) -> Result<Reply, Failure> {
    let write = CellWrite { key, expected, fate };
    let command = Command::WriteCells(vec![write]);
    propose(node, Subject::Lock(name.0.clone()), command, deadline).await
}

fn held_for(value: Bytes, time: Duration) -> Fate {
    let millis = u64::try_from(time.min(LONGEST).as_millis()).unwrap_or(u64::MAX);
    Fate::Put { value, lifetime_ms: Some(millis) }
}

/// Acquires a free lock and returns its fencing token.
///
/// # Errors
/// [`Failure::Exists`]: the lock is held.
pub(crate) async fn acquire(
    node: &Node,
    name: &Allowed<Write, LockName>,
    owner: &Owner,
    time: Duration,
    deadline: Instant,
) -> Result<Revision, Failure> {
    let fate = held_for(Bytes::copy_from_slice(owner.0.as_bytes()), time);
    Ok(write(node, name, (name.cell(), Expected::Absent, fate), deadline).await?.revision)
}

/// Returns a lock's holder according to this node's state.
pub(crate) fn owner(node: &Node, name: &LockName) -> Option<String> {
    let state = node.store().freeze();
    state.cell(&name.cell()).map(|cell| String::from_utf8_lossy(&cell.value).into_owned())
}

/// Sets the lease to `time` from now.
///
/// # Errors
/// [`Failure::CasMismatch`]: the lock is no longer held with this token.
pub(crate) async fn renew(
    node: &Node,
    name: &Allowed<Write, LockName>,
    token: Revision,
    time: Duration,
    deadline: Instant,
) -> Result<(), Failure> {
    // Once this node has applied the token's revision, its state of the lock is recent enough.
    if node.store().revision() < token {
        node.read_barrier(deadline).await.map_err(Failure::Read)?;
    }
    let state = node.store().freeze();
    let held = state.cell(&name.cell()).filter(|held| held.create_revision == token);
    let owner = held.map(|held| held.value.clone()).ok_or(Failure::CasMismatch { part: 1 })?;
    drop(state);
    let change = (name.cell(), Expected::Created(token), held_for(owner, time));
    write(node, name, change, deadline).await?;
    Ok(())
}

/// Releases a lock.
///
/// # Errors
/// [`Failure::CasMismatch`]: the lock is no longer held with this token.
pub(crate) async fn release(
    node: &Node,
    name: &Allowed<Write, LockName>,
    token: Revision,
    deadline: Instant,
) -> Result<(), Failure> {
    let change = (name.cell(), Expected::Created(token), Fate::Removed);
    write(node, name, change, deadline).await?;
    Ok(())
}

/// Releases a lock regardless of its holder. Returns false if it was not held. As in Nacos, an
/// expired lock counts as held for a few minutes.
pub(crate) async fn free(
    node: &Node,
    name: &Allowed<Write, LockName>,
    deadline: Instant,
) -> Result<bool, Failure> {
    let change = (name.cell(), Expected::Present, Fate::Removed);
    match write(node, name, change, deadline).await {
        Ok(_) => return Ok(true),
        Err(Failure::Absent { .. }) => {}
        Err(failure) => return Err(failure),
    }
    // This node has applied the rejected command, so it knows whether an expired entry remains.
    let key = name.cell();
    let state = node.store().freeze();
    let is_left = state.cells_under(Table::Lock, &key.name).next().is_some_and(|it| *it.0 == key);
    drop(state);
    if !is_left {
        return Ok(false);
    }
    match write(node, name, (key, Expected::Absent, Fate::Removed), deadline).await {
        Ok(_) => Ok(true),
        // Another client has acquired the lock in the meantime and keeps it.
        Err(Failure::Exists { .. }) => Ok(false),
        Err(failure) => Err(failure),
    }
}

/// Periodically removes expired locks. Runs on every node but acts only on the leader.
pub(crate) async fn tidy(node: Node) {
    loop {
        sleep(LOOK_EVERY).await;
        while node.status().role == Role::Leader && tidy_once(&node).await {}
    }
}

/// Removes one batch of expired locks, and returns whether more may remain.
async fn tidy_once(node: &Node) -> bool {
    let writes = forgotten(&node.store().freeze(), node.steady_time());
    let count = writes.len();
    if count == 0 {
        return false;
    }
    let (subject, deadline) = (Subject::Changes(count), Instant::now() + LIMIT);
    match propose(node, subject, Command::WriteCells(writes), deadline).await {
        Ok(_) => {
            tracing::debug!(count, "removed expired locks");
            count == AT_ONCE
        }
        // One lock was just acquired again. The next run removes the others.
        Err(Failure::Exists { .. }) => false,
        Err(error) => {
            tracing::warn!(%error, "cannot remove expired locks");
            false
        }
    }
}

/// Returns the writes that remove long-expired locks, unless they have been acquired again.
fn forgotten(state: &State, now: SteadyTime) -> Vec<CellWrite> {
    let long = u64::try_from(FORGOTTEN.as_millis()).unwrap_or(u64::MAX);
    let is_over = |cell: &Cell| cell.expires.is_some_and(|it| it.0.saturating_add(long) <= now.0);
    let over = state.cells_under(Table::Lock, "").filter(|(_, cell)| is_over(cell));
    let gone = |key| CellWrite { key, expected: Expected::Absent, fate: Fate::Removed };
    over.take(AT_ONCE).map(|(key, _)| gone(key.clone())).collect()
}

#[cfg(test)]
mod tests {
    use quorate_core::command::{Outcome, Proposal, ProposalId};
    use quorate_core::time::Stamp;

    use super::*;

    #[test]
    fn names_are_short_and_visible() {
        for (text, fits) in [("k", true), ("a b/ü", true), ("", false), ("a\u{2}b", false)] {
            assert_eq!(LockName::parse(text).is_some(), fits, "{text:?}");
        }
        assert!(LockName::parse(&"x".repeat(MAX_BYTES)).is_some());
        assert!(Owner::parse(&"x".repeat(MAX_BYTES + 1)).is_none());
    }

    #[test]
    fn locks_that_expired_long_ago_are_removed() {
        let mut state = State::default();
        let mut apply = |revision, time, writes| {
            let (id, command) = (ProposalId::default(), Command::WriteCells(writes));
            let applied =
                state.apply(Revision(revision), &Proposal { id, time: Stamp::at(time), command });
            (applied.reply.outcome, state.clone())
        };
        let take = |name: &str, millis| {
            let fate = held_for(Bytes::new(), Duration::from_millis(millis));
            CellWrite { key: CellKey::new(Table::Lock, name), expected: Expected::Absent, fate }
        };
        let (_, state) = apply(1, 0, vec![take("a", 1), take("b", 1000), take("c", 1)]);
        let (early, now) = (SteadyTime(600_000), SteadyTime(600_001));
        assert_eq!(forgotten(&state, early), []);
        let writes = forgotten(&state, now);
        let names: Vec<_> = writes.iter().map(|write| &*write.key.name).collect();
        assert_eq!(names, ["a", "c"]);
        // A lock that was acquired again in the meantime is not removed.
        apply(2, now.0, vec![take("c", 1000)]);
        let (outcome, state) = apply(3, now.0, writes);
        assert_eq!((outcome, state.cells_under(Table::Lock, "").count()), (Outcome::Exists, 3));
    }

    #[test]
    fn no_lock_is_held_for_longer_than_the_longest_time() {
        let lifetime = |secs| match held_for(Bytes::new(), Duration::from_secs(secs)) {
            Fate::Put { lifetime_ms, .. } => lifetime_ms,
            Fate::Kept | Fate::Removed => None,
        };
        assert_eq!((lifetime(1), lifetime(9999)), (Some(1000), Some(1_800_000)));
    }
}
