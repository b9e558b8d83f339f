//! `quorate backup ls` and `quorate backup now`: scheduled backups.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use quorate::api::native_types::backup::{BackupReport, BackupRequested, BackupRow};
use quorate::codec::date::iso8601;
use quorate::domain::cluster::backup::status::VerifiedBackup;
use quorate::settings::units::format_duration;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::source::{self, StorageArgs};
use crate::cli::args::connection::ClientFlags;
use crate::cli::context::CommandContext;
use crate::client::ApiClient;
use crate::client::response::Received;
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output;

const ROUTE: &str = "/quorate/v1/backups";
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Shows the status and the backups that a node reports.
pub(super) async fn report(flags: &ClientFlags<'_>) -> Result<CommandOutput> {
    let ctx = CommandContext::open(flags)?;
    let report: Received<BackupReport> = ctx.server.get_json(ROUTE).await?;
    let text = ctx.format_result(&report, describe(&report));
    Ok(CommandOutput { text, is_success: report.list_error.is_none() })
}

/// Lists the backups at a destination, without a node.
pub(super) async fn list(
    url: &str,
    storage: &StorageArgs,
    flags: &ClientFlags<'_>,
) -> Result<String> {
    let clusters = source::list(url, storage).await?;
    let rows: Vec<_> = clusters.into_iter().flat_map(|it| it.backups).collect();
    Ok(if flags.is_json { output::pretty_json(&json!({"backups": rows})) } else { table(&rows) })
}

/// Requests a backup and waits for it.
pub(super) async fn now(timeout: Duration, flags: &ClientFlags<'_>) -> Result<String> {
    let ctx = CommandContext::open(flags)?;
    let backup = run_now(&ctx.server, timeout).await?;
    let VerifiedBackup { url, revision, size_bytes, state_hash, .. } = &backup;
    let text = format!("{url}: revision {revision}, {size_bytes} bytes, state hash {state_hash}\n");
    Ok(ctx.format_result(&backup, output::escape_control_chars(&text)))
}

async fn run_now(server: &ApiClient, timeout: Duration) -> Result<VerifiedBackup> {
    let BackupRequested { request_revision } = server.post_json(ROUTE, &json!({})).await?;
    let deadline = Instant::now() + timeout;
    while Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
        let report: BackupReport = server
            .get_json(&format!("{ROUTE}?list=false"))
            .await
            .context("the backup was requested, but its result is unknown")?;
        if let Some(backup) = report.last_success.filter(|it| it.revision >= request_revision) {
            return Ok(backup);
        }
        let has_ended = report.attempt_revision >= request_revision;
        if let Some(failure) = report.last_failure.filter(|_| has_ended) {
            bail!("the backup failed on {}: {}", failure.node, failure.message);
        }
    }
    bail!(
        "the backup did not finish within {} and is still pending: check that the leader \
         has backup_url set, and see `quorate backup ls`",
        format_duration(timeout)
    )
}

fn describe(report: &BackupReport) -> String {
    let Some(destination) = &report.destination else {
        return "Scheduled backups are off: this node has no backup_url.\n".to_owned();
    };
    let interval = format_duration(Duration::from_millis(report.interval_ms.unwrap_or_default()));
    let keep = report.keep.unwrap_or_default();
    let daily = report.keep_daily.unwrap_or_default();
    let last = report.last_success.as_ref().map_or_else(
        || "none".to_owned(),
        |it| {
            format!("{}, revision {}, state hash {}", iso8601(it.time), it.revision, it.state_hash)
        },
    );
    let mut rows = vec![
        output::row(["Destination", destination]),
        output::row(["Schedule", &format!("every {interval}, keeping {keep} and {daily} daily")]),
        output::row(["Last backup", &last]),
        output::row(["Next backup", &iso8601(report.next_run_at.unwrap_or_default())]),
    ];
    if let Some(failure) = &report.last_failure {
        let time = iso8601(failure.time);
        let count = report.consecutive_failures;
        let text = format!("{time} on {} ({count} in a row): {}", failure.node, failure.message);
        rows.push(output::row(["Last failure", &text]));
    }
    for (label, text) in [("Retention", &report.retention_warning), ("Error", &report.list_error)] {
        rows.extend(text.as_deref().map(|text| output::row([label, text])));
    }
    let backups = report.backups.as_deref().map(|backups| format!("\n{}", table(backups)));
    output::table(&rows) + &backups.unwrap_or_default()
}

fn table(backups: &[BackupRow]) -> String {
    let header = output::row(["TIME", "REVISION", "BYTES", "KEY", "URL"]);
    let rows = backups.iter().map(|it| {
        let key = it.key_id.clone().unwrap_or_else(|| "-".to_owned());
        let revision = it.revision.to_string();
        let size = it.size_bytes.to_string();
        output::row([iso8601(it.time), revision, size, key, it.url.clone()])
    });
    output::table(&std::iter::once(header).chain(rows).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schedule_shows_interval_as_it_is_set() {
        let report = json!({"destination": "file:///backups", "intervalMs": 6 * 3_600_000});
        let text = describe(&serde_json::from_value(report).unwrap());
        assert!(text.contains("every 6h, keeping"), "{text}");
    }
}
