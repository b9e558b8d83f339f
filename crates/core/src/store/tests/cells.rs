//! Tests of KV preconditions, TTLs and atomicity.

use bytes::Bytes;

use super::*;
use crate::command::Outcome;
use crate::kind::cell::{CellKey, CellWrite, Expected, Fate, MODE, Table};
use crate::time::SteadyTime;

fn key(name: &str) -> CellKey {
    CellKey::new(Table::Lock, name)
}

fn put(name: &str, expected: Expected, lifetime_ms: Option<u64>) -> CellWrite {
    let fate = Fate::Put { value: Bytes::copy_from_slice(name.as_bytes()), lifetime_ms };
    CellWrite { key: key(name), expected, fate }
}

/// Derives a KV command on a few keys from `number`, for property tests.
pub(super) fn any(number: u8) -> Command {
    let name = ["a", "b", "c"][usize::from(number % 3)];
    let expected = match number % 5 {
        0 => Expected::Any,
        1 => Expected::Absent,
        2 => Expected::Present,
        3 => Expected::Created(Revision(u64::from(number) / 8)),
        _ => Expected::Written(Revision(u64::from(number) / 8)),
    };
    let mut write = put(name, expected, number.is_multiple_of(2).then_some(u64::from(number) / 64));
    if number.is_multiple_of(7) {
        write.fate = Fate::Removed;
    }
    let kept = CellWrite { key: key("a"), expected: Expected::Any, fate: Fate::Kept };
    Command::WriteCells(vec![write, kept])
}

struct Cells {
    state: State,
    revision: u64,
}

impl Cells {
    fn write(&mut self, time: u64, writes: Vec<CellWrite>) -> (Outcome, u64) {
        self.revision += 1;
        let proposal = proposal(self.revision, time, Command::WriteCells(writes));
        let reply = self.state.apply(Revision(self.revision), &proposal).reply;
        (reply.outcome, reply.version)
    }
}

#[test]
fn a_cell_with_a_lifetime_is_a_lock() {
    let mut cells = Cells { state: State::default(), revision: 0 };
    let take = |lifetime| vec![put("l", Expected::Absent, Some(lifetime))];
    assert_eq!(cells.write(100, take(10)), (Outcome::Done, 0));
    assert_eq!(cells.write(109, take(10)), (Outcome::Exists, 1));
    let renew = |token| vec![put("l", Expected::Created(Revision(token)), Some(10))];
    assert_eq!(cells.write(109, renew(1)), (Outcome::Done, 0));
    assert_eq!(cells.write(118, take(10)), (Outcome::Exists, 1), "it was renewed");
    assert_eq!(cells.write(119, take(10)), (Outcome::Done, 0), "it has expired");
    let cell = cells.state.cell(&key("l")).expect("held").clone();
    assert_eq!((cell.create_revision, cell.expires), (Revision(5), Some(SteadyTime(129))));
    assert_eq!(cells.write(120, renew(1)), (Outcome::CasMismatch, 1), "an old token");
    let free =
        CellWrite { key: key("l"), expected: Expected::Created(Revision(5)), fate: Fate::Removed };
    assert_eq!(cells.write(120, vec![free]), (Outcome::Done, 0));
    assert_eq!(cells.state.cell(&key("l")), None);
}

#[test]
fn several_are_written_or_none() {
    let mut cells = Cells { state: State::default(), revision: 0 };
    let both = vec![put("a", Expected::Any, None), put("b", Expected::Present, None)];
    assert_eq!(cells.write(1, both), (Outcome::Absent, 2));
    assert_eq!(cells.state.cells_under(Table::Lock, "").count(), 0);
    let names = ["a", "ab", "b"].map(|name| put(name, Expected::Absent, None));
    assert_eq!(cells.write(1, names.to_vec()), (Outcome::Done, 0));
    let under: Vec<_> =
        cells.state.cells_under(Table::Lock, "a").map(|(key, _)| &*key.name).collect();
    assert_eq!(under, ["a", "ab"]);
    assert_eq!(cells.state.cells_under(Table::Instance, "a").count(), 0);
    assert!(cells.state.is_extra_hash_right());
}

#[test]
fn a_new_cluster_is_known_by_its_mode() {
    let key = CellKey::new(Table::Access, MODE);
    let found = |commands: &[Command]| {
        let store = Store::default();
        for (command, revision) in commands.iter().zip(1..) {
            store.apply().proposal(Revision(revision), &proposal(revision, 0, command.clone()));
        }
        let has_mode = store.written(&key).is_some();
        (has_mode, store.feature_level(), store.access_changes())
    };
    let (new, old) = (Command::Found { level: 7 }, Command::Raise { level: 5 });
    assert_eq!(found(std::slice::from_ref(&new)), (true, 7, 1));
    assert_eq!(found(&[any(1), new.clone()]), (true, 7, 1), "another write came first");
    assert_eq!(found(&[old, new]), (false, 7, 2), "an existing cluster gets no mode entry");
}

#[test]
fn a_cluster_that_was_at_work_is_not_a_new_one() {
    for (with_config, at, want) in
        [(true, 50, true), (true, 5000, false), (false, 5000, true), (false, 2, true)]
    {
        let store = Store::default();
        if with_config {
            store.apply().proposal(Revision(1), &proposal(1, 0, publish(1, "x", None)));
        }
        store.apply().mark(1, at - 1, Revision(at - 1));
        assert_eq!(store.has_just_begun(), want, "{with_config} {at}");
        store.apply().proposal(Revision(at), &proposal(2, 0, Command::Found { level: 7 }));
        let has_mode = store.written(&CellKey::new(Table::Access, MODE)).is_some();
        assert_eq!((has_mode, store.feature_level()), (want, 7), "{with_config} {at}");
        assert!(!store.has_just_begun(), "a feature level is committed");
    }
}

#[test]
fn rights_are_numbered_anew_when_they_change() {
    let store = Store::default();
    let write = |table, revision| {
        let fate = Fate::Put { value: Bytes::new(), lifetime_ms: None };
        let write = CellWrite { key: CellKey::new(table, "x"), expected: Expected::Any, fate };
        let command = Command::WriteCells(vec![write]);
        let level = command.level();
        store.apply().proposal(Revision(revision), &proposal(revision, 0, command));
        (level, store.access_changes())
    };
    assert_eq!([write(Table::Lock, 1), write(Table::User, 2)], [(4, 0), (7, 1)]);
    assert_eq!([write(Table::Switches, 3), write(Table::Token, 4)], [(4, 1), (7, 2)]);
    store.replace(State::default());
    assert_eq!(store.access_changes(), 3);
}
