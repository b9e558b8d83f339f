//! Plans a rollback: adds its conflicts and the matching rollout to the plan of its changes.

use quorate_core::command::ChangeItem;
use quorate_core::time::Revision;

use super::request::ParsedRollback;
use crate::api::http::native::changes::errors::change_failed;
use crate::api::http::native::changes::plan::{self, PlanRequest};
use crate::api::http::native::pipeline::reply::NativeResult;
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::native_types::config::ChangesResult;
use crate::api::native_types::plan::{PlanRefusal, PlanReport, PlannedAction};
use crate::auth::{Action, Denied, Write};
use crate::domain::config::masking::rejection::without_details;
use crate::domain::config::rollback::{self, RollbackPreview};
use crate::domain::operation::error::OperationError;
use crate::domain::plan::PlanOptions;
use crate::domain::rollout::redelivery;
use crate::domain::rollout::undo::{self, MatchingRevert};

/// The codes of the refusals that come first. A user who meets a lock probably wants to abort that
/// rollout, whose change the history does not have yet.
const FIRST_CODES: [&str; 3] = ["permission_denied", "in_rollout", "conflict"];

/// Returns the plan of a rollback or a redelivery.
pub(super) async fn respond(
    request: &NativeRequest,
    parsed: &ParsedRollback,
    options: PlanOptions,
) -> NativeResult<ChangesResult> {
    let node = &request.app.node;
    let caller = request.caller();
    let ParsedRollback { body, entries, .. } = parsed;
    let redelivered = body.redeliver.map(Revision);
    // Whoever may not read all configs learns only what an attempt would show.
    if redelivered.is_some() || !entries.iter().all(|it| caller.can(it, Action::Read)) {
        caller.authorize_all::<Write, _>(entries.clone()).map_err(Denied::redacted)?;
    }
    let RollbackPreview { items, conflicts } = match redelivered {
        Some(revision) => {
            let items = parsed.redelivery(request, revision).await?;
            RollbackPreview { conflicts: vec![false; items.len()], items }
        }
        None => {
            let preview = rollback::preview(node, entries, parsed.options()).await;
            preview.map_err(|it| parsed.error_response(it))?
        }
    };
    let revert = if body.emergency.is_none() && redelivered.is_none() {
        let revert = undo::find(node, caller, entries, &items, request.app.deadline()).await;
        revert.map_err(|it| parsed.error_response(it))?
    } else {
        None
    };
    let (reverted_rollout, wider_rollout) = match revert {
        Some(MatchingRevert::Exact(id)) => (Some(id), None),
        Some(MatchingRevert::Wider(id)) => (None, Some(id)),
        None => (None, None),
    };
    let is_recovery = reverted_rollout.is_some()
        || redelivered.is_some_and(|revision| redelivery::is_recovery(node, revision));
    let real = PlanRequest {
        expected: parsed.expected(&items)?,
        items: items.clone(),
        emergency: body.emergency.clone(),
        is_recovery,
        request_approval: body.request_approval && !is_recovery,
        author: parsed.source.clone(),
        ..PlanRequest::default()
    };
    let mut result = plan::respond(request, real, options).await?;
    let mut plan = result.plan.take().unwrap_or_default();
    if redelivered.is_some() {
        omit_content_checks(&mut plan, |position| {
            items.get(position - 1).is_some_and(|item| caller.can(item, Action::Read))
        });
    }
    add_undo(&mut plan, parsed, &items, &conflicts);
    if let Some(id) = wider_rollout {
        offer_revert(&mut plan, id);
    }
    let is_listed: Vec<_> = items.iter().map(|it| caller.can_list_masked(it.key())).collect();
    hide_unlisted(&mut plan, &is_listed);
    let rank = |it: &PlanRefusal| FIRST_CODES.iter().take_while(|code| **code != it.code).count();
    plan.refusals.sort_by_key(rank);
    plan.skipped = parsed.skipped;
    let skipped = (parsed.skipped > 0).then_some(parsed.skipped);
    Ok(ChangesResult { plan: Some(plan), reverted_rollout, skipped, ..result })
}

/// Corrects the plan of a redelivery, whose publishes have stored content instead of the caller's.
fn omit_content_checks(plan: &mut PlanReport, may_read: impl Fn(usize) -> bool) {
    plan.changes.iter_mut().for_each(|change| change.findings.clear());
    for refusal in plan.refusals.iter_mut().filter(|it| it.code == "invalid_content") {
        if !refusal.change.is_some_and(&may_read) {
            let error = without_details(OperationError::Invalid { part: 0, text: String::new() });
            let restricted = plan::refusal(&change_failed(&error));
            *refusal = PlanRefusal { change: refusal.change, ..restricted };
        }
    }
}

/// Marks the deletions and the conflicts. Without `force`, a conflict is the request's first error.
fn add_undo(
    plan: &mut PlanReport,
    parsed: &ParsedRollback,
    items: &[ChangeItem],
    conflicts: &[bool],
) {
    let mut refusals = Vec::new();
    for (part, (change, (item, is_conflict))) in
        (1..).zip(plan.changes.iter_mut().zip(items.iter().zip(conflicts)))
    {
        // Also if the config has been deleted since.
        if matches!(item, ChangeItem::Remove(_)) {
            change.action = PlannedAction::Delete;
        }
        change.is_conflict = *is_conflict && !parsed.restores_version();
        if change.is_conflict && !parsed.options().force {
            let response = parsed.error_response(OperationError::CasMismatch { part });
            refusals.push(plan::refusal(&response));
        }
    }
    plan.refusals.splice(..0, refusals);
}

/// Names the rollout whose revert would make these changes and others, despite the policy.
fn offer_revert(plan: &mut PlanReport, id: u64) {
    let Some(policy) = &mut plan.policy else { return };
    policy.revert_rollout = Some(id);
    for refusal in plan.refusals.iter_mut().filter(|it| it.is_policy).chain([&mut policy.reason]) {
        refusal.details.insert("revertRollout".to_owned(), id.to_string());
    }
}

/// Replaces the configs that the caller may write but not list with their number. An error can name
/// its config, so theirs are removed, except for the one that the real request would return.
fn hide_unlisted(plan: &mut PlanReport, is_listed: &[bool]) {
    plan.hidden = is_listed.iter().filter(|it| !**it).count();
    if plan.hidden == 0 {
        return;
    }
    let mut flags = is_listed.iter();
    plan.changes.retain(|_| flags.next() == Some(&true));
    let mut flags = is_listed.iter();
    plan.expected.retain(|_| flags.next() == Some(&true));
    let listed: Vec<_> = (1..).zip(is_listed).filter(|(_, it)| **it).map(|it| it.0).collect();
    let renumber = |change: usize| listed.binary_search(&change).ok().map(|index| index + 1);
    let mut is_first = true;
    plan.refusals.retain(|refusal| {
        std::mem::take(&mut is_first) || refusal.change.is_none_or(|it| renumber(it).is_some())
    });
    let of_policy = plan
        .policy
        .iter_mut()
        .flat_map(|policy| std::iter::once(&mut policy.reason).chain(&mut policy.approval_refusal));
    for refusal in plan.refusals.iter_mut().chain(of_policy) {
        refusal.change = refusal.change.and_then(renumber);
    }
}
