//! An application that registers one instance, and the facts that it leaves for the checker.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::client_network::{Address, ClientNetwork};
use crate::trace::trace;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sdk {
    /// Java 1.4.8, which sends HTTP heartbeats.
    Java1,
    /// Java 2.5.1.
    Java2,
    /// Go 2.3.5.
    Go,
    /// Python 3.2.0.
    Python,
}

/// Something that a client did or that happened to it. Clients only write these; they never read
/// them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ClientEvent {
    /// A node has handled a registration or a heartbeat, whether or not the client still waited.
    Handled {
        node: usize,
    },
    /// The client has received a node's acknowledgment of a registration.
    Registered {
        node: usize,
    },
    /// The same for a heartbeat.
    Renewed {
        node: usize,
    },
    /// An HTTP request is on its way over an open connection.
    Sent {
        node: usize,
    },
    /// An HTTP request has failed on every address.
    Failed,
    /// A node has rejected a registration or a heartbeat for rate or capacity.
    Rejected {
        node: usize,
    },
    /// The client has given up its gRPC connection.
    Disconnected,
    /// The client has opened a gRPC connection.
    Connected {
        node: usize,
    },
    /// A connection with a registration has ended after its node told the client to move.
    SentAway,
    /// The client has closed a working connection, because it has opened another.
    ReconnectedTwice,
    /// The application no longer serves, and deregisters over gRPC before it exits.
    Stopping,
    /// The client has received a node's acknowledgment of that deregistration.
    Deregistered {
        node: usize,
    },
    Exited,
}

/// The events of all providers since the checker last took them, by port.
pub(super) type EventLog = Arc<Mutex<BTreeMap<u16, Vec<(Instant, ClientEvent)>>>>;

#[derive(Clone)]
pub(super) struct Provider {
    pub(super) port: u16,
    pub(super) sdk: Sdk,
    pub(super) servers: Vec<Address>,
    pub(super) network: Arc<ClientNetwork>,
    pub(super) events: EventLog,
}

impl Provider {
    pub(super) fn record(&self, event: ClientEvent) {
        if !matches!(event, ClientEvent::Sent { .. } | ClientEvent::Handled { .. }) {
            trace!(self.network.world, "i{} {event:?}", self.port);
        }
        self.events.lock().entry(self.port).or_default().push((Instant::now(), event));
    }
}
