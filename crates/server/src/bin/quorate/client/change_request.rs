//! The changes that the CLI sends to `POST /quorate/v1/changes`.

use hyper::Method;
use quorate::api::native_types::applied::AppliedDigests;
use quorate::api::native_types::config::{ConfigName, ConfigSummary};
use quorate::api::params::PRECHECK_HEADER;
use quorate_core::content::Md5;
use quorate_core::model::policy::{POLICY_DATA_ID, POLICY_GROUP};
use serde::{Deserialize, Serialize};

use super::config_metadata::FileMetadata;
use super::current_config::CurrentConfig;
use super::lenient_serde::or_default;
use super::resource_name::ResourceName;
use super::response::check_response;
use super::{ApiClient, ApiResponse, FORM, JSON, OutgoingRequest};
use crate::terminal::output::plain_text;

pub(crate) const CHANGES_PATH: &str = "/quorate/v1/changes";

/// Maximum number of changes in one atomic write.
pub(crate) const MAX_CHANGES: usize = 1000;

/// Maximum content bytes in a batch of several changes. Well below the server's request size limit.
pub(crate) const MAX_BATCH_BYTES: usize = 16 << 20;

/// Maximum content bytes in a rollout of several changes. The server's 8 MiB include the metadata.
const MAX_ROLLOUT_BYTES: usize = 6 << 20;

/// The request body. The server rejects unknown fields, so unused ones are omitted.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ChangeBatch<'a> {
    pub(crate) changes: &'a [ConfigChange],
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) wait_for_listeners: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) note: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) emergency: Option<&'a str>,
}

/// A compare-and-set change of one configuration.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "lowercase", rename_all_fields = "camelCase")]
pub(crate) enum ConfigChange {
    Publish(Box<ConfigPublish>),
    Remove {
        #[serde(flatten)]
        name: ConfigName,
        expected_md5: Option<String>,
        /// Whether the change also deletes the apply record.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        forget_applied: bool,
    },
}

impl ConfigChange {
    /// Deletes a configuration if it has `expected_md5`, or unconditionally for `None`.
    pub(crate) fn remove(name: &ResourceName, expected_md5: Option<String>) -> Self {
        Self::Remove { name: name.into(), expected_md5, forget_applied: false }
    }

    /// Returns whether the change publishes a namespace's policy.
    pub(crate) fn publishes_policy(&self) -> bool {
        self.as_publish()
            .is_some_and(|it| it.name.group == POLICY_GROUP && it.name.data_id == POLICY_DATA_ID)
    }

    pub(crate) fn name(&self) -> ResourceName {
        match self {
            Self::Publish(publish) => ResourceName::from(&publish.name),
            Self::Remove { name, .. } => ResourceName::from(name),
        }
    }

    pub(crate) fn as_publish(&self) -> Option<&ConfigPublish> {
        match self {
            Self::Publish(publish) => Some(publish),
            Self::Remove { .. } => None,
        }
    }
}

/// A publish with all of its metadata.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ConfigPublish {
    #[serde(flatten)]
    pub(crate) name: ConfigName,
    pub(crate) content: String,
    #[serde(flatten)]
    metadata: FileMetadata,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) expected_md5: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) only: Option<&'static str>,
    /// The apply record that the change also writes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) applied: Option<AppliedDigests>,
}

impl ConfigPublish {
    /// Builds a publish that replaces the version whose MD5 is `expected_md5`, or that creates the
    /// configuration if that is `None`. The publish clears every metadata field that is not set.
    pub(crate) fn new(
        name: &ResourceName,
        content: String,
        mut metadata: FileMetadata,
        expected_md5: Option<String>,
    ) -> Self {
        for field in metadata.fields_mut() {
            field.get_or_insert_default();
        }
        let only = expected_md5.is_none().then_some("new");
        Self { name: name.into(), content, metadata, expected_md5, only, applied: None }
    }

    /// Makes the publish create its configuration.
    pub(crate) fn into_creation(self) -> Self {
        Self { expected_md5: None, only: Some("new"), ..self }
    }

    pub(crate) fn content_type(&self) -> &str {
        self.metadata.content_type.as_deref().unwrap_or_default()
    }
}

impl From<ConfigPublish> for ConfigChange {
    fn from(publish: ConfigPublish) -> Self {
        Self::Publish(Box::new(publish))
    }
}

/// The response to the dry run of Nacos's publish route.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct DryRunOutcome {
    #[serde(deserialize_with = "or_default")]
    outcome: String,
    #[serde(deserialize_with = "or_default")]
    reason: Option<String>,
}

impl DryRunOutcome {
    /// Returns the reason why the server would reject the publish, if it would.
    pub(crate) fn rejection(&self) -> Option<String> {
        (self.outcome == "refuse").then(|| plain_text(&self.reason))
    }
}

/// The reason for a request that may write, which decides how the audit log records it.
#[derive(Clone, Copy)]
pub(crate) enum RequestPurpose {
    /// The user has asked for this write or this dry run.
    Requested,
    /// The request is a dry run that precedes a real write.
    Precheck,
}

impl RequestPurpose {
    /// Returns the purpose of a dry run, given whether the user has passed `--dry-run`.
    pub(crate) const fn of_dry_run(is_requested: bool) -> Self {
        if is_requested { Self::Requested } else { Self::Precheck }
    }

    const fn headers(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Requested => &[],
            Self::Precheck => &[(PRECHECK_HEADER, "true")],
        }
    }
}

impl ApiClient {
    /// Sends a write or its dry run.
    pub(crate) async fn post_for(
        &self,
        purpose: RequestPurpose,
        path: &str,
        body: &impl Serialize,
    ) -> anyhow::Result<ApiResponse> {
        let body = serde_json::to_vec(body)?.into();
        let headers = purpose.headers();
        self.send(&OutgoingRequest {
            method: Method::POST,
            path,
            content_type: JSON,
            body,
            headers,
        })
        .await
    }

    /// Fails with the server's denial unless the user may write a configuration. Changes nothing.
    pub(crate) async fn check_write_permission(
        &self,
        name: &ResourceName,
        purpose: RequestPurpose,
    ) -> anyhow::Result<()> {
        let request = OutgoingRequest {
            method: Method::POST,
            path: "/v3/console/cs/config?dry-run=true",
            content_type: FORM,
            body: format!("{}&content=probe", name.v3_query("dataId")).into(),
            headers: purpose.headers(),
        };
        Ok(check_response(&self.send(&request).await?)?)
    }
}

/// Builds a compare-and-set publish that replaces `current`. Metadata not set in `metadata` is kept.
pub(crate) fn publish(
    name: &ResourceName,
    content: &str,
    metadata: &FileMetadata,
    current: &CurrentConfig,
) -> ConfigPublish {
    let given = metadata.content_type.as_deref().filter(|it| !it.is_empty());
    let content_type = Some(given.unwrap_or_else(|| current.type_to_send(name)).to_owned());
    let metadata = FileMetadata { content_type, ..metadata.clone() }.or(current.metadata());
    ConfigPublish::new(name, content.to_owned(), metadata, current.reported_md5.clone())
}

/// Returns true if a publish would change neither the content nor the metadata.
pub(crate) fn is_up_to_date(
    content: &str,
    metadata: &FileMetadata,
    current: &CurrentConfig,
) -> bool {
    let stored = current.metadata();
    let mut fields = metadata.fields().into_iter().zip(stored.fields());
    current.content() == Some(content)
        && fields.all(|((_, new), (_, old))| new.is_none_or(|new| new == old.unwrap_or_default()))
}

/// Splits changes into batches that each fit in one request. If `is_atomic` is set, all changes
/// stay in one batch.
pub(crate) fn split_batches(changes: &[ConfigChange], is_atomic: bool) -> Vec<&[ConfigChange]> {
    if is_atomic {
        return Vec::from_iter(Some(changes).filter(|all| !all.is_empty()));
    }
    split_by_size(changes, MAX_BATCH_BYTES)
}

/// Splits changes into batches that each fit in one rollout, which changes one namespace. A policy
/// cannot be staged, so it gets its own.
pub(crate) fn split_rollouts(changes: &[ConfigChange]) -> Vec<&[ConfigChange]> {
    let group = |change: &ConfigChange| (change.name().namespace, change.publishes_policy());
    let groups = changes.chunk_by(|one, next| group(one) == group(next));
    groups.flat_map(|changes| split_by_size(changes, MAX_ROLLOUT_BYTES)).collect()
}

fn split_by_size(changes: &[ConfigChange], max_bytes: usize) -> Vec<&[ConfigChange]> {
    let mut batches = Vec::new();
    let mut start = 0;
    let mut bytes = 0;
    for (at, change) in changes.iter().enumerate() {
        let size = change.as_publish().map_or(0, |publish| publish.content.len());
        if at > start && (at - start == MAX_CHANGES || bytes + size > max_bytes) {
            batches.extend(changes.get(start..at));
            start = at;
            bytes = 0;
        }
        bytes += size;
    }
    batches.extend(changes.get(start..).filter(|rest| !rest.is_empty()));
    batches
}

/// Returns whether a row of the configuration list proves that a publish would change nothing. Rows
/// omit some metadata, so `false` means only that the full configuration must be compared.
pub(crate) fn row_matches(row: &ConfigSummary, content: &str, metadata: &FileMetadata) -> bool {
    let listed = FileMetadata::from_summary(row);
    let mut fields = metadata.fields().into_iter().zip(listed.fields());
    row.md5 == Some(Md5::compute(content.as_bytes()).to_string())
        && fields.all(|((_, new), (_, listed))| new.is_none() || new == listed)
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
                "content": "a: 2", "type": "", "description": "d", "tags": "t", "app": "",
                "use": "", "effect": "", "schema": "s", "encryptedDataKey": "", "expectedMd5": "0f"}})
        );
        assert!(is_up_to_date("a: 1", &FileMetadata::default(), &current));
        assert!(!is_up_to_date("a: 1", &metadata, &current));
        let new = publish(&name, "a: 2", &FileMetadata::default(), &CurrentConfig::default());
        assert_eq!((new.content_type(), new.only), ("yaml", Some("new")));
    }

    #[test]
    fn split_batches_respects_count_and_size_limits() {
        let changes = |sizes: &[usize]| -> Vec<ConfigChange> {
            let name = ResourceName::new("public", "G", "a");
            let change = |size: &usize| {
                ConfigPublish::new(&name, "x".repeat(*size), FileMetadata::default(), None).into()
            };
            sizes.iter().map(change).collect()
        };
        let lengths = |sizes: &[usize], is_atomic| {
            split_batches(&changes(sizes), is_atomic)
                .iter()
                .map(|part| part.len())
                .collect::<Vec<_>>()
        };
        assert_eq!(lengths(&[1; 2500], false), [1000, 1000, 500]);
        assert_eq!(lengths(&[MAX_BATCH_BYTES, 1, MAX_BATCH_BYTES - 1, 1], false), [1, 2, 1]);
        assert_eq!(lengths(&[MAX_BATCH_BYTES, 1], true), [2]);
        assert!(lengths(&[], false).is_empty());
    }
}
