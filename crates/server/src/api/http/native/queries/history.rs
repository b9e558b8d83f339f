//! Lists the history of all configurations.

use quorate_core::command::Cause;
use quorate_core::model::history::{HistoryPayload, Operation};
use serde_json::{Value, json};

use super::{ViewParameters, bad_request, invalid_cursor, row, scan};
use crate::api::http::response::EarlyResponse;
use crate::api::state::App;
use crate::auth::Caller;
use crate::domain::config::history::{self, HistoryFilter, LoadedEntry};
use crate::domain::config::search::TextMatcher;

/// The default and the maximum number of entries per response.
const DEFAULT_AND_MAX_LIMIT: (usize, usize) = (50, 200);

pub(super) async fn handle(
    app: &App,
    caller: Caller,
    parameters: &ViewParameters<'_>,
) -> Result<Value, EarlyResponse> {
    let like = |name| {
        Ok::<_, EarlyResponse>(TextMatcher::like(&parameters.text(name)?.unwrap_or_default()))
    };
    let before = parameters.text("after")?;
    let revision = parameters.text("revision")?.map(|text| text.trim().parse()).transpose();
    let revision = revision.map_err(|_| bad_request("revision must be a non-negative integer"))?;
    let filter = HistoryFilter {
        revision,
        namespace: parameters.namespace()?,
        group: like("group")?,
        data_id: like("dataId")?,
        is_removed: parameters.choice("removed", [("false", false), ("true", true)])?,
        before: before.map(|text| text.parse().map_err(|_| invalid_cursor())).transpose()?,
        limit: parameters.number("limit", DEFAULT_AND_MAX_LIMIT.0, DEFAULT_AND_MAX_LIMIT.1)?,
    };
    let (records, next) = scan(app, move |app, cancellation| {
        history::scan_page(&app.node, &caller, &filter, cancellation)
    })
    .await?;
    let rows: Vec<Value> = records.iter().map(to_row).collect();
    let mut page = json!({"records": rows, "next": next.map(|id| id.to_string())});
    // The total lets a client detect entries that have expired or that the caller cannot read.
    let total = records.iter().filter_map(|(_, entry)| Some(entry.as_ref()?.parts)).max();
    if let (Some(page), Some(_), Some(total @ 1..)) = (page.as_object_mut(), revision, total) {
        page.insert("revisionChanges".to_owned(), total.into());
    }
    Ok(page)
}

/// Formats an entry as a row. Fields that cannot be read from a corrupt record are null.
fn to_row((entry, full_record): &LoadedEntry) -> Value {
    let operation = match entry.operation {
        Operation::Insert => "create",
        Operation::Update => "update",
        Operation::Delete => "remove",
    };
    let payload = full_record.as_ref().map(|full_record| &full_record.payload);
    let (kind, bytes) = match payload {
        Some(HistoryPayload::Formal(config)) => {
            (Some(config.content_type().as_str()), Some(config.content_bytes()))
        }
        Some(HistoryPayload::Gray(gray)) => (None, Some(gray.content.len())),
        None => (None, None),
    };
    let (cause, rollback_of) = match full_record.as_ref().map(|full_record| full_record.cause) {
        Some(Cause::Publish) => (Some("publish"), None),
        Some(Cause::Import) => (Some("import"), None),
        Some(Cause::Clone) => (Some("clone"), None),
        Some(Cause::Rollback { history_id: rollback_of }) => (Some("rollback"), Some(rollback_of)),
        None => (None, None),
    };
    row(
        &entry.key,
        json!({
            "id": entry.id,
            "operation": operation,
            "grayName": entry.gray_name,
            "md5": payload.map(|payload| payload.md5().to_string()),
            "type": kind,
            "bytes": bytes,
            "revision": entry.revision.0,
            "time": entry.time.0,
            "user": full_record.as_ref().map(|full_record| &full_record.source.user),
            "address": full_record.as_ref().map(|full_record| &full_record.source.ip),
            "cause": cause,
            "rollbackOf": rollback_of,
        }),
    )
}
