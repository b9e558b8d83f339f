//! The kinds of corruption that reading a snapshot file detects.

/// The defect of a corrupt snapshot file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "each message describes its variant")]
pub enum SnapshotCorruption {
    #[error("not a snapshot file")]
    NotASnapshot,
    #[error("invalid format version")]
    InvalidVersion,
    #[error("unexpected end of file")]
    UnexpectedEnd,
    #[error("missing header")]
    MissingHeader,
    #[error("invalid header")]
    InvalidHeader,
    #[error("invalid encryption header")]
    InvalidEncryptionHeader,
    #[error("the encrypted blocks do not end with the last block")]
    LastBlock,
    #[error("invalid block length")]
    BlockLength,
    #[error("invalid block flags")]
    BlockFlags,
    #[error("block checksum mismatch")]
    BlockChecksum,
    #[error("cannot decompress a block")]
    Decompression,
    #[error("invalid row length")]
    RowLength,
    #[error("invalid row")]
    InvalidRow,
    #[error("the last row is truncated")]
    TruncatedRow,
    #[error("row count mismatch")]
    RowCount,
    #[error("the rows do not match the totals in the header")]
    RowTotals,
    #[error("invalid trailer")]
    InvalidTrailer,
    #[error("file hash mismatch")]
    FileHash,
    #[error("unexpected data after the trailer")]
    TrailingData,
    #[error("invalid index of history parts")]
    InvalidIndex,
    #[error("the data is not what the snapshot's index lists")]
    UnlistedSection,
}
