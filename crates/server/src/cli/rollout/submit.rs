//! Submits the changes of `config publish`, `config delete` and `apply` as a rollout.

use anyhow::{Context as _, Result, bail};
use serde::Serialize;
use serde_json::Value;

use super::args::RolloutFlags;
use super::format;
use super::wait::{ROLLOUTS_PATH, wait};
use crate::api::native_types::rollout::RolloutView;
use crate::cli::command_context::CommandContext;
use crate::client::change_request::ConfigChange;
use crate::client::response::{Received, error_status, parse_response};
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{escape_control_chars, print};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RolloutSubmission<'a> {
    changes: &'a [ConfigChange],
    strategy: Option<Value>,
    not_before: Option<u64>,
    reason: Option<&'a str>,
    dry_run: bool,
}

/// Returns the value of `strategy` for the argument of `--rollout`.
fn read_strategy(argument: &str) -> Result<Value> {
    let text = if argument.trim_start().starts_with('{') {
        argument.to_owned()
    } else if argument.ends_with(".json") || argument.contains('/') {
        std::fs::read_to_string(argument)
            .with_context(|| format!("cannot read the strategy file {argument}"))?
    } else {
        return Ok(argument.into());
    };
    serde_json::from_str(&text)
        .with_context(|| format!("the strategy {argument} is not valid JSON"))
}

impl RolloutFlags {
    async fn send(
        &self,
        ctx: &CommandContext,
        changes: &[ConfigChange],
        is_dry_run: bool,
    ) -> Result<Received<RolloutView>> {
        let request = RolloutSubmission {
            changes,
            strategy: self.rollout.as_deref().map(read_strategy).transpose()?,
            not_before: self.at,
            reason: ctx.note.as_deref(),
            dry_run: is_dry_run,
        };
        let mut response = ctx.server.post(ROLLOUTS_PATH, &request).await?;
        match response.status {
            201 => response.status = 200,
            404 => bail!(
                "the server does not support rollouts: upgrade it, or omit --rollout and --at"
            ),
            _ => {}
        }
        Ok(parse_response(&response)?)
    }

    /// Returns the reason why the server would reject the rollout, if it would.
    pub(in crate::cli) async fn rejection_reason(
        &self,
        ctx: &CommandContext,
        changes: &[ConfigChange],
    ) -> Result<Option<String>> {
        let Err(error) = self.send(ctx, changes, true).await else { return Ok(None) };
        match error_status(&error) {
            // Ignore a denial, so that a read-only user can still preview the diff.
            Some(403) => Ok(None),
            Some(400..500) => Ok(Some(error.to_string())),
            Some(_) | None => Err(error),
        }
    }

    /// Creates the rollout and, with `--wait`, follows it. `preamble` starts the text output.
    pub(in crate::cli) async fn submit(
        &self,
        ctx: &CommandContext,
        changes: &[ConfigChange],
        preamble: &str,
    ) -> Result<CommandOutput> {
        let rollout = self.send(ctx, changes, false).await?;
        let (id, subject, steps) = (rollout.id, format::subject(&rollout), format::steps(&rollout));
        let created = escape_control_chars(&format!("created rollout {id} of {subject}: {steps}"));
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
