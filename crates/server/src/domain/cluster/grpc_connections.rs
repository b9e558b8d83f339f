//! The peer queries that inspect and move the gRPC connections of each node.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Map, Value};

use crate::domain::operation::peer_query::{
    ClientMetricsParams, ConnectionShare, Load, PeerMethod, PeerQuery, ReloadToParams, ResetParams,
};

/// Lists a node's gRPC connections by ID.
pub(crate) const CONNECTIONS: PeerMethod<(), BTreeMap<String, Value>> =
    PeerMethod::new(|()| PeerQuery::Connections, Duration::from_secs(1));

/// Collects the metrics of the clients at an address. The timeout allows one second for the
/// clients, plus the round trip between nodes.
pub(crate) const CLIENT_METRICS: PeerMethod<ClientMetricsParams, Map<String, Value>> =
    PeerMethod::new(PeerQuery::ClientMetrics, Duration::from_secs(3));

/// Returns a node's inputs for rebalancing, if it is ready.
pub(crate) const CONNECTION_SHARE: PeerMethod<(), Option<ConnectionShare>> =
    PeerMethod::new(|()| PeerQuery::ConnectionShare, Duration::from_secs(2));

/// Returns a node's connection count and system load.
pub(crate) const LOAD: PeerMethod<(), Load> =
    PeerMethod::new(|()| PeerQuery::Load, Duration::from_secs(1));

/// Moves one connection. It is sent only to the local node, so the timeout is unused.
pub(crate) const RESET: PeerMethod<ResetParams, bool> =
    PeerMethod::new(PeerQuery::Reset, Duration::from_secs(1));

/// Moves the connections that exceed a count.
pub(crate) const RELOAD_TO: PeerMethod<ReloadToParams, ()> =
    PeerMethod::new(PeerQuery::ReloadTo, Duration::from_secs(1));
