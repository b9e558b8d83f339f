//! Config history: one entry per publish or removal, from feature level 3.
//!
//! As in Nacos, an entry stores the new content for a creation, the *previous* content for an
//! update, and the deleted content for a removal. It shares the config's allocation until it is
//! written to disk; see [`crate::store::HistoryEntry`]. Apply enforces [`MAX_VERSIONS`] per config.
//! The leader periodically proposes [`TrimHistory`] to enforce an age limit and a lower version limit,
//! and [`crate::command::Command::EvictHistory`] to enforce the size limits.

mod summary;

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

pub(crate) use self::summary::HistorySummary;
use super::config::ConfigEntry;
use super::gray::GrayRelease;
use crate::content::Md5;
use crate::key::GroupKey;
use crate::proposal::{Cause, WriteSource};
use crate::proto::fields::{self, WireField};
use crate::proto::{self, RecordError};
use crate::time::{LogTime, Revision};

/// Maximum history entries per config, including those of its gray releases. The oldest is evicted.
pub const MAX_VERSIONS: usize = 100;
/// Maximum total size of the history, counting each entry's payload plus [`OVERHEAD_BYTES`].
pub const MAX_BYTES: u64 = 1024 * 1024 * 1024;
/// Bytes that each history entry counts against `MAX_BYTES` in addition to its payload. The value
/// exceeds the real disk overhead, in order to cap the history at about 500,000 entries: each also
/// uses about 200 bytes of memory.
pub const OVERHEAD_BYTES: u64 = 2048;
/// Minimum feature level at which history is recorded.
pub const LEVEL: u32 = 3;
/// Minimum feature level at which the state records the [`HistoryFloor`].
pub(crate) const RECORDED_FLOOR_LEVEL: u32 = 9;
/// Minimum feature level at which size limits evict from the largest namespace, and each namespace
/// has its own floor. Below it, they evict the oldest entries of the cluster.
pub const NAMESPACE_FLOOR_LEVEL: u32 = 11;
/// Maximum number of namespaces with their own floor, because clients choose the names. Beyond it,
/// the oldest floor applies to all namespaces.
pub const MAX_NAMESPACE_FLOORS: usize = 256;
/// Maximum length of a write's note, in characters. That is at most 1 KiB, so [`OVERHEAD_BYTES`]
/// accounts for the note's size.
pub const MAX_NOTE_CHARS: usize = 256;

/// A removed history entry that limits how far back the history reaches. Floors are ordered by ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct HistoryFloor {
    /// The entry's ID.
    pub id: u64,
    /// The entry's revision.
    pub revision: Revision,
    /// The time of the entry's write.
    pub time: LogTime,
}

/// The lowest per-config version limit that has removed history entries. A config with fewer
/// entries than that has lost none to a version limit, even if the limit was raised again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LowestVersionLimit {
    /// The revision at which the cluster reached feature level 9. Earlier limits are unknown.
    pub since: Revision,
    /// The limit, at most [`MAX_VERSIONS`].
    pub versions: u64,
}

/// The type of write that a history entry records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// A creation (Nacos's `opType` `I`). The entry stores the new content.
    Insert,
    /// An update (Nacos's `opType` `U`). The entry stores the previous content.
    Update,
    /// A removal (Nacos's `opType` `D`). The entry stores the deleted content.
    Delete,
}

impl Operation {
    /// Returns the Nacos `opType` letter.
    #[must_use]
    pub const fn op_type(self) -> &'static str {
        match self {
            Self::Insert => "I",
            Self::Update => "U",
            Self::Delete => "D",
        }
    }

    const fn code(self) -> u32 {
        match self {
            Self::Insert => 0,
            Self::Update => 1,
            Self::Delete => 2,
        }
    }

    const fn from_code(code: u32) -> Option<Self> {
        match code {
            0 => Some(Self::Insert),
            1 => Some(Self::Update),
            2 => Some(Self::Delete),
            _ => None,
        }
    }
}

/// The payload of a history entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HistoryPayload {
    /// The formal content and its metadata.
    Formal(ConfigEntry),
    /// A gray release.
    Gray(Arc<GrayRelease>),
}

impl HistoryPayload {
    /// Returns the content.
    #[must_use]
    pub fn content(&self) -> Bytes {
        match self {
            Self::Formal(config) => config.content(),
            Self::Gray(gray) => gray.content.clone(),
        }
    }

    /// Returns the MD5 of the content.
    #[must_use]
    pub fn md5(&self) -> Md5 {
        match self {
            Self::Formal(config) => config.md5(),
            Self::Gray(gray) => gray.md5,
        }
    }

    /// Returns the gray release's name, or `None` for formal content.
    #[must_use]
    pub fn gray_name(&self) -> Option<&str> {
        match self {
            Self::Formal(_) => None,
            Self::Gray(gray) => Some(&gray.name),
        }
    }
}

/// A complete history entry, including its payload. Immutable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryRecord {
    /// The cluster-wide sequential ID, starting at 1. Nacos calls it `nid`.
    pub id: u64,
    /// The config's key.
    pub key: GroupKey,
    /// The type of write.
    pub operation: Operation,
    /// The recorded content and metadata.
    pub payload: HistoryPayload,
    /// The author's user name, IP address and note.
    pub source: WriteSource,
    /// Whether the write was a plain publish or removal, an import, a clone or a rollback.
    pub cause: Cause,
    /// The revision of the command. All entries of an atomic change share it.
    pub revision: Revision,
    /// The time of the write, by the leader's clock.
    pub time: LogTime,
    /// The number of history entries that the same command wrote, including this one, or 0 if
    /// unknown.
    pub parts: u32,
}

impl HistoryRecord {
    /// Appends the entry's row to `out`.
    pub(crate) fn encode_row(&self, out: &mut Vec<u8>) {
        use WireField::{Absent, Number};
        let Self { id, key, operation, payload, source, cause, revision, time, parts } = self;
        let (datum, encoded);
        let (formal, gray) = match payload {
            HistoryPayload::Formal(config) => {
                datum = config.wire_fields();
                (WireField::Message(&datum), Absent)
            }
            HistoryPayload::Gray(gray) => {
                encoded = gray.to_wire().encode_to_vec();
                (Absent, WireField::Encoded(&encoded))
            }
        };
        let (cause, cause_of) = cause.code();
        let history = [
            Number(*id),
            WireField::string(key.as_str()),
            Number(operation.code().into()),
            formal,
            gray,
            WireField::string(&source.user),
            WireField::string(&source.ip),
            Number(cause.into()),
            Number(cause_of),
            Number(revision.0),
            Number(time.0),
            Number((*parts).into()),
            WireField::string(&source.note),
        ];
        let row = [Absent, Absent, Absent, WireField::Message(&history)];
        out.reserve(fields::encoded_len(&row));
        fields::encode(&row, out);
    }
}

/// A command that removes old history entries, oldest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TrimHistory {
    /// Removes entries written before this time.
    pub before: LogTime,
    /// Also removes all but the newest `versions` entries of each config. 0 disables this rule.
    pub versions: u32,
    /// Maximum number of entries that the command removes.
    pub limit: u32,
}

impl TrimHistory {
    pub(crate) const fn to_wire(self) -> proto::TrimHistory {
        let Self { before, versions, limit } = self;
        proto::TrimHistory { before_ms: before.0, versions, limit }
    }

    pub(crate) const fn from_wire(trim: proto::TrimHistory) -> Self {
        let proto::TrimHistory { before_ms, versions, limit } = trim;
        Self { before: LogTime(before_ms), versions, limit }
    }
}

/// Maximum length of each name of a history entry in the audit log.
pub(crate) const MAX_NAME_BYTES: usize = 1024;

/// Truncates a name to [`MAX_NAME_BYTES`].
pub(crate) fn bounded(name: &str) -> &str {
    name.split_at(name.floor_char_boundary(MAX_NAME_BYTES)).0
}

/// Encodes a history entry as a row.
pub(crate) fn row(history: &HistoryRecord) -> Bytes {
    let mut row = Vec::new();
    history.encode_row(&mut row);
    row.into()
}

/// Decodes a history entry from the bytes of a row.
pub(crate) fn decode(row: Bytes) -> Result<HistoryRecord, RecordError> {
    match proto::Row::decode(row)?.row {
        Some(proto::row::Row::History(row)) => from_row(row),
        _ => Err(RecordError::UnknownKind),
    }
}

/// Decodes a history entry from a parsed row.
pub(crate) fn from_row(row: proto::HistoryRow) -> Result<HistoryRecord, RecordError> {
    let payload = match (row.formal, row.gray) {
        (Some(config), None) => HistoryPayload::Formal(ConfigEntry::from_wire(config)?),
        (None, Some(gray)) => HistoryPayload::Gray(Arc::new(GrayRelease::from_wire(gray)?)),
        _ => return Err(RecordError::Field("kept")),
    };
    Ok(HistoryRecord {
        id: row.id,
        key: GroupKey::from_record(&row.key)?,
        operation: Operation::from_code(row.operation).ok_or(RecordError::Field("operation"))?,
        payload,
        source: WriteSource { user: row.writer_user, ip: row.writer_ip, note: row.note },
        cause: Cause::from_code(row.cause, row.cause_of)?,
        revision: Revision(row.revision),
        time: LogTime(row.time_ms),
        parts: row.parts,
    })
}
