//! Tests of apply against a model, replica determinism, and row round trips.

mod change_log;
mod clock_skew;
mod data_size;
mod eviction;
mod golden;
mod history;
mod kv;
mod pagination;
mod prepared;
mod row_codec;
mod transaction;

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;

use super::disk::fixtures::read_history;
use super::{State, StateBuilder, Store};
use crate::codec::{decode_proposal, encode_command, encode_proposal};
use crate::command::{
    Cause, ChangeItem, Command, ConfigMetadata, ExpectedMd5, Outcome, Presence, Proposal,
    ProposalId, Publish, Remove, TrimHistory, WriteSource,
};
use crate::content::{ContentType, Md5};
use crate::key::GroupKey;
use crate::time::{LogTime, Revision, Timestamp};

fn key(number: u8) -> GroupKey {
    GroupKey::from_record(&format!("public\u{2}G\u{2}d{number}")).unwrap()
}

fn publish(number: u8, content: &str, expected: Option<ExpectedMd5>) -> Command {
    Command::Publish(Publish {
        key: key(number),
        content: Bytes::copy_from_slice(content.as_bytes()),
        md5: Md5::compute(content.as_bytes()),
        content_type: ContentType::Text,
        metadata: ConfigMetadata::default(),
        source: WriteSource::default(),
        expected,
        presence: Presence::Any,
        cause: Cause::Publish,
    })
}

fn remove(number: u8) -> Command {
    Command::Remove(Remove::new(key(number), WriteSource::default()))
}

fn proposal(sequence: u64, time: u64, command: Command) -> Proposal {
    let id = ProposalId { origin: 1, nonce: 1, sequence, floor: sequence.saturating_sub(8) };
    Proposal { id, time: Timestamp::at(time), command }
}

#[derive(Debug, Clone)]
enum Step {
    Publish(u8, String),
    Cas(u8, String, String),
    Remove(u8),
    Duplicate,
    ClusterCommand(u8),
    Gray(u8, String),
    RemoveGray(u8),
    Namespace(u8),
    Kv(u8),
    Trim(u8),
    PublishAndRemove(u8, String),
}

fn step() -> impl Strategy<Value = Step> {
    let content = "[a-c]{1,2}";
    prop_oneof![
        (0..6u8, content).prop_map(|(key, content)| Step::Publish(key, content)),
        (0..6u8, content, content).prop_map(|(key, old, new)| Step::Cas(key, old, new)),
        (0..6u8).prop_map(Step::Remove),
        any::<u8>().prop_map(Step::ClusterCommand),
        Just(Step::Duplicate),
        (any::<u8>(), content).prop_map(|(key, content)| Step::Gray(key, content)),
        any::<u8>().prop_map(Step::RemoveGray),
        any::<u8>().prop_map(Step::Namespace),
        any::<u8>().prop_map(Step::Kv),
        any::<u8>().prop_map(Step::Trim),
        (0..6u8, content).prop_map(|(key, content)| Step::PublishAndRemove(key, content)),
    ]
}

fn proposals(steps: &[Step]) -> Vec<Proposal> {
    let mut result: Vec<Proposal> = Vec::new();
    for (step, sequence) in steps.iter().zip(1..) {
        let command = match step {
            Step::Publish(number, content) => publish(*number, content, None),
            Step::Cas(number, old, new) => {
                publish(*number, new, Some(ExpectedMd5::Digest(Md5::compute(old.as_bytes()))))
            }
            Step::Remove(number) => remove(*number),
            Step::ClusterCommand(number) => match number % 3 {
                0 => Command::RaiseLevel { level: u32::from(*number) },
                1 => Command::RetireNodes { nodes: vec![u64::from(*number), 1] },
                _ => Command::Checkpoint,
            },
            Step::Gray(number, content) => {
                history::gray(number % 6, history::rule(*number), content)
            }
            Step::RemoveGray(number) => {
                history::remove_gray(number % 6, &history::rule(*number).release_name())
            }
            Step::Namespace(number) => history::namespace(*number),
            Step::Kv(number) => kv::arbitrary_command(*number),
            Step::Trim(number) => Command::TrimHistory(TrimHistory {
                before: LogTime(1000 + u64::from(number % 3)),
                versions: u32::from(*number),
                limit: 7,
            }),
            Step::PublishAndRemove(number, content) => {
                let (Command::Publish(one), Command::Remove(other)) =
                    (publish(*number, content, None), remove((number + 1) % 6))
                else {
                    unreachable!("a publish and a removal")
                };
                Command::Changes(vec![ChangeItem::Publish(one), ChangeItem::Remove(other)])
            }
            Step::Duplicate => match result.last() {
                Some(last) => {
                    result.push(last.clone());
                    continue;
                }
                None => continue,
            },
        };
        result.push(proposal(sequence, 1000 + sequence % 3, command));
    }
    result
}

/// Applies the commands to a plain map, which gives the expected content and version of each
/// config.
fn model(proposals: &[Proposal]) -> BTreeMap<GroupKey, (Bytes, u64)> {
    let mut map: BTreeMap<GroupKey, (Bytes, u64)> = BTreeMap::new();
    let mut last = 0;
    for proposal in proposals {
        if proposal.id.sequence == last {
            continue;
        }
        last = proposal.id.sequence;
        match &proposal.command {
            Command::Publish(publish) => {
                let before = map.get(&publish.key);
                let rejected = match (before, publish.expected) {
                    (Some((content, _)), Some(ExpectedMd5::Digest(md5))) => {
                        Md5::compute(content) != md5
                    }
                    _ => false,
                };
                if !rejected {
                    let version = before.map_or(1, |(_, version)| version + 1);
                    map.insert(publish.key.clone(), (publish.content.clone(), version));
                }
            }
            Command::Remove(remove) => {
                map.remove(&remove.key);
            }
            Command::Changes(items) => {
                for item in items {
                    match item {
                        ChangeItem::Publish(publish) => {
                            let version =
                                map.get(&publish.key).map_or(1, |(_, version)| version + 1);
                            map.insert(publish.key.clone(), (publish.content.clone(), version));
                        }
                        ChangeItem::Remove(remove) => drop(map.remove(&remove.key)),
                    }
                }
            }
            Command::RaiseLevel { .. }
            | Command::Bootstrap { .. }
            | Command::RetireNodes { .. }
            | Command::Checkpoint
            | Command::PublishGray(_)
            | Command::RemoveGray(_)
            | Command::SetNamespace(_)
            | Command::RemoveNamespace(_)
            | Command::TrimHistory(_)
            | Command::EvictHistory(_)
            | Command::KvTransaction(_)
            | Command::Transaction(_) => {}
        }
    }
    map
}

fn run(proposals: &[Proposal]) -> State {
    let mut state = State::default();
    for (proposal, revision) in proposals.iter().zip(1..) {
        state.apply(Revision(revision), proposal);
        state.set_applied(1, revision - 1, Revision(revision));
    }
    state
}

proptest! {
    #[test]
    fn apply_matches_model(steps in prop::collection::vec(step(), 0..60)) {
        let proposals = proposals(&steps);
        let state = run(&proposals);
        let got: BTreeMap<_, _> = state
            .configs()
            .map(|(key, entry)| (key.clone(), (entry.content(), entry.version())))
            .collect();
        prop_assert_eq!(got, model(&proposals));
        let replica = run(&proposals);
        prop_assert_eq!(state.hash(), replica.hash());
        let mut builder = StateBuilder::default();
        for row in state.rows() {
            builder.row(row.unwrap()).unwrap();
        }
        let read = builder.finish(&state.header_record()).unwrap();
        prop_assert_eq!(read.hash(), state.hash());
        prop_assert_eq!(read.header(), state.header());
        prop_assert_eq!(read.recomputed_config_hash(), state.recomputed_config_hash());
        prop_assert!(state.verify_extra_hash() && read.verify_extra_hash());
        prop_assert_eq!(read.history_bytes(), state.history_bytes());
        prop_assert_eq!(read_history(&read), read_history(&state));
    }

    #[test]
    fn proposal_round_trips(number in 0..9u8, content in "\\PC{0,40}", user in "[a-z]{0,5}",
                       app in prop::option::of("[a-z]{0,5}")) {
        let mut command = publish(number, &content, Some(ExpectedMd5::NeverEqual));
        if let Command::Publish(publish) = &mut command {
            publish.source.user = user;
            publish.metadata.app = app;
        }
        let id = ProposalId { origin: u64::MAX, nonce: 2, sequence: 3, floor: 1 };
        let encoded = encode_proposal(id, Timestamp::at(77), &encode_command(&command));
        let want = Proposal { id, time: Timestamp::at(77), command };
        prop_assert_eq!(decode_proposal(encoded).unwrap(), want);
    }

    #[test]
    fn decoding_arbitrary_bytes_does_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let bytes = Bytes::from(bytes);
        drop(decode_proposal(bytes.clone()));
        drop(StateBuilder::default().row(bytes));
    }
}

#[test]
fn apply_emits_event_only_when_content_changes() {
    let mut state = State::default();
    let first = state.apply(Revision(1), &proposal(1, 5, publish(1, "a", None)));
    assert_eq!(
        first.events.iter().map(|event| event.md5).collect::<Vec<_>>(),
        [Some(Md5::compute(b"a"))]
    );
    let same = state.apply(Revision(2), &proposal(2, 6, publish(1, "a", None)));
    assert_eq!((same.events, same.reply.version), (vec![], 2));
    let removed = state.apply(Revision(3), &proposal(3, 7, remove(1)));
    assert_eq!(removed.events.iter().map(|event| event.md5).collect::<Vec<_>>(), [None]);
    let absent = state.apply(Revision(4), &proposal(4, 8, remove(1)));
    assert_eq!((absent.events, absent.reply.outcome), (vec![], Outcome::Absent));
}

#[test]
fn cas_rejects_wrong_md5_and_inserts_when_absent() {
    let mut state = State::default();
    let result =
        state.apply(Revision(1), &proposal(1, 5, publish(1, "a", Some(ExpectedMd5::NeverEqual))));
    assert_eq!(result.reply.outcome, Outcome::Done);
    let rejected =
        state.apply(Revision(2), &proposal(2, 5, publish(1, "b", Some(ExpectedMd5::NeverEqual))));
    assert_eq!((rejected.reply.outcome, rejected.events), (Outcome::CasMismatch, vec![]));
    assert_eq!(state.config(&key(1)).unwrap().version(), 1);
}

#[test]
fn publish_without_type_keeps_stored_type() {
    let mut state = State::default();
    let mut publish = |revision, content_type, keeps_type| {
        let Command::Publish(mut publish) = publish(1, "{}", None) else { unreachable!() };
        publish.content_type = content_type;
        publish.metadata.keeps_type = keeps_type;
        let command = Command::Publish(publish);
        let encoded =
            encode_proposal(ProposalId::default(), Timestamp::at(1), &encode_command(&command));
        state.apply(Revision(revision), &decode_proposal(encoded).unwrap());
        state.config(&key(1)).unwrap().content_type()
    };
    assert_eq!(
        publish(1, ContentType::Text, true),
        ContentType::Text,
        "a new config uses the given type"
    );
    assert_eq!(publish(2, ContentType::Json, false), ContentType::Json);
    assert_eq!(publish(3, ContentType::Text, true), ContentType::Json);
    assert_eq!(
        publish(4, ContentType::Text, false),
        ContentType::Text,
        "an explicit type replaces the stored one"
    );
}

#[test]
fn update_keeps_create_revision_and_never_lowers_time() {
    let mut state = State::default();
    state.apply(Revision(1), &proposal(1, 100, publish(1, "a", None)));
    state.apply(Revision(2), &proposal(2, 50, publish(1, "b", None)));
    let entry = state.config(&key(1)).unwrap();
    assert_eq!(entry.modified(), LogTime(100));
    assert_eq!((entry.create_revision(), entry.modify_revision()), (Revision(1), Revision(2)));
}

#[test]
fn snapshot_is_unaffected_by_later_writes() {
    let store = Store::default();
    store.apply().proposal(Revision(1), &proposal(1, 1, publish(1, "a", None)));
    let snapshot = store.snapshot();
    store.apply().proposal(Revision(2), &proposal(2, 1, remove(1)));
    assert_eq!(snapshot.config_count(), 1);
    assert_eq!(store.config(&key(1)).0, None);
}
