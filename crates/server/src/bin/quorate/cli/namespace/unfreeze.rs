//! `quorate namespace unfreeze`: ends the freezes of a namespace early.

use anyhow::Result;
use clap::Args;
use quorate::api::native_types::policy::{UnfreezeRequest, UnfreezeResult};
use quorate::codec::date::iso8601;
use serde_json::Value;

use crate::cli::args::data::NoteFlag;
use crate::cli::context::CommandContext;
use crate::client::response::{Received, ServerError};
use crate::terminal::output::{escape_control_chars, print_error};

#[derive(Debug, Clone, Args)]
#[command(
    after_help = "Removes the dated freezes that are in effect from QUORATE/policy.json. Of a weekly \
        freeze, only the current period ends. If the policy requires approvals, the change is \
        submitted as a rollout."
)]
pub(crate) struct UnfreezeArgs {
    /// Namespace ID
    pub(super) id: String,
    /// Also cancel the freezes that start on a later date
    #[arg(long)]
    scheduled: bool,
    #[command(flatten)]
    note: NoteFlag,
}

impl UnfreezeArgs {
    pub(super) async fn perform(self, ctx: &CommandContext) -> Result<String> {
        let id = &self.id;
        let request = UnfreezeRequest {
            namespace: id.clone(),
            scheduled: self.scheduled,
            note: self.note.text(),
            emergency: self.note.emergency.clone(),
        };
        let response = ctx.server.post_json("/quorate/v1/freezes/end", &request).await;
        let result: Received<UnfreezeResult> = response.map_err(|error| explain(error, id))?;
        for warning in &result.warnings {
            print_error(&format!("warning: {warning}"));
        }
        let removed: Vec<_> = result.removed.iter().map(|it| format!("- {it}\n")).collect();
        let mut text = escape_control_chars(&removed.concat());
        if let Some(rollout) = result.rollout {
            if ctx.is_json {
                let path = format!("/quorate/v1/rollouts/{rollout}");
                let rollout: Value = ctx.server.get_json(&path).await?;
                return Ok(ctx.format_result(&rollout, text));
            }
            return Ok(format!(
                "{text}namespace {id} stays frozen until rollout {rollout} is approved\n"
            ));
        }
        for period in &result.ended_periods {
            text.push_str(&format!(
                "ended the period of the weekly freeze until {}; later weeks stay frozen\n",
                iso8601(period.until)
            ));
        }
        text.push_str(&format!("unfroze namespace {id} at revision {}\n", result.revision));
        Ok(ctx.format_result(&result, text))
    }
}

/// Adds the alternative that remains while the feature level is too low.
fn explain(error: anyhow::Error, id: &str) -> anyhow::Error {
    if ServerError::of(&error).is_none_or(|it| it.code != "feature_level") {
        return error;
    }
    error.context(format!(
        "namespace {id:?} stays frozen, because a period of a weekly freeze cannot be ended during \
         an upgrade (make an urgent change with --emergency REASON)"
    ))
}
