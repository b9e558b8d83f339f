//! A client as the API returns it.

use std::collections::BTreeSet;

use quorate_core::naming::ChangeCause;
use serde::{Deserialize, Serialize};

use super::credentials::ExpiringCredential;
use crate::domain::clients::client_identity::NameSource;
use crate::domain::clients::config_client::{ClientEnd, EndKind};
use crate::domain::clients::finding::ClientFinding;
use crate::domain::clients::item::{ItemName, ItemRelation, ItemStatus, ItemSuggestion};
use crate::domain::clients::model::process::ClientProcess;
use crate::domain::reports::holdings::HoldingState;

/// A client. Its counts include only the items that the viewer may read.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ClientRow {
    pub id: String,
    pub application: String,
    pub name_source: NameSource,
    pub address: String,
    /// Socket addresses that differ from address.
    pub source_addresses: BTreeSet<String>,
    pub user: String,
    /// Short form of agent.
    pub sdk: String,
    pub(crate) agent: String,
    #[cfg_attr(test, schemars(extend("items" = {"enum": ["grpc", "http"]})))]
    pub protocols: BTreeSet<String>,
    pub nodes: BTreeSet<String>,
    /// Whether the client has a connection, a long poll or an instance with heartbeats.
    pub is_connected: bool,
    pub last_seen_ms: u64,
    pub configs: usize,
    pub services: usize,
    /// Number of configs of which a connected client has an earlier version. That is a finding only if
    /// the client listens to the config.
    pub outdated_configs: usize,
    /// Number of findings, which can exceed the length of `findings`.
    pub problems: usize,
    /// The first 3, or 1,000 with the client parameter.
    pub findings: Vec<ClientFinding>,
    /// The items, worst first. The first 1,000. Present with the client parameter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub items: Option<Vec<ClientItem>>,
    /// Number of items, which can exceed the length of `items`.
    pub total_items: usize,
    pub namespaces: BTreeSet<String>,
    /// The end of its last process, if none is running.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub end: Option<ProcessEnd>,
    /// Number of processes that ended with connectionLost in the last hour.
    pub crashes: usize,
    /// Up to 20: the running ones, and then the most recent.
    pub processes: Vec<ProcessRow>,
    /// The old passwords and API tokens that the client is connected with and that the caller may
    /// see, the earliest expiry first. Omitted if there are none.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub expiring_credentials: BTreeSet<ExpiringCredential>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ProcessRow {
    /// Time of its oldest known connection or request. After a restart of its node, that is a
    /// reconnect.
    pub started_ms: Option<u64>,
    pub end: Option<ProcessEnd>,
}

/// The end of a process. A client has one if none of its processes runs.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ClientEnd"))]
pub struct ProcessEnd {
    pub kind: EndKind,
    pub time_ms: u64,
    /// Present if the client's credential was revoked or has expired. The kind is then unknown.
    // Distinguishes `EndKind::Revoked` in JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "String", extend("enum" = ["permission_revoked"])))]
    pub cause: Option<ChangeCause>,
}

impl ProcessEnd {
    pub(super) fn new(process: &ClientProcess) -> Option<Self> {
        if let Some(time_ms) = process.revoked_ms() {
            let cause = Some(ChangeCause::PermissionRevoked);
            return Some(Self { kind: EndKind::Revoked, time_ms, cause });
        }
        process.end().map(|ClientEnd { kind, time_ms }| Self { kind, time_ms, cause: None })
    }
}

/// The clients with one name.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ApplicationRow {
    pub(super) name: String,
    pub(super) name_source: NameSource,
    pub(super) namespaces: BTreeSet<String>,
    pub(super) sdks: BTreeSet<String>,
    pub(super) clients: usize,
    pub(super) connected: usize,
    pub(super) with_problems: usize,
    /// Number of clients that /quorate/v1/problems reports. Unlike withProblems, it ignores the
    /// outage of a called service, and anonymous denials of curl and wget.
    pub(super) with_own_problems: usize,
    /// Number of processes that ended with connectionLost in the last hour.
    pub(super) crashes: usize,
    /// The readable services that the clients register, or registered before they ended.
    pub(super) services: BTreeSet<ItemName>,
    /// Number of connected clients that have an earlier version of a config.
    pub(super) with_outdated_configs: usize,
    /// Number of clients that are connected with an old password.
    pub(super) with_old_password: usize,
    /// The credential of these clients that expires first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) expiring_credential: Option<ExpiringCredential>,
}

/// A client's use of an item.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ClientItem {
    #[serde(flatten)]
    pub item: ItemName,
    pub relation: ItemRelation,
    pub status: ItemStatus,
    pub suggestion: Option<Box<ItemSuggestion>>,
    pub finding: Option<Box<ClientFinding>>,
    /// The state of a config that the client has received.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<HoldingState>,
    /// The time of the read in Unix milliseconds, if only a usage record shows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_read_ms: Option<u64>,
    /// Revision that wrote the content that the client holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// Revision that wrote the content that it would receive now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub current_revision: Option<u64>,
    /// Name of the gray release that the client holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gray_release: Option<String>,
    /// Whether a framework requests the missing item routinely.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_routine: bool,
    /// Whether the config or service was deleted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_deleted: bool,
}

impl ClientItem {
    pub(super) const fn new(item: ItemName, relation: ItemRelation, status: ItemStatus) -> Self {
        Self {
            item,
            relation,
            status,
            suggestion: None,
            finding: None,
            state: None,
            last_read_ms: None,
            revision: None,
            current_revision: None,
            gray_release: None,
            is_routine: false,
            is_deleted: false,
        }
    }

    /// Returns whether the client has another version than the one that it would receive now.
    pub(super) fn is_outdated(&self) -> bool {
        self.state == Some(HoldingState::Outdated)
            || self.state == Some(HoldingState::Unknown) && self.revision != self.current_revision
    }

    /// Orders the items of a client, worst first.
    pub(super) fn rank(&self) -> impl Ord + use<> {
        let is_current =
            !matches!(self.state, Some(HoldingState::Outdated | HoldingState::Unknown));
        (self.finding.is_none(), self.status, is_current)
    }
}
