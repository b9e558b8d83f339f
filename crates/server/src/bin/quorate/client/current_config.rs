//! The current version of a configuration, as the Nacos API returns it.

use anyhow::{Result, ensure};
use quorate::api::native_types::batch_read::ConfigWithContent;
use quorate_core::content::Md5;
use serde::Deserialize;

use super::config_metadata::{FileMetadata, content_type_for};
use super::lenient_serde::or_default;
use super::resource_name::ResourceName;

/// The current version of a configuration. The default is a configuration that does not exist.
#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct CurrentConfig {
    #[serde(deserialize_with = "or_default")]
    pub(crate) content: Option<String>,
    /// The MD5 that the server reports.
    #[serde(rename = "md5", deserialize_with = "or_default")]
    pub(crate) reported_md5: Option<String>,
    #[serde(rename = "type", deserialize_with = "or_default")]
    pub(crate) content_type: Option<String>,
    #[serde(deserialize_with = "or_default")]
    desc: Option<String>,
    #[serde(deserialize_with = "or_default")]
    config_tags: Option<String>,
    #[serde(deserialize_with = "or_default")]
    app_name: Option<String>,
    #[serde(deserialize_with = "or_default")]
    r#use: Option<String>,
    #[serde(deserialize_with = "or_default")]
    effect: Option<String>,
    #[serde(deserialize_with = "or_default")]
    schema: Option<String>,
    #[serde(deserialize_with = "or_default")]
    pub(crate) encrypted_data_key: Option<String>,
    /// The time of the last change, in Unix milliseconds.
    #[serde(deserialize_with = "or_default")]
    pub(crate) modify_time: u64,
    /// The revision of the last change, or 0 if the Nacos route was read.
    #[serde(skip)]
    pub(crate) revision: u64,
}

/// Gives the same result as the Nacos route, which reports some empty fields as null.
impl From<ConfigWithContent> for CurrentConfig {
    fn from(config: ConfigWithContent) -> Self {
        let non_empty = |text: String| Some(text).filter(|text| !text.is_empty());
        Self {
            content: Some(config.content),
            reported_md5: Some(config.md5),
            content_type: Some(config.r#type),
            desc: non_empty(config.description),
            config_tags: non_empty(config.tags),
            app_name: Some(config.app),
            r#use: non_empty(config.r#use),
            effect: non_empty(config.effect),
            schema: non_empty(config.schema),
            encrypted_data_key: Some(config.encrypted_data_key),
            modify_time: config.time,
            revision: config.revision,
        }
    }
}

impl CurrentConfig {
    /// Returns the type for a publish in which the user gives none. A stored `text` is omitted, because
    /// sending it would skip the syntax check by extension. The server then keeps it.
    pub(crate) fn type_to_send(&self, name: &ResourceName) -> &str {
        match (self.content_type.as_deref().unwrap_or_default(), content_type_for(&name.name)) {
            ("", implied) => implied,
            ("text" | "unset", implied) if implied != "text" => "",
            (stored, _) => stored,
        }
    }

    /// Returns a version of which only the MD5 is known. If `md5` is `None`, it stands for a
    /// configuration that does not exist.
    pub(crate) fn with_md5(md5: Option<String>) -> Self {
        Self { reported_md5: md5, ..Self::default() }
    }

    /// Returns the content, or `None` if the configuration does not exist.
    pub(crate) fn content(&self) -> Option<&str> {
        self.content.as_deref()
    }

    fn content_md5(&self) -> Option<String> {
        self.content().map(|content| Md5::compute(content.as_bytes()).to_string())
    }

    /// Returns the MD5 of the stored content.
    pub(crate) fn md5(&self) -> Option<String> {
        self.reported_md5.clone().filter(|md5| !md5.is_empty()).or_else(|| self.content_md5())
    }

    pub(crate) fn has_data_key(&self) -> bool {
        self.encrypted_data_key.as_ref().is_some_and(|key| !key.is_empty())
    }

    /// Fails if the stored data key would stay on other content, which the server would then treat
    /// as encrypted and not validate. `content` is `None` if it is not known yet.
    pub(crate) fn check_keeps_data_key(
        &self,
        name: &ResourceName,
        content: Option<&str>,
    ) -> Result<()> {
        ensure!(
            !self.has_data_key() || self.content() == content,
            "{name} is encrypted, and its data key belongs to the current content. Publish through \
             an SDK with the encryption plugin, or use `config publish` or `config gray start` \
             with --data-key KEY for ciphertext, or --data-key '' for plaintext"
        );
        Ok(())
    }

    /// Returns true if a Nacos encryption plugin decrypted the content: there is a data key, and
    /// the content does not have the reported MD5.
    pub(crate) fn is_decrypted(&self) -> bool {
        self.has_data_key() && self.md5() != self.content_md5()
    }

    /// Returns the metadata exactly as the server reports it.
    pub(crate) fn metadata(&self) -> FileMetadata {
        FileMetadata {
            content_type: self.content_type.clone(),
            description: self.desc.clone(),
            tags: self.config_tags.clone(),
            app: self.app_name.clone(),
            r#use: self.r#use.clone(),
            effect: self.effect.clone(),
            schema: self.schema.clone(),
            encrypted_data_key: self.encrypted_data_key.clone(),
        }
    }

    /// Returns the metadata without empty fields, and without a type that the data ID implies.
    pub(crate) fn explicit_metadata(&self, name: &ResourceName) -> FileMetadata {
        let mut metadata = self.metadata();
        for field in metadata.fields_mut() {
            field.take_if(|text| text.is_empty());
        }
        metadata.content_type.take_if(|it| *it == content_type_for(&name.name));
        metadata
    }
}
