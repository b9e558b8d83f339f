//! Formats the results of `quorate audit` and `quorate audit verify`.

pub(super) mod args;

use quorate::audit::AuditRecord;
use quorate::audit::chain::ChainCheck;
use quorate::codec::date::iso8601;
use quorate::domain::access::audit::{AuditPage, ClusterAuditCheck};

use crate::terminal::output::{escape_control_chars, or_dash, plain_text, row, table};

/// Returns a note that `count` nodes did not respond, or "" if `count` is 0.
fn unresponsive_nodes_note(count: usize) -> String {
    if count == 0 {
        String::new()
    } else {
        format!("incomplete: {count} of the nodes did not respond\n")
    }
}

pub(super) fn format_records(page: &AuditPage) -> String {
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

pub(super) fn format_verification(check: &ClusterAuditCheck) -> String {
    let line = |name: &str, ChainCheck { records, fault }: &ChainCheck| match fault {
        Some(error) => format!("{name}: BROKEN after {records} records: {error}\n"),
        None => format!("{name}: intact, {records} records\n"),
    };
    let mut out = line("replicated log", &check.changes);
    out.extend(check.nodes.iter().map(|it| line(&format!("node {}", it.node), &it.checked)));
    escape_control_chars(&out) + &unresponsive_nodes_note(check.silent_nodes)
}
