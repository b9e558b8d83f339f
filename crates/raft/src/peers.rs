//! The other nodes as this one reaches them: who is a member, where each is now, and the connection to it.
//! What is said over it is the affair of who asks for it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, OnceLock};

use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;

use crate::machine::Raft;
use crate::membership::Myself;
use crate::met::Met;
use crate::peer::{Client, client};
use crate::round_trips::RoundTrips;
use crate::types::{Member, Membership, NodeId};

/// See the module.
pub(crate) struct Peers {
    /// This node.
    pub(crate) id: NodeId,
    pub(crate) myself: Arc<Myself>,
    /// The cluster that this node belongs to, once it does.
    pub(crate) cluster: Arc<OnceLock<u64>>,
    pub(crate) met: Arc<Met>,
    pub(crate) round_trips: RoundTrips,
    raft: Raft,
    /// With the address that each connection goes to.
    clients: Mutex<BTreeMap<NodeId, (String, Client)>>,
}

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Peers").field("id", &self.id).finish_non_exhaustive()
    }
}

impl Peers {
    /// Those of a node that has just started.
    pub(crate) fn new(
        myself: Arc<Myself>,
        cluster: Arc<OnceLock<u64>>,
        met: Arc<Met>,
        raft: Raft,
    ) -> Self {
        let id = myself.credentials.node_id;
        let (round_trips, clients) = Default::default();
        Self { id, myself, cluster, met, round_trips, raft, clients }
    }

    /// The members as Raft has them.
    pub(crate) fn membership(&self) -> Membership {
        let metrics = self.raft.server_metrics();
        metrics.borrow_watched().membership_config.membership().clone()
    }

    /// All members: id, addresses, whether it votes.
    pub(crate) fn members(&self) -> Vec<(NodeId, Member, bool)> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let voters: BTreeSet<_> = membership.voter_ids().collect();
        membership.nodes().map(|(id, member)| (*id, member.clone(), voters.contains(id))).collect()
    }

    /// The same without this node.
    pub(crate) fn others(&self) -> Vec<(NodeId, Member, bool)> {
        let mut others = self.members();
        others.retain(|(id, ..)| *id != self.id);
        others
    }

    /// Where a member is: as it said last, else as the members have it.
    pub(crate) fn address_of(&self, id: NodeId, known: &str) -> String {
        self.met.address_of(id).unwrap_or_else(|| known.to_owned())
    }

    /// A connection of its own to the node of this id at an address.
    pub(crate) fn connect(&self, address: &str, id: NodeId) -> Result<Client, String> {
        let cluster = self.cluster.get().copied();
        client(address, &self.myself.credentials, cluster, Some(id))
            .map_err(|error| error.to_string())
    }

    /// The connection to a member, kept while it stays where it is.
    pub(crate) fn client_of(&self, id: NodeId, member: &Member) -> Result<Client, String> {
        let address = self.address_of(id, &member.peer);
        let held = self.clients.lock().get(&id).cloned();
        if let Some((_, client)) = held.filter(|(held, _)| *held == address) {
            return Ok(client);
        }
        let made = self.connect(&address, id)?;
        self.clients.lock().insert(id, (address, made.clone()));
        Ok(made)
    }

    /// Lets go of the connections to all but these.
    pub(crate) fn keep_only(&self, members: &[(NodeId, Member, bool)]) {
        self.clients.lock().retain(|id, _| members.iter().any(|(member, ..)| member == id));
    }
}
