//! Tests of the name index against a scan of the store.

use std::cell::Cell;

use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::{RngAlgorithm, TestRng, TestRunner};
use quorate_core::command::{
    Cause, Command, ConfigMetadata, Presence, Proposal, ProposalId, Publish, Remove, TrimHistory,
    WriteSource,
};
use quorate_core::content::ContentType;
use quorate_core::time::{LogTime, Revision, Timestamp};

use super::*;

/// A store and its name index.
struct IndexedStore {
    store: Store,
    index: McpNameIndex,
    revision: Cell<u64>,
}

fn index_key(id: usize) -> GroupKey {
    GroupKey::parse("public", INDEX_GROUP, &format!("{id}{INDEX_SUFFIX}")).unwrap()
}

fn index_of(name: &str) -> String {
    format!(r#"{{"name":"{name}","versionDetails":[{{"version":"1"}}]}}"#)
}

impl IndexedStore {
    fn new(level: u32) -> Self {
        let new =
            Self { store: Store::default(), index: McpNameIndex::default(), revision: 0.into() };
        new.apply(Command::RaiseLevel { level });
        new
    }

    fn apply(&self, command: Command) {
        let revision = self.revision.get() + 1;
        self.revision.set(revision);
        let time = Timestamp::at(1000 + revision);
        let mut store = self.store.apply();
        store.proposal(Revision(revision), &Proposal { id: ProposalId::default(), time, command });
        store.set_applied(1, revision, Revision(revision));
    }

    fn publish(&self, key: GroupKey, content: String) {
        let content = Bytes::from(content);
        self.apply(Command::Publish(Publish {
            key,
            md5: Md5::compute(&content),
            content,
            content_type: ContentType::Json,
            metadata: ConfigMetadata::default(),
            source: WriteSource::default(),
            expected: None,
            presence: Presence::Any,
            cause: Cause::Publish,
        }));
    }

    fn trim(&self, before: u64, versions: u32, limit: u32) {
        self.apply(Command::TrimHistory(TrimHistory { before: LogTime(before), versions, limit }));
    }

    fn find(&self, name: &str) -> Vec<GroupKey> {
        self.index.read(&self.store, &NamespaceId::public(), |names| names.find(name)).0
    }

    /// Catches up as a lookup does, and returns whether that lookup would scan the namespace.
    fn needs_scan(&self) -> bool {
        let mut index = self.index.0.lock();
        index.catch_up(&self.store.snapshot());
        !index.namespaces.get("public").is_some_and(|names| names.is_current)
    }
}

#[test]
fn lookup_does_not_scan_after_writes() {
    let it = IndexedStore::new(9);
    it.publish(index_key(1), index_of("a"));
    assert_eq!(it.find("a"), [index_key(1)]);
    for round in 0..20 {
        it.publish(GroupKey::parse("public", "G", "hot").unwrap(), round.to_string());
        it.publish(index_key(2), index_of(&format!("b{round}")));
    }
    // The version limit leaves gaps in the history IDs, but keeps each key's newest entry.
    it.trim(0, 1, 1000);
    assert!(!it.needs_scan());
    assert_eq!((it.find("b18"), it.find("b19")), (vec![], vec![index_key(2)]));

    it.publish(index_key(3), index_of("c"));
    it.trim(u64::MAX, 0, 1000);
    assert!(it.needs_scan(), "the entry of the last write is gone");
    assert_eq!(it.find("c"), [index_key(3)]);
    assert!(!it.needs_scan());
}

#[test]
fn lookup_in_empty_namespace_keeps_nothing() {
    let it = IndexedStore::new(9);
    assert_eq!(it.find("a"), []);
    assert!(it.index.0.lock().namespaces.is_empty());
}

#[test]
fn index_equals_scan_after_random_writes_and_trims() {
    let config = ProptestConfig { cases: 100, failure_persistence: None, ..Default::default() };
    let rng = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let steps = prop::collection::vec((0..9_u8, 0..4_usize, 0..3_u32), 1..60);
    let inputs = (prop::sample::select(vec![2_u32, 8, 9]), steps);
    let result = TestRunner::new_with_rng(config, rng).run(&inputs, |(level, steps)| {
        let it = IndexedStore::new(level);
        let mut model = BTreeMap::new();
        for (step, id, number) in steps {
            let key = index_key(id);
            match step {
                0..=2 => {
                    it.publish(key.clone(), index_of(&format!("n{number}")));
                    model.insert(key, number);
                }
                3 => {
                    model.remove(&key);
                    it.publish(key, "{".to_owned());
                }
                4 => {
                    model.remove(&key);
                    it.apply(Command::Remove(Remove::new(key, WriteSource::default())));
                }
                5 => it.trim(u64::MAX, 0, number + 1),
                6 => it.trim(0, 1, 100),
                _ => {
                    for name in 0..3 {
                        let expected = model.iter().filter(|(_, number)| **number == name);
                        let expected: Vec<_> = expected.map(|(key, _)| key.clone()).collect();
                        prop_assert_eq!(it.find(&format!("n{name}")), expected);
                    }
                }
            }
        }
        Ok(())
    });
    result.unwrap();
}
