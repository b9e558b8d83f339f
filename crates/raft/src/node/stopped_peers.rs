//! Tells peers whose process has stopped from peers that may be running behind a partition.
//!
//! A stopped process closes its connections, and its host then refuses new ones on every port. A
//! firewall can refuse connections too, but it usually covers one port or lets the open connections
//! time out.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::sleep;

use crate::ephemeral::sync::InstanceSync;
use crate::host::PortState;
use crate::peer::pool::{ClusterMember, PeerPool};
use crate::types::NodeId;

const PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// The peers that are known to have stopped.
pub(super) struct StoppedPeers {
    peers: Arc<PeerPool>,
    instances: Arc<InstanceSync>,
    stopped: Mutex<BTreeSet<NodeId>>,
}

impl StoppedPeers {
    pub(super) fn new(peers: &Arc<PeerPool>, instances: &Arc<InstanceSync>) -> Self {
        let peers = Arc::clone(peers);
        let instances = Arc::clone(instances);
        Self { peers, instances, stopped: Mutex::default() }
    }

    pub(super) fn current(&self) -> BTreeSet<NodeId> {
        self.stopped.lock().clone()
    }

    /// Probes the peers whenever `is_needed` returns true. Never returns.
    pub(super) async fn watch(&self, is_needed: impl Fn() -> bool) {
        loop {
            sleep(PROBE_INTERVAL).await;
            let stopped = if is_needed() { self.probe_all().await } else { BTreeSet::new() };
            *self.stopped.lock() = stopped;
        }
    }

    /// Returns the peers that are stopped now.
    pub(super) async fn probe_all(&self) -> BTreeSet<NodeId> {
        let probes = self.peers.others().into_iter().map(|peer| self.probe(peer));
        join_all(probes).await.into_iter().flatten().collect()
    }

    /// Returns the peer's ID if it has stopped.
    async fn probe(&self, ClusterMember { id, member, .. }: ClusterMember) -> Option<NodeId> {
        let host = &self.peers.local.credentials.host;
        let is_stopped = !self.instances.has_timed_out(id)
            && host.probe(&member.http).await == PortState::Refused
            && host.probe(&self.peers.address_of(id, &member.peer)).await == PortState::Refused;
        is_stopped.then_some(id)
    }
}
