//! Recovery tests: a torn tail is truncated, and corruption is rejected.

use super::*;

/// Returns a closed log with entries 0 to 9 in one segment, and that segment's path.
async fn log_with_ten_entries(len: usize) -> (TempDir, PathBuf) {
    let mut log = TestLog::new(LogOptions { segment_bytes: 8192, ..small() }).await;
    log.store.save_vote(&Vote::new(1, 1)).await.unwrap();
    for index in 0..10 {
        log.append(vec![entry(1, index, len)]).await.unwrap();
    }
    let path = segment::list(log.dir.path()).unwrap()[0].1.clone();
    (log.close(), path)
}

/// Returns the offset at which the valid records end.
fn records_end(path: &Path) -> usize {
    fs::read(path).unwrap().iter().rposition(|byte| *byte != 0).unwrap() + 1
}

async fn open(dir: TempDir) -> Result<TestLog, LogError> {
    TestLog::open(dir, LogOptions { segment_bytes: 8192, ..small() }).await
}

#[tokio::test]
async fn recovery_truncates_last_record_torn_at_any_byte() {
    let (dir, path) = log_with_ten_entries(40).await;
    let intact = fs::read(&path).unwrap();
    let end = records_end(&path);
    let begin = end - record::RECORD_HEADER_BYTES - 41;
    let mut dir = Some(dir);
    // A torn write loses its end, loses its start, or contains wrong bytes.
    type Tear = fn(&mut [u8], usize);
    let tears: [Tear; 3] = [
        |record, cut| record[cut..].fill(0),
        |record, cut| record[..=cut].fill(0),
        |record, cut| record[cut] ^= 0x55,
    ];
    for tear in tears {
        for cut in 0..end - begin {
            let mut bytes = intact.clone();
            tear(&mut bytes[begin..end], cut);
            fs::write(&path, &bytes).unwrap();
            let summary = verify(dir.as_ref().unwrap().path()).unwrap();
            let mut log = open(dir.take().unwrap()).await.unwrap();
            let all = log.all().await;
            if bytes == intact {
                assert_eq!(all.len(), 10);
            } else {
                assert_eq!(all, entries(0..9, 40), "cut {cut}");
                let dirty = bytes[begin..end].iter().any(|byte| *byte != 0);
                assert_eq!(summary.torn_at, dirty.then(|| (path.clone(), begin as u64)));
                assert_eq!(records_end(&path), begin_of_zero(&intact, begin), "zeroed");
            }
            // The discarded bytes of the torn record must not reappear after another append and
            // restart.
            log.append(vec![entry(2, all.len() as u64, 3)]).await.unwrap();
            let mut log = log.reopen().await;
            assert_eq!(log.all().await.len(), all.len() + 1);
            dir = Some(log.close());
        }
    }
}

fn begin_of_zero(bytes: &[u8], begin: usize) -> usize {
    bytes[..begin].iter().rposition(|byte| *byte != 0).unwrap() + 1
}

#[tokio::test]
async fn recovery_truncates_valid_records_after_torn_one() {
    let mut log = TestLog::new(LogOptions { segment_bytes: 8192, ..small() }).await;
    log.append(entries(0..5, 40)).await.unwrap();
    log.append(entries(5..10, 40)).await.unwrap();
    let path = segment::list(log.dir.path()).unwrap()[0].1.clone();
    let dir = log.close();
    // The middle record of the second batch did not reach the disk, but the later ones did.
    let end = records_end(&path);
    let middle = end - 3 * (record::RECORD_HEADER_BYTES + 41);
    let mut bytes = fs::read(&path).unwrap();
    bytes[middle + 31] ^= 1;
    fs::write(&path, &bytes).unwrap();
    let mut log = open(dir).await.unwrap();
    assert_eq!(log.all().await, entries(0..7, 40));
    // Append a record as long as the torn one. If recovery had not zeroed the old records after it,
    // they would now look valid again.
    log.append(vec![entry(2, 7, 40)]).await.unwrap();
    assert_eq!(log.reopen().await.all().await.len(), 8);
}

#[tokio::test]
async fn recovery_rejects_flipped_byte_in_durable_record() {
    let (dir, path) = log_with_ten_entries(40).await;
    let intact = fs::read(&path).unwrap();
    let record = record::RECORD_HEADER_BYTES + 41;
    let first = records_end(&path) - 10 * record;
    // Corrupt each byte of the first nine records. They were fsynced before the tenth was written,
    // so recovery must report corruption rather than a torn write.
    for at in first..first + 9 * record {
        let mut bytes = intact.clone();
        bytes[at] ^= 0x10;
        fs::write(&path, &bytes).unwrap();
        let bad = (first + (at - first) / record * record) as u64;
        match verify(dir.path()) {
            Err(LogError::Corrupt { path: reported, offset, .. }) => {
                assert_eq!((reported, offset), (path.clone(), bad), "byte {at}");
            }
            other => panic!("byte {at}: {other:?}"),
        }
    }
    let error = LogStore::open(dir.path(), small()).unwrap_err();
    assert!(error.to_string().contains("00000001.seg at offset"), "{error}");
    // A failed open does not truncate the corrupt segment.
    assert_eq!(fs::read(&path).unwrap().len(), intact.len());
}

#[tokio::test]
async fn recovery_rejects_zeroed_durable_sector() {
    let (dir, path) = log_with_ten_entries(200).await;
    let file = fs::OpenOptions::new().write(true).open(&path).unwrap();
    file.write_all_at(&[0; 512], 1024).unwrap();
    assert!(matches!(verify(dir.path()), Err(LogError::Corrupt { .. })));
}

#[tokio::test]
async fn recovery_rejects_corrupt_segment_header() {
    let mut log = TestLog::new(small()).await;
    log.append(entries(0..100, 100)).await.unwrap();
    let files = segment::list(log.dir.path()).unwrap();
    assert!(files.len() > 2);
    let dir = log.close();
    for (_, path) in files {
        let intact = fs::read(&path).unwrap();
        for at in 0..segment::HEADER_BYTES {
            let mut bytes = intact.clone();
            bytes[at] ^= 0x80;
            fs::write(&path, &bytes).unwrap();
            match LogStore::open(dir.path(), small()) {
                Err(LogError::Corrupt { path: reported, .. }) => assert_eq!(reported, path),
                other => panic!("{} byte {at}: {other:?}", path.display()),
            }
        }
        fs::write(&path, &intact).unwrap();
    }
    assert_eq!(verify(dir.path()).unwrap().entries, 100);
}

#[tokio::test]
async fn recovery_rejects_bad_record_in_older_segment() {
    let mut log = TestLog::new(small()).await;
    log.append(entries(0..100, 100)).await.unwrap();
    let files = segment::list(log.dir.path()).unwrap();
    let dir = log.close();
    let path = &files[files.len() - 2].1;
    let intact = fs::read(path).unwrap();
    let end = records_end(path);
    for at in (segment::HEADER_BYTES..end).step_by(13).chain([end - 1]) {
        let mut bytes = intact.clone();
        bytes[at] ^= 2;
        fs::write(path, &bytes).unwrap();
        let error = verify(dir.path()).unwrap_err();
        assert!(matches!(&error, LogError::Corrupt { path: p, .. } if p == path), "{at}: {error}");
    }
    // A truncated older segment is rejected too.
    fs::write(path, &intact[..end - 40]).unwrap();
    assert!(matches!(verify(dir.path()), Err(LogError::Corrupt { .. })));
}

#[tokio::test]
async fn recovery_rejects_missing_segment() {
    let mut log = TestLog::new(small()).await;
    log.append(entries(0..200, 100)).await.unwrap();
    let files = segment::list(log.dir.path()).unwrap();
    let dir = log.close();
    for missing in [0, 1, files.len() - 2] {
        let path = &files[missing].1;
        let intact = fs::read(path).unwrap();
        fs::remove_file(path).unwrap();
        let error = verify(dir.path()).unwrap_err();
        assert!(matches!(error, LogError::Corrupt { .. }), "{missing}: {error}");
        fs::write(path, intact).unwrap();
    }
    verify(dir.path()).unwrap();
}

#[tokio::test]
async fn recovery_handles_crash_between_seal_and_next_segment() {
    let mut log = TestLog::new(small()).await;
    log.append(entries(0..100, 100)).await.unwrap();
    let files = segment::list(log.dir.path()).unwrap();
    let surviving = verify_without(&files[files.len() - 1].1, log.close());
    let mut log = TestLog::open(surviving.0, small()).await.unwrap();
    assert_eq!(log.all().await.len(), surviving.1);
    let next = surviving.1 as u64;
    log.append(entries(next..next + 1, 100)).await.unwrap();
    let mut log = log.reopen().await;
    assert_eq!(log.all().await, entries(0..next + 1, 100));
    assert_eq!(log.segments().len(), files.len());
}

fn verify_without(path: &Path, dir: TempDir) -> (TempDir, usize) {
    fs::remove_file(path).unwrap();
    let entries = verify(dir.path()).unwrap().entries;
    (dir, entries)
}

#[tokio::test]
async fn open_distinguishes_newer_format_from_corruption() {
    let (dir, path) = log_with_ten_entries(1).await;
    let mut bytes = fs::read(&path).unwrap();
    bytes[8] = 9;
    let crc = crc32c::crc32c(&bytes[..segment::HEADER_BYTES - 4]);
    bytes[segment::HEADER_BYTES - 4..segment::HEADER_BYTES].copy_from_slice(&crc.to_le_bytes());
    fs::write(&path, &bytes).unwrap();
    let error = LogStore::open(dir.path(), small()).unwrap_err();
    assert!(matches!(error, LogError::NewerFormat { version: 9, .. }), "{error}");
}

#[tokio::test]
async fn read_fails_on_corrupt_record() {
    let mut log = TestLog::new(LogOptions { cache_bytes: 0, ..small() }).await;
    log.append(entries(0..10, 100)).await.unwrap();
    let path = segment::list(log.dir.path()).unwrap()[0].1.clone();
    let file = fs::OpenOptions::new().write(true).open(&path).unwrap();
    file.write_all_at(b"x", 44 + 31).unwrap();
    let error = log.reader.try_get_log_entries(0..1).await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    assert!(error.to_string().contains("00000001.seg at offset 44"), "{error}");
}

#[tokio::test]
async fn recovery_deletes_segments_purged_before_crash() {
    let mut log = TestLog::new(small()).await;
    log.store.save_vote(&Vote::new(3, 3)).await.unwrap();
    log.append(entries(0..200, 100)).await.unwrap();
    let files = segment::list(log.dir.path()).unwrap();
    let copies: Vec<_> = files.iter().map(|(_, path)| fs::read(path).unwrap()).collect();
    log.store.purge(id(1, 180)).await.unwrap();
    let dir = log.close();
    let left = segment::list(dir.path()).unwrap();
    let deleted = files.len() - left.len();
    assert!(deleted >= 3);
    // Segments are deleted oldest first, so a crash can leave the newest of the purged ones behind.
    // Test each possible number of them.
    for back in 1..=deleted {
        for at in deleted - back..deleted {
            fs::write(&files[at].1, &copies[at]).unwrap();
        }
        let scratch = tempfile::tempdir().unwrap();
        for (_, path) in segment::list(dir.path()).unwrap() {
            fs::copy(&path, scratch.path().join(path.file_name().unwrap())).unwrap();
        }
        let mut log = TestLog::open(scratch, small()).await.unwrap();
        assert_eq!(log.all().await, entries(181..200, 100));
        assert_eq!(log.reader.read_vote().await.unwrap(), Some(Vote::new(3, 3)));
        let log = log.close();
        assert_eq!(segment::list(log.path()).unwrap().len(), left.len());
    }
}

#[tokio::test]
async fn recovery_rejects_corrupt_initial_state_records() {
    let mut log = TestLog::new(small()).await;
    log.store.save_vote(&Vote::new(3, 3)).await.unwrap();
    log.append(entries(0..26, 100)).await.unwrap();
    // Append until a new segment starts. The loop below zeroes everything after that segment's
    // first record, the vote, and corrupts that record.
    let newest = |log: &TestLog| segment::list(log.dir.path()).unwrap().pop().unwrap().1;
    let first = newest(&log);
    let mut next = 26;
    while newest(&log) == first {
        log.append(entries(next..next + 1, 100)).await.unwrap();
        next += 1;
    }
    let path = newest(&log);
    let dir = log.close();
    let intact = fs::read(&path).unwrap();
    let state_records =
        segment::HEADER_BYTES..segment::HEADER_BYTES + record::RECORD_HEADER_BYTES + 1;
    for at in state_records.clone() {
        let mut bytes = intact.clone();
        bytes[at] ^= 4;
        bytes[state_records.end..].fill(0);
        fs::write(&path, &bytes).unwrap();
        let error = verify(dir.path()).unwrap_err();
        assert!(matches!(error, LogError::Corrupt { offset: 44, .. }), "{at}: {error}");
    }
}

#[tokio::test]
async fn unwritten_purge_deletes_no_segment() {
    let mut log = TestLog::new(small()).await;
    log.append(entries(0..100, 100)).await.unwrap();
    let before = log.segments();
    log.store.truncate_after(None).await.unwrap();
    // Raft has requested a purge, but a segment rolls before the writer processes it.
    log.handle.shared.state.lock().purged = Some(id(1, 0));
    log.append(entries(0..100, 100)).await.unwrap();
    log.store.save_vote(&Vote::new(1, 1)).await.unwrap();
    let mut log = log.reopen().await;
    assert!(log.segments().starts_with(&before));
    assert_eq!(log.all().await, entries(0..100, 100));
}

/// Simulates a power loss, which can drop any sectors written after the last fsync.
async fn lose_power(durable: u64, later: u64, len: usize, surviving: Vec<bool>) {
    let mut log = TestLog::new(LogOptions { segment_bytes: 1 << 16, ..small() }).await;
    for index in 0..durable {
        log.append(vec![entry(1, index, len)]).await.unwrap();
    }
    let path = segment::list(log.dir.path()).unwrap()[0].1.clone();
    let before = fs::read(&path).unwrap();
    log.disk.faults.sync.store(true, Ordering::SeqCst);
    log.append(entries(durable..durable + later, len)).await.unwrap_err();
    let dir = log.close();
    let mut bytes = fs::read(&path).unwrap();
    assert_ne!(bytes, before);
    let mut surviving = surviving.into_iter().cycle();
    for (new, old) in bytes.chunks_mut(512).zip(before.chunks(512)) {
        if new != old && !surviving.next().unwrap() {
            new.copy_from_slice(old);
        }
    }
    fs::write(&path, &bytes).unwrap();
    let mut log = TestLog::open(dir, small()).await.unwrap();
    let all = log.all().await;
    assert!((durable..=durable + later).contains(&(all.len() as u64)));
    assert_eq!(all, entries(0..all.len() as u64, len));
    let next = all.len() as u64;
    log.append(entries(next..next + 2, len)).await.unwrap();
    assert_eq!(log.reopen().await.all().await, entries(0..next + 2, len));
}

proptest::proptest! {
    #![proptest_config(proptest::prelude::ProptestConfig {
        cases: 64,
        failure_persistence: None,
        ..proptest::prelude::ProptestConfig::default()
    })]

    #[test]
    fn power_loss_keeps_acknowledged_entries(
        durable in 1_u64..6,
        later in 1_u64..20,
        len in 1_usize..900,
        surviving in proptest::collection::vec(proptest::bool::ANY, 1..40),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(lose_power(durable, later, len, surviving));
    }
}
