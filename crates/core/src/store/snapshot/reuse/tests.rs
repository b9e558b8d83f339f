//! Tests of which blocks a snapshot copies from the previous one.

use std::fs;
use std::path::PathBuf;

use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use tempfile::TempDir;

use super::PreviousSnapshot;
use crate::command::Command;
use crate::encryption::Keys;
use crate::model::history::TrimHistory;
use crate::store::State;
use crate::store::disk::fixtures::{BatchSource, assert_same, noise, publish};
use crate::store::snapshot::{BLOCK_BYTES, read, write_reusing};
use crate::time::LogTime;

/// Ten history entries with this much content fill a block.
const CONTENT_BYTES: usize = 100_000;

/// A store and its successive snapshots.
struct Snapshots {
    source: BatchSource,
    dir: TempDir,
    count: usize,
    previous: Option<PreviousSnapshot>,
}

impl Snapshots {
    fn new() -> Self {
        let mut source = BatchSource::default();
        source.step(Command::RaiseLevel { level: 3 });
        Self { source, dir: tempfile::tempdir().unwrap(), count: 0, previous: None }
    }

    /// Returns a store with 43 versions of config 1, and its first snapshot.
    fn with_history() -> Self {
        let mut snapshots = Self::new();
        (0..43).for_each(|_| snapshots.publish(1, CONTENT_BYTES));
        assert_eq!(snapshots.take(), 0);
        assert_eq!(snapshots.reusable(), 3);
        snapshots
    }

    fn publish(&mut self, config: u32, bytes: usize) {
        let seed = self.source.state().header().revision.0;
        self.source.step(publish(config, noise(seed, bytes)));
    }

    fn remove_oldest(&mut self, limit: u32) {
        let trim = TrimHistory { before: LogTime(u64::MAX), versions: 0, limit };
        self.source.step(Command::TrimHistory(trim));
    }

    fn keep_versions(&mut self, versions: u32) {
        let trim = TrimHistory { before: LogTime(0), versions, limit: 1000 };
        self.source.step(Command::TrimHistory(trim));
    }

    fn reusable(&self) -> usize {
        self.previous.as_ref().unwrap().blocks.blocks.len()
    }

    /// Returns the blocks of the previous snapshot that can be copied for `state`.
    fn copyable(&self, state: &State) -> Vec<Vec<u8>> {
        let Some(previous) = &self.previous else { return Vec::new() };
        let history = state.clone().into_history();
        let ids = history.all().map(|entry| entry.id);
        let blocks = ids.filter_map(|id| previous.unchanged_block(id, &history));
        blocks.map(|(_, compressed)| compressed.data).collect()
    }

    /// Takes a snapshot, and checks that it holds exactly the state. Returns the number of blocks
    /// that it copied.
    fn take(&mut self) -> usize {
        self.count += 1;
        let path = self.dir.path().join(format!("{}.snap", self.count));
        let state = self.source.state();
        let copyable = self.copyable(&state);
        let previous = self.previous.as_ref();
        let (info, blocks) =
            write_reusing(state.clone(), 1, &path, &Keys::default(), previous, |_| Ok(())).unwrap();
        let (loaded, loaded_info) = read(&path).unwrap();
        assert_same(&loaded, &state);
        assert_eq!(loaded_info, info);
        self.previous = Some(PreviousSnapshot { path, blocks });
        let written = self.copyable(&state);
        assert!(copyable.iter().all(|block| written.contains(block)), "a block was not copied");
        copyable.len()
    }

    fn previous_path(&self) -> PathBuf {
        self.previous.as_ref().unwrap().path.clone()
    }
}

#[test]
fn unchanged_blocks_are_copied_through_several_snapshots() {
    let mut snapshots = Snapshots::with_history();
    // Removing entries moves the block boundaries of a snapshot that is encoded from the state.
    snapshots.remove_oldest(3);
    assert_eq!(snapshots.take(), 3);
    snapshots.publish(1, CONTENT_BYTES);
    assert_eq!(snapshots.take(), 3);
}

#[test]
fn block_with_removed_entry_is_encoded_again() {
    let mut snapshots = Snapshots::new();
    for number in 0..45 {
        // Config 2 has three entries, in the middle of the second reusable block.
        let config = if (23..26).contains(&number) { 2 } else { 100 + number / 2 };
        snapshots.publish(config, CONTENT_BYTES);
    }
    snapshots.take();
    let reusable = snapshots.reusable();
    snapshots.keep_versions(2);
    assert_eq!(snapshots.source.state().all_history().count(), 44);
    assert_eq!(snapshots.take(), reusable - 1);
}

#[test]
fn other_entries_with_same_ids_are_not_replaced() {
    let first = Snapshots::with_history();
    let mut other = Snapshots::new();
    (0..43).for_each(|_| other.publish(2, CONTENT_BYTES));
    other.previous = first.previous;
    assert_eq!(other.take(), 0);
}

#[test]
fn corrupt_block_is_encoded_again() {
    let mut snapshots = Snapshots::with_history();
    let offset = snapshots.previous.as_ref().unwrap().blocks.blocks[1].location.offset;
    let mut bytes = fs::read(snapshots.previous_path()).unwrap();
    bytes[usize::try_from(offset).unwrap() + 500] ^= 1;
    fs::write(snapshots.previous_path(), bytes).unwrap();
    assert_eq!(snapshots.take(), 2);
}

#[test]
fn missing_truncated_or_replaced_file_is_ignored() {
    let mut snapshots = Snapshots::with_history();
    fs::remove_file(snapshots.previous_path()).unwrap();
    assert_eq!(snapshots.take(), 0);
    fs::write(snapshots.previous_path(), b"QRTSNAP1").unwrap();
    assert_eq!(snapshots.take(), 0);

    let mut other = Snapshots::new();
    (0..43).for_each(|_| other.publish(2, CONTENT_BYTES));
    other.take();
    fs::copy(other.previous_path(), snapshots.previous_path()).unwrap();
    assert_eq!(snapshots.take(), 0);
}

#[test]
fn frequent_snapshots_do_not_accumulate_small_blocks() {
    let mut snapshots = Snapshots::new();
    for _ in 0..40 {
        snapshots.source.step(publish(1, Bytes::from(vec![b'x'; CONTENT_BYTES])));
        snapshots.take();
    }
    let blocks = &snapshots.previous.as_ref().unwrap().blocks.blocks;
    let counts: Vec<_> = blocks.iter().map(|block| block.entries.count).collect();
    assert!(counts.len() >= 3 && counts.iter().all(|count| *count >= 6), "{counts:?}");
}

#[derive(Debug, Clone)]
enum Step {
    Publish { config: u32, bytes: usize },
    RemoveOldest(u32),
    KeepVersions(u32),
    Snapshot,
}

fn step() -> impl Strategy<Value = Step> {
    // The last range includes rows that fill a block exactly, and rows that span two.
    let bytes = prop_oneof![1..200_usize, 200_000..400_000_usize, BLOCK_BYTES - 200..BLOCK_BYTES];
    prop_oneof![
        12 => (0..3_u32, bytes).prop_map(|(config, bytes)| Step::Publish { config, bytes }),
        1 => (1..4_u32).prop_map(Step::RemoveOldest),
        1 => (2..6_u32).prop_map(Step::KeepVersions),
        3 => Just(Step::Snapshot),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 8, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]
    #[test]
    fn successive_snapshots_round_trip(steps in prop::collection::vec(step(), 20..30)) {
        let mut snapshots = Snapshots::new();
        for step in steps {
            match step {
                Step::Publish { config, bytes } => snapshots.publish(config, bytes),
                Step::RemoveOldest(count) => snapshots.remove_oldest(count),
                Step::KeepVersions(versions) => snapshots.keep_versions(versions),
                Step::Snapshot => drop(snapshots.take()),
            }
        }
        snapshots.take();
    }
}
