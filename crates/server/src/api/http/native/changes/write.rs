//! The last step of `/changes`, `/changes/rollback` and `/restore`: writes the changes that the
//! handler has built, rehearses them, or submits them for approval.

use quorate_core::command::{ChangeItem, ExpectedRevision, WriteSource};

use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::response::audit_subject::describe_rollout;
use crate::api::native_types::config::ChangesResult;
use crate::audit::{AuditEvent, Outcome};
use crate::auth::{Allowed, Submit, Write};
use crate::domain::config::atomic_changes::{self, ChangeOptions};
use crate::domain::config::listeners::Wait;
use crate::domain::config::masking::rejection::UnreadableParts;
use crate::domain::config::write_report;
use crate::domain::operation::error::OperationError;
use crate::domain::operation::propose::WriteMode;
use crate::domain::rollout::affected;
use crate::domain::rollout::create::{self, Created, NewRollout, StrategyChoice};
use crate::domain::rollout::error::RolloutError;

/// Makes an atomic change, or in a dry run checks it.
pub(super) async fn directly(
    request: &NativeRequest,
    items: Allowed<Write, Vec<ChangeItem>>,
    options: ChangeOptions,
    wait: Option<Wait>,
) -> Result<ChangesResult, OperationError> {
    let node = &request.app.node;
    let dry_run = options.mode == WriteMode::DryRun;
    let keys: Vec<_> = items.iter().map(|item| item.key().clone()).collect();
    let warnings = affected::by_changes(node, request.caller(), &items);
    let (reply, listeners) =
        atomic_changes::change_and_wait(node, items, options, wait, request.app.deadline()).await?;
    let mut result = ChangesResult {
        revision: Some(reply.revision.0),
        changes: keys.len(),
        listeners,
        dry_run,
        warnings,
        ..ChangesResult::default()
    };
    if !dry_run {
        result.omissions = write_report::after_write(node, request.caller(), keys).await;
    }
    Ok(result)
}

/// Changes for which a request asks for approval.
pub(super) struct ApprovalRequest {
    pub(super) items: Allowed<Submit, Vec<ChangeItem>>,
    pub(super) expected: Vec<ExpectedRevision>,
    pub(super) author: WriteSource,
    /// As in [`NewRollout`].
    pub(super) attaches: bool,
    pub(super) mode: WriteMode,
}

/// Creates the rollout with the least that the policy accepts, or in a dry run checks it.
pub(super) async fn for_approval(
    request: &NativeRequest,
    ApprovalRequest { items, expected, author, attaches, mode }: ApprovalRequest,
) -> Result<ChangesResult, RolloutError> {
    let node = &request.app.node;
    let caller = request.caller();
    let changes = items.len();
    let dry_run = mode == WriteMode::DryRun;
    let new = NewRollout {
        items,
        registry_name: None,
        expected,
        applied: Vec::new(),
        strategy: StrategyChoice::Unspecified,
        not_before: None,
        not_after: None,
        author,
        person: caller.person(),
        is_auth_enforced: caller.is_enforced(),
        request_id: None,
        attaches,
        ends_freeze: false,
        is_dry_run: dry_run,
    };
    let Created { rollout, is_new, warnings } =
        create::create(node, caller, new, request.app.deadline()).await?;
    if is_new {
        audit(request, "rollout create", rollout.id, Outcome::Done);
    }
    Ok(ChangesResult {
        revision: Some(node.store().revision().0),
        changes,
        dry_run,
        rollout: (!dry_run).then_some(rollout.id),
        required_approvals: Some(rollout.required_approvals),
        warnings,
        ..ChangesResult::default()
    })
}

/// Limits the error of a rollback or a restore to what the caller may see of the stored content.
pub(super) fn restrict(error: RolloutError, unreadable: &UnreadableParts) -> RolloutError {
    let RolloutError::Failed(failure) = error else { return error };
    RolloutError::Failed(unreadable.restrict(failure))
}

/// Records an action on a rollout. The auth middleware does not record the requests of these routes.
pub(super) fn audit(request: &NativeRequest, action: &str, rollout: u64, outcome: Outcome) {
    request.audit(AuditEvent {
        action: action.to_owned(),
        resource: describe_rollout(&request.app.node, rollout),
        outcome,
        ..AuditEvent::default()
    });
}
