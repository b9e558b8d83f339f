//! Crash tests of history compaction, starting from the single history file of an earlier release.
//! A crash at any step must lose no entry.

use std::process::{Command as Process, Stdio};

use super::encryption::{load_with, with_keys};
use super::history::wait_for_compaction;
use super::*;
use crate::command::TrimHistory;
use crate::store::HistoryMeasure;
use crate::time::LogTime;

const CHILD: &str = "QUORATE_TEST_CLEANING_CHILD";

fn small() -> DiskOptions {
    DiskOptions { history_file_bytes: 128 * 1024, ..options() }
}

/// Returns the command at log index `index`: mostly publishes, whose history entries are later
/// trimmed.
fn nth_with_history(index: u64) -> Command {
    match index {
        0 => Command::RaiseLevel { level: 3 },
        // Trim regularly. Entries of rarely published keys outlive their neighbors.
        _ if index % 20 == 19 => {
            let before = LogTime(1000 + index.saturating_sub(60));
            Command::TrimHistory(TrimHistory { before, versions: 5, limit: 1000 })
        }
        _ => {
            let number = if index % 50 == 7 { 1000 + index } else { index % 7 };
            publish(u32::try_from(number).unwrap(), noise(index, 8_000))
        }
    }
}

/// The child process of the compaction crash test, which aborts it at a failpoint.
fn compaction_child(dir: &Path) {
    let state = load(dir);
    run(async {
        let disk = DiskStore::open(dir, &small(), &state).unwrap();
        let mut source = BatchSource::from(state);
        let next = source.state().applied_index() + 1;
        // Far more entries than are needed to reach the failpoint.
        for index in next..next + 20_000 {
            disk.submit(source.step(nth_with_history(index))).await;
            tokio::task::yield_now().await;
        }
    });
}

#[test]
fn history_survives_crash_during_compaction() {
    if let Some(dir) = std::env::var_os(CHILD) {
        return compaction_child(Path::new(&dir));
    }
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    // Write a single history file, as an earlier release did.
    let one_file = DiskOptions { history_file_bytes: 1 << 40, ..options() };
    let mut source = BatchSource::default();
    run(async {
        let disk = DiskStore::open(&dir, &one_file, &State::default()).unwrap();
        for index in 0..400 {
            disk.submit(source.step(nth_with_history(index))).await;
        }
        disk.close().await;
    });
    fs::write(dir.join("history.new"), b"quohist1 half written").unwrap();
    let mut applied = 399;
    let points = ["history-rolled", "history-copied", "history-durable", "history-deleted"];
    for (round, point) in (1..4).flat_map(|round| points.map(|point| (round * 3, point))) {
        let child = Process::new(std::env::current_exe().unwrap())
            .args([
                "--exact",
                "store::disk::tests::compaction::history_survives_crash_during_compaction",
            ])
            .env(CHILD, &dir)
            .env("QUORATE_CRASH_AT", format!("{point}:{round}"))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .status()
            .unwrap();
        assert!(!child.success(), "{point}");
        let state = load(&dir);
        let now = state.applied_index();
        assert!(now >= applied, "{point}: {now} after {applied}");
        for index in applied + 1..=now {
            source.step(nth_with_history(index));
        }
        applied = now;
        assert_same(&state, &source.state());
    }
    assert!(!dir.join("history").exists() && !dir.join("history.new").exists());
}

/// Returns the next command of a publish loop that leaves a lasting entry in every history file.
fn next_with_eviction(state: &State) -> Command {
    let index = state.header().revision.0;
    match index % 10 {
        _ if index == 0 => Command::RaiseLevel { level: 11 },
        0 => Command::EvictHistory(state.select_history_evictions(HistoryMeasure::Stored, 600_000)),
        1 => publish(u32::try_from(index).unwrap(), noise(index, 10)),
        _ => publish(0, noise(index, 16_000)),
    }
}

#[test]
fn files_with_lasting_entries_stay_bounded_across_crashes() {
    const END: u64 = 800;
    let masks = |dir: &Path| if dir.ends_with("encrypted") { vec![1] } else { Vec::new() };
    let write_until = |dir: &Path, state: State, end: u64| {
        run(async {
            let options = DiskOptions { keys: with_keys(&masks(dir)).keys, ..small() };
            let disk = DiskStore::open(dir, &options, &state).unwrap();
            let mut source = BatchSource::from(state);
            for index in source.state().header().revision.0..end {
                disk.submit(source.step(next_with_eviction(&source.state()))).await;
                if index % 100 == 99 {
                    disk.sync().await.unwrap();
                    wait_for_compaction(dir, 1).await;
                }
            }
            disk.close().await;
        });
    };
    let load = |dir: &Path| load_with(dir, &masks(dir));
    if let Some(dir) = std::env::var_os(CHILD).map(PathBuf::from) {
        return write_until(&dir, load(&dir), END);
    }
    let mut expected = BatchSource::default();
    (0..END).for_each(|_| drop(expected.step(next_with_eviction(&expected.state()))));
    assert_eq!(expected.state().all_history().filter(|it| it.key != key(0)).count(), 80);
    let temp_dir = tempfile::tempdir().unwrap();
    for dir in ["plain", "encrypted"].map(|name| temp_dir.path().join(name)) {
        write_until(&dir, State::default(), 10);
        for point in ["history-copied", "history-durable", "history-deleted"] {
            let child = Process::new(std::env::current_exe().unwrap())
                .arg("files_with_lasting_entries_stay_bounded_across_crashes")
                .env(CHILD, &dir)
                .env("QUORATE_CRASH_AT", point)
                .output();
            assert_eq!(child.unwrap().status.code(), None, "{point}");
        }
        write_until(&dir, load(&dir), END);
        assert_same(&load(&dir), &expected.state());
    }
}
