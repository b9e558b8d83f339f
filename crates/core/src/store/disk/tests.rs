//! Tests of the on-disk store: round trips, disk failures and invalid directories. See
//! [`corruption`] for crashes and corruption, [`history`] for history, [`compaction`] for history
//! compaction, and [`row_files`] for large rows.

mod chunked_rows;
mod compaction;
mod corruption;
mod encryption;
mod history;
mod merging;
mod row_files;
mod zero_bytes;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;

use super::fixtures::{BatchSource, assert_same, command, key, noise, publish, remove};
use super::rebuild::write_diff;
use super::rows::{Body, EntryValue, Totals, entry_crc};
use super::scan::Slices;
use super::sled_db::{catch_sled_panic, open_db};
use super::sled_tree::SledTree;
use super::{DiskError, DiskOptions, DiskStore, LoadResult, StoreFault, directory, load};
use crate::command::Command;
use crate::file_io::slow_delete;
use crate::store::State;

fn options() -> DiskOptions {
    let linger = Duration::from_millis(2);
    let merge_time = Duration::from_millis(10);
    DiskOptions { linger, merge_time, ..DiskOptions::default() }
}

fn load(dir: &Path) -> State {
    match DiskStore::load(dir, &options()) {
        LoadResult::Valid(state) => state,
        other
        @ (LoadResult::Empty | LoadResult::Unusable { .. } | LoadResult::Undecryptable(_)) => {
            panic!("{other:?}")
        }
    }
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy(&entry.path(), &target);
        } else {
            // Ignore errors, because a running sled may have just deleted the file.
            drop(fs::copy(entry.path(), target));
        }
    }
}

/// Returns the number of keys in the tree and the number of blob files outside sled's log.
fn sled_stats(dir: &Path) -> (usize, usize) {
    let db = open_db(dir, &options()).unwrap();
    let blobs = fs::read_dir(dir.join("blobs")).unwrap().count();
    (db.len(), blobs)
}

/// Adds a new sled entry that holds `row` to `batch`.
fn put_inline(batch: &mut sled::Batch, totals: &mut Totals, key: &[u8], row: &[u8]) {
    let crc = entry_crc(key, row);
    totals.add(key, crc);
    batch.insert(key, EntryValue { crc, body: Body::Inline(row) }.encode());
}

async fn write_commands(dir: &Path, commands: Vec<Command>) -> BatchSource {
    let disk = DiskStore::open(dir, &options(), &State::default()).unwrap();
    let mut source = BatchSource::default();
    for command in commands {
        disk.submit(source.step(command)).await;
    }
    disk.close().await;
    source
}

fn run<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 12, ..ProptestConfig::default() })]
    #[test]
    fn load_returns_written_state(
        first in prop::collection::vec(command(), 0..40),
        second in prop::collection::vec(command(), 1..20),
    ) {
        let temp_dir = tempfile::tempdir().unwrap();
        let dir = temp_dir.path().join("sled");
        run(async {
            let source = write_commands(&dir, first.clone()).await;
            assert_same(&load(&dir), &source.state());
            let loaded = load(&dir);
            let disk = DiskStore::open(&dir, &options(), &loaded).unwrap();
            let mut source = BatchSource::from(loaded);
            for command in second {
                disk.submit(source.step(command)).await;
            }
            let applied = source.state().header().applied.map(|(_, index)| index);
            assert_eq!(disk.sync().await, Ok(applied));
            assert_eq!((disk.written_index(), disk.is_suspended()), (applied, false));
            assert_eq!(disk.backlog(), super::Backlog::default());
            drop(disk);
            assert_same(&load(&dir), &source.state());
        });
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]
    #[test]
    fn write_diff_catches_up_with_concurrent_changes(
        first in prop::collection::vec(command(), 0..40),
        second in prop::collection::vec(command(), 0..40),
        third in prop::collection::vec(command(), 0..10),
    ) {
        let temp_dir = tempfile::tempdir().unwrap();
        let dir = temp_dir.path().join("sled");
        let mut tree = SledTree::create(&dir, &options()).unwrap();
        let mut source = BatchSource::default();
        let mut before = State::default();
        // Write the first two diffs in several sled batches each, and the last diff in one.
        for (commands, merge_bytes) in [(first, 125), (second, 1250), (third, u64::MAX)] {
            for command in commands {
                source.step(command);
            }
            let now = source.state();
            write_diff(&mut tree, &before, &now, &DiskOptions { merge_bytes, ..options() }).unwrap();
            before = now;
        }
        tree.sync(&dir).unwrap();
        drop(tree);
        assert_same(&load(&dir), &before);
    }
}

#[test]
fn load_reports_missing_directory_as_empty() {
    let temp_dir = tempfile::tempdir().unwrap();
    assert!(matches!(
        DiskStore::load(&temp_dir.path().join("sled"), &options()),
        LoadResult::Empty
    ));
}

#[tokio::test]
async fn large_rows_stay_out_of_sled() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let sizes = (0..).zip([0, 300, 513, 4096, 700_000]);
    let commands = sizes.map(|(number, bytes)| publish(number, noise(1, bytes))).collect();
    let source = write_commands(&dir, commands).await;
    assert_same(&load(&dir), &source.state());
    // Expect one key for each config, three deduplication windows, the state header, the format
    // version and the extent of the row files.
    assert_eq!(sled_stats(&dir), (5 + 3 + 3, 0));
    let db = open_db(&dir, &options()).unwrap();
    let sizes = db.scan_prefix(b"c").values().map(|value| value.unwrap().len());
    let is_location = |bytes: usize| bytes == 1 + 4 + 12;
    assert_eq!(sizes.map(is_location).collect::<Vec<_>>(), [false, false, true, true, true]);
}

/// Returns the command at log index `index` of a deterministic workload.
fn nth_command(index: u64) -> Command {
    let number = u32::try_from(index * 7 % 50).unwrap();
    match index % 11 {
        0 => remove(number),
        1 => publish(number, noise(index, 30_000)),
        _ => publish(number, noise(index, usize::try_from(index % 300).unwrap())),
    }
}

#[tokio::test]
async fn store_is_suspended_after_error_until_rebuilt() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    // A directory in place of sled's log file makes opening the store fail.
    fs::create_dir_all(dir.join("db")).unwrap();
    let disk = DiskStore::open(&dir, &options(), &State::default()).unwrap();
    let mut source = BatchSource::default();
    for number in 0..9000 {
        disk.submit(source.step(publish(number % 50, noise(1, 10)))).await;
    }
    assert_eq!(disk.sync().await, Err(DiskError::Suspended));
    assert!(disk.is_suspended());
    assert_eq!((disk.backlog(), disk.written_index()), (super::Backlog::default(), None));

    disk.rebuild(&source.store).await;
    disk.submit(source.step(publish(51, noise(2, 10)))).await;
    assert_eq!(disk.sync().await, Ok(Some(9000)));
    assert!(!disk.is_suspended());
    disk.close().await;
    assert_same(&load(&dir), &source.state());
}

#[tokio::test]
async fn idle_store_is_suspended_after_background_sync_fails() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let disk = DiskStore::open(&dir, &options(), &State::default()).unwrap();
    disk.sync().await.unwrap();
    // Opening a link to itself fails.
    std::os::unix::fs::symlink("cycle", dir.join("cycle")).unwrap();
    assert_eq!(disk.sync().await, Err(DiskError::Suspended));
    let suspended = async {
        while !disk.is_suspended() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), suspended).await.expect("the failure was lost");
}

#[tokio::test]
async fn store_is_suspended_while_disk_is_full() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let disk = DiskStore::open(&dir, &options(), &State::default()).unwrap();
    let mut source = BatchSource::default();
    disk.submit(source.step(nth_command(0))).await;
    assert_eq!(disk.sync().await, Ok(Some(0)));
    disk.shared.inject_disk_full.store(true, Ordering::Release);
    for index in 1..200 {
        disk.submit(source.step(nth_command(index))).await;
    }
    assert_eq!(disk.sync().await, Err(DiskError::Suspended));
    disk.rebuild(&source.store).await;
    disk.shared.inject_disk_full.store(false, Ordering::Release);
    disk.submit(source.step(nth_command(200))).await;
    assert_eq!(disk.sync().await, Ok(Some(200)));
    drop(disk);
    assert_same(&load(&dir), &source.state());
}

#[test]
fn sled_fails_without_hanging_on_full_disk() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    fs::create_dir_all(&dir).unwrap();
    std::os::unix::fs::symlink("/dev/full", dir.join("db")).unwrap();
    let result = catch_sled_panic(|| {
        let mut tree = SledTree::create(&dir, &options())?;
        let mut source = BatchSource::default();
        for number in 0..200 {
            tree.merge(source.step(publish(number, noise(1, 10_000))))?;
        }
        tree.write()?;
        tree.sync(&dir)
    });
    let error = result.unwrap_err();
    assert!(error.to_string().contains("No space left"), "{error}");
}

#[tokio::test]
async fn rebuild_replaces_all_rows() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    write_commands(&dir, (0..100).map(nth_command).collect()).await;
    let mut source = BatchSource::default();
    for number in 0..3000 {
        source.step(publish(number, noise(number.into(), 800)));
    }
    let disk = DiskStore::open(&dir, &options(), &State::default()).unwrap();
    disk.rebuild(&source.store).await;
    for number in 0..500 {
        disk.submit(source.step(publish(number * 7, Bytes::from_static(b"later")))).await;
        disk.submit(source.step(remove(number * 7 + 1))).await;
    }
    assert_eq!(disk.sync().await, Ok(Some(3999)));
    disk.close().await;
    let loaded = load(&dir);
    assert_same(&loaded, &source.state());
    assert!(loaded.config(&key(1)).is_none());
    let names: Vec<_> =
        fs::read_dir(temp_dir.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert_eq!(names, ["sled"]);
}

/// Submits far more than the queue holds while a rebuild is blocked.
#[tokio::test]
async fn submit_does_not_block_during_rebuild() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let small = DiskOptions { queue_batches: 8, queue_bytes: 100_000, ..options() };
    let disk = DiskStore::open(&dir, &small, &State::default()).unwrap();
    let mut source = BatchSource::default();
    source.step(Command::RaiseLevel { level: 3 });
    for number in 0..40 {
        source.step(publish(number, noise(number.into(), 50_000)));
    }
    disk.shared.rebuild_paused.store(true, Ordering::Release);
    disk.rebuild(&source.store).await;
    let applying = async {
        for index in 0..1700 {
            disk.submit(source.step(publish(index % 50, noise(index.into(), 40_000)))).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), applying)
        .await
        .expect("apply must not wait for the rebuild");
    assert_eq!(disk.written_index(), None);
    disk.shared.rebuild_paused.store(false, Ordering::Release);
    disk.submit(source.step(publish(7, Bytes::from_static(b"after")))).await;
    assert_eq!(disk.sync().await, Ok(Some(1741)));
    disk.close().await;
    assert_same(&load(&dir), &source.state());
}

/// Shutdown does not wait for a rebuild. The next start repeats it.
#[tokio::test]
async fn close_aborts_rebuild() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let disk = DiskStore::open(&dir, &options(), &State::default()).unwrap();
    let mut source = BatchSource::default();
    for number in 0..40 {
        source.step(publish(number, noise(number.into(), 50_000)));
    }
    disk.shared.rebuild_paused.store(true, Ordering::Release);
    disk.rebuild(&source.store).await;
    disk.close().await;
    assert!(matches!(DiskStore::load(&dir, &options()), LoadResult::Empty));
}

#[tokio::test]
async fn queue_is_bounded_by_count_and_bytes() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let small =
        DiskOptions { queue_batches: 4, queue_bytes: 5_000, merge_bytes: 1_000, ..options() };
    let disk = DiskStore::open(&dir, &small, &State::default()).unwrap();
    let mut source = BatchSource::default();
    for number in 0..100 {
        // Every tenth batch is larger than the queue.
        let length = if number % 10 == 0 { 20_000 } else { 700 };
        disk.submit(source.step(publish(number, noise(number.into(), length)))).await;
        let lag = disk.shared.queue.backlog();
        assert!(lag.batches <= 4, "{lag:?}");
        assert!(lag.bytes < 26_000, "{lag:?}");
    }
    disk.close().await;
    disk.submit(source.step(publish(1, Bytes::new()))).await;
    assert_eq!(disk.sync().await, Err(DiskError::Closed));
    assert_eq!(load(&dir).header().applied, Some((1, 99)));
}

#[test]
fn interrupted_swaps_are_finished() {
    // Each case lists the directories that a crash left, and the one that must be loaded.
    for (left, want) in [
        (&["", ".new"][..], ""),
        (&["", ".new", ".old"], ""),
        (&["", ".old"], ""),
        (&[".new", ".old"], ".new"),
        (&[".old"], ".old"),
    ] {
        let temp_dir = tempfile::tempdir().unwrap();
        let dir = temp_dir.path().join("sled");
        for name in left {
            let path = directory::sibling(&dir, name);
            fs::create_dir(&path).unwrap();
            fs::write(path.join("name"), name).unwrap();
        }
        directory::finish_swap(&dir).unwrap();
        assert_eq!(fs::read_to_string(dir.join("name")).unwrap(), want, "{left:?}");
        slow_delete::delete_discarded(temp_dir.path(), &mut || Ok(())).unwrap();
        assert_eq!(fs::read_dir(temp_dir.path()).unwrap().count(), 1, "{left:?}");
    }
}

#[test]
fn quarantine_deletes_no_copy() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let mut copies = Vec::new();
    for round in 1..=12 {
        fs::create_dir(&dir).unwrap();
        copies.push(directory::quarantine(&dir).unwrap());
        assert_eq!(copies.last(), Some(&temp_dir.path().join(format!("sled.bad.{round}"))));
    }
    assert_eq!(directory::quarantined(&dir).unwrap(), copies);
}

#[test]
fn store_is_unusable_after_repeated_interrupted_opens() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    run(async { write_commands(&dir, (0..10).map(nth_command).collect()).await });
    for _ in 0..3 {
        assert!(directory::record_open_attempt(&dir).unwrap());
    }
    assert!(matches!(DiskStore::load(&dir, &options()), LoadResult::Unusable { .. }));
    directory::quarantine(&dir).unwrap();
    assert!(matches!(DiskStore::load(&dir, &options()), LoadResult::Empty));
}

#[test]
fn load_ignores_partial_sled_snapshot() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    run(async { write_commands(&dir, (0..10).map(nth_command).collect()).await });
    fs::write(dir.join("snap.FFFFFFFFFFFFFFFF.generating"), b"cut").unwrap();
    load(&dir);
}

#[test]
fn load_rejects_newer_format() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    run(async { write_commands(&dir, (0..10).map(nth_command).collect()).await });
    let db = open_db(&dir, &options()).unwrap();
    db.insert(b"f", &5_u32.to_be_bytes()).unwrap();
    drop(db);
    assert!(matches!(DiskStore::load(&dir, &options()), LoadResult::Unusable { .. }));
}

#[test]
fn load_detects_rows_that_do_not_match_header() {
    // Edit sled entries without updating the stored row totals. sled itself sees no corruption.
    type Edit = fn(&sled::Db);
    let edits: [Edit; 6] = [
        |db| drop(db.remove([b"o".as_slice(), &1_u64.to_be_bytes()].concat()).unwrap()),
        |db| drop(db.remove(super::rows::config_key(&key(14))).unwrap()),
        |db| drop(db.insert(b"c\0", b"").unwrap()),
        |db| drop(db.insert(b"z", b"").unwrap()),
        |db| drop(db.remove(b"h").unwrap()),
        |db| drop(db.remove(b"r").unwrap()),
    ];
    for (number, edit) in edits.iter().enumerate() {
        let temp_dir = tempfile::tempdir().unwrap();
        let dir = temp_dir.path().join("sled");
        run(async { write_commands(&dir, (0..10).map(nth_command).collect()).await });
        let db = open_db(&dir, &options()).unwrap();
        edit(&db);
        drop(db);
        assert!(
            matches!(DiskStore::load(&dir, &options()), LoadResult::Unusable { .. }),
            "{number}"
        );
    }
}
