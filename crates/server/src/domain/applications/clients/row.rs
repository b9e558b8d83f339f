//! A client as the API returns it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::finding::ClientFinding;
use super::item::{ItemName, ItemRelation, ItemStatus, ItemSuggestion};
use crate::domain::applications::client_identity::NameSource;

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
}

/// A client's use of an item.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ClientItem {
    #[serde(flatten)]
    pub item: ItemName,
    pub relation: ItemRelation,
    pub status: ItemStatus,
    pub suggestion: Option<Box<ItemSuggestion>>,
    pub finding: Option<Box<ClientFinding>>,
}
