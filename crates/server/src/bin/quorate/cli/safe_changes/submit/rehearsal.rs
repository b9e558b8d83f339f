//! Fetches the plans of a command's batches, and has the server check the rollouts that the command
//! would create or abort.

use std::collections::BTreeSet;

use anyhow::Result;
use quorate::api::native_types::plan::{PlanRefusal, PlanReport};
use quorate::api::native_types::rollout::RolloutView;
use quorate::codec::form::encoded;
use serde_json::json;

use super::plan::{BuildingRoute, PlannedBatch};
use super::rejection::Refusal;
use super::report::Verdict;
use super::request::{Accepted, BatchRequest, PlanParts};
use crate::cli::context::CommandContext;
use crate::cli::safe_changes::open_rollouts::OpenRollouts;
use crate::cli::safe_changes::rollout::args::RolloutFlags;
use crate::cli::safe_changes::rollout::wait::ROLLOUTS_PATH;
use crate::client::change_request::RequestPurpose;
use crate::client::resource_name::ResourceName;
use crate::client::response::{Received, ServerError, parse_response};

/// The dry runs of one command.
pub(super) struct Rehearsal<'a> {
    pub(super) ctx: &'a CommandContext,
    pub(super) flags: &'a RolloutFlags,
    pub(super) open: &'a OpenRollouts,
    /// Whether the user has asked for a dry run. It lists every rejected change, and accepts a user who
    /// may only read.
    pub(super) is_dry_run: bool,
    /// Whether a rollout that already has the changes is kept instead of aborted.
    pub(super) may_spare: bool,
    pub(super) parts: PlanParts,
    /// Whether the routes that have no plan get a dry run. Otherwise the real request is their check.
    pub(super) is_thorough: bool,
}

impl Rehearsal<'_> {
    pub(super) async fn run(
        &self,
        batches: &[PlannedBatch<'_>],
        aborted: BTreeSet<u64>,
    ) -> Result<Verdict> {
        let mut verdict = Verdict { aborted, ..Verdict::default() };
        for batch in batches {
            let request = BatchRequest {
                batch,
                flags: self.flags,
                is_dry_run: true,
                attaches: true,
                expected: &[],
            };
            let is_restore =
                matches!(batch, PlannedBatch::Built { route: BuildingRoute::Restore, .. });
            let mut refusals = Vec::new();
            if is_restore {
                verdict.expected.push(Vec::new());
            } else {
                refusals = self.plan(&request, &mut verdict).await?;
            }
            let needs_dry_run = match refusals.first() {
                // The plan does not know how the CLI explains a denial, and does not record it.
                Some(first) => first.error.status == 403 && !self.is_dry_run,
                None => self.is_thorough && (is_restore || request.creates_rollout()),
            };
            if needs_dry_run && let Some(error) = self.check(request, &mut verdict).await? {
                refusals = vec![Refusal { name: None, error }];
            }
            verdict.refusals.extend(refusals);
        }
        if verdict.refusals.is_empty() {
            verdict.refusals = self.check_aborts(&verdict.aborted, batches.is_empty()).await?;
        }
        if self.is_dry_run {
            let denials = verdict.refusals.extract_if(.., |it| self.is_write_denial(&it.error));
            let denials: Vec<_> = denials.collect();
            verdict.notes.extend(preview_warning(&denials, batches, &verdict.plan));
        }
        Ok(verdict)
    }

    const fn purpose(&self) -> RequestPurpose {
        RequestPurpose::of_dry_run(self.is_dry_run)
    }

    /// Adds the plan of a batch to the verdict, and returns the refusals that apply to the command.
    async fn plan(
        &self,
        request: &BatchRequest<'_>,
        verdict: &mut Verdict,
    ) -> Result<Vec<Refusal>> {
        let result = request.plan(self.ctx, self.parts, self.purpose()).await?;
        let plan = result.plan.clone().unwrap_or_default();
        let is_preview = self.is_dry_run && plan.refusals.iter().any(|it| it.status == 403);
        let mut refusals = Vec::new();
        let mut reported = BTreeSet::new();
        for found in &plan.refusals {
            let is_lock = found.code == "in_rollout";
            let lock = found.details.get("rollout").and_then(|id| id.parse().ok());
            let is_aborted = is_lock && lock.is_some_and(|id| verdict.aborted.contains(&id));
            let is_obstacle = is_lock || found.is_policy;
            // A rollout satisfies the policy, and can attach to the one that holds the lock.
            if is_aborted || is_obstacle && request.creates_rollout() {
                continue;
            }
            if found.status != 403 && found.change.is_some_and(|it| !reported.insert(it)) {
                continue;
            }
            let refusal = refusal_of(&plan, found);
            if is_preview && is_obstacle {
                // The job that writes has other credentials, and may have other flags.
                verdict
                    .notes
                    .push(format!("note: a direct write would fail: {}", refusal.describe()));
            } else {
                refusals.push(refusal);
            }
        }
        if refusals.is_empty() && !request.creates_rollout() {
            let accepted = Accepted::Result(Box::new(result));
            verdict.notes.extend(accepted.notes(request.batch, self.flags, true));
        }
        verdict.add_plan(plan);
        Ok(refusals)
    }

    /// Returns the rejection of a dry run without a plan, unless the aborts would remove its cause.
    async fn check(
        &self,
        mut request: BatchRequest<'_>,
        verdict: &mut Verdict,
    ) -> Result<Option<ServerError>> {
        let batch = request.batch;
        let mut result = request.send_for(self.ctx, self.purpose()).await;
        let is_aborted = |error: &ServerError| {
            let id = error.detail("rollout").and_then(|id| id.parse().ok());
            id.is_some_and(|id| verdict.aborted.contains(&id))
        };
        let meets_aborted_rollout = match &result {
            Ok(accepted) => {
                !self.may_spare
                    && accepted.rollout().is_some_and(|id| verdict.aborted.contains(&id))
            }
            Err(error) => {
                ServerError::of(error).is_some_and(|it| it.code == "conflict" && is_aborted(it))
            }
        };
        if self.flags.is_requested() && meets_aborted_rollout {
            request.attaches = false;
            result = request.send_for(self.ctx, self.purpose()).await;
        }
        let error = match result {
            Ok(accepted) => {
                // Spare the rollout that already has these changes.
                verdict.aborted.retain(|id| Some(*id) != accepted.rollout());
                verdict.notes.extend(accepted.notes(batch, self.flags, true));
                return Ok(None);
            }
            Err(error) => match ServerError::of(&error).filter(|it| is_rejection(it)) {
                Some(error) => error.clone(),
                None => return Err(error),
            },
        };
        // The server reports a lock only if nothing else blocks the change.
        Ok(Some(error).filter(|it| it.code != "in_rollout" || !is_aborted(it)))
    }

    /// Returns a refusal unless the user may abort all of the rollouts.
    async fn check_aborts(
        &self,
        ids: &BTreeSet<u64>,
        writes_nothing: bool,
    ) -> Result<Vec<Refusal>> {
        for row in ids.iter().filter_map(|id| self.open.first_change_of(*id)) {
            if row.may_abort == Some(true) {
                continue;
            }
            // Without a batch, nothing has shown yet whether the user may only read.
            if writes_nothing
                && let Err(error) = self
                    .ctx
                    .server
                    .check_write_permission(&ResourceName::from(&row.name), self.purpose())
                    .await
                && let Some(error) = ServerError::of(&error).filter(|it| self.is_write_denial(it))
            {
                return Ok(vec![Refusal { name: None, error: error.clone() }]);
            }
            let message = format!(
                "cannot abort rollout {}: that needs write permission on all of its configurations",
                row.rollout
            );
            let error = ServerError { status: 403, message, ..ServerError::default() };
            return Ok(vec![Refusal { name: None, error }]);
        }
        Ok(Vec::new())
    }

    /// Returns whether the user lacks the permission to write a configuration, which for a policy or
    /// for rules is the administer permission.
    fn is_write_denial(&self, error: &ServerError) -> bool {
        error.code == "permission_denied"
            && match error.detail("action").as_deref() {
                Some("read") => false,
                Some("administer") => self.ctx.emergency.is_none(),
                Some(_) | None => true,
            }
    }
}

fn refusal_of(plan: &PlanReport, found: &PlanRefusal) -> Refusal {
    let PlanRefusal { change, status, code, message, details, .. } = found.clone();
    let config = change.and_then(|change| plan.changes.get(change.checked_sub(1)?));
    let details: Vec<_> =
        details.iter().map(|(name, value)| format!("{name}={}", encoded(value))).collect();
    let error = ServerError { status, message, code, details: details.join("&"), change };
    Refusal { name: config.map(|it| ResourceName::from(&it.name)), error }
}

/// Returns a rollout, or fails as its revert would. Changes nothing.
pub(in crate::cli) async fn check_revert(
    ctx: &CommandContext,
    id: u64,
    purpose: RequestPurpose,
) -> Result<Received<RolloutView>> {
    let path = format!("{ROLLOUTS_PATH}/{id}/revert");
    let body = json!({"reason": ctx.note, "dryRun": true});
    Ok(parse_response(&ctx.server.post_for(purpose, &path, &body).await?)?)
}

fn preview_warning(
    denials: &[Refusal],
    batches: &[PlannedBatch<'_>],
    plan: &PlanReport,
) -> Option<String> {
    let denial = denials.first()?;
    let mut names: BTreeSet<_> = batches.iter().flat_map(PlannedBatch::names).collect();
    names.extend(plan.changes.iter().map(|it| ResourceName::from(&it.name)));
    let name = denial.name.as_ref().filter(|_| denials.len() < names.len());
    let name = name.or(names.first().filter(|_| names.len() == 1));
    let subject = name.map_or_else(|| "these configurations".to_owned(), ResourceName::to_string);
    Some(format!(
        "warning: this is only a preview, because you lack the permission to write {subject}: {}",
        denial.error.message
    ))
}

/// Returns whether an error is the server's verdict on the change, and not a failure to give one.
fn is_rejection(error: &ServerError) -> bool {
    let is_about_request = ["rate_limited", "unauthenticated"].contains(&error.code.as_str());
    (400..500).contains(&error.status) && !is_about_request || error.code == "feature_level"
}
