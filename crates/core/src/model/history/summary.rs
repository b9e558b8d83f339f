//! The fields of a history entry that stay in memory or enter the state hash.

use super::{HistoryPayload, HistoryRecord, Operation};
use crate::content::Md5;
use crate::model::config::BorrowedConfig;
use crate::proposal::Cause;
use crate::proto::fields::{self, WireField};
use crate::time::{LogTime, Revision};

/// A history entry without its payload, borrowed from a [`HistoryRecord`] or from its row.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct HistorySummary<'a> {
    pub(crate) id: u64,
    pub(crate) key: &'a str,
    pub(crate) operation: Operation,
    pub(crate) gray_name: Option<&'a str>,
    pub(crate) revision: Revision,
    pub(crate) time: LogTime,
    /// The payload size in bytes.
    pub(crate) bytes: usize,
    /// The size of a gray release's rule, application name and encrypted data key, which `bytes`
    /// leaves out. A rule's IP address list can be far larger than the content.
    pub(crate) gray_metadata_bytes: usize,
    pub(crate) user: &'a str,
    ip: &'a str,
    note: &'a str,
    cause: Cause,
    payload_md5: Md5,
    payload_revision: Revision,
    payload_version: u64,
}

impl<'a> From<&'a HistoryRecord> for HistorySummary<'a> {
    fn from(record: &'a HistoryRecord) -> Self {
        // `parts` describes the command rather than this entry, so it is not hashed.
        let HistoryRecord { id, key, operation, payload, source, cause, revision, time, parts: _ } =
            record;
        let (bytes, gray_metadata_bytes, payload_revision, payload_version) = match payload {
            HistoryPayload::Formal(it) => (it.bytes(), 0, it.modify_revision(), it.version()),
            HistoryPayload::Gray(it) => {
                let metadata =
                    it.rule.expression().len() + it.app.len() + it.encrypted_data_key.len();
                (it.content.len(), metadata, it.modify_revision, it.version)
            }
        };
        Self {
            id: *id,
            key: key.as_str(),
            operation: *operation,
            gray_name: payload.gray_name(),
            revision: *revision,
            time: *time,
            bytes,
            gray_metadata_bytes,
            user: &source.user,
            ip: &source.ip,
            note: &source.note,
            cause: *cause,
            payload_md5: payload.md5(),
            payload_revision,
            payload_version,
        }
    }
}

impl<'a> HistorySummary<'a> {
    /// Reads the output of [`super::row`] for formal content, without copying the payload. Returns
    /// `None` for any other row, even a valid one. The key is not validated.
    pub(crate) fn parse_row(row: &'a [u8]) -> Option<Self> {
        use WireField::Absent;
        let [Absent, Absent, Absent, history] = fields::split(row)? else { return None };
        let history = fields::split::<13>(history.as_message()?)?;
        let [id, key, operation, formal, Absent, rest @ ..] = history else { return None };
        let [user, ip, cause, cause_of, revision, time, parts, note] = rest;
        let payload = BorrowedConfig::parse(formal.as_message()?)?;
        parts.as_u32()?;
        Some(Self {
            id: id.as_u64()?,
            key: key.as_str()?,
            operation: Operation::from_code(operation.as_u32()?)?,
            gray_name: None,
            revision: Revision(revision.as_u64()?),
            time: LogTime(time.as_u64()?),
            bytes: payload.bytes(),
            gray_metadata_bytes: 0,
            user: user.as_str()?,
            ip: ip.as_str()?,
            note: note.as_str()?,
            cause: Cause::from_code(cause.as_u32()?, cause_of.as_u64()?).ok()?,
            payload_md5: payload.fixed.md5,
            payload_revision: payload.fixed.modify_revision,
            payload_version: payload.fixed.version,
        })
    }

    /// Returns the entry's contribution to the state hash. Only the payload's MD5, version and
    /// revision are hashed, because the state hash already covered the whole payload while it was
    /// the current version.
    pub(crate) fn digest(&self) -> u128 {
        let (cause, cause_of) = self.cause.code();
        let mut buffer = Vec::with_capacity(256);
        for part in [self.key, self.user, self.ip, self.gray_name.unwrap_or_default()] {
            buffer.extend_from_slice(part.as_bytes());
            buffer.push(0);
        }
        buffer.extend_from_slice(&self.payload_md5.0);
        for number in [self.operation.code(), cause] {
            buffer.extend_from_slice(&number.to_be_bytes());
        }
        let written = self.payload_revision.0;
        let version = self.payload_version;
        for number in [self.id, cause_of, self.revision.0, self.time.0, written, version] {
            buffer.extend_from_slice(&number.to_be_bytes());
        }
        // An empty note adds no bytes, so entries from before feature level 8, which introduced
        // notes, keep their digest.
        buffer.extend_from_slice(self.note.as_bytes());
        u128::from_be_bytes(Md5::compute(&buffer).0)
    }
}
