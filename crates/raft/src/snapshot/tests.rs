//! Tests of selecting, verifying and pruning snapshot files.

use std::sync::OnceLock;

use quorate_core::file_io::slow_delete::is_discarded;
use quorate_core::store::Store;
use quorate_core::time::Revision;

use super::*;
use crate::types::StoredMembership;

mod parts;

const NOW: LogTime = LogTime(1_800_000_000_000);

fn at(index: u64) -> (State, SnapshotMeta) {
    let store = Store::default();
    let last_membership = StoredMembership::default();
    let mut apply = store.apply();
    apply.set_membership(format::encode_stored(&last_membership).into());
    apply.set_applied(1, index, Revision(index + 1));
    drop(apply);
    (store.snapshot(), SnapshotMeta { last_log_id: Some(log_id(1, index)), last_membership })
}

/// Opens the snapshot directory as a starting node does.
fn open_dir(temp_dir: &Path) -> SnapshotDir {
    let dir = SnapshotDir::open(temp_dir, Arc::new(OnceLock::from(7))).unwrap();
    dir.adopt_newest(None, dir.newest_position().unwrap()).unwrap();
    dir
}

#[test]
fn startup_reads_only_header_and_verifies_rest_later() {
    let temp_dir = tempfile::tempdir().unwrap();
    let host = Host::default();
    let (state, meta) = at(5);
    open_dir(temp_dir.path()).build(&host, state.clone(), meta.clone(), NOW).unwrap();
    let dir = open_dir(temp_dir.path());
    let position = |dir: &SnapshotDir| dir.current().unwrap().meta.last_log_id;
    assert_eq!((position(&dir), dir.verified()), (Some(log_id(1, 5)), None));
    assert!(dir.verify_newest(&host));
    assert_eq!(dir.verified(), Some(log_id(1, 5)));

    // Corruption after the header is detected, and a snapshot at the same position replaces the
    // file.
    let path = dir.current().unwrap().snapshot.path().to_owned();
    let mut bytes = fs::read(&path).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&path, bytes).unwrap();
    let dir = open_dir(temp_dir.path());
    assert_eq!(position(&dir), Some(log_id(1, 5)), "startup reads only the header");
    assert!(!dir.verify_newest(&host));
    assert_eq!(dir.verified(), None);
    dir.build(&host, state, meta, NOW).unwrap();
    assert_eq!((position(&dir), dir.verified()), (Some(log_id(1, 5)), Some(log_id(1, 5))));
    assert!(open_dir(temp_dir.path()).verify_newest(&host));
}

#[test]
fn loaded_snapshot_is_verified_and_corrupt_one_is_not_adopted() {
    let temp_dir = tempfile::tempdir().unwrap();
    let host = Host::default();
    let dir = open_dir(temp_dir.path());
    for index in [5, 9] {
        let (state, meta) = at(index);
        dir.build(&host, state, meta, NOW).unwrap();
    }
    let path = dir.current().unwrap().snapshot.path().to_owned();
    let bytes = fs::read(&path).unwrap();
    fs::write(&path, &bytes[..bytes.len() - 1]).unwrap();
    let dir = SnapshotDir::open(temp_dir.path(), Arc::new(OnceLock::from(7))).unwrap();
    assert_eq!(dir.load_newest().unwrap().state.header().applied, Some((1, 5)));
    dir.adopt_newest(None, Some(log_id(1, 5))).unwrap();
    assert_eq!(dir.current().unwrap().meta.last_log_id, Some(log_id(1, 5)));
    assert_eq!(dir.verified(), Some(log_id(1, 5)));
}

#[test]
fn old_and_temporary_files_are_discarded() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = open_dir(temp_dir.path());
    let names = || {
        let entries = fs::read_dir(temp_dir.path()).unwrap();
        entries.map(|entry| entry.unwrap().path()).partition::<Vec<_>, _>(|path| is_discarded(path))
    };
    for index in [5, 9, 12] {
        let (state, meta) = at(index);
        dir.build(&Host::default(), state, meta, NOW).unwrap();
    }
    fs::write(temp_dir.path().join("incoming-3.tmp"), "begun").unwrap();
    let dir = open_dir(temp_dir.path());
    let (discarded, kept) = names();
    assert_eq!(
        (discarded.len(), kept.len(), dir.files().unwrap().len()),
        (2, 2, 2),
        "{discarded:?}"
    );
    quorate_core::file_io::slow_delete::delete_discarded(temp_dir.path(), &mut || Ok(())).unwrap();
    assert_eq!(names(), (vec![], kept));
}

#[test]
fn late_build_does_not_replace_newer_snapshot() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = SnapshotDir::open(temp_dir.path(), Arc::new(OnceLock::from(7))).unwrap();
    for (index, current) in [(5, 5), (9, 9), (7, 9)] {
        let (state, meta) = at(index);
        dir.build(&Host::default(), state, meta, NOW).unwrap();
        let newest = dir.current().unwrap().meta.last_log_id;
        assert_eq!(newest, Some(log_id(1, current)), "after {index}");
    }
}

#[test]
fn concurrent_builds_of_one_snapshot_all_succeed() {
    let temp_dir = tempfile::tempdir().unwrap();
    let host = Host::default();
    let dir = open_dir(temp_dir.path());
    let (state, meta) = at(5);
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| dir.build(&host, state.clone(), meta.clone(), NOW).unwrap());
        }
    });
    assert!(open_dir(temp_dir.path()).verify_newest(&host));
}
