//! Command fixtures for the on-disk store and snapshot file tests.

use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;

use super::Batch;
use crate::command::{
    Cause, Command, ConfigMetadata, Presence, Proposal, ProposalId, Publish, PublishGray, Remove,
    RemoveGray, RemoveNamespace, SetNamespace, TrimHistory, WriteSource,
};
use crate::content::{ContentType, Md5};
use crate::key::{GroupKey, NamespaceId};
use crate::model::gray::GrayRule;
use crate::model::history::HistoryRecord;
use crate::model::kv::{KvKey, KvOp, Mutation, Precondition, Table};
use crate::store::{State, Store};
use crate::time::{LogTime, Revision, Timestamp};

pub(in crate::store) fn key(number: u32) -> GroupKey {
    GroupKey::from_record(&format!("public\u{2}DEFAULT_GROUP\u{2}service-{number:06}")).unwrap()
}

pub(in crate::store) fn publish(number: u32, content: Bytes) -> Command {
    Command::Publish(Publish {
        key: key(number),
        md5: Md5::compute(&content),
        content,
        content_type: ContentType::Text,
        metadata: ConfigMetadata { tags: Some("a,b".to_owned()), ..ConfigMetadata::default() },
        source: WriteSource::new("nacos".to_owned(), "10.0.0.1".to_owned()),
        expected: None,
        presence: Presence::Any,
        cause: Cause::Publish,
    })
}

fn gray(number: u32, content: Bytes) -> Command {
    Command::PublishGray(PublishGray {
        key: key(number),
        rule: GrayRule::Tag(format!("t{}", content.len() % 3).into()),
        md5: Md5::compute(&content),
        content,
        app: Some("app".to_owned()),
        encrypted_data_key: String::new(),
        source: WriteSource::default(),
        expected: None,
    })
}

/// Returns a KV, namespace, gray removal or history trim command, chosen by `number`.
fn rare_command(number: u8, content: Bytes) -> Command {
    let kv_key = KvKey::new(Table::Lock, if number % 16 < 8 { "a" } else { "b" });
    let write = |mutation| {
        Command::KvTransaction(vec![KvOp {
            key: kv_key,
            precondition: Precondition::Any,
            mutation,
        }])
    };
    let id = NamespaceId::parse(if number % 16 < 8 { "dev" } else { "test" }).unwrap();
    match number % 6 {
        0 => write(Mutation::Delete),
        1 => write(Mutation::Put { value: content, ttl_ms: None }),
        2 => Command::RemoveNamespace(RemoveNamespace { id, force: true }),
        3 => Command::SetNamespace(SetNamespace {
            id,
            name: format!("name {number}"),
            description: String::new(),
            is_new: false,
        }),
        4 => Command::RemoveGray(RemoveGray {
            key: key((number % 3).into()),
            name: format!("t{}", number % 4),
            source: WriteSource::default(),
        }),
        _ => Command::TrimHistory(TrimHistory { before: LogTime(0), versions: 2, limit: 5 }),
    }
}

pub(in crate::store) fn remove(number: u32) -> Command {
    Command::Remove(Remove::new(key(number), WriteSource::default()))
}

/// Returns deterministic, incompressible bytes.
pub(in crate::store) fn noise(seed: u64, length: usize) -> Bytes {
    let mut state = seed.wrapping_mul(2).wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mut next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()[3]
    };
    (0..length).map(|_| next()).collect()
}

pub(in crate::store) fn command() -> impl Strategy<Value = Command> {
    let length = prop_oneof![6 => 0..60_usize, 1 => 6_000..6_200_usize, 1 => 10_000..40_000_usize];
    prop_oneof![
        5 => (0..8_u32, any::<u64>(), length)
            .prop_map(|(number, seed, length)| publish(number, noise(seed, length))),
        2 => (0..8_u32).prop_map(remove),
        // Feature level 3 enables the config history.
        1 => Just(Command::RaiseLevel { level: 3 }),
        1 => (0..3_u32, any::<u64>(), 0..9_000_usize)
            .prop_map(|(number, seed, length)| gray(number, noise(seed, length))),
        2 => any::<u8>().prop_map(|number| rare_command(number, noise(number.into(), 100))),
    ]
}

/// Applies commands to a store and produces the matching disk batches.
#[derive(Default)]
pub(in crate::store) struct BatchSource {
    pub(in crate::store) store: Arc<Store>,
    index: u64,
}

impl BatchSource {
    pub(in crate::store) fn from(state: State) -> Self {
        let index = state.header().applied.map_or(0, |(_, index)| index + 1);
        Self { store: Arc::new(Store::new(state)), index }
    }

    pub(in crate::store) fn step(&mut self, command: Command) -> Batch {
        let index = self.index;
        self.index += 1;
        let id = ProposalId { origin: index % 3, nonce: 1, sequence: index + 1, floor: index / 2 };
        let revision = Revision(index + 1);
        let mut apply = self.store.apply();
        apply.set_membership(Bytes::from_static(b"members"));
        let applied =
            apply.proposal(revision, &Proposal { id, time: Timestamp::at(1000 + index), command });
        apply.set_applied(1, index, revision);
        let mut changes = applied.changes;
        changes.extend(apply.origin_changes());
        Batch { changes, header: apply.header_record() }
    }

    pub(in crate::store) fn state(&self) -> State {
        self.store.snapshot()
    }
}

pub(in crate::store) fn state_after(commands: Vec<Command>) -> State {
    let mut source = BatchSource::default();
    for command in commands {
        source.step(command);
    }
    source.state()
}

pub(in crate::store) fn assert_same(got: &State, want: &State) {
    assert_eq!(got.header(), want.header());
    assert_eq!(got.hash(), want.hash());
    assert!(got.configs().eq(want.configs()), "configurations differ");
    assert!(read_history(got) == read_history(want), "history differs");
}

/// Reads all history entries with their payloads.
pub(in crate::store) fn read_history(state: &State) -> Vec<Arc<HistoryRecord>> {
    state.all_history().map(|entry| entry.read().unwrap()).collect()
}
