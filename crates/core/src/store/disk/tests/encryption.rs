//! Tests of which bytes the on-disk store encrypts. They use a toy cipher, because this crate has
//! no real one. The raft crate tests AES-GCM.

use std::io;
use std::sync::Arc;

use super::*;
use crate::encryption::{
    DecryptFailure, EncryptionHeader, FileKind, KeyFingerprint, KeyProvider, Keys, OVERHEAD_BYTES,
    RecordCipher,
};
use crate::store::Store;
use crate::store::disk::fixtures::read_history;
use crate::store::disk::rows::{self, HEADER_KEY, HeaderRow};

const MARKER: &[u8] = b"plaintext-marker";

/// Masks every byte, and appends a checksum of the mask, the AAD and the plaintext.
#[derive(Debug)]
struct ToyCipher(u8);

impl ToyCipher {
    fn tag(&self, aad: &[u8], plaintext: &[u8]) -> Vec<u8> {
        let crc = crc32c::crc32c(&[&[self.0], aad, plaintext].concat());
        crc.to_le_bytes().repeat(OVERHEAD_BYTES / 4)
    }
}

impl RecordCipher for ToyCipher {
    fn encrypt(&self, aad: &[u8], parts: &[&[u8]], out: &mut Vec<u8>) -> io::Result<()> {
        let plaintext = parts.concat();
        out.extend(plaintext.iter().map(|byte| byte ^ self.0));
        out.extend(self.tag(aad, &plaintext));
        Ok(())
    }

    fn decrypt(&self, aad: &[u8], record: &[u8]) -> Option<Vec<u8>> {
        let (data, tag) = record.split_last_chunk::<OVERHEAD_BYTES>()?;
        let plaintext: Vec<u8> = data.iter().map(|byte| byte ^ self.0).collect();
        (self.tag(aad, &plaintext) == tag).then_some(plaintext)
    }
}

/// A list of keys, of which the last is the write key. Each is its cipher's mask.
#[derive(Debug)]
struct ToyKeys(Vec<u8>);

impl KeyProvider for ToyKeys {
    fn write_key(&self) -> Option<KeyFingerprint> {
        let mask = *self.0.last()?;
        Some(KeyFingerprint { id: format!("k{mask}").parse().unwrap(), check: [mask; 16] })
    }

    fn salt(&self) -> io::Result<[u8; 32]> {
        Ok([0; 32])
    }

    fn cipher(
        &self,
        _: FileKind,
        header: &EncryptionHeader,
    ) -> Result<Arc<dyn RecordCipher>, DecryptFailure> {
        let mask = header.key.check[0];
        if !self.0.contains(&mask) {
            return Err(DecryptFailure::MissingKey(header.key.id.clone()));
        }
        Ok(Arc::new(ToyCipher(mask)))
    }
}

pub(super) fn with_keys(masks: &[u8]) -> DiskOptions {
    let keys = Keys::new(Arc::new(ToyKeys(masks.to_vec())));
    DiskOptions { keys, history_file_bytes: 20_000, row_file_bytes: 20_000, ..options() }
}

pub(super) fn load_with(dir: &Path, masks: &[u8]) -> State {
    let loaded = DiskStore::load(dir, &with_keys(masks));
    let LoadResult::Valid(state) = loaded else { panic!("{loaded:?}") };
    state
}

fn load_failure(dir: &Path, masks: &[u8]) -> DecryptFailure {
    let loaded = DiskStore::load(dir, &with_keys(masks));
    let LoadResult::Undecryptable(error) = loaded else { panic!("{loaded:?}") };
    error.failure
}

/// Writes small and large rows, with history in several files. Returns the state.
async fn write_markers(dir: &Path, masks: &[u8]) -> State {
    let disk = DiskStore::open(dir, &with_keys(masks), &State::default()).unwrap();
    let mut source = BatchSource::default();
    disk.submit(source.step(Command::RaiseLevel { level: 3 })).await;
    for number in 0..12 {
        let content = MARKER.repeat(1 + number as usize * 100);
        disk.submit(source.step(publish(number % 4, content.into()))).await;
        disk.sync().await.unwrap();
    }
    disk.submit(source.step(publish(9, MARKER.into()))).await;
    disk.close().await;
    source.state()
}

fn has_marker(dir: &Path) -> bool {
    let files = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    files
        .filter(|path| path.is_file())
        .any(|path| fs::read(path).unwrap().windows(MARKER.len()).any(|bytes| bytes == MARKER))
}

#[tokio::test]
async fn rebuild_converts_rows_and_history_to_write_key() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let written = write_markers(&dir, &[]).await;
    let history = read_history(&written);
    assert!(has_marker(&dir));
    for (masks, only) in [(&[1][..], 1), (&[1, 2][..], 2)] {
        let loaded = load_with(&dir, masks);
        let disk = DiskStore::open(&dir, &with_keys(masks), &loaded).unwrap();
        disk.rebuild(&Arc::new(Store::new(loaded))).await;
        disk.sync().await.unwrap();
        disk.close().await;
        assert!(!has_marker(&dir));
        let missing = DecryptFailure::MissingKey(format!("k{only}").parse().unwrap());
        assert_eq!(load_failure(&dir, &[7]), missing);
        let loaded = load_with(&dir, &[only]);
        assert_same(&loaded, &written);
        assert_eq!(read_history(&loaded), history);
    }
}

#[tokio::test]
async fn load_rejects_modified_row_with_valid_checksums() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    write_markers(&dir, &[1]).await;
    assert!(!has_marker(&dir));
    let db = open_db(&dir, &options()).unwrap();
    let entry = rows::config_key(&key(9));
    let old = db.get(&entry).unwrap().unwrap();
    let Body::Inline(row) = EntryValue::decode(&old).unwrap().body else { panic!("not inline") };
    let HeaderRow { mut totals, header } =
        HeaderRow::decode(&db.get(HEADER_KEY).unwrap().unwrap()).unwrap();
    // Store the row under another key too.
    let mut batch = sled::Batch::default();
    put_inline(&mut batch, &mut totals, &rows::config_key(&key(8)), row);
    batch.insert(HEADER_KEY, HeaderRow::encode(totals, &header));
    db.apply_batch(batch).unwrap();
    db.flush().unwrap();
    drop(db);
    assert_eq!(load_failure(&dir, &[1]), DecryptFailure::Modified("k1".parse().unwrap()));
}

#[tokio::test]
async fn store_is_suspended_at_usage_limit_of_file_key_until_rebuilt() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    write_markers(&dir, &[1]).await;
    let db = open_db(&dir, &options()).unwrap();
    let count = db.insert(b"w", &(1_u64 << 31).to_be_bytes()).unwrap().unwrap();
    assert!(u64::from_be_bytes((*count).try_into().unwrap()) >= 13, "every row is counted");
    db.flush().unwrap();
    drop(db);
    let loaded = load_with(&dir, &[1]);
    let disk = DiskStore::open(&dir, &with_keys(&[1]), &loaded).unwrap();
    let mut source = BatchSource::from(loaded);
    disk.submit(source.step(publish(5, MARKER.into()))).await;
    assert_eq!(disk.sync().await, Err(DiskError::Suspended));
    disk.rebuild(&Arc::new(Store::new(source.state()))).await;
    disk.sync().await.unwrap();
    disk.close().await;
    assert_same(&load_with(&dir, &[1]), &source.state());
}
