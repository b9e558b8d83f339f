//! Arguments of `quorate audit`.

use std::time::Duration;

use clap::{Args, Subcommand};
use quorate::codec::form::encoded;
use quorate::codec::time::InvalidTime;
use quorate::settings::duration;

use crate::cli::access::AccessAction;
use crate::cli::time_arg;

const DEFAULT_SINCE: Duration = Duration::from_hours(24);

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct AuditArgs {
    #[command(flatten)]
    filters: AuditFilterFlags,
    #[command(subcommand)]
    command: Option<AuditCommand>,
}

#[derive(Debug, Clone, Subcommand)]
enum AuditCommand {
    /// List audit records; same as `quorate audit` without a subcommand
    #[command(visible_alias = "ls", aliases = ["get", "show"])]
    List(AuditFilterFlags),
    /// Verify the hash chains; exit with 1 if a record was changed or removed
    #[command(alias = "check")]
    Verify,
}

#[derive(Debug, Clone, Default, Args)]
struct AuditFilterFlags {
    /// Maximum age of the records, or a time such as "2026-03-01 14:30 +08:00" [default: 24h]
    #[arg(long, value_name = "AGE|TIME", value_parser = age_or_time)]
    since: Option<Duration>,
    /// Show only the records of this user
    #[arg(long)]
    user: Option<String>,
    /// Show only requests that were denied, or would be in enforce mode
    #[arg(long)]
    refused: bool,
}

fn age_or_time(text: &str) -> anyhow::Result<Duration> {
    match time_arg::age(text) {
        Err(InvalidTime::Unknown) => Ok(duration(text)?),
        age => age?.ok_or_else(|| anyhow::anyhow!("the time is in the future")),
    }
}

impl From<AuditArgs> for AccessAction {
    fn from(AuditArgs { filters: outer, command }: AuditArgs) -> Self {
        // Filter flags can come before or after the `list` subcommand. Those after it take
        // precedence.
        let inner = match command {
            Some(AuditCommand::Verify) => return Self::CheckAudit,
            Some(AuditCommand::List(inner)) => inner,
            None => AuditFilterFlags::default(),
        };
        let since = inner.since.or(outer.since).unwrap_or(DEFAULT_SINCE);
        let mut query = format!("since={}s", since.as_secs());
        if let Some(user) = inner.user.or(outer.user) {
            query.push_str(&format!("&user={}", encoded(&user)));
        }
        if inner.refused || outer.refused {
            query.push_str("&refused=true");
        }
        Self::Audit { query }
    }
}
