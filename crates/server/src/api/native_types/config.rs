//! The responses of the native routes for configs, their history and events.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::plan::PlanReport;
use super::service::ServiceName;
use crate::domain::clients::usage::observation::Observation;
use crate::domain::config::key_history::{OldestChange, SkippedChanges, TouchedKeys};
use crate::domain::config::listeners::DeliveryReport;
use crate::domain::config::masking::rules::SecretPatterns;
use crate::domain::config::masking::versions::VersionView;
use crate::domain::config::omissions::Omission;
use crate::domain::operation::config_kind::ConfigKind;
pub use crate::domain::operation::config_name::ConfigName;
use crate::domain::reports::clients::ItemSuggestion;
use crate::domain::reports::known_clients::{KnownClients, ListenerFacts};
use crate::domain::reports::reach::notes::HoldingGap;
use crate::domain::rollout::redelivery::RedeliveryOffer;

/// The fields that identify a config in a request.
// The handlers parse a `ConfigName`, and then reject an empty group or data ID.
#[cfg(test)]
#[derive(schemars::JsonSchema)]
#[schemars(rename_all = "camelCase")]
#[expect(dead_code, reason = "only the schema is used")]
pub(crate) struct RequestedConfig {
    #[schemars(default)]
    namespace: String,
    group: String,
    data_id: String,
}

/// The response of `GET /quorate/v1/configs`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Configs", !default))]
pub struct ConfigList<R = ConfigSummary> {
    /// Total number of matching configs. Null if after was sent.
    pub(crate) total: Option<usize>,
    pub configs: Vec<R>,
    /// Cursor to send as after for the next page, or null on the last page.
    pub next: Option<String>,
    /// Present with the unused parameter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unused: Option<UnusedBasis>,
}

/// The observation behind a list with the `unused` parameter.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct UnusedBasis {
    /// Whether the records cover the whole requested period.
    pub is_conclusive: bool,
    /// Present if the caller lacks r on some possible config in the requested namespace and group.
    /// It does not tell whether such a config exists.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_partial: bool,
    #[serde(flatten)]
    pub observation: Observation,
}

/// The reason that a config is listed as unused.
// It repeats a part of `UnusedBasis`, because `config list --json` prints only the rows.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct UnusedEvidence {
    /// The last read or listener. Unix time in milliseconds, or null if none is recorded.
    pub last_used: Option<u64>,
    /// Unix time in milliseconds from which every responding node has records.
    pub(crate) observed_since: u64,
    /// Whether the records cover the whole requested period.
    pub(crate) is_conclusive: bool,
}

/// A config without its content.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ConfigSummary {
    #[serde(flatten)]
    pub name: ConfigName,
    #[cfg_attr(test, schemars(with = "ConfigKind"))]
    pub(crate) kind: String,
    pub r#type: String,
    /// Null, like bytes, without read permission.
    pub md5: Option<String>,
    pub bytes: Option<usize>,
    /// Revision of the last change.
    pub revision: u64,
    /// Numeric config ID, as used in the ids parameter of Nacos's batch routes.
    pub(crate) number: String,
    /// Unix time in milliseconds.
    pub time: u64,
    /// Author of the last change.
    pub user: String,
    pub(crate) address: String,
    pub app: String,
    pub tags: String,
    pub description: String,
    /// Whether a gray release is active.
    pub has_gray: bool,
    /// Whether the caller has write permission on the config.
    pub(crate) may_write: bool,
    /// Present with the unused parameter.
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
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "History", !default))]
pub struct HistoryList<R = HistoryRow> {
    pub records: Vec<R>,
    /// Cursor to send as after for the next page, or null on the last page.
    pub next: Option<String>,
    /// Number of changes in the revision, including entries that have expired or that the caller
    /// cannot read. Present only with the revision parameter, when the page has an entry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision_changes: Option<u64>,
    /// Present with the key parameter, if keys were compared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub skipped: Option<SkippedChanges>,
    /// Present only with the at parameter, if the caller may see the config.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version_at: Option<VersionAt>,
    /// Present with the keys or key parameter, if the request names one config that has a history.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oldest: Option<OldestChange>,
    /// Present if the node was too busy to compare keys. The page then has every change, also with
    /// the key parameter, and its keys are unavailable.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_busy: bool,
}

/// The location of the version that a config had at a revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "status", rename_all = "lowercase", rename_all_fields = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(transform = crate::codec::json_schema::merge_variants))]
pub enum VersionAt {
    /// The config has not been written since.
    Current,
    /// The version is in the entry `historyId`.
    Stored { history_id: u64 },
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
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct HistoryRow {
    #[serde(flatten)]
    pub name: ConfigName,
    #[cfg_attr(test, schemars(with = "ConfigKind"))]
    pub(crate) kind: String,
    /// The MCP server or agent that the configuration belongs to, if known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) registry_name: Option<String>,
    pub id: u64,
    pub operation: HistoryOperation,
    /// The name of the gray release that was changed. Null for a change to the config itself.
    pub gray_name: Option<String>,
    /// MD5 of the content stored in the entry: the new content for a create, otherwise the previous
    /// content.
    pub md5: Option<String>,
    pub(crate) r#type: Option<String>,
    pub(crate) bytes: Option<usize>,
    pub revision: u64,
    /// Unix time in milliseconds.
    pub time: u64,
    pub user: Option<String>,
    pub address: Option<String>,
    #[cfg_attr(test, schemars(extend("enum" = [
        "publish", "import", "clone", "rollback", "restore", null,
    ])))]
    pub(crate) cause: Option<String>,
    pub(crate) rollback_of: Option<u64>,
    /// Empty if the change has no note.
    pub note: Option<String>,
    /// Present with the keys or key parameter, except for gray releases and content without keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub touched: Option<TouchedKeys>,
    /// The rollout that made the change, if it is still retained and the caller may see it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollout: Option<HistoryRollout>,
}

/// The rollout that made a change.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct HistoryRollout {
    pub id: u64,
    /// The users who approved it.
    pub approvers: Vec<String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum HistoryOperation {
    Create,
    #[default]
    Update,
    Remove,
}

/// The response of `GET /quorate/v1/configs/view`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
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
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "MaskingRules"))]
pub struct MaskingInfo {
    /// Null if the namespace has no QUORATE/secrets.json.
    pub rules: Option<SecretPatterns>,
}

/// The response of `GET /quorate/v1/configs/clients`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Clients"))]
pub struct ConfigListenerPage {
    pub total: usize,
    /// Number of listeners that have the current content.
    pub current: usize,
    /// Number of nodes that did not respond.
    pub silent_nodes: usize,
    /// Whether the list was truncated.
    pub(crate) is_cut: bool,
    pub clients: Vec<ConfigListenerRow>,
    /// All known running clients, whether they listen or not. Present with all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub known: Option<KnownClients>,
    /// The reasons why names, gray releases or clients that do not listen may be missing. Omitted if
    /// there are none.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub incomplete: BTreeSet<HoldingGap>,
    /// Whether the config does not exist, not even as a gray release.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_missing: bool,
    /// The closest match, if a missing config has listeners.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suggestion: Option<ItemSuggestion>,
}

/// The response of `GET /quorate/v1/suggestion`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ClosestMatch {
    pub suggestion: Option<ItemSuggestion>,
}

/// A client that listens to a config.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ConfigListenerRow {
    pub address: String,
    pub app: String,
    pub(crate) tag: String,
    #[cfg_attr(test, schemars(extend("enum" = ["http", "grpc"])))]
    pub protocol: String,
    pub node: String,
    /// MD5 of the client's content. Null if the client has none or the MD5 is unknown.
    pub(crate) md5: Option<String>,
    /// Whether the client has read the current version, or listens with its MD5.
    pub is_current: bool,
    #[serde(flatten)]
    pub facts: ListenerFacts,
}

/// The response of `GET /quorate/v1/gray`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "GrayReleases", !default))]
pub struct GrayPage<R = GrayRow> {
    pub(crate) total: usize,
    pub releases: Vec<R>,
    /// Cursor to send as after for the next page, or null on the last page.
    pub next: Option<String>,
}

/// An active gray release. It has one of `addresses`, `tag` and `labels`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "GrayRelease"))]
pub struct GrayRow {
    #[serde(flatten)]
    pub config: ConfigName,
    /// beta, tag_ followed by the tag, or labels_ followed by the label expression.
    pub name: String,
    pub addresses: Option<Vec<String>>,
    pub tag: Option<String>,
    /// Label expression. Present only for a release by label.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub labels: Option<String>,
    /// Null, like bytes, without read permission.
    pub md5: Option<String>,
    pub(crate) bytes: Option<usize>,
    pub(crate) revision: u64,
    /// Unix time in milliseconds.
    pub(crate) time: u64,
    pub(crate) user: String,
    /// The author's IP address.
    pub(crate) address: String,
    pub(crate) may_write: bool,
}

/// The response of `GET /quorate/v1/gray/release`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "GrayContent"))]
pub struct GrayWithContent {
    #[serde(flatten)]
    pub(crate) release: GrayRow,
    pub content: String,
    pub encrypted_data_key: String,
    /// Present with withBase=true.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub base: Option<GrayBase>,
}

/// The formal version that a gray release started from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct GrayBase {
    pub version: VersionAt,
    /// Revision of the later change that a promotion would overwrite. Null if the formal content is
    /// known to be that of the base or of the release.
    pub overwritten_revision: Option<u64>,
}

/// The body of `PUT /quorate/v1/gray/release`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LabelReleaseRequest {
    /// Label expression of at most 1 KiB, such as zone=a,b&&canary=yes.
    pub labels: String,
    pub content: String,
    /// Data key of content that the client encrypted.
    #[serde(default)]
    pub encrypted_data_key: String,
    /// Note for the history.
    pub note: Option<String>,
    /// Author for the history, if the caller is not authenticated.
    pub user: Option<String>,
}

/// The response of `PUT` and `DELETE /quorate/v1/gray/release`.
#[derive(Debug, Clone, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct GrayChangeResult {
    /// Name of the gray release.
    pub(crate) name: String,
    pub(crate) revision: u64,
}

/// The response of `POST /quorate/v1/configs/check`.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Checked"))]
pub struct SyntaxCheck<Warning = SyntaxProblem> {
    /// The first syntax error, or null if the content is well-formed.
    pub mistake: Option<SyntaxProblem>,
    /// Likely mistakes in well-formed content. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SyntaxProblem {
    /// Line number, starting at 1.
    pub line: usize,
    /// Column in UTF-16 code units, starting at 1.
    pub column: usize,
    pub text: String,
}

/// The response of `POST /quorate/v1/changes` and of a rollback.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Done"))]
pub struct ChangesResult {
    /// The revision at which the changes were applied, or the current one if nothing was written.
    // `None` only in the CLI's output, if there was nothing to change.
    #[cfg_attr(test, schemars(with = "u64"))]
    pub revision: Option<u64>,
    /// Number of configs in the change.
    pub changes: usize,
    /// Delivery to listeners. Present only if waitForListeners was set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub listeners: Option<DeliveryReport>,
    /// The data that the operation leaves out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omissions: Vec<Omission>,
    /// After a rollback, up to 100 listeners that may need a restart.
    #[serde(default, rename = "restartAddresses", skip_serializing_if = "Vec::is_empty")]
    pub restart_addresses: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redelivery: Option<RedeliveryOffer>,
    /// True if the request was only checked.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) dry_run: bool,
    /// ID of the rollout whose revert makes a rollback that the policy would have blocked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reverted_rollout: Option<u64>,
    /// ID of the rollout that will make the changes, with requestApproval.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollout: Option<u64>,
    /// Number of approvals that this rollout needs. Also present in a dry run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub required_approvals: Option<u32>,
    /// Warnings about that rollout, or about the pending rollouts that a change of the policy affects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Number of configs that a rollback leaves out, because they are outside its namespace and group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub skipped: Option<usize>,
    /// Present in a dry run with plan=true.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub plan: Option<PlanReport>,
}

/// The response of `GET /quorate/v1/events`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Events"))]
pub struct EventList {
    /// Cursor to send as after in the next request. Always present.
    pub next: String,
    pub configs: Vec<ConfigEvent>,
    pub services: Vec<ServiceName>,
    /// Lists that the client must reload completely.
    #[cfg_attr(test, schemars(extend("items" = {"enum": [
        "configs", "services", "namespaces", "members", "access",
    ]})))]
    pub again: Vec<String>,
}

/// A config that has changed.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ConfigEvent {
    #[serde(flatten)]
    pub name: ConfigName,
    pub(crate) revision: u64,
}
