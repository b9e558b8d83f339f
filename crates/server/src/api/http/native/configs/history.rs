//! Lists the history of all configurations.

use quorate_core::command::Cause;
use quorate_core::key::GroupKey;
use quorate_core::model::history::Operation;
use quorate_core::time::Revision;

use crate::api::http::native::pipeline::parameters::{invalid_cursor, key_name};
use crate::api::http::native::pipeline::reply::{Json, NativeResult, bad_request, scan_failed};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::response::EarlyResponse;
use crate::api::native_types::config::{
    HistoryList, HistoryOperation, HistoryRollout, HistoryRow, VersionAt,
};
use crate::api::state::ScanError;
use crate::audit::{Actor, AuditLog};
use crate::auth::{Allowed, Caller, Masked, Read};
use crate::document::key_name::KeyName;
use crate::domain::config::history::{self, HistoryFilter, LoadedEntry};
use crate::domain::config::key_history::{self, TouchQuery, TouchedKeys, UnknownKeys};
use crate::domain::config::masking::{DefaultMasking, RevealAuditor};
use crate::domain::config::restore::past_state::{PastVersion, UnknownReason, version_at};
use crate::domain::config::search::TextMatcher;
use crate::domain::operation::config_kind::ConfigKind;
use crate::domain::operation::page_timer::PageTimer;
use crate::domain::operation::query_snapshot::QuerySnapshot;
use crate::domain::operation::scan_cancellation::Cancellation;
use crate::domain::rollout::origin::RolloutOrigins;

/// The default and the maximum number of entries per response.
const DEFAULT_AND_MAX_LIMIT: (usize, usize) = (50, 200);

/// Lists config changes.
pub(crate) async fn list(request: NativeRequest) -> NativeResult<Json<HistoryList>> {
    let state = request.snapshot();
    let keys = KeyListing::parse(&request)?;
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
    let ((records, next), origins, located, state) = request
        .scan(move |_, cancellation| {
            let located = at
                .map(|(key, at)| version_at(&state, &key, Revision(at)).map(|it| to_location(&it)));
            let page = history::scan_page(&state, &caller, &filter, cancellation);
            let entries = page.0.iter().map(|(entry, _)| &**entry);
            let origins = RolloutOrigins::find_visible(&state, &caller, entries);
            (page, origins, located, state)
        })
        .await?;
    // `total` is the number of changes that the revision made. A client that receives fewer entries
    // knows that the others have expired or that it may not read them.
    let total = records.iter().filter_map(|(_, entry)| Some(entry.as_ref()?.parts)).max();
    let config = keys.as_ref().and_then(|it| it.config.as_ref());
    let list = HistoryList {
        records: records.iter().map(|entry| to_row(entry, &origins)).collect(),
        next: next.map(|id| id.to_string()),
        revision_changes: total.filter(|total| revision.is_some() && *total > 0).map(u64::from),
        skipped: None,
        version_at: located.transpose().map_err(|reason| bad_request(&reason.to_string()))?,
        oldest: config.and_then(|key| key_history::oldest_change(&state, key)),
        is_busy: false,
    };
    let Some(keys) = keys else { return request.reply(&list) };
    let without_keys = list.clone();
    let is_by_key = keys.only.is_some();
    let job = request.app.scan_documents(move |app, cancellation| {
        keys.add_to(list, &records, &state, &app.audit, cancellation)
    });
    match job.await {
        Err(ScanError::Overloaded) => request.reply(&mark_uncompared(without_keys, is_by_key)),
        list => request.reply(&list.map_err(scan_failed)?),
    }
}

/// Marks the keys of each change as unknown. The rows say that they are unavailable, and `is_busy`
/// gives the cause.
fn mark_uncompared(mut list: HistoryList, is_by_key: bool) -> HistoryList {
    let unknown = TouchedKeys { unknown: Some(UnknownKeys::Unavailable), ..TouchedKeys::default() };
    list.records.retain_mut(|row| {
        row.touched = row.gray_name.is_none().then(|| unknown.clone());
        row.touched.is_some() || !is_by_key
    });
    HistoryList { is_busy: !list.records.is_empty(), ..list }
}

/// A request for the keys that each listed change touched.
struct KeyListing {
    caller: Caller,
    /// The config, if the request names exactly one.
    config: Option<Allowed<Masked, GroupKey>>,
    only: Option<KeyName>,
    revealer: Option<Actor>,
    default: DefaultMasking,
}

impl KeyListing {
    fn parse(request: &NativeRequest) -> NativeResult<Option<Self>> {
        let parameters = request.parameters()?;
        let only = parameters.text("key")?.as_deref().map(key_name).transpose()?;
        if only.is_none() && !parameters.choice("keys", [("false", false), ("true", true)])? {
            return Ok(None);
        }
        let caller = request.caller().clone();
        let revealer = parameters.is_reveal()?.then(|| request.actor());
        // Without a namespace, the list covers all of them.
        let key = parameters.namespace()?.map(|_| parameters.key());
        let key = match key.unwrap_or_else(|| Err(bad_request("key requires a namespace"))) {
            key if only.is_some() => Some(key?),
            key => key.ok().filter(|key| caller.can_list_masked(key)),
        };
        if let Some(key) = key.as_ref().filter(|_| only.is_some() && revealer.is_some()) {
            caller.authorize::<Read, _>(key.clone())?;
        }
        let config = key.map(|key| caller.authorize_masked(key)).transpose()?;
        let default = parameters.default_masking()?;
        Ok(Some(Self { caller, config, only, revealer, default }))
    }

    /// Adds the keys to each row, and ends the page early if that takes too long. Blocking.
    fn add_to(
        self,
        mut list: HistoryList,
        entries: &[LoadedEntry],
        state: &QuerySnapshot,
        audit: &AuditLog,
        cancellation: &Cancellation,
    ) -> HistoryList {
        let timer = PageTimer::start(cancellation);
        let auditor = self.revealer.map(|actor| RevealAuditor { audit, actor });
        let mut query =
            TouchQuery::new(&self.caller, self.only.as_ref(), auditor.as_ref(), self.default);
        for (row, (entry, _)) in std::mem::take(&mut list.records).into_iter().zip(entries) {
            let touched = query.compare(state, entry);
            if query.only.is_none()
                || touched.as_ref().is_some_and(|it| it.total > 0 || it.unknown.is_some())
            {
                list.records.push(HistoryRow { touched, ..row });
            }
            if timer.is_over() {
                list.next = Some(entry.id.to_string());
                break;
            }
        }
        list.skipped = query.only.map(|_| query.skipped);
        let superseded = query.superseded(state);
        list.records.retain(|it| !superseded.contains(&it.id));
        list
    }
}

/// Keeps only the location of a version, because the caller may lack permission for its content.
pub(super) const fn to_location(version: &PastVersion) -> VersionAt {
    match version {
        PastVersion::Current(_) => VersionAt::Current,
        PastVersion::Stored { history_id, .. } => VersionAt::Stored { history_id: *history_id },
        PastVersion::Absent => VersionAt::Absent,
        PastVersion::Unknown(UnknownReason::Trimmed) => VersionAt::Trimmed,
        PastVersion::Unknown(UnknownReason::Unreadable) => VersionAt::Unreadable,
    }
}

/// Formats an entry as a row. Fields that cannot be read from a corrupt record are null.
fn to_row((entry, summary): &LoadedEntry, origins: &RolloutOrigins) -> HistoryRow {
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
        touched: None,
        rollout: origins.of(entry).map(|stored| HistoryRollout {
            id: stored.rollout.id,
            approvers: stored.rollout.approvals.iter().map(|it| it.person.name.clone()).collect(),
        }),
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
        .param(Param::flag("keys", "Also list the keys that each change touched").default(false))
        .param(Param::text(
            "key",
            "List only the changes that may have touched this key or one below it, with the values. \
             If no key has this full path, its end is enough. Requires namespace, and group and \
             dataId without wildcards.",
        ))
        .param(Param::reveal())
        .param(Param::mask())
        .param(Param::bounded(
            "limit",
            DEFAULT_AND_MAX_LIMIT,
            "Maximum number of entries to return",
        ))
        .param(Param::after())
        .response(200, "One page of history. A short page is not necessarily the last; check next.")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uncompared_list_keeps_every_change_that_may_have_touched_a_key() {
        let gray = HistoryRow { gray_name: Some("beta".to_owned()), ..HistoryRow::default() };
        let records = vec![HistoryRow::default(), gray];
        let list = HistoryList { records, next: Some("7".to_owned()), ..HistoryList::default() };
        let unavailable = Some(UnknownKeys::Unavailable);
        for (is_by_key, expected) in [(false, &[unavailable, None][..]), (true, &[unavailable])] {
            let marked = mark_uncompared(list.clone(), is_by_key);
            let reasons = marked.records.iter().map(|it| it.touched.as_ref()?.unknown);
            assert_eq!(Vec::from_iter(reasons), expected);
            assert!(marked.is_busy && marked.next == list.next);
        }
    }
}
