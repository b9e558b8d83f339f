//! A publish as all dialects ask for it.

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

/// A publish whose key and content were checked.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct PublishRequest {
    /// Which configuration.
    pub(crate) key: Allowed<Write, GroupKey>,
    /// In an allocation of its own and of its size: it goes into the log and the store.
    pub(crate) content: Bytes,
    /// Of `content`.
    pub(crate) md5: Md5,
    /// Declared type.
    pub(crate) content_type: ContentType,
    /// Descriptive fields; their limits are checked by [`publish`].
    pub(crate) describe: Describe,
    /// Who asked.
    pub(crate) writer: Writer,
    /// For compare-and-set.
    pub(crate) expected: Option<ExpectedMd5>,
    /// For whom: everybody, or the clients inside a rule.
    pub(crate) rule: Option<Rule>,
    /// Whether it must exist.
    pub(crate) presence: Presence,
    /// Why.
    pub(crate) cause: Cause,
}

impl PublishRequest {
    /// A text for everybody, whatever is there, with nothing said about it.
    pub(crate) fn new(key: Allowed<Write, GroupKey>, content: Bytes, writer: Writer) -> Self {
        let md5 = Md5::of(&content);
        Self::known(key, (content, md5), ContentType::default(), writer)
    }

    /// The same for a content whose md5 is known.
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

    /// The content and type of a configuration that is there.
    pub(crate) fn copy_of(
        key: Allowed<Write, GroupKey>,
        datum: &ConfigDatum,
        writer: Writer,
    ) -> Self {
        // Of its own: the datum's content is a part of its allocation.
        let content = Bytes::copy_from_slice(&datum.content());
        Self::known(key, (content, datum.md5()), datum.content_type(), writer)
    }

    /// Whether it is checked by the type of what is there: it says none, or is a release, which has none.
    pub(crate) const fn needs_held_type(&self) -> bool {
        self.describe.keeps_type || self.rule.is_some()
    }

    /// What is proposed.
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

    /// The same for everybody, whatever its rule.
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

/// Several publishes as the parts of a change.
pub(crate) fn items(requests: Vec<PublishRequest>) -> Allowed<Write, Vec<ChangeItem>> {
    let items = requests.into_iter().map(|it| ChangeItem::Publish(it.into_publish()));
    Allowed::by_server(items.collect())
}

/// All that is said of a configuration that is there, for a copy.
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

/// What a clone keeps of it: not the tags, nor use, effect and schema.
pub(crate) fn cloned(datum: &ConfigDatum) -> Describe {
    let (used_for, effect, schema) = Default::default();
    Describe { tags: None, used_for, effect, schema, ..described(datum) }
}

/// A configuration as an archive has it.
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

/// The content that an archive has of a configuration, with its type and what is said of it.
pub(crate) fn unarchived(item: Item) -> (Bytes, ContentType, Describe) {
    let Item { group: _, data_id: _, content, kind, app, tags, description, encrypted_data_key } =
        item;
    let describe = Describe { app, tags, description, encrypted_data_key, ..Describe::default() };
    (content, ContentType::parse_or_text(&kind), describe)
}

/// The type that a publish says, if it says one that there is, and its descriptive fields. `text` gives what was
/// sent under a name; dialects call the tags differently.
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

/// The rule of a publish that names addresses, which go first, or a tag.
pub(crate) fn rule(beta_ips: Option<&str>, tag: Option<&str>) -> Option<Rule> {
    let filled = |text: Option<&str>| text.filter(|text| !text.trim().is_empty()).map(Box::from);
    let beta = filled(beta_ips).map(Rule::Beta);
    beta.or_else(|| filled(tag).map(|tag: Box<str>| Rule::Tag(tag.trim().into())))
}
