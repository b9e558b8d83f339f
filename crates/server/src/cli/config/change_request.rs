//! The changes that the CLI sends to `POST /quorate/v1/changes`.

use quorate_core::model::policy::{POLICY_DATA_ID, POLICY_GROUP};
use serde::{Deserialize, Serialize};

use super::current::CurrentConfig;
use super::metadata::{FileMetadata, content_type_for};
use crate::api::native_types::config::ConfigName;
use crate::cli::lenient_serde::or_default;
use crate::cli::output::plain_text;
use crate::cli::resource_name::ResourceName;

pub(in crate::cli) const CHANGES_PATH: &str = "/quorate/v1/changes";

/// The request body. The server rejects unknown fields, so unused ones are omitted.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(in crate::cli) struct ChangeBatch<'a> {
    pub(in crate::cli) changes: &'a [ConfigChange],
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::cli) wait_for_listeners: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::cli) note: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::cli) emergency: Option<&'a str>,
}

/// A compare-and-set change of one configuration.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "lowercase", rename_all_fields = "camelCase")]
pub(in crate::cli) enum ConfigChange {
    Publish(Box<ConfigPublish>),
    Remove {
        #[serde(flatten)]
        name: ConfigName,
        expected_md5: Option<String>,
    },
}

impl ConfigChange {
    /// Deletes a configuration if it has `expected_md5`, or unconditionally for `None`.
    pub(in crate::cli) fn remove(name: &ResourceName, expected_md5: Option<String>) -> Self {
        Self::Remove { name: name.into(), expected_md5 }
    }

    /// Returns whether the change publishes a namespace's policy.
    pub(in crate::cli) fn publishes_policy(&self) -> bool {
        self.as_publish()
            .is_some_and(|it| it.name.group == POLICY_GROUP && it.name.data_id == POLICY_DATA_ID)
    }

    pub(super) fn as_publish(&self) -> Option<&ConfigPublish> {
        match self {
            Self::Publish(publish) => Some(publish),
            Self::Remove { .. } => None,
        }
    }
}

/// A publish with all of its metadata.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub(in crate::cli) struct ConfigPublish {
    #[serde(flatten)]
    pub(super) name: ConfigName,
    pub(in crate::cli) content: String,
    #[serde(flatten)]
    metadata: FileMetadata,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::cli) expected_md5: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::cli) only: Option<&'static str>,
}

impl ConfigPublish {
    /// Builds a publish that replaces the version whose MD5 is `expected_md5`, or that creates the
    /// configuration if that is `None`. The publish clears every metadata field that is not set.
    pub(super) fn new(
        name: &ResourceName,
        content: String,
        mut metadata: FileMetadata,
        expected_md5: Option<String>,
    ) -> Self {
        for field in metadata.fields_mut() {
            field.get_or_insert_default();
        }
        let only = expected_md5.is_none().then_some("new");
        Self { name: name.into(), content, metadata, expected_md5, only }
    }

    pub(super) fn content_type(&self) -> &str {
        self.metadata.content_type.as_deref().unwrap_or_default()
    }
}

impl From<ConfigPublish> for ConfigChange {
    fn from(publish: ConfigPublish) -> Self {
        Self::Publish(Box::new(publish))
    }
}

/// The server's response to a dry run, which checks a publish without storing it.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(in crate::cli) struct DryRunOutcome {
    #[serde(deserialize_with = "or_default")]
    outcome: String,
    #[serde(deserialize_with = "or_default")]
    reason: Option<String>,
    #[serde(deserialize_with = "or_default")]
    pub(super) is_blocked_by_policy: bool,
}

impl DryRunOutcome {
    /// Returns the reason why the server would reject the publish, if it would.
    pub(in crate::cli) fn rejection(&self) -> Option<String> {
        (self.outcome == "refuse").then(|| plain_text(&self.reason))
    }
}

/// Builds a compare-and-set publish that replaces `current`. Metadata not set in `metadata` is kept.
pub(in crate::cli) fn publish(
    name: &ResourceName,
    content: &str,
    metadata: &FileMetadata,
    current: &CurrentConfig,
) -> ConfigPublish {
    let mut metadata = metadata.clone().or(current.metadata());
    if metadata.content_type.as_deref().is_none_or(str::is_empty) {
        metadata.content_type = Some(content_type_for(&name.name).to_owned());
    }
    ConfigPublish::new(name, content.to_owned(), metadata, current.reported_md5.clone())
}

/// Returns true if a publish would change neither the content nor the metadata.
pub(in crate::cli) fn is_up_to_date(
    content: &str,
    metadata: &FileMetadata,
    current: &CurrentConfig,
) -> bool {
    let stored = current.metadata();
    let mut fields = metadata.fields().into_iter().zip(stored.fields());
    current.content() == Some(content)
        && fields.all(|((_, new), (_, old))| new.is_none_or(|new| new == old.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn publish_keeps_metadata_that_is_not_set() {
        let name = ResourceName::new("dev", "G", "a.yaml");
        let current: CurrentConfig = serde_json::from_value(json!({"content": "a: 1", "md5": "0f",
            "type": "text", "desc": "d", "configTags": null, "appName": "", "schema": "s"}))
        .unwrap();
        let metadata = FileMetadata { tags: Some("t".to_owned()), ..FileMetadata::default() };
        assert_eq!(
            json!(ConfigChange::from(publish(&name, "a: 2", &metadata, &current))),
            json!({"publish": {"namespace": "dev", "group": "G", "dataId": "a.yaml",
                "content": "a: 2", "type": "text", "description": "d", "tags": "t", "app": "",
                "use": "", "effect": "", "schema": "s", "encryptedDataKey": "", "expectedMd5": "0f"}})
        );
        assert!(is_up_to_date("a: 1", &FileMetadata::default(), &current));
        assert!(!is_up_to_date("a: 1", &metadata, &current));
        let new = publish(&name, "a: 2", &FileMetadata::default(), &CurrentConfig::default());
        assert_eq!((new.content_type(), new.only), ("yaml", Some("new")));
    }
}
