//! JSON queries between nodes, outside Raft. A node returns an error for a query that it does not
//! know, and the requester continues without that node's response.

use std::any::type_name;

use std::collections::BTreeSet;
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
use crate::platform::cpu_stats;

/// The released log target, which operators' filters name.
const LOG_TARGET: &str = "quorate::domain::peer_query";

/// A query that one node sends to the other nodes. Config keys are strings in the form of
/// `GroupKey::as_str`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum PeerQuery {
    /// Returns the MD5s of this config's listeners by client address, as
    /// [`crate::domain::config::listeners::ClientHashes`].
    ListenersOfKey(String),
    /// Returns the MD5s of the listeners at this IP address by config key, as
    /// [`crate::domain::config::listeners::ClientHashes`].
    ListenersOfIp(String),
    /// Returns [`crate::domain::config::listeners::ListenerCounts`] for each key.
    CountListeners(Vec<String>),
    /// Like `CountListeners`, but first waits until listeners have been notified of `revision`.
    CountListenersAt {
        /// The config keys.
        keys: Vec<String>,
        /// The revision to wait for.
        revision: u64,
    },
    /// Returns the [`crate::domain::config::listeners::ListenerCounts`] for a dry run of a publish.
    AffectedListeners {
        key: String,
        /// MD5 of the new content.
        md5: String,
        /// Kind and expression of a gray release's rule.
        rule: Option<(String, String)>,
    },
    /// Returns the node's listeners of a config, as a
    /// [`crate::domain::config::listener_clients::ListenerList`].
    ClientsOfKey {
        key: String,
        /// Maximum number of clients to list.
        most: usize,
    },
    /// Returns the node's listeners at a client address, as
    /// [`crate::domain::config::listener_clients::NodeListeners`].
    ClientsAtAddress { address: String, namespace: Option<String> },
    /// Returns the node's report of all clients, or of those whose address has this hash.
    Clients {
        address_hash: Option<String>,
        scope: Option<ClientScope>,
        /// Whether a report of [`ClientScope::At`] may omit what no index finds. Release 0.5 ignores it.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_indexed: bool,
    },
    /// Returns a map of the metrics that the clients at an address report.
    ClientMetrics {
        ip: String,
        /// The config to report on, written as `dataId+group+namespace`.
        key: Option<String>,
    },
    /// Returns the node's listeners by address, as a [`crate::domain::safe_changes::rollout::gates::sample::NodeSample`].
    RolloutListeners {
        /// Each config key, with the MD5 of its new content.
        keys: Vec<(String, String)>,
        labels: Vec<LabelExpression>,
    },
    /// Returns the [`crate::domain::safe_changes::rollout::gates::instances::InstanceCounts`] of the node's gRPC connections.
    InstancesByConnection,
    /// Returns the node's subscribers of a service.
    Subscribers(ServiceKey),
    /// Returns a part of the node's usage records.
    Usage(UsageQuery),
    /// Returns the [`crate::domain::discovery::unhealthy_cause::UnhealthyCause`] of each instance, or null if
    /// the node neither checks nor owns it.
    UnhealthyCauses { service: ServiceKey, instances: Vec<InstanceAddress> },
    /// Returns the node's commit and applied indexes, as
    /// [`crate::domain::cluster::health::NodeProgress`].
    Progress,
    /// Returns the leader's response to `GET /quorate/v1/cluster`, or null.
    LeaderStatus,
    /// Returns the node's [`crate::domain::cluster::health::NodeAlarms`].
    Alarms,
    /// Returns the leader's [`crate::domain::safe_changes::rollout::status::LiveGates`] of a rollout, or null.
    RolloutGates(u64),
    /// Queries the service timeline.
    Timeline(TimelineQuery),
    /// Tells the node that an empty service was deleted.
    RemoveService(ServiceKey),
    /// Returns the requests that the node denied or would have denied.
    Refusals,
    /// Returns the time of each credential's last use, in Unix seconds, by credential ID.
    Uses,
    /// Returns matching records from the node's audit files.
    Audit(AuditFilter),
    /// Verifies the node's audit files.
    CheckAudit,
    /// Returns the gRPC connections by ID.
    Connections,
    /// Returns the node's [`ConnectionShare`], or null if it is not ready.
    ConnectionShare,
    /// Returns the node's gRPC connection count and CPU load, as [`Load`].
    Load,
    /// Tells one gRPC client to reconnect elsewhere. Returns whether the connection exists.
    Reset {
        /// The connection ID.
        id: String,
        /// The address to reconnect to.
        redirect: Option<String>,
    },
    /// Tells gRPC clients to reconnect elsewhere until `count` connections remain.
    ReloadTo {
        /// ID of the target node.
        node: u64,
        count: usize,
        /// The address to reconnect to.
        redirect: Option<String>,
    },
}

/// The part of its clients that a node reports. Release 0.4 ignores it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ClientScope {
    /// The channels, denials and logins.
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
    /// Returns the [`crate::domain::applications::usage::callers::NodeCallers`] of a service.
    Callers(ServiceKey),
    /// Returns [`crate::domain::applications::usage::readers::NodeReaders`], with up to `limit` readers of each config.
    Readers { keys: Vec<String>, limit: usize },
    /// Returns [`crate::domain::applications::usage::readers::NodeLastUses`].
    LastUses { namespace: Option<String> },
}

/// A query for the timelines and outages of services.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TimelineQuery {
    /// Returns the node's part of a service's timeline.
    ServiceEvents(ServiceKey),
    /// Returns the [`crate::domain::discovery::activity::ServiceActivity`] of each service.
    ServiceActivity(Vec<ServiceKey>),
    /// Returns the recent [`crate::domain::discovery::verdict::Turnover`] of all services.
    Turnover,
    /// Returns an empty map. Only release 0.4 sends it.
    ConfigReceipts(BTreeSet<String>),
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
    #[serde(default = "cpu_stats::unknown")]
    pub(crate) cpu: f64,
}

/// Queries this node and, if `peer_deadline` is set, all peers. Nodes that do not respond by that
/// deadline are omitted.
pub(crate) async fn query_all<T: DeserializeOwned>(
    node: &Node,
    query: PeerQuery,
    peer_deadline: Option<Instant>,
) -> Vec<T> {
    query_all_counting_failures(node, query, peer_deadline).await.0
}

/// Like [`query_all`], but also returns the number of nodes without a valid response.
pub(crate) async fn query_all_counting_failures<T: DeserializeOwned>(
    node: &Node,
    query: PeerQuery,
    peer_deadline: Option<Instant>,
) -> (Vec<T>, usize) {
    let Ok(encoded) = serde_json::to_vec(&query).map(Bytes::from) else { return (Vec::new(), 0) };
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
    let failed = queried - responses.len();
    (responses, failed)
}
