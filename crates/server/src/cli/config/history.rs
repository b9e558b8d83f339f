//! Lists and compares earlier versions of configurations.
//!
//! A history entry stores the version that its change replaced. An entry for a creation stores the
//! new version.

use serde::Deserialize;
use serde_json::json;

use super::diff::unified_diff;
use super::{ContentSource, DiffTarget, name_of, text_file};
use crate::cli::command_context::CommandContext;
use crate::cli::outcome::CommandOutput;
use crate::cli::output::{format_time, row, table, text, truncation_note};
use crate::cli::resource_name::ResourceName;

/// A row of `GET /quorate/v1/history`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct HistoryEntry {
    pub(super) id: u64,
    pub(super) revision: u64,
    pub(super) operation: HistoryOperation,
    namespace: String,
    group: String,
    data_id: String,
    /// Set if the change was to a gray release.
    pub(super) gray_name: Option<String>,
    /// MD5 of the stored version.
    pub(super) md5: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum HistoryOperation {
    Create,
    Update,
    Remove,
}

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

impl HistoryEntry {
    pub(super) fn name(&self) -> ResourceName {
        ResourceName::new(&self.namespace, &self.group, &self.data_id)
    }

    pub(super) async fn stored(&self, ctx: &CommandContext) -> Result<StoredVersion, String> {
        let (name, id) = (self.name(), self.id);
        let path = format!("/v3/console/cs/history?{}&nid={id}", name.v3_query("dataId"));
        serde_json::from_value(ctx.get(&path).await?["data"].take())
            .map_err(|error| format!("cannot read history entry {id} of {name}: {error}"))
    }
}

/// Returns the history of a configuration and its gray releases, newest first.
pub(super) async fn all_entries(
    ctx: &CommandContext,
    name: &ResourceName,
) -> Result<Vec<HistoryEntry>, String> {
    let path = format!("/quorate/v1/history?{}&", name.query("dataId"));
    let (rows, _) = ctx.rows(&path, "records", usize::MAX).await?;
    let mut entries: Vec<HistoryEntry> = serde_json::from_value(rows.into())
        .map_err(|error| format!("cannot read the history of {name}: {error}"))?;
    // The server treats `*` in a name as a wildcard.
    entries.retain(|entry| entry.name() == *name);
    Ok(entries)
}

/// Returns the history of a configuration without its gray releases, newest first.
///
/// # Errors
/// There is no such history.
pub(super) async fn entries(
    ctx: &CommandContext,
    name: &ResourceName,
) -> Result<Vec<HistoryEntry>, String> {
    let mut entries = all_entries(ctx, name).await?;
    entries.retain(|entry| entry.gray_name.is_none());
    if entries.is_empty() { Err(name.not_found("history of configuration")) } else { Ok(entries) }
}

/// Returns the entry that stores the version at `revision`, or `None` if that version is current.
///
/// # Errors
/// The configuration did not exist at `revision`, or that part of its history has expired.
pub(super) async fn entry_at(
    ctx: &CommandContext,
    name: &ResourceName,
    revision: u64,
) -> Result<Option<HistoryEntry>, String> {
    let latest = ctx.server.get("/quorate/v1/events").await?.revision;
    if let Some(latest) = latest.filter(|latest| revision > *latest) {
        return Err(format!("revision {revision} does not exist: the latest revision is {latest}"));
    }
    let all = entries(ctx, name).await?;
    let next = all.iter().rfind(|entry| entry.revision > revision);
    let previous = all.iter().find(|entry| entry.revision <= revision);
    let absent = || format!("{name} did not exist at revision {revision}");
    match (next, previous) {
        (_, Some(previous)) if previous.operation == HistoryOperation::Remove => Err(absent()),
        (Some(next), _) if next.operation == HistoryOperation::Create => Err(absent()),
        (Some(next), None) => Err(format!(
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
) -> Result<String, String> {
    match entry_at(ctx, name, revision).await? {
        Some(entry) => Ok(entry.stored(ctx).await?.content),
        None => Ok(ctx.fetch_existing(name).await?.content().unwrap_or_default().to_owned()),
    }
}

/// Runs `config diff`. The result is unhealthy (exit code 1) if there are differences.
pub(super) async fn diff(
    ctx: &CommandContext,
    name: &ResourceName,
    other: DiffTarget,
) -> Result<CommandOutput, String> {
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
            unified_diff((&before, &old), (&title, content))
        }
        DiffTarget::Revision(revision) => {
            let old = content_at(ctx, name, revision).await?;
            unified_diff((&format!("{title} at revision {revision}"), &old), (&title, content))
        }
        DiffTarget::Config(_) | DiffTarget::File(_) if live.content().is_none() => {
            return Err(name.not_found("configuration"));
        }
        DiffTarget::Config(other) => {
            let hint = "to compare with a file, use --file";
            let other = ctx.name(&other)?;
            if other == *name {
                return Err(format!("cannot compare {name} with itself; {hint}"));
            }
            let new =
                ctx.fetch_existing(&other).await.map_err(|error| format!("{error}; {hint}"))?;
            unified_diff((&title, content), (&other.to_string(), new.content().unwrap_or_default()))
        }
        DiffTarget::File(ContentSource { file, encoding }) => {
            let new = text_file::read_content(&file, encoding.as_deref())?;
            let new = text_file::match_line_endings(&new, Some(content));
            unified_diff((&title, content), (&file.to_string_lossy(), &new))
        }
    };
    let healthy = text.is_empty();
    let report = json!({"equal": healthy, "difference": text});
    Ok(CommandOutput { is_success: healthy, text: ctx.format_result(&report, text) })
}

/// Runs `config history`. Each parameter in `query` ends in `&`.
pub(super) async fn history(
    ctx: &CommandContext,
    query: &str,
    limit: usize,
) -> Result<String, String> {
    let path = format!("/quorate/v1/history?{query}");
    let (rows, is_truncated) = ctx.rows(&path, "records", limit).await?;
    Ok(ctx.format_rows(&rows, |rows| {
        let mut lines = vec![row(["ID", "REVISION", "TIME", "BY", "CHANGE", "NAME"])];
        lines.extend(rows.iter().map(|it| {
            let gray = it["grayName"].as_str().map(|name| format!(" ({name})")).unwrap_or_default();
            let [id, revision, user, change] =
                ["id", "revision", "user", "operation"].map(|key| text(&it[key]));
            row([id, revision, format_time(&it["time"]), user, change, name_of(it) + &gray])
        }));
        format!("{}{}", table(&lines), truncation_note(is_truncated))
    }))
}
