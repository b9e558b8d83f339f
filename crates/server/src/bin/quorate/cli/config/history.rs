//! Reads and compares earlier versions of configurations.
//!
//! A history entry stores the version that its change replaced. An entry for a creation stores the
//! new version.

pub(super) mod list;

use std::path::PathBuf;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use quorate::api::native_types::config::{HistoryList, HistoryOperation, HistoryRow, VersionAt};
use serde::Deserialize;
use serde_json::{Value, json};

use super::diff::args::DiffArgs;
use super::diff::masked_diff::{LocalSide, StoredSide};
use super::diff::namespaces;
use crate::cli::applications::clients::config_not_found;
use crate::cli::context::CommandContext;
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::ResourceName;
use crate::client::response::{DataEnvelope, error_status};
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::text_file;

/// The version that a history entry stores.
#[derive(Deserialize)]
pub(super) struct StoredVersion {
    pub(super) content: String,
    #[serde(rename = "type")]
    pub(super) content_type: Option<String>,
}

impl StoredVersion {
    /// Reads the version that a history entry stores.
    pub(super) async fn read(ctx: &CommandContext, entry: &HistoryRow) -> Result<Self> {
        let name = config_of(entry);
        let id = entry.id;
        let path = format!("/v3/console/cs/history?{}&nid={id}", name.v3_query("dataId"));
        let response: DataEnvelope<Value> = ctx.server.get_json(&path).await?;
        serde_json::from_value(response.data)
            .with_context(|| format!("cannot read history entry {id} of {name}"))
    }

    /// Returns this version as one side of a diff.
    pub(super) fn side<'a>(&'a self, name: &'a ResourceName, label: &'a str) -> LocalSide<'a> {
        let content_type = self.content_type.as_deref();
        LocalSide { name, label, content: Some(&self.content), content_type }
    }
}

/// Returns the configuration that a history entry belongs to.
pub(super) fn config_of(entry: &HistoryRow) -> ResourceName {
    (&entry.name).into()
}

/// Returns the history of a configuration and its gray releases, newest first.
pub(super) async fn all_entries(
    ctx: &CommandContext,
    name: &ResourceName,
) -> Result<Vec<HistoryRow>> {
    let path = format!("/quorate/v1/history?{}&", name.query("dataId"));
    let mut entries: Vec<HistoryRow> = ctx.all_rows(&path).await?;
    // The server treats `*` in a name as a wildcard, so keep only exact matches.
    entries.retain(|entry| config_of(entry) == *name);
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
    let path = format!("/quorate/v1/history?{}&at={revision}&limit=1", name.query("dataId"));
    let Some(version) = ctx.server.get_json::<HistoryList>(&path).await?.version_at else {
        // The server omits a configuration that the user may not see.
        bail!(name.not_found("history of configuration"));
    };
    let trimmed = || {
        anyhow!(
            "cannot read {name} at revision {revision}: that part of its history was trimmed. \
             Use `quorate config restore --from` with a backup"
        )
    };
    match version {
        VersionAt::Current => Ok(None),
        VersionAt::Stored { history_id } => {
            let entry = all_entries(ctx, name).await?.into_iter().find(|it| it.id == history_id);
            entry.map(Some).ok_or_else(trimmed)
        }
        VersionAt::Absent => {
            // A name without any history is probably mistyped, and gets the error for that.
            entries(ctx, name).await?;
            bail!("{name} did not exist at revision {revision}")
        }
        VersionAt::Trimmed => Err(trimmed()),
        VersionAt::Unreadable => bail!(
            "cannot read {name} at revision {revision}: its history is corrupt on this node. Try \
             another node"
        ),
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
        Some(entry) => Ok(StoredVersion::read(ctx, &entry).await?.content),
        None => Ok(ctx.fetch_existing(name).await?.content().unwrap_or_default().to_owned()),
    }
}

/// The version that `config diff` compares a configuration against.
enum DiffTarget {
    Config(String),
    File {
        file: PathBuf,
        encoding: Option<String>,
    },
    /// The content at a revision.
    Revision(u64),
    /// The content before the last change.
    Last,
}

/// Runs `config diff`. The result has exit code 1 if there are differences.
pub(super) async fn diff(ctx: &CommandContext, args: DiffArgs) -> Result<CommandOutput> {
    let Some(name) = &args.name else {
        let [from, to] = [&args.namespaces.from, &args.namespaces.to]
            .map(|it| it.as_deref().unwrap_or_default());
        return namespaces::compare(ctx, from, to).await;
    };
    if args.namespaces.to.is_some() {
        let [from, to] = args.namespaces.resolve(ctx, name, None)?;
        return compare(ctx, &from, DiffTarget::Config(to.to_string())).await;
    }
    let target = match (args.other, args.file, args.revision) {
        (Some(name), ..) => DiffTarget::Config(name),
        (_, Some(file), _) => DiffTarget::File { file, encoding: args.encoding.encoding },
        (.., Some(revision)) => DiffTarget::Revision(revision),
        (None, None, None) => DiffTarget::Last,
    };
    compare(ctx, &ctx.name(name)?, target).await
}

async fn compare(
    ctx: &CommandContext,
    name: &ResourceName,
    other: DiffTarget,
) -> Result<CommandOutput> {
    let text = match ctx.fetch_current(name).await {
        Ok(live) => diff_content(ctx, name, &live, other).await?,
        // The user may still be allowed to see the masked view.
        Err(error) if error_status(&error) == Some(403) && !ctx.is_revealed => {
            match diff_masked_views(ctx, name, other).await {
                Err(masked) if error_status(&masked) != Some(403) => return Err(masked),
                Ok(Some(text)) => text,
                Ok(None) | Err(_) => return Err(error),
            }
        }
        Err(error) => return Err(error),
    };
    let is_equal = text.is_empty();
    let report = json!({"equal": is_equal, "difference": text});
    Ok(CommandOutput { is_success: is_equal, text: ctx.format_result(&report, text) })
}

async fn diff_content(
    ctx: &CommandContext,
    name: &ResourceName,
    live: &CurrentConfig,
    other: DiffTarget,
) -> Result<String> {
    let title = name.to_string();
    let current = live.side(name, &title);
    match other {
        DiffTarget::Last => {
            let entries = entries(ctx, name).await?;
            let Some(last) = entries.first() else { return Ok(String::new()) };
            let label = format!("{title} before revision {}", last.revision);
            if last.operation == HistoryOperation::Create {
                return ctx.local_diff(current.with(&label, None), current).await;
            }
            ctx.local_diff(StoredVersion::read(ctx, last).await?.side(name, &label), current).await
        }
        DiffTarget::Revision(revision) => {
            let Some(entry) = entry_at(ctx, name, revision).await? else {
                ensure!(live.content().is_some(), name.not_found("configuration"));
                return Ok(String::new());
            };
            let label = format!("{title} at revision {revision}");
            ctx.local_diff(StoredVersion::read(ctx, &entry).await?.side(name, &label), current)
                .await
        }
        DiffTarget::Config(_) | DiffTarget::File { .. } if live.content().is_none() => {
            bail!(config_not_found(ctx, name).await);
        }
        DiffTarget::Config(other) => {
            let hint = "to compare with a file, use --file";
            let is_qualified = other.ends_with(&format!("/{}/{}", name.group, name.name));
            let other = ctx.name(&other)?;
            if other == *name {
                bail!("cannot compare {name} with itself; {hint}");
            }
            let new = match ctx.fetch_existing(&other).await {
                // The user may still be allowed to see the masked view.
                Err(error) if error_status(&error) == Some(403) => {
                    return diff_masked_views(ctx, name, DiffTarget::Config(other.to_string()))
                        .await?
                        .ok_or(error);
                }
                new if is_qualified => new?,
                new => new.map_err(|error| anyhow!("{error:#}; {hint}"))?,
            };
            ctx.local_diff(current, new.side(&other, &other.to_string())).await
        }
        DiffTarget::File { file, encoding } => {
            let new = text_file::read_content(&file, encoding.as_deref())?;
            let new = text_file::match_line_endings(&new, live.content());
            ctx.local_diff(current, current.with(&file.to_string_lossy(), Some(&new))).await
        }
    }
}

/// Has the server compare the masked views. Returns `None` for a file, which needs the content.
async fn diff_masked_views(
    ctx: &CommandContext,
    name: &ResourceName,
    other: DiffTarget,
) -> Result<Option<String>> {
    let title = name.to_string();
    let current = StoredSide { name, label: &title, version: "current" };
    let absent = StoredSide { version: "absent", ..current };
    // Check the permission first: lists only omit what the user may not see.
    if ctx.stored_diff(absent, absent).await.is_err() {
        return Ok(None);
    }
    let (entry, label) = match other {
        DiffTarget::File { .. } => return Ok(None),
        DiffTarget::Config(other) => {
            let other = ctx.name(&other)?;
            let after = StoredSide { name: &other, label: &other.to_string(), version: "current" };
            return ctx.stored_diff(current, after).await.map(Some);
        }
        DiffTarget::Last => {
            let last = entries(ctx, name).await?.into_iter().next();
            let revision = last.as_ref().map_or(0, |last| last.revision);
            (last, format!("{title} before revision {revision}"))
        }
        DiffTarget::Revision(revision) => {
            (entry_at(ctx, name, revision).await?, format!("{title} at revision {revision}"))
        }
    };
    let version = match entry {
        None => return Ok(Some(String::new())),
        Some(entry) if entry.operation == HistoryOperation::Create => "absent".to_owned(),
        Some(entry) => format!("history:{}", entry.id),
    };
    ctx.stored_diff(StoredSide { name, label: &label, version: &version }, current).await.map(Some)
}
