//! Tests with killed processes, live directory copies and corrupted bytes. Loading must either
//! return a correct state or report the directory as unusable.

use std::process::{Command as Process, Stdio};

use super::*;

const CHILD: &str = "QUORATE_TEST_DISK_CHILD";

/// The child process that [`store_survives_sigkill`] kills.
fn killed_child(dir: &Path) {
    let state = match DiskStore::load(dir, &options()) {
        LoadResult::Valid(state) => state,
        LoadResult::Empty => State::default(),
        LoadResult::Unusable { .. } | LoadResult::Undecryptable(_) => std::process::exit(3),
    };
    run(async {
        let disk = DiskStore::open(dir, &options(), &state).unwrap();
        let mut source = BatchSource::from(state);
        for index in source.state().header().applied.map_or(0, |(_, index)| index + 1).. {
            disk.submit(source.step(nth_command(index))).await;
            tokio::task::yield_now().await;
        }
    });
}

/// Returns the expected state after each of the first `count` commands.
fn expected_states(count: u64) -> Vec<State> {
    let mut source = BatchSource::default();
    (0..count)
        .map(|index| {
            source.step(nth_command(index));
            source.state()
        })
        .collect()
}

#[test]
fn store_survives_sigkill() {
    if let Some(dir) = std::env::var_os(CHILD) {
        return killed_child(Path::new(&dir));
    }
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let mut last = 0;
    for round in 0..30_u64 {
        // On a busy machine, the first children are killed before they write.
        if round >= 6 && last > 0 {
            break;
        }
        let mut child = Process::new(std::env::current_exe().unwrap())
            .args(["--exact", "store::disk::tests::corruption::store_survives_sigkill"])
            .env(CHILD, &dir)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        // The fixed sleep is deliberate: the kill must come at an arbitrary point.
        std::thread::sleep(Duration::from_millis(150 + 67 * round));
        child.kill().unwrap();
        child.wait().unwrap();
        match DiskStore::load(&dir, &options()) {
            LoadResult::Valid(state) => {
                let count = state.header().applied.map_or(0, |(_, index)| index + 1);
                assert!(count >= last, "{count} after {last}");
                last = count;
                let mut source = BatchSource::default();
                for index in 0..count {
                    source.step(nth_command(index));
                }
                assert_same(&state, &source.state());
            }
            LoadResult::Empty => assert_eq!(last, 0),
            // On a slow machine, every child can be killed before it finishes opening the store.
            LoadResult::Unusable { reason, .. } if reason.contains("did not complete") => {
                directory::quarantine(&dir).unwrap();
                last = 0;
            }
            LoadResult::Unusable { reason, .. } => panic!("{reason}"),
            LoadResult::Undecryptable(error) => panic!("{error}"),
        }
    }
    assert!(last > 0, "no child wrote anything");
}

#[test]
fn copy_of_live_directory_is_valid_or_unusable() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let states = expected_states(1500);
    run(async {
        let disk = DiskStore::open(&dir, &options(), &State::default()).unwrap();
        disk.sync().await.unwrap();
        let mut source = BatchSource::default();
        for index in 0..1500 {
            disk.submit(source.step(nth_command(index))).await;
            if index % 100 == 99 {
                if index % 200 == 199 {
                    disk.sync().await.unwrap();
                }
                let image = temp_dir.path().join(format!("image{index}"));
                copy(&dir, &image);
                assert_valid_or_unusable(&image, &states, &format!("copy at {index}"));
                fs::remove_dir_all(&image).unwrap();
            }
        }
    });
}

/// Asserts that `dir` loads as one of `states` or is unusable. Returns whether it loaded.
fn assert_valid_or_unusable(dir: &Path, states: &[State], description: &str) -> bool {
    match DiskStore::load(dir, &options()) {
        LoadResult::Valid(state) => {
            // A copy taken before the first batch is empty and has no applied index.
            let Some((_, applied)) = state.header().applied else {
                assert_eq!(state.config_count(), 0, "{description}");
                return true;
            };
            let want = &states[usize::try_from(applied).unwrap()];
            assert_eq!(state.hash(), want.hash(), "{description}");
            assert_same(&state, want);
            true
        }
        LoadResult::Unusable { reason, .. } => {
            println!("{description}: {reason}");
            false
        }
        LoadResult::Empty => panic!("{description}: empty"),
        LoadResult::Undecryptable(error) => panic!("{description}: {error}"),
    }
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() { found.extend(files(&path)) } else { found.push(path) }
    }
    found.sort();
    found
}

/// Corrupts one file in a directory. `round` selects the file and the method.
fn corrupt_file(dir: &Path, round: u64) -> String {
    let files = files(dir);
    let random = noise(round, 16);
    let number = u64::from_le_bytes(random[..8].try_into().unwrap());
    // Usually corrupt sled's log or the row file.
    let file = match round % 4 {
        0 => &files[usize::try_from(round / 4).unwrap() % files.len()],
        _ => &dir.join(if (round / 8).is_multiple_of(2) { "db" } else { "rows.00000000" }),
    };
    let mut bytes = fs::read(file).unwrap();
    let used = bytes.iter().rposition(|byte| *byte != 0).map_or(1, |last| last + 1);
    let at = usize::try_from(number % used as u64).unwrap();
    let method = round / 2 % 4;
    match method {
        0 => bytes[at] ^= random[9] | 1,
        1 => bytes.truncate(at),
        2 => bytes.iter_mut().skip(at).take(4096).for_each(|byte| *byte = 0),
        _ => bytes.iter_mut().skip(at).take(512).for_each(|byte| *byte ^= random[10] | 1),
    }
    fs::write(file, bytes).unwrap();
    format!("round {round}: {} at {at}, way {method}", file.display())
}

fn run_corruption_rounds(rounds: std::ops::Range<u64>) {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let states = expected_states(900);
    run(async {
        let disk = DiskStore::open(&dir, &options(), &State::default()).unwrap();
        let mut source = BatchSource::default();
        for index in 0..900 {
            disk.submit(source.step(nth_command(index))).await;
            // Sync regularly, so that batches are not merged and sled's log holds many versions of
            // a row.
            if index % 30 == 29 {
                disk.sync().await.unwrap();
            }
        }
    });
    let image = temp_dir.path().join("image");
    copy(&dir, &image);
    assert!(assert_valid_or_unusable(&image, &states, "undamaged"));
    let mut good = 0;
    for round in rounds.clone() {
        fs::remove_dir_all(&image).unwrap();
        copy(&dir, &image);
        let description = corrupt_file(&image, round);
        good += u64::from(assert_valid_or_unusable(&image, &states, &description));
    }
    println!("{good} of {rounds:?} loaded");
    // Recover as a node does when it finds a corrupt directory.
    directory::quarantine(&image).unwrap();
    assert!(matches!(DiskStore::load(&image, &options()), LoadResult::Empty));
}

#[test]
fn load_detects_corruption() {
    run_corruption_rounds(0..48);
}

#[test]
#[ignore = "corruption: repeats the default test with 3,000 seeds"]
fn corruption_is_detected_with_many_seeds() {
    run_corruption_rounds(48..3000);
}
