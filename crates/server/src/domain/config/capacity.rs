//! Quotas for namespaces and groups. There are no limits until an administrator sets them. They
//! apply to formal configs, not to gray releases.
//!
//! The node that receives a publish checks the quota before proposing it, so N concurrent publishes
//! can exceed a quota by up to N configs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_core::command::ChangeItem;
use quorate_core::content::Md5;
use quorate_core::key::{Group, GroupKey, NamespaceId, PUBLIC_NAMESPACE};
use quorate_core::model::kv::{KvKey, SEPARATOR, Table};
use quorate_core::store::State;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::auth::{Action, Caller};
use crate::domain::operation::error::{ExceededCapacity, OperationError, Subject};
use crate::domain::operation::kv;
use crate::domain::operation::propose::update_kv;

/// Key prefix of the capacity records.
const PREFIX: &str = "capacity\u{2}";
/// Timeout for catching up with the leader before a publish is rejected as over capacity.
const READ_BARRIER_TIMEOUT: Duration = Duration::from_secs(1);

/// The limits of a namespace or group. The default, 0, means unlimited.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Capacity {
    /// Maximum number of configs.
    pub(crate) quota: u32,
    /// Maximum size of one config's content, in bytes.
    pub(crate) max_size: u32,
    /// A limit for the aggregated configs of Nacos before 2.5. It is stored but not enforced.
    pub(crate) max_aggr_count: u32,
    /// Stored but not enforced, like `max_aggr_count`.
    pub(crate) max_aggr_size: u32,
}

/// An update of a [`Capacity`]. `None` leaves a field unchanged.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct CapacityChange {
    pub(crate) quota: Option<u32>,
    pub(crate) max_size: Option<u32>,
    pub(crate) max_aggr_count: Option<u32>,
    pub(crate) max_aggr_size: Option<u32>,
}

/// The namespace or group that a capacity applies to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CapacityOwner {
    Namespace(NamespaceId),
    /// A group in the public namespace.
    Group(Group),
}

impl CapacityOwner {
    fn kv_key(&self) -> KvKey {
        let (kind, name) = match self {
            Self::Namespace(id) => ("namespace", id.as_str()),
            Self::Group(group) => ("group", group.as_str()),
        };
        KvKey::new(Table::Switches, &format!("{PREFIX}{kind}{SEPARATOR}{name}"))
    }

    /// Returns the namespace and group whose limits apply to a config.
    fn for_key(key: &GroupKey) -> impl Iterator<Item = Self> {
        let namespace = NamespaceId::parse(key.namespace()).map(Self::Namespace).ok();
        let is_public = key.namespace() == PUBLIC_NAMESPACE;
        let group = Group::parse(key.group()).map(Self::Group).ok().filter(|_| is_public);
        namespace.into_iter().chain(group)
    }

    /// Counts the configs that pass `filter`, up to `limit`.
    fn usage(&self, state: &State, limit: usize, filter: impl Fn(&GroupKey) -> bool) -> usize {
        match self {
            Self::Namespace(id) => {
                state.configs_in(id).filter(|(key, _)| filter(key)).take(limit).count()
            }
            Self::Group(group) => {
                let public = NamespaceId::public();
                state
                    .configs_in_group(&public, group)
                    .filter(|(key, _)| filter(key))
                    .take(limit)
                    .count()
            }
        }
    }
}

/// Returns the limits of a namespace or group, and the number of its configs that the caller may read.
pub(crate) fn limits_and_usage(
    node: &Node,
    owner: &CapacityOwner,
    caller: &Caller,
) -> (Capacity, usize) {
    let state = node.store().snapshot();
    let usage = owner.usage(&state, usize::MAX, |key| caller.can(key, Action::Read));
    (read(&state, owner).unwrap_or_default(), usage)
}

/// Returns the stored limits, or `None` if none were set.
fn read(state: &State, owner: &CapacityOwner) -> Option<Capacity> {
    serde_json::from_slice(&state.kv_entry(&owner.kv_key())?.value).ok()
}

/// Sets the limits of a namespace or group. Existing configs are not affected.
///
/// # Errors
/// The [`OperationError`] variant indicates whether the write may have been applied.
pub(crate) async fn set(
    node: &Node,
    owner: &CapacityOwner,
    change: CapacityChange,
    deadline: Instant,
) -> Result<(), OperationError> {
    let set = update_kv(node, Subject::Capacity, deadline, |state| {
        let existing = state.kv_entry(&owner.kv_key()).map(|entry| entry.modify_revision);
        let mut capacity = read(state, owner).unwrap_or_default();
        for (field, value) in [
            (&mut capacity.quota, change.quota),
            (&mut capacity.max_size, change.max_size),
            (&mut capacity.max_aggr_count, change.max_aggr_count),
            (&mut capacity.max_aggr_size, change.max_aggr_size),
        ] {
            *field = value.unwrap_or(*field);
        }
        Ok((vec![kv::put(owner.kv_key(), &capacity, existing)], ()))
    });
    set.await.map(drop)
}

/// One write to check against the limits: a config's key, with the size and MD5 of its new content,
/// or with `None` for a deletion.
pub(crate) type WritePart<'a> = (&'a GroupKey, Option<(usize, Md5)>);

/// Returns the [`WritePart`]s of an atomic change.
pub(crate) fn parts(items: &[ChangeItem]) -> Vec<WritePart<'_>> {
    let content = |item: &ChangeItem| match item {
        ChangeItem::Publish(publish) => Some((publish.content.len(), publish.md5)),
        ChangeItem::Remove(_) => None,
    };
    items.iter().map(|item| (item.key(), content(item))).collect()
}

/// Checks that one command's writes stay within the limits.
///
/// # Errors
/// [`OperationError::OverCapacity`].
pub(crate) async fn check(node: &Node, parts: &[WritePart<'_>]) -> Result<(), OperationError> {
    // Return early if no limits are stored, as in most clusters. This runs for every publish.
    let is_limited = |state: &State| {
        state.has_non_auth_kv_entries()
            && state.kv_entries_with_prefix(Table::Switches, PREFIX).next().is_some()
    };
    if !node.store().with_state(is_limited) {
        return Ok(());
    }
    let result = check_in(&node.store().snapshot(), parts);
    // Capacity may have just been freed through another node, so catch up with the leader and check
    // again before rejecting the write.
    if result.is_err() && node.read_barrier(Instant::now() + READ_BARRIER_TIMEOUT).await.is_ok() {
        return check_in(&node.store().snapshot(), parts);
    }
    result
}

fn check_in(state: &State, parts: &[WritePart<'_>]) -> Result<(), OperationError> {
    // For each namespace or group: the net number of configs that the command adds, and the
    // position in `parts` of the last write that adds one, which an error reports.
    let mut added: BTreeMap<CapacityOwner, (i64, u64)> = BTreeMap::new();
    let mut seen = BTreeSet::new();
    for (number, (key, content)) in (1..).zip(parts) {
        let (existing, is_first) = (state.config(key), seen.insert(*key));
        // Unchanged content uses no additional capacity.
        if content.is_some_and(|(_, md5)| existing.is_some_and(|existing| existing.md5() == md5)) {
            continue;
        }
        for owner in CapacityOwner::for_key(key) {
            let Some(capacity) = read(state, &owner) else { continue };
            let max = usize::try_from(capacity.max_size).unwrap_or(usize::MAX);
            if max > 0 && content.is_some_and(|(size, _)| size > max) {
                return Err(exceeded(ExceededCapacity::Size, number, key));
            }
            let (added, last) = added.entry(owner).or_default();
            match (content, existing) {
                (Some(_), None) if is_first => (*added, *last) = (*added + 1, number),
                (None, Some(_)) if is_first => *added -= 1,
                _ => {}
            }
        }
    }
    for (owner, (added, last)) in added {
        let quota = read(state, &owner).map_or(0, |capacity| i64::from(capacity.quota));
        if quota == 0 || added <= 0 {
            continue;
        }
        let max = usize::try_from(quota).unwrap_or(usize::MAX).saturating_add(1);
        let usage = i64::try_from(owner.usage(state, max, |_| true)).unwrap_or(i64::MAX);
        let key = usize::try_from(last).ok().and_then(|last| parts.get(last.checked_sub(1)?));
        if let Some((key, _)) = key.filter(|_| usage.saturating_add(added) > quota) {
            let limit = match owner {
                CapacityOwner::Namespace(_) => ExceededCapacity::NamespaceQuota,
                CapacityOwner::Group(_) => ExceededCapacity::GroupQuota,
            };
            return Err(exceeded(limit, last, key));
        }
    }
    Ok(())
}

fn exceeded(limit: ExceededCapacity, part: u64, key: &GroupKey) -> OperationError {
    OperationError::OverCapacity { limit, part, key: key.clone() }
}
