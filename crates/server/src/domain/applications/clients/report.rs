//! A node's report of its clients. Replicas of an application use the same items, so the report has
//! each item and each list of items only once.

use quorate_core::content::Md5;
use serde::{Deserialize, Serialize};

use super::finding::ClientFinding;
use super::item::{ItemName, ItemRelation, ItemStatus};
use crate::domain::applications::client_identity::ClientIdentity;

/// Time for which a request keeps a client without a connection listed. It covers the longest
/// restart delay of a crashing Kubernetes pod.
pub(super) const RECENT_REQUEST_MS: u64 = 5 * 60_000;
/// Number of characters of a [`short_hash`].
pub(super) const HASH_CHARS: usize = 8;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct NodeClients {
    /// The node's HTTP address.
    pub(super) node: String,
    pub(super) grpc_port: u16,
    pub(super) items: Vec<ReportedItem>,
    pub(super) item_lists: Vec<Vec<ItemUse>>,
    pub(super) channels: Vec<ClientChannel>,
    pub(super) contacts: Vec<(Contact, ContactTimes)>,
    pub(super) is_cut: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ReportedItem {
    pub(super) name: ItemName,
    pub(super) down_since_ms: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(super) struct ItemUse {
    /// An index into [`NodeClients::items`].
    pub(super) item: usize,
    pub(super) relation: ItemRelation,
    pub(super) status: ItemStatus,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) denial: Option<Box<ClientFinding>>,
}

/// One of the ways in which a client reaches a node.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct ClientChannel {
    pub(super) kind: ChannelKind,
    pub(super) identity: ClientIdentity,
    /// Whether the client may have an application name that it does not send on this channel.
    pub(super) omits_name: bool,
    /// The socket address of a gRPC connection, if it is not the reported one.
    pub(super) source: Option<String>,
    pub(super) opened_ms: u64,
    pub(super) last_ms: u64,
    /// An index into [`NodeClients::item_lists`].
    pub(super) item_list: usize,
}

impl ClientChannel {
    pub(super) fn new(kind: ChannelKind, identity: ClientIdentity, last_ms: u64) -> Self {
        Self { kind, identity, last_ms, ..Self::default() }
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = &str> {
        [self.identity.address.as_str()].into_iter().chain(self.source.as_deref())
    }
}

#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub(super) enum ChannelKind {
    #[default]
    Connection,
    LongPoll,
    GrpcRequests,
    HttpRequests,
    Login,
    /// An instance that is registered over HTTP. Only its address is known.
    Heartbeats,
    /// The recent reads of a client that has since closed its connection.
    Closed,
}

impl ChannelKind {
    pub(super) const fn is_grpc(self) -> bool {
        matches!(self, Self::Connection | Self::GrpcRequests | Self::Closed)
    }

    pub(super) const fn is_open(self) -> bool {
        matches!(self, Self::Connection | Self::LongPoll | Self::Heartbeats)
    }
}

/// A login, or a sign that a client got past its login.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Contact {
    pub(super) kind: ContactKind,
    pub(super) client: ClientIdentity,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) enum ContactKind {
    Login,
    FailedLogin,
    HttpRequest,
    Connection,
}

/// The first and last time of a series of contacts, in Unix milliseconds.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct ContactTimes {
    pub(super) first_ms: u64,
    pub(super) last_ms: u64,
}

/// Returns one half of a client ID. The first half is the hash of the address, so that a node can
/// select the channels of an ID without knowing how they are grouped.
pub(super) fn short_hash(text: &str) -> String {
    Md5::compute(text.as_bytes()).to_hex().into_iter().take(HASH_CHARS).map(char::from).collect()
}
