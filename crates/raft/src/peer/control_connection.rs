//! Keeps one long-lived connection to each peer for votes, heartbeats, leadership transfers and
//! pings.
//!
//! openraft creates a client for every vote request, and a pre-vote times out after
//! `raft_election_min`. On a new connection, it would take three round trips instead of one,
//! because of the TCP and TLS handshakes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::{Client, Credentials, client};
use crate::types::NodeId;

/// A client, with the address and cluster ID that it was created for.
#[derive(Debug)]
struct CachedClient {
    address: String,
    cluster: Option<u64>,
    client: Client,
}

/// This node's connection to each peer for votes, heartbeats, leadership transfers and pings.
#[derive(Debug)]
pub(crate) struct ControlConnections {
    credentials: Credentials,
    cluster: Arc<OnceLock<u64>>,
    clients: Mutex<BTreeMap<NodeId, CachedClient>>,
    are_heartbeats_suspended: AtomicBool,
    /// The time at which a quorum last responded to this leader, or at which it was elected.
    last_quorum: Mutex<Instant>,
}

impl ControlConnections {
    pub(super) fn new(credentials: Credentials, cluster: Arc<OnceLock<u64>>) -> Self {
        let (clients, are_heartbeats_suspended) = Default::default();
        let last_quorum = Mutex::new(Instant::now());
        Self { credentials, cluster, clients, are_heartbeats_suspended, last_quorum }
    }

    /// Returns the cached client of a peer. Creates a new one if the peer's address or this node's
    /// cluster ID has changed.
    pub(crate) fn client(
        &self,
        id: NodeId,
        address: &str,
    ) -> Result<Client, tonic::transport::Error> {
        let cluster = self.cluster.get().copied();
        let mut clients = self.clients.lock();
        let cached = clients.get(&id).filter(|it| it.address == address && it.cluster == cluster);
        if let Some(cached) = cached {
            return Ok(cached.client.clone());
        }
        let client = client(address, &self.credentials, cluster, Some(id))?;
        clients.insert(
            id,
            CachedClient { address: address.to_owned(), cluster, client: client.clone() },
        );
        Ok(client)
    }

    /// Closes the connection to a removed member.
    pub(crate) fn forget(&self, id: NodeId) {
        self.clients.lock().remove(&id);
    }

    pub(super) fn record_quorum(&self) {
        *self.last_quorum.lock() = Instant::now();
    }

    /// Returns the time for which this leader has been without a quorum. Its followers subtract it
    /// from their last contact, so that they lose the leader when the leader loses its quorum.
    pub(super) fn quorum_age(&self) -> Duration {
        self.last_quorum.lock().elapsed()
    }

    /// Suspends or resumes all heartbeats, including those that linearizable reads trigger.
    pub(crate) fn suspend_heartbeats(&self, is_suspended: bool) {
        self.are_heartbeats_suspended.store(is_suspended, Ordering::Relaxed);
    }

    pub(super) fn are_heartbeats_suspended(&self) -> bool {
        self.are_heartbeats_suspended.load(Ordering::Relaxed)
    }
}
