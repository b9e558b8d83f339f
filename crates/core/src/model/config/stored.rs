//! The protobuf encoding of a stored config, as a row and inside a history entry.

use bytes::Bytes;
use prost::Message as _;

use super::{ConfigEntry, FixedFields, content_bytes};
use crate::content::ContentType;
use crate::key::GroupKey;
use crate::proto::fields::{self, WireField};
use crate::proto::{self, RecordError, md5_from_wire};
use crate::time::{LogTime, Revision};

/// The number of fields of `ConfigDetail` in `record.proto`.
pub(super) const METADATA_FIELDS: usize = 9;

/// A stored config that borrows from its encoded form.
#[derive(Debug)]
pub(crate) struct BorrowedConfig<'a> {
    pub(in crate::model) fixed: FixedFields,
    content: &'a [u8],
    metadata: &'a [u8],
}

impl<'a> BorrowedConfig<'a> {
    /// Reads a `ConfigDatum`. Returns `None` unless it is laid out as this release writes it.
    pub(crate) fn parse(datum: &'a [u8]) -> Option<Self> {
        let [content, md5, content_type, version, created, written, modified, metadata] =
            fields::split(datum)?;
        let content = content.as_bytes()?;
        let metadata = metadata.as_message()?;
        let mut strings = fields::split::<METADATA_FIELDS>(metadata)?;
        for field in &mut strings {
            *field = WireField::string(field.as_str()?);
        }
        // The state hash covers the encoded metadata, so only its shortest form can be reused.
        if fields::encoded_len(&strings) != metadata.len() {
            return None;
        }
        let [.., data_key, _user, _ip] = strings;
        let fixed = FixedFields {
            content_bytes: content_bytes(content),
            content_type: ContentType::from_code(content_type.as_u32()?),
            has_data_key: !data_key.as_bytes()?.is_empty(),
            md5: md5_from_wire(md5.as_bytes()?).ok()?,
            version: version.as_u64()?,
            create_revision: Revision(created.as_u64()?),
            modify_revision: Revision(written.as_u64()?),
            modified: LogTime(modified.as_u64()?),
        };
        Some(Self { fixed, content, metadata })
    }

    /// Returns the size of the content and the metadata, in bytes.
    pub(crate) const fn bytes(&self) -> usize {
        self.content.len() + self.metadata.len()
    }
}

impl ConfigEntry {
    /// Returns the fields of the entry's `ConfigDatum`.
    pub(crate) fn wire_fields(&self) -> [WireField<'_>; 8] {
        let (content, metadata) = self.parts();
        let FixedFields {
            content_bytes: _,
            content_type,
            has_data_key: _,
            md5,
            version,
            create_revision,
            modify_revision,
            modified,
        } = self.fixed();
        [
            WireField::Bytes(content),
            WireField::Bytes(&md5.0),
            WireField::Number(content_type.code().into()),
            WireField::Number(*version),
            WireField::Number(create_revision.0),
            WireField::Number(modify_revision.0),
            WireField::Number(modified.0),
            WireField::Encoded(metadata),
        ]
    }

    pub(crate) fn from_wire(entry: proto::ConfigDatum) -> Result<Self, RecordError> {
        let detail = entry.detail.ok_or(RecordError::Field("detail"))?;
        let fixed = FixedFields {
            content_bytes: content_bytes(&entry.content),
            content_type: ContentType::from_code(entry.content_type),
            has_data_key: !detail.encrypted_data_key.is_empty(),
            md5: md5_from_wire(&entry.md5)?,
            version: entry.version,
            create_revision: Revision(entry.create_revision),
            modify_revision: Revision(entry.modify_revision),
            modified: LogTime(entry.modified_ms),
        };
        Ok(Self::new(fixed, &entry.content, &detail.encode_to_vec()))
    }
}

/// Encodes a config as a row for the disk and snapshots.
pub(crate) fn row(key: &GroupKey, entry: &ConfigEntry) -> Bytes {
    let datum = entry.wire_fields();
    let config = [WireField::string(key.as_str()), WireField::Message(&datum)];
    fields::encode_to_vec(&[WireField::Message(&config)]).into()
}

/// Decodes a config from a row.
pub(crate) fn from_row(row: proto::ConfigRow) -> Result<(GroupKey, ConfigEntry), RecordError> {
    let key = GroupKey::from_record(&row.key)?;
    let entry = ConfigEntry::from_wire(row.datum.ok_or(RecordError::Field("datum"))?)?;
    Ok((key, entry))
}

/// Decodes the output of [`row`] faster than [`from_row`]. Returns `None` for any other row, even a
/// valid one.
pub(crate) fn parse_row(row: &[u8]) -> Option<(GroupKey, ConfigEntry)> {
    let [config] = fields::split(row)?;
    let [key, datum] = fields::split(config.as_message()?)?;
    let BorrowedConfig { fixed, content, metadata } = BorrowedConfig::parse(datum.as_message()?)?;
    let key = GroupKey::from_record(key.as_str()?).ok()?;
    Some((key, ConfigEntry::new(fixed, content, metadata)))
}
