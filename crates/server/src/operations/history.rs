//! Lists and reads configuration history. The `changes` module performs rollbacks.
//!
//! History payloads are stored on disk, so [`read`] and [`made`] block.

use std::sync::Arc;

use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::kind::history::{History, Kept, Operation};
use quorate_core::store::{State, Stub};
use quorate_raft::node::Node;

use super::Page;
use super::search::TextMatcher;
use super::waited::IsWaited;
use crate::access::{Allowed, Caller, Read};
use crate::failure::Failure;

/// Returns one page of a configuration's history, newest first.
pub(crate) fn list(
    node: &Node,
    key: &Allowed<Read, GroupKey>,
    number: usize,
    size: usize,
) -> Page<Arc<Stub>> {
    let state = node.store().freeze();
    let all: Vec<_> = state.history_of(key).cloned().collect();
    Page::of(all, number, size)
}

/// Selects one page of the history of all configurations, including deleted ones.
#[derive(Debug, Clone)]
pub(crate) struct HistoryFilter {
    pub(crate) within: Option<NamespaceId>,
    pub(crate) group: TextMatcher,
    pub(crate) data_id: TextMatcher,
    /// Only the latest deletion of each configuration that no longer exists.
    pub(crate) is_removed: bool,
    /// Only the entries that this revision wrote.
    pub(crate) revision: Option<u64>,
    /// The cursor that the previous page returned.
    pub(crate) before: Option<u64>,
    pub(crate) most: usize,
}

/// A history index entry and its full record, or `None` if the record is unreadable.
pub(crate) type WholeRecord = (Arc<Stub>, Option<Arc<History>>);

/// Returns one page, newest first, and the next cursor. The page ends early at the scan limits.
pub(crate) fn step(
    node: &Node,
    caller: &Caller,
    wanted: &HistoryFilter,
    is_waited: &IsWaited,
) -> (Vec<WholeRecord>, Option<u64>) {
    /// Maximum entries scanned and bytes read per page. Each record holds a configuration's
    /// content.
    const MOST: (usize, usize) = (50_000, 32 << 20);
    let HistoryFilter { within, group, data_id, is_removed, revision, before, most } = wanted;
    let state = node.store().freeze();
    let is_wanted = |stub: &Stub| {
        within.as_ref().is_none_or(|it| it.as_str() == stub.key.namespace())
            && group.matches(stub.key.group())
            && data_id.matches(stub.key.data_id())
            && (!is_removed || is_last_removal(&state, stub))
            && revision.is_none_or(|revision| stub.revision.0 == revision)
            && caller.sees(&stub.key)
    };
    let (mut shown, mut bytes) = (Vec::new(), 0);
    let all = is_waited.during(state.history_before(before.unwrap_or(u64::MAX)));
    // Revisions grow with IDs, so the scan can end at the first older entry.
    let all = all.take_while(|stub| revision.is_none_or(|revision| stub.revision.0 >= revision));
    let mut all = all.zip(1..).peekable();
    while let Some((stub, looked)) = all.next() {
        if is_wanted(stub) {
            bytes += stub.bytes();
            shown.push((Arc::clone(stub), read(stub).ok()));
        }
        if shown.len() >= *most || looked >= MOST.0 || bytes >= MOST.1 {
            return (shown, all.peek().map(|_| stub.id));
        }
    }
    (shown, None)
}

/// Returns true if the entry is the deletion of a configuration that has not been published since.
fn is_last_removal(state: &State, stub: &Stub) -> bool {
    stub.operation == Operation::Delete
        && stub.gray_name.is_none()
        && state.config(&stub.key).is_none()
        && state.history_of(&stub.key).find(|it| it.gray_name.is_none()).map(|it| it.id)
            == Some(stub.id)
}

/// Returns the entry with this ID, if the caller may read its configuration.
pub(crate) fn record(node: &Node, caller: &Caller, id: u64) -> Option<Arc<Stub>> {
    let record = node.store().freeze().history(id).cloned();
    record.filter(|record| caller.sees(&record.key))
}

/// Reads the full record from disk.
///
/// # Errors
/// Returns [`Failure::History`] if the record cannot be read.
pub(crate) fn read(stub: &Stub) -> Result<Arc<History>, Failure> {
    stub.read().map_err(|error| {
        tracing::error!(%error, "cannot read history record");
        Failure::History
    })
}

/// Returns the newest entry that holds an earlier version, ignoring gray releases.
pub(crate) fn previous(node: &Node, key: &Allowed<Read, GroupKey>) -> Option<Arc<Stub>> {
    let state = node.store().freeze();
    let was = |stub: &&Arc<Stub>| stub.operation != Operation::Insert && stub.gray_name.is_none();
    state.history_of(key).find(was).cloned()
}

/// Returns the version that replaced the one in `record`: the payload of the next entry for the
/// same release, or else the current content.
///
/// # Errors
/// Returns [`Failure::History`] if a record cannot be read.
pub(crate) fn made(node: &Node, record: &Stub) -> Result<Option<Kept>, Failure> {
    let state = node.store().freeze();
    let same = |other: &&Arc<Stub>| other.id > record.id && other.gray_name == record.gray_name;
    // Find the oldest of the newer entries.
    match state.history_of(&record.key).rev().find(same) {
        Some(newer) => Ok(Some(read(newer)?.kept.clone())),
        None => Ok(live(&state, record)),
    }
}

fn live(state: &State, record: &Stub) -> Option<Kept> {
    match &record.gray_name {
        None => state.config(&record.key).cloned().map(Kept::Formal),
        Some(name) => {
            let gray = state.releases(&record.key).and_then(|held| held.named(name));
            gray.cloned().map(Kept::Gray)
        }
    }
}
