//! The content and metadata that a restore writes.

use bytes::Bytes;
use quorate_core::command::{Cause, ConfigMetadata, Presence, Publish, WriteSource};
use quorate_core::content::{ContentType, Md5};
use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;
use serde::{Deserialize, Serialize};

/// A version of a config, without its author and revisions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(extend("required" = ["content", "type"])))]
pub struct RestoredVersion {
    pub content: String,
    pub r#type: String,
    pub app: String,
    pub tags: String,
    pub description: String,
    pub r#use: String,
    pub effect: String,
    pub schema: String,
    pub encrypted_data_key: String,
}

impl From<&ConfigEntry> for RestoredVersion {
    fn from(entry: &ConfigEntry) -> Self {
        let detail = entry.detail();
        Self {
            content: String::from_utf8_lossy(&entry.content()).into_owned(),
            r#type: entry.content_type().as_str().to_owned(),
            app: detail.app,
            tags: detail.tags,
            description: detail.description,
            r#use: detail.used_for,
            effect: detail.effect,
            schema: detail.schema,
            encrypted_data_key: detail.encrypted_data_key,
        }
    }
}

impl RestoredVersion {
    /// Returns the JSON name and the value of each field.
    fn fields(&self) -> [(&'static str, &str); 9] {
        let Self {
            content,
            r#type,
            app,
            tags,
            description,
            r#use,
            effect,
            schema,
            encrypted_data_key,
        } = self;
        [
            ("content", content),
            ("type", r#type),
            ("app", app),
            ("tags", tags),
            ("description", description),
            ("use", r#use),
            ("effect", effect),
            ("schema", schema),
            ("encryptedDataKey", encrypted_data_key),
        ]
    }

    /// Returns the names of the fields that differ.
    pub(crate) fn differences(&self, other: &Self) -> Vec<String> {
        let pairs = self.fields().into_iter().zip(other.fields());
        pairs.filter(|(one, other)| one != other).map(|((name, _), _)| name.to_owned()).collect()
    }

    /// Returns the size of the content and the metadata.
    pub(crate) fn bytes(&self) -> usize {
        self.fields().iter().map(|(_, value)| value.len()).sum()
    }

    /// Converts the version to a publish that replaces all metadata.
    pub(crate) fn into_publish(self, key: GroupKey, source: WriteSource) -> Publish {
        let content = Bytes::from(self.content.into_bytes().into_boxed_slice());
        let metadata = ConfigMetadata {
            app: Some(self.app),
            tags: Some(self.tags),
            description: self.description,
            used_for: self.r#use,
            effect: self.effect,
            schema: self.schema,
            encrypted_data_key: self.encrypted_data_key,
            keeps_type: false,
        };
        Publish {
            key,
            md5: Md5::compute(&content),
            content,
            content_type: ContentType::parse_or_text(&self.r#type),
            metadata,
            source,
            expected: None,
            presence: Presence::Any,
            cause: Cause::Restore,
        }
    }
}
