//! A node's report of its clients. Replicas of an application use the same items, so the report has
//! each item and each list of items only once.

use std::collections::BTreeSet;

use quorate_core::content::Md5;
use quorate_core::naming::ServiceKey;
use serde::{Deserialize, Serialize};

use crate::domain::clients::application::RegisteredInstance;
use crate::domain::clients::client_identity::ClientIdentity;
use crate::domain::clients::finding::ClientFinding;
use crate::domain::clients::item::{ItemName, ItemRelation, ItemStatus};
use crate::domain::operation::peer_query::ClientLogin;

/// Time for which a request keeps a client without a connection listed. It covers the longest
/// restart delay of a crashing Kubernetes pod.
pub(crate) const RECENT_REQUEST_MS: u64 = 5 * 60_000;
/// Number of characters of a [`short_hash`].
pub(crate) const HASH_CHARS: usize = 8;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct NodeClients {
    /// The node's HTTP address.
    pub(crate) node: String,
    pub(crate) grpc_port: u16,
    pub(crate) items: Vec<ReportedItem>,
    pub(crate) item_lists: Vec<Vec<ItemUse>>,
    pub(crate) channels: Vec<ClientChannel>,
    pub(crate) contacts: Vec<(Contact, ContactTimes)>,
    pub(crate) is_cut: bool,
    /// The result for a scope that only finds addresses. In a list of clients, the addresses from which
    /// a usage record has a read of an earlier version.
    pub(crate) addresses: BTreeSet<String>,
    /// The node's clock.
    pub(crate) now_ms: u64,
    pub(crate) started_ms: u64,
    /// `None` unless the query asks for them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) past_reads: Option<Vec<PastReads>>,
    /// The selected logins that none of the node's connections has followed. `None` unless the node has
    /// applied a selection, which release 0.8.0 does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) unconnected_logins: Option<Vec<ClientLogin>>,
}

/// The configs that one client has read, according to the usage records.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct PastReads {
    pub(super) reader: PastReader,
    pub(super) reads: Vec<PastRead>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct PastReader {
    pub(super) client: ClientIdentity,
    pub(super) is_grpc: bool,
    /// The [`ClientChannel::id`] of a gRPC client that sends no name.
    pub(super) connection: Option<u64>,
    pub(super) services: Vec<ServiceKey>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct PastRead {
    /// The stored form of the config's key.
    pub(crate) config: String,
    /// `None` if the config did not exist.
    pub(crate) revision: Option<u64>,
    pub(crate) last_ms: u64,
}

impl NodeClients {
    /// Shifts the channels' times by the least offset that puts the report between the query and
    /// its response, so that they stay the same while the clocks agree.
    pub(super) fn correct_clock(&mut self, sent_ms: u64, received_ms: u64) {
        let theirs = self.now_ms;
        let ours = theirs.max(sent_ms).min(received_ms);
        for read in self.past_reads.iter_mut().flatten().flat_map(|it| &mut it.reads) {
            read.last_ms = read.last_ms.saturating_add(ours).saturating_sub(theirs);
        }
        for it in &mut self.channels {
            let ends = [&mut it.closed_ms, &mut it.active_ms, &mut it.deregistered_ms]
                .into_iter()
                .flatten();
            let times = ends.chain([&mut it.opened_ms, &mut it.last_ms]).chain(&mut it.since_ms);
            for ms in times.filter(|ms| **ms > 0) {
                *ms = ms.saturating_add(ours).saturating_sub(theirs);
            }
        }
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ReportedItem {
    pub(crate) name: ItemName,
    pub(crate) down_since_ms: Option<u64>,
}

impl ReportedItem {
    pub(crate) const fn new(name: ItemName) -> Self {
        Self { name, down_since_ms: None }
    }
}

/// The version of a config that a channel has.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub(crate) struct HeldVersion {
    pub(crate) md5: Option<[u8; 16]>,
    /// The revision that wrote it, or 0 if that is unknown.
    pub(crate) revision: u64,
    /// Whether the channel had no other version before.
    pub(crate) is_initial: bool,
    /// Whether it has read this version in place of another one.
    pub(crate) is_update: bool,
    pub(crate) has_listened: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct ItemUse {
    /// An index into [`NodeClients::items`].
    pub(crate) item: usize,
    pub(crate) relation: ItemRelation,
    pub(crate) status: ItemStatus,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) denial: Option<Box<ClientFinding>>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) held: HeldVersion,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) current_revision: Option<u64>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) gray_release: Option<String>,
    /// The cluster filter, if it leaves none of a service's usable instances.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) empty_clusters: Option<String>,
    /// Whether a config was removed while the channel listened, a called service was deleted, or a
    /// registered one was deregistered.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) is_withdrawn: bool,
}

impl ItemUse {
    pub(crate) fn new(item: usize, relation: ItemRelation, status: ItemStatus) -> Self {
        let (denial, held, current_revision, gray_release, empty_clusters, is_withdrawn) =
            Default::default();
        Self {
            item,
            relation,
            status,
            denial,
            held,
            current_revision,
            gray_release,
            empty_clusters,
            is_withdrawn,
        }
    }

    pub(crate) fn lacks_permission(&self) -> bool {
        self.denial.as_ref().is_some_and(|it| !it.is_rejection())
    }

    pub(crate) fn has_listened(&self) -> bool {
        self.held.has_listened || self.relation == ItemRelation::Listens
    }
}

/// One of the ways in which a client reaches a node.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct ClientChannel {
    pub(crate) kind: ChannelKind,
    pub(crate) identity: ClientIdentity,
    /// Whether the client may have an application name that it does not send on this channel.
    pub(crate) omits_name: bool,
    /// The socket address of a connection, or the sender of a registration, if it is another one.
    pub(crate) source: Option<String>,
    pub(crate) opened_ms: u64,
    pub(crate) last_ms: u64,
    /// An index into [`NodeClients::item_lists`].
    pub(crate) item_list: usize,
    /// Identifies a connection or an HTTP instance. It is 0 for other channels.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) id: u64,
    /// The time of the first read of each held version, or 0, in the order of the item list.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) since_ms: Vec<u64>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) instances: Vec<RegisteredInstance>,
    /// The time at which it removed its last instance.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) deregistered_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) closed_ms: Option<u64>,
    /// The last activity on a connection that timed out.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) active_ms: Option<u64>,
    /// Whether Quorate closed it for any reason, or told the client to leave. Rollout gates do not
    /// take such an end for a crash.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) is_moved: bool,
    /// Whether that reason was a revoked or expired credential.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) is_revoked: bool,
    /// Identifies its password or API token.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) credential: Option<u64>,
    /// Whether it listened with an MD5 before it read any config.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) is_resumed: bool,
    /// A failed login or a rate limit.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) finding: Option<Box<ClientFinding>>,
    /// Whether it stands for persistent instances, which the querying node adds.
    #[serde(skip)]
    pub(crate) is_persistent: bool,
}

impl ClientChannel {
    pub(crate) fn new(kind: ChannelKind, identity: ClientIdentity, last_ms: u64) -> Self {
        Self { kind, identity, last_ms, ..Self::default() }
    }

    pub(crate) const fn is_open(&self) -> bool {
        let is_lasting = matches!(
            self.kind,
            ChannelKind::Connection | ChannelKind::LongPoll | ChannelKind::Heartbeats
        );
        is_lasting && self.closed_ms.is_none() && !self.is_persistent
    }

    /// Iterates over the addresses at which its process can be. The socket address of a connection is
    /// not one of them, because it can be that of a proxy.
    pub(crate) fn host_addresses(&self) -> impl Iterator<Item = &str> {
        self.addresses().take(if self.kind.is_grpc() { 1 } else { 2 })
    }

    pub(crate) fn addresses(&self) -> impl Iterator<Item = &str> {
        [self.identity.address.as_str()].into_iter().chain(self.source.as_deref())
    }
}

#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub(crate) enum ChannelKind {
    #[default]
    Connection,
    LongPoll,
    GrpcRequests,
    HttpRequests,
    Login,
    /// An instance that is registered over HTTP.
    Heartbeats,
    /// A closed connection.
    Closed,
}

impl ChannelKind {
    pub(crate) const fn is_grpc(self) -> bool {
        matches!(self, Self::Connection | Self::GrpcRequests | Self::Closed)
    }
}

/// A login, or a sign that a client got past its login.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Contact {
    pub(crate) kind: ContactKind,
    pub(crate) client: ClientIdentity,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum ContactKind {
    Login,
    FailedLogin,
    HttpRequest,
    Connection,
}

/// The first and last time of a series of contacts, in Unix milliseconds.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct ContactTimes {
    pub(crate) first_ms: u64,
    pub(crate) last_ms: u64,
}

/// Returns one half of a client ID. The first half is the hash of the address, so that a node can
/// select the channels of an ID without knowing how they are grouped.
pub(crate) fn short_hash(text: &str) -> String {
    Md5::compute(text.as_bytes()).to_hex().into_iter().take(HASH_CHARS).map(char::from).collect()
}
