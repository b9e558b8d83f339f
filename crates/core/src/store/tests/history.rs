//! Tests of the commands of feature level 3: history, gray releases, namespaces and atomic
//! multi-config changes.

use super::*;
use crate::command::{PublishGray, RemoveGray, RemoveNamespace, SetNamespace};
use crate::key::NamespaceId;
use crate::model::gray::{ClientLabels, GrayRule, MAX_GRAY_RELEASES};
use crate::model::history::{MAX_VERSIONS, Operation};
use crate::store::HistoryMeasure;

pub(super) fn rule(number: u8) -> GrayRule {
    match number % 4 {
        0 => GrayRule::Beta("10.0.0.1".into()),
        tag => GrayRule::Tag(tag.to_string().into()),
    }
}

pub(super) fn gray(number: u8, rule: GrayRule, content: &str) -> Command {
    Command::PublishGray(PublishGray {
        key: key(number),
        rule,
        content: Bytes::copy_from_slice(content.as_bytes()),
        md5: Md5::compute(content.as_bytes()),
        app: None,
        encrypted_data_key: String::new(),
        source: WriteSource::new("u".to_owned(), "10.0.0.9".to_owned()),
        expected: None,
    })
}

pub(super) fn remove_gray(number: u8, name: &str) -> Command {
    Command::RemoveGray(RemoveGray {
        key: key(number),
        name: name.to_owned(),
        source: WriteSource::default(),
    })
}

pub(super) fn namespace(number: u8) -> Command {
    let id = NamespaceId::parse(if number.is_multiple_of(2) { "public" } else { "dev" }).unwrap();
    match number % 3 {
        0 => Command::RemoveNamespace(RemoveNamespace { id, force: number.is_multiple_of(5) }),
        mode => Command::SetNamespace(SetNamespace {
            id,
            name: format!("name {number}"),
            description: String::new(),
            is_new: mode == 1,
        }),
    }
}

/// A state at feature level 3 that applies commands in sequence.
struct HistoryFixture {
    state: State,
    last: u64,
}

impl HistoryFixture {
    fn new() -> Self {
        let mut fixture = Self { state: State::default(), last: 0 };
        fixture.apply(Command::RaiseLevel { level: 3 });
        fixture
    }

    fn apply(&mut self, command: Command) -> crate::store::Applied {
        self.last += 1;
        self.state.apply(Revision(self.last), &proposal(self.last, self.last, command))
    }

    /// Applies `command` as a rollback of the newest history entry.
    fn undo_last(&mut self, mut command: Command) -> crate::store::Applied {
        let undone =
            Cause::Rollback { history_id: self.state.all_history().map(|it| it.id).max().unwrap() };
        if let Command::Publish(Publish { cause, .. }) | Command::Remove(Remove { cause, .. }) =
            &mut command
        {
            *cause = undone;
        }
        self.apply(command)
    }

    fn outcome(&mut self, command: Command) -> Outcome {
        self.apply(command).reply.outcome
    }

    fn history(&self, number: u8) -> Vec<(&'static str, String)> {
        let text = |content: Bytes| String::from_utf8(content.to_vec()).unwrap();
        let records = self.state.config_history(&key(number));
        let complete = records.map(|entry| entry.read().unwrap());
        complete.map(|it| (it.operation.op_type(), text(it.payload.content()))).collect()
    }
}

fn event_count(applied: &crate::store::Applied) -> usize {
    applied.events.len()
}

/// Returns whether a release with feature level 7 knows the command's record type.
fn is_known_at_level_7(command: &Command) -> bool {
    let (field, _) = prost::encoding::decode_key(&mut encode_command(command)).unwrap();
    field <= 28
}

#[test]
fn note_has_its_own_record_type_and_is_hashed() {
    let with_note = |mut command: Command| {
        if let Command::Publish(Publish { source, .. })
        | Command::Remove(Remove { source, .. })
        | Command::PublishGray(PublishGray { source, .. })
        | Command::RemoveGray(RemoveGray { source, .. }) = &mut command
        {
            source.note = "why".to_owned();
        }
        command
    };
    let mut noted = HistoryFixture::new();
    for command in [publish(1, "a", None), gray(1, rule(0), "b"), remove_gray(1, "beta"), remove(1)]
    {
        let mut plain = HistoryFixture { state: noted.state.clone(), last: noted.last };
        assert!(is_known_at_level_7(&command));
        plain.apply(command.clone());
        let command = with_note(command);
        assert!(!is_known_at_level_7(&command));
        let encoded =
            encode_proposal(ProposalId::default(), Timestamp::at(1), &encode_command(&command));
        noted.apply(decode_proposal(encoded).unwrap().command);
        assert_ne!(noted.state.hash(), plain.state.hash());
        let entry = noted.state.all_history().next_back().unwrap();
        let stored = crate::model::history::decode(entry.row().unwrap()).unwrap();
        assert_eq!((&*stored.source.note, &stored), ("why", &*entry.read().unwrap()));
    }
    let Command::Remove(part) = with_note(remove(1)) else { unreachable!() };
    let changes = Command::Changes(vec![ChangeItem::Remove(part)]);
    assert!(!is_known_at_level_7(&changes));
    assert_eq!(decode_proposal(encode_command(&changes)).unwrap().command, changes);
}

#[test]
fn history_stores_new_content_on_create_and_old_content_on_update() {
    let mut fixture = HistoryFixture::new();
    for command in [publish(1, "a", None), publish(1, "b", None), publish(1, "b", None), remove(1)]
    {
        fixture.apply(command);
    }
    fixture.apply(remove(1));
    let want = [("D", "b"), ("U", "b"), ("U", "a"), ("I", "a")];
    let want: Vec<_> = want.map(|(letter, text)| (letter, text.to_owned())).into();
    assert_eq!(fixture.history(1), want);
    let ids: Vec<_> = fixture.state.all_history().map(|record| record.id).collect();
    assert_eq!(ids, [1, 2, 3, 4]);
}

#[test]
fn history_is_not_recorded_below_level_3() {
    let mut state = State::default();
    state.apply(Revision(1), &proposal(1, 1, publish(1, "a", None)));
    assert_eq!((state.history_count(), state.config_history(&key(1)).count()), (0, 0));
}

#[test]
fn history_evicts_oldest_by_count_and_age() {
    let mut fixture = HistoryFixture::new();
    for number in 0..MAX_VERSIONS + 5 {
        fixture.apply(publish(1, &number.to_string(), None));
    }
    assert_eq!(fixture.state.history_count(), MAX_VERSIONS);
    fixture.apply(publish(2, "x", None));
    let newest = fixture.state.config_history(&key(1)).next().unwrap().time;
    let trim = |before, versions, limit| {
        Command::TrimHistory(TrimHistory { before: LogTime(before), versions, limit })
    };
    assert_eq!(fixture.apply(trim(0, 10, 30)).reply.version, 30);
    assert_eq!(fixture.state.history_count(), MAX_VERSIONS + 1 - 30);
    assert_eq!(fixture.apply(trim(0, 10, 1000)).reply.version, 60);
    assert_eq!(fixture.state.config_history(&key(1)).count(), 10);
    assert_eq!(fixture.apply(trim(newest.0, 0, 1000)).reply.version, 9);
    assert_eq!((fixture.history(1).len(), fixture.history(2).len()), (1, 1));
    assert!(fixture.state.verify_extra_hash());
}

#[test]
fn history_evicts_oldest_by_total_size() {
    use crate::model::history::MAX_BYTES;
    let mut fixture = HistoryFixture::new();
    // All gray releases share one content buffer, which keeps this test's memory low.
    let command = gray(1, rule(0), &"x".repeat(32 * 1024 * 1024));
    for _ in 0..40 {
        fixture.apply(command.clone());
    }
    assert!(fixture.state.history_bytes() <= MAX_BYTES, "{}", fixture.state.history_bytes());
    let ids: Vec<_> = fixture.state.all_history().map(|record| record.id).collect();
    assert_eq!(ids, (10..=40).collect::<Vec<_>>());
    assert!(fixture.state.verify_extra_hash());
}

#[test]
fn history_size_counts_gray_address_lists() {
    let mut fixture = HistoryFixture::new();
    for _ in 0..10 {
        fixture.apply(gray(1, GrayRule::Beta("10.0.0.1,".repeat(7000).into()), "x"));
    }
    let each = 63_000 + 1 + crate::model::history::OVERHEAD_BYTES;
    assert_eq!(fixture.state.history_bytes(), 10 * each);
    assert_eq!(fixture.state.history_excess(HistoryMeasure::Stored, 10 * each, 1000), None);
    assert_eq!(
        fixture.state.history_excess(HistoryMeasure::Stored, 0, 3).map(|trim| trim.limit),
        Some(3)
    );
    assert_eq!(
        fixture.state.history_excess(HistoryMeasure::Stored, 0, 1000).map(|trim| trim.limit),
        Some(9)
    );
    let trim = fixture.state.history_excess(HistoryMeasure::Stored, 4 * each, 1000).unwrap();
    // Apply the trim command twice. The second time, its target entries are already gone, and it
    // must not remove newer ones instead.
    for _ in 0..2 {
        fixture.apply(Command::TrimHistory(trim));
        let ids: Vec<_> = fixture.state.all_history().map(|record| record.id).collect();
        assert_eq!(ids, [7, 8, 9, 10]);
    }
}

/// Apply must not count the IP address lists of gray releases when it evicts history. Earlier
/// versions of Quorate do not, and all replicas must evict the same entries.
#[test]
fn apply_evicts_no_history_for_gray_address_lists() {
    use crate::model::history::{MAX_BYTES, OVERHEAD_BYTES};
    let mut fixture = HistoryFixture::new();
    let content = "x".repeat(usize::try_from(MAX_BYTES / 64 - OVERHEAD_BYTES).unwrap());
    let command = gray(1, rule(0), &content);
    for _ in 0..64 {
        fixture.apply(command.clone());
    }
    assert_eq!(fixture.state.history_count(), 64);
    let trim = fixture.state.history_excess(HistoryMeasure::Stored, MAX_BYTES, 1000).unwrap();
    fixture.apply(Command::TrimHistory(trim));
    assert_eq!(fixture.state.history_count(), 63);
}

#[test]
fn gray_publish_emits_event_only_when_clients_are_affected() {
    let mut fixture = HistoryFixture::new();
    fixture.apply(publish(1, "formal", None));
    let beta = || GrayRule::Beta("10.0.0.1".into());
    assert_eq!(event_count(&fixture.apply(gray(1, beta(), "beta"))), 1);
    assert_eq!(event_count(&fixture.apply(gray(1, beta(), "beta"))), 0);
    assert_eq!(event_count(&fixture.apply(gray(1, GrayRule::Beta("10.0.0.2".into()), "beta"))), 1);
    let client_md5 = |fixture: &HistoryFixture, ip| {
        fixture.state.published_versions(&key(1)).md5_for(&ClientLabels::new(ip, ""))
    };
    assert_eq!(client_md5(&fixture, "10.0.0.2"), Some(Md5::compute(b"beta")));
    assert_eq!(client_md5(&fixture, "10.0.0.1"), Some(Md5::compute(b"formal")));
    assert_eq!(event_count(&fixture.apply(remove_gray(1, "beta"))), 1);
    assert_eq!(fixture.outcome(remove_gray(1, "beta")), Outcome::Absent);
    assert!(fixture.state.gray_releases(&key(1)).is_none());
    let letters: Vec<_> = fixture.history(1).into_iter().map(|(letter, _)| letter).collect();
    assert_eq!(letters, ["D", "U", "U", "I", "I"]);
    let names: Vec<_> = fixture
        .state
        .config_history(&key(1))
        .map(|record| record.gray_name().unwrap_or_default().to_owned())
        .collect();
    assert_eq!(names, ["beta", "beta", "beta", "beta", ""]);
}

#[test]
fn config_removal_withdraws_gray_releases() {
    let mut fixture = HistoryFixture::new();
    let client_md5 = |fixture: &HistoryFixture| {
        fixture
            .state
            .published_versions(&key(1))
            .md5_for(&ClientLabels::new("10.0.0.1", ""))
            .map(|md5| md5.0)
    };
    let digest = |text: &[u8]| Some(Md5::compute(text).0);
    // Below feature level 5, the gray release stays active, as it does on older members.
    for (level, want) in [(3, digest(b"beta")), (5, None)] {
        fixture.apply(Command::RaiseLevel { level });
        fixture.apply(publish(1, "formal", None));
        fixture.apply(gray(1, rule(0), "beta"));
        assert_eq!(client_md5(&fixture), digest(b"beta"));
        assert_eq!(event_count(&fixture.apply(remove(1))), 1);
        assert_eq!(client_md5(&fixture), want, "{level}");
        assert!(fixture.state.verify_extra_hash());
    }
    assert!(
        fixture.state.gray_releases(&key(1)).is_some_and(|releases| releases.get("beta").is_some())
    );
    fixture.apply(publish(1, "again", None));
    assert_eq!(client_md5(&fixture), digest(b"again"));
    assert_eq!(event_count(&fixture.apply(gray(1, rule(0), "beta"))), 1);
    assert_eq!(client_md5(&fixture), digest(b"beta"));
    // Rolling back the removal restores the gray release. Rolling back a creation leaves it active.
    fixture.apply(remove(1));
    assert_eq!(client_md5(&fixture), None);
    assert_eq!(event_count(&fixture.undo_last(publish(1, "again", None))), 1);
    assert_eq!(client_md5(&fixture), Some(Md5::compute(b"beta").0));
    fixture.undo_last(remove(1));
    assert_eq!(client_md5(&fixture), Some(Md5::compute(b"beta").0));
    // A gray release without formal content still reaches the clients that it selects.
    fixture.apply(gray(2, rule(0), "alone"));
    let alone =
        fixture.state.published_versions(&key(2)).md5_for(&ClientLabels::new("10.0.0.1", ""));
    assert_eq!(alone, Some(Md5::compute(b"alone")));
    assert!(fixture.state.verify_extra_hash());
}

#[test]
fn gray_release_limit_allows_updates() {
    let mut fixture = HistoryFixture::new();
    for number in 0..MAX_GRAY_RELEASES {
        let rule = GrayRule::Tag(number.to_string().into());
        assert_eq!(fixture.outcome(gray(1, rule, "x")), Outcome::Done);
    }
    let more = || gray(1, GrayRule::Tag("more".into()), "x");
    assert_eq!(fixture.outcome(more()), Outcome::TooManyGrayReleases);
    assert_eq!(fixture.outcome(gray(1, GrayRule::Tag("3".into()), "y")), Outcome::Done);
    fixture.apply(remove_gray(1, "tag_3"));
    assert_eq!(fixture.outcome(more()), Outcome::Done);
}

#[test]
fn namespace_removal_requires_force_when_in_use() {
    let mut fixture = HistoryFixture::new();
    let id = || NamespaceId::parse("public").unwrap();
    let set = |is_new| {
        Command::SetNamespace(SetNamespace {
            id: id(),
            name: "n".to_owned(),
            description: String::new(),
            is_new,
        })
    };
    let remove_namespace = |force| Command::RemoveNamespace(RemoveNamespace { id: id(), force });
    assert_eq!(fixture.outcome(set(false)), Outcome::Absent);
    assert_eq!(fixture.outcome(set(true)), Outcome::Done);
    assert_eq!(fixture.outcome(set(true)), Outcome::Exists);
    assert_eq!(fixture.outcome(set(false)), Outcome::Done);
    fixture.apply(publish(1, "a", None));
    assert_eq!(fixture.outcome(remove_namespace(false)), Outcome::InUse);
    assert_eq!(fixture.outcome(remove_namespace(true)), Outcome::Done);
    assert_eq!(fixture.outcome(remove_namespace(true)), Outcome::Absent);
    assert_eq!(fixture.state.config_count(), 1);
}

#[test]
fn multi_config_change_is_atomic() {
    let mut fixture = HistoryFixture::new();
    fixture.apply(publish(1, "a", None));
    let item = |number, content: &str, presence| {
        let Command::Publish(publish) = publish(number, content, None) else { unreachable!() };
        ChangeItem::Publish(Publish { presence, ..publish })
    };
    let rejected = fixture.apply(Command::Changes(vec![
        item(1, "b", Presence::Any),
        item(2, "c", Presence::MustExist),
    ]));
    assert_eq!((rejected.reply.outcome, rejected.reply.version), (Outcome::Absent, 2));
    assert_eq!((fixture.state.config_count(), fixture.history(1).len()), (1, 1));
    let done = fixture.apply(Command::Changes(vec![
        item(1, "b", Presence::MustExist),
        item(2, "c", Presence::MustNotExist),
        ChangeItem::Remove(Remove::new(key(3), WriteSource::default())),
    ]));
    assert_eq!((done.reply.outcome, done.events.len()), (Outcome::Done, 2));
    let revisions: Vec<_> = fixture.state.all_history().map(|record| record.revision.0).collect();
    assert_eq!(revisions, [2, 4, 4]);
    assert_eq!(
        fixture.outcome(Command::Changes(vec![item(2, "d", Presence::MustNotExist)])),
        Outcome::Exists
    );
    assert_eq!(fixture.state.history(1).unwrap().operation, Operation::Insert);
}
