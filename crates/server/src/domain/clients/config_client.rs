//! One run of a process, as a client of one config. All times are Unix milliseconds on this node's
//! clock.

use std::time::Duration;

use quorate_core::content::Md5;
use quorate_core::naming::ServiceKey;
use serde::{Deserialize, Serialize};

use super::application::{Application, RegisteredInstance};
use super::client_identity::ClientIdentity;

/// The way in which a client ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum EndKind {
    /// It removed its last instance. It can still be connected while it drains.
    Deregistered,
    /// Its connection closed, or its heartbeats stopped, while it had an instance.
    ConnectionLost,
    /// It disconnected without ever having had an instance: a job, a crash or a failed start.
    NeverRegistered,
    /// The same process opened another connection, on which it listened without reading first.
    Replaced,
    /// Quorate closed the connection, or told the client to use another node.
    Moved,
    /// Quorate closed the connection, because its credential was revoked or has expired. The CLI of
    /// release 0.8.0 rejects a kind that it does not know, so it is encoded as [`Self::Unknown`].
    #[serde(rename(serialize = "unknown"))]
    #[cfg_attr(test, schemars(skip))]
    Revoked,
    /// It is absent or has no healthy instance, and no node knows why.
    Unknown,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClientEnd {
    pub kind: EndKind,
    pub time_ms: u64,
}

/// The content that a client holds, or held when it ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct HeldContent {
    pub(crate) md5: Md5,
    /// The time of its first read of this content, if the node saw that.
    pub(crate) since_ms: Option<u64>,
    /// Whether it started on this content: its first use of the config was a read of it.
    pub(crate) is_initial: bool,
}

/// A running or recently ended client of a config.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ConfigClient {
    /// Its address is spelled as gray rules match it.
    pub(crate) identity: ClientIdentity,
    /// A client keeps its application after it has deregistered or ended.
    pub(crate) application: Application,
    /// Identifies its gRPC config connection among those at the address. `None` for long polls.
    pub(crate) connection: Option<u64>,
    /// The time at which that connection opened.
    pub(crate) connected_ms: Option<u64>,
    /// Whether it has ever listened to the config, rather than only read it.
    pub(crate) has_listened: bool,
    pub(crate) content: Option<HeldContent>,
    /// Whether it has ever had an instance.
    pub(crate) has_registered: bool,
    /// The services in which it is known to have had an instance.
    pub(crate) services: Vec<ServiceKey>,
    /// Its healthy and enabled instances.
    pub(crate) instances: Vec<RegisteredInstance>,
    pub(crate) end: Option<ClientEnd>,
}

/// The clients of a config on all nodes.
#[derive(Debug, Clone, Default)]
pub(crate) struct ConfigClients {
    pub(crate) clients: Vec<ConfigClient>,
    /// The number of nodes that did not respond.
    pub(crate) silent_nodes: usize,
    /// Whether a limit left out running clients.
    pub(crate) is_cut: bool,
    /// The latest start of a node. Clients that ended earlier can be missing.
    pub(crate) observed_since_ms: u64,
    /// The time for which a background task waits before it repeats the search.
    pub(crate) pause: Duration,
}
