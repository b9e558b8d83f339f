//! The change feed for the console. It tells pages which configs and services to reload, and
//! carries no content.
//!
//! Config changes come from the history, which is the same on every node. All other changes are
//! recorded here, once per subject with the sequence number of its last change. A page that was
//! idle or switched nodes may see an event twice, but never misses one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::key::GroupKey;
use quorate_core::kind::history;
use quorate_core::kind::namespace::Namespace;
use quorate_core::naming::ServiceKey;
use quorate_core::naming::registry::set::SetId;
use quorate_core::store::State;
use quorate_core::time::Revision;
use quorate_raft::node::Node;
use quorate_raft::types::NodeId;
use tokio::sync::watch;
use tokio::time::interval;

use crate::access::{Action, Area, Caller};

/// Interval between checks for changes, which also limits how often a page is woken.
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(250);
/// Membership is checked once per this many intervals.
const MEMBERS_EVERY: u32 = 4;
/// Maximum number of recorded subjects. The oldest are evicted.
const KEPT: usize = 10_000;
/// Maximum number of history entries scanned for one response.
const MOST_RECORDS: usize = 1000;
/// Maximum clock difference between nodes. Sequence numbers are microseconds of monotonic cluster
/// time.
const SKEW: u64 = 5_000_000;
/// Cursor age in microseconds beyond which config changes are not listed individually.
const TOLD_FOR: u64 = 300_000_000;

/// The subject of an event other than a config change.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Thing {
    Service(ServiceKey),
    /// Any service may have changed.
    Services,
    Namespaces,
    /// The members, their reachability or the leader.
    Members,
    /// The access control records.
    Access,
}

/// A client's position in the feed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NewsCursor {
    /// The cluster ID. A restore creates a new cluster, which can reuse revision numbers.
    pub(crate) cluster: u64,
    pub(crate) revision: Revision,
    pub(crate) number: u64,
    /// The node process that issued `number`.
    pub(crate) by: SetId,
}

/// A list that the client must reload completely.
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
pub(crate) struct UnheardNews {
    pub(crate) heard: NewsCursor,
    /// The changed configs, each with its latest revision.
    pub(crate) configs: BTreeMap<GroupKey, Revision>,
    pub(crate) services: BTreeSet<ServiceKey>,
    pub(crate) again: BTreeSet<StaleList>,
}

impl UnheardNews {
    /// Returns a result without changes.
    pub(crate) fn nothing(heard: NewsCursor) -> Self {
        let (configs, services) = (BTreeMap::new(), BTreeSet::new());
        Self { heard, configs, services, again: BTreeSet::new() }
    }

    /// Returns a result that marks every list as stale.
    fn anew(heard: NewsCursor) -> Self {
        let again = [
            StaleList::Configs,
            StaleList::Services,
            StaleList::Namespaces,
            StaleList::Members,
            StaleList::Access,
        ]
        .into();
        Self { again, ..Self::nothing(heard) }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.configs.is_empty() && self.services.is_empty() && self.again.is_empty()
    }
}

#[derive(Debug, Default)]
struct NewsIndex {
    numbers: BTreeMap<Thing, u64>,
    things: BTreeMap<u64, Thing>,
    last: u64,
    /// Events up to this sequence number may have been evicted.
    forgotten: u64,
}

impl NewsIndex {
    fn note(&mut self, thing: Thing, now: u64) {
        self.reset_if_ahead(now);
        // Keep sequence numbers unique.
        self.last = now.max(self.last + 1);
        if let Some(before) = self.numbers.insert(thing.clone(), self.last) {
            self.things.remove(&before);
        }
        self.things.insert(self.last, thing);
        if self.things.len() > KEPT
            && let Some((number, oldest)) = self.things.pop_first()
        {
            self.numbers.remove(&oldest);
            self.forgotten = number;
        }
    }

    /// Advances the sequence to `now` and returns it as a cursor. Later events get larger numbers.
    fn pass(&mut self, now: u64) -> u64 {
        self.reset_if_ahead(now);
        self.last = self.last.max(now);
        self.last
    }

    /// Restarts the numbering after cluster time was set back. A cursor that stayed ahead would make
    /// another node skip changes.
    fn reset_if_ahead(&mut self, now: u64) {
        if now.saturating_add(SKEW) < self.last {
            *self = Self { last: now, forgotten: now, ..Self::default() };
        }
    }

    /// Returns the sequence number of the last change.
    fn newest(&self) -> u64 {
        self.things.last_key_value().map_or(self.forgotten, |(number, _)| *number)
    }

    /// Discards all events, so that older cursors get a full reload.
    fn forget(&mut self, now: u64) {
        let now = now.max(self.last + 1);
        *self = Self { last: now, forgotten: now, ..Self::default() };
    }

    /// Adds the events after the sequence number `after` to `told`.
    fn tell(&self, after: u64, caller: &Caller, told: &mut UnheardNews) {
        // A cursor in the future comes from a process whose clock was ahead.
        if after < self.forgotten || after > self.last {
            told.again.extend([
                StaleList::Services,
                StaleList::Namespaces,
                StaleList::Members,
                StaleList::Access,
            ]);
        } else {
            for thing in self.things.range(after.saturating_add(1)..).map(|(_, thing)| thing) {
                match thing {
                    Thing::Service(key) if caller.sees(key) => {
                        told.services.insert(key.clone());
                    }
                    Thing::Service(_) => {}
                    Thing::Services => drop(told.again.insert(StaleList::Services)),
                    Thing::Namespaces => drop(told.again.insert(StaleList::Namespaces)),
                    Thing::Members => drop(told.again.insert(StaleList::Members)),
                    Thing::Access => drop(told.again.insert(StaleList::Access)),
                }
            }
        }
        if !caller.may_in(Area::Members, Action::Read) {
            told.again.remove(&StaleList::Members);
        }
    }
}

/// This node's change feed.
#[derive(Debug)]
pub(crate) struct News {
    node: Node,
    noted: Mutex<NewsIndex>,
    /// The cluster ID, or 0 if it is not known yet.
    cluster: AtomicU64,
    /// The ID of the newest history entry, and the sequence number of the last change.
    newest: watch::Sender<(u64, u64)>,
}

impl News {
    pub(crate) fn new(node: Node) -> Self {
        let (noted, cluster, newest) = Default::default();
        let news = Self { node, noted, cluster, newest };
        // Changes from before this process started are unknown.
        let now = news.now();
        news.noted.lock().forget(now);
        news
    }

    fn now(&self) -> u64 {
        self.node.steady_time().0.saturating_mul(1000)
    }

    fn cluster(&self) -> u64 {
        match self.cluster.load(Ordering::Relaxed) {
            0 => self.note_cluster(self.node.status().cluster_id),
            known => known,
        }
    }

    fn note_cluster(&self, id: Option<u64>) -> u64 {
        let id = id.unwrap_or_default();
        self.cluster.store(id, Ordering::Relaxed);
        id
    }

    /// Records a change. Call it once the change is visible to reads.
    pub(crate) fn note(&self, thing: Thing) {
        let now = self.now();
        self.noted.lock().note(thing, now);
    }

    /// Returns a receiver that is woken when there are new events.
    pub(crate) fn subscribe(&self) -> watch::Receiver<(u64, u64)> {
        self.newest.subscribe()
    }

    /// Returns a cursor for the current position.
    pub(crate) fn heard(&self) -> NewsCursor {
        // Read the revision first, so that any later write is reported.
        let revision = self.node.store().revision();
        let (now, by) = (self.now(), self.node.naming().me());
        let number = self.noted.lock().pass(now);
        NewsCursor { cluster: self.cluster(), revision, number, by }
    }

    /// Returns the changes since a cursor that the caller may see.
    pub(crate) fn since(&self, heard: NewsCursor, caller: &Caller) -> UnheardNews {
        let cluster = self.cluster();
        if heard.cluster != cluster {
            let mut told = UnheardNews::anew(self.heard());
            if !caller.may_in(Area::Members, Action::Read) {
                told.again.remove(&StaleList::Members);
            }
            return told;
        }
        let state = self.node.store().freeze();
        let (now, by) = (self.now(), self.node.naming().me());
        let mut noted = self.noted.lock();
        let is_own = heard.by == by;
        let after = if is_own { heard.number } else { heard.number.saturating_sub(SKEW) };
        let mut told = UnheardNews::nothing(NewsCursor {
            cluster,
            // A lagging node must not move the cursor back, which would repeat events.
            revision: state.header().revision.max(heard.revision),
            number: noted.pass(now),
            by,
        });
        noted.tell(after, caller, &mut told);
        drop(noted);
        let is_long_ago = heard.number.saturating_add(TOLD_FOR) < now;
        match written_since(&state, heard.revision).filter(|_| !is_long_ago) {
            Some(written) => {
                told.configs = written.into_iter().filter(|(key, _)| caller.sees(key)).collect();
            }
            None => drop(told.again.insert(StaleList::Configs)),
        }
        told
    }
}

/// Returns the configs written after a revision, or `None` if the history does not cover them all.
fn written_since(state: &State, revision: Revision) -> Option<BTreeMap<GroupKey, Revision>> {
    let mut written = BTreeMap::new();
    if state.header().revision <= revision {
        return Some(written);
    }
    if state.header().cluster.feature_level < history::LEVEL {
        return None;
    }
    let (mut oldest, mut is_whole) = (None, false);
    for record in state.all_history().rev().take(MOST_RECORDS) {
        if record.revision <= revision {
            is_whole = true;
            break;
        }
        // Entries are visited newest first.
        written.entry(record.key.clone()).or_insert(record.revision);
        oldest = Some(record.id);
    }
    // If the scan reached entry 1, nothing has been trimmed.
    (is_whole || oldest.is_none_or(|id| id == 1)).then_some(written)
}

/// The state at the previous check.
#[derive(Debug, Default)]
struct LastLook {
    /// Whether the node has started. Until then, cluster time and sequence numbers can jump.
    has_started: bool,
    revision: Revision,
    namespaces: Vec<Arc<Namespace>>,
    access: u64,
    members: Vec<(NodeId, String, bool, bool)>,
    leader: Option<NodeId>,
}

impl News {
    fn look(&self, before: &mut LastLook) {
        let (store, state) = (self.node.store(), self.node.store().freeze());
        if state.header().revision != before.revision {
            before.revision = state.header().revision;
            let namespaces: Vec<_> = state.namespaces().cloned().collect();
            if namespaces != before.namespaces {
                before.namespaces = namespaces;
                self.note(Thing::Namespaces);
            }
        }
        if store.access_changes() != before.access {
            before.access = store.access_changes();
            self.note(Thing::Access);
        }
        if !before.has_started && self.node.has_started() {
            before.has_started = true;
            let now = self.now();
            self.noted.lock().forget(now);
        }
        let newest = state.all_history().next_back().map_or(0, |record| record.id);
        let newest = (newest, self.noted.lock().newest());
        self.newest.send_if_modified(|held| std::mem::replace(held, newest) != newest);
    }

    fn look_at_members(&self, before: &mut LastLook) {
        let status = self.node.status();
        self.note_cluster(status.cluster_id);
        let members = status.members.into_iter();
        let members: Vec<_> =
            members.map(|it| (it.id, it.member.http, it.is_voter, it.is_reachable)).collect();
        if (&members, status.leader) != (&before.members, before.leader) {
            (before.members, before.leader) = (members, status.leader);
            self.note(Thing::Members);
        }
    }
}

/// Polls for changes that have no event of their own and wakes subscribers, until the server stops.
pub(crate) async fn tend(news: Arc<News>) {
    let mut looks = interval(LOOK_EVERY);
    let mut looked = LastLook::default();
    for look in (0..MEMBERS_EVERY).cycle() {
        looks.tick().await;
        if look == 0 {
            news.look_at_members(&mut looked);
        }
        news.look(&mut looked);
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::command::{
        Cause, Command, Describe, Presence, Proposal, ProposalId, Publish, TrimHistory, Writer,
    };
    use quorate_core::content::{ContentType, Md5};
    use quorate_core::store::Store;
    use quorate_core::time::{LogTime, Stamp};

    use super::*;

    fn told(noted: &NewsIndex, after: u64) -> (Vec<String>, usize) {
        let by = SetId { node: 1, epoch: 1 };
        let heard = NewsCursor { cluster: 1, revision: Revision(0), number: 0, by };
        let mut told = UnheardNews::nothing(heard);
        noted.tell(after, &Caller::anybody(), &mut told);
        (told.services.iter().map(|key| key.name().to_owned()).collect(), told.again.len())
    }

    #[test]
    fn cursor_follows_steady_time_when_it_is_set_back() {
        let mut index = NewsIndex::default();
        index.note(Thing::Members, 20 * SKEW);
        assert_eq!(index.pass(20 * SKEW - 1), 20 * SKEW);
        assert_eq!((index.pass(SKEW), index.forgotten), (SKEW, SKEW));
    }

    #[test]
    fn what_the_history_does_not_have_is_not_told_one_by_one() {
        let mut state = State::default();
        let apply = |state: &mut State, revision: u64, command: Command| {
            let time = Stamp::at(revision);
            state.apply(Revision(revision), &Proposal { id: ProposalId::default(), time, command });
        };
        let publish = |name: &str| {
            let key = GroupKey::from_record(&format!("public\u{2}G\u{2}{name}")).unwrap();
            Command::Publish(Publish {
                key,
                content: "x".into(),
                md5: Md5::of(b"x"),
                content_type: ContentType::Text,
                describe: Describe::default(),
                writer: Writer::default(),
                expected: None,
                presence: Presence::Any,
                cause: Cause::Publish,
            })
        };
        let since = |state: &State, revision| {
            let written = written_since(state, Revision(revision))?;
            Some(
                written
                    .iter()
                    .map(|(key, at)| format!("{}{at}", key.data_id()))
                    .collect::<String>(),
            )
        };
        apply(&mut state, 1, publish("a"));
        assert_eq!(since(&mark(&state, 1), 0), None, "there is no history yet");
        apply(&mut state, 2, Command::Raise { level: history::LEVEL });
        for (revision, name) in [(3, "a"), (4, "b"), (5, "a")] {
            apply(&mut state, revision, publish(name));
        }
        let state = mark(&state, 5);
        for (revision, want) in [(2, "a5b4"), (3, "a5b4"), (4, "a5"), (5, ""), (6, "")] {
            assert_eq!(since(&state, revision).as_deref(), Some(want), "{revision}");
        }
        let mut trimmed = state;
        let trim = TrimHistory { before: LogTime(4), versions: 0, limit: 10 };
        apply(&mut trimmed, 6, Command::TrimHistory(trim));
        let trimmed = mark(&trimmed, 6);
        assert_eq!((since(&trimmed, 3), since(&trimmed, 4)), (None, Some("a5".to_owned())));
    }

    /// Returns a copy of the state that is marked as being at `revision`.
    fn mark(state: &State, revision: u64) -> State {
        let store = Store::new(state.clone());
        store.apply().mark(1, revision - 1, Revision(revision));
        store.freeze()
    }

    #[test]
    fn each_thing_is_told_once_and_what_is_forgotten_as_a_whole() {
        let service = |name: &str| Thing::Service(ServiceKey::new("public", "G", name).unwrap());
        let mut noted = NewsIndex { last: 10, forgotten: 10, ..NewsIndex::default() };
        for (thing, now) in [("a", 11), ("b", 11), ("a", 20), ("c", 15)] {
            noted.note(service(thing), now);
        }
        assert_eq!(noted.last, 21, "sequence numbers never decrease");
        for (after, want) in [(10, "a b c"), (11, "a b c"), (12, "a c"), (20, "c"), (21, "")] {
            let (services, again) = told(&noted, after);
            assert_eq!((services.join(" ").as_str(), again), (want, 0), "{after}");
        }
        for elsewhere in [9, 22] {
            assert_eq!(told(&noted, elsewhere), (Vec::new(), 4));
        }
        // The cursor advances even when nothing changes.
        assert_eq!((noted.pass(900), noted.newest()), (900, 21));
        noted.note(service("d"), 900);
        assert_eq!(told(&noted, 900), (vec!["d".to_owned()], 0));
        noted.note(Thing::Namespaces, 901);
        assert_eq!(told(&noted, 901), (Vec::new(), 1));
        (0..KEPT).for_each(|number| noted.note(service(&format!("s{number}")), 950));
        assert_eq!((noted.things.len(), noted.numbers.len()), (KEPT, KEPT));
        assert_eq!(told(&noted, 21), (Vec::new(), 4));
        assert_eq!(told(&noted, noted.last - 1).0.len(), 1);
    }
}
