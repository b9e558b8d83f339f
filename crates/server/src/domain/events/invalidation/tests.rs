//! Tests of the invalidation log.

use quorate_core::command::{
    Cause, Command, ConfigMetadata, Presence, Proposal, ProposalId, Publish, TrimHistory,
    WriteSource,
};
use quorate_core::content::{ContentType, Md5};
use quorate_core::model::history;
use quorate_core::store::Store;
use quorate_core::time::{LogTime, Timestamp};

use super::*;

fn events_after(index: &InvalidationIndex, after: u64) -> (Vec<String>, usize) {
    let issued_by = SetId { node: 1, epoch: 1 };
    let cursor = InvalidationCursor { cluster: 1, revision: Revision(0), number: 0, issued_by };
    let mut events_after = InvalidationBatch::empty(cursor);
    index.collect_into(after, &Caller::unrestricted(), &mut events_after);
    (
        events_after.services.iter().map(|key| key.name().to_owned()).collect(),
        events_after.stale.len(),
    )
}

#[test]
fn cursor_follows_cluster_time_when_it_is_set_back() {
    let mut index = InvalidationIndex::default();
    index.record(InvalidationSubject::Members, 20 * SKEW);
    assert_eq!(index.advance(20 * SKEW - 1), 20 * SKEW);
    assert_eq!((index.advance(SKEW), index.evicted_up_to), (SKEW, SKEW));
}

#[test]
fn changes_missing_from_history_require_reload() {
    let mut state = State::default();
    let apply = |state: &mut State, revision: u64, command: Command| {
        let time = Timestamp::at(revision);
        state.apply(Revision(revision), &Proposal { id: ProposalId::default(), time, command });
    };
    let publish = |name: &str| {
        let key = GroupKey::from_record(&format!("public\u{2}G\u{2}{name}")).unwrap();
        Command::Publish(Publish {
            key,
            content: "x".into(),
            md5: Md5::compute(b"x"),
            content_type: ContentType::Text,
            metadata: ConfigMetadata::default(),
            source: WriteSource::default(),
            expected: None,
            presence: Presence::Any,
            cause: Cause::Publish,
        })
    };
    let since = |state: &State, revision| {
        let written = written_since(state, Revision(revision))?;
        Some(written.iter().map(|(key, at)| format!("{}{at}", key.data_id())).collect::<String>())
    };
    apply(&mut state, 1, publish("a"));
    assert_eq!(since(&mark(&state, 1), 0), None, "there is no history yet");
    apply(&mut state, 2, Command::RaiseLevel { level: history::LEVEL });
    for (revision, name) in [(3, "a"), (4, "b"), (5, "a")] {
        apply(&mut state, revision, publish(name));
    }
    let state = mark(&state, 5);
    for (revision, expected) in [(2, "a5b4"), (3, "a5b4"), (4, "a5"), (5, ""), (6, "")] {
        assert_eq!(since(&state, revision).as_deref(), Some(expected), "{revision}");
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
    store.apply().set_applied(1, revision - 1, Revision(revision));
    store.snapshot()
}

#[test]
fn subjects_are_reported_once_and_eviction_requires_reload() {
    let service =
        |name: &str| InvalidationSubject::Service(ServiceKey::new("public", "G", name).unwrap());
    let mut index =
        InvalidationIndex { last: 10, evicted_up_to: 10, ..InvalidationIndex::default() };
    for (subject, now) in [("a", 11), ("b", 11), ("a", 20), ("c", 15)] {
        index.record(service(subject), now);
    }
    assert_eq!(index.last, 21, "sequence numbers never decrease");
    for (after, expected) in [(10, "a b c"), (11, "a b c"), (12, "a c"), (20, "c"), (21, "")] {
        let (services, stale) = events_after(&index, after);
        assert_eq!((services.join(" ").as_str(), stale), (expected, 0), "{after}");
    }
    for elsewhere in [9, 22] {
        assert_eq!(events_after(&index, elsewhere), (Vec::new(), 4));
    }
    // The cursor advances even when nothing changes.
    assert_eq!((index.advance(900), index.newest()), (900, 21));
    index.record(service("d"), 900);
    assert_eq!(events_after(&index, 900), (vec!["d".to_owned()], 0));
    index.record(InvalidationSubject::Namespaces, 901);
    assert_eq!(events_after(&index, 901), (Vec::new(), 1));
    (0..MAX_SUBJECTS).for_each(|number| index.record(service(&format!("s{number}")), 950));
    assert_eq!((index.subjects.len(), index.numbers.len()), (MAX_SUBJECTS, MAX_SUBJECTS));
    assert_eq!(events_after(&index, 21), (Vec::new(), 4));
    assert_eq!(events_after(&index, index.last - 1).0.len(), 1);
}
