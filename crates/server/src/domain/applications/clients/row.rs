//! A client as the API returns it.

use std::collections::BTreeSet;

use quorate_core::naming::ChangeCause;
use serde::{Deserialize, Serialize};

use crate::domain::applications::client_identity::NameSource;
use crate::domain::applications::config_client::{ClientEnd, EndKind};
use crate::domain::applications::finding::ClientFinding;
use crate::domain::applications::item::{ItemName, ItemRelation, ItemStatus, ItemSuggestion};
use crate::domain::applications::model::process::ClientProcess;

/// A client. Its counts include only the items that the viewer may read.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ClientRow {
    pub id: String,
    pub application: String,
    pub name_source: NameSource,
    pub address: String,
    /// The socket addresses of the connections, if they differ from `address`.
    pub source_addresses: BTreeSet<String>,
    pub user: String,
    /// The short form of `agent`, such as `Java 2.4.3`.
    pub sdk: String,
    pub(crate) agent: String,
    pub protocols: BTreeSet<String>,
    pub nodes: BTreeSet<String>,
    /// Whether the client has a connection, a long poll or an instance with heartbeats.
    pub is_connected: bool,
    pub last_seen_ms: u64,
    pub configs: usize,
    pub services: usize,
    /// Number of findings, which can exceed the length of `findings`.
    pub problems: usize,
    pub findings: Vec<ClientFinding>,
    /// The items, worst first. Only the details of a client have them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub items: Option<Vec<ClientItem>>,
    /// Number of items, which can exceed the length of `items`.
    pub total_items: usize,
    pub namespaces: BTreeSet<String>,
    /// The end of its last process, if none is running.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub end: Option<ProcessEnd>,
    /// Number of its processes that lost their connection while registered, in the last hour.
    pub crashes: usize,
    /// The running processes, and then the most recent ones.
    pub processes: Vec<ProcessRow>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProcessRow {
    pub started_ms: Option<u64>,
    pub end: Option<ProcessEnd>,
}

/// The end of a process, or of its access to Quorate.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProcessEnd {
    pub kind: EndKind,
    pub time_ms: u64,
    /// Distinguishes [`EndKind::Revoked`] in JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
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
pub struct ApplicationRow {
    pub(super) name: String,
    pub(super) name_source: NameSource,
    pub(super) namespaces: BTreeSet<String>,
    pub(super) sdks: BTreeSet<String>,
    pub(super) clients: usize,
    pub(super) connected: usize,
    pub(super) with_problems: usize,
    /// Number of clients that `doctor` reports. It ignores the outage of a called service.
    pub(super) with_own_problems: usize,
    pub(super) crashes: usize,
    /// The services that the clients register, or registered before they ended.
    pub(super) services: BTreeSet<ItemName>,
}

/// A client's use of an item.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClientItem {
    #[serde(flatten)]
    pub item: ItemName,
    pub relation: ItemRelation,
    pub status: ItemStatus,
    pub suggestion: Option<Box<ItemSuggestion>>,
    pub finding: Option<Box<ClientFinding>>,
    /// The revision that wrote the content that the client holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// The revision that wrote the content that it would receive now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub current_revision: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gray_release: Option<String>,
    /// Whether a framework requests the missing item as a matter of routine.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_routine: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_deleted: bool,
}
