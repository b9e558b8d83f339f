//! Old versions of configurations: listed, shown. They are put back by `changes`.
//!
//! What records keep is read from disk: [`read`] and [`made`] block.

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

/// Records of one configuration, newest first.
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

/// What is wanted of one step through the history of all configurations, removed ones among them.
#[derive(Debug, Clone)]
pub(crate) struct HistoryFilter {
    pub(crate) within: Option<NamespaceId>,
    pub(crate) group: TextMatcher,
    pub(crate) data_id: TextMatcher,
    /// Only the last removals of configurations that are not there.
    pub(crate) is_removed: bool,
    /// Only the entries that this revision wrote.
    pub(crate) revision: Option<u64>,
    /// Where the last step ended.
    pub(crate) before: Option<u64>,
    pub(crate) most: usize,
}

/// A record, and the whole of it if it can be read.
pub(crate) type WholeRecord = (Arc<Stub>, Option<Arc<History>>);

/// One step, newest first, and where the next one begins. It ends early when much was looked at or read.
pub(crate) fn step(
    node: &Node,
    caller: &Caller,
    wanted: &HistoryFilter,
    is_waited: &IsWaited,
) -> (Vec<WholeRecord>, Option<u64>) {
    /// Records that are looked at, and bytes that are read: each keeps a content.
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

/// Whether a record tells of the removal of a configuration that nobody has published since.
fn is_last_removal(state: &State, stub: &Stub) -> bool {
    stub.operation == Operation::Delete
        && stub.gray_name.is_none()
        && state.config(&stub.key).is_none()
        && state.history_of(&stub.key).find(|it| it.gray_name.is_none()).map(|it| it.id)
            == Some(stub.id)
}

/// One record, if the caller may read what it is of.
pub(crate) fn record(node: &Node, caller: &Caller, id: u64) -> Option<Arc<Stub>> {
    let record = node.store().freeze().history(id).cloned();
    record.filter(|record| caller.sees(&record.key))
}

/// The whole of a record.
///
/// # Errors
/// [`Failure::History`].
pub(crate) fn read(stub: &Stub) -> Result<Arc<History>, Failure> {
    stub.read().map_err(|error| {
        tracing::error!(%error, "history not shown");
        Failure::History
    })
}

/// The newest record of the formal content that keeps what was there before.
pub(crate) fn previous(node: &Node, key: &Allowed<Read, GroupKey>) -> Option<Arc<Stub>> {
    let state = node.store().freeze();
    let was = |stub: &&Arc<Stub>| stub.operation != Operation::Insert && stub.gray_name.is_none();
    state.history_of(key).find(was).cloned()
}

/// What an update made of the content that a record keeps: what the next newer record of the same
/// release kept, else what is there now.
///
/// # Errors
/// [`Failure::History`].
pub(crate) fn made(node: &Node, record: &Stub) -> Result<Option<Kept>, Failure> {
    let state = node.store().freeze();
    let same = |other: &&Arc<Stub>| other.id > record.id && other.gray_name == record.gray_name;
    // The oldest of those that are newer.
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
