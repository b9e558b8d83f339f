//! Tests that history payloads leave memory but stay readable after a trim, rebuild, load or
//! snapshot. A corrupt entry is reported and does not affect the others.

use std::os::unix::fs::FileExt;
use std::sync::Arc;

use super::*;
use crate::command::TrimHistory;
use crate::store::disk::sample::whole_history;
use crate::store::{Store, Stub, Unreadable, dump};
use crate::time::LogTime;

/// Publishes forty versions of one config, which creates forty history entries.
async fn forty(disk: &Disk, feed: &mut Feed) {
    disk.submit(feed.step(Command::Raise { level: 3 })).await;
    for number in 0..40 {
        disk.submit(feed.step(publish(1, noise(number, 1024 * 1024)))).await;
    }
    disk.sync().await.unwrap();
}

/// Returns the size of the history files in MiB, excluding unlinked ones.
fn history_mib(dir: &Path) -> u64 {
    let files = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap());
    let files = files.filter(|it| it.file_name().to_str().unwrap().starts_with("history"));
    files.map(|file| file.metadata().map_or(0, |about| about.len())).sum::<u64>() / 1024 / 1024
}

/// Waits until idle compaction has reduced the history files to at most `most_mib`.
async fn history_shrinks(dir: &Path, most_mib: u64) {
    let shrunk = async {
        while history_mib(dir) > most_mib {
            // Poll the file sizes, because real disk usage is the property under test.
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let in_time = tokio::time::timeout(Duration::from_secs(60), shrunk).await;
    in_time.unwrap_or_else(|_| panic!("{} MiB of history", history_mib(dir)));
}

fn in_memory(state: &State) -> usize {
    state.all_history().filter(|stub| stub.place().is_none()).count()
}

#[test]
fn a_stub_takes_some_tens_of_bytes() {
    assert!(size_of::<Stub>() <= 136, "{}", size_of::<Stub>());
}

#[tokio::test]
async fn a_frozen_state_gives_all_its_records_whatever_happens_to_the_file() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("sled");
    let small = DiskOptions { history_file_bytes: 4 * 1024 * 1024, ..options() };
    let disk = Disk::open(&dir, &small, &State::default()).unwrap();
    let mut feed = Feed::default();
    forty(&disk, &mut feed).await;
    let frozen = feed.state();
    assert_eq!((frozen.history_count(), in_memory(&frozen)), (40, 0));
    let want = whole_history(&frozen);

    let before = LogTime(u64::MAX);
    let trim = TrimHistory { before, versions: 0, limit: 35 };
    disk.submit(feed.step(Command::TrimHistory(trim))).await;
    disk.sync().await.unwrap();
    history_shrinks(&dir, 2 * (5 + 4)).await;
    assert!(whole_history(&frozen) == want);
    assert!(whole_history(&feed.state()) == want[35..]);

    disk.rebuild(&Arc::new(Store::new(frozen.clone()))).await;
    disk.sync().await.unwrap();
    assert!(whole_history(&frozen) == want);
    let path = home.path().join("a.snap");
    dump::write(&frozen, 1, &path, |_| Ok(())).unwrap();
    let (read, _) = dump::read(&path).unwrap();
    assert_eq!(in_memory(&read), 0);
    disk.close().await;
    let loaded = load(&dir);
    assert_eq!(in_memory(&loaded), 0);
    fs::remove_dir_all(home.path()).unwrap();
    for state in [frozen, read, loaded] {
        assert!(whole_history(&state) == want);
    }
}

#[tokio::test]
async fn a_damaged_record_is_told_and_harms_no_other() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("sled");
    let disk = Disk::open(&dir, &options(), &State::default()).unwrap();
    let mut feed = Feed::default();
    forty(&disk, &mut feed).await;
    let state = feed.state();
    let file = fs::File::options().write(true).open(dir.join("history")).unwrap();
    file.write_all_at(b"damage", 2_500_000).unwrap();
    let check = |state: &State| {
        let bad: Vec<_> = state.all_history().filter_map(|stub| stub.read().err()).collect();
        assert!(matches!(bad[..], [Unreadable::Damaged { id: 3 }]), "{bad:?}");
    };
    check(&state);
    let told = dump::write(&state, 1, &home.path().join("a.snap"), |_| Ok(())).unwrap_err();
    let why = std::error::Error::source(&told).unwrap().to_string();
    assert!(why.contains("history entry 3 is corrupt"), "{why}");

    disk.rebuild(&feed.store).await;
    disk.sync().await.unwrap();
    check(&state);
    // The next start recovers from the snapshot and the Raft log instead.
    disk.close().await;
    assert!(matches!(Disk::load(&dir, &options()), Loaded::Unusable { .. }));
}
