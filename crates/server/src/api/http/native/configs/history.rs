//! Lists the history of all configurations.

use quorate_core::command::Cause;
use quorate_core::model::history::Operation;
use quorate_core::time::Revision;

use crate::api::http::native::pipeline::parameters::invalid_cursor;
use crate::api::http::native::pipeline::reply::{Json, NativeResult, bad_request};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::response::EarlyResponse;
use crate::api::native_types::config::{HistoryList, HistoryOperation, HistoryRow, VersionAt};
use crate::domain::config::history::{self, HistoryFilter, LoadedEntry};
use crate::domain::config::kind::ConfigKind;
use crate::domain::config::restore::past_state::{PastVersion, UnknownReason, version_at};
use crate::domain::config::search::TextMatcher;

/// The default and the maximum number of entries per response.
const DEFAULT_AND_MAX_LIMIT: (usize, usize) = (50, 200);

/// Lists config changes.
pub(crate) async fn list(request: NativeRequest) -> NativeResult<Json<HistoryList>> {
    let state = request.snapshot();
    let caller = request.caller().clone();
    let parameters = &request.parameters()?;
    let like = |name| {
        Ok::<_, EarlyResponse>(TextMatcher::like(&parameters.text(name)?.unwrap_or_default()))
    };
    let before = parameters.text("after")?;
    let parse_revision = |name| {
        let revision = parameters.text(name)?.map(|text| text.trim().parse::<u64>()).transpose();
        revision.map_err(|_| bad_request(&format!("{name} must be a non-negative integer")))
    };
    let revision = parse_revision("revision")?;
    let at = match parse_revision("at")? {
        // As with the entries, a config that the caller may not see is omitted.
        Some(at) => Some((parameters.key()?, at)).filter(|(key, _)| caller.can_list_masked(key)),
        None => None,
    };
    let filter = HistoryFilter {
        revision,
        namespace: parameters.namespace()?,
        group: like("group")?,
        data_id: like("dataId")?,
        name: parameters.name_filter()?,
        kinds: parameters.kinds()?,
        is_removed: parameters.choice("removed", [("false", false), ("true", true)])?,
        before: before.map(|text| text.parse().map_err(|_| invalid_cursor())).transpose()?,
        limit: parameters.number("limit", DEFAULT_AND_MAX_LIMIT.0, DEFAULT_AND_MAX_LIMIT.1)?,
    };
    let ((records, next), located) = request
        .scan(move |_, cancellation| {
            let located = at
                .map(|(key, at)| version_at(&state, &key, Revision(at)).map(|it| to_location(&it)));
            (history::scan_page(&state, &caller, &filter, cancellation), located)
        })
        .await?;
    // `total` is the number of changes that the revision made. A client that receives fewer entries
    // knows that the others have expired or that it may not read them.
    let total = records.iter().filter_map(|(_, entry)| Some(entry.as_ref()?.parts)).max();
    request.reply(&HistoryList {
        records: records.iter().map(to_row).collect(),
        next: next.map(|id| id.to_string()),
        revision_changes: total.filter(|total| revision.is_some() && *total > 0).map(u64::from),
        version_at: located.transpose().map_err(|reason| bad_request(&reason.to_string()))?,
    })
}

/// Keeps only the location of a version, because the caller may lack permission for its content.
const fn to_location(version: &PastVersion) -> VersionAt {
    match version {
        PastVersion::Current(_) => VersionAt::Current,
        PastVersion::Stored { history_id, .. } => VersionAt::Stored { history_id: *history_id },
        PastVersion::Absent => VersionAt::Absent,
        PastVersion::Unknown(UnknownReason::Trimmed) => VersionAt::Trimmed,
        PastVersion::Unknown(UnknownReason::Unreadable) => VersionAt::Unreadable,
    }
}

/// Formats an entry as a row. Fields that cannot be read from a corrupt record are null.
fn to_row((entry, summary): &LoadedEntry) -> HistoryRow {
    let operation = match entry.operation {
        Operation::Insert => HistoryOperation::Create,
        Operation::Update => HistoryOperation::Update,
        Operation::Delete => HistoryOperation::Remove,
    };
    let kind = summary.as_ref().map_or(ConfigKind::by_name(entry.key.parts()), |it| it.kind);
    let content_type = summary.as_ref().and_then(|summary| summary.content_type);
    let digest = summary.as_ref().and_then(|summary| summary.digest);
    let (cause, rollback_of) = match summary.as_ref().map(|summary| summary.cause) {
        Some(Cause::Publish) => (Some("publish"), None),
        Some(Cause::Import) => (Some("import"), None),
        Some(Cause::Clone) => (Some("clone"), None),
        Some(Cause::Restore) => (Some("restore"), None),
        Some(Cause::Rollback { history_id: rollback_of }) => (Some("rollback"), Some(rollback_of)),
        None => (None, None),
    };
    let source = summary.as_ref().map(|summary| &summary.source);
    HistoryRow {
        name: (&entry.key).into(),
        kind: kind.as_str().to_owned(),
        registry_name: summary.as_ref().and_then(|summary| summary.registry_name.clone()),
        id: entry.id,
        operation,
        gray_name: entry.gray_name().map(str::to_owned),
        md5: digest.map(|digest| digest.md5.to_string()),
        r#type: content_type.map(|it| it.as_str().to_owned()),
        bytes: digest.map(|digest| digest.bytes),
        revision: entry.revision.0,
        time: entry.time.0,
        user: source.map(|source| source.user.clone()),
        address: source.map(|source| source.ip.clone()),
        cause: cause.map(str::to_owned),
        rollback_of,
        note: source.map(|source| source.note.clone()),
    }
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn list() -> OperationSpec {
        OperationSpec::new(
            Tag::Configs,
            "listHistory",
            "List history entries of all configs, newest first",
        )
        .params(Param::config_filters())
        .param(Param::config_kinds())
        .param(
            Param::flag(
                "removed",
                "If true, list only the latest deletion of each config that no longer exists",
            )
            .default(false),
        )
        .param(Param::integer("revision", "Return only the entries written by this revision"))
        .param(Param::integer(
            "at",
            "Also locate the version that one config had at this revision. Requires group \
             and dataId without wildcards.",
        ))
        .param(Param::bounded(
            "limit",
            DEFAULT_AND_MAX_LIMIT,
            "Maximum number of entries to return",
        ))
        .param(Param::after())
        .response(200, "One page of history. A short page is not necessarily the last; check next.")
    }
}
