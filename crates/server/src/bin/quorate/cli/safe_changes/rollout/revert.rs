//! `quorate config revert --rollout-id`: undoes all changes of a completed rollout. No revision
//! identifies them, because a rollout with steps publishes its creations at its start.

use anyhow::Result;
use quorate::api::native_types::rollout::{RolloutChangeView, RolloutView};
use quorate::domain::rollout::actions::RolloutAction;
use quorate::domain::rollout::record::PlannedOperation;
use serde_json::json;

use super::{act, format};
use crate::cli::context::CommandContext;
use crate::cli::safe_changes::submit::Question;
use crate::cli::safe_changes::submit::rehearsal::check_revert;
use crate::cli::safe_changes::submit::rejection::explain_revert;
use crate::client::change_request::RequestPurpose;
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{pluralize, row, table};

/// A request to undo a rollout.
pub(in crate::cli) struct RolloutRevert {
    pub(in crate::cli) id: u64,
    pub(in crate::cli) is_dry_run: bool,
    /// Whether the user confirms the list of changes first.
    pub(in crate::cli) asks: bool,
}

impl RolloutRevert {
    pub(in crate::cli) async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput> {
        self.submit(ctx).await.map_err(|error| explain_revert(ctx, error))
    }

    async fn submit(self, ctx: &CommandContext) -> Result<CommandOutput> {
        if self.is_dry_run || self.asks {
            let rollout =
                check_revert(ctx, self.id, RequestPurpose::of_dry_run(self.is_dry_run)).await?;
            let preview = listing(&rollout);
            let count = pluralize(rollout.changes.len(), "configuration");
            if self.is_dry_run {
                let text = format!("{preview}dry run: {count} would change\n");
                return Ok(ctx.format_result(&rollout, text).into());
            }
            Question::yes_or_no(preview, format!("change {count}")).confirm()?;
        }
        act(ctx, self.id, RolloutAction::Revert, &json!({"reason": ctx.note})).await
    }
}

/// Returns the table of affected configurations.
fn listing(rollout: &RolloutView) -> String {
    let line = |change: &RolloutChangeView| {
        let action = match change.change.operation {
            PlannedOperation::Create => "delete",
            PlannedOperation::Update => "restore",
            PlannedOperation::Remove => "recreate",
        };
        row([action, &format::config_name(rollout, change).to_string()])
    };
    table(&rollout.changes.iter().map(line).collect::<Vec<_>>())
}
