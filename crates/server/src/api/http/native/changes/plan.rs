//! Answers a dry run with `plan=true`.

use hyper::StatusCode;
use quorate_core::command::{ChangeItem, ExpectedRevision, WriteSource};
use serde::Deserialize;

use super::errors::change_failed;
use super::part;
use super::write::{self, ApprovalRequest};
use crate::api::http::native::pipeline::reply::{NativeResult, bad_request, failed};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::native::policy::emergency;
use crate::api::http::native::rollouts::rollout_error;
use crate::api::http::response::{EarlyResponse, body_bytes, denial, error_code};
use crate::api::native_types::config::ChangesResult;
use crate::api::native_types::plan::{
    ExpectedVersion, PlanRefusal, PlanReport, PlannedFreeze, PolicyVerdict,
};
use crate::auth::{Action, Administer, Denied, Write};
use crate::domain::config::masking::RevealAuditor;
use crate::domain::config::masking::rejection::UnreadableParts;
use crate::domain::operation::error::OperationError;
use crate::domain::operation::propose::WriteMode;
use crate::domain::plan::refusals::{PolicyDemands, PredictedError};
use crate::domain::plan::{DiffScope, PlanOptions, Planner};
use crate::domain::policy::enforce::PolicyOverride;
use crate::domain::rollout::affected;
use crate::domain::rollout::error::RolloutError;

/// The real request that a plan describes.
#[derive(Default)]
pub(crate) struct PlanRequest {
    pub(crate) items: Vec<ChangeItem>,
    pub(crate) expected: Vec<ExpectedRevision>,
    /// The reason for bypassing the policies.
    pub(crate) emergency: Option<String>,
    pub(crate) ends_freeze: bool,
    /// Whether the changes skip the policy and validation, like a rollout's revert.
    pub(crate) is_recovery: bool,
    pub(crate) request_approval: bool,
    /// Whether the caller could send the same changes to `/rollouts`, which accepts a proposal.
    pub(crate) allows_proposal: bool,
    pub(crate) author: WriteSource,
}

/// Returns the options in the query, or `None` if it asks for no plan.
pub(crate) fn options(
    request: &NativeRequest,
    is_dry_run: bool,
) -> NativeResult<Option<PlanOptions>> {
    let parameters = request.parameters()?;
    if !parameters.choice("plan", [("false", false), ("true", true)])? {
        return Ok(None);
    }
    if !is_dry_run {
        return Err(bad_request("plan=true requires dryRun in the body; nothing was changed"));
    }
    let scopes = [
        ("all", DiffScope::All),
        ("existing", DiffScope::Existing),
        ("single", DiffScope::Single),
        ("none", DiffScope::None),
    ];
    Ok(Some(PlanOptions {
        diffs: parameters.choice("diffs", scopes)?,
        is_revealed: parameters.is_reveal()?,
        default_masking: parameters.default_masking()?,
        counts_listeners: parameters.choice("listeners", [("true", true), ("false", false)])?,
        finds_secrets: parameters.choice("secrets", [("false", false), ("true", true)])?,
    }))
}

/// Parses the `expected` field of a request that changes `items`.
pub(crate) fn read_expected(
    versions: Vec<ExpectedVersion>,
    items: &[ChangeItem],
) -> NativeResult<Vec<ExpectedRevision>> {
    part::read_expected(versions, items).map_err(|error| bad_request(&error.to_string()))
}

/// Plans a request. The caller needs read or write permission on each config.
pub(crate) async fn respond(
    request: &NativeRequest,
    mut real: PlanRequest,
    options: PlanOptions,
) -> NativeResult<ChangesResult> {
    let app = &request.app;
    let caller = request.caller();
    let items = caller.authorize_preview(std::mem::take(&mut real.items))?;
    let planner = Planner::new(&app.node, caller, items, app.deadline()).await;
    let planner = planner.map_err(|it| failed(&it))?;
    let items = planner.items();
    let auditor = RevealAuditor { audit: &app.audit, actor: request.actor() };
    let described = planner.describe(options, &auditor, app.deadline()).await;
    let (changes, silent_nodes) = described.map_err(|it| failed(&it))?;
    let versions = planner.versions();
    let allows_proposal = real.allows_proposal && real.emergency.is_none();
    let proposals = if allows_proposal { planner.proposals() } else { Vec::new() };
    let mut proposals: Vec<_> = proposals.into_iter().map(predicted_refusal).collect();
    // For a proposal, the next step is a request for approval, and not a wider permission.
    let mut denied = denials(request, items, real.emergency.is_some());
    denied.retain(|denial| proposals.iter().all(|it| it.change != denial.change));
    let mut plan = PlanReport {
        changes,
        refusals: denied,
        policy: None,
        expected: versions.map(|(key, it)| ExpectedVersion::new(key.into(), it)).collect(),
        silent_nodes,
        ..PlanReport::default()
    };
    let is_permitted = plan.refusals.is_empty();
    let mut result = ChangesResult {
        revision: Some(app.node.store().revision().0),
        changes: items.len(),
        dry_run: true,
        ..ChangesResult::default()
    };
    if is_permitted {
        result.warnings = affected::by_changes(&app.node, caller, items);
    }
    let mut refusals = direct_refusals(request, &planner, &real, is_permitted).await?;
    // The policy blocks most of them for every caller, but not a change that only adds a freeze.
    proposals.retain(|new| !refusals.iter().any(|it| it.is_policy && it.change == new.change));
    refusals.extend(proposals);
    plan.policy = refusals.iter().find(|it| it.is_policy).map(|it| verdict(request, &planner, it));
    if real.request_approval {
        refusals.retain(|it| !it.is_policy);
    }
    if is_permitted && (real.request_approval || plan.policy.is_some()) {
        let approval = rehearse_approval(request, items, &real).await?;
        if let Some(policy) = &mut plan.policy {
            match &approval {
                Ok(accepted) => {
                    policy.required_approvals = accepted.required_approvals;
                    policy.approval_warnings.clone_from(&accepted.warnings);
                }
                Err(refusal) => policy.approval_refusal = Some(refusal.clone()),
            }
        }
        if real.request_approval {
            // The rollout's own checks decide, because the request can attach to an open one.
            refusals = Vec::from_iter(approval.as_ref().err().cloned());
            result = approval.unwrap_or(result);
        }
    }
    plan.refusals.extend(refusals);
    Ok(ChangesResult { plan: Some(plan), ..result })
}

/// Returns a refusal for each change that the caller may not make. A plan is not an attempt, so no
/// denial is recorded.
fn denials(request: &NativeRequest, items: &[ChangeItem], is_emergency: bool) -> Vec<PlanRefusal> {
    let caller = request.caller();
    let denial_of = |item: &ChangeItem| {
        let bypass = || caller.predict_denial::<Administer>(item).filter(|_| is_emergency);
        caller.predict_denial::<Write>(item).or_else(bypass)
    };
    let render = |denied: Denied| PlanRefusal {
        message: format!("permission denied: {}", denied.reason()),
        ..refusal(&Box::new(denial::page(&denied, request.path())))
    };
    let refusals = (1..).zip(items).filter_map(|(change, item)| {
        Some(PlanRefusal { change: Some(change), ..render(denial_of(item)?) })
    });
    refusals.collect()
}

async fn direct_refusals(
    request: &NativeRequest,
    planner: &Planner<'_>,
    real: &PlanRequest,
    is_permitted: bool,
) -> NativeResult<Vec<PlanRefusal>> {
    let keys = planner.items().iter().map(ChangeItem::key);
    let reason = real.emergency.as_deref().filter(|_| is_permitted);
    let emergency = emergency::authorize(request.caller(), &request.actor(), reason, keys)?;
    let exceptions = PolicyOverride {
        emergency: emergency.as_ref(),
        ends_freeze: real.ends_freeze,
        is_recovery: real.is_recovery,
    };
    let errors = planner.refusals(real.expected.clone(), exceptions, request.app.deadline()).await;
    Ok(errors.map_err(|it| failed(&it))?.into_iter().map(predicted_refusal).collect())
}

fn predicted_refusal(PredictedError { part, error }: PredictedError) -> PlanRefusal {
    PlanRefusal {
        change: usize::try_from(part).ok().filter(|part| *part > 0),
        is_policy: matches!(error, OperationError::Policy { .. }),
        ..refusal(&change_failed(&error))
    }
}

fn verdict(request: &NativeRequest, planner: &Planner<'_>, reason: &PlanRefusal) -> PolicyVerdict {
    let caller = request.caller();
    let PolicyDemands { approvals, strategy, freeze } = planner.policy_demands();
    let may_bypass = |it: &ChangeItem| caller.can_write(it) && caller.can(it, Action::Administer);
    PolicyVerdict {
        reason: reason.clone(),
        approvals,
        strategy,
        freeze: freeze.map(|it| PlannedFreeze { reason: it.reason, until: it.until_ms }),
        may_bypass: planner.items().iter().all(may_bypass),
        ..PolicyVerdict::default()
    }
}

/// Returns the response to a dry run of the request for approval.
async fn rehearse_approval(
    request: &NativeRequest,
    items: &[ChangeItem],
    real: &PlanRequest,
) -> NativeResult<Result<ChangesResult, PlanRefusal>> {
    let unreadable = UnreadableParts::of(request.caller(), items);
    let approval = ApprovalRequest {
        items: request.caller().authorize_submission(items.to_vec())?,
        expected: real.expected.clone(),
        author: real.author.clone(),
        attaches: true,
        mode: WriteMode::DryRun,
    };
    let error = match write::for_approval(request, approval).await {
        Ok(accepted) => return Ok(Ok(accepted)),
        Err(error) => write::restrict(error, &unreadable),
    };
    let is_policy = matches!(error, RolloutError::Failed(OperationError::Policy { .. }));
    let response = rollout_error(&error);
    if response.status() == StatusCode::SERVICE_UNAVAILABLE {
        return Err(response);
    }
    Ok(Err(PlanRefusal { is_policy, ..refusal(&response) }))
}

/// The fields of both formats of an error's body.
#[derive(Default, Deserialize)]
#[serde(default)]
struct RefusedBody {
    error: String,
    message: Option<String>,
    change: Option<usize>,
}

/// Converts the error response that the real request would get.
pub(crate) fn refusal(response: &EarlyResponse) -> PlanRefusal {
    let bytes = body_bytes(response.body().clone());
    let RefusedBody { error, message, change } = serde_json::from_slice(&bytes).unwrap_or_default();
    let (code, details) = error_code::read(response);
    PlanRefusal {
        change,
        status: response.status().as_u16(),
        code,
        message: message.unwrap_or(error),
        details,
        is_policy: false,
    }
}

#[cfg(test)]
pub(crate) mod docs {
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn params() -> [Param; 6] {
        [
            Param::flag(
                "plan",
                "With dryRun, return the plan, also if the request would fail. Read permission \
                 suffices. The other parameters below apply to the plan.",
            )
            .default(false),
            Param::choice(
                "diffs",
                &["all", "existing", "single", "none"],
                "The configs that get a diff. With single, only a plan of one config has one.",
            )
            .default("all"),
            Param::flag("listeners", "Count the listeners on all nodes").default(true),
            Param::flag("secrets", "Warn about the literal secrets that the changes add")
                .default(false),
            Param::reveal(),
            Param::mask(),
        ]
    }
}
