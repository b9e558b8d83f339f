//! The metadata of a configuration, and the `about.toml` file that stores it in a directory.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use quorate::api::native_types::config::ConfigSummary;
use quorate::codec::archive::ArchiveItem;
use quorate_core::content::ContentType;
use serde::{Deserialize, Deserializer, Serialize, de};

use super::resource_name::ResourceName;
use crate::terminal::text_file;

/// The name of the metadata file at the root of a directory.
pub(crate) const METADATA_FILE: &str = "about.toml";

/// The metadata of a configuration. In a publish, a field that is `None` keeps its stored value.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(crate) struct FileMetadata {
    #[serde(rename = "type")]
    pub(crate) content_type: Option<String>,
    pub(crate) description: Option<String>,
    /// The tags, separated by commas.
    #[serde(default, deserialize_with = "deserialize_tags")]
    pub(crate) tags: Option<String>,
    pub(crate) app: Option<String>,
    pub r#use: Option<String>,
    pub(crate) effect: Option<String>,
    pub(crate) schema: Option<String>,
    /// The key that clients need to decrypt the content.
    pub(crate) encrypted_data_key: Option<String>,
}

impl FileMetadata {
    /// Returns each field with its name in the Nacos API.
    pub(crate) fn fields(&self) -> [(&'static str, Option<&str>); 8] {
        [
            ("type", self.content_type.as_deref()),
            ("desc", self.description.as_deref()),
            ("configTags", self.tags.as_deref()),
            ("appName", self.app.as_deref()),
            ("use", self.r#use.as_deref()),
            ("effect", self.effect.as_deref()),
            ("schema", self.schema.as_deref()),
            ("encryptedDataKey", self.encrypted_data_key.as_deref()),
        ]
    }

    pub(crate) const fn fields_mut(&mut self) -> [&mut Option<String>; 8] {
        let Self {
            content_type,
            description,
            tags,
            app,
            r#use,
            effect,
            schema,
            encrypted_data_key,
        } = self;
        [content_type, description, tags, app, r#use, effect, schema, encrypted_data_key]
    }

    /// Fills the fields that are not set from `fallback`.
    pub(crate) fn or(mut self, mut fallback: Self) -> Self {
        for (field, fallback) in self.fields_mut().into_iter().zip(fallback.fields_mut()) {
            *field = field.take().or(fallback.take());
        }
        self
    }

    /// Returns the metadata from a row of the configuration list, which has only some of the
    /// fields.
    pub(crate) fn from_summary(row: &ConfigSummary) -> Self {
        Self {
            content_type: Some(row.r#type.clone()),
            description: Some(row.description.clone()),
            tags: Some(row.tags.clone()),
            app: Some(row.app.clone()),
            ..Self::default()
        }
    }

    /// Returns the metadata of an archive entry.
    pub(crate) fn from_archive(item: ArchiveItem) -> Self {
        let non_empty = |text: String| Some(text).filter(|text| !text.is_empty());
        Self {
            content_type: ContentType::parse_alias(&item.kind).map(|it| it.as_str().to_owned()),
            description: non_empty(item.description),
            tags: item.tags,
            app: item.app,
            encrypted_data_key: non_empty(item.encrypted_data_key),
            ..Self::default()
        }
    }
}

/// Accepts both `"db,eu"` and `["db", "eu"]`.
fn deserialize_tags<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "expected a string or an array of strings")]
    enum Tags {
        Joined(String),
        List(Vec<String>),
    }
    match Option::<Tags>::deserialize(deserializer)? {
        None => Ok(None),
        Some(Tags::Joined(tags)) => Ok(Some(tags)),
        Some(Tags::List(tags)) => match tags.iter().find(|tag| tag.contains(',')) {
            Some(tag) => Err(de::Error::custom(format!(
                "the tag {tag:?} contains a comma; list each tag separately"
            ))),
            None => Ok(Some(tags.join(","))),
        },
    }
}

/// The sections of [`METADATA_FILE`], keyed by the relative path of the file that each describes.
#[derive(Debug, Default, Deserialize)]
#[serde(transparent)]
pub(crate) struct MetadataFile(BTreeMap<String, FileMetadata>);

impl MetadataFile {
    /// Reads the file in `directory`. A missing file has no sections.
    pub(crate) fn read(directory: &Path) -> Result<Self> {
        let path = directory.join(METADATA_FILE);
        if !path.exists() {
            return Ok(Self::default());
        }
        let text = text_file::read_unicode(&path)?;
        toml::from_str(&text).with_context(|| format!("invalid {}", path.display()))
    }

    /// Writes the file in `directory`, unless it would be new and empty.
    pub(crate) fn write(&self, directory: &Path) -> Result<()> {
        let path = directory.join(METADATA_FILE);
        if self.0.is_empty() && !path.exists() {
            return Ok(());
        }
        fs::write(&path, toml::to_string(&self.0)?)
            .with_context(|| format!("cannot write {}", path.display()))
    }

    /// Replaces the section of a configuration. Empty metadata removes the section.
    pub(crate) fn set(&mut self, name: &ResourceName, metadata: FileMetadata) {
        if metadata == FileMetadata::default() {
            self.0.remove(&name.to_string());
        } else {
            self.0.insert(name.to_string(), metadata);
        }
    }

    /// Removes the section of a file and returns it.
    pub(crate) fn take(&mut self, path: &str) -> FileMetadata {
        self.0.remove(path).unwrap_or_default()
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }
}

/// Returns the content type that the extension of a data ID implies.
pub(crate) fn content_type_for(name: &str) -> &'static str {
    ContentType::from_extension(name).as_str()
}
