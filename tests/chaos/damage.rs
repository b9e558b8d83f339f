//! Damages the Raft log of a stopped node.

use std::fs;
use std::path::Path;

/// Size of the damaged end of a segment. It covers several records.
const TAIL_BYTES: usize = 1024;

/// A kind of damage to the log or to its newest segment.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Damage {
    DeleteLog,
    DeleteSegment,
    TruncateSegment,
    ZeroRecords,
    FlipBit,
}

impl Damage {
    pub(crate) const ALL: [Self; 5] = [
        Self::DeleteLog,
        Self::DeleteSegment,
        Self::TruncateSegment,
        Self::ZeroRecords,
        Self::FlipBit,
    ];

    pub(crate) fn apply(self, data_dir: &Path) {
        let log = data_dir.join("raft");
        let files = fs::read_dir(&log).expect("the log").map(|file| file.expect("a file").path());
        let segments = files.filter(|path| path.extension().is_some_and(|it| it == "seg"));
        let newest = segments.max().expect("a segment");
        let mut bytes = fs::read(&newest).expect("the segment");
        // The rest of the segment is preallocated with zeros.
        let end = bytes.iter().rposition(|byte| *byte != 0).expect("a header") + 1;
        let start = end.saturating_sub(TAIL_BYTES).max(end / 2);
        match self {
            Self::DeleteLog => return fs::remove_dir_all(log).expect("delete the log"),
            Self::DeleteSegment => return fs::remove_file(newest).expect("delete the segment"),
            Self::TruncateSegment => bytes.truncate(start),
            Self::ZeroRecords => bytes[start..end].fill(0),
            Self::FlipBit => bytes[start] ^= 1,
        }
        fs::write(newest, bytes).expect("write the segment");
    }
}
