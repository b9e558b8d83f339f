//! Tests of which history parts stay in the directory.

use std::collections::BTreeSet;

use quorate_core::command::{Command, TrimHistory};
use quorate_core::file_io::slow_delete::delete_discarded;
use quorate_core::store::snapshot::{INCREMENTAL_LEVEL, is_part_name};
use tempfile::TempDir;

use super::*;
use crate::encryption::tests::{apply, random_publish};

const NEXT_DAY: LogTime = LogTime(NOW.0 + 86_400_000);

/// A node's state and snapshots.
struct Node {
    temp_dir: TempDir,
    dir: SnapshotDir,
    store: Store,
}

impl Node {
    fn new() -> Self {
        let temp_dir = tempfile::tempdir().unwrap();
        let store = Store::default();
        store.apply().set_membership(format::encode_stored(&StoredMembership::default()).into());
        apply(&store, Command::RaiseLevel { level: INCREMENTAL_LEVEL });
        Self { dir: open_dir(temp_dir.path()), temp_dir, store }
    }

    /// Adds history entries, takes a snapshot, and returns it.
    fn build(&self, entries: usize, now: LogTime) -> RaftSnapshot {
        (0..entries).for_each(|_| apply(&self.store, random_publish()));
        let state = self.store.snapshot();
        let last_log_id = state.header().applied.map(|(term, index)| log_id(term, index));
        let meta = SnapshotMeta { last_log_id, last_membership: StoredMembership::default() };
        self.dir.build(&Host::default(), state, meta, now).unwrap()
    }

    fn remove_oldest(&self, limit: u32) {
        let trim = TrimHistory { before: LogTime(u64::MAX), versions: 0, limit };
        apply(&self.store, Command::TrimHistory(trim));
    }

    fn restart(&mut self) {
        self.dir = open_dir(self.temp_dir.path());
    }

    fn parts(&self) -> BTreeSet<PathBuf> {
        let entries = fs::read_dir(self.temp_dir.path()).unwrap().map(Result::unwrap);
        entries.filter(|it| is_part_name(&it.file_name())).map(|it| it.path()).collect()
    }

    fn assert_snapshots_load(&self) {
        for (_, path) in self.dir.files().unwrap() {
            snapshot::read(&path).unwrap();
        }
    }
}

#[test]
fn part_stays_while_a_retained_snapshot_lists_it() {
    let mut node = Node::new();
    node.build(2, NOW);
    let first = node.parts();
    node.restart();
    node.build(2, NOW);
    node.remove_oldest(2);
    node.build(1, NOW);
    assert!(node.parts().is_superset(&first));
    node.assert_snapshots_load();
    node.build(1, NOW);
    assert!(node.parts().is_disjoint(&first));
    assert_eq!(node.parts().len(), 3, "the restart or the pruning lost a part");
    node.assert_snapshots_load();
}

#[test]
fn start_discards_unlisted_part_unless_a_snapshot_is_unreadable() {
    let mut node = Node::new();
    let path = node.build(2, NOW).snapshot.path().to_owned();
    let listed = node.parts();
    let unlisted = node.temp_dir.path().join(format!("{:032}.part", 1));
    fs::write(&unlisted, "begun").unwrap();
    let intact = fs::read(&path).unwrap();
    fs::write(&path, &intact[..intact.len() - 1]).unwrap();
    node.restart();
    assert_eq!(node.parts().len(), 2);
    fs::write(&path, intact).unwrap();
    node.restart();
    assert_eq!(node.parts(), listed);
}

#[test]
fn missing_part_is_noticed_and_replaced() {
    let node = Node::new();
    node.build(2, NOW);
    let part = node.parts().pop_first().unwrap();
    let current = node.build(2, NOW);
    assert!(!current.snapshot.lacks_file() && node.dir.verify_newest(&Host::default()));
    fs::remove_file(part).unwrap();
    assert!(current.snapshot.lacks_file() && !node.dir.verify_newest(&Host::default()));
    assert_eq!(node.dir.verified(), None);
    assert!(!node.build(0, NOW).snapshot.lacks_file());
    assert_eq!(node.dir.load_newest().unwrap().state.hash(), node.store.snapshot().hash());
}

#[test]
fn removed_entry_leaves_both_snapshots_of_an_idle_node() {
    let node = Node::new();
    let older = node.build(4, NOW).meta.last_log_id.unwrap();
    let parts = node.parts();
    let overdue = |now| node.dir.overdue(&node.store.snapshot(), now).unwrap();
    assert_eq!(overdue(NEXT_DAY), []);
    node.remove_oldest(1);
    let current = node.build(0, NOW).meta.last_log_id.unwrap();
    assert_eq!((overdue(NOW), overdue(NEXT_DAY)), (vec![], vec![current, older]));
    node.build(0, NEXT_DAY);
    assert_eq!(overdue(NEXT_DAY), [older]);
    node.dir.discard_superseded().unwrap();
    assert!(overdue(NEXT_DAY).is_empty() && node.parts().is_disjoint(&parts));
    assert_eq!(node.dir.load_newest().unwrap().state.hash(), node.store.snapshot().hash());
}

#[test]
fn transfer_outlives_its_files_and_installs_as_one() {
    let leader = Node::new();
    leader.build(2, NOW);
    let RaftSnapshot { meta, snapshot } = leader.build(2, NOW);
    let sent_state = leader.store.snapshot();
    let sent_parts = leader.parts();
    let open = snapshot.open().unwrap();
    for _ in 0..3 {
        leader.remove_oldest(10);
        leader.build(1, NOW);
    }
    delete_discarded(leader.temp_dir.path(), &mut || Ok(())).unwrap();
    assert!(leader.parts().is_disjoint(&sent_parts));

    // The chunks end within files, and some span several.
    let offsets = (0..snapshot.size_bytes()).step_by(250_001);
    let bytes: Vec<u8> = offsets.flat_map(|offset| open.read(offset, 250_001).unwrap()).collect();
    assert_eq!(bytes.len() as u64, snapshot.size_bytes());
    let mut follower = Node::new();
    fs::write(follower.dir.partial(), bytes).unwrap();
    let received = follower.dir.received(meta.last_log_id).unwrap();
    assert_eq!(follower.dir.install(&meta, &received).unwrap().hash(), sent_state.hash());
    follower.restart();
    assert!(follower.parts().is_empty() && follower.dir.verify_newest(&Host::default()));
    assert_eq!(follower.dir.current().unwrap().snapshot.size_bytes(), snapshot.size_bytes());
}
