//! `quorate config revert --rollout-id`: undoes all changes of a completed rollout. No revision
//! identifies them, because a rollout with steps publishes its creations at its start.

use anyhow::{Result, bail};
use quorate::api::native_types::rollout::{RolloutChangeView, RolloutView};
use quorate::domain::rollout::actions::RolloutAction;
use quorate::domain::rollout::progress::RolloutState;
use quorate::domain::rollout::record::PlannedOperation;
use serde::de::IgnoredAny;
use serde_json::json;

use super::wait::ROLLOUTS_PATH;
use super::{act, format};
use crate::cli::context::CommandContext;
use crate::cli::safe_changes::submit::Question;
use crate::client::response::Received;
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
        if self.is_dry_run || self.asks {
            let rollout = self.read_revertible(ctx).await?;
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

    /// Returns the rollout, if the server offers its revert to this user.
    async fn read_revertible(&self, ctx: &CommandContext) -> Result<Received<RolloutView>> {
        let id = self.id;
        // A linearizable read makes the contacted node catch up first.
        ctx.server.get_json::<IgnoredAny>("/quorate/v1/me?consistency=linearizable").await?;
        let rollout: Received<RolloutView> =
            ctx.server.get_json(&format!("{ROLLOUTS_PATH}/{id}")).await?;
        if rollout.actions.contains(&RolloutAction::Revert) {
            return Ok(rollout);
        }
        let reason = if !rollout.state.has_ended() {
            let abort = ctx.command(&format!("rollout abort {id}"));
            format!("it is {}; to stop it, run `{abort}`", rollout.state)
        } else if rollout.state != RolloutState::Completed || rollout.reverted.is_some() {
            format!("it is {}", format::status(&rollout))
        } else {
            "a configuration has changed since, it completed more than 72 hours ago, it changed \
             the policy, or you lack write permission"
                .to_owned()
        };
        bail!("cannot revert rollout {id}: {reason}")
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
