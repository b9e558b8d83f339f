//! The warnings that the author and the reviewers of a rollout receive.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use quorate_core::command::ChangeItem;
use quorate_core::key::GroupKey;
use quorate_raft::node::Node;

use super::progress::RolloutState;
use super::proposal::PROPOSAL_NOTICE;
use super::record::Rollout;
use super::storage::{self, RolloutPhase, StoredRollout};
use super::{affected, outlook};
use crate::auth::{Action, Caller, Read};
use crate::codec::date::iso8601;
use crate::domain::config::listener_clients;
use crate::domain::events::retention::namespace_of;
use crate::domain::policy::strategy::step::OnUnknown;
use crate::domain::policy::strategy::timing::RolloutTiming;
use crate::platform::blocking;
use crate::settings::units::format_duration;

/// Maximum number of configs that one warning names.
const MAX_NAMES: usize = 5;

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
    let warnings = warnings.chain(rejections(caller, rollout));
    // Only a stored policy's strategy can have them.
    let typos = rollout.strategy.mistyped_gates().map(|(_, error)| error.to_string());
    // A stored rollout has the notice in its timeline, and in the reason for its wait.
    let is_dry_run = rollout.id == 0;
    let notice = (rollout.is_proposal && is_dry_run).then(|| PROPOSAL_NOTICE.to_owned());
    let effects = affected::by_pending(node, caller, rollout, items);
    warnings.chain(typos).chain(notice).chain(effects).collect()
}

/// Returns the warnings for the reviewers of a pending rollout.
pub(crate) fn for_reviewer(node: &Node, caller: &Caller, id: u64) -> Vec<String> {
    let stored = StoredRollout::find(&node.store().snapshot(), id);
    let mut warnings = stored.map_or_else(Vec::new, |it| rejections(caller, &it.rollout));
    warnings.extend(affected::by_rollout(node, caller, id));
    warnings
}

/// Names the changes of an open rollout that a reviewer has already rejected. A match confirms a
/// guess of the content, so it needs permission to read, and is in no timeline entry or event.
fn rejections(caller: &Caller, rollout: &Rollout) -> Vec<String> {
    if rollout.rejected_before.is_empty() || rollout.progress.state.has_ended() {
        return Vec::new();
    }
    let keys = rollout.keys();
    let mut names: BTreeMap<u64, Vec<String>> = BTreeMap::new();
    for (index, id) in &rollout.rejected_before {
        if let Some(key) = keys.get(*index).filter(|key| caller.can(*key, Action::Read)) {
            names.entry(*id).or_default().push(key.parts().join("/"));
        }
    }
    let warning = |(id, mut names): (u64, Vec<String>)| {
        let others = names.len().saturating_sub(MAX_NAMES);
        names.truncate(MAX_NAMES);
        let others = if others > 0 { format!(" and {others} more") } else { String::new() };
        format!("rollout {id} had the same change to {}{others} and was rejected", names.join(", "))
    };
    names.into_iter().map(warning).collect()
}

/// The ended rollouts whose changes a new one repeats.
#[derive(Debug, Default)]
pub(super) struct EarlierAttempts {
    /// The last rollout that was rolled back with one of the contents, or reverted with all of them.
    pub(super) rolled_back: Option<u64>,
    /// See [`Rollout::rejected_before`].
    pub(super) rejected: BTreeMap<usize, u64>,
}

/// Finds the rollouts that had some of these changes, or their `digest`, and did not last.
pub(super) async fn earlier_attempts(
    node: &Node,
    caller: &Caller,
    items: &[ChangeItem],
    digest: String,
) -> EarlierAttempts {
    let version = |item: &ChangeItem| match item {
        ChangeItem::Publish(publish) => Some(publish.md5),
        ChangeItem::Remove(_) => None,
    };
    let state = node.store().snapshot();
    let mut new = BTreeMap::new();
    // Everyone who sees the rollout learns of a rollback, so its author must be able to read.
    let mut readable = BTreeSet::new();
    for (index, item) in items.iter().enumerate() {
        let md5 = version(item);
        if state.config(item.key()).map(|it| it.md5()) != md5 {
            new.insert(item.key().clone(), (index, md5));
            if md5.is_some() && caller.can(item.key(), Action::Read) {
                readable.insert(index);
            }
        }
    }
    let Some(namespace) = new.keys().next().map(|key| key.namespace().to_owned()) else {
        return EarlierAttempts::default();
    };
    let digest = (readable.len() == items.len()).then_some(digest);
    let find = move || {
        let mut found = EarlierAttempts::default();
        let own =
            RolloutPhase::Ended.entries(&state).filter(|it| namespace_of(&it.1.value) == namespace);
        for StoredRollout { rollout, .. } in own.filter_map(|it| StoredRollout::decode(it.1)) {
            // Of the ended rollouts, only those that were rolled back or rejected keep their contents.
            let old = storage::contents(&state, rollout.id).unwrap_or_default();
            let mut repeated = old.iter().filter_map(|item| {
                let (index, md5) = new.get(item.key())?;
                (*md5 == version(item)).then_some(*index)
            });
            if rollout.progress.state == RolloutState::Rejected {
                found.rejected.extend(repeated.map(|index| (index, rollout.id)));
            } else if repeated.any(|index| readable.contains(&index))
                || rollout.reverted.is_some() && digest.as_ref() == Some(&rollout.digest)
            {
                found.rolled_back = Some(rollout.id);
            }
        }
        found
    };
    blocking::run(find).await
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
    let until = outlook::frozen_until(&node.store().snapshot(), rollout, now)?;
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
