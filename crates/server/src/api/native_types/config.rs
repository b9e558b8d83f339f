//! The responses of the native routes for configs, their history and events.

use quorate_core::key::GroupKey;
use serde::{Deserialize, Serialize};

use super::service::ServiceName;
use crate::domain::applications::clients::ItemSuggestion;
use crate::domain::applications::usage::observation::Observation;
use crate::domain::config::kind::ConfigKind;
use crate::domain::config::listener_clients::ListenerFacts;
use crate::domain::config::listeners::DeliveryReport;
use crate::domain::config::masking::rules::SecretPatterns;
use crate::domain::config::masking::versions::VersionView;
use crate::domain::config::omissions::Omission;
use crate::domain::config::redelivery::RedeliveryOffer;

/// The fields that identify a config.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ConfigName {
    pub namespace: String,
    pub group: String,
    pub data_id: String,
}

impl ConfigName {
    pub fn parts(&self) -> [&str; 3] {
        [&self.namespace, &self.group, &self.data_id]
    }
}

impl From<&GroupKey> for ConfigName {
    fn from(key: &GroupKey) -> Self {
        Self {
            namespace: key.namespace().to_owned(),
            group: key.group().to_owned(),
            data_id: key.data_id().to_owned(),
        }
    }
}

/// The response of `GET /quorate/v1/configs`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ConfigList<R = ConfigSummary> {
    pub(crate) total: Option<usize>,
    pub configs: Vec<R>,
    pub next: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unused: Option<UnusedBasis>,
}

/// The observation behind a list with the `unused` parameter.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct UnusedBasis {
    /// Whether the observation covers the whole requested period.
    pub is_conclusive: bool,
    #[serde(flatten)]
    pub observation: Observation,
}

/// The reason that a config is listed as unused. It repeats a part of [`UnusedBasis`], because
/// `config list --json` prints only the rows.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct UnusedEvidence {
    /// The time of the last read or listener, in Unix milliseconds.
    pub last_used: Option<u64>,
    pub(crate) observed_since: u64,
    pub(crate) is_conclusive: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ConfigSummary {
    #[serde(flatten)]
    pub name: ConfigName,
    /// The name of a [`ConfigKind`]. Older servers omit it.
    pub(crate) kind: String,
    pub r#type: String,
    /// `None`, like `bytes`, if the caller may see only the masked view.
    pub md5: Option<String>,
    pub bytes: Option<usize>,
    pub revision: u64,
    /// The config's numeric ID in the Nacos API, as a decimal string.
    pub(crate) number: String,
    /// The time of the last change, in Unix milliseconds.
    pub time: u64,
    pub user: String,
    pub(crate) address: String,
    pub app: String,
    pub tags: String,
    pub description: String,
    pub has_gray: bool,
    pub(crate) may_write: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unused: Option<UnusedEvidence>,
}

impl ConfigSummary {
    pub fn kind(&self) -> ConfigKind {
        ConfigKind::parse(&self.kind).unwrap_or_else(|| ConfigKind::by_name(self.name.parts()))
    }

    /// Returns whether the caller may read the content, and not only its masked view.
    pub const fn is_readable(&self) -> bool {
        self.md5.is_some()
    }
}

/// The response of `GET /quorate/v1/history`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct HistoryList<R = HistoryRow> {
    pub records: Vec<R>,
    pub next: Option<String>,
    /// The number of changes in the requested revision. Servers before 0.3.0 omit it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision_changes: Option<u64>,
    /// The result of the `at` parameter. Older servers ignore that parameter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version_at: Option<VersionAt>,
}

/// The location of the version that a config had at a revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "status", rename_all = "lowercase", rename_all_fields = "camelCase")]
pub enum VersionAt {
    /// The config has not been written since.
    Current,
    Stored {
        history_id: u64,
    },
    /// The config did not exist.
    Absent,
    /// The history no longer shows whether the config existed, or with which content.
    Trimmed,
    /// The history entry is corrupt on this node.
    Unreadable,
}

/// A history entry. The fields that cannot be read from a corrupt record are null.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct HistoryRow {
    #[serde(flatten)]
    pub name: ConfigName,
    /// The name of a [`ConfigKind`]. Older servers omit it.
    pub(crate) kind: String,
    /// The MCP server or agent that the config belongs to, if known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) registry_name: Option<String>,
    pub id: u64,
    pub operation: HistoryOperation,
    /// The name of the gray release that was changed. `None` for a change to the config itself.
    pub gray_name: Option<String>,
    /// The MD5 of the stored version.
    pub md5: Option<String>,
    pub(crate) r#type: Option<String>,
    pub(crate) bytes: Option<usize>,
    pub revision: u64,
    /// The time of the change, in Unix milliseconds.
    pub time: u64,
    pub user: Option<String>,
    pub address: Option<String>,
    pub(crate) cause: Option<String>,
    pub(crate) rollback_of: Option<u64>,
    /// The author's note on the change, or empty if there is none. Older servers omit this field.
    pub note: Option<String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HistoryOperation {
    Create,
    #[default]
    Update,
    Remove,
}

/// The response of `GET /quorate/v1/search`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct MatchList<R = SearchMatch> {
    pub matches: Vec<R>,
    /// The number of configs in this page whose content is hidden entirely, and was not searched.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unsearched: Option<usize>,
    pub next: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SearchMatch {
    #[serde(flatten)]
    pub name: ConfigName,
    pub(crate) r#type: String,
    /// The number of the matching line in the content. `None` if the match is in the data ID.
    pub line: Option<usize>,
    pub(crate) column: usize,
    pub before: String,
    pub r#match: String,
    pub after: String,
    /// Whether the line was truncated.
    pub(crate) is_cut: bool,
    /// Whether the masked view was searched. `line` and `column` then refer to that view.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_masked: bool,
}

/// The response of `GET /quorate/v1/configs/view`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ConfigView {
    #[serde(flatten)]
    pub(crate) name: ConfigName,
    #[serde(flatten)]
    pub version: VersionView,
    pub(crate) may_write: bool,
}

/// The response of `GET /quorate/v1/configs/masking`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MaskingInfo {
    /// `None` if the namespace has no masking rules.
    pub rules: Option<SecretPatterns>,
}

/// The response of `GET /quorate/v1/configs/clients`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ConfigListenerPage {
    pub total: usize,
    /// Number of clients that have the current content.
    pub current: usize,
    /// Number of nodes that did not respond.
    pub silent_nodes: usize,
    /// Whether `clients` was truncated at the limit.
    pub(crate) is_cut: bool,
    pub clients: Vec<ConfigListenerRow>,
    /// Whether the config does not exist, not even as a gray release.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_missing: bool,
    /// The closest match, if a missing config has listeners.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suggestion: Option<ItemSuggestion>,
}

/// The response of `GET /quorate/v1/suggestion`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ClosestMatch {
    pub suggestion: Option<ItemSuggestion>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ConfigListenerRow {
    pub address: String,
    pub app: String,
    pub(crate) tag: String,
    pub protocol: String,
    pub node: String,
    pub(crate) md5: Option<String>,
    pub is_current: bool,
    #[serde(flatten)]
    pub facts: ListenerFacts,
}

/// The response of `GET /quorate/v1/gray`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct GrayPage<R = GrayRow> {
    pub(crate) total: usize,
    pub releases: Vec<R>,
    pub next: Option<String>,
}

/// An active gray release. It has one of `addresses`, `tag` and `labels`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct GrayRow {
    #[serde(flatten)]
    pub config: ConfigName,
    /// The gray release's name: `beta`, `tag_<tag>` or `labels_<expression>`.
    pub name: String,
    pub addresses: Option<Vec<String>>,
    pub tag: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub labels: Option<String>,
    /// `None`, like `bytes`, if the caller may see only the masked view.
    pub md5: Option<String>,
    pub(crate) bytes: Option<usize>,
    pub(crate) revision: u64,
    /// The time of the last change, in Unix milliseconds.
    pub(crate) time: u64,
    pub(crate) user: String,
    pub(crate) address: String,
    pub(crate) may_write: bool,
}

/// The response of `GET /quorate/v1/gray/release`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct GrayWithContent {
    #[serde(flatten)]
    pub(crate) release: GrayRow,
    pub content: String,
    pub encrypted_data_key: String,
}

/// The body of `PUT /quorate/v1/gray/release`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct LabelReleaseRequest {
    /// A label expression.
    pub labels: String,
    pub content: String,
    #[serde(default)]
    pub encrypted_data_key: String,
    pub note: Option<String>,
    /// The author. An authenticated caller's name takes precedence.
    pub user: Option<String>,
}

/// The response of `PUT` and `DELETE /quorate/v1/gray/release`.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct GrayChangeResult {
    /// The gray release's name.
    pub(crate) name: String,
    pub(crate) revision: u64,
}

/// The response of `POST /quorate/v1/configs/check`.
#[derive(Debug, Serialize, Deserialize)]
pub struct SyntaxCheck<Warning = SyntaxProblem> {
    /// The first syntax error, or `None` if the content is well-formed.
    pub mistake: Option<SyntaxProblem>,
    /// The likely mistakes in well-formed content.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SyntaxProblem {
    pub line: usize,
    pub column: usize,
    pub text: String,
}

/// The response of `POST /quorate/v1/changes` and of a rollback.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ChangesResult {
    /// The revision at which the changes were applied. `None` only in the CLI's output, if there
    /// was nothing to change.
    pub revision: Option<u64>,
    pub(crate) changes: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub listeners: Option<DeliveryReport>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omissions: Vec<Omission>,
    /// After a rollback, the clients that had received the change.
    #[serde(default, rename = "restartAddresses", skip_serializing_if = "Vec::is_empty")]
    pub restart_addresses: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redelivery: Option<RedeliveryOffer>,
}

/// The response of `GET /quorate/v1/events`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct EventList {
    pub next: String,
    pub configs: Vec<ConfigEvent>,
    pub services: Vec<ServiceName>,
    /// The names of the resource lists that the client must reload completely, because the server
    /// cannot report their changes individually.
    pub again: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ConfigEvent {
    #[serde(flatten)]
    pub name: ConfigName,
    pub(crate) revision: u64,
}
