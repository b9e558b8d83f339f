//! `quorate config history`: lists changes and the keys that they touched.

use anyhow::{Result, bail, ensure};
use quorate::api::native_types::config::{HistoryList, HistoryRollout, HistoryRow};
use quorate::codec::date::iso8601;
use quorate::codec::form::encoded;
use quorate::domain::config::key_history::{
    OldestChange, SkippedChanges, TouchKind, TouchedKey, TouchedKeys, UnknownKeys,
};

use super::config_of;
use crate::cli::context::paging::RowList;
use crate::cli::context::{CommandContext, masking_query};
use crate::client::resource_name::ResourceName;
use crate::client::response::Received;
use crate::terminal::output::{
    or_dash, plain_text, pluralize, print_error, row, table, truncation_note,
};

/// Maximum number of keys in a row of the table.
const MAX_LISTED_KEYS: usize = 3;
/// The indexes of the columns that are left out if no row has a value for them.
const KEYS_COLUMN: usize = 7;
const ROLLOUT_COLUMN: usize = 8;

pub(in crate::cli::config) async fn changes(
    ctx: &CommandContext,
    name: Option<ResourceName>,
    only_deleted: bool,
    limit: usize,
) -> Result<String> {
    let filter = match (name, ctx.group()) {
        (Some(name), _) => format!("{}&", name.query("dataId")),
        (None, Some(group)) => format!("{}group={}&", ctx.namespace_query(), encoded(group)),
        (None, None) => ctx.namespace_query(),
    };
    let deleted = if only_deleted { "removed=true&" } else { "" };
    let FetchedHistory { list: RowList { rows, is_truncated }, oldest, .. } =
        fetch(ctx, &format!("{filter}{deleted}keys=true"), limit).await?;
    if let Some(oldest) = oldest.filter(|_| !is_truncated) {
        note_start(oldest);
    }
    Ok(ctx.format_rows(&rows, |rows| {
        let mut lines = vec![row([
            "ID", "REVISION", "TIME", "BY", "ADDRESS", "CHANGE", "NAME", "KEYS", "ROLLOUT", "NOTE",
        ])];
        lines.extend(rows.iter().map(|it| {
            let gray = it.gray_name.as_ref().map(|name| format!(" ({name})")).unwrap_or_default();
            row([
                it.id.to_string(),
                it.revision.to_string(),
                iso8601(it.time),
                cell(it.user.as_deref()),
                cell(it.address.as_deref()),
                plain_text(&it.operation),
                format!("{}{gray}", config_of(it)),
                it.touched.as_ref().map(summary).unwrap_or_default(),
                it.rollout.as_ref().map(describe_rollout).unwrap_or_default(),
                it.note.clone().unwrap_or_default(),
            ])
        }));
        if rows.iter().all(|it| it.rollout.is_none()) {
            lines.iter_mut().for_each(|it| drop(it.remove(ROLLOUT_COLUMN)));
        }
        if rows.iter().all(|it| it.touched.is_none()) {
            lines.iter_mut().for_each(|it| drop(it.remove(KEYS_COLUMN)));
        }
        table(&lines) + truncation_note(is_truncated)
    }))
}

/// Runs `config history NAME --key KEY`.
pub(in crate::cli::config) async fn values(
    ctx: &CommandContext,
    name: &ResourceName,
    key: &str,
    limit: usize,
) -> Result<String> {
    ensure!(!key.trim().is_empty(), "--key needs the name of a key, such as db.url");
    let query = format!("{}&key={}", name.query("dataId"), encoded(key));
    let FetchedHistory { list: RowList { rows, is_truncated }, oldest, skipped } =
        fetch(ctx, &query, limit).await?;
    let Some(oldest) = oldest else { bail!(name.not_found("history of configuration")) };
    note_gaps(name, key, skipped, rows.is_empty());
    note_start(oldest);
    Ok(ctx.format_rows(&rows, |rows| {
        let mut lines =
            vec![row(["REVISION", "TIME", "BY", "KEY", "CHANGE", "VALUE", "PREVIOUS", "NOTE"])];
        lines.extend(rows.iter().flat_map(|it| value_lines(it)));
        table(&lines) + truncation_note(is_truncated)
    }))
}

/// Says which changes were not compared. Only if there are none, no rows mean no change.
fn note_gaps(name: &ResourceName, key: &str, skipped: SkippedChanges, is_empty: bool) {
    let note = match skipped {
        SkippedChanges { without_keys: count @ 1.., .. } => format!(
            "{} not compared, because {name} has no keys in those versions: its type or extension \
             must be yaml, properties, json or toml",
            pluralize(count, "change")
        ),
        _ if !is_empty => return,
        SkippedChanges { gray: 0, .. } => {
            format!(
                "no retained change of {name} touched a visible key that is or ends with {key:?}"
            )
        }
        SkippedChanges { gray, .. } => format!(
            "{} of gray releases not compared; no other change of {name} touched {key:?}",
            pluralize(gray, "change")
        ),
    };
    print_error(&format!("note: {note}"));
}

struct FetchedHistory {
    list: RowList<HistoryRow>,
    oldest: Option<OldestChange>,
    /// The sum for all pages.
    skipped: SkippedChanges,
}

async fn fetch(ctx: &CommandContext, query: &str, limit: usize) -> Result<FetchedHistory> {
    let path = format!("/quorate/v1/history?{query}&{}&", masking_query(ctx.is_revealed));
    let mut oldest = None;
    let mut uncompared = 0;
    let mut skipped = SkippedChanges::default();
    let inspect = |page: &HistoryList<Received<HistoryRow>>| {
        oldest = page.oldest;
        let SkippedChanges { without_keys, gray } = page.skipped.unwrap_or_default();
        skipped.without_keys += without_keys;
        skipped.gray += gray;
        uncompared += if page.is_busy { page.records.len() } else { 0 };
    };
    let list = ctx.inspected_rows::<HistoryRow>(&path, limit, None, inspect).await?;
    if uncompared > 0 {
        print_error(&format!(
            "warning: the server is too busy to compare the keys of {}; try again later",
            pluralize(uncompared, "change")
        ));
    }
    let reasons = list.rows.iter().filter_map(|it| it.touched.as_ref()?.unknown);
    let unparsed = reasons.filter(|it| *it == UnknownKeys::Unparsed).count();
    if unparsed > 0 {
        let changes = pluralize(unparsed, "change");
        print_error(&format!(
            "note: the keys of {changes} are unknown, because a version could not be parsed"
        ));
    }
    Ok(FetchedHistory { list, oldest, skipped })
}

/// Says that earlier changes are missing, unless the history begins with the creation.
fn note_start(OldestChange { revision, time, is_creation }: OldestChange) {
    if !is_creation {
        print_error(&format!(
            "note: the retained history goes back to revision {revision} at {}; earlier changes are \
             no longer stored",
            iso8601(time)
        ));
    }
}

fn cell(text: Option<&str>) -> String {
    or_dash(text.unwrap_or_default()).to_owned()
}

fn describe_rollout(HistoryRollout { id, approvers }: &HistoryRollout) -> String {
    if approvers.is_empty() {
        return id.to_string();
    }
    format!("{id}, approved by {}", approvers.join(", "))
}

fn summary(touched: &TouchedKeys) -> String {
    let keys = touched.keys.iter().take(MAX_LISTED_KEYS).map(
        |TouchedKey { key, change, .. }| match change {
            TouchKind::Added => format!("+{key}"),
            TouchKind::Changed => key.clone(),
            TouchKind::Removed => format!("-{key}"),
            TouchKind::NotCompared => format!("{key} (not compared)"),
        },
    );
    keys.chain(remainder(touched, MAX_LISTED_KEYS)).collect::<Vec<_>>().join(", ")
}

/// Describes what a list of the first `shown` keys leaves out.
fn remainder(touched: &TouchedKeys, shown: usize) -> Option<String> {
    let more = (touched.total > shown).then(|| format!("and {} more", touched.total - shown));
    touched.unknown.map(|it| format!("({})", plain_text(&it))).or(more)
}

fn value_lines(entry: &HistoryRow) -> Vec<Vec<String>> {
    let Some(touched) = &entry.touched else { return Vec::new() };
    let line = |key: &str, change: &str, values: [Option<&str>; 2]| {
        let [after, before] = values.map(|it| it.unwrap_or("-"));
        let note = entry.note.as_deref().unwrap_or_default();
        let user = cell(entry.user.as_deref());
        row([
            &*entry.revision.to_string(),
            &iso8601(entry.time),
            &user,
            key,
            change,
            after,
            before,
            note,
        ])
    };
    let lines = touched.keys.iter().map(|it| {
        let is_compared = it.change != TouchKind::NotCompared;
        let change = if is_compared { plain_text(&it.change) } else { "(not compared)".to_owned() };
        line(&it.key, &change, [it.after.as_deref(), it.before.as_deref()])
    });
    let rest = remainder(touched, touched.keys.len());
    lines.chain(rest.map(|it| line(&it, "-", [None; 2]))).collect()
}
