//! Quotas for namespaces and groups. There are no limits until an administrator sets them. They
//! apply to formal configs, not to gray releases.
//!
//! The node that receives a publish checks the quota before proposing, so concurrent publishes can
//! exceed it by their number.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_core::command::ChangeItem;
use quorate_core::content::Md5;
use quorate_core::key::{Group, GroupKey, NamespaceId, PUBLIC_NAMESPACE};
use quorate_core::kind::cell::{CellKey, SEPARATOR, Table};
use quorate_core::store::State;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::naming::agreed;
use super::rewrite::rewrite;
use crate::access::{Action, Caller};
use crate::failure::{ExceededCapacity, Failure, Subject};

/// Key prefix of the capacity records.
const PREFIX: &str = "capacity\u{2}";
/// Timeout of the linearizable read that confirms a rejection.
const NEWEST_WITHIN: Duration = Duration::from_secs(1);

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
    fn cell(&self) -> CellKey {
        let (kind, name) = match self {
            Self::Namespace(id) => ("namespace", id.as_str()),
            Self::Group(group) => ("group", group.as_str()),
        };
        CellKey::new(Table::Switches, &format!("{PREFIX}{kind}{SEPARATOR}{name}"))
    }

    /// Returns the namespace and group whose limits apply to a config.
    fn of(key: &GroupKey) -> impl Iterator<Item = Self> {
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
                state.configs_of(&public, group).filter(|(key, _)| filter(key)).take(limit).count()
            }
        }
    }
}

/// Returns the limits of a namespace or group, and the number of its configs that the caller may read.
pub(crate) fn standing(node: &Node, holder: &CapacityOwner, caller: &Caller) -> (Capacity, usize) {
    let state = node.store().freeze();
    let usage = holder.usage(&state, usize::MAX, |key| caller.can(key, Action::Read));
    (read(&state, holder).unwrap_or_default(), usage)
}

/// Returns the stored limits, or `None` if none were set.
fn read(state: &State, holder: &CapacityOwner) -> Option<Capacity> {
    serde_json::from_slice(&state.cell(&holder.cell())?.value).ok()
}

/// Sets the limits of a namespace or group. Existing configs are not affected.
///
/// # Errors
/// [`Failure`] says whether anything may have been written.
pub(crate) async fn set(
    node: &Node,
    holder: &CapacityOwner,
    wanted: CapacityChange,
    deadline: Instant,
) -> Result<(), Failure> {
    let set = rewrite(node, Subject::Capacity, deadline, |state| {
        let held = state.cell(&holder.cell()).map(|cell| cell.modify_revision);
        let mut capacity = read(state, holder).unwrap_or_default();
        for (field, value) in [
            (&mut capacity.quota, wanted.quota),
            (&mut capacity.max_size, wanted.max_size),
            (&mut capacity.max_aggr_count, wanted.max_aggr_count),
            (&mut capacity.max_aggr_size, wanted.max_aggr_size),
        ] {
            *field = value.unwrap_or(*field);
        }
        Ok((vec![agreed::put(holder.cell(), &capacity, held)], ()))
    });
    set.await.map(drop)
}

/// A key with the size and MD5 of its new content, or `None` for a deletion.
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
/// [`Failure::OverCapacity`].
pub(crate) async fn check(node: &Node, parts: &[WritePart<'_>]) -> Result<(), Failure> {
    // This runs for every publish, and most clusters have no limits.
    let is_limited = |state: &State| {
        state.has_cells() && state.cells_under(Table::Switches, PREFIX).next().is_some()
    };
    if !node.store().look(is_limited) {
        return Ok(());
    }
    let refused = check_in(&node.store().freeze(), parts);
    // Capacity may have just been freed through another node.
    if refused.is_err() && node.read_barrier(Instant::now() + NEWEST_WITHIN).await.is_ok() {
        return check_in(&node.store().freeze(), parts);
    }
    refused
}

fn check_in(state: &State, parts: &[WritePart<'_>]) -> Result<(), Failure> {
    // The net number of added configs per owner, and the last part that adds one.
    let mut more: BTreeMap<CapacityOwner, (i64, u64)> = BTreeMap::new();
    let mut seen = BTreeSet::new();
    for (number, (key, content)) in (1..).zip(parts) {
        let (held, is_first) = (state.config(key), seen.insert(*key));
        // Unchanged content uses no additional capacity.
        if content.is_some_and(|(_, md5)| held.is_some_and(|held| held.md5() == md5)) {
            continue;
        }
        for holder in CapacityOwner::of(key) {
            let Some(capacity) = read(state, &holder) else { continue };
            let most = usize::try_from(capacity.max_size).unwrap_or(usize::MAX);
            if most > 0 && content.is_some_and(|(size, _)| size > most) {
                return Err(over(ExceededCapacity::Size, number, key));
            }
            let (more, last) = more.entry(holder).or_default();
            match (content, held) {
                (Some(_), None) if is_first => (*more, *last) = (*more + 1, number),
                (None, Some(_)) if is_first => *more -= 1,
                _ => {}
            }
        }
    }
    for (holder, (more, last)) in more {
        let quota = read(state, &holder).map_or(0, |capacity| i64::from(capacity.quota));
        if quota == 0 || more <= 0 {
            continue;
        }
        let most = usize::try_from(quota).unwrap_or(usize::MAX).saturating_add(1);
        let usage = i64::try_from(holder.usage(state, most, |_| true)).unwrap_or(i64::MAX);
        let key = usize::try_from(last).ok().and_then(|last| parts.get(last.checked_sub(1)?));
        if let Some((key, _)) = key.filter(|_| usage.saturating_add(more) > quota) {
            let what = match holder {
                CapacityOwner::Namespace(_) => ExceededCapacity::NamespaceQuota,
                CapacityOwner::Group(_) => ExceededCapacity::GroupQuota,
            };
            return Err(over(what, last, key));
        }
    }
    Ok(())
}

fn over(what: ExceededCapacity, part: u64, key: &GroupKey) -> Failure {
    Failure::OverCapacity { what, part, key: key.clone() }
}
