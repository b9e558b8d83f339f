//! Tests of the changes that are merged in memory while their history is already on disk.

use std::time::Duration;

use proptest::prelude::*;

use super::super::fixtures::{BatchSource, assert_same, command, noise, publish};
use super::super::merged_batch::{MergedBatch, StoreSize};
use super::super::sled_tree::SledTree;
use super::super::{DiskOptions, DiskStore};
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
        let (mut source, mut pending) = (BatchSource::default(), MergedBatch::default());
        for command in [Command::RaiseLevel { level: 3 }].into_iter().chain(written) {
            tree.merge(source.step(command), &mut pending).unwrap();
        }
        tree.write(&std::mem::take(&mut pending)).unwrap();
        let expected = source.state();
        for command in merged {
            tree.merge(source.step(command), &mut pending).unwrap();
        }
        tree.write_history().unwrap();
        tree.sync(&dir).unwrap();
        drop(tree);
        assert_same(&load(&dir), &expected);
    }
}

#[test]
fn compacted_history_outlives_the_state_header_that_needs_it() {
    // Crash before, during and after the write whose state header no longer needs the first file.
    for steps in 0..3 {
        let temp_dir = tempfile::tempdir().unwrap();
        let dir = temp_dir.path().join("sled");
        let small_files = DiskOptions { history_file_bytes: 1024, ..options() };
        let mut tree = SledTree::create(&dir, &small_files).unwrap();
        let (mut source, mut pending) = (BatchSource::default(), MergedBatch::default());
        for command in [Command::RaiseLevel { level: 3 }, publish(0, noise(0, 500_000))] {
            tree.merge(source.step(command), &mut pending).unwrap();
        }
        tree.write(&std::mem::take(&mut pending)).unwrap();
        let written = source.state();
        let trim = TrimHistory { before: LogTime(u64::MAX), versions: 0, limit: 1 };
        for command in [Command::TrimHistory(trim), publish(1, noise(1, 70_000))] {
            tree.merge(source.step(command), &mut pending).unwrap();
        }
        tree.compact_step(u64::MAX).unwrap();
        assert!(tree.has_retired_history());
        if steps >= 1 {
            tree.start_write(pending).unwrap();
            assert!(
                tree.in_flight_backlog().is_some(),
                "a write of this size runs in the background"
            );
        }
        if steps >= 2 {
            tree.finish_write().unwrap();
        }
        drop(tree);
        assert_eq!(dir.join("history").exists(), steps < 2);
        assert_same(&load(&dir), &if steps == 0 { written } else { source.state() });
    }
}

#[test]
fn byte_limit_does_not_apply_to_overwrites_in_a_small_store() {
    let (mut source, mut pending) = (BatchSource::default(), MergedBatch::default());
    for number in 0..10 {
        let changes = source.step(publish(number, noise(0, 10_000))).changes;
        changes.into_iter().for_each(|change| pending.put(change));
    }
    let options = DiskOptions { merge_bytes: 50_000, ..options() };
    let size = |rows, file_bytes| StoreSize { rows, file_bytes };
    assert!(!pending.is_full(&options, size(20, 400_000)));
    assert!(pending.is_full(&options, size(0, 0)), "the rows are new");
    assert!(pending.is_full(&options, size(200, 2_000_000)), "the store has many rows");
    assert!(pending.is_full(&options, size(20, 20_000_000)), "the other rows are large");
    assert!(pending.is_full(&DiskOptions { merge_keys: 10, ..options }, size(20, 400_000)));
}

/// Submits batches without a pause until sled is written. `step` runs after each one.
async fn submit_until_written(options: DiskOptions, step: impl AsyncFn(&DiskStore)) {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let disk = DiskStore::open(&dir, &options, &State::default()).unwrap();
    let mut source = BatchSource::default();
    let submit = async {
        while disk.written_index().is_none() {
            disk.submit(source.step(publish(0, noise(0, 10)))).await;
            step(&disk).await;
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), submit).await.expect("sled was never written");
    disk.close().await;
    assert_same(&load(&dir), &source.state());
}

#[tokio::test]
async fn sled_is_written_after_merge_time_under_continuous_load() {
    let options = DiskOptions { merge_time: Duration::from_millis(50), ..options() };
    submit_until_written(options, async |_| ()).await;
}

#[tokio::test]
async fn write_soon_overrides_merge_time() {
    let options = DiskOptions { merge_time: Duration::MAX, ..options() };
    submit_until_written(options, async |disk| disk.write_soon().await).await;
}
