//! Config commands and their protobuf encoding.

use bytes::Bytes;

use crate::content::{ContentType, Md5};
use crate::key::GroupKey;
use crate::proposal::{
    Cause, ExpectedMd5, Presence, WriteSource, expected_from_wire, expected_to_wire,
};
use crate::proto::{self, RecordError, md5_from_wire};

/// The config metadata in a publish command.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ConfigMetadata {
    /// The name of the config's application (Nacos's `appName`). `None` keeps the stored value.
    pub app: Option<String>,
    /// The comma-separated tags (Nacos's `config_tags`). `None` keeps the stored tags, and an empty
    /// string removes them.
    pub tags: Option<String>,
    /// The config's description (Nacos's `desc`). An empty string clears the stored value.
    pub description: String,
    /// Free text on what the config is used for (Nacos's `use`). An empty string clears it.
    pub used_for: String,
    /// Free text on the config's effect (Nacos's `effect`). An empty string clears it.
    pub effect: String,
    /// A schema for the content (Nacos's `schema`), which is not enforced. An empty string clears
    /// it.
    pub schema: String,
    /// The encrypted key of client-encrypted content (Nacos's `encryptedDataKey`), or empty.
    pub encrypted_data_key: String,
    /// Whether an existing config keeps its content type, because the request specified none.
    pub keeps_type: bool,
}

/// A command that creates or replaces one config.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Publish {
    /// The config to publish.
    pub key: GroupKey,
    /// The UTF-8 content, at most [`crate::content::MAX_CONTENT_UNITS`] UTF-16 code units long.
    pub content: Bytes,
    /// The MD5 of `content`, computed before proposing.
    pub md5: Md5,
    /// The content type. If [`ConfigMetadata::keeps_type`] is set, it applies only to a new config.
    pub content_type: ContentType,
    /// The config metadata.
    pub metadata: ConfigMetadata,
    /// The author of the write.
    pub source: WriteSource,
    /// For a compare-and-set, the MD5 that the stored content must have. Ignored if the config does
    /// not exist.
    pub expected: Option<ExpectedMd5>,
    /// Whether the config must or must not exist.
    pub presence: Presence,
    /// The kind of write that the history records: a plain publish, import, clone or rollback.
    pub cause: Cause,
}

impl Publish {
    pub(crate) fn to_wire(&self) -> proto::PublishConfig {
        let Self { key, content, md5, content_type, metadata, source, expected, presence, cause } =
            self;
        let (cause, cause_of) = cause.code();
        let ConfigMetadata {
            app,
            tags,
            description,
            used_for,
            effect,
            schema,
            encrypted_data_key,
            keeps_type,
        } = metadata.clone();
        proto::PublishConfig {
            key: key.as_str().to_owned(),
            content: content.clone(),
            md5: Bytes::copy_from_slice(&md5.0),
            content_type: u32::from(content_type.code()),
            app,
            tags,
            description,
            r#use: used_for,
            effect,
            schema,
            encrypted_data_key,
            writer_user: source.user.clone(),
            writer_ip: source.ip.clone(),
            expected_md5: expected_to_wire(*expected),
            only_new: *presence == Presence::MustNotExist,
            only_old: *presence == Presence::MustExist,
            cause,
            cause_of,
            keeps_type,
            note: source.note.clone(),
        }
    }

    pub(crate) fn from_wire(publish: proto::PublishConfig) -> Result<Self, RecordError> {
        Ok(Self {
            key: GroupKey::from_record(&publish.key)?,
            content: publish.content,
            md5: md5_from_wire(&publish.md5)?,
            content_type: ContentType::from_code(publish.content_type),
            metadata: ConfigMetadata {
                app: publish.app,
                tags: publish.tags,
                description: publish.description,
                used_for: publish.r#use,
                effect: publish.effect,
                schema: publish.schema,
                encrypted_data_key: publish.encrypted_data_key,
                keeps_type: publish.keeps_type,
            },
            source: WriteSource {
                user: publish.writer_user,
                ip: publish.writer_ip,
                note: publish.note,
            },
            expected: expected_from_wire(publish.expected_md5),
            presence: Presence::from_wire(publish.only_new, publish.only_old),
            cause: Cause::from_code(publish.cause, publish.cause_of)?,
        })
    }
}

/// A command that removes one config. Removing a missing config succeeds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Remove {
    /// The config to remove.
    pub key: GroupKey,
    /// The author of the write.
    pub source: WriteSource,
    /// For a compare-and-set, the MD5 that the stored content must have. Ignored if the config does
    /// not exist.
    pub expected: Option<ExpectedMd5>,
    /// Whether the config must exist.
    pub presence: Presence,
    /// The kind of write that the history records, such as a plain removal or a rollback.
    pub cause: Cause,
}

impl Remove {
    /// Creates an unconditional removal.
    #[must_use]
    pub const fn new(key: GroupKey, source: WriteSource) -> Self {
        Self { key, source, expected: None, presence: Presence::Any, cause: Cause::Publish }
    }

    pub(crate) fn to_wire(&self) -> proto::RemoveConfig {
        let Self { key, source, expected, presence, cause } = self;
        let (cause, cause_of) = cause.code();
        proto::RemoveConfig {
            key: key.as_str().to_owned(),
            writer_user: source.user.clone(),
            writer_ip: source.ip.clone(),
            expected_md5: expected_to_wire(*expected),
            only_old: *presence == Presence::MustExist,
            cause,
            cause_of,
            note: source.note.clone(),
        }
    }

    pub(crate) fn from_wire(remove: proto::RemoveConfig) -> Result<Self, RecordError> {
        Ok(Self {
            key: GroupKey::from_record(&remove.key)?,
            source: WriteSource {
                user: remove.writer_user,
                ip: remove.writer_ip,
                note: remove.note,
            },
            expected: expected_from_wire(remove.expected_md5),
            presence: Presence::from_wire(false, remove.only_old),
            cause: Cause::from_code(remove.cause, remove.cause_of)?,
        })
    }
}

/// One operation of an atomic multi-config change.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "most are publishes")]
pub enum ChangeItem {
    /// Publishes a config.
    Publish(Publish),
    /// Removes a config.
    Remove(Remove),
}

impl ChangeItem {
    /// Returns the key of the target config.
    #[must_use]
    pub const fn key(&self) -> &GroupKey {
        match self {
            Self::Publish(publish) => &publish.key,
            Self::Remove(remove) => &remove.key,
        }
    }

    /// Returns the author of the change.
    #[must_use]
    pub const fn source(&self) -> &WriteSource {
        match self {
            Self::Publish(publish) => &publish.source,
            Self::Remove(remove) => &remove.source,
        }
    }

    pub(crate) fn to_wire(&self) -> proto::ChangeItem {
        use crate::proto::change_item::Item;
        let item = match self {
            Self::Publish(publish) => Item::Publish(publish.to_wire()),
            Self::Remove(remove) => Item::Remove(remove.to_wire()),
        };
        proto::ChangeItem { item: Some(item) }
    }

    pub(crate) fn from_wire(item: proto::ChangeItem) -> Result<Self, RecordError> {
        use crate::proto::change_item::Item;
        Ok(match item.item.ok_or(RecordError::UnknownKind)? {
            Item::Publish(publish) => Self::Publish(Publish::from_wire(publish)?),
            Item::Remove(remove) => Self::Remove(Remove::from_wire(remove)?),
        })
    }
}
