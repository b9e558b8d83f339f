//! Authenticates the calls of other nodes, and records the rejected ones.

use std::net::IpAddr;
use std::sync::Arc;

use subtle::ConstantTimeEq;
use tonic::metadata::MetadataMap;
use tonic::{Request, Status};

use super::gate::PeerGate;
use super::pool::PeerPool;
use super::release_check::PeerRelease;
use super::tls::PeerSecurity;
use super::{
    ADDRESS_KEY, CLUSTER_KEY, FROM_KEY, HANDSHAKE_REQUIRED, INCARNATION_KEY, SECRET_KEY, TO_KEY,
    WRONG_RECIPIENT, WRONG_SECRET, generated,
};
use crate::membership::handshake::state::{Handshakes, LocalNode};
use crate::membership::handshake_results::{PeerStatuses, UnauthenticatedPeer};
use crate::membership::incarnations::Incarnation;
use crate::node::base_parts::NodeContext;
use crate::node::identity_store::IdentityStore;
use crate::node::state_machine::Replica;
use crate::types::NodeId;

fn hex(metadata: &MetadataMap, key: &str) -> Option<u64> {
    u64::from_str_radix(metadata.get(key)?.to_str().ok()?, 16).ok()
}

/// A caller's metadata and source IP address.
#[derive(Clone, Copy)]
pub(super) struct Caller<'a> {
    metadata: &'a MetadataMap,
    ip: Option<IpAddr>,
}

impl<'a> Caller<'a> {
    pub(super) fn from_request<T>(request: &'a Request<T>) -> Self {
        let ip = request.remote_addr().map(|address| address.ip().to_canonical());
        Self { metadata: request.metadata(), ip }
    }

    /// Returns the peer address that the caller claims.
    fn address(self) -> Option<&'a str> {
        self.metadata.get(ADDRESS_KEY)?.to_str().ok()
    }
}

fn incarnation_from_metadata(metadata: &MetadataMap) -> Result<Incarnation, Status> {
    let text = metadata.get(INCARNATION_KEY).and_then(|value| value.to_str().ok());
    text.and_then(Incarnation::parse).ok_or_else(|| Status::failed_precondition(HANDSHAKE_REQUIRED))
}

/// The checks of incoming peer connections and calls.
pub(crate) struct PeerAuthenticator {
    id: NodeId,
    local: Arc<LocalNode>,
    replica: Arc<Replica>,
    identity: Arc<IdentityStore>,
    peers: Arc<PeerPool>,
    gate: Arc<PeerGate>,
    peer_statuses: Arc<PeerStatuses>,
    handshakes: Arc<Handshakes>,
}

impl PeerAuthenticator {
    pub(crate) fn new(context: &NodeContext) -> Self {
        Self {
            id: context.peers.id,
            local: Arc::clone(&context.peers.local),
            replica: Arc::clone(&context.replica),
            identity: Arc::clone(&context.identity),
            peers: Arc::clone(&context.peers),
            gate: Arc::clone(&context.gate),
            peer_statuses: Arc::clone(&context.peer_statuses),
            handshakes: Arc::clone(&context.handshakes),
        }
    }

    /// Returns the TLS configuration, or `None` without a cluster secret.
    pub(super) fn security(&self) -> Option<&PeerSecurity> {
        self.local.credentials.security.as_ref()
    }

    /// Checks that this node accepts peers. A stream repeats this check for each message, because
    /// it may have been opened before access control was enforced.
    pub(super) fn check_open(&self) -> Result<(), Status> {
        self.gate.check().inspect_err(|_| self.count_rejected_call()).map_err(Status::from)
    }

    /// Checks the caller's cluster secret, and returns the node ID that it claims. Every peer call
    /// must pass this check.
    pub(super) fn check_secret(&self, caller: Caller<'_>) -> Result<NodeId, Status> {
        self.check_open()?;
        let secrets = &self.local.credentials.secrets;
        let given =
            caller.metadata.get(SECRET_KEY).map(|value| value.as_bytes()).unwrap_or_default();
        let is_shared = |secret: &String| bool::from(given.ct_eq(secret.as_bytes()));
        if !secrets.is_empty() && !secrets.iter().any(is_shared) {
            self.record_secret_mismatch(caller.address(), caller.ip);
            return Err(Status::unauthenticated(WRONG_SECRET));
        }
        self.handshakes.record_call();
        hex(caller.metadata, FROM_KEY)
            .ok_or_else(|| Status::unauthenticated("the request has no sender node ID"))
    }

    /// Checks the release that a node names in a hello or join request. A caller without addresses is
    /// a command, such as `quorate cluster recover`, and names none.
    pub(super) fn check_release(
        &self,
        id: NodeId,
        member: Option<&generated::Member>,
        release: &str,
        feature_level: u32,
    ) -> Result<(), Status> {
        let Some(member) = member else { return Ok(()) };
        let address = member.peer.clone();
        let peer = PeerRelease { id, address, release: release.to_owned(), feature_level };
        Ok(self.local.credentials.releases.admit(peer)?)
    }

    /// Checks the cluster secret, the caller's release, and that the call is addressed to this node's
    /// ID. Returns the caller's node ID.
    pub(super) fn check_recipient(&self, caller: Caller<'_>) -> Result<NodeId, Status> {
        let from = self.check_secret(caller)?;
        if hex(caller.metadata, TO_KEY) != Some(self.id) {
            return Err(Status::failed_precondition(WRONG_RECIPIENT));
        }
        self.local.credentials.releases.check(from)?;
        Ok(from)
    }

    /// Checks that a Raft call comes from this node's cluster and is addressed to this node. A node
    /// without a cluster adopts the cluster ID of the first caller that addresses it by its node
    /// ID. This is safe because only a node that contacted this one during bootstrap, or was told
    /// to add it, knows that random ID.
    pub(super) async fn check_member(&self, caller: Caller<'_>) -> Result<NodeId, Status> {
        let from = self.check_recipient(caller)?;
        let metadata = caller.metadata;
        let theirs = hex(metadata, CLUSTER_KEY)
            .ok_or_else(|| Status::failed_precondition("the request has no cluster ID"))?;
        let ours = match self.peers.cluster.get() {
            Some(ours) => *ours,
            None => self.identity.join_cluster(theirs).await.map_err(|error| {
                Status::internal(format!("cannot save the cluster ID: {error}"))
            })?,
        };
        if ours != theirs {
            return Err(Status::failed_precondition("cluster ID mismatch"));
        }
        if self.replica.store.is_retired(from) {
            return Err(Status::failed_precondition("the sender was removed from the cluster"));
        }
        if !self.peers.incarnations.accepts_call(from, incarnation_from_metadata(metadata)?) {
            return Err(Status::failed_precondition(HANDSHAKE_REQUIRED));
        }
        Ok(from)
    }

    /// Like `check_member`, but also requires a completed handshake. Used for the calls that change
    /// this node's Raft state: entries, snapshots and votes.
    pub(super) async fn check_caller(&self, caller: Caller<'_>) -> Result<NodeId, Status> {
        let from = self.check_member(caller).await?;
        if self.handshakes.is_completed(from, incarnation_from_metadata(caller.metadata)?) {
            return Ok(from);
        }
        self.handshakes.request_hello_to(caller.address());
        Err(Status::failed_precondition(HANDSHAKE_REQUIRED))
    }

    /// Counts a call that failed peer authentication.
    pub(super) fn count_rejected_call(&self) {
        self.peer_statuses.rejected_calls.inc();
    }

    /// Records a call with a wrong or missing cluster secret. The caller is identified by the
    /// address that it claims only if that is a member's address or in the `peers` setting.
    pub(super) fn record_secret_mismatch(
        &self,
        claimed_address: Option<&str>,
        from: Option<IpAddr>,
    ) {
        self.count_rejected_call();
        let is_known = |name: &&str| {
            self.local.peers.iter().any(|peer| peer == name)
                || self.peers.members().iter().any(|it| it.member.peer == *name)
        };
        let caller = match (claimed_address.filter(is_known), from) {
            (Some(name), _) => UnauthenticatedPeer::Known(name.to_owned()),
            (None, Some(ip)) => UnauthenticatedPeer::Unknown(format!("a peer at {ip}")),
            (None, None) => UnauthenticatedPeer::Unknown("an unknown peer".to_owned()),
        };
        self.peer_statuses.record_secret_mismatch(caller);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_ids_are_hexadecimal() {
        let mut metadata = MetadataMap::new();
        metadata.insert(FROM_KEY, "00000000000000ff".parse().unwrap());
        metadata.insert(TO_KEY, "zz".parse().unwrap());
        assert_eq!(hex(&metadata, FROM_KEY), Some(255));
        assert_eq!(hex(&metadata, TO_KEY), None);
    }
}
