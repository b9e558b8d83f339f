//! The protocol-independent publish request, and conversions of config metadata.

use bytes::Bytes;
use quorate_core::command::{
    Cause, ChangeItem, Command, ConfigMetadata, ExpectedMd5, Presence, Publish, PublishGray,
    WriteSource,
};
use quorate_core::content::{ContentType, Md5};
use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;
use quorate_core::model::gray::GrayRule;
use quorate_raft::node::Node;

use super::validation::PublishedType;
use crate::auth::{Allowed, Write};
use crate::codec::archive::ArchiveItem;

/// A publish request with a validated key and content.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct PublishRequest {
    pub(crate) key: Allowed<Write, GroupKey>,
    /// The content. It must be an allocation of exactly its size, because the log and the store
    /// retain it, and a slice would keep a larger buffer alive.
    pub(crate) content: Bytes,
    /// MD5 of `content`.
    pub(crate) md5: Md5,
    /// The declared content type.
    pub(crate) content_type: ContentType,
    /// Whether the request declares no type, although it does not keep the stored one.
    pub(crate) lacks_type: bool,
    /// The config metadata. [`super::check_fields`] checks its limits.
    pub(crate) metadata: ConfigMetadata,
    /// The author of the change, as recorded in the history.
    pub(crate) write_source: WriteSource,
    /// The expected MD5 for compare-and-set.
    pub(crate) expected: Option<ExpectedMd5>,
    /// The targeting rule of a gray release, or `None` to publish the formal (non-gray) content.
    pub(crate) rule: Option<GrayRule>,
    /// Whether the config must or must not exist.
    pub(crate) presence: Presence,
    /// The kind of operation to record in the history.
    pub(crate) cause: Cause,
}

impl PublishRequest {
    /// Creates an unconditional formal publish without metadata.
    pub(crate) fn new(
        key: Allowed<Write, GroupKey>,
        content: Bytes,
        write_source: WriteSource,
    ) -> Self {
        let md5 = Md5::compute(&content);
        Self::with_md5(key, content, md5, ContentType::default(), write_source)
    }

    /// Like [`Self::new`], but with a known MD5 and content type.
    fn with_md5(
        key: Allowed<Write, GroupKey>,
        content: Bytes,
        md5: Md5,
        content_type: ContentType,
        write_source: WriteSource,
    ) -> Self {
        Self {
            key,
            content,
            md5,
            content_type,
            lacks_type: false,
            metadata: ConfigMetadata::default(),
            write_source,
            expected: None,
            rule: None,
            presence: Presence::Any,
            cause: Cause::Publish,
        }
    }

    /// Creates a request with the content and type of an existing config.
    pub(crate) fn copy_of(
        key: Allowed<Write, GroupKey>,
        entry: &ConfigEntry,
        write_source: WriteSource,
    ) -> Self {
        // Share the content, because a clone holds the requests for all its configs at once.
        Self::with_md5(key, entry.content(), entry.md5(), entry.content_type(), write_source)
    }

    /// Returns whether validation uses the stored content type. That is the case for a request
    /// without a type, and for a gray release.
    pub(crate) const fn needs_stored_type(&self) -> bool {
        self.metadata.keeps_type || self.rule.is_some()
    }

    /// Returns the type to validate. A gray release has none of its own, and takes the formal config's.
    pub(super) fn published_type(&self, node: &Node) -> PublishedType {
        let formal = self.rule.as_ref().and_then(|_| node.store().config(&self.key).0);
        let kind = formal.map_or(self.content_type, |formal| formal.content_type());
        let is_stated = !self.lacks_type && !self.metadata.keeps_type;
        PublishedType { kind, is_explicit: is_stated && kind == self.content_type }
    }

    /// Converts the request to the command to propose.
    pub(crate) fn into_command(mut self) -> Command {
        let Some(rule) = self.rule.take() else {
            return Command::Publish(self.into_publish());
        };
        let PublishRequest { key, content, md5, metadata, write_source, expected, .. } = self;
        let ConfigMetadata { app, encrypted_data_key, .. } = metadata;
        Command::PublishGray(PublishGray {
            key: key.into_key(),
            rule,
            content,
            md5,
            app,
            encrypted_data_key,
            source: write_source,
            expected,
        })
    }

    /// Converts the request to a formal publish, ignoring any rule.
    pub(crate) fn into_publish(self) -> Publish {
        let PublishRequest {
            key,
            content,
            md5,
            content_type,
            metadata,
            write_source,
            expected,
            rule: _,
            lacks_type: _,
            presence,
            cause,
        } = self;
        let key = key.into_key();
        Publish {
            key,
            content,
            md5,
            content_type,
            metadata,
            source: write_source,
            expected,
            presence,
            cause,
        }
    }
}

/// Converts publish requests to the items of one atomic change.
pub(crate) fn into_change_items(requests: Vec<PublishRequest>) -> Allowed<Write, Vec<ChangeItem>> {
    let into_change_items = requests.into_iter().map(|it| ChangeItem::Publish(it.into_publish()));
    Allowed::unchecked(into_change_items.collect())
}

/// Returns all metadata of a stored config.
pub(crate) fn stored_metadata(entry: &ConfigEntry) -> ConfigMetadata {
    let detail = entry.detail();
    ConfigMetadata {
        app: Some(detail.app),
        tags: Some(detail.tags),
        description: detail.description,
        used_for: detail.used_for,
        effect: detail.effect,
        schema: detail.schema,
        encrypted_data_key: detail.encrypted_data_key,
        keeps_type: false,
    }
}

/// Returns the metadata that a cloned config keeps: all but Nacos's `config_tags`, `use`, `effect`
/// and `schema` fields.
pub(crate) fn clone_metadata(entry: &ConfigEntry) -> ConfigMetadata {
    let (used_for, effect, schema) = Default::default();
    ConfigMetadata { tags: None, used_for, effect, schema, ..stored_metadata(entry) }
}

/// Converts a config to an item of an exported ZIP archive.
pub(crate) fn to_archive_item(key: &GroupKey, entry: &ConfigEntry) -> ArchiveItem {
    let ConfigMetadata { app, tags, description, encrypted_data_key, .. } = stored_metadata(entry);
    ArchiveItem {
        group: key.group().to_owned(),
        data_id: key.data_id().to_owned(),
        content: entry.content(),
        kind: entry.content_type().as_str().to_owned(),
        app,
        tags,
        description,
        encrypted_data_key,
    }
}

/// Splits an item of an imported ZIP archive into content, content type and metadata.
pub(crate) fn from_archive_item(item: ArchiveItem) -> (Bytes, ContentType, ConfigMetadata) {
    let ArchiveItem {
        group: _,
        data_id: _,
        content,
        kind,
        app,
        tags,
        description,
        encrypted_data_key,
    } = item;
    let keeps_type = ContentType::parse(&kind).is_none();
    let metadata = ConfigMetadata { keeps_type, ..ConfigMetadata::default() };
    let metadata = ConfigMetadata { app, tags, description, encrypted_data_key, ..metadata };
    (content, ContentType::parse_or_text(&kind), metadata)
}

/// Reads a request's content type, if it is valid, and its metadata. `text` returns the value of a
/// request parameter by name, and `tags` is the name of the tags parameter in this protocol.
pub(crate) fn read_metadata<E>(
    tags: &str,
    text: impl Fn(&str) -> Result<Option<String>, E>,
) -> Result<(Option<ContentType>, ConfigMetadata), E> {
    let content_type = text("type")?.and_then(|name| ContentType::parse(&name));
    let metadata = ConfigMetadata {
        app: text("appName")?.map(|app| if app.trim().is_empty() { String::new() } else { app }),
        tags: text(tags)?,
        description: text("desc")?.unwrap_or_default(),
        used_for: text("use")?.unwrap_or_default(),
        effect: text("effect")?.unwrap_or_default(),
        schema: text("schema")?.unwrap_or_default(),
        encrypted_data_key: text("encryptedDataKey")?.unwrap_or_default(),
        keeps_type: content_type.is_none(),
    };
    Ok((content_type, metadata))
}

/// Returns the gray release rule for a request's beta IPs or tag. Beta IPs take precedence.
pub(crate) fn rule(beta_ips: Option<&str>, tag: Option<&str>) -> Option<GrayRule> {
    let filled = |text: Option<&str>| text.filter(|text| !text.trim().is_empty()).map(Box::from);
    let beta = filled(beta_ips).map(GrayRule::Beta);
    beta.or_else(|| filled(tag).map(|tag: Box<str>| GrayRule::Tag(tag.trim().into())))
}
