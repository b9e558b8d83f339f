//! The fallbacks for servers of earlier releases. Such a server reports a field that it does not know
//! only in its message, so this is the one module of [`submit`](super) that reads messages.

use anyhow::{Result, bail, ensure};
use quorate::api::native_types::rollout::RolloutView;
use quorate::domain::rollout::actions::RolloutAction;
use serde_json::{Value, json};

use super::plan::PlannedBatch;
use super::rejection::Refusal;
use crate::cli::context::CommandContext;
use crate::cli::safe_changes::open_rollouts::OpenRollouts;
use crate::cli::safe_changes::rollout::wait::ROLLOUTS_PATH;
use crate::client::ApiResponse;
use crate::client::change_request::{ConfigChange, NOTES_UNSUPPORTED};
use crate::client::resource_name::ResourceName;
use crate::client::response::{ErrorDetails, Received, ServerError, error_status};
use crate::terminal::output::print_error;

/// The error for a dry run that the server's route lacks.
#[derive(Debug, thiserror::Error)]
#[error("the server does not support this dry run")]
pub(super) struct NoDryRun;

/// Returns the field of a request that the server has rejected because it does not know it.
fn unknown_field(response: &ApiResponse) -> Option<String> {
    if response.status != 400 {
        return None;
    }
    let message = ErrorDetails::parse(&response.body).into_message()?;
    if message == "dryRun requires redeliver" {
        return Some("dryRun".to_owned());
    }
    let rest = message.trim_start_matches("invalid body: ").strip_prefix("unknown field `")?;
    Some(rest.split_once('`')?.0.to_owned())
}

/// Sends a JSON object, and repeats the request without each field that the command can do without.
pub(super) async fn post(ctx: &CommandContext, path: &str, mut body: Value) -> Result<ApiResponse> {
    loop {
        let response = ctx.server.post(path, &body).await?;
        let Some(field) = unknown_field(&response) else { return Ok(response) };
        match field.as_str() {
            "dryRun" => return Err(NoDryRun.into()),
            "note" => bail!(NOTES_UNSUPPORTED),
            "emergency" => bail!("the server does not support policies: omit --emergency"),
            "requestApproval" => bail!(
                "the server cannot request approval for a revert: upgrade it, or publish the earlier \
                 content with --request-approval. If a rollout made the change, `config revert \
                 --rollout-id ID` undoes it without approval"
            ),
            "expectedRevision" => print_error(
                "warning: this server is too old to detect a change made during the rollback",
            ),
            "attach" => {}
            _ => return Ok(response),
        }
        if body.as_object_mut().and_then(|fields| fields.shift_remove(&field)).is_none() {
            return Ok(response);
        }
    }
}

/// Checks each change of a batch with the dry runs that release 0.7.0 has.
pub(super) async fn rehearse(
    ctx: &CommandContext,
    batch: &PlannedBatch<'_>,
) -> Result<Vec<Refusal>> {
    if matches!(batch, PlannedBatch::Built { .. }) {
        print_error("warning: this server is too old to check the earlier content in a dry run");
    }
    let open = OpenRollouts::load_local(ctx).await?;
    let mut refusals = Vec::new();
    for (index, name) in batch.names().into_iter().enumerate() {
        let error = match rejection(ctx, &open, &name, batch.changes().get(index)).await {
            Ok(error) => error,
            Err(error) if error_status(&error) == Some(403) => ServerError::of(&error).cloned(),
            Err(error) => return Err(error),
        };
        refusals.extend(error.map(|error| Refusal { name: Some(name), error }));
    }
    Ok(refusals)
}

async fn rejection(
    ctx: &CommandContext,
    open: &OpenRollouts,
    name: &ResourceName,
    change: Option<&ConfigChange>,
) -> Result<Option<ServerError>> {
    let rejected = |message| ServerError { status: 409, message, ..ServerError::default() };
    let publish = change.and_then(ConfigChange::as_publish);
    let outcome = match ctx.server.predict_publish(name, publish).await {
        // Only this dry run needs the read permission; a rollback does not.
        Err(error) if change.is_none() && is_read_denial(&error) => return Ok(None),
        outcome => outcome?,
    };
    if let Some(reason) = outcome.policy_reason.clone().filter(|_| ctx.emergency.is_none()) {
        // That release's advice names `config publish`, whatever the command.
        let requirement = reason.split_once("; request the change").map(|(head, _)| ServerError {
            code: "approval_required".to_owned(),
            ..rejected(head.to_owned())
        });
        return Ok(Some(requirement.unwrap_or_else(|| rejected(reason))));
    }
    let Some(id) = open.lock_on(name) else {
        let is_content_rejected = publish.is_some() && !outcome.is_blocked_by_policy;
        return Ok(outcome.rejection().filter(|_| is_content_rejected).map(rejected));
    };
    // The lock hides the other errors from that dry run. A rollout's dry run validates first.
    if publish.is_some() {
        let body = json!({"changes": [change], "dryRun": true});
        let checked = ctx.server.post_json::<Value>(ROLLOUTS_PATH, &body).await;
        let error = checked.as_ref().err().and_then(ServerError::of);
        if let Some(error) =
            error.filter(|it| ["invalid_content", "quota_exceeded"].contains(&&*it.code))
        {
            return Ok(Some(error.clone()));
        }
    }
    Ok(Some(ServerError {
        code: "in_rollout".to_owned(),
        details: format!("rollout={id}"),
        ..rejected(format!(
            "the config is locked by rollout {id}; wait for it to end, or abort it with `quorate \
             rollout abort {id}`"
        ))
    }))
}

fn is_read_denial(error: &anyhow::Error) -> bool {
    ServerError::of(error).and_then(|it| it.detail("action")).is_some_and(|it| it == "read")
}

/// Returns whether the user may abort a rollout, for a server whose list of open changes omits that.
pub(super) async fn may_abort(ctx: &CommandContext, id: u64) -> Result<bool> {
    match ctx.server.get_json::<RolloutView>(&format!("{ROLLOUTS_PATH}/{id}")).await {
        Ok(view) => Ok(view.state.has_ended() || view.actions.contains(&RolloutAction::Abort)),
        Err(error) if error_status(&error) == Some(403) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Returns a rollout, if the server offers its revert to this user.
pub(super) async fn check_revert(ctx: &CommandContext, id: u64) -> Result<Received<RolloutView>> {
    // A linearizable read makes the contacted node catch up first.
    ctx.server.get_json::<Value>("/quorate/v1/me?consistency=linearizable").await?;
    let view: Received<RolloutView> = ctx.server.get_json(&format!("{ROLLOUTS_PATH}/{id}")).await?;
    ensure!(
        view.actions.contains(&RolloutAction::Revert),
        "cannot revert rollout {id}; this server is too old to give the reason in a dry run"
    );
    Ok(view)
}
