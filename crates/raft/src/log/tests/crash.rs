//! Recovery tests: a torn tail is truncated, and corruption is rejected. Each test runs with and
//! without encryption.

use quorate_core::encryption::{EncryptionHeader, OVERHEAD_BYTES};

use super::*;
use crate::encryption::tests::encrypting_keys;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Format {
    Plaintext,
    Encrypted,
}

impl Format {
    fn options(self) -> LogOptions {
        let keys = if self == Self::Encrypted { encrypting_keys() } else { Keys::default() };
        LogOptions { keys, ..small() }
    }

    /// Returns the offset of a segment's first record.
    fn header_bytes(self) -> usize {
        segment::HEADER_BYTES + if self == Self::Encrypted { EncryptionHeader::BYTES } else { 0 }
    }

    /// Returns the size of the record of an entry with `len` bytes.
    fn record_bytes(self, len: usize) -> usize {
        let overhead = if self == Self::Encrypted { OVERHEAD_BYTES } else { 0 };
        record::RECORD_HEADER_BYTES + 1 + len + overhead
    }
}

macro_rules! in_both_formats {
    ($($name:ident,)*) => {
        mod plaintext {
            $(#[tokio::test] async fn $name() { super::$name(super::Format::Plaintext).await })*
        }
        mod encrypted {
            $(#[tokio::test] async fn $name() { super::$name(super::Format::Encrypted).await })*
        }
    };
}

in_both_formats! {
    recovery_truncates_last_record_torn_at_any_byte,
    recovery_truncates_valid_records_after_torn_one,
    recovery_rejects_flipped_byte_in_durable_record,
    recovery_rejects_zeroed_durable_sector,
    recovery_rejects_corrupt_segment_header,
    recovery_rejects_bad_record_in_older_segment,
    recovery_rejects_missing_segment,
    recovery_handles_crash_between_seal_and_next_segment,
    open_distinguishes_newer_format_from_corruption,
    read_fails_on_corrupt_record,
    recovery_deletes_segments_purged_before_crash,
    recovery_rejects_corrupt_initial_state_records,
    unwritten_purge_deletes_no_segment,
}

/// Returns a closed log with entries 0 to 9 in one segment, and that segment's path.
async fn log_with_ten_entries(format: Format, len: usize) -> (TempDir, PathBuf) {
    let mut log = TestLog::new(LogOptions { segment_bytes: 8192, ..format.options() }).await;
    log.store.save_vote(&Vote::new(1, 1)).await.unwrap();
    for index in 0..10 {
        log.append(vec![entry(1, index, len)]).await.unwrap();
    }
    let path = segment::list(log.dir.path()).unwrap()[0].1.clone();
    (log.close(), path)
}

/// Returns the offset at which the valid records end.
fn records_end(path: &Path) -> usize {
    let bytes = fs::read(path).unwrap();
    let mut end = segment::HEADER_BYTES;
    if segment::segment_file_key(&bytes).unwrap().is_some() {
        end += EncryptionHeader::BYTES;
    }
    while let Some(header) = record::RecordHeader::parse(&bytes[end..]) {
        end += record::RECORD_HEADER_BYTES + header.len as usize;
    }
    end
}

async fn open(format: Format, dir: TempDir) -> Result<TestLog, LogError> {
    TestLog::open(dir, LogOptions { segment_bytes: 8192, ..format.options() }).await
}

async fn recovery_truncates_last_record_torn_at_any_byte(format: Format) {
    let (dir, path) = log_with_ten_entries(format, 40).await;
    let intact = fs::read(&path).unwrap();
    let end = records_end(&path);
    let begin = end - format.record_bytes(40);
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
            let mut log = open(format, dir.take().unwrap()).await.unwrap();
            let all = log.all().await;
            if bytes == intact {
                assert_eq!(all.len(), 10);
            } else {
                assert_eq!(all, entries(0..9, 40), "cut {cut}");
                let dirty = bytes[begin..end].iter().any(|byte| *byte != 0);
                assert_eq!(summary.torn_at, dirty.then(|| (path.clone(), begin as u64)));
                assert!(fs::read(&path).unwrap()[begin..].iter().all(|byte| *byte == 0), "zeroed");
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

async fn recovery_truncates_valid_records_after_torn_one(format: Format) {
    let mut log = TestLog::new(LogOptions { segment_bytes: 8192, ..format.options() }).await;
    log.append(entries(0..5, 40)).await.unwrap();
    log.append(entries(5..10, 40)).await.unwrap();
    let path = segment::list(log.dir.path()).unwrap()[0].1.clone();
    let dir = log.close();
    // The middle record of the second batch did not reach the disk, but the later ones did.
    let end = records_end(&path);
    let middle = end - 3 * format.record_bytes(40);
    let mut bytes = fs::read(&path).unwrap();
    bytes[middle + 31] ^= 1;
    fs::write(&path, &bytes).unwrap();
    let mut log = open(format, dir).await.unwrap();
    assert_eq!(log.all().await, entries(0..7, 40));
    // Otherwise the old records would look valid again after a record as long as the torn one.
    assert!(fs::read(&path).unwrap()[middle..].iter().all(|byte| *byte == 0));
    log.append(vec![entry(2, 7, 40)]).await.unwrap();
    assert_eq!(log.reopen().await.all().await.len(), 8);
}

async fn recovery_rejects_flipped_byte_in_durable_record(format: Format) {
    let (dir, path) = log_with_ten_entries(format, 40).await;
    let intact = fs::read(&path).unwrap();
    let record = format.record_bytes(40);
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
    let error = LogStore::open(dir.path(), format.options()).unwrap_err();
    assert!(error.to_string().contains("00000001.seg at offset"), "{error}");
    // A failed open does not truncate the corrupt segment.
    assert_eq!(fs::read(&path).unwrap().len(), intact.len());
}

async fn recovery_rejects_zeroed_durable_sector(format: Format) {
    let (dir, path) = log_with_ten_entries(format, 200).await;
    let file = fs::OpenOptions::new().write(true).open(&path).unwrap();
    file.write_all_at(&[0; 512], 1024).unwrap();
    assert!(matches!(verify(dir.path()), Err(LogError::Corrupt { .. })));
}

async fn recovery_rejects_corrupt_segment_header(format: Format) {
    let mut log = TestLog::new(format.options()).await;
    log.append(entries(0..100, 100)).await.unwrap();
    let files = segment::list(log.dir.path()).unwrap();
    assert!(files.len() > 2);
    let dir = log.close();
    for (_, path) in files {
        let intact = fs::read(&path).unwrap();
        for at in 0..format.header_bytes() {
            let mut bytes = intact.clone();
            bytes[at] ^= 0x80;
            fs::write(&path, &bytes).unwrap();
            match LogStore::open(dir.path(), format.options()) {
                Err(LogError::Corrupt { path: reported, .. }) => assert_eq!(reported, path),
                other => panic!("{} byte {at}: {other:?}", path.display()),
            }
        }
        fs::write(&path, &intact).unwrap();
    }
    assert_eq!(verify(dir.path()).unwrap().entries, 100);
}

async fn recovery_rejects_bad_record_in_older_segment(format: Format) {
    let mut log = TestLog::new(format.options()).await;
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

async fn recovery_rejects_missing_segment(format: Format) {
    let mut log = TestLog::new(format.options()).await;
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

async fn recovery_handles_crash_between_seal_and_next_segment(format: Format) {
    let mut log = TestLog::new(format.options()).await;
    log.append(entries(0..100, 100)).await.unwrap();
    let files = segment::list(log.dir.path()).unwrap();
    let surviving = verify_without(&files[files.len() - 1].1, log.close());
    let mut log = TestLog::open(surviving.0, format.options()).await.unwrap();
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

async fn open_distinguishes_newer_format_from_corruption(format: Format) {
    let (dir, path) = log_with_ten_entries(format, 1).await;
    let mut bytes = fs::read(&path).unwrap();
    bytes[8] = 9;
    let crc = crc32c::crc32c(&bytes[..segment::HEADER_BYTES - 4]);
    bytes[segment::HEADER_BYTES - 4..segment::HEADER_BYTES].copy_from_slice(&crc.to_le_bytes());
    fs::write(&path, &bytes).unwrap();
    let error = LogStore::open(dir.path(), format.options()).unwrap_err();
    assert!(matches!(error, LogError::NewerFormat { version: 9, .. }), "{error}");
}

async fn read_fails_on_corrupt_record(format: Format) {
    let mut log = TestLog::new(LogOptions { cache_bytes: 0, ..format.options() }).await;
    log.append(entries(0..10, 100)).await.unwrap();
    let path = segment::list(log.dir.path()).unwrap()[0].1.clone();
    let file = fs::OpenOptions::new().write(true).open(&path).unwrap();
    let first = format.header_bytes();
    let bytes = fs::read(&path).unwrap();
    file.write_all_at(&[!bytes[first + 31]], first as u64 + 31).unwrap();
    let error = log.reader.try_get_log_entries(0..1).await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    assert!(error.to_string().contains(&format!("00000001.seg at offset {first}")), "{error}");
}

async fn recovery_deletes_segments_purged_before_crash(format: Format) {
    let mut log = TestLog::new(format.options()).await;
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
        let mut log = TestLog::open(scratch, format.options()).await.unwrap();
        assert_eq!(log.all().await, entries(181..200, 100));
        assert_eq!(log.reader.read_vote().await.unwrap(), Some(Vote::new(3, 3)));
        let log = log.close();
        assert_eq!(segment::list(log.path()).unwrap().len(), left.len());
    }
}

async fn recovery_rejects_corrupt_initial_state_records(format: Format) {
    let mut log = TestLog::new(format.options()).await;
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
        format.header_bytes()..format.header_bytes() + record::RECORD_HEADER_BYTES + 1;
    for at in state_records.clone() {
        let mut bytes = intact.clone();
        bytes[at] ^= 4;
        bytes[state_records.end..].fill(0);
        fs::write(&path, &bytes).unwrap();
        let error = verify(dir.path()).unwrap_err();
        let first = format.header_bytes() as u64;
        assert!(
            matches!(error, LogError::Corrupt { offset, .. } if offset == first),
            "{at}: {error}"
        );
    }
}

async fn unwritten_purge_deletes_no_segment(format: Format) {
    let mut log = TestLog::new(format.options()).await;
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
async fn lose_power(format: Format, durable: u64, later: u64, len: usize, surviving: Vec<bool>) {
    let mut log = TestLog::new(LogOptions { segment_bytes: 1 << 16, ..format.options() }).await;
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
    let mut log = TestLog::open(dir, format.options()).await.unwrap();
    let all = log.all().await;
    assert!((durable..=durable + later).contains(&(all.len() as u64)));
    assert_eq!(all, entries(0..all.len() as u64, len));
    let next = all.len() as u64;
    log.append(entries(next..next + 2, len)).await.unwrap();
    assert_eq!(log.reopen().await.all().await, entries(0..next + 2, len));
}

proptest::proptest! {
    #![proptest_config(proptest::prelude::ProptestConfig {
        cases: 96,
        failure_persistence: None,
        ..proptest::prelude::ProptestConfig::default()
    })]

    #[test]
    fn power_loss_keeps_acknowledged_entries(
        format in proptest::sample::select(vec![Format::Plaintext, Format::Encrypted]),
        durable in 1_u64..6,
        later in 1_u64..20,
        len in 1_usize..900,
        surviving in proptest::collection::vec(proptest::bool::ANY, 1..40),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(lose_power(format, durable, later, len, surviving));
    }
}
