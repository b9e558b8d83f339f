//! Arguments of `quorate audit`.

use std::num::NonZeroUsize;
use std::time::Duration;

use anyhow::ensure;
use clap::{Args, Subcommand};
use quorate::codec::time::InvalidTime;
use quorate::platform::clock;
use quorate::settings::duration;

use crate::cli::args::time_arg;

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct AuditArgs {
    #[command(flatten)]
    pub(super) filters: AuditFilterFlags,
    #[command(subcommand)]
    pub(super) command: Option<AuditCommand>,
}

#[derive(Debug, Clone, Subcommand)]
pub(super) enum AuditCommand {
    /// List audit records; same as `quorate audit` without a subcommand
    #[command(visible_alias = "ls", aliases = ["get", "show"])]
    List(AuditFilterFlags),
    /// Verify the hash chains; exit with 1 if a record was changed or removed
    #[command(alias = "check")]
    Verify,
}

#[derive(Debug, Clone, Default, Args)]
pub(super) struct AuditFilterFlags {
    /// Maximum age of the records, or a time such as "2026-03-01 14:30 +08:00" [default: 24h]
    #[arg(long, value_name = "AGE|TIME", value_parser = age_or_time)]
    pub(super) since: Option<PeriodStart>,
    /// Show only the records of this user
    #[arg(long)]
    pub(super) user: Option<String>,
    /// Show only actions or routes that contain this text, or match this pattern with *
    #[arg(long, value_name = "TEXT")]
    pub(super) action: Option<String>,
    /// Show only resources or details that contain this text, or match this pattern with *
    #[arg(long, value_name = "TEXT")]
    pub(super) resource: Option<String>,
    /// Maximum number of records; the newest are shown [default: 10000]
    #[arg(long, value_name = "ROWS")]
    pub(super) limit: Option<NonZeroUsize>,
    /// Show only requests that were denied, or would be in enforce mode
    #[arg(long)]
    pub(super) refused: bool,
}

/// The value of `--since`.
#[derive(Debug, Clone, Copy)]
pub(super) enum PeriodStart {
    /// An age, which the server's clock measures.
    Age(Duration),
    /// A Unix time in milliseconds.
    Time(u64),
}

fn age_or_time(text: &str) -> anyhow::Result<PeriodStart> {
    let time_ms = match time_arg::unix_ms(text) {
        Err(InvalidTime::Unknown) => return Ok(PeriodStart::Age(duration(text)?)),
        time_ms => time_ms?,
    };
    ensure!(time_ms <= clock::unix_ms(), "the time is in the future");
    Ok(PeriodStart::Time(time_ms))
}
