//! Lists the history of all configurations.

use quorate_core::command::Cause;
use quorate_core::kind::history::{Kept, Operation};
use serde_json::{Value, json};

use super::super::response::Refused;
use super::{ViewParameters, bad, no_place, row, walk};
use crate::access::Caller;
use crate::app::App;
use crate::operations::history::{self, HistoryFilter, WholeRecord};
use crate::operations::search::TextMatcher;

/// The default and the maximum number of entries per response.
const RECORDS: (usize, usize) = (50, 200);

pub(super) async fn answer(
    app: &App,
    caller: Caller,
    parameters: &ViewParameters<'_>,
) -> Result<Value, Refused> {
    let like =
        |name| Ok::<_, Refused>(TextMatcher::like(&parameters.text(name)?.unwrap_or_default()));
    let before = parameters.text("after")?;
    let revision = parameters.text("revision")?.map(|text| text.trim().parse()).transpose();
    let revision = revision.map_err(|_| bad("revision must be a non-negative integer"))?;
    let wanted = HistoryFilter {
        revision,
        within: parameters.namespace()?,
        group: like("group")?,
        data_id: like("dataId")?,
        is_removed: parameters.choice("removed", [("false", false), ("true", true)])?,
        before: before.map(|text| text.parse().map_err(|_| no_place())).transpose()?,
        most: parameters.number("limit", RECORDS.0, RECORDS.1)?,
    };
    let (records, next) =
        walk(app, move |app, is_waited| history::step(&app.node, &caller, &wanted, is_waited))
            .await?;
    let rows: Vec<Value> = records.iter().map(shown).collect();
    let mut page = json!({"records": rows, "next": next.map(|id| id.to_string())});
    // The total lets a client detect entries that have expired or that the caller cannot read.
    let total = records.iter().filter_map(|(_, entry)| Some(entry.as_ref()?.parts)).max();
    if let (Some(page), Some(_), Some(total @ 1..)) = (page.as_object_mut(), revision, total) {
        page.insert("revisionChanges".to_owned(), total.into());
    }
    Ok(page)
}

/// Formats an entry as a row. Fields that cannot be read from a corrupt record are null.
fn shown((stub, whole): &WholeRecord) -> Value {
    let operation = match stub.operation {
        Operation::Insert => "create",
        Operation::Update => "update",
        Operation::Delete => "remove",
    };
    let kept = whole.as_ref().map(|whole| &whole.kept);
    let (kind, bytes) = match kept {
        Some(Kept::Formal(datum)) => {
            (Some(datum.content_type().as_str()), Some(datum.content_bytes()))
        }
        Some(Kept::Gray(gray)) => (None, Some(gray.content.len())),
        None => (None, None),
    };
    let (cause, of) = match whole.as_ref().map(|whole| whole.cause) {
        Some(Cause::Publish) => (Some("publish"), None),
        Some(Cause::Import) => (Some("import"), None),
        Some(Cause::Clone) => (Some("clone"), None),
        Some(Cause::Rollback { of }) => (Some("rollback"), Some(of)),
        None => (None, None),
    };
    row(
        &stub.key,
        json!({
            "id": stub.id,
            "operation": operation,
            "grayName": stub.gray_name,
            "md5": kept.map(|kept| kept.md5().to_string()),
            "type": kind,
            "bytes": bytes,
            "revision": stub.revision.0,
            "time": stub.time.0,
            "user": whole.as_ref().map(|whole| &whole.writer.user),
            "address": whole.as_ref().map(|whole| &whole.writer.ip),
            "cause": cause,
            "rollbackOf": of,
        }),
    )
}
