//! `quorate audit` and `quorate audit verify`.

pub(in crate::cli) mod args;

use std::num::NonZeroUsize;
use std::time::Duration;

use anyhow::{Result, ensure};
use quorate::audit::AuditRecord;
use quorate::audit::chain::ChainCheck;
use quorate::codec::date::iso8601;
use quorate::codec::form::encoded;
use quorate::domain::access::audit::ClusterAuditCheck;
use quorate::platform::clock;
use serde::{Deserialize, Serialize};

use self::args::{AuditArgs, AuditCommand, AuditFilterFlags, PeriodStart};
use crate::cli::context::CommandContext;
use crate::cli::context::api_command::ApiCommand;
use crate::client::response::Received;
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{escape_control_chars, or_dash, plain_text, row, table};

const DEFAULT_SINCE: PeriodStart = PeriodStart::Age(Duration::from_hours(24));
/// The server takes only an age. For a time, the CLI asks for this much more and drops the surplus,
/// so that neither the duration of the requests nor clock skew shifts the period.
const SINCE_MARGIN: Duration = Duration::from_mins(5);
/// The largest page that the server returns, which is also the default of `--limit`.
const MAX_PAGE_RECORDS: usize = 10_000;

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
    let (age, since_ms) = match after.since.or(before.since).unwrap_or(DEFAULT_SINCE) {
        PeriodStart::Age(age) => (age, 0),
        PeriodStart::Time(time_ms) => {
            let age = Duration::from_millis(clock::unix_ms().saturating_sub(time_ms));
            (age + SINCE_MARGIN, time_ms)
        }
    };
    let mut path = format!("/quorate/v1/audit?since={}s", age.as_secs());
    for (name, text) in [
        ("user", after.user.or(before.user)),
        ("action", after.action.or(before.action)),
        ("resource", after.resource.or(before.resource)),
        ("refused", (after.refused || before.refused).then(|| true.to_string())),
    ] {
        path.extend(text.map(|text| format!("&{name}={}", encoded(&text))));
    }
    let limit = after.limit.or(before.limit).map_or(MAX_PAGE_RECORDS, NonZeroUsize::get);
    let list = read_pages(ctx, &path, since_ms, limit).await?;
    Ok(ctx.format_result(&list, format_records(&list)).into())
}

/// The merged pages of a query.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct AuditList {
    /// Oldest first.
    records: Vec<Received<AuditRecord>>,
    is_cut: bool,
    silent_nodes: usize,
    #[serde(skip_serializing)]
    next: Option<String>,
}

/// Follows the cursor until it has `limit` records, or all from Unix time `since_ms` on. The server
/// bounds what it examines for one page, so a page can be empty although older records match.
async fn read_pages(
    ctx: &CommandContext,
    path: &str,
    since_ms: u64,
    limit: usize,
) -> Result<AuditList> {
    let mut list = AuditList::default();
    loop {
        let page_size = (limit - list.records.len()).min(MAX_PAGE_RECORDS);
        let after = list.next.as_deref().map(|next| format!("&after={}", encoded(next)));
        let path = format!("{path}&limit={page_size}{}", after.unwrap_or_default());
        let AuditList { records, is_cut, silent_nodes, next } = ctx.server.get_json(&path).await?;
        // The further pages are then outside the period, so they are not missing from the result.
        let ends_early = next.is_some() && records.first().is_some_and(|it| it.time_ms < since_ms);
        list.records.extend(records.into_iter().rev().filter(|it| it.time_ms >= since_ms));
        list.silent_nodes = list.silent_nodes.max(silent_nodes);
        list.is_cut = is_cut && !ends_early;
        list.next = next.filter(|_| !ends_early);
        if list.next.is_none() || list.records.len() >= limit {
            list.records.reverse();
            return Ok(list);
        }
    }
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

fn format_records(page: &AuditList) -> String {
    let mut rows = vec![row(["TIME", "USER", "ADDRESS", "ACTION", "RESOURCE", "OUTCOME", "COUNT"])];
    for record in &page.records {
        let AuditRecord { time_ms, event, count, gray_name, .. } = &**record;
        let resource = match gray_name {
            Some(name) => format!("{} (gray release {name})", event.resource),
            None if event.details.is_empty() => event.resource.clone(),
            None => format!("{} ({})", event.resource, event.details),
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
        "older records are omitted: raise --limit, or filter by --user, --action or --resource\n"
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
