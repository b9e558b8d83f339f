//! Golden tests for compatibility with earlier releases: state hashes after fixed commands, and the
//! encoding of each record type.
//!
//! The expected values come from the releases listed in `tests/fixtures/make.sh`. A changed value
//! means that replicas would diverge during an upgrade, or that stored data would be misread.

use std::fmt::Write as _;

use bytes::Bytes;

use crate::codec::{decode_proposal, encode_command, encode_proposal, encode_reply};
use crate::command::{
    Cause, ChangeItem, Command, ConfigMetadata, ExpectedMd5, Presence, Proposal, ProposalId,
    Publish, PublishGray, Remove, RemoveGray, RemoveNamespace, SetNamespace, TrimHistory,
    WriteSource,
};
use crate::content::{ContentType, Md5};
use crate::key::{GroupKey, NamespaceId};
use crate::model::gray::GrayRule;
use crate::model::history::MAX_VERSIONS;
use crate::model::kv::{KvKey, KvOp, Mutation, Precondition, Table};
use crate::store::disk::history::FileRecord;
use crate::store::{State, StateBuilder};
use crate::time::{LogTime, MonotonicTime, Revision, Timestamp};

/// The expected encoding of each record type. Each line has a name and hexadecimal bytes.
const RECORDS: &str = include_str!("../../../../../tests/fixtures/records/store.txt");
/// The state hash after the commands of each feature level.
const HASHES: [&str; 7] = [
    "e7536527bca7284419c3002322c0b7bd",
    "f29f88ee43c4c7f6f298e97c10f7fd73",
    "5cb5511c9e1159f8448adf09f3151274",
    "c1c4bba0c106282331239ee2ea1da504",
    "29cbe1f3b67a543c7a3bc0e3bf11a9f6",
    "f9021fb9215670a328a867fcd1f2c4aa",
    "bda26896887a4db397755b3eaf93cc4e",
];
/// The state hash of a new cluster that starts at feature level 7.
const NEW_HASH: &str = "cc0c86d1709aea9625f50b77f926d06d";

fn key(number: u64) -> GroupKey {
    let namespace = if number.is_multiple_of(5) { "space" } else { "public" };
    GroupKey::from_record(&format!("{namespace}\u{2}G{}\u{2}d{number}", number % 3)).unwrap()
}

fn writer(number: u64) -> WriteSource {
    WriteSource::new(format!("user-{}", number % 4), format!("10.0.0.{}", number % 7))
}

fn sample_publish(number: u64, content: &str) -> Publish {
    Publish {
        key: key(number),
        content: Bytes::copy_from_slice(content.as_bytes()),
        md5: Md5::compute(content.as_bytes()),
        content_type: ContentType::Properties,
        metadata: ConfigMetadata::default(),
        source: writer(number),
        expected: None,
        presence: Presence::Any,
        cause: Cause::Publish,
    }
}

fn sample_metadata() -> ConfigMetadata {
    ConfigMetadata {
        app: Some("app".to_owned()),
        tags: Some("one,two".to_owned()),
        description: "what for ✓".to_owned(),
        used_for: "use".to_owned(),
        effect: "effect".to_owned(),
        schema: "schema".to_owned(),
        encrypted_data_key: "secret".to_owned(),
        keeps_type: false,
    }
}

fn gray(number: u64, rule: GrayRule, content: &str) -> PublishGray {
    PublishGray {
        key: key(number),
        rule,
        content: Bytes::copy_from_slice(content.as_bytes()),
        md5: Md5::compute(content.as_bytes()),
        app: Some("gray".to_owned()),
        encrypted_data_key: "key".to_owned(),
        source: writer(number),
        expected: None,
    }
}

fn beta() -> GrayRule {
    GrayRule::Beta("10.0.0.1,10.0.0.2".into())
}

fn remove_gray(number: u64, name: &str) -> Command {
    Command::RemoveGray(RemoveGray {
        key: key(number),
        name: name.to_owned(),
        source: writer(number),
    })
}

fn namespace(id: &str, name: &str, is_new: bool) -> Command {
    let id = NamespaceId::parse(id).unwrap();
    let name = name.to_owned();
    Command::SetNamespace(SetNamespace { id, name, description: "of tests".to_owned(), is_new })
}

fn put(table: Table, name: &str, expected: Precondition, ttl_ms: Option<u64>) -> KvOp {
    let value = Bytes::copy_from_slice(format!("value of {name}").as_bytes());
    KvOp {
        key: KvKey::new(table, name),
        precondition: expected,
        mutation: Mutation::Put { value, ttl_ms },
    }
}

/// Returns the commands that exercise one feature level. Some are rejected, keep stored metadata or
/// expire.
fn commands(level: u32) -> Vec<Command> {
    let publish = |number, content| Command::Publish(sample_publish(number, content));
    match level {
        1 => vec![
            Command::Publish(Publish { metadata: sample_metadata(), ..sample_publish(1, "one") }),
            publish(1, "two"),
            publish(2, "配置 ✓"),
            Command::Publish(Publish {
                expected: Some(ExpectedMd5::Digest(Md5::compute(b"two"))),
                metadata: ConfigMetadata { tags: Some(String::new()), ..ConfigMetadata::default() },
                ..sample_publish(1, "three")
            }),
            Command::Publish(Publish {
                expected: Some(ExpectedMd5::NeverEqual),
                ..sample_publish(1, "refused")
            }),
            publish(5, ""),
            Command::Remove(Remove::new(key(2), writer(2))),
            Command::Remove(Remove::new(key(2), writer(2))),
        ],
        2 => vec![Command::RetireNodes { nodes: vec![7, u64::MAX, 7] }, Command::Checkpoint],
        3 => vec![
            publish(1, "four"),
            Command::PublishGray(gray(1, beta(), "beta")),
            Command::PublishGray(gray(1, GrayRule::Tag("canary".into()), "tagged")),
            Command::PublishGray(PublishGray { app: None, ..gray(1, beta(), "beta again") }),
            remove_gray(1, "tag_canary"),
            namespace("space", "Space", true),
            namespace("other", "Other", true),
            namespace("space", "Spaces", false),
            Command::RemoveNamespace(RemoveNamespace {
                id: NamespaceId::parse("other").unwrap(),
                force: false,
            }),
            Command::Changes(vec![
                ChangeItem::Publish(Publish {
                    presence: Presence::MustNotExist,
                    cause: Cause::Import,
                    ..sample_publish(3, "imported")
                }),
                ChangeItem::Remove(Remove::new(key(5), writer(5))),
            ]),
            Command::Publish(Publish { cause: Cause::Clone, ..sample_publish(4, "cloned") }),
            Command::Remove(Remove {
                expected: Some(ExpectedMd5::Digest(Md5::compute(b"four"))),
                presence: Presence::MustExist,
                ..Remove::new(key(1), writer(1))
            }),
            Command::TrimHistory(TrimHistory { before: LogTime(0), versions: 3, limit: 2 }),
        ],
        4 => vec![
            Command::KvTransaction(vec![
                put(Table::Service, "public\u{2}G\u{2}s", Precondition::Absent, None),
                put(Table::Instance, "public\u{2}G\u{2}s\u{2}a", Precondition::Any, None),
                put(Table::Lock, "lock", Precondition::Absent, Some(2)),
            ]),
            Command::KvTransaction(vec![put(Table::Lock, "lock", Precondition::Absent, Some(9))]),
            Command::KvTransaction(vec![
                put(Table::Lock, "lock", Precondition::Present, Some(1000)),
                put(Table::Overlay, "public\u{2}G\u{2}s\u{2}1.1.1.1:80:c", Precondition::Any, None),
                put(Table::Switches, "naming", Precondition::Any, None),
            ]),
        ],
        7 => vec![
            Command::Bootstrap { level: 7 },
            Command::KvTransaction(vec![
                put(Table::Access, "mode", Precondition::Any, None),
                put(Table::User, "dev", Precondition::Absent, None),
                put(Table::Role, "developer", Precondition::Absent, None),
                put(Table::Token, "0123", Precondition::Absent, Some(1000)),
                put(Table::Audit, "head", Precondition::Any, None),
            ]),
        ],
        _ => vec![
            publish(1, "formal"),
            Command::PublishGray(gray(1, beta(), "beta")),
            Command::Remove(Remove::new(key(1), writer(1))),
        ],
    }
}

/// A state that applies proposals from two proposing nodes in turn.
#[derive(Default)]
struct GoldenFixture {
    state: State,
    last: u64,
}

impl GoldenFixture {
    fn proposal(&self, command: Command) -> Proposal {
        let number = self.last + 1;
        let id = ProposalId {
            origin: 1 + number % 2,
            nonce: 3,
            sequence: number,
            floor: number.saturating_sub(6),
        };
        // Simulate two leaders with skewed clocks.
        let date = LogTime(1000 + 3 * number - 5 * (number % 2));
        Proposal {
            id,
            time: Timestamp { wall: date, monotonic: MonotonicTime(2 * number) },
            command,
        }
    }

    fn apply(&mut self, proposal: &Proposal) -> Bytes {
        self.last += 1;
        let revision = Revision(self.last);
        let reply = self.state.apply(revision, proposal).reply;
        self.state.set_applied(2, self.last - 1, revision);
        encode_reply(reply)
    }

    /// Applies the commands of each level up to `level`, with one duplicate proposal per level.
    fn up_to(level: u32) -> Self {
        let mut fixture = Self::default();
        fixture.state.set_membership(Bytes::from_static(b"members"));
        for level in 1..=level {
            if level > 1 {
                fixture.apply(&fixture.proposal(Command::RaiseLevel { level }));
            }
            for command in commands(level) {
                let proposal = fixture.proposal(command);
                fixture.apply(&proposal);
            }
            let again = fixture.proposal(commands(1).remove(1));
            fixture.apply(&again);
            fixture.apply(&again);
        }
        fixture
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").unwrap();
        text
    })
}

#[test]
fn state_hash_matches_golden_at_each_feature_level() {
    let hashes: Vec<_> =
        (1..=7).map(|level| hex(&GoldenFixture::up_to(level).state.hash())).collect();
    assert_eq!(hashes, HASHES);
    let mut new = GoldenFixture::default();
    for command in commands(7).into_iter().chain(commands(3)) {
        new.apply(&new.proposal(command));
    }
    assert_eq!(hex(&new.state.hash()), NEW_HASH);
}

/// A xorshift random number generator. The golden hash depends on its sequence, so it must never
/// change.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 11) % limit
    }
}

fn any_command(random: &mut Random, number: u64) -> Command {
    let key_number = random.below(12);
    let content = format!("content {}", random.below(6));
    let publish = || sample_publish(key_number, &content);
    match random.below(24) {
        0..=9 => Command::Publish(publish()),
        10..=12 => Command::Remove(Remove::new(key(key_number), writer(key_number))),
        13 => Command::Publish(Publish {
            metadata: ConfigMetadata { app: Some(content.clone()), ..sample_metadata() },
            cause: Cause::Rollback { history_id: random.below(number) },
            ..publish()
        }),
        14 | 15 => Command::PublishGray(gray(key_number, beta(), &content)),
        16 => Command::PublishGray(gray(key_number, GrayRule::Tag("canary".into()), &content)),
        17 => remove_gray(key_number, "beta"),
        18 => Command::Changes(vec![
            ChangeItem::Publish(publish()),
            ChangeItem::Remove(Remove::new(key(random.below(12)), writer(key_number))),
            ChangeItem::Publish(sample_publish(random.below(12), &content)),
        ]),
        19 => namespace("space", &content, random.below(2) == 0),
        20 => Command::KvTransaction(vec![put(
            Table::Lock,
            &format!("lock {}", key_number % 3),
            if key_number < 6 { Precondition::Absent } else { Precondition::Any },
            Some(random.below(40)),
        )]),
        21 => Command::Remove(Remove {
            cause: Cause::Rollback { history_id: random.below(number) },
            ..Remove::new(key(key_number), writer(key_number))
        }),
        // Publish instead of trimming for half of every 4000 steps, so that configs reach
        // `MAX_VERSIONS` history entries.
        _ if number % 4000 < 2000 => Command::Publish(publish()),
        _ => Command::TrimHistory(TrimHistory {
            before: LogTime(if key_number < 4 { 3 * number - random.below(900) } else { 0 }),
            versions: [0, 1, 3, 5, 9, 25, 90, 99, 100, 101, 5000]
                [usize::try_from(random.below(11)).unwrap()],
            limit: u32::try_from(random.below(9)).unwrap(),
        }),
    }
}

/// Returns the lowest feature level whose logs can contain a result of [`any_command`].
fn first_level_of(command: &Command) -> u32 {
    let is_plain = matches!(
        command,
        Command::Publish(Publish { cause: Cause::Publish, .. })
            | Command::Remove(Remove { cause: Cause::Publish, .. })
            | Command::RaiseLevel { .. }
    );
    if is_plain {
        1
    } else if matches!(command, Command::KvTransaction(_)) {
        4
    } else {
        3
    }
}

#[test]
fn long_command_sequence_matches_golden_replies_and_state() {
    let mut fixture = GoldenFixture::default();
    let mut random = Random(0x9e37_79b9_7f4a_7c15);
    let mut transcript = Vec::new();
    let mut longest = 0;
    for number in 1..=6000 {
        let command = match number {
            // Raise the feature level early, so that most commands run at level 5.
            200 => Command::RaiseLevel { level: 2 },
            300 => Command::RaiseLevel { level: 3 },
            900 => Command::RaiseLevel { level: 4 },
            1200 => Command::RaiseLevel { level: 5 },
            _ => any_command(&mut random, number),
        };
        // Skip commands above the cluster's feature level.
        if first_level_of(&command) > fixture.state.header().cluster.feature_level.max(2) {
            continue;
        }
        transcript.extend_from_slice(&fixture.apply(&fixture.proposal(command)));
        transcript.extend_from_slice(&fixture.state.hash());
        longest = longest.max(fixture.state.config_history(&key(1)).count());
        if number % 1000 == 0 {
            // Reload the state from its rows, as after a restart.
            let mut builder = StateBuilder::default();
            fixture.state.rows().for_each(|row| builder.row(row.unwrap()).unwrap());
            fixture.state = builder.finish(&fixture.state.header_record()).unwrap();
        }
    }
    assert_eq!(longest, MAX_VERSIONS, "the version limit was never reached");
    assert_eq!(hex(&Md5::compute(&transcript).0), "151bfa7987ce4a8b41d699a4eb1343c1");
}

fn proposals() -> impl Iterator<Item = Proposal> {
    let id = ProposalId { origin: u64::MAX, nonce: 2, sequence: 300, floor: 299 };
    let all = (1..=5).flat_map(commands).chain([Command::RaiseLevel { level: 5 }]);
    let time = Timestamp { wall: LogTime(1_700_000_000_000), ..Timestamp::default() };
    all.map(move |command| Proposal { id, time, command })
}

/// Returns the proposals of feature level 7, which carry both wall-clock and monotonic time.
fn later_proposals() -> impl Iterator<Item = Proposal> {
    let id = ProposalId { origin: 1, nonce: 1, sequence: 1, floor: 1 };
    let time = Timestamp { wall: LogTime(1_700_000_000_000), monotonic: MonotonicTime(300) };
    commands(7).into_iter().map(move |command| Proposal { id, time, command })
}

/// Returns the log records, followed by the snapshot and on-disk store records.
fn records() -> Vec<(&'static str, Bytes)> {
    let encode = |it: Proposal| encode_proposal(it.id, it.time, &encode_command(&it.command));
    let mut records: Vec<_> = proposals().map(|it| ("command", encode(it))).collect();
    let state = GoldenFixture::up_to(5).state;
    records.extend(state.rows().map(|row| ("row", row.unwrap())));
    records.push(("header", state.header_record()));
    let row = state.all_history().next().unwrap().row().unwrap();
    records.push(("part", FileRecord { id: 1, index: 9, row }.encode_for(None).unwrap()));
    records.extend(later_proposals().map(|it| ("later-command", encode(it))));
    let state = GoldenFixture::up_to(7).state;
    records.extend(state.rows().map(|row| ("later-row", row.unwrap())));
    records.push(("later-header", state.header_record()));
    records
}

#[test]
fn record_encoding_matches_golden() {
    let mut written = String::new();
    for (name, bytes) in records() {
        writeln!(written, "{name} {}", hex(&bytes)).unwrap();
    }
    let differs = written.lines().zip(RECORDS.lines()).find(|(now, then)| now != then);
    assert_eq!(differs, None, "written, expected");
    assert!(written == RECORDS, "the number of records differs:\n{written}");
}

#[test]
fn golden_records_decode() {
    let fixtures = |kind: &'static str| {
        RECORDS.lines().filter_map(move |line| {
            let digits = line.strip_prefix(kind)?.trim().as_bytes();
            let byte = |pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap();
            Some(digits.chunks(2).map(byte).collect::<Bytes>())
        })
    };
    let commands =
        |kind| fixtures(kind).map(|bytes| decode_proposal(bytes).unwrap()).collect::<Vec<_>>();
    assert_eq!(commands("command"), proposals().collect::<Vec<_>>());
    assert_eq!(commands("later-command"), later_proposals().collect::<Vec<_>>());
    let state = |rows, header| {
        let mut builder = StateBuilder::default();
        fixtures(rows).for_each(|row| builder.row(row).unwrap());
        builder.finish(&fixtures(header).next().unwrap()).unwrap()
    };
    assert_eq!(hex(&state("later-row", "later-header").hash()), HASHES[6]);
    let state = state("row", "header");
    assert_eq!(hex(&state.hash()), HASHES[4]);
    let record = FileRecord::decode(&fixtures("part").next().unwrap()).unwrap();
    assert_eq!((record.id, record.row), (1, state.all_history().next().unwrap().row().unwrap()));
}
