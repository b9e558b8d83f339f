//! Invalidations tell the console's pages which configs and services to reload. They carry no
//! content, and are unrelated to the [events](crate::domain::events) of watches and webhooks.
//!
//! Config changes come from the history, which is the same on every node. All other changes are
//! recorded here: for each [`InvalidationSubject`], the sequence number of its last change. A page that
//! was idle or switched nodes may see an invalidation twice, but never misses one.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::key::GroupKey;
use quorate_core::model::namespace::Namespace;
use quorate_core::naming::ServiceKey;
use quorate_core::naming::registry::node_records::SetId;
use quorate_core::store::State;
use quorate_core::time::Revision;
use quorate_raft::node::Node;
use quorate_raft::types::NodeId;
use tokio::sync::watch;
use tokio::time::interval;

use crate::auth::{Action, Area, Caller};
use crate::codec::fast_hash::FastHash;

/// Interval between checks for changes, which also limits how often a page is woken.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Time between two checks of the cluster membership, as a multiple of `POLL_INTERVAL`.
const MEMBERS_INTERVAL: u32 = 4;
/// Maximum number of subjects, such as services, whose last change is recorded. The oldest are
/// evicted.
const MAX_SUBJECTS: usize = 10_000;
/// Maximum number of history entries scanned for one response.
const MAX_HISTORY_SCAN: usize = 1000;
/// Maximum clock difference between nodes, in the unit of sequence numbers: microseconds of
/// monotonic cluster time. A cursor from another node is moved back by this much, so that it misses
/// no invalidation.
const SKEW: u64 = 5_000_000;
/// Maximum age of a client's cursor, in microseconds. A client with an older one must reload
/// the whole config list.
const MAX_CURSOR_AGE_US: u64 = 300_000_000;

/// The subject of an invalidation other than a config change.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum InvalidationSubject {
    Service(ServiceKey),
    /// Any service may have changed.
    Services,
    Namespaces,
    /// The members, their reachability or the leader.
    Members,
    /// The access control records.
    Access,
}

/// A client's position in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct InvalidationCursor {
    /// The cluster ID. Restoring a backup creates a new cluster, which can reuse revision numbers,
    /// so a cursor with another cluster ID forces a full reload.
    pub(crate) cluster: u64,
    pub(crate) revision: Revision,
    pub(crate) number: u64,
    /// The node process that issued `number`.
    pub(crate) issued_by: SetId,
}

/// A list in the console that the client must reload completely.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StaleList {
    Configs,
    Services,
    Namespaces,
    Members,
    Access,
}

/// The changes since a cursor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct InvalidationBatch {
    pub(crate) cursor: InvalidationCursor,
    /// The changed configs, each with its latest revision.
    pub(crate) configs: BTreeMap<GroupKey, Revision>,
    pub(crate) services: BTreeSet<ServiceKey>,
    pub(crate) stale: BTreeSet<StaleList>,
}

impl InvalidationBatch {
    /// Returns a result without changes.
    pub(crate) fn empty(cursor: InvalidationCursor) -> Self {
        let configs = BTreeMap::new();
        let services = BTreeSet::new();
        Self { cursor, configs, services, stale: BTreeSet::new() }
    }

    /// Returns a result that marks every list as stale.
    fn all_stale(cursor: InvalidationCursor) -> Self {
        let stale = [
            StaleList::Configs,
            StaleList::Services,
            StaleList::Namespaces,
            StaleList::Members,
            StaleList::Access,
        ]
        .into();
        Self { stale, ..Self::empty(cursor) }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.configs.is_empty() && self.services.is_empty() && self.stale.is_empty()
    }
}

#[derive(Debug, Default)]
struct InvalidationIndex {
    numbers: HashMap<InvalidationSubject, u64, FastHash>,
    subjects: BTreeMap<u64, InvalidationSubject>,
    last: u64,
    /// Events up to this sequence number may have been evicted.
    evicted_up_to: u64,
}

impl InvalidationIndex {
    fn record(&mut self, subject: InvalidationSubject, now: u64) {
        self.reset_if_ahead(now);
        // Number the event with the current time, or with the next free number if that is larger.
        self.last = now.max(self.last + 1);
        if let Some(before) = self.numbers.insert(subject.clone(), self.last) {
            self.subjects.remove(&before);
        }
        self.subjects.insert(self.last, subject);
        if self.subjects.len() > MAX_SUBJECTS
            && let Some((number, oldest)) = self.subjects.pop_first()
        {
            self.numbers.remove(&oldest);
            self.evicted_up_to = number;
        }
    }

    /// Advances the sequence to `now` and returns it as a cursor. Later events get larger numbers.
    fn advance(&mut self, now: u64) -> u64 {
        self.reset_if_ahead(now);
        self.last = self.last.max(now);
        self.last
    }

    /// Restarts the numbering if cluster time was set back. Otherwise this node would issue cursors
    /// that lie in the future, and another node that receives one would skip changes.
    fn reset_if_ahead(&mut self, now: u64) {
        if now.saturating_add(SKEW) < self.last {
            *self = Self { last: now, evicted_up_to: now, ..Self::default() };
        }
    }

    /// Returns the sequence number of the last change.
    fn newest(&self) -> u64 {
        self.subjects.last_key_value().map_or(self.evicted_up_to, |(number, _)| *number)
    }

    /// Discards all events, so that older cursors get a full reload.
    fn clear(&mut self, now: u64) {
        let now = now.max(self.last + 1);
        *self = Self { last: now, evicted_up_to: now, ..Self::default() };
    }

    /// Adds the events after the sequence number `after` to `batch`.
    fn collect_into(&self, after: u64, caller: &Caller, batch: &mut InvalidationBatch) {
        // Force a reload if the cursor's events were evicted, or if it lies in the future because
        // the process that issued it had a clock that was ahead.
        if after < self.evicted_up_to || after > self.last {
            batch.stale.extend([
                StaleList::Services,
                StaleList::Namespaces,
                StaleList::Members,
                StaleList::Access,
            ]);
        } else {
            for subject in
                self.subjects.range(after.saturating_add(1)..).map(|(_, subject)| subject)
            {
                match subject {
                    InvalidationSubject::Service(key) if caller.can_list(key) => {
                        batch.services.insert(key.clone());
                    }
                    InvalidationSubject::Service(_) => {}
                    InvalidationSubject::Services => _ = batch.stale.insert(StaleList::Services),
                    InvalidationSubject::Namespaces => {
                        _ = batch.stale.insert(StaleList::Namespaces)
                    }
                    InvalidationSubject::Members => _ = batch.stale.insert(StaleList::Members),
                    InvalidationSubject::Access => _ = batch.stale.insert(StaleList::Access),
                }
            }
        }
        if !caller.can_in_area(Area::Members, Action::Read) {
            batch.stale.remove(&StaleList::Members);
        }
    }
}

/// This node's invalidation log.
#[derive(Debug)]
pub(crate) struct InvalidationLog {
    node: Node,
    index: Mutex<InvalidationIndex>,
    /// The cluster ID, or 0 if it is not known yet.
    cluster: AtomicU64,
    /// The ID of the newest history entry, and the sequence number of the last change.
    newest: watch::Sender<(u64, u64)>,
}

impl InvalidationLog {
    pub(crate) fn new(node: Node) -> Self {
        let (index, cluster, newest) = Default::default();
        let log = Self { node, index, cluster, newest };
        // Changes from before this process started are unknown, so make all earlier cursors reload.
        let now = log.now();
        log.index.lock().clear(now);
        log
    }

    fn now(&self) -> u64 {
        self.node.monotonic_time().0.saturating_mul(1000)
    }

    fn cluster(&self) -> u64 {
        match self.cluster.load(Ordering::Relaxed) {
            0 => self.set_cluster(self.node.status().cluster_id),
            known => known,
        }
    }

    fn set_cluster(&self, id: Option<u64>) -> u64 {
        let id = id.unwrap_or_default();
        self.cluster.store(id, Ordering::Relaxed);
        id
    }

    /// Records a change. Call it once the change is visible to reads.
    pub(crate) fn record(&self, subject: InvalidationSubject) {
        self.record_each([subject]);
    }

    /// Like [`Self::record`], but reads the clock and takes the lock only once.
    pub(crate) fn record_each(&self, subjects: impl IntoIterator<Item = InvalidationSubject>) {
        let now = self.now();
        let mut index = self.index.lock();
        subjects.into_iter().for_each(|subject| index.record(subject, now));
    }

    /// Returns a receiver that is woken when there are new events.
    pub(crate) fn subscribe(&self) -> watch::Receiver<(u64, u64)> {
        self.newest.subscribe()
    }

    /// Returns a cursor for the current position.
    pub(crate) fn cursor(&self) -> InvalidationCursor {
        // Read the revision first, so that any later write is reported.
        let revision = self.node.store().revision();
        let now = self.now();
        let issued_by = self.node.naming().local_set();
        let number = self.index.lock().advance(now);
        InvalidationCursor { cluster: self.cluster(), revision, number, issued_by }
    }

    /// Returns the changes since a cursor that the caller may see.
    pub(crate) fn since(&self, cursor: InvalidationCursor, caller: &Caller) -> InvalidationBatch {
        let cluster = self.cluster();
        if cursor.cluster != cluster {
            let mut batch = InvalidationBatch::all_stale(self.cursor());
            if !caller.can_in_area(Area::Members, Action::Read) {
                batch.stale.remove(&StaleList::Members);
            }
            return batch;
        }
        let state = self.node.store().snapshot();
        let now = self.now();
        let issued_by = self.node.naming().local_set();
        let mut index = self.index.lock();
        let is_own = cursor.issued_by == issued_by;
        let after = if is_own { cursor.number } else { cursor.number.saturating_sub(SKEW) };
        let mut batch = InvalidationBatch::empty(InvalidationCursor {
            cluster,
            // If this node lags behind the cursor, keep the cursor's revision. A lower one would
            // repeat events.
            revision: state.header().revision.max(cursor.revision),
            number: index.advance(now),
            issued_by,
        });
        index.collect_into(after, caller, &mut batch);
        drop(index);
        let is_too_old = cursor.number.saturating_add(MAX_CURSOR_AGE_US) < now;
        match written_since(&state, cursor.revision).filter(|_| !is_too_old) {
            Some(written) => {
                batch.configs =
                    written.into_iter().filter(|(key, _)| caller.can_list_masked(key)).collect();
            }
            None => drop(batch.stale.insert(StaleList::Configs)),
        }
        batch
    }
}

/// Returns the configs written after a revision, or `None` if the history does not cover them all.
fn written_since(state: &State, revision: Revision) -> Option<BTreeMap<GroupKey, Revision>> {
    let mut written = BTreeMap::new();
    if state.header().revision <= revision {
        return Some(written);
    }
    let floor = state.history_loss(|_| true).floor;
    if !state.records_history() || floor.id > 0 && revision < floor.revision {
        return None;
    }
    let mut oldest = None;
    let mut is_complete = false;
    for record in state.all_history().rev().take(MAX_HISTORY_SCAN) {
        if record.revision <= revision {
            is_complete = true;
            break;
        }
        // The scan runs newest first, so the first entry for a config has its latest revision.
        written.entry(record.key.clone()).or_insert(record.revision);
        oldest = Some(record.id);
    }
    // History IDs start at 1, so if the scan reached that ID, nothing has been trimmed.
    (is_complete || oldest.is_none_or(|id| id == 1)).then_some(written)
}

/// The values that the previous poll for changes saw, which the next poll compares with.
#[derive(Debug, Default)]
struct LastPoll {
    /// Whether the node has started. Until then, cluster time and sequence numbers can jump.
    has_started: bool,
    revision: Revision,
    namespaces: Vec<Arc<Namespace>>,
    access: u64,
    members: Vec<(NodeId, String, bool, bool)>,
    leader: Option<NodeId>,
}

impl InvalidationLog {
    fn poll_state(&self, before: &mut LastPoll) {
        let store = self.node.store();
        let state = self.node.store().snapshot();
        if state.header().revision != before.revision {
            before.revision = state.header().revision;
            let namespaces: Vec<_> = state.namespaces().cloned().collect();
            if namespaces != before.namespaces {
                before.namespaces = namespaces;
                self.record(InvalidationSubject::Namespaces);
            }
        }
        if store.auth_generation() != before.access {
            before.access = store.auth_generation();
            self.record(InvalidationSubject::Access);
        }
        if !before.has_started && self.node.has_started() {
            before.has_started = true;
            let now = self.now();
            self.index.lock().clear(now);
        }
        let newest = state.all_history().next_back().map_or(0, |record| record.id);
        let newest = (newest, self.index.lock().newest());
        self.newest.send_if_modified(|existing| std::mem::replace(existing, newest) != newest);
    }

    fn poll_members(&self, before: &mut LastPoll) {
        let status = self.node.status();
        self.set_cluster(status.cluster_id);
        let members = status.members.into_iter();
        let members: Vec<_> =
            members.map(|it| (it.id, it.member.http, it.is_voter, it.is_reachable)).collect();
        if (&members, status.leader) != (&before.members, before.leader) {
            before.members = members;
            before.leader = status.leader;
            self.record(InvalidationSubject::Members);
        }
    }
}

/// Polls for changes that have no invalidation of their own and wakes subscribers, until the server stops.
pub(crate) async fn run_polling(log: Arc<InvalidationLog>) {
    let mut ticks = interval(POLL_INTERVAL);
    let mut last = LastPoll::default();
    for tick in (0..MEMBERS_INTERVAL).cycle() {
        ticks.tick().await;
        if tick == 0 {
            log.poll_members(&mut last);
        }
        log.poll_state(&mut last);
    }
}

#[cfg(test)]
mod tests;
