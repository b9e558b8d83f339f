//! Submits the changes of `config publish`, `config delete` and `apply` as a rollout.

use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use quorate::api::native_types::reach::ReachRequest;
use quorate::api::native_types::rollout::RolloutView;
use serde::Serialize;
use serde_json::Value;

use super::args::RolloutFlags;
use super::format;
use super::wait::{ROLLOUTS_PATH, wait};
use crate::cli::context::CommandContext;
use crate::cli::safe_changes::open_rollouts::OpenRollouts;
use crate::client::change_request::ConfigChange;
use crate::client::response::{ErrorDetails, Received, error_status, parse_response};
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{escape_control_chars, print, print_error};
use crate::terminal::text_file;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RolloutSubmission<'a> {
    changes: &'a [ConfigChange],
    strategy: Option<Value>,
    not_before: Option<u64>,
    reason: Option<&'a str>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    attach: bool,
    dry_run: bool,
}

/// The server's response to a submission.
struct SubmittedRollout {
    rollout: Received<RolloutView>,
    /// False for a dry run, and if an open rollout already has the changes.
    is_new: bool,
}

/// Returns the value of `strategy` for the argument of `--rollout`.
fn read_strategy(argument: &str) -> Result<Value> {
    let text = if argument.trim_start().starts_with('{') {
        argument.to_owned()
    } else if argument.ends_with(".json") || argument.contains('/') {
        text_file::read_unicode(Path::new(argument))
            .with_context(|| format!("cannot read the strategy file {argument}"))?
    } else {
        return Ok(argument.into());
    };
    let strategy: Value = serde_json::from_str(text.trim_start_matches('\u{feff}'))
        .with_context(|| format!("the strategy {argument} is not valid JSON"))?;
    // The server reads null as no strategy, and would publish to all clients at once.
    ensure!(!strategy.is_null(), "the strategy {argument} is null; expected an object with steps");
    Ok(strategy)
}

impl RolloutFlags {
    fn print_warnings(&self, rollout: &RolloutView) {
        for warning in &rollout.warnings {
            print_error(&format!("warning: {warning}"));
        }
        if self.probe.is_some() && rollout.strategy.steps.is_empty() {
            print_error(
                "warning: --probe has no effect, because creations, deletions and changes of the \
                 policy reach all clients at once",
            );
        }
    }

    async fn send(
        &self,
        ctx: &CommandContext,
        changes: &[ConfigChange],
        is_dry_run: bool,
    ) -> Result<SubmittedRollout> {
        let namespace = changes.first().map(|it| it.name().namespace).unwrap_or_default();
        let mut strategy = self.rollout.as_deref().map(read_strategy).transpose()?;
        if let Some(probe) = &self.probe {
            strategy = Some(probe.add_to(ctx, &namespace, strategy).await?);
        }
        let mut request = RolloutSubmission {
            changes,
            strategy,
            not_before: self.at,
            reason: ctx.note.as_deref(),
            attach: true,
            dry_run: is_dry_run,
        };
        let mut response = ctx.server.post(ROLLOUTS_PATH, &request).await?;
        let message = ErrorDetails::parse(&response.body).into_message().unwrap_or_default();
        if response.status == 400 && message.contains("unknown field `attach`") {
            request.attach = false;
            response = ctx.server.post(ROLLOUTS_PATH, &request).await?;
        }
        if let Some(probe) = &self.probe
            && let Some((_, name)) = message.split_once("policy requires the strategy ")
        {
            let advice = probe.policy_advice(&namespace, name);
            bail!("--probe cannot change the strategy {name}, which the policy requires. {advice}");
        }
        let is_new = response.status == 201;
        match response.status {
            201 => response.status = 200,
            404 => bail!(
                "the server does not support rollouts: upgrade it, or omit --rollout and --at"
            ),
            _ => {}
        }
        Ok(SubmittedRollout { rollout: parse_response(&response)?, is_new })
    }

    /// Fails if an open rollout conflicts with a command that makes `changes`, or with
    /// `--abort-rollouts` aborts it. Returns whether the changes must be planned again.
    pub(in crate::cli) async fn settle(
        &self,
        ctx: &CommandContext,
        mut open: OpenRollouts,
        changes: &[ConfigChange],
        is_dry_run: bool,
    ) -> Result<bool> {
        if !self.abort_rollouts {
            open.check(&changes.iter().map(ConfigChange::name).collect())?;
            return Ok(false);
        }
        if self.is_requested() && !changes.is_empty() && !open.ids().is_empty() {
            // Spare a rollout that has these changes, and abort nothing for an invalid request.
            match self.send(ctx, changes, true).await {
                Ok(same) => open = open.without(same.rollout.id),
                Err(error) if matches!(error_status(&error), Some(403 | 409)) => {}
                Err(error) => return Err(error),
            }
        }
        if !self.is_requested() && ctx.emergency.is_none() && !open.ids().is_empty() {
            for publish in changes.iter().filter_map(ConfigChange::as_publish) {
                if let Some(reason) = ctx.dry_run(publish).await?.and_then(|it| it.policy_reason) {
                    bail!("no rollout was aborted, because the change needs --rollout: {reason}");
                }
            }
        }
        open.abort(ctx, is_dry_run).await
    }

    /// Returns the reason why the server would reject the rollout, if it would.
    pub(in crate::cli) async fn rejection_reason(
        &self,
        ctx: &CommandContext,
        changes: &[ConfigChange],
    ) -> Result<Option<String>> {
        let error = match self.send(ctx, changes, true).await {
            Ok(submitted) => {
                self.print_warnings(&submitted.rollout);
                return Ok(None);
            }
            Err(error) => error,
        };
        match error_status(&error) {
            // The real command would abort the rollout first.
            Some(409) if self.abort_rollouts && error.to_string().contains("rollout abort") => {
                Ok(None)
            }
            // Ignore a denial, so that a read-only user can still preview the diff.
            Some(403) => Ok(None),
            Some(400..500) => Ok(Some(error.to_string())),
            Some(_) | None => Err(error),
        }
    }

    /// Creates the rollout, or attaches to an open one with the same changes, and with `--wait`
    /// follows it. `preamble` starts the text output.
    pub(in crate::cli) async fn submit(
        &self,
        ctx: &CommandContext,
        changes: &[ConfigChange],
        preamble: &str,
    ) -> Result<CommandOutput> {
        self.submit_with(ctx, changes, preamble, |_| {}).await
    }

    /// Like [`Self::submit`], but passes the rollout's ID to `on_submitted` before any wait.
    pub(in crate::cli) async fn submit_with(
        &self,
        ctx: &CommandContext,
        changes: &[ConfigChange],
        preamble: &str,
        on_submitted: impl FnOnce(u64),
    ) -> Result<CommandOutput> {
        let SubmittedRollout { rollout, is_new } = self.send(ctx, changes, false).await?;
        on_submitted(rollout.id);
        self.print_warnings(&rollout);
        ctx.warn_about_rules(changes).await;
        ctx.note_change(ReachRequest::Rollout(rollout.id), self.wait).await;
        let verb = if is_new { "created" } else { "attached to" };
        let (id, subject, steps) = (rollout.id, format::subject(&rollout), format::steps(&rollout));
        let created = escape_control_chars(&format!("{verb} rollout {id} of {subject}: {steps}"));
        if !self.wait {
            let text = format!(
                "{preamble}{created}\n{}\nto follow it, run: quorate rollout wait {id}\n",
                format::status(&rollout)
            );
            return Ok(ctx.format_result(&rollout, text).into());
        }
        if !ctx.is_json {
            print(&format!(
                "{preamble}{created}\nit continues if you interrupt this command; to stop it, run: \
                 quorate rollout abort {id}\n"
            ));
        }
        wait(ctx, id, None).await
    }
}
