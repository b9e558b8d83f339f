//! Format compatibility: records keep their released encoding, and those of a newer release are
//! rejected.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use super::*;
use crate::log::record::{KIND_OFFSET, PendingRecord, RECORD_HEADER_BYTES, RecordKind};
use crate::log::segment::{HEADER_BYTES, Segment, SegmentHeader};
use crate::types::Member;

/// A segment header and one record of each type as release 0.1 writes them, in hexadecimal.
const RECORDS: &str = include_str!("../../../../../tests/fixtures/records/log.txt");

fn line(written: &mut String, name: &str, bytes: &[u8]) {
    write!(written, "{name} ").unwrap();
    bytes.iter().for_each(|byte| write!(written, "{byte:02x}").unwrap());
    written.push('\n');
}

#[test]
fn record_encoding_matches_golden() {
    let sequence = 7;
    let salt = 0x0123_4567_89ab_cdef;
    let member = Member {
        peer: "10.0.0.1:9849".to_owned(),
        http: "10.0.0.1:8848".to_owned(),
        grpc: "10.0.0.1:9848".to_owned(),
        stays_learner: false,
    };
    let members =
        openraft::Membership::new(vec![BTreeSet::from([1])], BTreeMap::from([(1, member)]));
    let membership =
        Entry { log_id: id(1, 1), payload: EntryPayload::Membership(members.unwrap()) };
    let blank = entry(3, 8, 0);
    let normal = entry(3, 9, 5);
    let control = |kind| PendingRecord::control(kind, Some(&id(2, 300)));
    let records = [
        ("blank", PendingRecord::entry(&blank)),
        ("normal", PendingRecord::entry(&normal)),
        ("membership", PendingRecord::entry(&membership)),
        ("vote", PendingRecord::vote(&Vote::new_committed(4, u64::MAX))),
        ("truncate-after", control(RecordKind::TruncateAfter)),
        ("truncate-all", PendingRecord::control(RecordKind::TruncateAfter, None)),
        ("committed", control(RecordKind::Committed)),
        ("purged", control(RecordKind::Purged)),
        ("seal", PendingRecord::control(RecordKind::Seal, None)),
    ];
    let mut written = String::new();
    let header = SegmentHeader { sequence, first_index: 300, salt, state_bytes: 60 };
    line(&mut written, "header", &header.bytes());
    for (name, pending) in records {
        let mut bytes = Vec::new();
        pending.encode_into(&mut bytes, record::seed(sequence, salt), 104);
        line(&mut written, name, &bytes);
    }
    let differs = written.lines().zip(RECORDS.lines()).find(|(now, then)| now != then);
    assert_eq!(differs, None, "written, expected");
    assert!(written == RECORDS, "the number of records differs:\n{written}");
}

/// Returns a closed log of three entries, its only segment, and the offset at which its records
/// end.
async fn log_with_three_entries() -> (TempDir, PathBuf, u64) {
    let mut log = TestLog::new(small()).await;
    log.append(entries(0..3, 9)).await.unwrap();
    let path = segment::list(log.dir.path()).unwrap().remove(0).1;
    let dir = log.close();
    let end = verify(dir.path()).unwrap().bytes;
    (dir, path, end)
}

/// Applies `change` to the bytes of the segment's last record, and recomputes its checksum. Returns
/// the record's offset.
fn change_last(path: &Path, end: u64, change: impl FnOnce(&mut [u8])) -> u64 {
    let begin = end - (RECORD_HEADER_BYTES + 10) as u64;
    let segment = Segment::open(path, 1, true).unwrap();
    let mut record = vec![0; RECORD_HEADER_BYTES + 10];
    segment.file.read_exact_at(&mut record, begin).unwrap();
    change(&mut record);
    let crc = crc32c::crc32c_append(segment.seed, &record[KIND_OFFSET..]);
    record[4..8].copy_from_slice(&crc.to_le_bytes());
    segment.file.write_all_at(&record, begin).unwrap();
    begin
}

#[tokio::test]
async fn record_of_newer_release_is_rejected_without_truncation() {
    let later: [fn(&mut [u8]); 3] = [
        |record| record[KIND_OFFSET] = 7,
        |record| record[KIND_OFFSET] = 255,
        |record| record[RECORD_HEADER_BYTES] = 3,
    ];
    for change in later {
        let (dir, path, end) = log_with_three_entries().await;
        let begin = change_last(&path, end, change);
        let before = fs::read(&path).unwrap();
        for error in
            [verify(dir.path()).unwrap_err(), LogStore::open(dir.path(), small()).unwrap_err()]
        {
            let text = error.to_string();
            let want = format!("00000001.seg at offset {begin}");
            assert!(text.contains(&want) && text.contains("newer release"), "{text}");
        }
        assert!(fs::read(&path).unwrap() == before, "the segment must not be modified");
    }
}

#[tokio::test]
async fn only_higher_format_version_is_reported_as_newer() {
    for (version, is_newer) in [(0_u32, false), (2, false), (3, true), (u32::MAX, true)] {
        let (dir, path, _) = log_with_three_entries().await;
        let mut bytes = fs::read(&path).unwrap();
        bytes[8..12].copy_from_slice(&version.to_le_bytes());
        let crc = crc32c::crc32c(&bytes[..HEADER_BYTES - 4]);
        bytes[HEADER_BYTES - 4..HEADER_BYTES].copy_from_slice(&crc.to_le_bytes());
        fs::write(&path, &bytes).unwrap();
        let error = verify(dir.path()).unwrap_err();
        let newer =
            matches!(error, LogError::NewerFormat { version: reported, .. } if reported == version);
        assert_eq!(newer, is_newer, "{error}");
    }
}
