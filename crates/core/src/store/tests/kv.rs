//! Tests of KV preconditions, TTLs and atomicity.

use bytes::Bytes;

use super::*;
use crate::command::Outcome;
use crate::model::kv::{AUTH_MODE_KEY, KvKey, KvOp, Mutation, Precondition, Table};
use crate::time::MonotonicTime;

fn key(name: &str) -> KvKey {
    KvKey::new(Table::Lock, name)
}

fn put(name: &str, expected: Precondition, ttl_ms: Option<u64>) -> KvOp {
    let mutation = Mutation::Put { value: Bytes::copy_from_slice(name.as_bytes()), ttl_ms };
    KvOp { key: key(name), precondition: expected, mutation }
}

/// Derives a KV command on a few keys from `number`, for property tests.
pub(super) fn arbitrary_command(number: u8) -> Command {
    let name = ["a", "b", "c"][usize::from(number % 3)];
    let expected = match number % 5 {
        0 => Precondition::Any,
        1 => Precondition::Absent,
        2 => Precondition::Present,
        3 => Precondition::Created(Revision(u64::from(number) / 8)),
        _ => Precondition::Written(Revision(u64::from(number) / 8)),
    };
    let mut write = put(name, expected, number.is_multiple_of(2).then_some(u64::from(number) / 64));
    if number.is_multiple_of(7) {
        write.mutation = Mutation::Delete;
    }
    let check_only =
        KvOp { key: key("a"), precondition: Precondition::Any, mutation: Mutation::Keep };
    Command::KvTransaction(vec![write, check_only])
}

struct KvFixture {
    state: State,
    revision: u64,
}

impl KvFixture {
    fn write(&mut self, time: u64, writes: Vec<KvOp>) -> (Outcome, u64) {
        self.revision += 1;
        let proposal = proposal(self.revision, time, Command::KvTransaction(writes));
        let reply = self.state.apply(Revision(self.revision), &proposal).reply;
        (reply.outcome, reply.version)
    }
}

#[test]
fn kv_entry_with_ttl_acts_as_lock() {
    let mut kv = KvFixture { state: State::default(), revision: 0 };
    let acquire = |ttl| vec![put("l", Precondition::Absent, Some(ttl))];
    assert_eq!(kv.write(100, acquire(10)), (Outcome::Done, 0));
    assert_eq!(kv.write(109, acquire(10)), (Outcome::Exists, 1));
    let renew = |token| vec![put("l", Precondition::Created(Revision(token)), Some(10))];
    assert_eq!(kv.write(109, renew(1)), (Outcome::Done, 0));
    assert_eq!(kv.write(118, acquire(10)), (Outcome::Exists, 1), "it was renewed");
    assert_eq!(kv.write(119, acquire(10)), (Outcome::Done, 0), "it has expired");
    let entry = kv.state.kv_entry(&key("l")).expect("held").clone();
    assert_eq!((entry.create_revision, entry.expires), (Revision(5), Some(MonotonicTime(129))));
    assert_eq!(kv.write(120, renew(1)), (Outcome::CasMismatch, 1), "an old token");
    let release = KvOp {
        key: key("l"),
        precondition: Precondition::Created(Revision(5)),
        mutation: Mutation::Delete,
    };
    assert_eq!(kv.write(120, vec![release]), (Outcome::Done, 0));
    assert_eq!(kv.state.kv_entry(&key("l")), None);
}

#[test]
fn kv_transaction_is_atomic() {
    let mut kv = KvFixture { state: State::default(), revision: 0 };
    let both = vec![put("a", Precondition::Any, None), put("b", Precondition::Present, None)];
    assert_eq!(kv.write(1, both), (Outcome::Absent, 2));
    assert_eq!(kv.state.kv_entries_with_prefix(Table::Lock, "").count(), 0);
    let names = ["a", "ab", "b"].map(|name| put(name, Precondition::Absent, None));
    assert_eq!(kv.write(1, names.to_vec()), (Outcome::Done, 0));
    let under: Vec<_> =
        kv.state.kv_entries_with_prefix(Table::Lock, "a").map(|(key, _)| &*key.name).collect();
    assert_eq!(under, ["a", "ab"]);
    assert_eq!(kv.state.kv_entries_with_prefix(Table::Instance, "a").count(), 0);
    assert!(kv.state.verify_extra_hash());
}

#[test]
fn bootstrap_writes_auth_mode_only_in_new_cluster() {
    let key = KvKey::new(Table::Access, AUTH_MODE_KEY);
    let bootstrap = |commands: &[Command]| {
        let store = Store::default();
        for (command, revision) in commands.iter().zip(1..) {
            store.apply().proposal(Revision(revision), &proposal(revision, 0, command.clone()));
        }
        let has_mode = store.kv_revision(&key).is_some();
        (has_mode, store.feature_level(), store.auth_generation())
    };
    let new = Command::Bootstrap { level: 7 };
    let old = Command::RaiseLevel { level: 5 };
    assert_eq!(bootstrap(std::slice::from_ref(&new)), (true, 7, 1));
    assert_eq!(
        bootstrap(&[arbitrary_command(1), new.clone()]),
        (true, 7, 1),
        "another write came first"
    );
    assert_eq!(bootstrap(&[old, new]), (false, 7, 2), "an existing cluster gets no mode entry");
}

#[test]
fn cluster_in_use_is_not_treated_as_new() {
    for (with_config, at, want) in
        [(true, 50, true), (true, 5000, false), (false, 5000, true), (false, 2, true)]
    {
        let store = Store::default();
        if with_config {
            store.apply().proposal(Revision(1), &proposal(1, 0, publish(1, "x", None)));
        }
        store.apply().set_applied(1, at - 1, Revision(at - 1));
        assert_eq!(store.is_new_cluster(), want, "{with_config} {at}");
        store.apply().proposal(Revision(at), &proposal(2, 0, Command::Bootstrap { level: 7 }));
        let has_mode = store.kv_revision(&KvKey::new(Table::Access, AUTH_MODE_KEY)).is_some();
        assert_eq!((has_mode, store.feature_level()), (want, 7), "{with_config} {at}");
        assert!(!store.is_new_cluster(), "a feature level is committed");
    }
}

#[test]
fn auth_generation_increases_on_auth_writes() {
    let store = Store::default();
    let write = |table, revision| {
        let mutation = Mutation::Put { value: Bytes::new(), ttl_ms: None };
        let write = KvOp { key: KvKey::new(table, "x"), precondition: Precondition::Any, mutation };
        let command = Command::KvTransaction(vec![write]);
        store.apply().proposal(Revision(revision), &proposal(revision, 0, command));
        store.auth_generation()
    };
    assert_eq!([write(Table::Lock, 1), write(Table::User, 2)], [0, 1]);
    assert_eq!([write(Table::Switches, 3), write(Table::Token, 4)], [1, 2]);
    store.replace(State::default());
    assert_eq!(store.auth_generation(), 3);
}
