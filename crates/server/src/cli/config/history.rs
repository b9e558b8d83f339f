//! Lists and compares earlier versions of configurations.
//!
//! A history entry stores the version that its change replaced. An entry for a creation stores the
//! new version.

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use serde::Deserialize;
use serde_json::{Value, json};

use super::diff::{DiffSide, unified_diff};
use super::{ContentSource, DiffTarget, text_file};
use crate::api::native_types::config::{HistoryOperation, HistoryRow};
use crate::cli::command_context::CommandContext;
use crate::cli::exit_code::CommandOutput;
use crate::cli::output::{or_dash, plain_text, row, table, truncation_note};
use crate::cli::paging::RowList;
use crate::cli::resource_name::ResourceName;
use crate::cli::response::DataEnvelope;
use crate::codec::date::iso8601;

/// The version that a history entry stores.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct StoredVersion {
    pub(super) content: String,
    #[serde(rename = "type")]
    pub(super) content_type: Option<String>,
    pub(super) app_name: Option<String>,
    pub(super) encrypted_data_key: Option<String>,
    /// The remaining metadata, as a JSON object in a string.
    pub(super) ext_info: String,
}

impl HistoryRow {
    pub(super) fn name(&self) -> ResourceName {
        (&self.name).into()
    }

    pub(super) async fn stored(&self, ctx: &CommandContext) -> Result<StoredVersion> {
        let (name, id) = (self.name(), self.id);
        let path = format!("/v3/console/cs/history?{}&nid={id}", name.v3_query("dataId"));
        let response: DataEnvelope<Value> = ctx.server.get_json(&path).await?;
        serde_json::from_value(response.data)
            .with_context(|| format!("cannot read history entry {id} of {name}"))
    }
}

/// Returns the history of a configuration and its gray releases, newest first.
pub(super) async fn all_entries(
    ctx: &CommandContext,
    name: &ResourceName,
) -> Result<Vec<HistoryRow>> {
    let path = format!("/quorate/v1/history?{}&", name.query("dataId"));
    let mut entries: Vec<HistoryRow> = ctx.all_rows(&path).await?;
    // The server treats `*` in a name as a wildcard, so keep only exact matches.
    entries.retain(|entry| entry.name() == *name);
    Ok(entries)
}

/// Returns the history of a configuration without its gray releases, newest first.
///
/// # Errors
/// There is no such history.
pub(super) async fn entries(ctx: &CommandContext, name: &ResourceName) -> Result<Vec<HistoryRow>> {
    let mut entries = all_entries(ctx, name).await?;
    entries.retain(|entry| entry.gray_name.is_none());
    ensure!(!entries.is_empty(), name.not_found("history of configuration"));
    Ok(entries)
}

/// Returns the entry that stores the version at `revision`, or `None` if that version is current.
///
/// # Errors
/// The configuration did not exist at `revision`, or that part of its history has expired.
pub(super) async fn entry_at(
    ctx: &CommandContext,
    name: &ResourceName,
    revision: u64,
) -> Result<Option<HistoryRow>> {
    let latest = ctx.server.get("/quorate/v1/events").await?.revision;
    if let Some(latest) = latest.filter(|latest| revision > *latest) {
        bail!("revision {revision} does not exist: the latest revision is {latest}");
    }
    let all = entries(ctx, name).await?;
    let next = all.iter().rfind(|entry| entry.revision > revision);
    let previous = all.iter().find(|entry| entry.revision <= revision);
    let absent = || anyhow!("{name} did not exist at revision {revision}");
    match (next, previous) {
        (_, Some(previous)) if previous.operation == HistoryOperation::Remove => Err(absent()),
        (Some(next), _) if next.operation == HistoryOperation::Create => Err(absent()),
        (Some(next), None) => Err(anyhow!(
            "cannot read {name} at revision {revision}: its retained history starts at revision {}",
            next.revision
        )),
        (next, _) => Ok(next.cloned()),
    }
}

/// Returns the content of a configuration at `revision`.
///
/// # Errors
/// As [`entry_at`].
pub(super) async fn content_at(
    ctx: &CommandContext,
    name: &ResourceName,
    revision: u64,
) -> Result<String> {
    match entry_at(ctx, name, revision).await? {
        Some(entry) => Ok(entry.stored(ctx).await?.content),
        None => Ok(ctx.fetch_existing(name).await?.content().unwrap_or_default().to_owned()),
    }
}

/// Runs `config diff`. The result has exit code 1 if there are differences.
pub(super) async fn diff(
    ctx: &CommandContext,
    name: &ResourceName,
    other: DiffTarget,
) -> Result<CommandOutput> {
    let live = ctx.fetch_current(name).await?;
    let content = live.content().unwrap_or_default();
    let title = name.to_string();
    let text = match other {
        DiffTarget::Last => {
            let entries = entries(ctx, name).await?;
            let Some(last) = entries.first() else { return Ok(String::new().into()) };
            let old = match last.operation {
                HistoryOperation::Create => String::new(),
                HistoryOperation::Update | HistoryOperation::Remove => {
                    last.stored(ctx).await?.content
                }
            };
            let before = format!("{title} before revision {}", last.revision);
            unified_diff(DiffSide::new(&before, &old), DiffSide::new(&title, content))
        }
        DiffTarget::Revision(revision) => {
            let old = content_at(ctx, name, revision).await?;
            unified_diff(
                DiffSide::new(&format!("{title} at revision {revision}"), &old),
                DiffSide::new(&title, content),
            )
        }
        DiffTarget::Config(_) | DiffTarget::File(_) if live.content().is_none() => {
            bail!(name.not_found("configuration"));
        }
        DiffTarget::Config(other) => {
            let hint = "to compare with a file, use --file";
            let other = ctx.name(&other)?;
            if other == *name {
                bail!("cannot compare {name} with itself; {hint}");
            }
            let new =
                ctx.fetch_existing(&other).await.map_err(|error| anyhow!("{error:#}; {hint}"))?;
            unified_diff(
                DiffSide::new(&title, content),
                DiffSide::new(&other.to_string(), new.content().unwrap_or_default()),
            )
        }
        DiffTarget::File(ContentSource { file, encoding }) => {
            let new = text_file::read_content(&file, encoding.as_deref())?;
            let new = text_file::match_line_endings(&new, Some(content));
            unified_diff(
                DiffSide::new(&title, content),
                DiffSide::new(&file.to_string_lossy(), &new),
            )
        }
    };
    let is_equal = text.is_empty();
    let report = json!({"equal": is_equal, "difference": text});
    Ok(CommandOutput { is_success: is_equal, text: ctx.format_result(&report, text) })
}

/// Runs `config history`. Each parameter in `query` ends in `&`.
pub(super) async fn history(ctx: &CommandContext, query: &str, limit: usize) -> Result<String> {
    let path = format!("/quorate/v1/history?{query}");
    let RowList { rows, is_truncated } = ctx.rows::<HistoryRow>(&path, limit).await?;
    Ok(ctx.format_rows(&rows, |rows| {
        let mut lines =
            vec![row(["ID", "REVISION", "TIME", "BY", "ADDRESS", "CHANGE", "NAME", "NOTE"])];
        lines.extend(rows.iter().map(|it| {
            let gray = it.gray_name.as_ref().map(|name| format!(" ({name})")).unwrap_or_default();
            let [user, address] = [&it.user, &it.address]
                .map(|text| or_dash(text.as_deref().unwrap_or_default()).to_owned());
            let note = it.note.clone().unwrap_or_default();
            row([
                it.id.to_string(),
                it.revision.to_string(),
                iso8601(it.time),
                user,
                address,
                plain_text(&it.operation),
                format!("{}{gray}", it.name()),
                note,
            ])
        }));
        format!("{}{}", table(&lines), truncation_note(is_truncated))
    }))
}
