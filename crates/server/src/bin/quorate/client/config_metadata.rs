//! The metadata of a configuration, and the `about.toml` file that stores it in a directory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fmt, fs};

use anyhow::{Context as _, Result, bail, ensure};
use quorate::api::native_types::config::ConfigSummary;
use quorate::codec::archive::ArchiveItem;
use quorate_core::content::ContentType;
use serde::{Deserialize, Deserializer, Serialize, de};

use super::resource_pattern::ResourceNamePattern;
use crate::terminal::text_file;

/// The name of the metadata file at the root of a directory.
pub(crate) const METADATA_FILE: &str = "about.toml";

/// The section of [`METADATA_FILE`] that lists the configurations that the directory does not manage.
pub(crate) const UNMANAGED_SECTION: &str = "unmanaged";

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

/// The content of [`METADATA_FILE`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct MetadataFile {
    /// The sections, keyed by the relative path of the file that each describes.
    sections: BTreeMap<String, FileMetadata>,
    unmanaged: Vec<ResourceNamePattern>,
}

/// The fields of [`UNMANAGED_SECTION`].
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct UnmanagedSection {
    patterns: Vec<String>,
}

impl<'de> Deserialize<'de> for MetadataFile {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(SectionVisitor)
    }
}

/// Reads one section at a time, so that an error has the position of its section.
struct SectionVisitor;

impl<'de> de::Visitor<'de> for SectionVisitor {
    type Value = MetadataFile;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a table of sections")
    }

    fn visit_map<A: de::MapAccess<'de>>(self, mut map: A) -> Result<MetadataFile, A::Error> {
        let mut file = MetadataFile::default();
        while let Some(key) = map.next_key::<String>()? {
            if key == UNMANAGED_SECTION {
                let added = file.add_unmanaged(map.next_value()?);
                added.map_err(|error| de::Error::custom(format_args!("[{key}]: {error:#}")))?;
            } else {
                file.sections.insert(key, map.next_value()?);
            }
        }
        Ok(file)
    }
}

impl MetadataFile {
    fn add_unmanaged(&mut self, section: toml::Value) -> Result<()> {
        ensure!(
            section.is_table(),
            "expected a section with a line such as patterns = [\"*/*/secrets.yaml\"]"
        );
        // A flat directory can have a file with the name of the section.
        if let Ok(metadata) = section.clone().try_into::<FileMetadata>() {
            self.sections.insert(UNMANAGED_SECTION.to_owned(), metadata);
            return Ok(());
        }
        let UnmanagedSection { patterns } = section.try_into()?;
        self.unmanaged =
            patterns.iter().map(|it| ResourceNamePattern::parse(it)).collect::<Result<_>>()?;
        Ok(())
    }

    /// Returns the files in `directory` that have the name [`METADATA_FILE`], in any case.
    pub(crate) fn find(directory: &Path) -> Vec<PathBuf> {
        let mut paths: Vec<_> = match fs::read_dir(directory) {
            Ok(entries) => entries
                .flatten()
                .filter(|entry| entry.file_name().eq_ignore_ascii_case(METADATA_FILE))
                .map(|entry| entry.path())
                .collect(),
            // The files of a directory that cannot be listed may still be readable.
            Err(_) => vec![directory.join(METADATA_FILE)],
        };
        paths.retain(|path| path.is_file());
        paths
    }

    /// Returns the path of the file in `directory`, which need not exist.
    pub(crate) fn path_in(directory: &Path) -> Result<PathBuf> {
        match &Self::find(directory)[..] {
            [] => Ok(directory.join(METADATA_FILE)),
            [path] => Ok(path.clone()),
            [a, b, ..] => bail!("found both {} and {}; merge them", a.display(), b.display()),
        }
    }

    /// Reads the file. A missing file has no sections.
    pub(crate) fn read(path: &Path) -> Result<Self> {
        if !path.exists() {
            return Ok(Self::default());
        }
        let text = text_file::read_unicode(path)?;
        toml::from_str(&text).with_context(|| format!("invalid {}", path.display()))
    }

    /// Parses a text without the sections whose keys are foreign, even if these are invalid.
    pub(crate) fn parse_without(text: &str, is_foreign: impl Fn(&str) -> bool) -> Result<Self> {
        let mut file = match toml::from_str::<Self>(text) {
            Ok(file) => file,
            // Only this first error has a line number.
            Err(error) => {
                let table: toml::Table = toml::from_str(text)?;
                let own = table.into_iter().filter(|(key, _)| !is_foreign(key)).collect();
                toml::Value::Table(own).try_into::<Self>().map_err(|_| error)?
            }
        };
        file.sections.retain(|key, _| !is_foreign(key));
        Ok(file)
    }

    /// Returns the patterns of the configurations that the directory does not manage.
    pub(crate) fn unmanaged(&self) -> &[ResourceNamePattern] {
        &self.unmanaged
    }

    /// Removes the section of a file and returns it.
    pub(crate) fn take(&mut self, path: &str) -> FileMetadata {
        self.sections.remove(path).unwrap_or_default()
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &str> {
        self.sections.keys().map(String::as_str)
    }
}

/// Returns the content type that the extension of a data ID implies.
pub(crate) fn content_type_for(name: &str) -> &'static str {
    ContentType::from_extension(name).as_str()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_named_unmanaged_keeps_its_metadata() {
        let mut file: MetadataFile = toml::from_str("[unmanaged]\napp = 'shop'").unwrap();
        assert_eq!(file.take("unmanaged").app.as_deref(), Some("shop"));
    }
}
