//! Keeps the peer port of a single node without a cluster secret closed while it enforces access
//! control. Such a node cannot authenticate a peer, and any peer can read and write all data.

use std::sync::Arc;

use quorate_core::store::Store;

use super::pool::PeerPool;
use crate::integrity::fence::Fence;
use crate::node::identity_store::IdentityStore;
use crate::node::state_machine::Replica;
use crate::types::log_id;

/// Whether the server enforces access control.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuthEnforcement {
    /// Every client may read and write all data.
    Off,
    /// The auth mode is not set yet.
    Pending,
    /// Clients must authenticate.
    On,
}

/// Reads the current enforcement from the applied state. The second argument is
/// `Node::was_created_with_auth`.
pub type ReadEnforcement = fn(&Store, bool) -> AuthEnforcement;

/// The reason why a node accepts no peers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PeersClosed {
    #[error("the node is starting, and does not know its auth mode yet")]
    ModeUnknown,
    #[error(
        "a single node that enforces access control accepts no peers without a cluster secret: \
         restart it with cluster_secret_file, and give the other nodes the same secret"
    )]
    SecretRequired,
    #[error(
        "a cluster that enforces access control accepts no new members without a cluster secret: \
         restart all nodes with the same cluster_secret_file"
    )]
    SecretRequiredToGrow,
}

impl From<PeersClosed> for tonic::Status {
    fn from(reason: PeersClosed) -> Self {
        match reason {
            PeersClosed::ModeUnknown => Self::unavailable(reason.to_string()),
            // Callers would report `Unauthenticated` as a mismatch of two secrets.
            PeersClosed::SecretRequired | PeersClosed::SecretRequiredToGrow => {
                Self::permission_denied(reason.to_string())
            }
        }
    }
}

/// The check of whether this node accepts peers. It caches nothing, because the auth mode and the
/// membership change at run time.
pub(crate) struct PeerGate {
    peers: Arc<PeerPool>,
    replica: Arc<Replica>,
    fence: Arc<Fence>,
    read_enforcement: ReadEnforcement,
    was_created_with_auth: bool,
    /// Whether this node started empty, and needs other nodes to get a cluster.
    awaits_peers: bool,
}

impl PeerGate {
    pub(crate) fn new(
        peers: &Arc<PeerPool>,
        replica: &Arc<Replica>,
        fence: &Arc<Fence>,
        identity: &IdentityStore,
        read_enforcement: ReadEnforcement,
    ) -> Self {
        let local = &peers.local;
        let names_peers = local.peers.iter().any(|peer| *peer != local.member.peer);
        let needs_peers = names_peers || local.join_only || identity.join_target().is_some();
        Self {
            peers: Arc::clone(peers),
            replica: Arc::clone(replica),
            fence: Arc::clone(fence),
            read_enforcement,
            was_created_with_auth: identity.was_created_with_auth(),
            awaits_peers: needs_peers && local.last.is_none(),
        }
    }

    /// Checks that this node currently accepts peers.
    pub(crate) fn check(&self) -> Result<(), PeersClosed> {
        let local = &self.peers.local;
        if !local.credentials.secrets.is_empty() || !self.is_alone() {
            return Ok(());
        }
        let store = &self.replica.store;
        // Read the position before the mode. Until the log is replayed, the mode may be outdated.
        let applied = store.with_state(|state| state.header().applied);
        let is_replayed = applied.map(|(term, index)| log_id(term, index)) >= local.last;
        match (self.read_enforcement)(store, self.was_created_with_auth) {
            AuthEnforcement::On => Err(PeersClosed::SecretRequired),
            AuthEnforcement::Off if is_replayed => Ok(()),
            AuthEnforcement::Off | AuthEnforcement::Pending => Err(PeersClosed::ModeUnknown),
        }
    }

    /// Checks that the cluster currently accepts new members. Several members can enforce access
    /// control without a secret if they were restarted without it. They keep replicating.
    pub(crate) fn check_admission(&self) -> Result<(), PeersClosed> {
        self.check()?;
        let enforcement = (self.read_enforcement)(&self.replica.store, self.was_created_with_auth);
        if self.peers.local.credentials.secrets.is_empty() && enforcement == AuthEnforcement::On {
            return Err(PeersClosed::SecretRequiredToGrow);
        }
        Ok(())
    }

    /// Returns whether this node is the only member, or may be before Raft has a membership.
    fn is_alone(&self) -> bool {
        // A log that awaits its repair by the other voters may end before they were added.
        if self.fence.watermark.is_repairing() {
            return false;
        }
        let stored = self.peers.stored_membership();
        let mut members = stored.membership().nodes().peekable();
        if members.peek().is_none() {
            return !self.awaits_peers;
        }
        members.all(|(id, _)| *id == self.peers.id)
    }
}

#[cfg(test)]
mod tests;
