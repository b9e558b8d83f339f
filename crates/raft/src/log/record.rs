//! The encoding of a log record: a fixed-size header, then the payload.
//!
//! ```text
//! len u32 | crc32c u32 | kind u8 | index u64 | term u64 | synced u32 | payload
//! ```
//! All integers are little-endian. The checksum covers the segment's sequence number and salt, then
//! kind, index, term, `synced` and the payload. Bytes from another segment, or stored by a client,
//! are therefore never mistaken for a record of this segment. A wrong `len` moves the end of the
//! payload, so it fails the checksum too.

use bytes::{Buf, BufMut, Bytes};
use openraft::EntryPayload;
use openraft::alias::{CommittedLeaderIdOf, LeaderIdOf};

use super::corruption::LogCorruption;
use crate::membership::format;
use crate::types::{Entry, LogId, LogIndex, Record, TypeConfig, Vote};

/// Size of a record header.
pub(super) const RECORD_HEADER_BYTES: usize = 29;

/// Offset of the record type byte (`kind`) in a record header.
pub(super) const KIND_OFFSET: usize = 8;

/// Maximum payload size of a record. It keeps offsets within a segment from exceeding 32 bits.
pub(super) const MAX_PAYLOAD_BYTES: usize = 1 << 30;

const BLANK: u8 = 0;
const NORMAL: u8 = 1;
const MEMBERSHIP: u8 = 2;

/// The payload of a blank entry.
pub(super) const BLANK_PAYLOAD: &[u8] = &[BLANK];

const NONE: &[u8] = &[0];
const SOME: &[u8] = &[1];

/// The type of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RecordKind {
    /// An entry of the Raft log.
    Entry,
    /// The vote of this node.
    Vote,
    /// Removes the entries after a log ID.
    TruncateAfter,
    /// The last log ID known to be committed.
    Committed,
    /// Removes the entries up to and including a log ID.
    Purged,
    /// Ends the segment. The log continues in the next one.
    Seal,
    /// A type that only a newer release supports.
    Unknown(u8),
}

impl RecordKind {
    /// Returns the number with which this type is stored.
    pub(super) const fn number(self) -> u8 {
        match self {
            Self::Entry => 1,
            Self::Vote => 2,
            Self::TruncateAfter => 3,
            Self::Committed => 4,
            Self::Purged => 5,
            Self::Seal => 6,
            Self::Unknown(number) => number,
        }
    }

    /// Returns the record type with this number. Zero is invalid, so that the zero-filled end of a
    /// segment is never parsed as a record.
    pub(super) const fn from_number(number: u8) -> Option<Self> {
        Some(match number {
            0 => return None,
            1 => Self::Entry,
            2 => Self::Vote,
            3 => Self::TruncateAfter,
            4 => Self::Committed,
            5 => Self::Purged,
            6 => Self::Seal,
            unknown => Self::Unknown(unknown),
        })
    }
}

/// The header of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RecordHeader {
    /// Bytes of the payload.
    pub(super) len: u32,
    /// The stored checksum.
    pub(super) crc: u32,
    /// The record type.
    pub(super) kind: RecordKind,
    /// The log index. A vote record stores the ID of the node voted for here.
    pub(super) index: u64,
    /// The term of the log ID or vote.
    pub(super) term: u64,
    /// The offset up to which the segment was fsynced when this record was written.
    pub(super) synced: u32,
}

impl RecordHeader {
    /// Parses a record header. Returns `None` if the input is too short or the record type is zero.
    pub(super) fn parse(mut bytes: &[u8]) -> Option<Self> {
        let len = bytes.try_get_u32_le().ok()?;
        let crc = bytes.try_get_u32_le().ok()?;
        let kind = RecordKind::from_number(bytes.try_get_u8().ok()?)?;
        let index = bytes.try_get_u64_le().ok()?;
        let term = bytes.try_get_u64_le().ok()?;
        let synced = bytes.try_get_u32_le().ok()?;
        Some(Self { len, crc, kind, index, term, synced })
    }

    /// Returns whether the payload's length and checksum match this record header. `seed` is the
    /// segment's checksum seed.
    pub(super) fn matches(&self, seed: u32, payload: &[u8]) -> bool {
        usize::try_from(self.len) == Ok(payload.len())
            && self.crc == checksum(seed, self.kind, self.index, self.term, self.synced, &[payload])
    }
}

/// Returns the initial CRC value for all record checksums of the segment with this sequence number
/// and salt.
pub(super) fn seed(sequence: u64, salt: u64) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&sequence.to_le_bytes()), &salt.to_le_bytes())
}

fn checksum(
    seed: u32,
    kind: RecordKind,
    index: u64,
    term: u64,
    synced: u32,
    parts: &[&[u8]],
) -> u32 {
    let mut header = [0; 1 + 8 + 8 + 4];
    let mut unwritten = header.as_mut_slice();
    unwritten.put_u8(kind.number());
    unwritten.put_u64_le(index);
    unwritten.put_u64_le(term);
    unwritten.put_u32_le(synced);
    let crc = crc32c::crc32c_append(seed, &header);
    parts.iter().fold(crc, |crc, part| crc32c::crc32c_append(crc, part))
}

/// A record that is ready to be encoded. It borrows its payload where possible.
#[derive(Debug)]
pub(super) struct PendingRecord<'a> {
    /// The record type.
    pub(super) kind: RecordKind,
    /// The log index. A vote record stores the ID of the node voted for here.
    pub(super) index: u64,
    /// The term of the log ID or vote.
    pub(super) term: u64,
    tag: Option<u8>,
    body: Payload<'a>,
}

#[derive(Debug)]
enum Payload<'a> {
    Borrowed(&'a [u8]),
    Owned(Vec<u8>),
}

impl Payload<'_> {
    fn bytes(&self) -> &[u8] {
        match self {
            Self::Borrowed(bytes) => bytes,
            Self::Owned(bytes) => bytes,
        }
    }
}

impl<'a> PendingRecord<'a> {
    /// Creates the record of a log entry.
    pub(super) fn entry(entry: &'a Entry) -> Self {
        let (tag, body) = match &entry.payload {
            EntryPayload::Blank => (BLANK, Payload::Borrowed(&[])),
            EntryPayload::Normal(Record(bytes)) => (NORMAL, Payload::Borrowed(bytes)),
            EntryPayload::Membership(members) => {
                (MEMBERSHIP, Payload::Owned(format::encode(members)))
            }
        };
        let LogId { leader_id, index } = entry.log_id;
        Self { kind: RecordKind::Entry, index, term: leader_id.term, tag: Some(tag), body }
    }

    /// Creates the record of a vote.
    pub(super) fn vote(vote: &Vote) -> Self {
        let body = Payload::Borrowed(if vote.committed { SOME } else { NONE });
        let index = vote.leader_id.voted_for;
        let term = vote.leader_id.term;
        Self { kind: RecordKind::Vote, index, term, tag: None, body }
    }

    /// Creates a truncate, commit, purge or seal record, with the log ID that it refers to, if any.
    pub(super) fn control(kind: RecordKind, log_id: Option<&LogId>) -> Self {
        let (index, term, body) = match log_id {
            Some(id) => (id.index, id.leader_id.term, SOME),
            None => (0, 0, NONE),
        };
        Self { kind, index, term, tag: None, body: Payload::Borrowed(body) }
    }

    /// Returns the size of the payload.
    pub(super) fn payload_bytes(&self) -> usize {
        self.body.bytes().len() + usize::from(self.tag.is_some())
    }

    /// Returns the consecutive parts of the payload.
    pub(super) fn payload_parts(&self) -> [&[u8]; 2] {
        [self.tag.as_slice(), self.body.bytes()]
    }

    /// Returns this record with another payload.
    pub(super) fn with_payload(&self, payload: Vec<u8>) -> PendingRecord<'static> {
        let kind = self.kind;
        let index = self.index;
        let term = self.term;
        PendingRecord { kind, index, term, tag: None, body: Payload::Owned(payload) }
    }

    /// Appends the record to `buffer`, and returns the length of its payload.
    pub(super) fn encode_into(&self, buffer: &mut Vec<u8>, seed: u32, synced: u32) -> u32 {
        let [tag, body] = self.payload_parts();
        let crc = checksum(seed, self.kind, self.index, self.term, synced, &[tag, body]);
        let len = u32::try_from(self.payload_bytes())
            .expect("append rejects payloads larger than MAX_PAYLOAD_BYTES");
        buffer.reserve(RECORD_HEADER_BYTES + self.payload_bytes());
        buffer.extend_from_slice(&len.to_le_bytes());
        buffer.extend_from_slice(&crc.to_le_bytes());
        buffer.push(self.kind.number());
        buffer.extend_from_slice(&self.index.to_le_bytes());
        buffer.extend_from_slice(&self.term.to_le_bytes());
        buffer.extend_from_slice(&synced.to_le_bytes());
        buffer.extend_from_slice(tag);
        buffer.extend_from_slice(body);
        len
    }
}

/// A decoded record.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum DecodedRecord {
    /// An entry of the Raft log.
    Entry(Entry),
    /// The vote of this node.
    Vote(Vote),
    /// Removes the entries after this log ID, or all entries if `None`.
    TruncateAfter(Option<LogId>),
    /// The last log ID known to be committed.
    Committed(Option<LogId>),
    /// Removes the entries up to and including this log ID.
    Purged(LogId),
    /// The segment ends here.
    Seal,
    /// A record type or entry type from a newer release. Recovery fails on it.
    Unknown,
}

/// Decodes a record whose checksum is valid.
///
/// # Errors
/// Returns the defect of a malformed payload.
pub(super) fn decode(
    header: &RecordHeader,
    payload: &[u8],
) -> Result<DecodedRecord, LogCorruption> {
    let log_id = log_id(header.term, header.index);
    Ok(match header.kind {
        RecordKind::Entry if payload.first().is_some_and(|tag| *tag > MEMBERSHIP) => {
            DecodedRecord::Unknown
        }
        RecordKind::Entry => DecodedRecord::Entry(entry(log_id, payload)?),
        RecordKind::Vote => {
            let leader_id = LeaderIdOf::<TypeConfig> { term: header.term, voted_for: header.index };
            DecodedRecord::Vote(Vote { leader_id, committed: flag(payload)? })
        }
        RecordKind::TruncateAfter => DecodedRecord::TruncateAfter(flag(payload)?.then_some(log_id)),
        RecordKind::Committed => DecodedRecord::Committed(flag(payload)?.then_some(log_id)),
        RecordKind::Purged => DecodedRecord::Purged(log_id),
        RecordKind::Seal => DecodedRecord::Seal,
        RecordKind::Unknown(_) => DecodedRecord::Unknown,
    })
}

/// Decodes the payload of an entry record. A normal entry's bytes are copied into an allocation of
/// exactly their size.
///
/// # Errors
/// Returns the defect of a malformed payload.
pub(super) fn entry(log_id: LogId, payload: &[u8]) -> Result<Entry, LogCorruption> {
    let (tag, body) = payload.split_first().ok_or(LogCorruption::MissingEntryType)?;
    let payload = match *tag {
        BLANK if body.is_empty() => EntryPayload::Blank,
        BLANK => return Err(LogCorruption::BlankEntryWithPayload),
        NORMAL => EntryPayload::Normal(Record(Bytes::copy_from_slice(body))),
        MEMBERSHIP => EntryPayload::Membership(
            format::decode(body).map_err(|_| LogCorruption::InvalidMembership)?,
        ),
        _ => return Err(LogCorruption::UnknownEntryType),
    };
    Ok(Entry { log_id, payload })
}

/// Creates a log ID.
pub(super) const fn log_id(term: u64, index: LogIndex) -> LogId {
    LogId { leader_id: CommittedLeaderIdOf::<TypeConfig> { term }, index }
}

fn flag(payload: &[u8]) -> Result<bool, LogCorruption> {
    match payload {
        [0] => Ok(false),
        [1] => Ok(true),
        _ => Err(LogCorruption::InvalidControlRecord),
    }
}

/// Parses one record out of arbitrary bytes, as recovery does.
pub(super) fn parse_any(bytes: &[u8]) -> Option<DecodedRecord> {
    let (header, rest) = bytes.split_at_checked(RECORD_HEADER_BYTES)?;
    let header = RecordHeader::parse(header)?;
    let payload = rest.get(..usize::try_from(header.len).ok()?)?;
    // Decode before verifying the checksum, so that a fuzzer reaches the decoder.
    let decoded = decode(&header, payload).ok();
    if header.matches(seed(0, 0), payload) { decoded } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn normal(len: usize) -> Entry {
        Entry {
            log_id: log_id(3, 7),
            payload: EntryPayload::Normal(Record(Bytes::from(vec![9; len]))),
        }
    }

    #[test]
    fn every_record_kind_round_trips() {
        let entry = normal(5);
        let blank = Entry { log_id: log_id(1, 0), payload: EntryPayload::Blank };
        let vote = Vote::new_committed(4, u64::MAX);
        let id = log_id(2, 11);
        let cases = [
            (PendingRecord::entry(&entry), DecodedRecord::Entry(entry.clone())),
            (PendingRecord::entry(&blank), DecodedRecord::Entry(blank.clone())),
            (PendingRecord::vote(&vote), DecodedRecord::Vote(vote)),
            (
                PendingRecord::control(RecordKind::TruncateAfter, None),
                DecodedRecord::TruncateAfter(None),
            ),
            (
                PendingRecord::control(RecordKind::TruncateAfter, Some(&id)),
                DecodedRecord::TruncateAfter(Some(id)),
            ),
            (
                PendingRecord::control(RecordKind::Committed, Some(&id)),
                DecodedRecord::Committed(Some(id)),
            ),
            (PendingRecord::control(RecordKind::Purged, Some(&id)), DecodedRecord::Purged(id)),
            (PendingRecord::control(RecordKind::Seal, None), DecodedRecord::Seal),
        ];
        for (pending, decoded) in cases {
            let mut bytes = Vec::new();
            let len = pending.encode_into(&mut bytes, seed(0, 0), 77);
            assert_eq!(bytes.len(), RECORD_HEADER_BYTES + len as usize);
            assert_eq!(parse_any(&bytes), Some(decoded));
        }
    }

    #[test]
    fn checksum_detects_every_flipped_bit() {
        let mut bytes = Vec::new();
        PendingRecord::entry(&normal(40)).encode_into(&mut bytes, seed(0, 0), 1);
        // Add the zeros that follow a record in a segment, so that a corrupted, larger length still
        // finds bytes to read.
        bytes.extend_from_slice(&[0; 64]);
        for bit in 0..(bytes.len() - 64) * 8 {
            let mut bytes = bytes.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(parse_any(&bytes), None, "bit {bit}");
        }
    }

    #[test]
    fn record_of_another_segment_is_rejected() {
        let mut bytes = Vec::new();
        PendingRecord::entry(&normal(1)).encode_into(&mut bytes, seed(5, 0), 1);
        assert_eq!(parse_any(&bytes), None);
    }
}
