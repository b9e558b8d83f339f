//! `quorate namespace freeze`: adds a freeze to a namespace's policy. Also describes the freezes for
//! `namespace get`.

use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::{ArgGroup, Args};
use quorate::api::native_types::policy::{FreezeRequest, FreezeResult, FreezeStatus, StoredFreeze};
use quorate::codec::date::iso8601;
use quorate::codec::form::encoded;
use quorate::settings::duration;

use crate::cli::args::time_arg;
use crate::cli::context::CommandContext;
use crate::client::response::Received;
use crate::terminal::output::escape_control_chars;

#[derive(Debug, Clone, Args)]
#[command(
    after_help = "The freeze is stored in the configuration QUORATE/policy.json and applies to the \
        rules that have \"freeze\": true. A namespace without a policy gets one that freezes all of \
        its configurations, except the data that Dubbo publishes. To end a freeze early, use \
        `quorate namespace unfreeze`.",
    group = ArgGroup::new("end").args(["until", "duration", "weekly"]).required(true)
)]
pub(crate) struct FreezeArgs {
    /// Namespace ID
    pub(super) id: String,
    /// Start of the freeze, such as "2027-02-05 00:00 +08:00" [default: now]
    #[arg(long, value_name = "TIME", conflicts_with = "weekly")]
    from: Option<String>,
    /// End of the freeze, such as "2027-02-13 00:00 +08:00"
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    /// Length of the freeze, such as 2h or 3d
    #[arg(long = "for", value_name = "DURATION", value_parser = duration)]
    duration: Option<Duration>,
    /// Period to freeze in every week, such as "Fri 18:00-Mon 08:00"
    #[arg(long, value_name = "PERIOD", requires = "utc_offset")]
    weekly: Option<String>,
    /// Offset of the --weekly times from UTC, such as +08:00
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
    #[arg(conflicts_with_all = ["until", "duration"])]
    utc_offset: Option<String>,
    /// Reason for the freeze, shown to users whose changes it blocks
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
}

impl FreezeArgs {
    pub(super) async fn perform(self, ctx: &CommandContext) -> Result<String> {
        let Self { id, from, until, duration, weekly, utc_offset, reason } = self;
        let from = from.as_deref().map(time_arg::rfc3339).transpose().context("invalid --from")?;
        let until =
            until.as_deref().map(time_arg::rfc3339).transpose().context("invalid --until")?;
        let duration_ms = duration.map(|it| it.as_millis().try_into()).transpose()?;
        let namespace = id.clone();
        let request =
            FreezeRequest { namespace, from, until, duration_ms, weekly, utc_offset, reason };
        let result: Received<FreezeResult> =
            ctx.server.post_json("/quorate/v1/freezes", &request).await?;
        let StoredFreeze { from, until, weekly, utc_offset, .. } = &result.freeze;
        let parts =
            [(" from ", from), (" until ", until), (" every ", weekly), (" UTC", utc_offset)];
        let period: String =
            parts.iter().filter_map(|(word, it)| Some(format!("{word}{}", it.as_ref()?))).collect();
        let mut message = format!("froze namespace {id}{period} at revision {}\n", result.revision);
        if result.created_policy {
            message.push_str(&format!("created {id}/QUORATE/policy.json\n"));
        }
        for exemption in &result.exemptions {
            message.push_str(&escape_control_chars(&format!("not frozen: {exemption}\n")));
        }
        Ok(ctx.format_result(&result, message))
    }
}

/// Returns the state of a namespace's freezes, or `None` if the server does not report it to the user.
pub(super) async fn status(ctx: &CommandContext, id: &str) -> Option<FreezeStatus> {
    ctx.server.get_json(&format!("/quorate/v1/policy?namespace={}", encoded(id))).await.ok()
}

/// Returns a line for the freeze in effect, and for each period that was ended early.
pub(super) fn describe(status: &FreezeStatus) -> String {
    let frozen = status.freeze.iter().map(|freeze| {
        let separator = if freeze.reason.is_empty() { "" } else { ": " };
        format!("frozen until {}{separator}{}\n", iso8601(freeze.until), freeze.reason)
    });
    let ended = status.ended_periods.iter().map(|period| {
        format!(
            "the period of the weekly freeze until {} was ended early; later weeks stay frozen\n",
            iso8601(period.until)
        )
    });
    escape_control_chars(&frozen.chain(ended).collect::<String>())
}
