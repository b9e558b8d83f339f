//! Quotas for namespaces and groups. There are no limits until an administrator sets them. They
//! bound all content that clients can receive: a data ID counts once if it has formal content or an
//! active gray release, and the size limit applies to each of them.
//!
//! The node that receives a publish checks the quota before proposing it, so N concurrent publishes
//! can exceed a quota by up to N configs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_core::command::{Cause, ChangeItem};
use quorate_core::content::Md5;
use quorate_core::key::{Group, GroupKey, NamespaceId, PUBLIC_NAMESPACE};
use quorate_core::model::gray::{GrayReleases, GrayRule};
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
        let public = NamespaceId::public();
        let (namespace, group) = match self {
            Self::Namespace(id) => (id, None),
            Self::Group(group) => (&public, Some(group)),
        };
        let formal: Box<dyn Iterator<Item = _>> = match group {
            Some(group) => Box::new(state.configs_in_group(namespace, group)),
            None => Box::new(state.configs_in(namespace)),
        };
        let only_gray = state.gray_releases_in(namespace).filter(|(key, releases)| {
            group.is_none_or(|group| group.as_str() == key.group())
                && is_served(releases)
                && state.config(key).is_none()
        });
        let keys = formal.map(|(key, _)| key).chain(only_gray.map(|(key, _)| key));
        keys.filter(|key| filter(key)).take(limit).count()
    }
}

/// Returns whether a client can receive one of the releases. Deleting a config withdraws its releases,
/// and so frees its place in the quota.
fn is_served(releases: &GrayReleases) -> bool {
    releases.iter().any(|release| release.is_active())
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

/// One write to check against the limits.
pub(crate) struct WritePart<'a> {
    key: &'a GroupKey,
    effect: WriteEffect<'a>,
}

#[derive(Clone, Copy)]
enum WriteEffect<'a> {
    /// Sets the formal content or, with a rule, that of a gray release.
    Publish { size: usize, md5: Md5, rule: Option<&'a GrayRule> },
    /// Deletes the formal content. The rollback of a creation leaves the gray releases active.
    Remove { keeps_releases: bool },
}

impl<'a> WritePart<'a> {
    /// Returns the part that publishes formal content or, with a rule, a gray release.
    pub(crate) const fn publish(
        key: &'a GroupKey,
        size: usize,
        md5: Md5,
        rule: Option<&'a GrayRule>,
    ) -> Self {
        Self { key, effect: WriteEffect::Publish { size, md5, rule } }
    }

    /// Returns whether the write publishes the content that its clients already receive.
    fn is_unchanged(&self, state: &State) -> bool {
        let WriteEffect::Publish { md5, rule, .. } = self.effect else { return false };
        let Some(rule) = rule else {
            return state.config(self.key).is_some_and(|existing| existing.md5() == md5);
        };
        let existing = state.gray_releases(self.key).and_then(|it| it.get(&rule.release_name()));
        existing.is_some_and(|existing| existing.is_active() && existing.md5 == md5)
    }

    /// Returns the change in the number of configs: -1, 0 or 1.
    fn added_configs(&self, state: &State) -> i64 {
        let has_formal = state.config(self.key).is_some();
        let has_gray = state.gray_releases(self.key).is_some_and(is_served);
        match self.effect {
            WriteEffect::Publish { .. } => i64::from(!has_formal && !has_gray),
            WriteEffect::Remove { keeps_releases } => {
                let stays_served = has_gray && keeps_releases;
                -i64::from(has_formal && !stays_served)
            }
        }
    }
}

/// Returns the [`WritePart`]s of an atomic change.
pub(crate) fn parts(items: &[ChangeItem]) -> Vec<WritePart<'_>> {
    let parts = items.iter().map(|item| match item {
        ChangeItem::Publish(it) => WritePart::publish(&it.key, it.content.len(), it.md5, None),
        ChangeItem::Remove(it) => {
            let keeps_releases = matches!(it.cause, Cause::Rollback { .. });
            WritePart { key: &it.key, effect: WriteEffect::Remove { keeps_releases } }
        }
    });
    parts.collect()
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
    for (number, part) in (1..).zip(parts) {
        let is_first = seen.insert(part.key);
        // Unchanged content uses no additional capacity.
        if part.is_unchanged(state) {
            continue;
        }
        let change = if is_first { part.added_configs(state) } else { 0 };
        for owner in CapacityOwner::for_key(part.key) {
            let Some(capacity) = read(state, &owner) else { continue };
            let max = usize::try_from(capacity.max_size).unwrap_or(usize::MAX);
            if max > 0 && matches!(part.effect, WriteEffect::Publish { size, .. } if size > max) {
                return Err(exceeded(ExceededCapacity::Size, number, part.key));
            }
            let (added, last) = added.entry(owner).or_default();
            *added += change;
            if change > 0 {
                *last = number;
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
        let part = usize::try_from(last).ok().and_then(|last| parts.get(last.checked_sub(1)?));
        if let Some(part) = part.filter(|_| usage.saturating_add(added) > quota) {
            let limit = match owner {
                CapacityOwner::Namespace(_) => ExceededCapacity::NamespaceQuota,
                CapacityOwner::Group(_) => ExceededCapacity::GroupQuota,
            };
            return Err(exceeded(limit, last, part.key));
        }
    }
    Ok(())
}

fn exceeded(limit: ExceededCapacity, part: u64, key: &GroupKey) -> OperationError {
    OperationError::OverCapacity { limit, part, key: key.clone() }
}
