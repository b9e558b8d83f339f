//! Tests of encrypted segments and of changing the log's key. [`super::crash`] covers recovery.

use quorate_core::encryption::{DecryptFailure, EncryptionHeader};

use super::*;
use crate::encryption::tests::{encrypting_keys, fingerprint, keyring};
use crate::log::record::{KIND_OFFSET, RECORD_HEADER_BYTES};
use crate::log::segment::{HEADER_BYTES, Segment};

fn failure(error: LogError) -> DecryptFailure {
    let LogError::Encryption(error) = error else { panic!("{error}") };
    error.failure
}

#[tokio::test]
async fn open_rejects_missing_key_and_modified_last_record_without_truncation() {
    let options = LogOptions { keys: encrypting_keys(), ..small() };
    let mut log = TestLog::new(options.clone()).await;
    log.append(entries(0..2, 40)).await.unwrap();
    let path = segment::list(log.dir.path()).unwrap()[0].1.clone();
    let record_bytes = usize::try_from(log.handle.bytes_between(0..1)).unwrap();
    let dir = log.close();
    let missing = failure(LogStore::open(dir.path(), small()).unwrap_err());
    assert_eq!(missing, DecryptFailure::MissingKey(fingerprint(1).id));

    let intact = fs::read(&path).unwrap();
    let seed = Segment::open(&path, 1, false).unwrap().seed;
    type Change = fn(&mut [u8], &[u8]);
    let changes: [Change; 3] = [
        |last, _| last[RECORD_HEADER_BYTES + 20] ^= 1,
        // Change the term.
        |last, _| last[KIND_OFFSET + 9] ^= 2,
        |last, first| last[RECORD_HEADER_BYTES..].copy_from_slice(&first[RECORD_HEADER_BYTES..]),
    ];
    for change in changes {
        let mut bytes = intact.clone();
        let records = &mut bytes[HEADER_BYTES + EncryptionHeader::BYTES..][..2 * record_bytes];
        let (first, last) = records.split_at_mut(record_bytes);
        change(last, first);
        let crc = crc32c::crc32c_append(seed, &last[KIND_OFFSET..]);
        last[4..8].copy_from_slice(&crc.to_le_bytes());
        fs::write(&path, &bytes).unwrap();
        assert_eq!(verify(dir.path()).unwrap().entries, 2, "the checksums are valid");
        let modified = failure(LogStore::open(dir.path(), options.clone()).unwrap_err());
        assert_eq!(modified, DecryptFailure::Modified(fingerprint(1).id));
        assert!(fs::read(&path).unwrap() == bytes, "the segment must not be modified");
    }
}

#[tokio::test]
async fn log_follows_write_key_and_drops_old_segments_when_purged() {
    let keyring = keyring();
    let mut log =
        TestLog::new(LogOptions { keys: keyring.keys(), cache_bytes: 0, ..small() }).await;
    log.append(entries(0..5, 40)).await.unwrap();
    for (number, next) in [(1, 5), (2, 10)] {
        let key = fingerprint(number);
        keyring.set_write_key(Some(key.clone())).unwrap();
        while log.handle.key().as_ref() != Some(&key) {
            log.handle.follow_write_key().await.unwrap();
            // A vote waits for the operations before it.
            log.store.save_vote(&Vote::new(1, 1)).await.unwrap();
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        log.append(entries(next..next + 5, 40)).await.unwrap();
        assert_eq!(log.handle.last_index_with_other_key(&key), Some(next - 1));
    }
    let mut log = log.reopen().await;
    assert_eq!(log.all().await, entries(0..15, 40));
    log.store.purge(id(1, 9)).await.unwrap();
    let mut log = log.reopen().await;
    assert_eq!(log.handle.last_index_with_other_key(&fingerprint(2)), None);
    assert_eq!(log.all().await, entries(10..15, 40));
}
