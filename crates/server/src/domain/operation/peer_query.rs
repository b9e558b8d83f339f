//! JSON queries between nodes, outside Raft. A node returns an error for a query that it does not
//! know, and the requester continues without that node's response.
//!
//! [`PeerQuery`] is the released format of the queries. A node sends a query through its
//! [`PeerMethod`], a constant that states the response type and the timeout. Each constant is in the
//! module that merges the responses, because this module is below the response types.

use std::any::type_name;
use std::collections::BTreeSet;
use std::marker::PhantomData;
use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::model::label_expression::LabelExpression;
use quorate_core::naming::{InstanceAddress, ServiceKey};
use quorate_raft::node::Node;
use quorate_raft::types::NodeId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout_at};

use crate::audit::AuditFilter;

/// The released log target, which operators' filters name.
const LOG_TARGET: &str = "quorate::domain::peer_query";

/// A query that one node sends to the other nodes. Config keys are strings in the form of
/// `GroupKey::as_str`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum PeerQuery {
    /// Returns the MD5s of this config's listeners by client address.
    ListenersOfKey(String),
    /// Returns the MD5s of the listeners at this IP address by config key.
    ListenersOfIp(String),
    /// Returns the listener counts of each key.
    CountListeners(Vec<String>),
    /// Like `CountListeners`, but first waits until listeners have been notified of a revision.
    CountListenersAt(CountListenersAtParams),
    /// Returns the listener counts for a dry run of a publish.
    AffectedListeners(AffectedListenersParams),
    /// Returns the node's listeners of a config.
    ClientsOfKey(ClientsOfKeyParams),
    /// Returns the node's listeners at a client address.
    ClientsAtAddress(ClientsAtAddressParams),
    /// Returns the node's report of its clients.
    Clients(ClientsParams),
    /// Returns the metrics that the clients at an address report.
    ClientMetrics(ClientMetricsParams),
    /// Returns the node's listeners by address.
    RolloutListeners(RolloutListenersParams),
    /// Returns the node's subscribers of a service.
    Subscribers(ServiceKey),
    /// Returns a part of the node's usage records.
    Usage(UsageQuery),
    /// Returns why each instance is unhealthy, or null if the node neither checks nor owns it.
    UnhealthyCauses(UnhealthyCausesParams),
    /// Returns the node's commit and applied indexes.
    Progress,
    /// Returns the leader's response to `GET /quorate/v1/cluster`, or null.
    LeaderStatus,
    /// Returns the node's alarms.
    Alarms,
    /// Returns the leader's gate measurements for the rollout with this ID, or null.
    RolloutGates(u64),
    /// Queries the service timeline.
    Timeline(TimelineQuery),
    /// Tells the node that an empty service was deleted.
    RemoveService(ServiceKey),
    /// Returns the requests that the node denied or would have denied.
    Refusals,
    /// Returns the time of each credential's last use, in Unix seconds, by credential ID.
    Uses,
    /// Returns matching records from the node's audit files, and whether there are more.
    Audit(AuditFilter),
    /// Verifies the node's audit files.
    CheckAudit,
    /// Returns the gRPC connections by ID.
    Connections,
    /// Returns the node's inputs for rebalancing, or null if it is not ready.
    ConnectionShare,
    /// Returns the node's gRPC connection count and CPU load.
    Load,
    /// Tells one gRPC client to reconnect elsewhere. Returns whether the connection exists.
    Reset(ResetParams),
    /// Tells gRPC clients to reconnect elsewhere until a number of connections remain.
    ReloadTo(ReloadToParams),
}

/// The parameters of [`PeerQuery::CountListenersAt`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CountListenersAtParams {
    /// The config keys.
    pub(crate) keys: Vec<String>,
    /// The revision to wait for.
    pub(crate) revision: u64,
}

/// The parameters of [`PeerQuery::AffectedListeners`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AffectedListenersParams {
    pub(crate) key: String,
    /// MD5 of the new content.
    pub(crate) md5: String,
    /// Kind and expression of a gray release's rule.
    pub(crate) rule: Option<(String, String)>,
}

/// The parameters of [`PeerQuery::ClientsOfKey`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClientsOfKeyParams {
    pub(crate) key: String,
    /// Maximum number of clients to list.
    pub(crate) most: usize,
}

/// The parameters of [`PeerQuery::ClientsAtAddress`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClientsAtAddressParams {
    pub(crate) address: String,
    pub(crate) namespace: Option<String>,
}

/// The parameters of [`PeerQuery::Clients`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClientsParams {
    /// Limits the report to the clients whose address has this hash.
    pub(crate) address_hash: Option<String>,
    pub(crate) scope: ClientScope,
    /// Whether a report of [`ClientScope::At`] may omit what no index finds.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_indexed: bool,
    /// Whether to add the config reads of the usage records.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_past_reads: bool,
    /// Limits [`ClientScope::ClosedReaders`] to the connections that closed within this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) closed_within_ms: Option<u64>,
    /// Replaces the scope with a search for addresses. Release 0.8.0 ignores the following fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) selection: Option<ClientSelection>,
    /// Limits [`ClientScope::All`] to some addresses, in place of `address_hash`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) hosts: Option<ClientHosts>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) omits_logins: bool,
    /// Whether a report of [`ClientScope::All`] names the addresses with an outdated past read.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) finds_outdated: bool,
}

/// The clients whose addresses a node searches for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ClientSelection {
    /// The clients that use a namespace, or may have meant to.
    Namespace(String),
    /// The clients that use a namespace that one of these globs matches, or misspell its ID.
    Namespaces(BTreeSet<String>),
    /// The clients whose application, user or registered service has this name.
    Name(String),
    /// Like `Name`, with a lowercase name filter.
    NamePattern(String),
    /// The channels whose address has this hash.
    AddressHash(String),
    /// No client. The node returns those of the logins that none of its connections has followed.
    Logins(Vec<ClientLogin>),
}

/// The successful login of an SDK.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClientLogin {
    pub(crate) address: String,
    /// A hash of the address, the user and the SDK's language.
    pub(crate) key: u64,
}

/// The addresses to which a list of clients is limited.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClientHosts {
    /// The addresses of the processes, in their standard spelling.
    pub(crate) addresses: BTreeSet<String>,
    /// Adds the connections from these addresses, whichever address they report.
    pub(crate) sockets: BTreeSet<IpAddr>,
}

/// The parameters of [`PeerQuery::ClientMetrics`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClientMetricsParams {
    pub(crate) ip: String,
    /// The config to report on, written as `dataId+group+namespace`.
    pub(crate) key: Option<String>,
}

/// The parameters of [`PeerQuery::RolloutListeners`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RolloutListenersParams {
    /// Each config key, with the MD5 of its new content.
    pub(crate) keys: Vec<(String, String)>,
    pub(crate) labels: Vec<LabelExpression>,
}

/// The parameters of [`PeerQuery::UnhealthyCauses`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UnhealthyCausesParams {
    pub(crate) service: ServiceKey,
    pub(crate) instances: Vec<InstanceAddress>,
}

/// The parameters of [`PeerQuery::Reset`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ResetParams {
    /// The connection ID.
    pub(crate) id: String,
    /// The address to reconnect to.
    pub(crate) redirect: Option<String>,
}

/// The parameters of [`PeerQuery::ReloadTo`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReloadToParams {
    /// ID of the target node.
    pub(crate) node: u64,
    /// Number of connections to keep.
    pub(crate) count: usize,
    /// The address to reconnect to.
    pub(crate) redirect: Option<String>,
}

/// The part of its clients that a node reports.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ClientScope {
    /// The channels, denials and logins.
    #[default]
    All,
    /// The channels at these addresses.
    At(BTreeSet<String>),
    /// The addresses of the channels that have used one of these configs.
    UsersOf(Vec<String>),
    /// The addresses of the closed connections that used a config and had no instance.
    ClosedReaders,
    /// The addresses of the channels with these IDs.
    Channels(BTreeSet<u64>),
}

/// A query about a node's usage records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum UsageQuery {
    /// Returns the callers and dependencies of a service.
    Callers(ServiceKey),
    /// Returns the readers of each config.
    Readers(ReadersParams),
    /// Returns the time of each config's last use.
    LastUses(LastUsesParams),
}

/// The parameters of [`UsageQuery::Readers`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReadersParams {
    pub(crate) keys: Vec<String>,
    /// Maximum number of readers of each config.
    pub(crate) limit: usize,
}

/// The parameters of [`UsageQuery::LastUses`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastUsesParams {
    pub(crate) namespace: Option<String>,
}

/// A query for the timelines and outages of services.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TimelineQuery {
    /// Returns the node's part of a service's timeline.
    ServiceEvents(ServiceKey),
    /// Returns the activity of each service.
    ServiceActivity(Vec<ServiceKey>),
    /// Returns the recent turnover of all services.
    Turnover,
    /// Like `Turnover`, for the services of these namespaces. Release 0.8.0 lacks it.
    TurnoverIn(BTreeSet<String>),
}

/// The inputs for rebalancing that one node reports.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct ConnectionShare {
    pub(crate) node: u64,
    /// Number of gRPC connections that have completed their setup.
    pub(crate) connections: usize,
    /// The age of the oldest of them.
    pub(crate) oldest_connection: Duration,
    /// The time since the node started to serve or was last stale.
    pub(crate) serving_for: Duration,
    /// Whether an earlier process has used the node's data directory.
    pub(crate) has_restarted: bool,
}

/// The load of a node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Load {
    pub(crate) node: u64,
    /// The node's HTTP address.
    pub(crate) address: String,
    /// Number of gRPC connections.
    pub(crate) connections: usize,
    /// The host's one-minute load average.
    pub(crate) load: String,
    /// The host's CPU utilization, from 0 to 1.
    pub(crate) cpu: f64,
}

/// One kind of [`PeerQuery`], with the type of its parameters, the type of its response, and its
/// timeout. The requester and the handler use the same constant, so they agree on the response type.
pub(crate) struct PeerMethod<Params, Response> {
    to_query: fn(Params) -> PeerQuery,
    /// Maximum time to wait for the responses of all nodes.
    pub(crate) timeout: Duration,
    response: PhantomData<fn() -> Response>,
}

/// The nodes that receive a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeScope {
    Local,
    All,
}

impl NodeScope {
    /// Returns the scope for a Nacos request, which can ask to aggregate over the cluster.
    pub(crate) const fn all_if(is_aggregated: bool) -> Self {
        if is_aggregated { Self::All } else { Self::Local }
    }
}

/// The result of a query.
pub(crate) struct PeerResponses<Response> {
    /// One response from each node that responded in time, starting with this node.
    pub(crate) responses: Vec<Response>,
    /// Number of queried nodes without a valid response.
    pub(crate) silent_nodes: usize,
}

impl<Params, Response: Serialize + DeserializeOwned> PeerMethod<Params, Response> {
    pub(crate) const fn new(to_query: fn(Params) -> PeerQuery, timeout: Duration) -> Self {
        Self { to_query, timeout, response: PhantomData }
    }

    /// Queries this node and all peers.
    pub(crate) async fn query_all(&self, node: &Node, params: Params) -> PeerResponses<Response> {
        send(node, (self.to_query)(params), Some(Instant::now() + self.timeout)).await
    }

    /// Like [`Self::query_all`], but stops waiting at `deadline` if that is before the timeout.
    pub(crate) async fn query_all_until(
        &self,
        node: &Node,
        params: Params,
        deadline: Instant,
    ) -> PeerResponses<Response> {
        let deadline = deadline.min(Instant::now() + self.timeout);
        send(node, (self.to_query)(params), Some(deadline)).await
    }

    /// Queries only this node. No timeout applies.
    pub(crate) async fn query_local(&self, node: &Node, params: Params) -> PeerResponses<Response> {
        send(node, (self.to_query)(params), None).await
    }

    /// Queries the nodes in a scope.
    pub(crate) async fn query(
        &self,
        node: &Node,
        params: Params,
        nodes: NodeScope,
    ) -> PeerResponses<Response> {
        match nodes {
            NodeScope::Local => self.query_local(node, params).await,
            NodeScope::All => self.query_all(node, params).await,
        }
    }

    /// Encodes this node's response to the query.
    pub(crate) fn encode(&self, response: &Response) -> serde_json::Result<Vec<u8>> {
        serde_json::to_vec(response)
    }
}

/// Queries this node and, if `peer_deadline` is set, all peers.
async fn send<T: DeserializeOwned>(
    node: &Node,
    query: PeerQuery,
    peer_deadline: Option<Instant>,
) -> PeerResponses<T> {
    let Ok(encoded) = serde_json::to_vec(&query).map(Bytes::from) else {
        return PeerResponses { responses: Vec::new(), silent_nodes: 0 };
    };
    let peers = async {
        match peer_deadline {
            Some(deadline) => node.query_peers(&encoded, deadline).await,
            None => Vec::new(),
        }
    };
    let local = async {
        let response = node.query_local(encoded.clone());
        let response = match peer_deadline {
            Some(deadline) => timeout_at(deadline, response)
                .await
                .inspect_err(|_| tracing::debug!(target: LOG_TARGET, "local query timed out"))
                .ok()?,
            None => response.await,
        };
        response
            .inspect_err(|error| tracing::debug!(target: LOG_TARGET, %error, "local query failed"))
            .ok()
    };
    let (local, peers) = tokio::join!(local, peers);
    let peer_count = peers.len();
    let mut responses = Vec::from_iter(local.map(|response| (node.id(), response)));
    for (id, response) in peers {
        match response {
            Ok(response) => responses.push((id, response)),
            Err(reason) => {
                tracing::debug!(
                    target: LOG_TARGET, node = format!("{id:016x}"), why = %reason,
                    "peer query failed"
                )
            }
        }
    }
    let queried = peer_count + 1;
    let parse = |(id, response): &(NodeId, Bytes)| {
        let warn = |error: &serde_json::Error| {
            tracing::warn!(
                target: LOG_TARGET, node = format!("{id:016x}"), expected = type_name::<T>(), %error,
                "cannot parse a peer's response"
            );
        };
        serde_json::from_slice(response).inspect_err(warn).ok()
    };
    let responses: Vec<T> = responses.iter().filter_map(parse).collect();
    let silent_nodes = queried - responses.len();
    PeerResponses { responses, silent_nodes }
}
