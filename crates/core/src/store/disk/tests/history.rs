//! Tests that history payloads leave memory but stay readable after a trim, rebuild, load or
//! snapshot. A corrupt entry is reported and does not affect the others.

use std::os::unix::fs::FileExt;
use std::sync::Arc;

use super::*;
use crate::command::TrimHistory;
use crate::store::disk::fixtures::read_history;
use crate::store::{HistoryEntry, HistoryReadError, Store, snapshot};
use crate::time::LogTime;

/// Publishes forty versions of one config, which creates forty history entries.
async fn publish_forty_versions(disk: &DiskStore, source: &mut BatchSource) {
    disk.submit(source.step(Command::RaiseLevel { level: 3 })).await;
    for number in 0..40 {
        disk.submit(source.step(publish(1, noise(number, 1024 * 1024)))).await;
    }
    disk.sync().await.unwrap();
}

/// Returns the size of the history files in MiB, excluding unlinked ones.
fn history_mib(dir: &Path) -> u64 {
    let files = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap());
    let files = files.filter(|it| it.file_name().to_str().unwrap().starts_with("history"));
    files.map(|file| file.metadata().map_or(0, |metadata| metadata.len())).sum::<u64>()
        / 1024
        / 1024
}

/// Waits until idle compaction has reduced the history files to at most `max_mib`.
pub(super) async fn wait_for_compaction(dir: &Path, max_mib: u64) {
    let shrunk = async {
        while history_mib(dir) > max_mib {
            // Poll the file sizes, because real disk usage is the property under test.
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let in_time = tokio::time::timeout(Duration::from_secs(60), shrunk).await;
    in_time.unwrap_or_else(|_| panic!("{} MiB of history", history_mib(dir)));
}

fn in_memory(state: &State) -> usize {
    state.all_history().filter(|entry| entry.location().is_none()).count()
}

#[test]
fn history_entry_fits_in_136_bytes() {
    assert!(size_of::<HistoryEntry>() <= 136, "{}", size_of::<HistoryEntry>());
}

#[tokio::test]
async fn state_snapshot_reads_history_after_files_are_deleted() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let small = DiskOptions { history_file_bytes: 4 * 1024 * 1024, ..options() };
    let disk = DiskStore::open(&dir, &small, &State::default()).unwrap();
    let mut source = BatchSource::default();
    publish_forty_versions(&disk, &mut source).await;
    let snapshot = source.state();
    assert_eq!((snapshot.history_count(), in_memory(&snapshot)), (40, 0));
    let want = read_history(&snapshot);

    let before = LogTime(u64::MAX);
    let trim = TrimHistory { before, versions: 0, limit: 35 };
    disk.submit(source.step(Command::TrimHistory(trim))).await;
    disk.sync().await.unwrap();
    wait_for_compaction(&dir, 2 * (5 + 4)).await;
    assert!(read_history(&snapshot) == want);
    assert!(read_history(&source.state()) == want[35..]);

    disk.rebuild(&Arc::new(Store::new(snapshot.clone()))).await;
    disk.sync().await.unwrap();
    assert!(read_history(&snapshot) == want);
    let path = temp_dir.path().join("a.snap");
    snapshot::write(&snapshot, 1, &path, |_| Ok(())).unwrap();
    let (read, _) = snapshot::read(&path).unwrap();
    assert_eq!(in_memory(&read), 0);
    disk.close().await;
    let loaded = load(&dir);
    assert_eq!(in_memory(&loaded), 0);
    fs::remove_dir_all(temp_dir.path()).unwrap();
    for state in [snapshot, read, loaded] {
        assert!(read_history(&state) == want);
    }
}

#[tokio::test]
async fn corrupt_history_entry_is_reported_and_others_stay_readable() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let disk = DiskStore::open(&dir, &options(), &State::default()).unwrap();
    let mut source = BatchSource::default();
    publish_forty_versions(&disk, &mut source).await;
    let state = source.state();
    let file = fs::File::options().write(true).open(dir.join("history")).unwrap();
    file.write_all_at(b"damage", 2_500_000).unwrap();
    let check = |state: &State| {
        let bad: Vec<_> = state.all_history().filter_map(|entry| entry.read().err()).collect();
        assert!(matches!(bad[..], [HistoryReadError::Corrupt { id: 3 }]), "{bad:?}");
    };
    check(&state);
    let error =
        snapshot::write(&state, 1, &temp_dir.path().join("a.snap"), |_| Ok(())).unwrap_err();
    let reason = std::error::Error::source(&error).unwrap().to_string();
    assert!(reason.contains("history entry 3 is corrupt"), "{reason}");

    disk.rebuild(&source.store).await;
    disk.sync().await.unwrap();
    check(&state);
    // Loading must report the store as unusable, so that the next start recovers from the snapshot
    // and the Raft log.
    disk.close().await;
    assert!(matches!(DiskStore::load(&dir, &options()), LoadResult::Unusable { .. }));
}

#[tokio::test]
async fn missing_tail_is_unclean_shutdown_but_damage_is_not() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let disk = DiskStore::open(&dir, &options(), &State::default()).unwrap();
    let mut source = BatchSource::default();
    disk.submit(source.step(Command::RaiseLevel { level: 3 })).await;
    for number in 0..4 {
        disk.submit(source.step(publish(1, noise(number, 4096)))).await;
    }
    disk.close().await;
    let intact = fs::read(dir.join("history")).unwrap();
    let is_unclean = |bytes: &[u8]| {
        fs::write(dir.join("history"), bytes).unwrap();
        let LoadResult::Unusable { fault, .. } = DiskStore::load(&dir, &options()) else {
            panic!("the store must be rebuilt")
        };
        fault == StoreFault::UncleanShutdown
    };
    for at in [0, intact.len() / 2, intact.len() - 1] {
        assert!(is_unclean(&intact[..at]), "cut at {at}");
        let mut damaged = intact.clone();
        damaged[at] ^= 0x80;
        assert!(!is_unclean(&damaged), "damaged at {at}");
    }
    // The first record starts at byte 8, and has a header of 24 bytes.
    for at in [0, 8, 14, 20, 4096, intact.len() / 2] {
        let mut zeroed = intact.clone();
        zeroed[at..at + 512].fill(0);
        assert!(!is_unclean(&zeroed), "zeros at {at}, before valid records");
        zeroed[at..].fill(0);
        assert!(is_unclean(&zeroed), "zeros from {at}");
        zeroed.resize(1 << 20, 0);
        assert!(is_unclean(&zeroed), "zeros from {at} in a longer file");
    }
    fs::write(dir.join("history.00000001"), &intact[..8]).unwrap();
    assert!(!is_unclean(&intact[..intact.len() / 2]), "an older file was synced");
}

#[tokio::test]
async fn lost_tombstone_is_unclean_shutdown() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let disk = DiskStore::open(&dir, &options(), &State::default()).unwrap();
    let mut source = BatchSource::default();
    disk.submit(source.step(Command::RaiseLevel { level: 3 })).await;
    // The other key's entry is the oldest and stays, so the trim needs tombstones.
    disk.submit(source.step(publish(2, noise(9, 64)))).await;
    for number in 0..4 {
        disk.submit(source.step(publish(1, noise(number, 64)))).await;
    }
    disk.sync().await.unwrap();
    let before_trim = fs::read(dir.join("history")).unwrap();
    let trim = TrimHistory { before: LogTime(0), versions: 2, limit: 5 };
    disk.submit(source.step(Command::TrimHistory(trim))).await;
    disk.close().await;
    fs::write(dir.join("history"), before_trim).unwrap();
    let loaded = DiskStore::load(&dir, &options());
    assert!(
        matches!(loaded, LoadResult::Unusable { fault: StoreFault::UncleanShutdown, .. }),
        "{loaded:?}"
    );
}
