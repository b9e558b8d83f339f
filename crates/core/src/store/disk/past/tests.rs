//! Tests of history file truncation and compaction.

use proptest::prelude::*;

use super::part::MAGIC;
use super::*;
use crate::command::Command;
use crate::store::disk::sample::{Feed, noise, publish};

const MIB: u64 = 1024 * 1024;

/// Returns one in-memory history entry per content, with IDs starting at 1.
fn records(contents: &[&[u8]]) -> Vec<Arc<Stub>> {
    let mut feed = Feed::default();
    feed.step(Command::Raise { level: 3 });
    for (number, content) in (0..).zip(contents) {
        feed.step(publish(number, content.to_vec().into()));
    }
    feed.state().all_history().cloned().collect()
}

fn content(stub: &Stub) -> Vec<u8> {
    stub.read().unwrap().kept.content().to_vec()
}

fn found(dir: &Path, applied: u64) -> String {
    let found = read(dir, Some(applied)).unwrap();
    found.values().map(|stub| String::from_utf8(content(stub)).unwrap()).collect()
}

fn reopened(dir: &Path, file_bytes: u64, applied: u64) -> PastFiles {
    let records = read(dir, Some(applied)).unwrap().into_values().map(Arc::new).collect();
    PastFiles::open(dir, file_bytes, Some(applied), records).unwrap()
}

#[test]
fn what_is_beyond_the_header_or_torn_is_cut_off() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path();
    let records = records(&[b"a", b"b", b"c", b"d", b"e"]);
    let [a, b, c, d, e] = &records[..] else { unreachable!() };
    let mut past = PastFiles::create(dir, MIB).unwrap();
    past.put(a, 5).unwrap();
    past.put(b, 6).unwrap();
    past.remove(a.id, 7).unwrap();
    past.put(c, 8).unwrap();
    past.remove(99, 8).unwrap();
    past.commit().unwrap();
    drop(past);
    for (applied, want) in [(4, ""), (5, "a"), (6, "ab"), (7, "b"), (8, "bc"), (99, "bc")] {
        assert_eq!(found(dir, applied), want, "{applied}");
    }
    let mut past = reopened(dir, MIB, 6);
    past.put(d, 7).unwrap();
    past.commit().unwrap();
    assert_eq!(found(dir, 99), "abd");
    let file = dir.join(NAME);
    let whole = fs::read(&file).unwrap();
    for cut in 1..20 {
        fs::write(&file, &whole[..whole.len() - cut]).unwrap();
        assert_eq!(found(dir, 99), "ab", "{cut}");
    }
    let mut past = reopened(dir, MIB, 99);
    past.remove(b.id, 8).unwrap();
    past.put(e, 8).unwrap();
    past.commit().unwrap();
    assert_eq!(found(dir, 99), "ae");
    let mut turned = fs::read(&file).unwrap();
    turned[MAGIC.len() + 30] ^= 1;
    fs::write(&file, turned).unwrap();
    assert_eq!(found(dir, 99), "");
}

#[test]
fn files_behind_a_cut_are_removed() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path();
    let records = records(&[b"a", b"b", b"c", b"d"]);
    // Each record fills a file.
    let mut past = PastFiles::create(dir, 10).unwrap();
    for (index, stub) in (5..).zip(&records) {
        past.put(stub, index).unwrap();
        past.commit().unwrap();
    }
    drop(past);
    assert_eq!((found(dir, 99), files(dir).unwrap().len()), ("abcd".to_owned(), 5));
    // Simulate a crash while the next file was being created.
    fs::write(path_of(dir, 4), b"quo").unwrap();
    let mut past = reopened(dir, 10, 99);
    assert_eq!(past.newest.file.number, 4);
    past.remove(records[0].id, 9).unwrap();
    past.commit().unwrap();
    drop(past);
    assert_eq!(found(dir, 99), "bcd");
    drop(reopened(dir, 10, 6));
    assert_eq!((found(dir, 99), files(dir).unwrap().len()), ("ab".to_owned(), 3));
}

/// Compacts until no work remains, as the writer thread does.
fn clean(past: &mut PastFiles) {
    while past.bytes() > past.most_bytes() {
        if past.empty_oldest(MIB / 2).unwrap() {
            past.sync().unwrap();
            past.drop_oldest().unwrap();
        }
    }
}

#[test]
fn the_oldest_files_go_and_what_is_left_in_them_stays() {
    let home = tempfile::tempdir().unwrap();
    let contents: Vec<_> = (0..60).map(|number| noise(number, 256 * 1024)).collect();
    let records = records(&contents.iter().map(AsRef::as_ref).collect::<Vec<_>>());
    let mut past = PastFiles::create(home.path(), MIB).unwrap();
    for (index, stub) in (1..).zip(&records) {
        past.put(stub, index).unwrap();
        assert!(stub.place().is_none());
        // The first entry is the only one in its file that stays live.
        if index > 11 {
            past.remove(index - 10, index).unwrap();
        }
        past.commit().unwrap();
        assert!(stub.place().is_some());
        clean(&mut past);
        assert!(past.bytes() < 8 * MIB, "{}", past.bytes());
    }
    assert!(past.older.front().unwrap().0.number > 5);
    let kept = read(home.path(), Some(99)).unwrap();
    assert!(kept.keys().copied().eq([1].into_iter().chain(51..=60)));
    // Removed entries must stay readable too, because a state snapshot may still hold them.
    for (stub, want) in records.iter().zip(&contents) {
        assert!(content(stub) == *want, "{}", stub.id);
    }
    let want = |id: u64| &contents[usize::try_from(id).unwrap() - 1];
    assert!(kept.values().all(|stub| content(stub) == *want(stub.id)));
    // These entries are the last references to the unlinked files. Dropping them lets the space be
    // freed.
    let nameless = past.nameless.len();
    assert!(nameless > 5 && !past.free().unwrap());
    drop(records);
    assert!((0..nameless).all(|_| past.free().unwrap()) && !past.is_to_free());
}

#[derive(Debug, Clone)]
enum Step {
    Put,
    Remove(prop::sample::Index),
    /// Copies this many bytes out of the oldest file, and deletes the file if no live record
    /// remains.
    Clean(u64),
    /// Crashes, leaving sled with any one of the headers that could be the last durable one.
    Crash(prop::sample::Index),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => Just(Step::Put),
        5 => any::<prop::sample::Index>().prop_map(Step::Remove),
        6 => (1..400_u64).prop_map(Step::Clean),
        1 => any::<prop::sample::Index>().prop_map(Step::Crash),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 40, ..ProptestConfig::default() })]
    #[test]
    fn what_a_header_covers_is_there_after_any_end(steps in prop::collection::vec(step(), 1..300)) {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path();
        let records = records(&vec![&b"0123456789"[..]; 150]);
        let mut past = PastFiles::create(dir, 400).unwrap();
        // The live IDs after each log index. `durable` is the earliest index that sled can recover
        // to.
        let mut states: Vec<Vec<u64>> = vec![Vec::new()];
        let (mut durable, mut next) = (0, 0);
        for step in steps {
            let mut now = states.last().unwrap().clone();
            let index = states.len() as u64;
            match step {
                Step::Put if next < records.len() => {
                    // Create a new entry each time, as a log replay does.
                    past.put(&Arc::new(Stub::of((*records[next].read().unwrap()).clone())), index).unwrap();
                    now.push(records[next].id);
                    next += 1;
                }
                Step::Remove(which) if !now.is_empty() => {
                    past.remove(now.remove(which.index(now.len())), index).unwrap();
                }
                Step::Put | Step::Remove(_) => {}
                Step::Clean(most) => {
                    if past.empty_oldest(most).unwrap() {
                        durable = states.len() - 1;
                        past.drop_oldest().unwrap();
                    }
                    continue;
                }
                Step::Crash(which) => {
                    let at = durable + which.index(states.len() - durable);
                    states.truncate(at + 1);
                    past = reopened(dir, 400, at as u64);
                    let kept = past.live.keys().copied().collect::<Vec<_>>();
                    prop_assert_eq!(&kept, states.last().unwrap());
                    // The Raft log replays the truncated entries.
                    next = states.iter().flatten().max().map_or(0, |id| usize::try_from(*id).unwrap());
                    continue;
                }
            }
            past.commit().unwrap();
            states.push(now);
        }
        let kept = read(dir, Some(states.len() as u64)).unwrap();
        prop_assert!(kept.keys().eq(states.last().unwrap()));
        prop_assert!(kept.values().all(|stub| content(stub) == b"0123456789"));
    }
}
