//! What is said of a content beside it.

use serde::{Deserialize, Serialize};

use super::config::Live;
use super::name::Name;
use crate::archive::Item;

/// What is said of a content. What is absent stays as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(crate) struct About {
    #[serde(rename = "type")]
    pub(crate) content_type: Option<String>,
    pub(crate) description: Option<String>,
    pub(crate) tags: Option<String>,
    pub(crate) app: Option<String>,
    pub(crate) r#use: Option<String>,
    pub(crate) effect: Option<String>,
    pub(crate) schema: Option<String>,
    /// Without it an encrypted content cannot be read.
    pub(crate) encrypted_data_key: Option<String>,
}

impl About {
    /// All of it by what routes call it: a publish, and the answer that shows a configuration.
    pub(in crate::administer) const fn said(
        &self,
    ) -> [(&Option<String>, &'static str, &'static str); 8] {
        [
            (&self.content_type, "type", "type"),
            (&self.description, "description", "desc"),
            (&self.tags, "tags", "configTags"),
            (&self.app, "app", "appName"),
            (&self.r#use, "use", "use"),
            (&self.effect, "effect", "effect"),
            (&self.schema, "schema", "schema"),
            (&self.encrypted_data_key, "encryptedDataKey", "encryptedDataKey"),
        ]
    }

    /// What is said of one that is live, but for what its name says.
    pub(in crate::administer) fn of(live: &Live, name: &Name) -> Self {
        let said = |key| live.text(key).filter(|text| !text.is_empty()).map(str::to_owned);
        Self {
            content_type: said("type").filter(|it| it != type_of(&name.name)),
            description: said("desc"),
            tags: said("configTags"),
            app: said("appName"),
            r#use: said("use"),
            effect: said("effect"),
            schema: said("schema"),
            encrypted_data_key: said("encryptedDataKey"),
        }
    }

    /// The same of one in an archive.
    pub(super) fn of_archived(item: Item) -> Self {
        let said = |text: String| Some(text).filter(|text| !text.is_empty());
        Self {
            content_type: said(item.kind).filter(|it| it != type_of(&item.data_id)),
            description: said(item.description),
            tags: item.tags,
            app: item.app,
            encrypted_data_key: said(item.encrypted_data_key),
            ..Self::default()
        }
    }
}

/// The types that a name's end tells.
pub(super) fn type_of(name: &str) -> &'static str {
    match name.rsplit_once('.').map(|(_, end)| end.to_ascii_lowercase()).as_deref() {
        Some("yaml" | "yml") => "yaml",
        Some("json") => "json",
        Some("properties") => "properties",
        Some("xml") => "xml",
        Some("html" | "htm") => "html",
        Some("toml") => "toml",
        _ => "text",
    }
}
