//! Tests of the files that hold large rows: their compaction, crashes, and damage.

use std::process::Command as Process;

use super::encryption::{load_with, with_keys};
use super::*;
use crate::store::disk::StorageError;
use crate::store::disk::history::HistoryFiles;

const CHILD: &str = "QUORATE_TEST_ROW_FILES_CHILD";
const FILE_BYTES: u64 = 64 * 1024;
const CONTENT_BYTES: usize = 4000;

fn small_files(masks: &[u8]) -> DiskOptions {
    DiskOptions { row_file_bytes: FILE_BYTES, ..with_keys(masks) }
}

/// Returns the command at log index `index`. Most overwrite a few configs, but every file also gets
/// a row that lasts, and that compaction must copy.
fn nth_overwrite(index: u64) -> Command {
    let number = u32::try_from(index).unwrap();
    match index % 15 {
        0 => publish(1000 + number, noise(index, CONTENT_BYTES)),
        1 => remove(number % 7),
        2 => publish(number % 7, noise(index, 10)),
        _ => publish(number % 7, noise(index, CONTENT_BYTES)),
    }
}

/// Returns the row files, oldest first.
pub(super) fn row_files(dir: &Path) -> Vec<PathBuf> {
    let mut files: Vec<_> = fs::read_dir(dir).unwrap().map(|it| it.unwrap().path()).collect();
    files.retain(|path| path.file_name().unwrap().to_str().unwrap().starts_with("rows."));
    files.sort();
    files
}

fn row_bytes(dir: &Path) -> u64 {
    // Compaction may delete a listed file in the background.
    row_files(dir).iter().map(|path| fs::metadata(path).map_or(0, |file| file.len())).sum()
}

/// Opens the directory of a state that has no history.
fn open_tree(dir: &Path, options: &DiskOptions) -> SledTree {
    let history = |applied, keys| HistoryFiles::open(dir, FILE_BYTES, applied, Vec::new(), keys);
    SledTree::open(dir, options, history).unwrap()
}

/// Writes each of the commands up to log index `end` in its own batch.
fn write_until(tree: &mut SledTree, source: &mut BatchSource, end: u64) {
    for index in source.state().header().revision.0..end {
        tree.merge(source.step(nth_overwrite(index))).unwrap();
        tree.write().unwrap();
    }
}

/// Compacts in steps of one record, until no compaction is needed.
fn compact(tree: &mut SledTree) -> Result<(), StorageError> {
    for _ in 0..1000 {
        if !tree.needs_row_compaction() {
            return Ok(());
        }
        tree.compact_rows(1)?;
    }
    panic!("compaction does not end");
}

/// Creates a directory whose row files need compaction.
fn write_garbage(dir: &Path, options: &DiskOptions) -> (SledTree, BatchSource) {
    let mut tree = SledTree::create(dir, options).unwrap();
    let mut source = BatchSource::default();
    write_until(&mut tree, &mut source, 150);
    assert!(tree.needs_row_compaction());
    (tree, source)
}

/// Returns the size that the files may have once compaction has caught up.
fn max_row_bytes(state: &State) -> u64 {
    let live: usize = state.configs().map(|(_, config)| config.content_bytes() + 300).sum();
    2 * (live as u64 + FILE_BYTES)
}

#[tokio::test]
async fn idle_store_compacts_row_files() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let (tree, source) = write_garbage(&dir, &small_files(&[]));
    drop(tree);
    let max_bytes = max_row_bytes(&source.state());
    assert!(row_bytes(&dir) > max_bytes);
    let disk = DiskStore::open(&dir, &small_files(&[]), &load(&dir)).unwrap();
    let shrunk = async {
        while row_bytes(&dir) > max_bytes {
            // Poll the file sizes, because real disk usage is the property under test.
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), shrunk).await.expect("no compaction");
    disk.close().await;
    assert_same(&load(&dir), &source.state());
}

/// Compaction must pass many files of live rows before it reaches any garbage.
#[test]
fn compaction_keeps_up_with_writes_behind_lasting_rows() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let mut tree = SledTree::create(&dir, &small_files(&[])).unwrap();
    let mut source = BatchSource::default();
    for index in 0..500 {
        let number = index.min(100);
        tree.merge(source.step(publish(number, noise(index.into(), 20_000)))).unwrap();
        tree.write().unwrap();
        tree.compact_rows(1).unwrap();
        let bytes = row_bytes(&dir);
        assert!(bytes <= 101 * 20_300 * 9 / 4 + 4 * FILE_BYTES, "{bytes} bytes after {index}");
    }
    drop(tree);
    assert_same(&load(&dir), &source.state());
}

#[test]
fn live_rows_are_not_compacted() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let mut tree = SledTree::create(&dir, &small_files(&[])).unwrap();
    let mut source = BatchSource::default();
    for number in 0..200 {
        tree.merge(source.step(publish(number, noise(number.into(), CONTENT_BYTES)))).unwrap();
    }
    tree.write().unwrap();
    drop(tree);
    let files = row_files(&dir);
    assert!(files.len() > 10, "{files:?}");
    let mut tree = open_tree(&dir, &small_files(&[]));
    assert!(!tree.needs_row_compaction());
    tree.compact_rows(u64::MAX).unwrap();
    assert_eq!(row_files(&dir), files);
}

#[test]
fn compaction_copies_more_rows_than_fit_in_one_batch() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let options = DiskOptions { row_file_bytes: 2 * 1024 * 1024, ..options() };
    let mut tree = SledTree::create(&dir, &options).unwrap();
    let mut source = BatchSource::default();
    let lasting = (0..2500).map(|number| publish(number, noise(number.into(), 600)));
    lasting.for_each(|command| tree.merge(source.step(command)).unwrap());
    while !tree.needs_row_compaction() {
        tree.merge(source.step(publish(9999, vec![0; 1_000_000].into()))).unwrap();
        tree.write().unwrap();
    }
    tree.compact_rows(u64::MAX).unwrap();
    drop(tree);
    assert!(!dir.join("rows.00000000").exists());
    assert_same(&load(&dir), &source.state());
}

/// Changes that are merged but not written must not affect which records compaction keeps.
#[test]
fn compaction_keeps_the_written_state_while_changes_are_pending() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let (mut tree, mut source) = write_garbage(&dir, &small_files(&[]));
    let written = source.state();
    tree.merge(source.step(remove(1000))).unwrap();
    compact(&mut tree).unwrap();
    drop(tree);
    assert!(!dir.join("rows.00000000").exists());
    assert_same(&load(&dir), &written);
}

#[test]
fn rows_survive_crash_at_every_step() {
    let masks = |dir: &Path| if dir.ends_with("encrypted") { vec![1] } else { Vec::new() };
    let resume = |dir: &Path, rounds: u64| {
        let mut source = BatchSource::from(load_with(dir, &masks(dir)));
        let mut tree = open_tree(dir, &small_files(&masks(dir)));
        for _ in 0..rounds {
            let end = source.state().header().revision.0 + 10;
            write_until(&mut tree, &mut source, end);
            compact(&mut tree).unwrap();
        }
        source.state()
    };
    if let Some(dir) = std::env::var_os(CHILD).map(PathBuf::from) {
        // Far more rounds than are needed to reach the failpoint.
        return drop(resume(&dir, 200));
    }
    let temp_dir = tempfile::tempdir().unwrap();
    for dir in ["plain", "encrypted"].map(|name| temp_dir.path().join(name)) {
        let (tree, mut expected) = write_garbage(&dir, &small_files(&masks(&dir)));
        drop(tree);
        let points =
            ["rows-appended", "rows-rolled", "rows-copied", "rows-durable", "rows-deleted"];
        for (hit, point) in [1, 4].into_iter().flat_map(|hit| points.map(|point| (hit, point))) {
            let child = Process::new(std::env::current_exe().unwrap())
                .arg("rows_survive_crash_at_every_step")
                .env(CHILD, &dir)
                .env("QUORATE_CRASH_AT", format!("{point}:{hit}"))
                .output();
            assert_eq!(child.unwrap().status.code(), None, "{point}:{hit}");
            let loaded = load_with(&dir, &masks(&dir));
            for index in expected.state().header().revision.0..loaded.header().revision.0 {
                expected.step(nth_overwrite(index));
            }
            assert_same(&loaded, &expected.state());
        }
        let state = resume(&dir, 5);
        assert_same(&load_with(&dir, &masks(&dir)), &state);
        assert!(row_bytes(&dir) <= max_row_bytes(&state), "{} bytes", row_bytes(&dir));
    }
}

#[test]
fn bytes_after_the_last_batch_are_ignored_and_removed() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let (tree, mut source) = write_garbage(&dir, &small_files(&[]));
    drop(tree);
    let bytes = row_bytes(&dir);
    let newest = row_files(&dir).pop().unwrap();
    let torn = [fs::read(&newest).unwrap(), noise(1, 200_000).to_vec()].concat();
    fs::write(&newest, torn).unwrap();
    fs::write(dir.join("rows.00000099"), b"torn").unwrap();
    assert_same(&load(&dir), &source.state());
    let mut tree = open_tree(&dir, &small_files(&[]));
    assert_eq!(row_bytes(&dir), bytes);
    write_until(&mut tree, &mut source, 300);
    compact(&mut tree).unwrap();
    drop(tree);
    assert_same(&load(&dir), &source.state());
}

fn flip_byte(path: &Path, offset: usize) {
    let mut bytes = fs::read(path).unwrap();
    bytes[offset] ^= 1;
    fs::write(path, bytes).unwrap();
}

fn truncate(path: &Path, bytes: u64) {
    fs::File::options().write(true).open(path).unwrap().set_len(bytes).unwrap();
}

/// Ways to damage the oldest file, whose first record is live.
const DAMAGE: [fn(&Path); 5] = [
    // The key length, the row length, the key and the row.
    |path| flip_byte(path, 4),
    |path| flip_byte(path, 11),
    |path| flip_byte(path, 20),
    |path| flip_byte(path, 2000),
    |path| truncate(path, 2000),
];

#[test]
fn load_rejects_damaged_or_missing_row_file() {
    let missing: [fn(&Path); 3] = [
        |path| truncate(path, 0),
        |path| fs::remove_file(path).unwrap(),
        |path| truncate(&row_files(path.parent().unwrap()).pop().unwrap(), 1),
    ];
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    drop(write_garbage(&dir, &small_files(&[])));
    // Loading waits until sled's threads have finished writing.
    load(&dir);
    for (number, damage) in DAMAGE.into_iter().chain(missing).enumerate() {
        let image = temp_dir.path().join(format!("image{number}"));
        copy(&dir, &image);
        damage(&row_files(&image)[0]);
        let name = format!("image{number}/rows.0");
        let loaded = DiskStore::load(&image, &options());
        assert!(
            matches!(&loaded, LoadResult::Unusable { reason, .. } if reason.contains(&name)),
            "{number}: {loaded:?}"
        );
    }
}

#[test]
fn compaction_fails_on_damaged_row_file() {
    for (number, damage) in DAMAGE.into_iter().enumerate() {
        let temp_dir = tempfile::tempdir().unwrap();
        let dir = temp_dir.path().join("sled");
        let (mut tree, _) = write_garbage(&dir, &small_files(&[]));
        let oldest = row_files(&dir).remove(0);
        damage(&oldest);
        assert!(compact(&mut tree).is_err(), "{number}");
        assert!(oldest.exists());
    }
}
