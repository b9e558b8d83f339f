//! Tests of the changes that are merged in memory while their history is already on disk.

use std::time::Duration;

use proptest::prelude::*;

use super::super::fixtures::{BatchSource, assert_same, command, noise, publish};
use super::super::merged_batch::MergedBatch;
use super::super::sled_tree::SledTree;
use super::super::{DiskOptions, DiskStore};
use super::{load, options};
use crate::command::Command;
use crate::store::State;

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
