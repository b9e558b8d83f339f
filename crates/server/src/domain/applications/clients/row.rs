//! A client as the API returns it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::finding::ClientFinding;
use super::item::{ItemName, ItemRelation, ItemStatus, ItemSuggestion};
use crate::domain::applications::client_identity::NameSource;

/// A client. Its counts include only the items that the viewer may read.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ClientRow {
    pub(crate) id: String,
    pub(crate) application: String,
    pub(crate) name_source: NameSource,
    pub(crate) address: String,
    /// The socket addresses of the connections, if they differ from `address`.
    pub(crate) source_addresses: BTreeSet<String>,
    pub(crate) user: String,
    /// The short form of `agent`, such as `Java 2.4.3`.
    pub(crate) sdk: String,
    pub(crate) agent: String,
    pub(crate) protocols: BTreeSet<String>,
    pub(crate) nodes: BTreeSet<String>,
    /// Whether the client has a connection, a long poll or an instance with heartbeats.
    pub(crate) is_connected: bool,
    pub(crate) last_seen_ms: u64,
    pub(crate) configs: usize,
    pub(crate) services: usize,
    /// Number of findings, which can exceed the length of `findings`.
    pub(crate) problems: usize,
    pub(crate) findings: Vec<ClientFinding>,
    /// The items, worst first. Only the details of a client have them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) items: Option<Vec<ClientItem>>,
    /// Number of items, which can exceed the length of `items`.
    pub(crate) total_items: usize,
}

/// A client's use of an item.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ClientItem {
    #[serde(flatten)]
    pub(crate) item: ItemName,
    pub(crate) relation: ItemRelation,
    pub(crate) status: ItemStatus,
    pub(crate) suggestion: Option<Box<ItemSuggestion>>,
    pub(crate) finding: Option<Box<ClientFinding>>,
}
