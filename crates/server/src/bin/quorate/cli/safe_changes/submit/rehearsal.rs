//! Has the server check every step of a command: its batches, and the rollouts that it would abort.

use std::collections::BTreeSet;
use std::slice;

use anyhow::Result;
use quorate::api::native_types::rollout::RolloutView;
use serde_json::json;

use super::plan::PlannedBatch;
use super::rejection::Refusal;
use super::report::Verdict;
use super::request::BatchRequest;
use crate::cli::context::CommandContext;
use crate::cli::safe_changes::open_rollouts::OpenRollouts;
use crate::cli::safe_changes::rollout::args::RolloutFlags;
use crate::cli::safe_changes::rollout::wait::ROLLOUTS_PATH;
use crate::client::change_request::ConfigChange;
use crate::client::resource_name::ResourceName;
use crate::client::response::{Received, ServerError};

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
}

impl Rehearsal<'_> {
    pub(super) async fn run(
        &self,
        batches: &[PlannedBatch<'_>],
        aborted: BTreeSet<u64>,
    ) -> Result<Verdict> {
        let mut verdict = Verdict { aborted, ..Verdict::default() };
        for batch in batches {
            let Some(error) = self.check(batch, &mut verdict).await? else { continue };
            let whole = Refusal { name: None, error };
            if self.lists_each_change(batch, &whole) {
                let each = self.check_each(batch.changes(), &whole, &verdict.aborted).await?;
                verdict.refusals.extend(each);
            } else {
                verdict.refusals.push(whole);
            }
        }
        if verdict.refusals.is_empty() {
            verdict.refusals = self.check_aborts(&verdict.aborted, batches.is_empty()).await?;
        }
        if self.is_dry_run {
            let denials = verdict.refusals.extract_if(.., |it| self.is_write_denial(&it.error));
            let denials: Vec<_> = denials.collect();
            verdict.notes.extend(denials.first().map(|denial| preview_warning(denial, batches)));
        }
        Ok(verdict)
    }

    /// Returns the rejection of a batch, unless the aborts would remove its cause.
    async fn check(
        &self,
        batch: &PlannedBatch<'_>,
        verdict: &mut Verdict,
    ) -> Result<Option<ServerError>> {
        let mut request =
            BatchRequest { batch, flags: self.flags, is_dry_run: true, attaches: true };
        let mut result = request.send(self.ctx).await;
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
            result = request.send(self.ctx).await;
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

    /// Returns whether to check the changes of a rejected batch one by one. Like a write, a dry run
    /// stops at its first error.
    fn lists_each_change(&self, batch: &PlannedBatch<'_>, whole: &Refusal) -> bool {
        let may_write_nothing =
            whole.error.status == 403 && whole.error.detail("resource").is_none();
        self.is_dry_run
            && !self.flags.is_requested()
            && !batch.changes().is_empty()
            && !may_write_nothing
    }

    async fn check_each(
        &self,
        changes: &[ConfigChange],
        whole: &Refusal,
        aborted: &BTreeSet<u64>,
    ) -> Result<Vec<Refusal>> {
        if let [only] = changes {
            return Ok(vec![Refusal { name: Some(only.name()), error: whole.error.clone() }]);
        }
        // A creation that exceeds a quota alone can fit together with a deletion.
        let frees_capacity = whole.error.code != "quota_exceeded"
            && changes.iter().any(|it| it.as_publish().is_none());
        let mut refusals = Vec::new();
        for change in changes {
            let mut verdict = Verdict { aborted: aborted.clone(), ..Verdict::default() };
            let batch = PlannedBatch::Configs(slice::from_ref(change));
            if let Some(error) = self.check(&batch, &mut verdict).await? {
                let is_count = error.detail("limit").is_some_and(|limit| limit != "size");
                if !(frees_capacity && is_count) {
                    refusals.push(Refusal { name: Some(change.name()), error });
                }
            }
        }
        // Changes can also be rejected only together, as by a quota.
        if refusals.iter().all(|it| it.error.code != whole.error.code) {
            refusals.push(whole.clone());
        }
        Ok(refusals)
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
                && let Err(error) =
                    self.ctx.server.predict_publish(&ResourceName::from(&row.name), None).await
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

/// Returns a rollout, or fails as its revert would. Changes nothing.
pub(in crate::cli) async fn check_revert(
    ctx: &CommandContext,
    id: u64,
) -> Result<Received<RolloutView>> {
    let path = format!("{ROLLOUTS_PATH}/{id}/revert");
    ctx.server.post_json(&path, &json!({"reason": ctx.note, "dryRun": true})).await
}

fn preview_warning(denial: &Refusal, batches: &[PlannedBatch<'_>]) -> String {
    let names: Vec<_> = batches.iter().flat_map(PlannedBatch::names).collect();
    let name = denial.name.as_ref().or(names.first().filter(|_| names.len() == 1));
    let subject = name.map_or_else(|| "these configurations".to_owned(), ResourceName::to_string);
    format!(
        "warning: this is only a preview, because you lack the permission to write {subject}: {}",
        denial.error.message
    )
}

/// Returns whether an error is the server's verdict on the change, and not a failure to give one.
fn is_rejection(error: &ServerError) -> bool {
    let is_about_request = ["rate_limited", "unauthenticated"].contains(&error.code.as_str());
    (400..500).contains(&error.status) && !is_about_request || error.code == "feature_level"
}
