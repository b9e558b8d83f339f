//! Tests of the history floor, and of reading the history and the event ring by revision.

use bytes::Bytes;

use super::history::{gray, rule};
use super::{proposal, publish};
use crate::command::{Command, TrimHistory};
use crate::model::history::{HistoryFloor, MAX_VERSIONS};
use crate::model::kv::{KvKey, KvOp, Mutation, Precondition, Table};
use crate::store::{State, StateBuilder, Store};
use crate::time::{LogTime, Revision};

/// Applies a command at the next revision, which is also its time, and returns that revision.
pub(super) fn apply(store: &Store, command: Command) -> u64 {
    let revision = store.revision().0 + 1;
    let mut guard = store.apply();
    guard.proposal(Revision(revision), &proposal(revision, revision, command));
    guard.set_applied(1, revision - 1, Revision(revision));
    revision
}

pub(super) fn store_at_level(level: u32) -> Store {
    let store = Store::default();
    apply(&store, Command::RaiseLevel { level });
    store
}

pub(super) fn trim(before: u64, versions: u32) -> Command {
    Command::TrimHistory(TrimHistory { before: LogTime(before), versions, limit: 1000 })
}

pub(super) fn reloaded(state: &State) -> State {
    let mut builder = StateBuilder::default();
    state.rows().for_each(|row| builder.row(row.unwrap()).unwrap());
    builder.finish(&state.header_record()).unwrap()
}

#[test]
fn floor_rises_by_age_but_not_by_version_limit() {
    let store = store_at_level(9);
    let initial = store.snapshot().history_floor();
    for number in 0..MAX_VERSIONS + 5 {
        apply(&store, publish(1, &number.to_string(), None));
    }
    apply(&store, trim(0, 10));
    assert_eq!(store.snapshot().history_floor(), initial);
    apply(&store, trim(101, 0));
    let state = store.snapshot();
    let expected = HistoryFloor { id: 99, revision: Revision(100), time: LogTime(100) };
    assert_eq!(state.history_floor(), expected);
    assert_eq!(
        (reloaded(&state).history_floor(), reloaded(&state).hash()),
        (expected, state.hash())
    );
}

#[test]
fn lowest_version_limit_counts_only_trims_that_removed_entries() {
    assert_eq!(store_at_level(8).snapshot().lowest_version_limit(), None);
    let store = store_at_level(9);
    for number in 0..12 {
        apply(&store, publish(1, &number.to_string(), None));
    }
    for (versions, expected) in [(20, 100), (10, 10), (50, 10)] {
        apply(&store, trim(0, versions));
        apply(&store, Command::Checkpoint);
        let lowest = reloaded(&store.snapshot()).lowest_version_limit().unwrap();
        assert_eq!((lowest.since, lowest.versions), (Revision(1), expected));
    }
}

#[test]
fn floor_rises_when_apply_evicts_by_size() {
    let store = store_at_level(9);
    let command = gray(1, rule(0), &"x".repeat(32 * 1024 * 1024));
    for _ in 0..40 {
        apply(&store, command.clone());
    }
    let floor = store.snapshot().history_floor();
    assert_eq!((floor.id, floor.revision), (9, Revision(10)));
}

/// A replica that restarted below level 9 has no record of trimmed entries, like one that ran an
/// older release. It must reach the same floor and hash as a replica that saw the trim.
#[test]
fn floor_starts_at_oldest_entry_on_every_replica_after_upgrade() {
    let running = store_at_level(8);
    for number in 1..=4 {
        apply(&running, publish(number, "x", None));
    }
    assert_eq!(running.snapshot().history_floor().revision, Revision(1));
    apply(&running, trim(4, 0));
    let restarted = Store::new(reloaded(&running.snapshot()));
    assert_eq!(running.fingerprint(), restarted.fingerprint());
    for store in [&running, &restarted] {
        apply(store, Command::RaiseLevel { level: 9 });
        let expected = HistoryFloor { id: 2, revision: Revision(4), time: LogTime(4) };
        assert_eq!(store.snapshot().history_floor(), expected);
    }
    assert_eq!(running.fingerprint(), restarted.fingerprint());
}

#[test]
fn history_after_matches_a_scan_despite_holes() {
    let store = store_at_level(9);
    for number in 0..60_u8 {
        apply(&store, publish(if number % 7 == 0 { number } else { 1 }, "x", None));
    }
    let last = apply(&store, trim(5, 3));
    let state = store.snapshot();
    for revision in (0..=last + 1).map(Revision) {
        let found: Vec<u64> = state.history_after(revision).map(|entry| entry.id).collect();
        let scanned = state.all_history().filter(|entry| entry.revision > revision);
        assert_eq!(found, scanned.map(|entry| entry.id).collect::<Vec<_>>(), "{revision}");
    }
}

#[test]
fn identical_event_writes_are_stored_by_revision() {
    let store = store_at_level(9);
    let put = |table| KvOp {
        key: KvKey::new(table, ""),
        precondition: Precondition::Any,
        mutation: Mutation::Put { value: Bytes::from_static(b"x"), ttl_ms: None },
    };
    for _ in 0..12 {
        apply(&store, Command::KvTransaction(vec![put(Table::Event), put(Table::Operations)]));
    }
    let state = reloaded(&store.snapshot());
    let revisions = state.events_after(Revision(8)).map(|entry| entry.create_revision.0);
    assert_eq!(revisions.collect::<Vec<_>>(), [9, 10, 11, 12, 13]);
}
