//! The protocol-independent publish request, and conversions of config metadata.

use bytes::Bytes;
use quorate_core::command::{
    Cause, ChangeItem, Command, Describe, ExpectedMd5, Presence, Publish, PublishGray, Writer,
};
use quorate_core::content::{ContentType, Md5};
use quorate_core::key::GroupKey;
use quorate_core::kind::config::ConfigDatum;
use quorate_core::kind::gray::Rule;

use crate::access::{Allowed, Write};
use crate::archive::Item;

/// A publish request with a validated key and content.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct PublishRequest {
    pub(crate) key: Allowed<Write, GroupKey>,
    /// The content in its own exact-size allocation, because the log and the store retain it.
    pub(crate) content: Bytes,
    /// MD5 of `content`.
    pub(crate) md5: Md5,
    /// The declared content type.
    pub(crate) content_type: ContentType,
    /// The config metadata. [`super::config::check_fields`] checks its limits.
    pub(crate) describe: Describe,
    /// The author.
    pub(crate) writer: Writer,
    /// The expected MD5 for compare-and-set.
    pub(crate) expected: Option<ExpectedMd5>,
    /// The targeting rule of a gray release, or `None` for a formal publish.
    pub(crate) rule: Option<Rule>,
    /// Whether the config must or must not exist.
    pub(crate) presence: Presence,
    /// The kind of operation to record in the history.
    pub(crate) cause: Cause,
}

impl PublishRequest {
    /// Creates an unconditional formal publish without metadata.
    pub(crate) fn new(key: Allowed<Write, GroupKey>, content: Bytes, writer: Writer) -> Self {
        let md5 = Md5::of(&content);
        Self::known(key, (content, md5), ContentType::default(), writer)
    }

    /// Like [`Self::new`], but with a known MD5 and content type.
    fn known(
        key: Allowed<Write, GroupKey>,
        (content, md5): (Bytes, Md5),
        content_type: ContentType,
        writer: Writer,
    ) -> Self {
        Self {
            key,
            content,
            md5,
            content_type,
            describe: Describe::default(),
            writer,
            expected: None,
            rule: None,
            presence: Presence::Any,
            cause: Cause::Publish,
        }
    }

    /// Creates a request with the content and type of an existing config.
    pub(crate) fn copy_of(
        key: Allowed<Write, GroupKey>,
        datum: &ConfigDatum,
        writer: Writer,
    ) -> Self {
        // Copy the content, which is a slice of the stored entry's larger allocation.
        let content = Bytes::copy_from_slice(&datum.content());
        Self::known(key, (content, datum.md5()), datum.content_type(), writer)
    }

    /// Returns whether validation uses the stored content type. That is the case for a request
    /// without a type, and for a gray release.
    pub(crate) const fn needs_held_type(&self) -> bool {
        self.describe.keeps_type || self.rule.is_some()
    }

    /// Converts the request to the command to propose.
    pub(crate) fn into_command(mut self) -> Command {
        let Some(rule) = self.rule.take() else {
            return Command::Publish(self.into_publish());
        };
        let PublishRequest { key, content, md5, describe, writer, expected, .. } = self;
        let Describe { app, encrypted_data_key, .. } = describe;
        Command::PublishGray(PublishGray {
            key: key.into_key(),
            rule,
            content,
            md5,
            app,
            encrypted_data_key,
            writer,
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
            describe,
            writer,
            expected,
            rule: _,
            presence,
            cause,
        } = self;
        let key = key.into_key();
        Publish { key, content, md5, content_type, describe, writer, expected, presence, cause }
    }
}

/// Converts publish requests to the parts of an atomic change.
pub(crate) fn items(requests: Vec<PublishRequest>) -> Allowed<Write, Vec<ChangeItem>> {
    let items = requests.into_iter().map(|it| ChangeItem::Publish(it.into_publish()));
    Allowed::by_server(items.collect())
}

/// Returns all metadata of a stored config.
pub(crate) fn described(datum: &ConfigDatum) -> Describe {
    let detail = datum.detail();
    Describe {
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

/// Returns the metadata that a clone keeps, which excludes tags, use, effect and schema.
pub(crate) fn cloned(datum: &ConfigDatum) -> Describe {
    let (used_for, effect, schema) = Default::default();
    Describe { tags: None, used_for, effect, schema, ..described(datum) }
}

/// Converts a config to an archive item.
pub(crate) fn archived(key: &GroupKey, datum: &ConfigDatum) -> Item {
    let Describe { app, tags, description, encrypted_data_key, .. } = described(datum);
    Item {
        group: key.group().to_owned(),
        data_id: key.data_id().to_owned(),
        content: datum.content(),
        kind: datum.content_type().as_str().to_owned(),
        app,
        tags,
        description,
        encrypted_data_key,
    }
}

/// Splits an archive item into content, type and metadata.
pub(crate) fn unarchived(item: Item) -> (Bytes, ContentType, Describe) {
    let Item { group: _, data_id: _, content, kind, app, tags, description, encrypted_data_key } =
        item;
    let describe = Describe { app, tags, description, encrypted_data_key, ..Describe::default() };
    (content, ContentType::parse_or_text(&kind), describe)
}

/// Reads a request's content type, if it is valid, and its metadata. `text` looks up a parameter,
/// and `tags` is the protocol's name for the tags parameter.
pub(crate) fn read_described<E>(
    tags: &str,
    text: impl Fn(&str) -> Result<Option<String>, E>,
) -> Result<(Option<ContentType>, Describe), E> {
    let content_type = text("type")?.and_then(|name| ContentType::parse(&name));
    let describe = Describe {
        app: text("appName")?.map(|app| if app.trim().is_empty() { String::new() } else { app }),
        tags: text(tags)?,
        description: text("desc")?.unwrap_or_default(),
        used_for: text("use")?.unwrap_or_default(),
        effect: text("effect")?.unwrap_or_default(),
        schema: text("schema")?.unwrap_or_default(),
        encrypted_data_key: text("encryptedDataKey")?.unwrap_or_default(),
        keeps_type: content_type.is_none(),
    };
    Ok((content_type, describe))
}

/// Returns the gray release rule for a request's beta IPs or tag. Beta IPs take precedence.
pub(crate) fn rule(beta_ips: Option<&str>, tag: Option<&str>) -> Option<Rule> {
    let filled = |text: Option<&str>| text.filter(|text| !text.trim().is_empty()).map(Box::from);
    let beta = filled(beta_ips).map(Rule::Beta);
    beta.or_else(|| filled(tag).map(|tag: Box<str>| Rule::Tag(tag.trim().into())))
}
