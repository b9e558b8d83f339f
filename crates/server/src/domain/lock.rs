//! Distributed locks, each stored as a KV entry. The creator holds the lock until it releases it or
//! the lease expires. Setting the system clock does not shorten a lease. The entry's creation
//! revision is the fencing token, so a later holder always has a larger one.

pub(crate) mod list;
pub(crate) mod owned;

use std::time::Duration;

use bytes::Bytes;
use quorate_core::command::{Command, Reply};
use quorate_core::key::PUBLIC_NAMESPACE;
use quorate_core::model::kv::{
    KvEntry, KvKey, KvOp, Mutation, Precondition, SEPARATOR, Table, split_lock_value,
};
use quorate_core::store::State;
use quorate_core::time::{MonotonicTime, Revision, to_millis};
use quorate_raft::node::Node;
use quorate_raft::node::status::Role;
use tokio::time::{Instant, sleep};

use super::operation::error::{OperationError, Subject};
use super::operation::propose::propose;
use crate::auth::permissions::LOCK_GROUP;
use crate::auth::{Allowed, Caller, Resource, ResourceKind, ResourcePath, Write};

/// Maximum lease time of a lock. It corresponds to Nacos's `nacos.lock.max_expire_time` setting.
pub(crate) const MAX_TTL: Duration = Duration::from_mins(30);
/// Maximum length of a lock name or owner name, in bytes.
const MAX_BYTES: usize = 512;
/// Interval between scans for expired locks.
const SWEEP_INTERVAL: Duration = Duration::from_mins(1);
/// The time for which an expired lock's KV entry is retained before removal. Until then, `force_release`
/// reports success for it.
const EXPIRED_RETENTION: Duration = Duration::from_mins(10);
/// Maximum number of locks removed by one command.
const SWEEP_BATCH: usize = 500;
/// Timeout of a removal command.
const SWEEP_TIMEOUT: Duration = Duration::from_secs(5);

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

    fn kv_key(&self) -> KvKey {
        KvKey::new(Table::Lock, &self.0)
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

impl Resource for LockName {
    fn resource_path(&self) -> ResourcePath<'_> {
        ResourcePath {
            namespace: PUBLIC_NAMESPACE,
            group: LOCK_GROUP,
            kind: ResourceKind::Lock,
            name: &self.0,
        }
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
    precondition: Precondition,
    mutation: Mutation,
    deadline: Instant,
) -> Result<Reply, OperationError> {
    let write = KvOp { key: name.kv_key(), precondition, mutation };
    let command = Command::KvTransaction(vec![write]);
    propose(node, Subject::Lock(name.0.clone()), command, deadline).await
}

/// Returns the stored value of a lock: its holder, followed by the caller's user name.
fn stored_value(holder: &str, caller: &Caller) -> Bytes {
    match caller.user() {
        Some(user) => format!("{holder}{SEPARATOR}{user}").into(),
        None => holder.to_owned().into(),
    }
}

/// Returns the holder that was passed to [`stored_value`].
fn stored_holder(entry: &KvEntry) -> String {
    String::from_utf8_lossy(split_lock_value(&entry.value).0).into_owned()
}

fn put_with_ttl(value: Bytes, ttl: Duration) -> Mutation {
    let millis = to_millis(ttl.min(MAX_TTL));
    Mutation::Put { value, ttl_ms: Some(millis) }
}

/// Acquires a free lock and returns its fencing token.
///
/// # Errors
/// [`OperationError::Exists`]: the lock is held.
pub(crate) async fn acquire(
    node: &Node,
    name: &Allowed<Write, LockName>,
    caller: &Caller,
    owner: &Owner,
    ttl: Duration,
    deadline: Instant,
) -> Result<Revision, OperationError> {
    let mutation = put_with_ttl(stored_value(&owner.0, caller), ttl);
    Ok(write(node, name, Precondition::Absent, mutation, deadline).await?.revision)
}

/// Returns a lock's holder according to this node's state.
pub(crate) fn owner(node: &Node, name: &LockName) -> Option<String> {
    let state = node.store().snapshot();
    state.kv_entry(&name.kv_key()).map(|entry| stored_holder(entry))
}

/// Sets the lease to `ttl` from now.
///
/// # Errors
/// [`OperationError::CasMismatch`]: the lock is no longer held with this token.
pub(crate) async fn renew(
    node: &Node,
    name: &Allowed<Write, LockName>,
    token: Revision,
    ttl: Duration,
    deadline: Instant,
) -> Result<(), OperationError> {
    // The token is the revision that created the lock. If this node has not applied that revision
    // yet, it must catch up to find the lock.
    if node.store().revision() < token {
        node.read_barrier(deadline).await.map_err(OperationError::Read)?;
    }
    let state = node.store().snapshot();
    let entry = state.kv_entry(&name.kv_key()).filter(|entry| entry.create_revision == token);
    let owner =
        entry.map(|entry| entry.value.clone()).ok_or(OperationError::CasMismatch { part: 1 })?;
    drop(state);
    write(node, name, Precondition::Created(token), put_with_ttl(owner, ttl), deadline).await?;
    Ok(())
}

/// Releases a lock.
///
/// # Errors
/// [`OperationError::CasMismatch`]: the lock is no longer held with this token.
pub(crate) async fn release(
    node: &Node,
    name: &Allowed<Write, LockName>,
    token: Revision,
    deadline: Instant,
) -> Result<(), OperationError> {
    write(node, name, Precondition::Created(token), Mutation::Delete, deadline).await?;
    Ok(())
}

/// Releases a lock regardless of its holder. Returns false if it was not held. As in Nacos, an
/// expired lock counts as held for a few minutes.
pub(crate) async fn force_release(
    node: &Node,
    name: &Allowed<Write, LockName>,
    deadline: Instant,
) -> Result<bool, OperationError> {
    match write(node, name, Precondition::Present, Mutation::Delete, deadline).await {
        Ok(_) => return Ok(true),
        Err(OperationError::NotFound { .. }) => {}
        Err(failure) => return Err(failure),
    }
    // The lock is free or expired. This node has applied the rejected delete, so its state is
    // recent enough to decide.
    let key = name.kv_key();
    let state = node.store().snapshot();
    let is_left =
        state.kv_entries_with_prefix(Table::Lock, &key.name).next().is_some_and(|it| *it.0 == key);
    drop(state);
    if !is_left {
        return Ok(false);
    }
    match write(node, name, Precondition::Absent, Mutation::Delete, deadline).await {
        Ok(_) => Ok(true),
        // Another client has acquired the lock in the meantime and keeps it.
        Err(OperationError::Exists { .. }) => Ok(false),
        Err(failure) => Err(failure),
    }
}

/// Periodically removes expired locks. Runs on every node but acts only on the leader.
pub(crate) async fn run_sweeper(node: Node) {
    loop {
        sleep(SWEEP_INTERVAL).await;
        while node.status().role == Role::Leader && sweep_once(&node).await {}
    }
}

/// Removes one batch of expired locks, and returns whether more may remain.
async fn sweep_once(node: &Node) -> bool {
    let writes = expired_removals(&node.store().snapshot(), node.monotonic_time());
    let count = writes.len();
    if count == 0 {
        return false;
    }
    let subject = Subject::Changes(count);
    let deadline = Instant::now() + SWEEP_TIMEOUT;
    match propose(node, subject, Command::KvTransaction(writes), deadline).await {
        Ok(_) => {
            tracing::debug!(count, "removed expired locks");
            count == SWEEP_BATCH
        }
        // One expired lock was just acquired again, which fails the whole batch. The next run
        // removes the others.
        Err(OperationError::Exists { .. }) => false,
        Err(error) => {
            tracing::warn!(%error, "cannot remove expired locks");
            false
        }
    }
}

/// Returns the writes that remove locks that expired at least `EXPIRED_RETENTION` ago. A write
/// fails if its lock has been acquired again.
fn expired_removals(state: &State, now: MonotonicTime) -> Vec<KvOp> {
    let long = to_millis(EXPIRED_RETENTION);
    let is_expired =
        |entry: &KvEntry| entry.expires.is_some_and(|it| it.0.saturating_add(long) <= now.0);
    let over = state.kv_entries_with_prefix(Table::Lock, "").filter(|(_, entry)| is_expired(entry));
    let delete = |key| KvOp { key, precondition: Precondition::Absent, mutation: Mutation::Delete };
    over.take(SWEEP_BATCH).map(|(key, _)| delete(key.clone())).collect()
}

#[cfg(test)]
mod tests {
    use quorate_core::command::{Outcome, Proposal, ProposalId};
    use quorate_core::time::Timestamp;

    use super::*;

    #[test]
    fn names_reject_control_characters_and_excess_length() {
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
            let id = ProposalId::default();
            let command = Command::KvTransaction(writes);
            let applied = state
                .apply(Revision(revision), &Proposal { id, time: Timestamp::at(time), command });
            (applied.reply.outcome, state.clone())
        };
        let take = |name: &str, millis| {
            let mutation = put_with_ttl(Bytes::new(), Duration::from_millis(millis));
            KvOp {
                key: KvKey::new(Table::Lock, name),
                precondition: Precondition::Absent,
                mutation,
            }
        };
        let (_, state) = apply(1, 0, vec![take("a", 1), take("b", 1000), take("c", 1)]);
        let early = MonotonicTime(600_000);
        let now = MonotonicTime(600_001);
        assert_eq!(expired_removals(&state, early), []);
        let writes = expired_removals(&state, now);
        let names: Vec<_> = writes.iter().map(|write| &*write.key.name).collect();
        assert_eq!(names, ["a", "c"]);
        // A lock that was acquired again in the meantime is not removed.
        apply(2, now.0, vec![take("c", 1000)]);
        let (outcome, state) = apply(3, now.0, writes);
        assert_eq!(
            (outcome, state.kv_entries_with_prefix(Table::Lock, "").count()),
            (Outcome::Exists, 3)
        );
    }

    #[test]
    fn lock_ttl_is_capped() {
        let lifetime = |secs| match put_with_ttl(Bytes::new(), Duration::from_secs(secs)) {
            Mutation::Put { ttl_ms: lifetime_ms, .. } => lifetime_ms,
            Mutation::Keep | Mutation::Delete => None,
        };
        assert_eq!((lifetime(1), lifetime(9999)), (Some(1000), Some(1_800_000)));
    }
}
