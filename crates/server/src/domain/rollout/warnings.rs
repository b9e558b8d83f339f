//! The warnings that the author of a new rollout receives.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use quorate_core::command::ChangeItem;
use quorate_core::key::GroupKey;
use quorate_raft::node::Node;

use super::affected;
use super::progress::RolloutState;
use super::record::Rollout;
use super::storage::{self, RolloutPhase, StoredRollout};
use crate::auth::{Action, Caller, Read};
use crate::codec::date::iso8601;
use crate::domain::config::listener_clients;
use crate::domain::events::retention::namespace_of;
use crate::domain::policy::stored::NamespacePolicy;
use crate::domain::policy::strategy::gate_spec::GateSpec;
use crate::domain::policy::strategy::step::OnUnknown;
use crate::domain::policy::strategy::timing::RolloutTiming;
use crate::platform::blocking;
use crate::settings::units::format_duration;

/// Returns the reasons a pending rollout may not behave as its author expects.
pub(super) async fn collect(
    node: &Node,
    caller: &Caller,
    rollout: &Rollout,
    items: &[ChangeItem],
) -> Vec<String> {
    if rollout.progress.state != RolloutState::Pending {
        return Vec::new();
    }
    let listeners = missing_listeners(node, caller, rollout).await;
    let warnings =
        listeners.into_iter().chain(delayed_by_freeze(node, rollout)).chain(rollout.resubmission());
    let typos = rollout.strategy.gates.iter().filter_map(mistyped_placeholder);
    warnings.chain(typos).chain(affected::by_pending(node, caller, rollout, items)).collect()
}

/// Returns the last rollout that was rolled back with one of these contents, or that was reverted and
/// has their `digest`.
pub(super) async fn rolled_back_before(
    node: &Node,
    caller: &Caller,
    items: &[ChangeItem],
    digest: String,
) -> Option<u64> {
    let version = |item: &ChangeItem| match item {
        ChangeItem::Publish(publish) => Some((publish.key.clone(), publish.md5)),
        ChangeItem::Remove(_) => None,
    };
    let state = node.store().snapshot();
    let mut new: BTreeMap<_, _> = items.iter().filter_map(version).collect();
    // A match confirms a guess of the content, so it needs permission to read.
    new.retain(|key, md5| {
        caller.can(key, Action::Read) && state.config(key).is_none_or(|it| it.md5() != *md5)
    });
    let namespace = new.keys().next()?.namespace().to_owned();
    let digest = (new.len() == items.len()).then_some(digest);
    let find = move || {
        let own =
            RolloutPhase::Ended.entries(&state).filter(|it| namespace_of(&it.1.value) == namespace);
        // Of the ended rollouts, only those that were rolled back keep their contents.
        own.map(|(id, _)| id).collect::<Vec<_>>().into_iter().rfind(|id| {
            let old = storage::contents(&state, *id).unwrap_or_default();
            old.iter().filter_map(version).any(|(key, md5)| new.get(&key) == Some(&md5))
                || StoredRollout::find(&state, *id).is_some_and(|it| {
                    it.rollout.reverted.is_some() && Some(it.rollout.digest) == digest
                })
        })
    };
    blocking::run(find).await
}

/// Warns about a query that would match no series, which `or vector(0)` turns into a pass.
fn mistyped_placeholder(gate: &GateSpec) -> Option<String> {
    let GateSpec::Prometheus { query, .. } = gate else { return None };
    let query: String = query.split_whitespace().collect();
    let typos = ["$cohort", "$control", "=\"${cohort}", "=\"${control}"];
    let typo = typos.into_iter().find(|typo| query.contains(typo))?;
    Some(format!("a gate's query has {typo}, which matches no client; write =~\"${{cohort}}:.*\""))
}

async fn missing_listeners(node: &Node, caller: &Caller, rollout: &Rollout) -> Option<String> {
    if !rollout.strategy.is_staged() {
        return None;
    }
    let keys = rollout.updated_keys();
    let names = join_all(keys.iter().map(|key| name_if_unheard(node, caller, key))).await;
    let names: Vec<_> = names.into_iter().flatten().collect();
    if names.is_empty() {
        return None;
    }
    let mut text =
        format!("no client listens to {}, so the steps cannot test the change", names.join(", "));
    if names.len() == keys.len() {
        let timeout = format_duration(RolloutTiming::current().unknown_timeout());
        let outcome = match rollout.strategy.on_unknown {
            OnUnknown::Rollback => "is rolled back",
            OnUnknown::Pause if rollout.required_approvals > 0 => "completes by itself",
            OnUnknown::Pause => "pauses, and resuming it publishes the change",
        };
        text +=
            &format!(". If no client appears within {timeout} of running, the rollout {outcome}");
        if rollout.required_approvals > 0 {
            text += ". A reviewer can avoid the wait with `quorate rollout approve --skip-steps`";
        }
    }
    Some(text)
}

/// Returns a config's name if every node reports that it has no listeners, and the caller may know.
async fn name_if_unheard(node: &Node, caller: &Caller, key: &GroupKey) -> Option<String> {
    // Check first, because a failed authorization would be recorded as a denial.
    if !caller.can(key, Action::Read) || !caller.can_list(key) {
        return None;
    }
    let allowed = caller.authorize::<Read, _>(key.clone()).ok()?;
    let (listeners, unreachable) = listener_clients::list_all(node, &allowed, 0).await;
    (listeners.total == 0 && unreachable == 0).then(|| key.parts().join("/"))
}

fn delayed_by_freeze(node: &Node, rollout: &Rollout) -> Option<String> {
    let now = node.date().0;
    let scheduled = rollout.not_before.filter(|time| *time > now);
    let policy = NamespacePolicy::current(node, &rollout.namespace);
    let until = policy.freeze(&rollout.keys(), scheduled.unwrap_or(now)).ok()??.until_ms;
    let cause = if scheduled.is_some() {
        "the scheduled time is in a freeze"
    } else {
        "the namespace is frozen"
    };
    let mut text = format!("{cause}, so the rollout waits until {}", iso8601(until));
    if until > rollout.not_after {
        text +=
            &format!(", and expires at {} unless the freeze is ended", iso8601(rollout.not_after));
    }
    Some(text)
}
