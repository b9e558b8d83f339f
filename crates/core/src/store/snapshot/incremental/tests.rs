//! Tests of which parts a snapshot inherits, and of reading it.

mod forged_index;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use tempfile::TempDir;

use crate::command::Command;
use crate::encryption::Keys;
use crate::file_io::slow_delete::is_discarded;
use crate::model::history::TrimHistory;
use crate::store::disk::fixtures::{BatchSource, assert_same, noise, publish};
use crate::store::snapshot::parts::{MAX_PARTS, REWRITE_AGE_MS};
use crate::store::snapshot::{
    BLOCK_BYTES, FileExtent, INCREMENTAL_LEVEL, SnapshotFileError, SnapshotTarget,
    has_overdue_part, prepare, read, stored_extents, verify, verify_checksums, verify_stream,
    write, write_complete,
};
use crate::time::LogTime;

/// Ten history entries with this much content fill a block.
const LARGE: usize = 100_000;
const SMALL: usize = 1000;

/// A store and its successive snapshots.
struct Snapshots {
    source: BatchSource,
    dir: TempDir,
    count: usize,
    previous: Option<PathBuf>,
    now: LogTime,
}

impl Snapshots {
    fn at_level(level: u32) -> Self {
        let mut source = BatchSource::default();
        source.step(Command::RaiseLevel { level });
        let dir = tempfile::tempdir().unwrap();
        Self { source, dir, count: 0, previous: None, now: LogTime(1 << 40) }
    }

    fn new() -> Self {
        Self::at_level(INCREMENTAL_LEVEL)
    }

    /// Adds history entries of one config, and returns their IDs.
    fn publish(&mut self, config: u32, count: usize, bytes: usize) -> Vec<u64> {
        let publish_one = |_| {
            let seed = self.source.state().header().revision.0;
            self.source.step(publish(config, noise(seed, bytes)));
            self.source.state().all_history().last().unwrap().id
        };
        (0..count).map(publish_one).collect()
    }

    /// Removes entries, which must be the oldest of their configs.
    fn evict(&mut self, ids: &[u64]) {
        self.source.step(Command::EvictHistory(ids.to_vec()));
        assert!(ids.iter().all(|id| self.source.state().history(*id).is_none()));
    }

    fn path(&self) -> &Path {
        self.previous.as_ref().unwrap()
    }

    /// Takes a snapshot, checks that it holds exactly the state, and returns its parts.
    fn take(&mut self) -> BTreeSet<PathBuf> {
        self.count += 1;
        let path = self.dir.path().join(format!("{}.snap", self.count));
        let previous = self.previous.as_deref();
        let target =
            SnapshotTarget { path: &path, cluster_id: 1, keys: &Keys::default(), previous };
        prepare(self.source.state(), target, self.now, |_| Ok(())).unwrap().commit().unwrap();
        assert_same(&read(&path).unwrap().0, &self.source.state());
        let files = stored_extents(&path).unwrap().into_iter().map(|extent| extent.path);
        let parts = files.filter(|file| *file != path).collect();
        self.previous = Some(path);
        parts
    }

    /// Returns the bytes that a transfer sends.
    fn concatenation(&self) -> Vec<u8> {
        let read = |extent: FileExtent| {
            let start = usize::try_from(extent.offset).unwrap();
            fs::read(extent.path).unwrap()[start..][..usize::try_from(extent.bytes).unwrap()]
                .to_vec()
        };
        stored_extents(self.path()).unwrap().into_iter().flat_map(read).collect()
    }

    /// Writes a backup, checks that it holds exactly the state, and returns its bytes.
    fn backup(&self) -> Vec<u8> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("backup");
        let previous = self.previous.as_deref();
        let target =
            SnapshotTarget { path: &path, cluster_id: 1, keys: &Keys::default(), previous };
        let written = write_complete(self.source.state(), target, |_| Ok(())).unwrap();
        let (state, info) = read(&path).unwrap();
        assert_same(&state, &self.source.state());
        assert_eq!(info, written);
        let bytes = fs::read(&path).unwrap();
        verify_stream(bytes.as_slice(), &path).unwrap();
        bytes
    }

    /// Returns the start of an entry's content, which is stored as it is, because noise does not shrink.
    fn marker(&self, id: u64) -> Vec<u8> {
        self.source.state().history(id).unwrap().read().unwrap().payload.content()[..32].to_vec()
    }

    fn is_overdue(&self) -> bool {
        has_overdue_part(self.path(), &Keys::default(), self.source.state(), self.now).unwrap()
    }
}

fn contains(bytes: &[u8], marker: &[u8]) -> bool {
    bytes.windows(marker.len()).any(|window| window == marker)
}

fn size(path: &Path) -> usize {
    usize::try_from(path.metadata().unwrap().len()).unwrap()
}

#[test]
fn snapshot_adds_one_part_with_only_the_new_entries() {
    let mut snapshots = Snapshots::new();
    assert_eq!(snapshots.take().len(), 0);
    snapshots.publish(1, 20, SMALL);
    let first = snapshots.take();
    assert_eq!(snapshots.take(), first, "a snapshot without new entries added a part");
    snapshots.publish(1, 2, SMALL);
    let second = snapshots.take();
    let added: Vec<_> = second.difference(&first).collect();
    assert_eq!((first.len(), second.len(), added.len()), (1, 2, 1));
    assert!((2 * SMALL..3 * SMALL).contains(&size(added[0])), "{}", size(added[0]));
    assert!(size(snapshots.path()) < 3 * SMALL, "{}", size(snapshots.path()));
}

#[test]
fn snapshot_below_the_level_is_one_file() {
    let mut snapshots = Snapshots::at_level(INCREMENTAL_LEVEL - 1);
    snapshots.publish(1, 20, SMALL);
    assert_eq!(snapshots.take().len(), 0);
    assert_eq!(fs::read_dir(snapshots.dir.path()).unwrap().count(), 1);
    assert_eq!(fs::read(snapshots.path()).unwrap(), snapshots.backup());
    snapshots.source.step(Command::RaiseLevel { level: INCREMENTAL_LEVEL });
    assert_eq!(snapshots.take().len(), 1);
}

#[test]
fn emptiest_part_is_rewritten_only_while_more_than_half_is_dead() {
    let mut snapshots = Snapshots::new();
    let one = snapshots.publish(1, 20, SMALL);
    let first = snapshots.take();
    let two = snapshots.publish(2, 20, SMALL);
    let both = snapshots.take();
    snapshots.evict(&one[..4]);
    snapshots.evict(&two[..15]);
    assert_eq!(snapshots.take(), both, "19 of 40 entries are dead");
    snapshots.evict(&two[15..17]);
    let rewritten = snapshots.take();
    assert_eq!((rewritten.len(), &rewritten & &both), (2, first));
}

#[test]
fn part_without_live_entries_is_dropped() {
    let mut snapshots = Snapshots::new();
    let ids = snapshots.publish(1, 2, SMALL);
    let first = snapshots.take();
    snapshots.publish(1, 20, SMALL);
    let both = snapshots.take();
    snapshots.evict(&ids);
    assert_eq!(snapshots.take(), &both - &first);
}

#[test]
fn old_part_is_rewritten_only_if_it_has_a_removed_entry() {
    let age = REWRITE_AGE_MS;
    for shift in [u64::wrapping_add, u64::wrapping_sub] {
        let mut snapshots = Snapshots::new();
        let ids = snapshots.publish(1, 20, SMALL);
        let marker = snapshots.marker(ids[0]);
        let parts = snapshots.take();
        let created = snapshots.now.0;
        snapshots.now = LogTime(shift(created, age));
        assert!(!snapshots.is_overdue());
        assert_eq!(snapshots.take(), parts);

        // The first update records the same content as the creation.
        snapshots.evict(&ids[..2]);
        snapshots.now = LogTime(shift(created, age - 1));
        assert!(!snapshots.is_overdue());
        assert_eq!(snapshots.take(), parts);
        assert!(contains(&snapshots.concatenation(), &marker));
        snapshots.now = LogTime(shift(created, age));
        assert!(snapshots.is_overdue());
        assert!(snapshots.take().is_disjoint(&parts));
        assert!(!snapshots.is_overdue() && !contains(&snapshots.concatenation(), &marker));
    }
}

#[test]
fn frequent_snapshots_merge_the_small_parts() {
    let mut snapshots = Snapshots::new();
    snapshots.publish(1, 80, SMALL);
    let large = snapshots.take();
    let mut most = 0;
    for _ in 0..2 * MAX_PARTS {
        snapshots.publish(2, 1, SMALL);
        let parts = snapshots.take();
        assert!(parts.is_superset(&large));
        most = most.max(parts.len());
    }
    assert_eq!(most, MAX_PARTS);
}

#[test]
fn damaged_part_is_detected_and_written_again() {
    let damages: [fn(&Path); 4] = [
        |part| fs::remove_file(part).unwrap(),
        |part| fs::write(part, &fs::read(part).unwrap()[..size(part) - 1]).unwrap(),
        |part| {
            let mut bytes = fs::read(part).unwrap();
            bytes[LARGE] ^= 1;
            fs::write(part, bytes).unwrap();
        },
        |part| drop(write(&Snapshots::new().source.state(), 1, part, |_| Ok(())).unwrap()),
    ];
    for damage in damages {
        let mut snapshots = Snapshots::new();
        snapshots.publish(1, 15, LARGE);
        let part = snapshots.take().pop_first().unwrap();
        damage(&part);
        let path = snapshots.path();
        let errors =
            [read(path).err(), verify(path, |_| Ok(())).err(), verify_checksums(path).err()];
        for error in errors.map(|error| error.unwrap().to_string()) {
            assert!(error.contains(part.to_str().unwrap()), "{error}");
        }
        snapshots.backup();
        snapshots.publish(1, 1, SMALL);
        assert_eq!(snapshots.take().len(), 1);
    }
}

#[test]
fn every_damaged_byte_is_detected_in_stored_and_received_form() {
    let mut snapshots = Snapshots::new();
    snapshots.publish(1, 2, 10);
    let part = snapshots.take().pop_first().unwrap();
    let stored = snapshots.path().to_owned();
    let other_dir = tempfile::tempdir().unwrap();
    let received = other_dir.path().join("received.snap");
    fs::write(&received, snapshots.concatenation()).unwrap();
    for (file, snapshot) in [(&stored, &stored), (&part, &stored), (&received, &received)] {
        let intact = fs::read(file).unwrap();
        for at in 0..intact.len() {
            let mut flipped = intact.clone();
            flipped[at] ^= 0x81;
            for damaged in [&flipped, &intact[..at]] {
                fs::write(file, damaged).unwrap();
                assert!(verify(snapshot, |_| Ok(())).is_err(), "{}, byte {at}", file.display());
                assert!(verify_checksums(snapshot).is_err(), "{}, byte {at}", file.display());
            }
        }
        fs::write(file, intact).unwrap();
        verify_checksums(snapshot).unwrap();
    }
}

#[test]
fn received_snapshot_needs_no_other_file_and_lends_no_part() {
    let mut snapshots = Snapshots::new();
    let ids = snapshots.publish(1, 15, LARGE);
    snapshots.take();
    snapshots.publish(2, 3, SMALL);
    snapshots.evict(&ids[..1]);
    snapshots.take();
    let bytes = snapshots.concatenation();
    assert_eq!(read(snapshots.path()).unwrap().1.bytes, bytes.len() as u64);

    snapshots.dir = tempfile::tempdir().unwrap();
    let received = snapshots.dir.path().join("received.snap");
    fs::write(&received, &bytes).unwrap();
    assert_same(&read(&received).unwrap().0, &snapshots.source.state());
    snapshots.previous = Some(received.clone());
    assert_eq!(snapshots.concatenation(), bytes);
    assert_eq!(snapshots.take().len(), 1);
    fs::remove_file(received).unwrap();
    verify(snapshots.path(), |_| Ok(())).unwrap();
}

#[test]
fn backup_copies_whole_blocks_and_has_no_removed_entry() {
    let mut snapshots = Snapshots::new();
    let ids = snapshots.publish(1, 30, LARGE);
    snapshots.take();
    let [removed, kept, copied] = [0, 2, 15].map(|at| snapshots.marker(ids[at]));
    snapshots.evict(&ids[..2]);
    let backup = snapshots.backup();
    assert!(!contains(&backup, &removed));
    // Entries from the state follow the copied blocks.
    let position =
        |marker: &[u8]| backup.windows(marker.len()).position(|it| it == marker).unwrap();
    assert!(position(&copied) < position(&kept));
}

#[test]
fn entry_that_is_damaged_in_the_store_is_read_from_its_part() {
    let mut snapshots = Snapshots::new();
    let ids = snapshots.publish(1, 4, SMALL);
    snapshots.take();
    snapshots.evict(&ids[..1]);
    let part = snapshots.take().pop_first().unwrap();
    let intact = snapshots.source.state();
    // A loaded state has its payloads in a file.
    let loaded = read(snapshots.path()).unwrap().0;
    loaded.history(ids[2]).unwrap().location().unwrap().damage();
    loaded.history(ids[2]).unwrap().read().unwrap_err();

    let path = snapshots.dir.path().join("next.snap");
    let previous = Some(snapshots.path());
    let target = SnapshotTarget { path: &path, cluster_id: 1, keys: &Keys::default(), previous };
    let later = LogTime(snapshots.now.0 + REWRITE_AGE_MS);
    prepare(loaded.clone(), target, later, |_| Ok(())).unwrap().commit().unwrap();
    fs::remove_file(part).unwrap();
    assert_same(&read(&path).unwrap().0, &intact);
    let error = prepare(loaded, target, later, |_| Ok(())).unwrap_err();
    assert!(format!("{error:?}").contains("is corrupt in the on-disk store"), "{error:?}");
}

#[test]
fn other_entries_with_the_same_ids_are_not_inherited() {
    let mut first = Snapshots::new();
    first.publish(1, 12, LARGE);
    let parts = first.take();
    first.source = Snapshots::new().source;
    first.publish(2, 12, LARGE);
    assert!(first.take().is_disjoint(&parts));
}

#[test]
fn unfinished_snapshot_leaves_no_file() {
    let mut snapshots = Snapshots::new();
    snapshots.publish(1, 2, SMALL);
    let part = snapshots.take().pop_first().unwrap();
    snapshots.publish(1, 15, LARGE);
    let path = snapshots.dir.path().join("next.snap");
    let previous = Some(snapshots.path());
    let target = SnapshotTarget { path: &path, cluster_id: 1, keys: &Keys::default(), previous };
    let state = snapshots.source.state();
    for calls in 0..2 {
        let mut remaining = 0..calls;
        let stop = |_| remaining.next().map(drop).ok_or_else(|| std::io::Error::other("stopping"));
        prepare(state.clone(), target, snapshots.now, stop).unwrap_err();
    }
    let pending = prepare(state, target, snapshots.now, |_| Ok(())).unwrap();
    fs::remove_file(part).unwrap();
    assert!(matches!(pending.commit(), Err(SnapshotFileError::MissingPart { .. })));
    let files = fs::read_dir(snapshots.dir.path()).unwrap().map(|entry| entry.unwrap().path());
    assert_eq!(files.filter(|it| !is_discarded(it)).collect::<Vec<_>>(), [snapshots.path()]);
}

#[derive(Debug, Clone)]
enum Step {
    Publish { config: u32, bytes: usize },
    RemoveOldest(u32),
    KeepVersions(u32),
    WaitHours(u64),
    Snapshot,
}

fn step() -> impl Strategy<Value = Step> {
    // The last range includes rows that fill a block exactly, and rows that span two.
    let bytes = prop_oneof![1..200_usize, 200_000..400_000_usize, BLOCK_BYTES - 200..BLOCK_BYTES];
    prop_oneof![
        12 => (0..3_u32, bytes).prop_map(|(config, bytes)| Step::Publish { config, bytes }),
        1 => (1..4_u32).prop_map(Step::RemoveOldest),
        1 => (2..6_u32).prop_map(Step::KeepVersions),
        1 => (1..30_u64).prop_map(Step::WaitHours),
        3 => Just(Step::Snapshot),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 8, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]
    #[test]
    fn successive_snapshots_and_backups_round_trip(steps in prop::collection::vec(step(), 20..30)) {
        let mut snapshots = Snapshots::new();
        let trim = |before, versions, limit| {
            Command::TrimHistory(TrimHistory { before: LogTime(before), versions, limit })
        };
        for step in steps {
            match step {
                Step::Publish { config, bytes } => drop(snapshots.publish(config, 1, bytes)),
                Step::RemoveOldest(count) => drop(snapshots.source.step(trim(u64::MAX, 0, count))),
                Step::KeepVersions(count) => drop(snapshots.source.step(trim(0, count, 1000))),
                Step::WaitHours(hours) => snapshots.now.0 += hours * 3_600_000,
                Step::Snapshot => drop(snapshots.take()),
            }
        }
        snapshots.backup();
        snapshots.take();
    }
}
