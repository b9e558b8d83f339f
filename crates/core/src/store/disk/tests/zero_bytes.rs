//! Tests that keys with zero bytes are not confused with the chunk keys of a large row.

use super::chunked_rows::write_chunked;
use super::*;
use crate::model::kv::{KvKey, KvOp, Mutation, Precondition, Table};
use crate::store::disk::rows;

fn put(name: &str, bytes: usize) -> Command {
    let mutation = Mutation::Put { value: noise(1, bytes), ttl_ms: None };
    let key = KvKey::new(Table::Overlay, name);
    Command::KvTransaction(vec![KvOp { key, precondition: Precondition::Any, mutation }])
}

/// Returns writes of one chunked row and two small ones. Without escaping, the second key would
/// equal the key of the first row's first chunk, and the third would sort between two chunks.
fn colliding_writes() -> Vec<Command> {
    vec![
        put("a", 3 * rows::CHUNK_BYTES as usize),
        put("a\0\0\0\0\0", 10),
        put("a\0\0\0\0\0:80", 10),
    ]
}

#[tokio::test]
async fn store_loads_keys_with_zero_bytes_after_writes() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let mut commands = colliding_writes().into_iter();
    let mut source = BatchSource::default();
    source.step(commands.next().unwrap());
    write_chunked(&dir, &options(), &source.state());
    let disk = DiskStore::open(&dir, &options(), &load(&dir)).unwrap();
    for command in commands {
        disk.submit(source.step(command)).await;
    }
    disk.close().await;
    assert_same(&load(&dir), &source.state());
}

#[tokio::test]
async fn store_with_unescaped_key_is_rebuilt_once() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let mut source = BatchSource::default();
    let batch = source.step(put("a\0b", 10));
    let mut tree = SledTree::create(&dir, &options()).unwrap();
    write_diff(&mut tree, &source.state(), &source.state(), &options()).unwrap();
    drop(tree);
    let (mut staged, mut totals) = Default::default();
    for change in &batch.changes {
        let mut key = rows::key_for_change(change);
        let row = rows::encode_change(change);
        key.iter_mut().filter(|byte| **byte == 0xff).for_each(|byte| *byte = 0);
        put_inline(&mut staged, &mut totals, &key, &row.unwrap());
    }
    staged.insert(rows::HEADER_KEY, rows::HeaderRow::encode(totals, &batch.header));
    open_db(&dir, &options()).unwrap().apply_batch(staged).unwrap();
    let loaded = DiskStore::load(&dir, &options());
    assert!(
        matches!(&loaded, LoadResult::Unusable { reason, .. } if reason.contains("zero byte")),
        "{loaded:?}"
    );

    directory::quarantine(&dir).unwrap();
    for command in colliding_writes() {
        source.step(command);
    }
    let disk = DiskStore::open(&dir, &options(), &source.state()).unwrap();
    disk.rebuild(&source.store).await;
    disk.sync().await.unwrap();
    disk.close().await;
    assert_same(&load(&dir), &source.state());
}
