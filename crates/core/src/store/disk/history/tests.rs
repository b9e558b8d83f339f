//! Tests of history file truncation and compaction.

use proptest::prelude::*;

use super::layout::FILE_NAME;
use super::record::MAGIC;
use super::*;
use crate::command::Command;
use crate::encryption::Keys;
use crate::store::disk::fixtures::{BatchSource, noise, publish};

const MIB: u64 = 1024 * 1024;

/// Returns one in-memory history entry per content, with IDs starting at 1.
fn records(contents: &[&[u8]]) -> Vec<Arc<HistoryEntry>> {
    let mut feed = BatchSource::default();
    feed.step(Command::RaiseLevel { level: 3 });
    for (number, content) in (0..).zip(contents) {
        feed.step(publish(number, content.to_vec().into()));
    }
    feed.state().all_history().cloned().collect()
}

fn content(entry: &HistoryEntry) -> Vec<u8> {
    entry.read().unwrap().payload.content().to_vec()
}

fn found(dir: &Path, applied: u64) -> String {
    let found = read(dir, Some(applied), 0, &Keys::default()).unwrap().0;
    found.iter().map(|entry| String::from_utf8(content(entry)).unwrap()).collect()
}

fn reopened(dir: &Path, file_bytes: u64, applied: u64) -> HistoryFiles {
    let records = read(dir, Some(applied), 0, &Keys::default()).unwrap().0;
    HistoryFiles::open(dir, file_bytes, Some(applied), records, HistoryKeys::default()).unwrap()
}

#[test]
fn author_is_recognized_in_applied_and_loaded_entries() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path();
    let applied = records(&[b"a"]).remove(0);
    let mut history_files = HistoryFiles::create(dir, MIB, HistoryKeys::default()).unwrap();
    history_files.put(&applied, 1).unwrap();
    history_files.commit().unwrap();
    let loaded = read(dir, Some(1), 0, &Keys::default()).unwrap().0.remove(0);
    for entry in [&*applied, &*loaded] {
        assert!(HistoryEntry::may_be_by("nacos")(entry));
        assert!(!HistoryEntry::may_be_by("reviewer")(entry));
    }
}

#[test]
fn open_truncates_torn_and_unapplied_records() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path();
    let records = records(&[b"a", b"b", b"c", b"d", b"e"]);
    let [a, b, c, d, e] = &records[..] else { unreachable!() };
    let mut history_files = HistoryFiles::create(dir, MIB, HistoryKeys::default()).unwrap();
    history_files.put(a, 5).unwrap();
    history_files.put(b, 6).unwrap();
    history_files.remove(a.id, 7).unwrap();
    history_files.put(c, 8).unwrap();
    history_files.remove(99, 8).unwrap();
    history_files.commit().unwrap();
    drop(history_files);
    for (applied, want) in [(4, ""), (5, "a"), (6, "ab"), (7, "b"), (8, "bc"), (99, "bc")] {
        assert_eq!(found(dir, applied), want, "{applied}");
    }
    let mut history_files = reopened(dir, MIB, 6);
    history_files.put(d, 7).unwrap();
    history_files.commit().unwrap();
    assert_eq!(found(dir, 99), "abd");
    let file = dir.join(FILE_NAME);
    let intact = fs::read(&file).unwrap();
    for cut in 1..20 {
        fs::write(&file, &intact[..intact.len() - cut]).unwrap();
        assert_eq!(found(dir, 99), "ab", "{cut}");
    }
    let mut history_files = reopened(dir, MIB, 99);
    history_files.remove(b.id, 8).unwrap();
    history_files.put(e, 8).unwrap();
    history_files.commit().unwrap();
    assert_eq!(found(dir, 99), "ae");
    let mut corrupted = fs::read(&file).unwrap();
    corrupted[MAGIC.len() + 30] ^= 1;
    fs::write(&file, corrupted).unwrap();
    assert_eq!(found(dir, 99), "");
}

#[test]
fn open_deletes_files_after_truncation_point() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path();
    let records = records(&[b"a", b"b", b"c", b"d"]);
    // With a file size limit of 10 bytes, each record gets its own file.
    let mut history_files = HistoryFiles::create(dir, 10, HistoryKeys::default()).unwrap();
    for (index, entry) in (5..).zip(&records) {
        history_files.put(entry, index).unwrap();
        history_files.commit().unwrap();
    }
    drop(history_files);
    assert_eq!((found(dir, 99), files(dir).unwrap().len()), ("abcd".to_owned(), 5));
    // Simulate a crash while the next file was being created.
    fs::write(file_path(dir, 4), b"quo").unwrap();
    let mut history_files = reopened(dir, 10, 99);
    assert_eq!(history_files.newest.file.number, 4);
    history_files.remove(records[0].id, 9).unwrap();
    history_files.commit().unwrap();
    drop(history_files);
    assert_eq!(found(dir, 99), "bcd");
    drop(reopened(dir, 10, 6));
    assert_eq!((found(dir, 99), files(dir).unwrap().len()), ("ab".to_owned(), 3));
}

/// Compacts until no work remains, as the writer thread does.
fn compact(history_files: &mut HistoryFiles) {
    while history_files.needs_compaction() {
        if history_files.compact_oldest(MIB / 2).unwrap() {
            history_files.sync().unwrap();
            history_files.delete_oldest().unwrap();
        }
    }
}

#[test]
fn compaction_deletes_oldest_files_and_keeps_live_entries() {
    let temp_dir = tempfile::tempdir().unwrap();
    let contents: Vec<_> = (0..60).map(|number| noise(number, 256 * 1024)).collect();
    let records = records(&contents.iter().map(AsRef::as_ref).collect::<Vec<_>>());
    let mut history_files =
        HistoryFiles::create(temp_dir.path(), MIB, HistoryKeys::default()).unwrap();
    for (index, entry) in (1..).zip(&records) {
        history_files.put(entry, index).unwrap();
        assert!(entry.location().is_none());
        // Keep the newest ten entries and entry 1, which compaction must copy out of its old file.
        if index > 11 {
            history_files.remove(index - 10, index).unwrap();
        }
        history_files.commit().unwrap();
        assert!(entry.location().is_some());
        compact(&mut history_files);
        assert!(history_files.bytes() < 8 * MIB, "{}", history_files.bytes());
    }
    assert!(history_files.older.front().unwrap().0.number > 5);
    let loaded = read(temp_dir.path(), Some(99), 0, &Keys::default()).unwrap().0;
    assert!(loaded.iter().map(|entry| entry.id).eq([1].into_iter().chain(51..=60)));
    // Removed entries must stay readable too, because a state snapshot may still hold them.
    for (entry, want) in records.iter().zip(&contents) {
        assert!(content(entry) == *want, "{}", entry.id);
    }
    let want = |id: u64| &contents[usize::try_from(id).unwrap() - 1];
    assert!(loaded.iter().all(|entry| content(entry) == *want(entry.id)));
    // `records` holds the last references to the deleted files, so their space can be freed only
    // after it is dropped.
    let unlinked = history_files.unlinked.len();
    assert!(unlinked > 5 && !history_files.reclaim_step().unwrap());
    drop(records);
    assert!(
        (0..unlinked).all(|_| history_files.reclaim_step().unwrap())
            && !history_files.has_unlinked_files()
    );
}

#[test]
fn oldest_file_is_compacted_early_only_if_nearly_dead() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path();
    // Each of the four files gets 32 entries.
    let records = records(&[&[b'a'; 32 * 1024][..]; 128]);
    let mut history_files = HistoryFiles::create(dir, MIB, HistoryKeys::default()).unwrap();
    for entry in &records {
        history_files.put(entry, 1).unwrap();
        history_files.commit().unwrap();
    }
    for id in 1..=29 {
        history_files.remove(id, 2).unwrap();
    }
    history_files.commit().unwrap();
    assert!(!history_files.needs_compaction());
    // The sizes of the live records must survive a restart.
    let mut history_files = reopened(dir, MIB, 2);
    assert!(!history_files.needs_compaction());
    history_files.remove(30, 3).unwrap();
    history_files.remove(31, 3).unwrap();
    assert_eq!(history_files.excess_garbage(), 0);
    compact(&mut history_files);
    assert_eq!(history_files.older.front().unwrap().0.number, 1);
    let loaded = read(dir, Some(3), 0, &Keys::default()).unwrap().0;
    assert!(loaded.iter().map(|entry| entry.id).eq(32..=128));
}

#[test]
fn damage_ends_loading_while_later_files_are_being_read() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path();
    let records = records(&[b"a", b"b"]);
    let mut history_files = HistoryFiles::create(dir, 10, HistoryKeys::default()).unwrap();
    for entry in &records {
        history_files.put(entry, 1).unwrap();
        history_files.commit().unwrap();
    }
    // The third file has more records than its reader can queue.
    for _ in 0..20_000 {
        history_files.newest.put_tombstone(records[0].id, 1).unwrap();
    }
    history_files.commit().unwrap();
    let (entries, is_at_end) = read(dir, Some(1), 0, &Keys::default()).unwrap();
    assert_eq!((content(&entries[0]), entries.len(), is_at_end), (b"b".to_vec(), 1, true));
    let second = fs::read(file_path(dir, 1)).unwrap();
    fs::write(file_path(dir, 1), &second[..second.len() - 1]).unwrap();
    let (entries, is_at_end) = read(dir, Some(1), 0, &Keys::default()).unwrap();
    assert_eq!((content(&entries[0]), entries.len(), is_at_end), (b"a".to_vec(), 1, false));
}

#[derive(Debug, Clone)]
enum Step {
    Put,
    Remove(prop::sample::Index),
    /// Copies this many bytes out of the oldest file, and deletes the file if no live record
    /// remains.
    Compact(u64),
    /// Simulates a crash, after which sled recovers to any state header at or after the last synced
    /// one.
    Crash(prop::sample::Index),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => Just(Step::Put),
        5 => any::<prop::sample::Index>().prop_map(Step::Remove),
        6 => (1..400_u64).prop_map(Step::Compact),
        1 => any::<prop::sample::Index>().prop_map(Step::Crash),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 40, ..ProptestConfig::default() })]
    #[test]
    fn entries_covered_by_header_survive_any_crash(steps in prop::collection::vec(step(), 1..300)) {
        let temp_dir = tempfile::tempdir().unwrap();
        let dir = temp_dir.path();
        let records = records(&vec![&b"0123456789"[..]; 150]);
        let mut history_files = HistoryFiles::create(dir, 400, HistoryKeys::default()).unwrap();
        // `states[i]` lists the live entry IDs after log index `i`. `durable` is the earliest index
        // that sled can recover to.
        let mut states: Vec<Vec<u64>> = vec![Vec::new()];
        let mut durable = 0;
        let mut next = 0;
        for step in steps {
            let mut now = states.last().unwrap().clone();
            let index = states.len() as u64;
            match step {
                Step::Put if next < records.len() => {
                    // Create a new entry each time, as a log replay does.
                    history_files.put(&Arc::new(HistoryEntry::in_memory((*records[next].read().unwrap()).clone())), index).unwrap();
                    now.push(records[next].id);
                    next += 1;
                }
                Step::Remove(which) if !now.is_empty() => {
                    history_files.remove(now.remove(which.index(now.len())), index).unwrap();
                }
                Step::Put | Step::Remove(_) => {}
                Step::Compact(max_bytes) => {
                    if history_files.compact_oldest(max_bytes).unwrap() {
                        durable = states.len() - 1;
                        history_files.delete_oldest().unwrap();
                    }
                    continue;
                }
                Step::Crash(which) => {
                    let at = durable + which.index(states.len() - durable);
                    states.truncate(at + 1);
                    history_files = reopened(dir, 400, at as u64);
                    let loaded = history_files.live.by_id.values().map(|it| it.entry.id).collect::<Vec<_>>();
                    prop_assert_eq!(&loaded, states.last().unwrap());
                    // Continue with the first entry that the crash lost, as a replay of the Raft
                    // log does.
                    next = states.iter().flatten().max().map_or(0, |id| usize::try_from(*id).unwrap());
                    continue;
                }
            }
            history_files.commit().unwrap();
            states.push(now);
        }
        let loaded = read(dir, Some(states.len() as u64), 0, &Keys::default()).unwrap().0;
        prop_assert!(loaded.iter().map(|entry| &entry.id).eq(states.last().unwrap()));
        prop_assert!(loaded.iter().all(|entry| content(entry) == b"0123456789"));
    }
}
