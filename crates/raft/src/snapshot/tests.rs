//! Tests of selecting, verifying and pruning snapshot files.

use std::sync::OnceLock;

use quorate_core::store::Store;
use quorate_core::time::Revision;

use super::*;
use crate::types::StoredMembership;

fn at(index: u64) -> (State, SnapshotMeta) {
    let (store, last_membership) = (Store::default(), StoredMembership::default());
    let mut apply = store.apply();
    apply.set_membership(members::encode_stored(&last_membership).into());
    apply.mark(1, index, Revision(index + 1));
    drop(apply);
    (store.freeze(), SnapshotMeta { last_log_id: Some(log_id(1, index)), last_membership })
}

/// Opens the snapshot directory as a starting node does.
fn begun(home: &Path) -> SnapshotDir {
    let dir = SnapshotDir::open(home, Arc::new(OnceLock::from(7))).unwrap();
    dir.adopt_newest(None).unwrap();
    dir
}

#[test]
fn a_start_reads_the_head_alone_and_the_rest_is_verified_before_the_log_is_purged() {
    let (home, host) = (tempfile::tempdir().unwrap(), Host::default());
    let (state, meta) = at(5);
    begun(home.path()).build(&host, &state, meta.clone()).unwrap();
    let dir = begun(home.path());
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
    let dir = begun(home.path());
    assert_eq!(position(&dir), Some(log_id(1, 5)), "startup reads only the header");
    assert!(!dir.verify_newest(&host));
    assert_eq!(dir.verified(), None);
    dir.build(&host, &state, meta).unwrap();
    assert_eq!((position(&dir), dir.verified()), (Some(log_id(1, 5)), Some(log_id(1, 5))));
    assert!(begun(home.path()).verify_newest(&host));
}

#[test]
fn a_state_that_was_read_needs_no_second_look_and_a_damaged_file_is_not_adopted() {
    let (home, host) = (tempfile::tempdir().unwrap(), Host::default());
    let dir = begun(home.path());
    for index in [5, 9] {
        let (state, meta) = at(index);
        dir.build(&host, &state, meta).unwrap();
    }
    let path = dir.current().unwrap().snapshot.path().to_owned();
    let bytes = fs::read(&path).unwrap();
    fs::write(&path, &bytes[..bytes.len() - 1]).unwrap();
    let dir = SnapshotDir::open(home.path(), Arc::new(OnceLock::from(7))).unwrap();
    assert_eq!(dir.load_newest().unwrap().unwrap().header().applied, Some((1, 5)));
    dir.adopt_newest(None).unwrap();
    assert_eq!(dir.current().unwrap().meta.last_log_id, Some(log_id(1, 5)));
    assert_eq!(dir.verified(), Some(log_id(1, 5)));
}

#[test]
fn what_is_old_is_discarded_and_neither_read_nor_counted() {
    let home = tempfile::tempdir().unwrap();
    let dir = begun(home.path());
    let names = || {
        let entries = fs::read_dir(home.path()).unwrap();
        entries.map(|entry| entry.unwrap().path()).partition::<Vec<_>, _>(|path| is_discarded(path))
    };
    for index in [5, 9, 12] {
        let (state, meta) = at(index);
        dir.build(&Host::default(), &state, meta).unwrap();
    }
    fs::write(home.path().join("incoming-3.tmp"), "begun").unwrap();
    let dir = begun(home.path());
    let (gone, kept) = names();
    assert_eq!((gone.len(), kept.len(), dir.files().unwrap().len()), (2, 2, 2), "{gone:?}");
    quorate_core::removal::clear(home.path(), &mut || Ok(())).unwrap();
    assert_eq!(names(), (vec![], kept));
}

#[test]
fn a_build_that_ends_late_does_not_take_the_place_of_a_newer_snapshot() {
    let home = tempfile::tempdir().unwrap();
    let dir = SnapshotDir::open(home.path(), Arc::new(OnceLock::from(7))).unwrap();
    for (index, current) in [(5, 5), (9, 9), (7, 9)] {
        let (state, meta) = at(index);
        dir.build(&Host::default(), &state, meta).unwrap();
        let held = dir.current().unwrap().meta.last_log_id;
        assert_eq!(held, Some(log_id(1, current)), "after {index}");
    }
}
