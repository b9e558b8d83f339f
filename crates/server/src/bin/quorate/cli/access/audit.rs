//! `quorate audit` and `quorate audit verify`.

pub(in crate::cli) mod args;

use std::time::Duration;

use anyhow::{Result, ensure};
use quorate::audit::AuditRecord;
use quorate::audit::chain::ChainCheck;
use quorate::codec::date::iso8601;
use quorate::codec::form::encoded;
use quorate::domain::access::audit::{AuditPage, ClusterAuditCheck};

use self::args::{AuditArgs, AuditCommand, AuditFilterFlags};
use crate::cli::context::CommandContext;
use crate::cli::context::api_command::ApiCommand;
use crate::client::response::Received;
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{escape_control_chars, or_dash, plain_text, row, table};

const DEFAULT_SINCE: Duration = Duration::from_hours(24);

impl ApiCommand for AuditArgs {
    type Output = CommandOutput;

    async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput> {
        match self.command {
            None => list(ctx, self.filters, AuditFilterFlags::default()).await,
            Some(AuditCommand::List(filters)) => list(ctx, self.filters, filters).await,
            Some(AuditCommand::Verify) => verify(ctx).await,
        }
    }
}

/// Lists records. Filters can come before and after the `list` subcommand, and those after it take
/// precedence.
async fn list(
    ctx: &CommandContext,
    before: AuditFilterFlags,
    after: AuditFilterFlags,
) -> Result<CommandOutput> {
    let since = after.since.or(before.since).unwrap_or(DEFAULT_SINCE);
    let mut path = format!("/quorate/v1/audit?since={}s", since.as_secs());
    if let Some(user) = after.user.or(before.user) {
        path.push_str(&format!("&user={}", encoded(&user)));
    }
    if after.refused || before.refused {
        path.push_str("&refused=true");
    }
    let page: Received<AuditPage> = ctx.server.get_json(&path).await?;
    Ok(ctx.format_result(&page, format_records(&page)).into())
}

async fn verify(ctx: &CommandContext) -> Result<CommandOutput> {
    let check: Received<ClusterAuditCheck> = ctx.server.get_json("/quorate/v1/audit/check").await?;
    let text = format_verification(&check);
    // A broken chain is reported as an error, but JSON always goes to standard output.
    ensure!(check.is_whole || ctx.is_json, "{}", text.trim_end());
    Ok(CommandOutput { text: ctx.format_result(&check, text), is_success: check.is_whole })
}

/// Returns a note that `count` nodes did not respond, or "" if `count` is 0.
fn unresponsive_nodes_note(count: usize) -> String {
    if count == 0 {
        String::new()
    } else {
        format!("incomplete: {count} of the nodes did not respond\n")
    }
}

fn format_records(page: &AuditPage) -> String {
    let mut rows = vec![row(["TIME", "USER", "ADDRESS", "ACTION", "RESOURCE", "OUTCOME", "COUNT"])];
    for AuditRecord { time_ms, event, count, gray_name, .. } in &page.records {
        let resource = match gray_name {
            Some(name) => format!("{} (gray release {name})", event.resource),
            None => event.resource.clone(),
        };
        let cells: [&str; 7] = [
            &iso8601(*time_ms),
            &event.actor.user,
            &event.actor.address,
            &event.action,
            &resource,
            &plain_text(&event.outcome),
            &count.to_string(),
        ];
        rows.push(row(cells.map(or_dash)));
    }
    let truncation_note = if page.is_cut {
        "older records are omitted: narrow the query with --since, --user or --refused\n"
    } else {
        ""
    };
    format!("{}{truncation_note}{}", table(&rows), unresponsive_nodes_note(page.silent_nodes))
}

fn format_verification(check: &ClusterAuditCheck) -> String {
    let line = |name: &str, ChainCheck { records, fault }: &ChainCheck| match fault {
        Some(error) => format!("{name}: BROKEN after {records} records: {error}\n"),
        None => format!("{name}: intact, {records} records\n"),
    };
    let mut out = line("replicated log", &check.changes);
    out.extend(check.nodes.iter().map(|it| line(&format!("node {}", it.node), &it.checked)));
    escape_control_chars(&out) + &unresponsive_nodes_note(check.silent_nodes)
}
