//! Keys that contain zero bytes must not be confused with the chunks of a large row.

use super::*;
use crate::kind::cell::{CellKey, CellWrite, Expected, Fate, Table};
use crate::store::disk::rows;

fn put(name: &str, bytes: usize) -> Command {
    let fate = Fate::Put { value: noise(1, bytes), lifetime_ms: None };
    let key = CellKey::new(Table::Overlay, name);
    Command::WriteCells(vec![CellWrite { key, expected: Expected::Any, fate }])
}

/// Unescaped, the second key equals the first chunk's key and the third sorts between two chunks.
fn colliding_writes() -> Vec<Command> {
    vec![put("a", 3 * rows::CHUNK_BYTES), put("a\0\0\0\0\0", 10), put("a\0\0\0\0\0:80", 10)]
}

#[tokio::test]
async fn store_loads_keys_with_zero_bytes_after_writes() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("sled");
    let feed = written(&dir, colliding_writes()).await;
    assert_same(&load(&dir), &feed.state());
}

#[tokio::test]
async fn store_with_unescaped_key_is_rebuilt_once() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("sled");
    let mut feed = Feed::default();
    let batch = feed.step(put("a\0b", 10));
    let mut tree = Tree::create(&dir, &options()).unwrap();
    let mut staged = sled::Batch::default();
    for change in &batch.changes {
        let (mut key, row) = rows::entry_of(change);
        key.iter_mut().filter(|byte| **byte == 0xff).for_each(|byte| *byte = 0);
        tree.stage(&mut staged, &key, &row.unwrap()).unwrap();
    }
    tree.commit_staged(staged).unwrap();
    follow(&mut tree, &feed.state(), &feed.state(), u64::MAX).unwrap();
    tree.sync(&dir).unwrap();
    drop(tree);
    let loaded = Disk::load(&dir, &options());
    assert!(
        matches!(&loaded, Loaded::Unusable { why, .. } if why.contains("zero byte")),
        "{loaded:?}"
    );

    Disk::set_aside(&dir).unwrap();
    for command in colliding_writes() {
        feed.step(command);
    }
    let disk = Disk::open(&dir, &options(), &feed.state()).unwrap();
    disk.rebuild(&feed.store).await;
    disk.sync().await.unwrap();
    disk.close().await;
    assert_same(&load(&dir), &feed.state());
}
