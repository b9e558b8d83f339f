//! Lists the locks that are held.

use quorate_core::model::kv::{KvEntry, KvKey, SEPARATOR, Table};
use quorate_core::time::{MonotonicTime, Revision};
use quorate_raft::node::Node;

use super::owned::{LockKind, Ownership};
use super::{LockName, stored_holder};
use crate::auth::Caller;
use crate::codec::name_filter;
use crate::domain::operation::scan_cancellation::Cancellation;

/// A lock that is held.
#[derive(Debug)]
pub(crate) struct HeldLock {
    pub(crate) name: LockName,
    /// Whether an owner-based lock (see the `owned` module) is reentrant. `None` for a lock that is
    /// renewed and released with its fencing token.
    pub(crate) kind: Option<LockKind>,
    pub(crate) owner: String,
    /// The hold count: acquisitions by the current owner that it has not yet released.
    pub(crate) holds: u32,
    /// The fencing token, which is the revision that created the lock.
    pub(crate) token: Revision,
    pub(crate) remaining_ms: u64,
}

impl HeldLock {
    fn read(key: &KvKey, entry: &KvEntry, now: MonotonicTime) -> Option<Self> {
        let (name, kind, owner, holds) = match key.name.split_once(SEPARATOR) {
            None => (&*key.name, None, stored_holder(entry), 1),
            Some((kind, name)) => {
                let Ownership { owner, count } =
                    serde_json::from_str(&stored_holder(entry)).ok()?;
                (name, Some(LockKind::parse(kind)?), owner.into_string(), count)
            }
        };
        let remaining_ms = entry.expires.map_or(0, |expires| expires.0.saturating_sub(now.0));
        let name = LockName::parse(name)?;
        let token = entry.create_revision;
        Some(Self { name, kind, owner, holds, token, remaining_ms })
    }
}

/// Returns the held locks that the caller may read and that match a lowercase [`name_filter`],
/// ordered by name.
pub(crate) fn held(
    node: &Node,
    caller: &Caller,
    name: &str,
    cancellation: &Cancellation,
) -> Vec<HeldLock> {
    let state = node.store().snapshot();
    let now = node.monotonic_time();
    let mut locks: Vec<HeldLock> = cancellation
        .until_canceled(state.kv_entries_with_prefix(Table::Lock, ""))
        .filter(|(_, entry)| entry.is_live(now))
        .filter_map(|(key, entry)| HeldLock::read(key, entry, now))
        .filter(|lock| {
            name_filter::matches(name, lock.name.as_str()) && caller.can_list(&lock.name)
        })
        .collect();
    locks.sort_by(|one, other| one.name.as_str().cmp(other.name.as_str()));
    locks
}
