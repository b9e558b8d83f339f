//! Tests of the changes that are merged in memory while their history is already on disk.

use std::time::Duration;

use proptest::prelude::*;

use super::super::fixtures::{BatchSource, assert_same, command, noise, publish};
use super::super::merged_batch::MergedBatch;
use super::super::sled_tree::SledTree;
use super::super::{DiskOptions, DiskStore, LoadResult};
use super::{load, options};
use crate::command::{Command, TrimHistory};
use crate::store::State;
use crate::time::LogTime;

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]
    #[test]
    fn crash_with_history_ahead_of_sled_loads_last_written_state(
        written in prop::collection::vec(command(), 0..40),
        merged in prop::collection::vec(command(), 1..40),
    ) {
        let temp_dir = tempfile::tempdir().unwrap();
        let dir = temp_dir.path().join("sled");
        let mut tree = SledTree::create(&dir, &options()).unwrap();
        let mut source = BatchSource::default();
        for command in [Command::RaiseLevel { level: 3 }].into_iter().chain(written) {
            tree.merge(source.step(command)).unwrap();
        }
        tree.write().unwrap();
        let expected = source.state();
        for command in merged {
            tree.merge(source.step(command)).unwrap();
        }
        tree.write_history().unwrap();
        tree.sync(&dir).unwrap();
        drop(tree);
        assert_same(&load(&dir), &expected);
    }
}

#[test]
fn compacted_history_outlives_the_state_header_that_needs_it() {
    // Crash before and after the step that deletes the first file.
    for is_compacted in [false, true] {
        let temp_dir = tempfile::tempdir().unwrap();
        let dir = temp_dir.path().join("sled");
        let small_files = DiskOptions { history_file_bytes: 1024, ..options() };
        let mut tree = SledTree::create(&dir, &small_files).unwrap();
        let mut source = BatchSource::default();
        for command in [Command::RaiseLevel { level: 3 }, publish(0, noise(0, 500_000))] {
            tree.merge(source.step(command)).unwrap();
        }
        tree.write().unwrap();
        let written = source.state();
        let trim = TrimHistory { before: LogTime(u64::MAX), versions: 0, limit: 1 };
        for command in [Command::TrimHistory(trim), publish(1, noise(1, 70_000))] {
            tree.merge(source.step(command)).unwrap();
        }
        tree.write_history().unwrap();
        if is_compacted {
            tree.compact_step(u64::MAX).unwrap();
        }
        drop(tree);
        assert_eq!(dir.join("history").exists(), !is_compacted);
        assert_same(&load(&dir), &if is_compacted { source.state() } else { written });
    }
}

/// The state header's own hashes do not cover cached replies, so each type of row is tried alone.
#[test]
fn crash_between_batches_of_a_diff_is_detected() {
    let mut source = BatchSource::default();
    let [first, second] = [1, 2].map(|seed| source.step(publish(0, noise(seed, 100))));
    assert_eq!(second.changes.len(), 2, "a config and the cached replies");
    for change in second.changes {
        let temp_dir = tempfile::tempdir().unwrap();
        let dir = temp_dir.path().join("sled");
        let mut tree = SledTree::create(&dir, &options()).unwrap();
        tree.merge(first.clone()).unwrap();
        tree.write().unwrap();
        tree.pending.put(change);
        tree.write().unwrap();
        drop(tree);
        let loaded = DiskStore::load(&dir, &options());
        assert!(
            matches!(&loaded, LoadResult::Unusable { reason, .. } if reason.contains("totals")),
            "{loaded:?}"
        );
    }
}

#[test]
fn small_changes_fill_a_batch_only_if_their_keys_differ() {
    for (keys, is_full) in [(100, false), (2100, true)] {
        let mut source = BatchSource::default();
        let mut pending = MergedBatch::default();
        for number in 0..2100 {
            let changes = source.step(publish(number % keys, noise(number.into(), 8))).changes;
            changes.into_iter().for_each(|change| pending.put(change));
        }
        assert!(pending.bytes() < options().merge_bytes);
        assert_eq!(pending.is_full(&options()), is_full);
    }
}

#[test]
fn backlog_of_large_rows_fills_a_batch_at_a_bounded_size() {
    let mut source = BatchSource::default();
    let mut pending = MergedBatch::default();
    let content = noise(0, 1_000_000);
    for number in 1..=9 {
        let changes = source.step(publish(number, content.clone())).changes;
        changes.into_iter().for_each(|change| pending.put(change));
        assert_eq!(pending.is_full(&options()), number == 9, "{number} rows");
    }
}

#[tokio::test]
async fn byte_limit_applies_to_overwrites_in_a_small_store() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let options = DiskOptions {
        queue_batches: 1,
        merge_bytes: 100_000,
        merge_time: Duration::MAX,
        ..options()
    };
    let disk = DiskStore::open(&dir, &options, &State::default()).unwrap();
    let mut source = BatchSource::default();
    for index in 0..120 {
        disk.submit(source.step(publish(index % 30, noise(index.into(), 10_000)))).await;
        let merged = disk.shared.merged.lock().bytes;
        assert!(merged < 130_000, "{merged}");
    }
    disk.close().await;
    assert_same(&load(&dir), &source.state());
}

#[tokio::test]
async fn sled_is_written_after_merge_time_under_continuous_load() {
    let options = DiskOptions { merge_time: Duration::from_millis(50), ..options() };
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let disk = DiskStore::open(&dir, &options, &State::default()).unwrap();
    let mut source = BatchSource::default();
    let submit = async {
        while disk.written_index().is_none() {
            disk.submit(source.step(publish(0, noise(0, 10)))).await;
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), submit).await.expect("sled was never written");
    disk.close().await;
    assert_same(&load(&dir), &source.state());
}
