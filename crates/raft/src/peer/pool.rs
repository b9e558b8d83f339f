//! Looks up the cluster's members and their current addresses, and caches a gRPC client for each.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, OnceLock};

use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tonic::transport;

use super::round_trips::RoundTrips;
use super::{Client, client};
use crate::membership::handshake::state::LocalNode;
use crate::membership::incarnations::Incarnations;
use crate::membership::level_reports::LevelReports;
use crate::node::state_machine::Raft;
use crate::node::timing::Timing;
use crate::types::{Member, Membership, NodeId, StoredMembership};

/// A member of the cluster, according to the latest membership entry in this node's log.
#[derive(Debug, Clone)]
pub(crate) struct ClusterMember {
    pub(crate) id: NodeId,
    pub(crate) member: Member,
    pub(crate) is_voter: bool,
}

/// The purpose of a cached connection. Instances have their own, so that a large transfer over a slow
/// link delays no other call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ClientPurpose {
    General,
    Instances,
}

/// This node's view of its peers, and its connections to them.
pub(crate) struct PeerPool {
    /// This node's ID.
    pub(crate) id: NodeId,
    pub(crate) local: Arc<LocalNode>,
    /// The cluster ID, set when the node bootstraps or joins a cluster.
    pub(crate) cluster: Arc<OnceLock<u64>>,
    pub(crate) incarnations: Arc<Incarnations>,
    pub(crate) levels: LevelReports,
    pub(crate) round_trips: RoundTrips,
    raft: Raft,
    /// The cached clients of each peer, with the address that they connect to.
    clients: Mutex<BTreeMap<(NodeId, ClientPurpose), (String, Client)>>,
}

impl fmt::Debug for PeerPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Peers").field("id", &self.id).finish_non_exhaustive()
    }
}

impl PeerPool {
    /// Creates an empty pool.
    pub(crate) fn new(
        local: Arc<LocalNode>,
        cluster: Arc<OnceLock<u64>>,
        incarnations: Arc<Incarnations>,
        raft: Raft,
    ) -> Self {
        let id = local.credentials.node_id;
        let (levels, round_trips, clients) = Default::default();
        Self { id, local, cluster, incarnations, levels, round_trips, raft, clients }
    }

    /// Returns the latest membership in this node's log, which may not be committed yet.
    pub(crate) fn membership(&self) -> Membership {
        let metrics = self.raft.server_metrics();
        metrics.borrow_watched().membership_config.membership().clone()
    }

    /// Returns the latest membership in this node's log, with the ID of its log entry.
    pub(crate) fn stored_membership(&self) -> Arc<StoredMembership> {
        Arc::clone(&self.raft.server_metrics().borrow_watched().membership_config)
    }

    /// Resolves when the membership has a node that `known` lacks. Never resolves after Raft stops.
    pub(crate) async fn member_added(&self, known: &StoredMembership) {
        let mut metrics = self.raft.server_metrics();
        let is_known = |id: &NodeId| known.membership().get_node(id).is_some();
        while self.stored_membership().membership().nodes().all(|(id, _)| is_known(id)) {
            if metrics.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Returns whether this node has bootstrapped or joined a cluster.
    pub(crate) async fn is_initialized(&self) -> bool {
        // Raft does not respond while it saves a vote, so ask it only if no member is known. An error
        // means that it has stopped, so there is nothing left to bootstrap.
        !self.members().is_empty() || self.raft.is_initialized().await.unwrap_or(true)
    }

    pub(crate) fn timing(&self) -> Timing {
        self.local.credentials.timing
    }

    /// Returns all members, ordered by ID.
    pub(crate) fn members(&self) -> Vec<ClusterMember> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let voters: BTreeSet<_> = membership.voter_ids().collect();
        membership
            .nodes()
            .map(|(id, member)| ClusterMember {
                id: *id,
                member: member.clone(),
                is_voter: voters.contains(id),
            })
            .collect()
    }

    /// Recomputes the data quota for the current voters.
    pub(crate) fn update_quota(&self) {
        let members = self.members();
        let ids: Vec<_> = members.iter().map(|it| it.id).collect();
        let voters = members.into_iter().filter(|it| it.is_voter).map(|it| (it.id, it.member.http));
        self.local.quota.set_members(&ids, voters.collect());
    }

    /// Returns [`Self::members`] without this node.
    pub(crate) fn others(&self) -> Vec<ClusterMember> {
        let mut others = self.members();
        others.retain(|it| it.id != self.id);
        others
    }

    /// Returns the address that a member last reported, or else `member_address`, its address in the
    /// membership.
    pub(crate) fn address_of(&self, id: NodeId, member_address: &str) -> String {
        self.incarnations.address_of(id).unwrap_or_else(|| member_address.to_owned())
    }

    /// Returns a client with a new, uncached connection to a node.
    pub(crate) fn connect(&self, address: &str, id: NodeId) -> Result<Client, transport::Error> {
        let cluster = self.cluster.get().copied();
        client(address, &self.local.credentials, cluster, Some(id))
    }

    /// Returns the cached client for general calls to a member.
    pub(crate) fn client_for(
        &self,
        id: NodeId,
        member: &Member,
    ) -> Result<Client, transport::Error> {
        self.cached_client(id, member, ClientPurpose::General)
    }

    /// Returns a cached client of a member, replacing it if the address has changed.
    pub(super) fn cached_client(
        &self,
        id: NodeId,
        member: &Member,
        purpose: ClientPurpose,
    ) -> Result<Client, transport::Error> {
        let address = self.address_of(id, &member.peer);
        let cached = self.clients.lock().get(&(id, purpose)).cloned();
        if let Some((_, client)) = cached.filter(|(cached, _)| *cached == address) {
            return Ok(client);
        }
        let new_client = self.connect(&address, id)?;
        self.clients.lock().insert((id, purpose), (address, new_client.clone()));
        Ok(new_client)
    }

    /// Drops the cached clients of all nodes except `members`.
    pub(crate) fn retain_clients(&self, members: &[ClusterMember]) {
        self.clients.lock().retain(|(id, _), _| members.iter().any(|it| it.id == *id));
    }
}
