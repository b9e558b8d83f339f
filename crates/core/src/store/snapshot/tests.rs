//! Round-trip and corruption tests of the snapshot file format.

use std::fs;
use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;

use super::{
    BLOCK_BYTES, END_MAGIC, MAX_ROW_BYTES, SnapshotFileError, SnapshotTarget, finish_rename,
    fuzz_block, read, read_header, verify, write, write_complete,
};
use crate::command::{Command, SetNamespace};
use crate::encryption::Keys;
use crate::file_io::slow_delete;
use crate::key::NamespaceId;
use crate::store::State;
use crate::store::disk::fixtures::{assert_same, command, noise, publish, state_after};

fn snapshot_bytes(state: &State) -> Vec<u8> {
    let temp_dir = tempfile::tempdir().unwrap();
    let path = temp_dir.path().join("a.snap");
    write(state, 7, &path, |_| Ok(())).unwrap();
    fs::read(path).unwrap()
}

/// Reads `bytes` as a snapshot file, and asserts that `verify` agrees with the result.
fn read_bytes(bytes: &[u8]) -> Result<State, SnapshotFileError> {
    let temp_dir = tempfile::tempdir().unwrap();
    let path = temp_dir.path().join("a.snap");
    fs::write(&path, bytes).unwrap();
    let read = read(&path);
    assert_eq!(read.is_ok(), verify(&path, |_| Ok(())).is_ok());
    fuzz_block(bytes);
    read.map(|(state, _)| state)
}

fn small() -> State {
    state_after(vec![publish(1, Bytes::from_static(b"some content")), publish(2, noise(1, 90))])
}

#[test]
fn state_is_released_before_its_history_is_written() {
    let id = NamespaceId::parse("dev").unwrap();
    let namespace =
        SetNamespace { id, name: "dev".to_owned(), description: String::new(), is_new: true };
    let mut commands = vec![Command::RaiseLevel { level: 3 }, Command::SetNamespace(namespace)];
    commands.extend((0..30).map(|seed| publish(1, noise(seed, 100_000))));
    let state = state_after(commands);
    // A namespace stands for all rows, because a config has no weak references.
    let namespace = Arc::downgrade(state.namespaces().next().unwrap());
    let temp_dir = tempfile::tempdir().unwrap();
    let path = temp_dir.path().join("a.snap");
    let mut references = Vec::new();
    // Only the history is large enough to reach the throttle.
    let throttle = |_| {
        references.push(namespace.strong_count());
        Ok(())
    };
    write_complete(
        state,
        SnapshotTarget { path: &path, cluster_id: 1, keys: &Keys::default(), previous: None },
        throttle,
    )
    .unwrap();
    assert_eq!(references.first(), Some(&0));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 40, ..ProptestConfig::default() })]
    #[test]
    fn snapshot_round_trips(commands in prop::collection::vec(command(), 0..60)) {
        let state = state_after(commands);
        let temp_dir = tempfile::tempdir().unwrap();
        let tmp = temp_dir.path().join("a.tmp");
        let path = temp_dir.path().join("a.snap");
        let info = write(&state, u64::MAX, &tmp, |_| Ok(())).unwrap();
        finish_rename(&tmp, &path).unwrap();
        let (got, got_info) = read(&path).unwrap();
        assert_same(&got, &state);
        prop_assert_eq!(&got_info, &info);
        prop_assert_eq!(&verify(&path, |_| Ok(())).unwrap(), &info);
        prop_assert_eq!(&read_header(&path).unwrap(), &info.header);
        prop_assert_eq!(info.bytes, fs::metadata(&path).unwrap().len());
        prop_assert_eq!(info.rows, state.rows().count() as u64);
        prop_assert_eq!((info.header.cluster_id, info.header.applied),
                        (u64::MAX, state.header().applied));
        prop_assert_eq!(fs::read_dir(temp_dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn read_rejects_arbitrary_bytes(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        fuzz_block(&bytes);
        fuzz_block(&[b"QRTSNAP1\x01\0\0\0".as_slice(), &bytes].concat());
        prop_assert!(read_bytes(&bytes).is_err());
    }
}

#[test]
fn read_rejects_any_flipped_byte() {
    let bytes = snapshot_bytes(&small());
    assert_same(&read_bytes(&bytes).unwrap(), &small());
    for at in 0..bytes.len() {
        for flip in [0x01, 0x80, 0xff] {
            let mut damaged = bytes.clone();
            damaged[at] ^= flip;
            match read_bytes(&damaged) {
                Err(SnapshotFileError::Corrupt { .. }) => {}
                Err(SnapshotFileError::NewerFormat { .. }) if (8..12).contains(&at) => {}
                other => panic!("byte {at} flipped by {flip:#x}: {other:?}"),
            }
        }
    }
}

#[test]
fn read_rejects_truncated_or_extended_file() {
    let bytes = snapshot_bytes(&small());
    for length in 0..bytes.len() {
        let read = read_bytes(&bytes[..length]);
        assert!(matches!(read, Err(SnapshotFileError::Corrupt { .. })), "{length}: {read:?}");
    }
    for more in [&b"\0"[..], &END_MAGIC, &bytes] {
        let read = read_bytes(&[&bytes, more].concat());
        assert!(matches!(read, Err(SnapshotFileError::Corrupt { .. })), "{read:?}");
    }
}

#[test]
fn read_reports_newer_format_version() {
    let mut bytes = snapshot_bytes(&small());
    bytes[8] = 3;
    let error = read_bytes(&bytes).unwrap_err();
    assert!(matches!(error, SnapshotFileError::NewerFormat { version: 3 }), "{error:?}");
    assert!(error.to_string().contains("newer"), "{error}");
}

#[test]
fn read_rejects_blocks_from_another_file() {
    // Splice two files whose blocks have equal lengths. Every block stays valid, so only the
    // whole-file MD5 can detect the mix.
    let state = |seed: u64| {
        state_after((0..4).map(|n| publish(n, noise(seed + u64::from(n), 900_000))).collect())
    };
    let one = snapshot_bytes(&state(1));
    let two = snapshot_bytes(&state(9));
    assert_eq!(one.len(), two.len());
    let length = |bytes: &[u8], at: usize| {
        9 + usize::try_from(u32::from_le_bytes(bytes[at..at + 4].try_into().unwrap())).unwrap()
    };
    let first = 12 + length(&one, 12);
    let second = first + length(&one, first);
    let mixed = [&one[..second], &two[second..]].concat();
    assert!(matches!(read_bytes(&mixed), Err(SnapshotFileError::Corrupt { .. })));
}

#[test]
fn write_splits_rows_across_blocks_and_throttles() {
    let mut commands: Vec<_> =
        (0..4).map(|number| publish(number, noise(number.into(), 3_333_333))).collect();
    commands.push(publish(5, Bytes::from(vec![b'x'; 10 * 1024 * 1024])));
    let state = state_after(commands);
    let temp_dir = tempfile::tempdir().unwrap();
    let path = temp_dir.path().join("a.snap");
    let mut throttle_calls = Vec::new();
    let info = write(&state, 1, &path, |bytes| {
        throttle_calls.push(bytes);
        Ok(())
    })
    .unwrap();
    assert_same(&read(&path).unwrap().0, &state);
    // The random content is stored raw and the repeated bytes are compressed. The throttle callback
    // runs about once per MiB.
    assert!((13_300_000..13_500_000).contains(&info.bytes), "{}", info.bytes);
    assert!(throttle_calls.len() >= 12, "{throttle_calls:?}");
    assert!(
        throttle_calls.iter().all(|bytes| (1 << 20..=2 << 20).contains(bytes)),
        "{throttle_calls:?}"
    );
}

#[test]
fn missing_directory_returns_io_error() {
    let temp_dir = tempfile::tempdir().unwrap();
    let path = temp_dir.path().join("absent").join("a.snap");
    for error in [
        write(&small(), 1, &path, |_| Ok(())).unwrap_err(),
        read(&path).unwrap_err(),
        finish_rename(&path, &temp_dir.path().join("b")).unwrap_err(),
    ] {
        assert!(matches!(error, SnapshotFileError::Io { .. }), "{error:?}");
        assert!(std::error::Error::source(&error).is_some());
    }
}

#[test]
fn write_fails_on_full_disk() {
    let temp_dir = tempfile::tempdir().unwrap();
    let path = temp_dir.path().join("a.snap");
    std::os::unix::fs::symlink("/dev/full", &path).unwrap();
    assert!(matches!(write(&small(), 1, &path, |_| Ok(())), Err(SnapshotFileError::Io { .. })));
    slow_delete::delete_discarded(temp_dir.path(), &mut || Ok(())).unwrap();
    assert_eq!(fs::read_dir(temp_dir.path()).unwrap().count(), 0);
}

/// Returns a state with two configs. The second has `content_bytes` of content, and its row starts
/// `gap` bytes before the end of the first block.
fn state_with_row_at_block_end(gap: usize, content_bytes: usize) -> State {
    let content = |bytes| Bytes::from(vec![b'x'; bytes]);
    let state =
        |bytes| state_after(vec![publish(1, content(bytes)), publish(2, content(content_bytes))]);
    let first_row = |state: &State| {
        let bytes = state.rows().next().unwrap().unwrap().len();
        prost::length_delimiter_len(bytes) + bytes
    };
    let overhead = first_row(&state(BLOCK_BYTES / 2)) - BLOCK_BYTES / 2;
    let state = state(BLOCK_BYTES - gap - overhead);
    assert_eq!(first_row(&state), BLOCK_BYTES - gap);
    state
}

/// Returns the uncompressed size of a file's largest block.
fn longest_block(file: &[u8]) -> usize {
    let mut rest = &file[12..];
    let mut longest = 0;
    while let length @ 1.. = u32::from_le_bytes(rest[..4].try_into().unwrap()) as usize {
        let data = &rest[9..9 + length];
        let is_compressed = rest[8] == 1;
        longest =
            longest.max(if is_compressed { zstd::decode_all(data).unwrap().len() } else { length });
        rest = &rest[9 + length..];
    }
    longest
}

#[test]
fn blocks_stay_within_limit_at_any_row_offset() {
    // These sizes give the second row a length prefix of two, three and four bytes.
    for content_bytes in [200, 20_000, 2 << 20] {
        for gap in 0..6 {
            let state = state_with_row_at_block_end(gap, content_bytes);
            let file = snapshot_bytes(&state);
            assert!(longest_block(&file) <= BLOCK_BYTES, "{gap}, {content_bytes}");
            assert_same(&read_bytes(&file).unwrap(), &state);
        }
    }
}

#[test]
fn read_accepts_oversized_block_of_earlier_release() {
    let file = include_bytes!("../../../../../tests/fixtures/records/long-block.snap");
    assert_eq!(longest_block(file), BLOCK_BYTES + 3);
    assert_same(&read_bytes(file).unwrap(), &state_with_row_at_block_end(1, 2 << 20));
}

#[test]
fn write_rejects_oversized_row() {
    let state = state_after(vec![publish(1, Bytes::from(vec![b'x'; MAX_ROW_BYTES]))]);
    let temp_dir = tempfile::tempdir().unwrap();
    let written = write(&state, 1, &temp_dir.path().join("a.snap"), |_| Ok(()));
    assert!(matches!(written, Err(SnapshotFileError::Io { .. })), "{written:?}");
}
