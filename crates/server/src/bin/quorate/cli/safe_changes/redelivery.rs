//! The advice that follows a rollback.

use quorate::domain::rollout::redelivery::RedeliveryOffer;

use crate::cli::context::CommandContext;

/// Returns the lines that offer a redelivery, or "".
pub(in crate::cli) fn advice(ctx: &CommandContext, offer: Option<RedeliveryOffer>) -> String {
    let Some(RedeliveryOffer { revision, needs_emergency }) = offer else { return String::new() };
    let flag = if needs_emergency { " --emergency 'redeliver after a rollback'" } else { "" };
    let command = ctx.command(&format!("config revert --redeliver {revision}{flag}"));
    format!(
        "A client whose refresh failed can ignore the restored content. To send it again with a \
         newline appended, run:\n  {command}\n"
    )
}
