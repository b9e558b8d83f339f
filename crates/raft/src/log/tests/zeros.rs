//! Tests that the log writes zeros ahead of small writes only. They need a file system with
//! `fallocate`.

use super::*;

const MIB: u64 = 1 << 20;
const LARGE: usize = 256 << 10;

fn four_mib_segments() -> LogOptions {
    LogOptions { segment_bytes: 4 << 20, ..LogOptions::default() }
}

impl TestLog {
    fn zeros(&self) -> u64 {
        self.disk.faults.zeros.load(Ordering::SeqCst)
    }

    /// Appends each entry with an fsync of its own.
    async fn append_singly(&mut self, indexes: Range<u64>, len: usize) {
        for index in indexes {
            self.append(vec![entry(1, index, len)]).await.unwrap();
        }
    }
}

#[tokio::test]
async fn large_writes_need_no_zeros_until_small_ones_follow() {
    let mut log = TestLog::new(four_mib_segments()).await;
    // The average needs a few fsyncs, so the second segment is still filled.
    log.append_singly(0..32, LARGE).await;
    let before = log.zeros();
    log.append_singly(32..77, LARGE).await;
    assert_eq!((log.segments().len(), log.zeros()), (6, before));

    // These writes leave the segment less than a quarter full, so the zeros are in that segment.
    log.append_singly(77..277, 100).await;
    assert_eq!(log.zeros(), before + MIB);
    let expected = [entries(0..77, LARGE), entries(77..277, 100)].concat();
    assert!(log.reopen().await.all().await == expected);
}

#[tokio::test]
async fn small_writes_get_filled_segment() {
    let mut log = TestLog::new(four_mib_segments()).await;
    log.append_singly(0..10, 100).await;
    assert_eq!(log.zeros(), 4 * MIB, "a quiet log fills only its first segment");
    log.append_singly(10..50, 32 << 10).await;
    wait_until("the second segment is filled", || log.zeros() == 8 * MIB);
}

#[tokio::test]
async fn zeros_after_restart_keep_earlier_records() {
    let mut log = TestLog::new(four_mib_segments()).await;
    log.append_singly(0..3, 100).await;
    let mut log = log.reopen().await;
    log.append_singly(3..6, 100).await;
    assert_eq!(log.zeros(), MIB);
    assert_eq!(log.reopen().await.all().await, entries(0..6, 100));
}

#[test]
fn interrupted_fill_reports_how_far_it_got() {
    let dir = tempfile::tempdir().unwrap();
    let disk = LogDisk::default();
    let reserved = PreallocatedFile::create(&disk, dir.path(), 1, 4 * MIB, || true).unwrap();
    let file = reserved.fill(&disk, || disk.faults.zeros.load(Ordering::SeqCst) < MIB).unwrap();
    assert_eq!((file.needs_fill, file.filled_bytes), (false, MIB));
}
