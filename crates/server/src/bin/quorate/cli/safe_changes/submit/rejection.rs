//! Gives the server's rejection of a change the next step for this command, by its code and details.

use crate::cli::context::CommandContext;
use crate::cli::safe_changes::rollout::args::RolloutFlags;
use crate::client::change_request::ConfigChange;
use crate::client::resource_name::ResourceName;
use crate::client::response::ServerError;
use crate::terminal::output::pluralize;

/// The reason the server would reject a change.
#[derive(Clone)]
pub(in crate::cli) struct Refusal {
    /// The configuration, unless the reason concerns the whole request.
    pub(super) name: Option<ResourceName>,
    pub(in crate::cli) error: ServerError,
}

/// The code of a refusal by the CLI itself.
const MISTAKE: &str = "mistake";

impl Refusal {
    /// Returns the refusal of a mistake in the plan. The message names the configuration.
    pub(super) fn of_mistake(message: String) -> Self {
        let error = ServerError { message, code: MISTAKE.to_owned(), ..ServerError::default() };
        Self { name: None, error }
    }

    pub(in crate::cli) fn is_mistake(&self) -> bool {
        self.error.code == MISTAKE
    }

    /// Returns the reason, after the configuration's name.
    pub(in crate::cli) fn describe(&self) -> String {
        let name = self.name.as_ref().map(|name| format!("{name}: ")).unwrap_or_default();
        format!("{name}{}", self.error.message)
    }
}

/// Adds the configuration's name to the message of a failed precondition, which has only a position.
pub(super) fn with_name(error: &ServerError, name: Option<&ResourceName>) -> ServerError {
    let is_unnamed = ["conflict", "already_exists", "not_found"].contains(&error.code.as_str());
    let prefix = name.filter(|_| is_unnamed).map(|name| format!("{name}: ")).unwrap_or_default();
    ServerError { message: prefix + &error.message, ..error.clone() }
}

/// Applies [`with_name`] to the error of a request with these changes.
pub(super) fn name_conflict(error: anyhow::Error, changes: &[ConfigChange]) -> anyhow::Error {
    let Some(rejection) = ServerError::of(&error) else { return error };
    let change = rejection.change.and_then(|at| changes.get(at.checked_sub(1)?));
    with_name(rejection, change.map(ConfigChange::name).as_ref()).into()
}

/// Like [`add_next_step`]. Returns other errors unchanged.
pub(super) fn explain(
    ctx: &CommandContext,
    error: anyhow::Error,
    flags: &RolloutFlags,
    approval_advice: &str,
) -> anyhow::Error {
    let Some(mut rejection) = ServerError::of(&error).cloned() else { return error };
    add_next_step(ctx, &mut rejection, flags, approval_advice);
    rejection.into()
}

/// Like [`explain`], for a rollout's revert, which no policy blocks.
pub(in crate::cli) fn explain_revert(ctx: &CommandContext, error: anyhow::Error) -> anyhow::Error {
    explain(ctx, error, &RolloutFlags::default(), "")
}

pub(super) fn add_next_step(
    ctx: &CommandContext,
    error: &mut ServerError,
    flags: &RolloutFlags,
    approval_advice: &str,
) {
    // A denial has advice for an administrator, which is not meant to be pasted.
    if error.status == 403 {
        return;
    }
    error.message = with_connection(&error.message, &ctx.connection_words);
    if let Some(requirement) = policy_requirement(error) {
        error.message = format!("{requirement}; {approval_advice}");
    } else if let (Some(probe), Some(name)) = (&flags.probe, error.detail("strategy")) {
        let name = format!("{name:?}");
        let namespace = error.detail("namespace").unwrap_or_default();
        let advice = probe.policy_advice(&namespace, &name);
        error.message = format!(
            "--probe cannot change the strategy {name}, which the policy requires. {advice}"
        );
    }
    if let Some(id) = error.detail("revertRollout").and_then(|id| id.parse::<u64>().ok()) {
        error.message += &format!(
            ". Rollout {id} made this change together with others. To undo all of them without \
             approval, run `{}`",
            ctx.command(&format!("config revert --rollout-id {id}"))
        );
    }
}

/// Describes what the policy requires, if a rollout would satisfy it.
fn policy_requirement(error: &ServerError) -> Option<String> {
    let parts = ["namespace", "group", "dataId"].map(|name| error.detail(name));
    let config = parts.into_iter().collect::<Option<Vec<_>>>()?.join("/");
    let need = match error.code.as_str() {
        "approval_required" => {
            let approvals: usize = error.detail("approvals")?.parse().ok()?;
            format!("{} under the namespace's policy", pluralize(approvals, "approval"))
        }
        "rollout_required" => format!(
            "a rollout under the namespace's policy, with the strategy {:?} for updates",
            error.detail("strategy")?
        ),
        _ => return None,
    };
    Some(format!("changes to config {config} need {need}"))
}

/// Adds the connection flags to the commands in a message, which the server cannot know.
pub(in crate::cli) fn with_connection(message: &str, words: &str) -> String {
    let mut pieces = message.split("`quorate ");
    let mut text = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        text += "`quorate ";
        text += &piece.replacen('`', &format!("{words}`"), 1);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn with_connection_extends_only_commands() {
        let message = "`a` is locked; run `quorate rollout abort 3` or `quorate doctor`.";
        assert_eq!(
            with_connection(message, " --profile eu"),
            "`a` is locked; run `quorate rollout abort 3 --profile eu` or `quorate doctor --profile eu`."
        );
    }
}
