//! The kinds of corruption that reading the Raft log detects.

/// The defect of a corrupt log file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "each message describes its variant")]
pub enum LogCorruption {
    #[error("missing segment header")]
    MissingSegmentHeader,
    #[error("truncated segment header")]
    TruncatedSegmentHeader,
    #[error("segment header checksum mismatch")]
    SegmentHeaderChecksum,
    #[error("invalid encryption header")]
    InvalidEncryptionHeader,
    #[error("not a Raft log segment")]
    NotASegment,
    #[error("invalid format version")]
    InvalidVersion,
    #[error("the file name is not a segment number")]
    InvalidFileName,
    #[error("the sequence number does not match the file name")]
    SequenceMismatch,
    #[error("the previous segment is missing")]
    PreviousSegmentMissing,
    #[error("all segments are missing")]
    NoSegments,
    #[error("older segments are missing")]
    OlderSegmentsMissing,
    #[error("the first index does not continue the previous segment")]
    FirstIndexMismatch,
    #[error("invalid record")]
    InvalidRecord,
    #[error("invalid record in an older segment")]
    InvalidRecordInOlderSegment,
    #[error("invalid record header")]
    InvalidRecordHeader,
    #[error("truncated record")]
    TruncatedRecord,
    #[error("record checksum mismatch")]
    RecordChecksum,
    #[error("record offset out of range")]
    RecordOffset,
    #[error("unexpected record type or log index")]
    UnexpectedRecord,
    #[error("invalid control record payload")]
    InvalidControlRecord,
    #[error("entry index out of sequence")]
    EntryOutOfSequence,
    #[error("entry has no type tag")]
    MissingEntryType,
    #[error("unknown entry type")]
    UnknownEntryType,
    #[error("blank entry has a payload")]
    BlankEntryWithPayload,
    #[error("invalid membership entry")]
    InvalidMembership,
}
