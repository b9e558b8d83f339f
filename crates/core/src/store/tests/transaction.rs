//! Tests of transactions, the policy guard and the write lock of a rollout.

use super::*;
use crate::command::{
    ExpectedPolicy, ExpectedRevision, GrayChange, PublishGray, RemoveGray, Transaction,
};
use crate::model::gray::{ClientLabels, GrayRule, MAX_GRAY_RELEASES, ROLLOUT, RolloutRule};
use crate::model::kv::{KvKey, KvOp, Mutation, Precondition, Table};

struct Replica {
    state: State,
    revision: u64,
}

impl Replica {
    /// Creates a state with config 1, which is published at revision 2.
    fn at_level(level: u32) -> Self {
        let mut replica = Self { state: State::default(), revision: 0 };
        replica.apply(Command::RaiseLevel { level });
        replica.apply(publish(1, "old", None));
        replica
    }

    /// Applies a command after a round trip through its encoding. Returns the outcome and the
    /// reply's number.
    fn apply(&mut self, command: Command) -> (Outcome, u64) {
        self.revision += 1;
        let encoded = encode_command(&command);
        let entry = encode_proposal(ProposalId::default(), Timestamp::at(1), &encoded);
        let proposal = decode_proposal(entry).unwrap();
        assert_eq!(
            proposal,
            Proposal { id: ProposalId::default(), time: Timestamp::at(1), command }
        );
        let before = self.state.hash();
        let reply = self.state.apply(Revision(self.revision), &proposal).reply;
        assert!(reply.outcome == Outcome::Done || self.state.hash() == before, "{proposal:?}");
        assert!(self.state.verify_extra_hash());
        (reply.outcome, reply.version)
    }

    fn commit(&mut self, transaction: Transaction) -> (Outcome, u64) {
        self.apply(Command::Transaction(Box::new(transaction)))
    }

    fn reload(&mut self) {
        let mut builder = StateBuilder::default();
        self.state.rows().for_each(|row| builder.row(row.unwrap()).unwrap());
        self.state = builder.finish(&self.state.header_record()).unwrap();
    }

    fn receives(&self, address: &str, content: &str) -> bool {
        let md5 = self.state.published_versions(&key(1)).md5_for(&ClientLabels::new(address, ""));
        md5 == Some(Md5::compute(content.as_bytes()))
    }
}

fn change(number: u8, content: &str) -> ChangeItem {
    let Command::Publish(publish) = publish(number, content, None) else { unreachable!() };
    ChangeItem::Publish(publish)
}

fn policy_key() -> GroupKey {
    GroupKey::from_record("public\u{2}QUORATE\u{2}policy.json").unwrap()
}

fn publish_policy() -> Command {
    let Command::Publish(publish) = publish(0, "{}", None) else { unreachable!() };
    Command::Publish(Publish { key: policy_key(), ..publish })
}

fn gray(rule: GrayRule, content: &'static str) -> PublishGray {
    PublishGray {
        key: key(1),
        rule,
        content: Bytes::from_static(content.as_bytes()),
        md5: Md5::compute(content.as_bytes()),
        app: None,
        encrypted_data_key: String::new(),
        source: WriteSource::default(),
        expected: None,
    }
}

fn remove_gray(name: &str) -> RemoveGray {
    RemoveGray { key: key(1), name: name.to_owned(), source: WriteSource::default() }
}

fn rule(id: u64, address: &str) -> GrayRule {
    GrayRule::Rollout(Box::new(RolloutRule::new(id, None, vec![address.to_owned()], Vec::new())))
}

fn of_rollout(id: u64, change: GrayChange) -> Transaction {
    Transaction { rollout: Some(id), grays: vec![change], ..Transaction::default() }
}

fn start(id: u64) -> Transaction {
    of_rollout(id, GrayChange::Publish(gray(rule(id, "a"), "new")))
}

fn plain_writes() -> [Command; 5] {
    [
        publish(1, "direct", None),
        remove(1),
        Command::PublishGray(gray(GrayRule::Beta("a".into()), "beta")),
        Command::RemoveGray(remove_gray(ROLLOUT)),
        Command::Changes(vec![change(2, "direct"), change(1, "direct")]),
    ]
}

#[test]
fn transaction_applies_all_parts_or_none() {
    let mut replica = Replica::at_level(9);
    let record = KvKey::new(Table::Rollout, "r");
    let transaction = |revision, precondition| Transaction {
        expected: vec![ExpectedRevision { key: key(1), revision }],
        changes: vec![change(2, "two"), change(1, "one")],
        grays: vec![GrayChange::Publish(gray(GrayRule::Beta("a".into()), "beta"))],
        kv: vec![KvOp {
            key: record.clone(),
            precondition,
            mutation: Mutation::Put { value: Bytes::new(), ttl_ms: None },
        }],
        ..Transaction::default()
    };
    let current = Some(Revision(2));
    for stale in [None, Some(Revision(1))] {
        assert_eq!(
            replica.commit(transaction(stale, Precondition::Any)),
            (Outcome::CasMismatch, 2)
        );
    }
    assert_eq!(replica.commit(transaction(current, Precondition::Present)), (Outcome::Absent, 4));
    let mut missing_release = transaction(current, Precondition::Any);
    missing_release.grays = vec![GrayChange::SetRule { key: key(1), rule: rule(1, "a") }];
    assert_eq!(replica.commit(missing_release), (Outcome::Absent, 3));
    assert_eq!(replica.commit(transaction(current, Precondition::Absent)), (Outcome::Done, 0));
    assert!(replica.receives("a", "beta") && replica.receives("b", "one"));
    assert!(replica.state.kv_entry(&record).is_some() && replica.state.config(&key(2)).is_some());
}

#[test]
fn rollout_locks_its_key_and_writes_history_only_on_completion() {
    let mut replica = Replica::at_level(9);
    assert_eq!(replica.commit(start(7)), (Outcome::Done, 0));
    replica.reload();
    assert!(replica.receives("a", "new") && replica.receives("b", "old"));
    for command in plain_writes() {
        assert_eq!(replica.apply(command), (Outcome::InRollout, 7));
    }
    assert_eq!(replica.commit(start(8)), (Outcome::InRollout, 7));
    let direct = Transaction { changes: vec![change(1, "direct")], ..Transaction::default() };
    assert_eq!(replica.commit(direct), (Outcome::InRollout, 7));
    replica.commit(of_rollout(7, GrayChange::SetRule { key: key(1), rule: rule(7, "b") }));
    assert!(replica.receives("b", "new"));
    let end = of_rollout(7, GrayChange::Remove(remove_gray(ROLLOUT)));
    replica.commit(Transaction { changes: vec![change(1, "new")], ..end });
    assert!(replica.receives("c", "new") && replica.state.gray_releases(&key(1)).is_none());
    assert_eq!(replica.state.history_count(), 2);
    assert_eq!(replica.apply(remove(1)).0, Outcome::Done);
}

#[test]
fn rollout_release_has_lowest_priority_and_is_not_counted() {
    let mut replica = Replica::at_level(9);
    replica.apply(Command::PublishGray(gray(GrayRule::Beta("a".into()), "beta")));
    for tag in 1..MAX_GRAY_RELEASES {
        replica.apply(Command::PublishGray(gray(GrayRule::Tag(tag.to_string().into()), "tag")));
    }
    assert_eq!(replica.commit(start(7)), (Outcome::Done, 0));
    assert!(replica.receives("a", "beta"));
}

#[test]
fn policy_admits_only_transactions_that_expect_its_revision() {
    let mut replica = Replica::at_level(9);
    replica.commit(start(7));
    replica.apply(publish_policy());
    let current = Some(Revision(replica.revision));
    replica.reload();
    for command in plain_writes() {
        assert_eq!(replica.apply(command).0, Outcome::PolicyChanged);
    }
    let rollback = of_rollout(7, GrayChange::Remove(remove_gray(ROLLOUT)));
    assert_eq!(replica.commit(rollback).0, Outcome::Done);
    assert_eq!(replica.commit(start(8)).0, Outcome::PolicyChanged);
    let under = |revision, change| Transaction {
        policies: vec![ExpectedPolicy { namespace: "public".to_owned(), revision }],
        changes: vec![change],
        ..Transaction::default()
    };
    for stale in [None, Some(Revision(1))] {
        assert_eq!(replica.commit(under(stale, change(1, "x"))).0, Outcome::PolicyChanged);
    }
    assert_eq!(replica.commit(under(current, change(1, "x"))).0, Outcome::Done);
    let removal = ChangeItem::Remove(Remove::new(policy_key(), WriteSource::default()));
    assert_eq!(replica.commit(under(current, removal)).0, Outcome::Done);
    assert!(!replica.state.has_policies());
    assert_eq!(replica.apply(remove(1)).0, Outcome::Done);
}

#[test]
fn policy_has_no_effect_below_level_9() {
    let mut replica = Replica::at_level(8);
    replica.apply(publish_policy());
    assert_eq!(replica.apply(publish(1, "direct", None)).0, Outcome::Done);
    replica.apply(Command::RaiseLevel { level: 9 });
    assert_eq!(replica.apply(publish(1, "direct", None)).0, Outcome::PolicyChanged);
}

#[test]
fn label_rules_and_restores_apply_at_level_9() {
    let labels = GrayRule::Labels("zone=a".parse().unwrap());
    let mut noted = gray(labels, "x");
    noted.source.note = "why".to_owned();
    let restore = Remove { cause: Cause::Restore, ..Remove::new(key(1), noted.source.clone()) };
    for command in [
        Command::PublishGray(noted),
        Command::Remove(restore.clone()),
        Command::Changes(vec![ChangeItem::Remove(restore)]),
        Command::Transaction(Box::default()),
    ] {
        assert_eq!(Replica::at_level(9).apply(command).0, Outcome::Done);
    }
}
