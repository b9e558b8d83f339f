//! Lists what will still differ from the target after a restore, because it is not a config.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::key::{GroupKey, NamespaceId, PUBLIC_NAMESPACE};
use quorate_core::model::config::ConfigEntry;
use quorate_core::model::history::Operation;
use quorate_core::store::State;
use quorate_core::time::Revision;
use quorate_raft::node::Node;

use super::past_state::PastState;
use super::plan::{RestoreOperation, RestorePlan, RestoreScope};
use crate::auth::{Action, Caller};
use crate::domain::config::omissions::{self, Omission, STAYS_ACTIVE};
use crate::domain::config::registry_gaps::{self, ResultingConfig, ServiceEndpoints};
use crate::domain::config::write_report::endpoint_gap;
use crate::domain::operation::config_kind::ConfigKind;
use crate::domain::operation::scan_cancellation::Cancellation;

/// The effect of a restore on a gray release that was stopped after the target.
pub const NOT_RESTARTED: &str = "was active at the target, and is not started again";

/// Returns the gray releases that were active at a revision, as far as the history shows.
pub fn grays_at(state: &State, revision: Revision) -> BTreeSet<(&GroupKey, &str)> {
    let mut was_active = BTreeMap::new();
    for entry in state.history_after(revision) {
        if let Some(name) = entry.gray_name() {
            was_active.entry((&entry.key, name)).or_insert(entry.operation != Operation::Insert);
        }
    }
    // A release that ended with the deletion of its config has no history entry of its own.
    let is_later = |id: u64| state.history(id).is_some_and(|entry| entry.revision > revision);
    for (key, releases) in state.all_gray_releases() {
        for release in releases
            .iter()
            .filter(|it| it.rule.rollout_id().is_none() && it.withdrawn_by.is_none_or(is_later))
        {
            was_active.entry((key, &*release.name)).or_insert(true);
        }
    }
    was_active
        .into_iter()
        .filter_map(|(release, was_active)| was_active.then_some(release))
        .collect()
}

/// Returns the leftovers of a plan that the caller may know about. Blocking.
pub(super) fn find(
    node: &Node,
    past: &PastState<'_>,
    caller: &Caller,
    scope: &RestoreScope,
    plan: &RestorePlan,
    cancellation: &Cancellation,
) -> Vec<Omission> {
    let state = past.current();
    let is_covered = |key: &GroupKey| scope.selects(key.parts()) && caller.can(key, Action::Read);
    let mut all: Vec<Omission> = Vec::new();
    for (key, _) in state.all_gray_releases().filter(|(key, _)| is_covered(key)) {
        all.extend(omissions::staged(state, key, STAYS_ACTIVE));
    }
    for (key, name) in grays_at(state, plan.revision) {
        let release = state.gray_releases(key).and_then(|releases| releases.get(name));
        if is_covered(key) && !release.is_some_and(|release| release.is_active()) {
            all.push(Omission::gray(key.parts(), name, NOT_RESTARTED));
        }
    }
    let changed: BTreeSet<_> = plan.changes.iter().map(|(key, _)| key).collect();
    let read = |key: &GroupKey| match changed.contains(key) {
        true => past.version(key).content().into(),
        false if caller.can(key, Action::Read) => {
            state.config(key).map(ConfigEntry::content).into()
        }
        false => ResultingConfig::Hidden,
    };
    let removals = plan.changes.iter().filter(|(_, it)| it.operation == RestoreOperation::Remove);
    let removed: BTreeSet<_> = removals.map(|(key, _)| key.parts()).collect();
    omissions::mark_withdrawn(&mut all, |name| removed.contains(&name));
    all.extend(registry_gaps::find(changed.iter().copied(), &read));
    all.extend(registry_gaps::duplicates(state, changed.iter().copied(), &read));
    let mut namespaces = BTreeSet::new();
    let keys = cancellation.until_canceled(past.keys(scope.namespace.as_ref()));
    for key in keys.filter(|key| is_covered(key)) {
        if changed.contains(key) || state.config(key).is_some() {
            namespaces.insert(key.namespace());
        }
        if ConfigKind::by_name(key.parts()).is_registry()
            && let ResultingConfig::Content(content) = read(key)
            && let Some(endpoints) = ServiceEndpoints::of(key.parts(), &content)
        {
            if changed.contains(key) {
                all.extend(endpoint_gap(node, caller, key, &endpoints));
            } else if caller.can(&endpoints.service, Action::Read)
                && endpoints.has_address_after(state, plan.revision)
            {
                all.push(endpoints.omission(key.parts(), "changed later and are not restored"));
            }
        }
    }
    let has_record = |id: &str| {
        id == PUBLIC_NAMESPACE
            || NamespaceId::parse(id).is_ok_and(|id| state.namespace(&id).is_some())
    };
    all.extend(namespaces.into_iter().filter(|id| !has_record(id)).map(Omission::namespace));
    all
}
