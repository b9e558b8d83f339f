//! Tests of the cipher, the keyring and encrypted snapshot files.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_core::command::{
    Cause, Command, ConfigMetadata, Presence, Proposal, ProposalId, Publish, WriteSource,
};
use quorate_core::content::{ContentType, Md5};
use quorate_core::encryption::{
    DecryptFailure, EncryptionHeader, FileKind, KeyFingerprint, Keys, OVERHEAD_BYTES,
};
use quorate_core::key::GroupKey;
use quorate_core::model::kv::{KvKey, KvOp, Mutation, Precondition, Table};
use quorate_core::store::snapshot::{self, INCREMENTAL_LEVEL, SnapshotFileError, SnapshotTarget};
use quorate_core::store::{State, Store, activate_key};
use quorate_core::time::{LogTime, Revision, Timestamp};

use super::keyring::{EncryptionKey, Keyring};
use super::report::UnusableKey;
use crate::host::Host;
use crate::node::version::FLOOR_LEVEL;

fn key(id: &str, byte: u8) -> EncryptionKey {
    EncryptionKey::new(id.parse().unwrap(), [byte; 32])
}

/// Returns the fingerprint of the test key `k1` or `k2`.
pub(crate) fn fingerprint(number: u8) -> KeyFingerprint {
    key(&format!("k{number}"), number).fingerprint().clone()
}

/// Returns a keyring with the test keys `k1` and `k2`, and without a write key.
pub(crate) fn keyring() -> Arc<Keyring> {
    let keyring = Keyring::new(vec![key("k1", 1), key("k2", 2)], Host::default());
    keyring.set_write_key(None).unwrap();
    keyring
}

/// Returns keys that encrypt new files with `k1`.
pub(crate) fn encrypting_keys() -> Keys {
    keyring().keys().with_write_key(Some(fingerprint(1)))
}

/// The expected values were computed with Python's `hmac` and Node.js's `crypto`.
#[test]
fn key_derivation_and_records_match_other_implementations() {
    let check = [204, 69, 40, 123, 131, 144, 27, 54, 78, 234, 60, 183, 85, 143, 172, 104];
    assert_eq!(fingerprint(1).check, check);
    for (kind, hex) in [
        (FileKind::Log, "a0ae9334d3d936678ac3fe5f116c6cba4d04015c"),
        (FileKind::Snapshot, "3cf3a76635073b01f6adb05b1ac94926b8a9379f"),
        (FileKind::Store, "df591cc2dd164b4a1fd6d509c647d8cf6901885b"),
        (FileKind::History, "452407bfb0bef3a635c04a4ab2707f9eac06527e"),
    ] {
        let byte = |pair| u8::from_str_radix(str::from_utf8(pair).unwrap(), 16).unwrap();
        let record: Vec<u8> =
            [3; 12].into_iter().chain(hex.as_bytes().chunks(2).map(byte)).collect();
        let header = EncryptionHeader { key: fingerprint(1), salt: [2; 32] };
        let path = Path::new("file");
        let cipher = keyring().keys().open(kind, header, path).unwrap();
        assert_eq!(cipher.decrypt(b"aad", &record, path).unwrap(), b"text");
        assert!(cipher.decrypt(b"other", &record, path).is_err());
        assert!((0..record.len()).all(|end| cipher.decrypt(b"aad", &record[..end], path).is_err()));
    }
}

#[test]
fn nonces_and_salts_do_not_repeat_when_a_file_is_reopened() {
    let keys = keyring().keys();
    let create = || keys.create(FileKind::Log, Some(&fingerprint(1))).unwrap().unwrap();
    let first = create();
    assert_ne!(first.header().salt, create().header().salt);
    let reopened = keys.open(FileKind::Log, first.header().clone(), Path::new("file")).unwrap();
    let mut nonces = BTreeSet::new();
    for cipher in [first, reopened] {
        for _ in 0..1000 {
            let record = cipher.encrypt(b"same", b"same").unwrap();
            assert_eq!(record.len(), 4 + OVERHEAD_BYTES);
            assert!(nonces.insert(record[..12].to_vec()));
        }
    }
}

#[test]
fn used_key_stays_usable_but_is_reported_missing_after_reload() {
    let keyring = keyring();
    keyring.set_write_key(Some(fingerprint(1))).unwrap();
    keyring.reload(vec![key("k2", 9)]);
    assert_eq!(keyring.check(&fingerprint(1)), Ok(()));
    assert_eq!(keyring.check(&fingerprint(2)), Err(DecryptFailure::WrongKey(fingerprint(2).id)));
    let report = keyring.report();
    assert_eq!(report.check_key(&fingerprint(1)), Err(UnusableKey::Missing(fingerprint(1).id)));
    assert_eq!(report.check_key(&fingerprint(2)), Err(UnusableKey::Different(fingerprint(2).id)));
    assert!(!format!("{keyring:?}").contains("secret"));
}

/// Returns a state with the active key `k1` and three blocks of rows, and one of its values.
fn encrypted_state() -> (State, Vec<u8>) {
    let mut value = vec![0; 2_500_000];
    Host::default().fill_random(&mut value).unwrap();
    let mutation = Mutation::Put { value: value.clone().into(), ttl_ms: None };
    let key = KvKey::new(Table::Switches, "large");
    let commands = [
        Command::RaiseLevel { level: FLOOR_LEVEL },
        activate_key(&fingerprint(1), Precondition::Any),
        Command::KvTransaction(vec![KvOp { key, precondition: Precondition::Any, mutation }]),
    ];
    let store = Store::default();
    commands.into_iter().for_each(|command| apply(&store, command));
    (store.snapshot(), value)
}

pub(crate) fn apply(store: &Store, command: Command) {
    let sequence = store.snapshot().header().applied.map_or(1, |(_, index)| index + 1);
    let id = ProposalId { origin: 1, nonce: 1, sequence, floor: 0 };
    let mut apply = store.apply();
    apply.proposal(Revision(sequence + 1), &Proposal { id, time: Timestamp::at(1), command });
    apply.set_applied(1, sequence, Revision(sequence + 1));
}

/// An encrypted snapshot file in parts, from which a file with valid checksums can be built.
#[derive(Clone)]
struct SnapshotParts {
    start: Vec<u8>,
    /// The flags and data of each block, starting with the header block.
    blocks: Vec<(u8, Vec<u8>)>,
    rows: Vec<u8>,
}

impl SnapshotParts {
    fn parse(bytes: &[u8]) -> Self {
        let (start, mut rest) = bytes.split_at(12 + EncryptionHeader::BYTES);
        let mut blocks = Vec::new();
        loop {
            let length = u32::from_le_bytes(rest[..4].try_into().unwrap()) as usize;
            if length == 0 {
                return Self { start: start.to_vec(), blocks, rows: rest[4..12].to_vec() };
            }
            blocks.push((rest[8], rest[9..9 + length].to_vec()));
            rest = &rest[9 + length..];
        }
    }

    fn build(&self) -> Vec<u8> {
        let mut bytes = self.start.clone();
        for (flags, data) in &self.blocks {
            let length = u32::try_from(data.len()).unwrap().to_le_bytes();
            let crc = crc32c::crc32c(&[&length[..], &[*flags], data].concat()).to_le_bytes();
            bytes.extend([&length[..], &crc, &[*flags], data].concat());
        }
        bytes.extend([0; 4]);
        let trailer = [self.rows.as_slice(), &Md5::compute(&bytes).0].concat();
        let crc = crc32c::crc32c(&trailer).to_le_bytes();
        [bytes.as_slice(), &trailer, &crc, b"QRTSNEND"].concat()
    }
}

/// Returns a publish of incompressible content, of which ten fill a block.
pub(crate) fn random_publish() -> Command {
    let mut content = vec![0; 100_000];
    Host::default().fill_random(&mut content).unwrap();
    Command::Publish(Publish {
        key: GroupKey::from_record("public\u{2}DEFAULT_GROUP\u{2}app").unwrap(),
        md5: Md5::compute(&content),
        content: content.into(),
        content_type: ContentType::Text,
        metadata: ConfigMetadata::default(),
        source: WriteSource::default(),
        expected: None,
        presence: Presence::Any,
        cause: Cause::Publish,
    })
}

#[test]
fn parts_and_backups_are_encrypted_with_active_key() {
    let temp_dir = tempfile::tempdir().unwrap();
    let keys = keyring().keys();
    let store = Store::default();
    apply(&store, Command::RaiseLevel { level: INCREMENTAL_LEVEL });
    (0..25).for_each(|_| apply(&store, random_publish()));
    let kept = store.snapshot().all_history().nth(15).unwrap().read().unwrap();
    let contains_content = |file: &Path| {
        fs::read(file).unwrap().windows(16).any(|it| it == &kept.payload.content()[..16])
    };
    let mut previous: Option<PathBuf> = None;
    let mut parts = Vec::new();
    // Start in plaintext, enable encryption, keep the key, and rotate it.
    for (round, number) in [0, 1, 1, 2].into_iter().enumerate() {
        if number > 0 {
            apply(&store, activate_key(&fingerprint(number), Precondition::Any));
        }
        let state = store.snapshot();
        let path = temp_dir.path().join(format!("{round}.snap"));
        let backup = temp_dir.path().join("backup");
        let target = SnapshotTarget {
            path: &path,
            cluster_id: 1,
            keys: &keys,
            previous: previous.as_deref(),
        };
        snapshot::prepare(state.clone(), target, LogTime(0), |_| Ok(())).unwrap().commit().unwrap();
        let target = SnapshotTarget { path: &backup, ..target };
        snapshot::write_complete(state.clone(), target, |_| Ok(())).unwrap();
        let part = snapshot::stored_extents(&path).unwrap().remove(1).path;
        let only_key = Keyring::new(vec![key(&format!("k{number}"), number)], Host::default());
        for (file, history) in [(&path, &part), (&backup, &backup)] {
            let (loaded, _) = snapshot::read_with_keys(file, &only_key.keys()).unwrap();
            assert_eq!(loaded.hash(), state.hash());
            snapshot::verify_checksums(file).unwrap();
            assert_eq!(contains_content(history), number == 0);
        }
        parts.push(part);
        previous = Some(path);
    }
    assert!(parts[0] != parts[1] && parts[1] == parts[2] && parts[2] != parts[3], "{parts:?}");
}

#[test]
fn encrypted_snapshot_needs_its_key_and_rejects_changes_with_valid_checksums() {
    let temp_dir = tempfile::tempdir().unwrap();
    let path = temp_dir.path().join("a.snap");
    let keys = keyring().keys();
    let (state, value) = encrypted_state();
    assert!(snapshot::write(&state, 1, &path, |_| Ok(())).is_err(), "never write plaintext");
    let info = snapshot::write_with_keys(&state, 1, &path, &keys, |_| Ok(())).unwrap();
    assert_eq!(info.header.key, Some(fingerprint(1)));
    assert_eq!(snapshot::read_with_keys(&path, &keys).unwrap().0.hash(), state.hash());
    let bytes = fs::read(&path).unwrap();
    assert!(!bytes.windows(16).any(|window| window == &value[..16]));

    let wrong = Keyring::new(vec![key("k1", 9)], Host::default()).keys();
    for (keys, text) in [(Keys::default(), "is missing"), (wrong, "is wrong")] {
        let error = snapshot::read_with_keys(&path, &keys).map(drop).unwrap_err().to_string();
        assert!(["a.snap", "\"k1\"", text].iter().all(|part| error.contains(part)), "{error}");
    }

    let intact = SnapshotParts::parse(&bytes);
    assert!(intact.build() == bytes && intact.blocks.len() == 5);
    snapshot::write_with_keys(&state, 2, &path, &keys, |_| Ok(())).unwrap();
    let other = SnapshotParts::parse(&fs::read(&path).unwrap());
    type Change = fn(&mut SnapshotParts, &SnapshotParts);
    let changes: [(&str, Change); 8] = [
        ("modified", |file, _| file.blocks[2].1[100] ^= 1),
        ("reordered", |file, _| file.blocks.swap(1, 2)),
        ("block dropped", |file, _| drop(file.blocks.remove(2))),
        ("end dropped", |file, _| file.blocks.truncate(4)),
        ("all rows dropped", |file, _| {
            (file.blocks, file.rows) = (file.blocks[..1].to_vec(), vec![0; 8])
        }),
        ("block after the end", |file, _| file.blocks.push(file.blocks[4].clone())),
        ("block of another file", |file, other| file.blocks[2].clone_from(&other.blocks[2])),
        ("header of another file", |file, other| file.blocks[0].clone_from(&other.blocks[0])),
    ];
    for (name, change) in changes {
        let mut file = intact.clone();
        change(&mut file, &other);
        fs::write(&path, file.build()).unwrap();
        snapshot::verify_checksums(&path).unwrap();
        let error = snapshot::verify_with_keys(&path, &keys, |_| Ok(())).unwrap_err();
        let is_expected = matches!(error, SnapshotFileError::Encryption(_))
            || error.to_string().contains("last block");
        assert!(is_expected, "{name}: {error}");
    }
}
