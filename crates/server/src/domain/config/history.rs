//! Lists and reads configuration history. The `rollback` module performs rollbacks.
//!
//! History payloads are stored on disk, so [`read`] and [`content_after`] block.

use std::sync::Arc;

use quorate_core::command::{Cause, WriteSource};
use quorate_core::content::ContentType;
use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::model::history::{HistoryPayload, HistoryRecord, Operation};
use quorate_core::store::{HistoryEntry, State};
use quorate_core::time::Revision;
use quorate_raft::node::Node;

use super::masking::ContentDigest;
use super::search::{TextMatcher, matches_name};
use crate::auth::{Allowed, Caller, Read};
use crate::domain::operation::config_kind::ConfigKind;
use crate::domain::operation::error::OperationError;
use crate::domain::operation::key_ranges::KeyRanges;
use crate::domain::operation::paging::Page;
use crate::domain::operation::query_snapshot::QuerySnapshot;
use crate::domain::operation::scan_cancellation::Cancellation;

/// Maximum number of entries that a page takes from the index by key. Each page sorts all of them, so
/// a query that covers more scans the history in order instead.
const MAX_INDEXED_ENTRIES: usize = 4096;
/// The size of the records after which a page ends. Each record holds a configuration's content.
const MAX_PAGE_BYTES: usize = 32 << 20;

/// Returns one page of a configuration's history, newest first.
pub(crate) fn list(
    node: &Node,
    key: &Allowed<Read, GroupKey>,
    page_number: usize,
    page_size: usize,
) -> Page<Arc<HistoryEntry>> {
    let state = node.store().snapshot();
    let all: Vec<_> = state.config_history(key).cloned().collect();
    Page::select(all, page_number, page_size)
}

/// Selects one page of the history of all configurations, including deleted ones.
#[derive(Debug, Clone)]
pub(crate) struct HistoryFilter {
    pub(crate) namespace: Option<NamespaceId>,
    pub(crate) group: TextMatcher,
    pub(crate) data_id: TextMatcher,
    /// A lowercase substring or glob that the data ID or group must match ([`matches_name`]).
    pub(crate) name: String,
    /// The kinds to list. Empty means all.
    pub(crate) kinds: Vec<ConfigKind>,
    /// Whether to return only the latest deletion of each configuration that no longer exists.
    pub(crate) is_removed: bool,
    /// If set, only the history entries that this revision wrote are returned.
    pub(crate) revision: Option<u64>,
    /// The history ID before which the page starts, as returned with the previous page.
    pub(crate) before: Option<u64>,
    pub(crate) limit: usize,
}

/// A history index entry and a summary of its record, or `None` if the record is unreadable.
pub(crate) type LoadedEntry = (Arc<HistoryEntry>, Option<RecordSummary>);

/// A history record without its content.
#[derive(Debug)]
pub(crate) struct RecordSummary {
    pub(crate) kind: ConfigKind,
    /// The name of the MCP server or agent, which the registry stores as the application.
    pub(crate) registry_name: Option<String>,
    /// `None` for a gray release.
    pub(crate) content_type: Option<ContentType>,
    /// `None` if the caller may see only the masked view.
    pub(crate) digest: Option<ContentDigest>,
    pub(crate) source: WriteSource,
    pub(crate) cause: Cause,
    pub(crate) parts: u32,
}

impl RecordSummary {
    fn new(record: &HistoryRecord, caller: &Caller) -> Self {
        let HistoryRecord { key, payload, source, cause, parts, .. } = record;
        let kind = ConfigKind::of(key, &payload.content());
        let formal = match payload {
            HistoryPayload::Formal(config) => Some(config),
            HistoryPayload::Gray(_) => None,
        };
        let content_type = formal.map(|config| config.content_type());
        let app = formal.filter(|_| kind.is_registry()).map(|config| config.detail().app);
        let registry_name = app.filter(|name| !name.is_empty());
        let digest = ContentDigest { md5: payload.md5(), bytes: payload.content().len() };
        let digest = digest.if_readable(caller, key);
        Self {
            kind,
            registry_name,
            content_type,
            digest,
            source: source.clone(),
            cause: *cause,
            parts: *parts,
        }
    }
}

/// Returns one page of history entries, newest first, and the next cursor. A page can have fewer
/// than `limit` entries if its records are large, but only the last page can be empty.
pub(crate) fn scan_page(
    QuerySnapshot { state }: &QuerySnapshot,
    caller: &Caller,
    filter: &HistoryFilter,
    cancellation: &Cancellation,
) -> (Vec<LoadedEntry>, Option<u64>) {
    let HistoryFilter { namespace, group, data_id, name, kinds, is_removed, revision, .. } = filter;
    let has_kind = |kind| kinds.is_empty() || kinds.contains(&kind);
    let is_match = |entry: &HistoryEntry| {
        let parts @ [key_namespace, key_group, key_data_id] = entry.key.parts();
        let may_have_kind = || {
            let named = ConfigKind::by_name(parts);
            // Only the content, which is on disk, tells an agent's document from an ordinary config.
            has_kind(named) || named == ConfigKind::Agent
        };
        namespace.as_ref().is_none_or(|it| it.as_str() == key_namespace)
            && group.matches(key_group)
            && data_id.matches(key_data_id)
            && matches_name(name, &entry.key)
            && (!is_removed || is_last_removal(state, entry))
            && caller.can_list_masked(&entry.key)
            && may_have_kind()
    };
    let mut page = Vec::new();
    let mut bytes = 0;
    let all = cancellation.until_canceled(candidates(state, caller, filter));
    let all = all.take_while(|entry| revision.is_none_or(|revision| entry.revision.0 == revision));
    let mut all = all.filter(|entry| is_match(entry));
    while let Some(entry) = all.next() {
        bytes += entry.bytes();
        let summary = read(entry).ok().map(|record| RecordSummary::new(&record, caller));
        let named = ConfigKind::by_name(entry.key.parts());
        if has_kind(summary.as_ref().map_or(named, |summary| summary.kind)) {
            page.push((Arc::clone(entry), summary));
        }
        if page.len() >= filter.limit || bytes >= MAX_PAGE_BYTES && !page.is_empty() {
            return (page, all.next().map(|_| entry.id));
        }
    }
    (page, None)
}

/// Iterates over the entries that may match, newest first. It skips those before the cursor, and
/// those that are newer than the requested revision.
fn candidates<'a>(
    state: &'a State,
    caller: &Caller,
    filter: &HistoryFilter,
) -> Box<dyn Iterator<Item = &'a Arc<HistoryEntry>> + 'a> {
    let HistoryFilter { namespace, group, data_id, revision, before, .. } = filter;
    let newer = revision.and_then(|revision| state.history_after(Revision(revision)).next());
    let end = before.unwrap_or(u64::MAX).min(newer.map_or(u64::MAX, |entry| entry.id));
    let ranges = KeyRanges::new(caller, namespace.as_ref(), [group.pattern(), data_id.pattern()]);
    let ids = ranges.iter().flat_map(|range| state.history_ids_in_range(range));
    let mut ids: Vec<_> = ids.take(MAX_INDEXED_ENTRIES + 1).collect();
    if ids.len() > MAX_INDEXED_ENTRIES {
        return Box::new(state.history_before(end));
    }
    ids.retain(|id| *id < end);
    ids.sort_unstable();
    Box::new(ids.into_iter().rev().filter_map(move |id| state.history(id)))
}

/// Returns true if the entry is the deletion of a configuration that has not been published since.
fn is_last_removal(state: &State, entry: &HistoryEntry) -> bool {
    entry.operation == Operation::Delete
        && entry.gray_name().is_none()
        && state.config(&entry.key).is_none()
        && state.config_history(&entry.key).find(|it| it.gray_name().is_none()).map(|it| it.id)
            == Some(entry.id)
}

/// Returns the entry with this ID, if the caller may read its configuration.
pub(crate) fn record(node: &Node, caller: &Caller, id: u64) -> Option<Arc<HistoryEntry>> {
    let record = node.store().snapshot().history(id).cloned();
    record.filter(|record| caller.can_list(&record.key))
}

/// Reads the full record from disk.
///
/// # Errors
/// Returns [`OperationError::History`] if the record cannot be read.
pub(crate) fn read(entry: &HistoryEntry) -> Result<Arc<HistoryRecord>, OperationError> {
    entry.read().map_err(|error| {
        tracing::error!(%error, "cannot read history record");
        OperationError::History
    })
}

/// Returns the newest history entry that holds an earlier version of the config, which is an update
/// or a deletion. Gray releases are ignored.
pub(crate) fn previous(node: &Node, key: &Allowed<Read, GroupKey>) -> Option<Arc<HistoryEntry>> {
    let state = node.store().snapshot();
    let is_previous_version = |entry: &&Arc<HistoryEntry>| {
        entry.operation != Operation::Insert && entry.gray_name().is_none()
    };
    state.config_history(key).find(is_previous_version).cloned()
}

/// Returns the version that replaced the one stored in `record`. It comes from the next history
/// entry of the formal config or of the same gray release, or is the current content if there is no
/// such entry.
///
/// # Errors
/// Returns [`OperationError::History`] if a record cannot be read.
pub(crate) fn content_after(
    node: &Node,
    record: &HistoryEntry,
) -> Result<Option<HistoryPayload>, OperationError> {
    let state = node.store().snapshot();
    let is_newer_version = |other: &&Arc<HistoryEntry>| {
        other.id > record.id && other.gray_name() == record.gray_name()
    };
    // Find the oldest of the newer entries.
    match state.config_history(&record.key).rev().find(is_newer_version) {
        Some(newer) => Ok(Some(read(newer)?.payload.clone())),
        None => Ok(current_content(&state, record)),
    }
}

fn current_content(state: &State, record: &HistoryEntry) -> Option<HistoryPayload> {
    match record.gray_name() {
        None => state.config(&record.key).cloned().map(HistoryPayload::Formal),
        Some(name) => {
            let gray = state.gray_releases(&record.key).and_then(|releases| releases.get(name));
            gray.cloned().map(HistoryPayload::Gray)
        }
    }
}

/// Returns up to `limit` entries written since `since_ms` with an ID above `after_id`, newest first.
/// The caller must check the permission for each key that it reveals.
pub(crate) fn recent_unchecked(
    node: &Node,
    since_ms: u64,
    after_id: u64,
    limit: usize,
) -> Vec<Arc<HistoryEntry>> {
    node.store().with_state(|state| {
        let newest = state.all_history().rev().take(limit);
        newest.take_while(|it| it.time.0 >= since_ms && it.id > after_id).cloned().collect()
    })
}
