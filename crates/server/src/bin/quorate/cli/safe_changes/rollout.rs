//! `quorate rollout`: lists, shows, follows and controls rollouts.

pub(in crate::cli) mod args;
pub(super) mod format;
mod probe;
pub(in crate::cli) mod revert;
mod strategy;
pub(super) mod wait;

use anyhow::Result;
use quorate::api::native_types::reach::ReachRequest;
use quorate::api::native_types::rollout::{RolloutList, RolloutView, RolloutWait};
use quorate::codec::date::iso8601;
use quorate::domain::rollout::actions::RolloutAction;
use quorate::domain::rollout::query::MetadataChange;
use serde_json::{Value, json};

use self::args::{RolloutCommand, RolloutListArgs, RolloutTarget};
use self::wait::ROLLOUTS_PATH;
use super::redelivery;
use crate::cli::args::data::parameter;
use crate::cli::context::api_command::ApiCommand;
use crate::cli::context::paging::{ListRow, RowList};
use crate::cli::context::{CommandContext, masking_query};
use crate::client::response::Received;
use crate::terminal::diff::render;
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{
    escape_control_chars, or_dash, plain_text, print_error, row, table, truncation_note,
};

impl ListRow for RolloutView {
    type Page = RolloutList<Received<Self>>;

    fn split(page: Self::Page) -> (Vec<Received<Self>>, Option<String>) {
        (page.rollouts, page.next)
    }

    fn group(&self) -> Option<&str> {
        None
    }
}

impl ApiCommand for RolloutCommand {
    type Output = CommandOutput;

    async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput> {
        let skips_steps = matches!(self, Self::Approve { skip_steps: true, .. });
        let (action, target) = match self {
            Self::List(args) | Self::Status { id: None, list: args } => {
                return Ok(list(ctx, args).await?.into());
            }
            Self::Show { id, reveal } => return Ok(show(ctx, id, reveal).await?.into()),
            Self::Status { id: Some(id), .. } => return Ok(show(ctx, id, false).await?.into()),
            Self::Wait { id, timeout } => return wait::wait(ctx, id, timeout).await,
            Self::Approve { target, .. } => (RolloutAction::Approve, target),
            Self::Reject(target) => (RolloutAction::Reject, target),
            Self::Pause(target) => (RolloutAction::Pause, target),
            Self::Resume(target) => (RolloutAction::Resume, target),
            Self::Abort(target) => (RolloutAction::Abort, target),
            Self::Promote(target) => (RolloutAction::Promote, target),
        };
        let RolloutTarget { id, note } = target;
        let body = if skips_steps {
            json!({"reason": note, "skipSteps": true})
        } else {
            json!({"reason": note})
        };
        act(ctx, id, action, &body).await
    }
}

/// Takes an action on a rollout, and returns its status.
async fn act(
    ctx: &CommandContext,
    id: u64,
    action: RolloutAction,
    body: &Value,
) -> Result<CommandOutput> {
    let path = format!("{ROLLOUTS_PATH}/{id}");
    // The server accepts a repeated approval without recording it, so compare the approvals. If this
    // read fails, the action reports the reason.
    let mut earlier = None;
    if action == RolloutAction::Approve {
        earlier = ctx.server.get_json::<RolloutView>(&path).await.ok().map(|it| it.approvals);
    }
    let rollout: Received<RolloutView> =
        ctx.server.post_json(&format!("{path}/{}", action.as_str()), body).await?;
    for warning in &rollout.warnings {
        print_error(&format!("warning: {warning}"));
    }
    if action == RolloutAction::Revert {
        ctx.note_change(ReachRequest::Rollout(id), false).await;
    }
    let done = if action != RolloutAction::Approve {
        ""
    } else if earlier.is_some_and(|it| !it.is_empty() && it == rollout.approvals) {
        "no change: your earlier approval already counts; "
    } else {
        "approved; "
    };
    let advice = redelivery::advice(ctx, rollout.redelivery);
    let text = format!("{done}rollout {id} {}\n{advice}", format::status(&rollout));
    Ok(ctx.format_result(&rollout, text).into())
}

async fn list(ctx: &CommandContext, args: RolloutListArgs) -> Result<String> {
    let path =
        format!("{ROLLOUTS_PATH}?{}{}", ctx.namespace_query(), parameter("state", args.state));
    let RowList { rows, is_truncated } = ctx.rows::<RolloutView>(&path, args.limit.rows).await?;
    Ok(ctx.format_rows(&rows, |rows| {
        let mut lines = vec![row(["ID", "STATE", "STEP", "APPROVALS", "CHANGES", "CREATED", "BY"])];
        lines.extend(rows.iter().map(|it| {
            let approvals = match it.required_approvals {
                0 => "-".to_owned(),
                required => format!("{}/{required}", it.approvals.len()),
            };
            let state = if it.reverted.is_some() {
                "reverted".to_owned()
            } else if it.waiting.as_ref().is_some_and(RolloutWait::is_futile) {
                format!("{} (cannot start)", it.state)
            } else {
                it.state.to_string()
            };
            row([
                it.id.to_string(),
                state,
                format::position(it),
                approvals,
                format::subject(it),
                iso8601(it.created),
                or_dash(&it.author).to_owned(),
            ])
        }));
        format!("{}{}", table(&lines), truncation_note(is_truncated))
    }))
}

async fn show(ctx: &CommandContext, id: u64, is_revealed: bool) -> Result<String> {
    let path = format!("{ROLLOUTS_PATH}/{id}?diff=true&{}", masking_query(is_revealed));
    let rollout: Received<RolloutView> = ctx.server.get_json(&path).await?;
    if !rollout.state.has_ended() {
        ctx.note_change(ReachRequest::Rollout(id), false).await;
    }
    let mut text = format::details(ctx, &rollout);
    for change in &rollout.changes {
        let operation = plain_text(&change.change.operation);
        let name = format::config_name(&rollout, change);
        let remark = match &change.diff {
            None => " (the content is no longer stored, or the diff is too large)",
            Some(diff) if diff.is_masked => " (secrets are masked; pass --reveal to show them)",
            Some(_) => "",
        };
        text.push_str(&escape_control_chars(&format!("\n{operation} {name}{remark}\n")));
        for MetadataChange { field, before, after } in &change.metadata {
            text.push_str(&escape_control_chars(&format!("{field}: {before:?} -> {after:?}\n")));
        }
        if let Some(diff) = &change.diff {
            text.push_str(&render(diff, "before", "after"));
        }
    }
    Ok(ctx.format_result(&rollout, text))
}
