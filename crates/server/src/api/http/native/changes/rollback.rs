//! `POST /quorate/v1/changes/rollback`: reverts a change, or redelivers the restored content.
//!
//! - [`request`]: the body, and the history entries that it selects.
//! - [`preview`]: the response to `plan=true`.

mod preview;
mod request;

use quorate_core::command::ChangeItem;
use quorate_core::time::Revision;

use self::request::{ParsedRollback, RollbackRequest};
use super::plan;
use super::write::{self, ApprovalRequest};
use crate::api::http::native::pipeline::reply::{Json, NativeResult, ok};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::native::policy::emergency;
use crate::api::http::response::error_code::WithErrorCode;
use crate::api::native_types::config::ChangesResult;
use crate::api::native_types::plan::PlanReport;
use crate::audit::Outcome;
use crate::auth::{Denied, Write};
use crate::domain::config::atomic_changes::ChangeOptions;
use crate::domain::config::masking::rejection::UnreadableParts;
use crate::domain::config::{rollback, write_report};
use crate::domain::operation::error::OperationError;
use crate::domain::operation::propose::WriteMode;
use crate::domain::rollout::actions::{ActionRequest, RolloutAction, take_action};
use crate::domain::rollout::error::RolloutError;
use crate::domain::rollout::redelivery;
use crate::domain::rollout::undo::{self, MatchingRevert};

/// Reverts a revision, a history entry or a config, or returns the plan for that.
pub(crate) async fn apply(request: NativeRequest) -> NativeResult<Json<ChangesResult>> {
    let body = RollbackRequest::parse(&request)?;
    let dry_run = body.dry_run;
    let options = plan::options(&request, dry_run)?;
    let result = match (ParsedRollback::new(&request, body).await?, options) {
        (Some(parsed), Some(options)) => {
            return request.reply(&preview::respond(&request, &parsed, options).await?);
        }
        (Some(parsed), None) => perform(&request, &parsed).await?,
        (None, _) => ChangesResult {
            revision: Some(request.app.node.store().revision().0),
            dry_run,
            plan: options.map(|_| PlanReport::default()),
            ..ChangesResult::default()
        },
    };
    Ok(ok(&result))
}

/// Makes the rollback, or in a dry run checks it.
async fn perform(request: &NativeRequest, parsed: &ParsedRollback) -> NativeResult<ChangesResult> {
    let node = &request.app.node;
    let caller = request.caller();
    let &ParsedRollback { ref body, ref entries, skipped, mode, .. } = parsed;
    let records = caller.authorize_all(entries.clone()).map_err(Denied::redacted)?;
    let items = match body.redeliver {
        Some(revision) if mode == WriteMode::DryRun => {
            let result = ChangesResult { revision: Some(revision), ..ChangesResult::default() };
            return Ok(with_advice(request, result).await);
        }
        Some(revision) => parsed.redelivery(request, Revision(revision)).await?,
        None => {
            let items = rollback::build(node, records, parsed.options()).await;
            items.map_err(|it| parsed.error_response(it))?
        }
    };
    let items = caller.authorize_all::<Write, _>(items).map_err(Denied::redacted)?;
    let expected = parsed.expected(&items)?;
    // A rollout's revert takes no expected revisions. It requires unchanged configs from here on.
    if let Some(part) = rollback::first_outdated(node, &items, &expected) {
        return Err(parsed.outdated(part));
    }
    let keys = items.iter().map(ChangeItem::key);
    let emergency =
        emergency::authorize(caller, &request.actor(), body.emergency.as_deref(), keys)?;
    let revert = if emergency.is_none() && body.redeliver.is_none() {
        let revert = undo::find(node, caller, entries, &items, request.app.deadline()).await;
        revert.map_err(|it| parsed.error_response(it))?
    } else {
        None
    };
    let is_recovery = body.redeliver.is_some_and(|it| redelivery::is_recovery(node, Revision(it)));
    let unreadable = UnreadableParts::of(caller, &items);
    let is_conditional = !expected.is_empty();
    let result = if let Some(MatchingRevert::Exact(id)) = revert {
        revert_rollout(request, parsed, id, &items).await
    } else if body.request_approval && !is_recovery {
        let author = parsed.source.clone();
        let approval =
            ApprovalRequest { items: items.into(), expected, author, attaches: true, mode };
        write::for_approval(request, approval).await
    } else {
        let options =
            ChangeOptions { expected, emergency, is_recovery, mode, ..ChangeOptions::default() };
        write::directly(request, items, options, None).await.map_err(RolloutError::Failed)
    };
    let result = result.map_err(|error| {
        if is_conditional && let RolloutError::Failed(OperationError::CasMismatch { part }) = error
        {
            return parsed.outdated(part);
        }
        let response = parsed.error_response(write::restrict(error, &unreadable));
        let Some(MatchingRevert::Wider(id)) = revert else { return response };
        Box::new(response.with_default_code().with_detail("revertRollout", &id.to_string()))
    })?;
    let result = ChangesResult { skipped: (skipped > 0).then_some(skipped), ..result };
    if result.dry_run || result.rollout.is_some() || body.redeliver.is_some() {
        return Ok(result);
    }
    Ok(with_advice(request, result).await)
}

/// Makes the changes `items` with the revert of the rollout `id`.
async fn revert_rollout(
    request: &NativeRequest,
    parsed: &ParsedRollback,
    id: u64,
    items: &[ChangeItem],
) -> Result<ChangesResult, RolloutError> {
    let app = &request.app;
    let caller = request.caller();
    let source = parsed.source.clone();
    let action = ActionRequest {
        id,
        action: RolloutAction::Revert,
        caller,
        source,
        skips_steps: false,
        keeps_gray_withdrawn: parsed.body.keep_gray_withdrawn,
    };
    let taken = take_action(&app.node, &app.rollouts, &action, parsed.mode, app.deadline()).await;
    let dry_run = parsed.mode == WriteMode::DryRun;
    if !dry_run {
        let outcome = if taken.is_ok() { Outcome::Done } else { Outcome::Failed };
        write::audit(request, "rollout revert", id, outcome);
    }
    let mut result = ChangesResult {
        revision: Some(taken?.0),
        changes: items.len(),
        dry_run,
        reverted_rollout: Some(id),
        ..ChangesResult::default()
    };
    if !dry_run {
        let keys = items.iter().map(|item| item.key().clone()).collect();
        result.omissions = write_report::after_write(&app.node, caller, keys).await;
    }
    Ok(result)
}

/// Adds the clients that may need a restart after the result's revision, and the redelivery.
async fn with_advice(request: &NativeRequest, result: ChangesResult) -> ChangesResult {
    let revision = Revision(result.revision.unwrap_or_default());
    let (restart_addresses, redelivery) =
        redelivery::advice(&request.app.node, request.caller(), revision).await;
    ChangesResult { restart_addresses, redelivery, ..result }
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn apply() -> OperationSpec {
        OperationSpec::new(
            Tag::Changes,
            "rollBackChange",
            "Roll back one revision or one history entry",
        )
        .details(
            "If the policy blocks the rollback, and the caller may revert a rollout that changed \
             exactly these configs, the server reverts that rollout. If its revert would change \
             more, the error has the detail revertRollout.",
        )
        .params(plan::docs::params())
        .body::<RollbackRequest>()
        .response(
            200,
            "The rollback is stored on disk by a majority of voters and applied on this node, a \
             rollout was created for it, or a dry run has passed",
        )
        .response(404, "The history of the change is missing or incomplete, or nothing is selected")
        .response(
            409,
            "A config has changed since, or a policy or a running rollout blocks the change",
        )
        .response(413, "The changes exceed the size of one transaction")
        .response(500, "The history cannot be read on this node")
    }
}
