//! Renders a rollout's record for a caller.

use crate::api::native_types::rollout::{RolloutChangeView, RolloutView, RolloutWait};
use crate::auth::{Action, Allowed, Read};
use crate::codec::date::iso8601;
use crate::domain::config::masking::{
    self, ContentDiff, DefaultMasking, NamespaceSecrets, RevealAuditor,
};
use crate::domain::operation::page_timer::PageTimer;
use crate::domain::rollout::access::{
    counted_approvals, is_author_permitted, is_author_removed, lacks_administrator,
};
use crate::domain::rollout::actions::ActionContext;
use crate::domain::rollout::client_addresses;
use crate::domain::rollout::decision::WaitReason;
use crate::domain::rollout::decision_context::{key_conflict, outdated_reason, required_approvals};
use crate::domain::rollout::error::RolloutError;
use crate::domain::rollout::outlook;
use crate::domain::rollout::progress::RolloutState;
use crate::domain::rollout::proposal::PROPOSAL_NOTICE;
use crate::domain::rollout::query;
use crate::domain::rollout::record::{Approval, PlannedChange, Rollout, UserAndTime};
use crate::domain::rollout::storage::StoredRollout;

/// The total size of the diffs in one response after which no further diff is included.
const MAX_DIFF_BYTES: usize = 32 << 20;
/// The number of turns in the work queue after which the remaining changes get no diff either.
const MAX_DIFF_TURNS: usize = 5;

/// Returns the view of a rollout in a list.
pub(super) fn summary(context: ActionContext<'_>, stored: &StoredRollout) -> RolloutView {
    RolloutView { timeline: Vec::new(), ..detail(context, stored) }
}

/// Returns the view of a single rollout, without the leader's measurements.
pub(super) fn detail(context: ActionContext<'_>, stored: &StoredRollout) -> RolloutView {
    let rollout = &stored.rollout;
    let Rollout { strategy, cause, unrecovered, timeline, .. } =
        client_addresses::shown_to(context.caller, rollout.clone());
    let is_pending = rollout.progress.state == RolloutState::Pending;
    let required_approvals = if is_pending {
        required_approvals(context.state, rollout)
    } else {
        rollout.required_approvals
    };
    let change = |change: &PlannedChange| RolloutChangeView {
        change: change.clone(),
        diff: None,
        metadata: Vec::new(),
    };
    let approval = |it: &Approval| UserAndTime { user: it.person.name.clone(), time: it.time };
    RolloutView {
        id: rollout.id,
        namespace: rollout.namespace.clone(),
        state: rollout.progress.state,
        author: rollout.author.clone(),
        reason: rollout.reason.clone(),
        request_id: rollout.request_id.clone(),
        created: rollout.created,
        updated: rollout.updated,
        not_before: rollout.not_before,
        not_after: rollout.not_after,
        revision: stored.revision.0,
        changes: rollout.changes.iter().map(change).collect(),
        registry_name: rollout.registry_name.clone(),
        strategy_name: rollout.strategy_name.clone(),
        strategy,
        required_approvals,
        approvals: counted_approvals(context.state, rollout).into_iter().map(approval).collect(),
        step: rollout.step(),
        step_started: rollout.step_started,
        bake_ends: rollout.bake_ends,
        cause,
        waiting: is_pending.then(|| waiting(context, rollout, required_approvals)),
        completed_revision: stored.completed_revision().map(|revision| revision.0),
        reverted: rollout.reverted.clone(),
        rolled_back_before: rollout.rolled_back_before,
        unrecovered,
        actions: context.available(stored),
        timeline,
        ..RolloutView::default()
    }
}

fn waiting(context: ActionContext<'_>, rollout: &Rollout, approvals: u32) -> RolloutWait {
    let code = outlook::wait_reason(context.node, context.state, rollout);
    let mut message = match code {
        WaitReason::Restored => {
            "The cluster was restored from a backup. Resume or abort the rollout.".to_owned()
        }
        WaitReason::Approvals => {
            let given = counted_approvals(context.state, rollout).len();
            let text = format!("Waiting for approval: {given} of {approvals} given.");
            if lacks_administrator(context.state, rollout) {
                format!("{text} {PROPOSAL_NOTICE}.")
            } else {
                text
            }
        }
        WaitReason::Schedule => {
            format!("Scheduled for {}.", iso8601(rollout.not_before.unwrap_or_default()))
        }
        WaitReason::Freeze => "Waiting for the namespace's freeze to end.".to_owned(),
        WaitReason::Capacity => {
            "Waiting for a running or paused rollout in this namespace to end.".to_owned()
        }
        WaitReason::Gates => {
            "Waiting for the probe, Prometheus and HTTP gates to pass once. If the change fixes \
             them, an administrator can resume the rollout."
                .to_owned()
        }
        WaitReason::Starting => "Starting.".to_owned(),
    };
    if let Some(reason) = outdated_reason(context.state, rollout) {
        message = format!("Cannot start: {reason}.");
    } else if let Some(lock) = key_conflict(context.state, rollout) {
        message +=
            &format!(" {} This rollout fails unless that one is rolled back first.", lock.message);
    }
    if is_author_removed(context.state, rollout) {
        message += " The rollout will not start, because its author's account was removed.";
    } else if !is_author_permitted(context.state, rollout) {
        message += " The rollout will not start unless its author's access is restored.";
    }
    RolloutWait {
        code,
        message,
        obstacle: outlook::obstacle(context.state, rollout),
        frozen_until: outlook::frozen_until(context.state, rollout, context.node.date().0),
        after_approval: None,
    }
}

/// The diffs that a view has so far. They take several turns, so that other requests get the parser.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct DiffProgress {
    changes: usize,
    bytes: usize,
    turns: usize,
}

impl DiffProgress {
    pub(super) const fn is_finished(&self, view: &RolloutView) -> bool {
        self.changes >= view.changes.len()
            || self.bytes > MAX_DIFF_BYTES
            || self.turns >= MAX_DIFF_TURNS
    }
}

/// Adds the next changes' diffs to a view: masked, or with an `auditor` as stored. Blocking.
pub(super) fn add_diffs(
    context: ActionContext<'_>,
    stored: &StoredRollout,
    auditor: Option<&RevealAuditor<'_>>,
    default: DefaultMasking,
    view: &mut RolloutView,
    mut progress: DiffProgress,
    timer: &PageTimer<'_>,
) -> Result<DiffProgress, RolloutError> {
    let ActionContext { state, caller, .. } = context;
    let rules = stored.rollout.keys().iter().position(|key| masking::is_rules_key(key.parts()));
    let rules = rules.and_then(|index| query::versions(state, stored).nth(index)??.after);
    let incoming =
        rules.map_or(NamespaceSecrets::None, |it| NamespaceSecrets::parse(&it.version.content));
    let versions = stored.rollout.keys().into_iter().zip(query::versions(state, stored));
    progress.turns += 1;
    for (change, (key, versions)) in view.changes.iter_mut().zip(versions).skip(progress.changes) {
        progress.changes += 1;
        let Some(versions) = versions else { continue };
        let before = versions.before.as_ref().map(|side| &side.version);
        let after = versions.after.as_ref().map(|side| &side.version);
        let diff: ContentDiff = if let Some(auditor) = auditor {
            masking::reveal_diff(state, auditor, &caller.authorize::<Read, _>(key)?, before, after)
        } else if stored.rollout.is_granted_by_name(caller, Action::Read) {
            masking::diff(
                state,
                &incoming,
                caller,
                &Allowed::unchecked(key),
                before,
                after,
                default,
            )
        } else {
            let key = caller.authorize_masked(key)?;
            masking::diff(state, &incoming, caller, &key, before, after, default)
        };
        progress.bytes += diff.before.iter().chain(&diff.after).map(String::len).sum::<usize>();
        change.diff = Some(diff);
        change.metadata = versions.metadata_changes();
        progress.bytes +=
            change.metadata.iter().map(|it| it.before.len() + it.after.len()).sum::<usize>();
        if progress.bytes > MAX_DIFF_BYTES || timer.is_over() {
            break;
        }
    }
    Ok(progress)
}
