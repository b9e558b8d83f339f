//! The stored form of a config, and the apply logic for publishing and removing it.

mod command;
mod stored;

use bytes::Bytes;
use prost::Message;
use triomphe::{Arc, ThinArc};

use crate::content::{ContentType, Md5};
use crate::key::GroupKey;
use crate::proposal::{ExpectedMd5, Outcome, Presence, Reply, WriteSource};
use crate::proto;
use crate::proto::fields::{self, WireField};
use crate::time::{LogTime, Revision};

pub use self::command::{ChangeItem, ConfigMetadata, Publish, Remove};
use self::stored::METADATA_FIELDS;
pub(crate) use self::stored::{BorrowedConfig, from_row, parse_row, row};

/// Content of at least this many bytes is prepared: copied into its config entry before the store
/// is locked. For smaller content, the extra lookup costs more than the copy.
const MIN_PREPARED_BYTES: usize = 16 * 1024;

/// Config entries prepared before the store is locked: one per large publish in a command, in
/// order.
pub(crate) type PreparedConfigs = std::vec::IntoIter<ConfigEntry>;

/// A stored config. Immutable: a change replaces it. Clones share the allocation.
///
/// The single allocation holds the fixed-size fields, the content, and then an encoded
/// [`StoredMetadata`], which long polls and plain reads do not need to decode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigEntry(ThinArc<FixedFields, u8>);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct FixedFields {
    content_bytes: u32,
    content_type: ContentType,
    /// Whether the metadata has an `encryptedDataKey`. Every read returns that key, and this flag
    /// avoids decoding the metadata when there is none.
    has_data_key: bool,
    pub(super) md5: Md5,
    pub(super) version: u64,
    create_revision: Revision,
    pub(super) modify_revision: Revision,
    modified: LogTime,
}

/// The decoded metadata of a stored config.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StoredMetadata {
    /// The name of the application that the config belongs to (Nacos's `appName`).
    pub app: String,
    /// The config's tags, comma-separated (Nacos's `config_tags`).
    pub tags: String,
    /// The config's description (Nacos's `desc`).
    pub description: String,
    /// Free text on what the config is used for (Nacos's `use`).
    pub used_for: String,
    /// Free text on the config's effect (Nacos's `effect`). Stored but not interpreted.
    pub effect: String,
    /// A schema for the content (Nacos's `schema`). Stored but not enforced.
    pub schema: String,
    /// The encrypted key of client-encrypted content (Nacos's `encryptedDataKey`), or empty.
    pub encrypted_data_key: String,
    /// The author of the last write.
    pub source: WriteSource,
}

/// The lengths of a config's variable fields, in bytes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TextLengths {
    /// The content and the metadata, without the author.
    pub(crate) data: usize,
    /// The author's name and address.
    pub(crate) author: usize,
}

/// Keeps a config entry alive so that a response can use its content without copying.
struct SharedContent(ConfigEntry);

impl AsRef<[u8]> for SharedContent {
    fn as_ref(&self) -> &[u8] {
        self.0.parts().0
    }
}

impl ConfigEntry {
    fn new(fixed: FixedFields, content: &[u8], metadata: &[u8]) -> Self {
        Self(ThinArc::from_header_and_slice(fixed, &[content, metadata].concat()))
    }

    fn fixed(&self) -> &FixedFields {
        &self.0.header.header
    }

    /// Returns the content and the encoded metadata.
    fn parts(&self) -> (&[u8], &[u8]) {
        self.0.slice.split_at_checked(self.content_bytes()).unwrap_or((&self.0.slice, &[]))
    }

    /// Returns the content without copying it.
    #[must_use]
    pub fn content(&self) -> Bytes {
        Bytes::from_owner(SharedContent(self.clone()))
    }

    /// Returns the content length in bytes.
    #[must_use]
    pub fn content_bytes(&self) -> usize {
        self.fixed().content_bytes as usize
    }

    /// Returns the size of the content and the metadata, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.0.slice.len()
    }

    fn metadata_lengths(&self) -> [usize; METADATA_FIELDS] {
        let length = |field: WireField<'_>| field.as_bytes().map_or(0, <[u8]>::len);
        fields::split(self.parts().1).map_or([0; METADATA_FIELDS], |all| all.map(length))
    }

    pub(crate) fn text_lengths(&self) -> TextLengths {
        let [metadata @ .., user, ip] = self.metadata_lengths();
        TextLengths {
            data: self.content_bytes() + metadata.iter().sum::<usize>(),
            author: user + ip,
        }
    }

    /// Returns the MD5 of the content.
    #[must_use]
    pub fn md5(&self) -> Md5 {
        self.fixed().md5
    }

    /// Returns the declared content type.
    #[must_use]
    pub fn content_type(&self) -> ContentType {
        self.fixed().content_type
    }

    /// Returns the version, which starts at 1 and increases with each publish. Nacos 1.x calls it
    /// the entry's `timestamp`.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.fixed().version
    }

    /// Returns the revision that created the config.
    #[must_use]
    pub fn create_revision(&self) -> Revision {
        self.fixed().create_revision
    }

    /// Returns the revision of the last write.
    #[must_use]
    pub fn modify_revision(&self) -> Revision {
        self.fixed().modify_revision
    }

    /// Returns the time of the last write, by the leader's clock.
    #[must_use]
    pub fn modified(&self) -> LogTime {
        self.fixed().modified
    }

    /// Decodes the metadata.
    #[must_use]
    pub fn detail(&self) -> StoredMetadata {
        // The default is never used: an entry is created only with valid metadata.
        let proto::ConfigDetail {
            app,
            tags,
            description,
            r#use,
            effect,
            schema,
            encrypted_data_key,
            writer_user,
            writer_ip,
        } = proto::ConfigDetail::decode(self.parts().1).unwrap_or_default();
        StoredMetadata {
            app,
            tags,
            description,
            used_for: r#use,
            effect,
            schema,
            encrypted_data_key,
            source: WriteSource::new(writer_user, writer_ip),
        }
    }

    /// Returns the encrypted key of client-encrypted content (Nacos's `encryptedDataKey`), or an
    /// empty string if there is none.
    #[must_use]
    pub fn encrypted_data_key(&self) -> String {
        if self.fixed().has_data_key { self.detail().encrypted_data_key } else { String::new() }
    }

    /// Returns the entry that results from applying `publish` to `before`. Reuses the allocation of
    /// `prepared` if possible.
    fn next(
        before: Option<&Self>,
        publish: &Publish,
        prepared: Option<Self>,
        revision: Revision,
        modified: LogTime,
    ) -> Self {
        let ConfigMetadata {
            app,
            tags,
            description,
            used_for,
            effect,
            schema,
            encrypted_data_key,
            keeps_type,
        } = &publish.metadata;
        let stored = before.filter(|_| app.is_none() || tags.is_none());
        let stored = stored.and_then(|before| fields::split(before.parts().1));
        let [stored_app, stored_tags, ..] = stored.unwrap_or([WireField::Absent; METADATA_FIELDS]);
        let metadata: [_; METADATA_FIELDS] = [
            app.as_deref().map_or(stored_app, WireField::string),
            tags.as_deref().map_or(stored_tags, WireField::string),
            WireField::string(description),
            WireField::string(used_for),
            WireField::string(effect),
            WireField::string(schema),
            WireField::string(encrypted_data_key),
            WireField::string(&publish.source.user),
            WireField::string(&publish.source.ip),
        ];
        let metadata = fields::encode_to_vec(&metadata);
        let fixed = FixedFields {
            content_bytes: content_bytes(&publish.content),
            content_type: before
                .filter(|_| *keeps_type)
                .map_or(publish.content_type, Self::content_type),
            has_data_key: !encrypted_data_key.is_empty(),
            md5: publish.md5,
            version: before.map_or(1, |before| before.version() + 1),
            create_revision: before.map_or(revision, Self::create_revision),
            modify_revision: revision,
            modified,
        };
        let reused = prepared.and_then(|prepared| prepared.finish_prepared(&fixed, &metadata));
        reused.unwrap_or_else(|| Self::new(fixed, &publish.content, &metadata))
    }

    /// Fills in a prepared entry with the fields known only at apply time. Returns `None` if its
    /// metadata is stale, which happens when the config changed after the entry was prepared.
    fn finish_prepared(mut self, fixed: &FixedFields, metadata: &[u8]) -> Option<Self> {
        let is_same = self.md5() == fixed.md5
            && self.fixed().content_bytes == fixed.content_bytes
            && self.parts().1 == metadata;
        if !is_same {
            return None;
        }
        let set = self.0.with_arc_mut(|entry| {
            *Arc::get_mut(entry)?.header_mut() = fixed.clone();
            Some(())
        });
        set.map(|()| self)
    }

    /// Returns the entry's contribution to the state hash. It hashes the content's MD5 instead of
    /// the content.
    pub(crate) fn digest(&self, key: &GroupKey) -> u128 {
        let (_, detail) = self.parts();
        let fixed = self.fixed();
        let mut buffer = Vec::with_capacity(key.as_str().len() + detail.len() + 64);
        buffer.extend_from_slice(key.as_str().as_bytes());
        buffer.push(0);
        buffer.extend_from_slice(&fixed.md5.0);
        buffer.push(fixed.content_type.code());
        for number in
            [fixed.version, fixed.create_revision.0, fixed.modify_revision.0, fixed.modified.0]
        {
            buffer.extend_from_slice(&number.to_be_bytes());
        }
        buffer.extend_from_slice(detail);
        u128::from_be_bytes(Md5::compute(&buffer).0)
    }
}

/// Returns the content length as a `u32`. Size limits keep content far below 4 GiB.
fn content_bytes(content: &[u8]) -> u32 {
    u32::try_from(content.len()).unwrap_or(u32::MAX)
}

/// Returns the lengths of the entry that `publish` would make of `before`, without building it.
pub(crate) fn text_lengths_after(before: Option<&ConfigEntry>, publish: &Publish) -> TextLengths {
    let ConfigMetadata {
        app,
        tags,
        description,
        used_for,
        effect,
        schema,
        encrypted_data_key,
        keeps_type: _,
    } = &publish.metadata;
    let [stored_app, stored_tags, ..] =
        before.map(ConfigEntry::metadata_lengths).unwrap_or_default();
    let replaced = [description, used_for, effect, schema, encrypted_data_key].map(String::len);
    let data = publish.content.len()
        + app.as_ref().map_or(stored_app, String::len)
        + tags.as_ref().map_or(stored_tags, String::len)
        + replaced.iter().sum::<usize>();
    TextLengths { data, author: publish.source.user.len() + publish.source.ip.len() }
}

/// Checks the preconditions of a write. Returns the outcome to reject it with, or `None` if they
/// hold.
pub(crate) fn check_preconditions(
    before: Option<&ConfigEntry>,
    expected: Option<ExpectedMd5>,
    presence: Presence,
) -> Option<Outcome> {
    match (before, expected, presence) {
        (Some(_), _, Presence::MustNotExist) => Some(Outcome::Exists),
        (None, _, Presence::MustExist) => Some(Outcome::Absent),
        (Some(before), Some(expected), _) if expected != ExpectedMd5::Digest(before.md5()) => {
            Some(Outcome::CasMismatch)
        }
        _ => None,
    }
}

/// Returns whether a publish is large enough for its config entry to be built before the store is
/// locked.
pub(crate) fn should_prepare(publish: &Publish) -> bool {
    publish.content.len() >= MIN_PREPARED_BYTES
}

/// Builds the entry for a publish from the current config, without the revision and time that apply
/// assigns.
pub(crate) fn prepare(before: Option<&ConfigEntry>, publish: &Publish) -> ConfigEntry {
    ConfigEntry::next(before, publish, None, Revision::default(), LogTime::default())
}

/// Applies a publish to `before`, the stored config if any. Returns the new entry, or `None` if a
/// precondition fails, and the reply.
pub(crate) fn publish(
    before: Option<&ConfigEntry>,
    publish: &Publish,
    prepared_configs: &mut PreparedConfigs,
    revision: Revision,
    time: LogTime,
) -> (Option<ConfigEntry>, Reply) {
    let prepared = if should_prepare(publish) { prepared_configs.next() } else { None };
    if let Some(outcome) = check_preconditions(before, publish.expected, publish.presence) {
        let version = before.map_or(0, ConfigEntry::version);
        return (None, Reply { revision, version, outcome });
    }
    let entry = ConfigEntry::next(before, publish, prepared, revision, time);
    let reply = Reply { revision, version: entry.version(), outcome: Outcome::Done };
    (Some(entry), reply)
}
