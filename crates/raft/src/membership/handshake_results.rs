//! Records the result of the last handshake (hello RPC) with each peer address, and the callers
//! that have a different cluster secret.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use quorate_core::time::Revision;
use tokio::time::Instant;

use super::handshake::state::root_cause;
use crate::peer::release_check::UnsupportedPeer;
use crate::peer::{generated, wrong_port};
use crate::types::NodeId;

/// Time after its last call for which a caller with a different cluster secret is still reported.
/// It spans several handshakes, which a running node attempts every two seconds.
const MISMATCH_TTL: Duration = Duration::from_secs(10);
/// Maximum number of tracked callers with a different secret.
const MAX_UNAUTHENTICATED: usize = 16;

/// The summary that a node reports about itself in a handshake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PeerInfo {
    pub(crate) id: NodeId,
    /// The node's cluster ID, once it has a cluster.
    pub(crate) cluster: Option<u64>,
    /// The number of members in that cluster.
    pub(crate) members: u32,
    /// The number of configs on the node.
    pub(crate) configs: u64,
    /// Whether the node is ready.
    pub(crate) is_ready: bool,
}

impl From<&generated::HelloReply> for PeerInfo {
    fn from(reply: &generated::HelloReply) -> Self {
        Self {
            id: reply.node_id,
            cluster: reply.cluster_id,
            members: reply.members,
            configs: reply.configs,
            is_ready: reply.is_ready,
        }
    }
}

/// The result of the last handshake with one peer address.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct PeerStatus {
    /// The node that last responded at this address. It is retained while the address is
    /// unreachable.
    pub(crate) peer_info: Option<PeerInfo>,
    /// The revision that this node had applied at its last response.
    pub(crate) applied: Revision,
    /// Whether the node was waiting for a peer's instances at its last response.
    pub(crate) awaits_instances: bool,
    /// Whether the last hello RPC got a response.
    pub(crate) is_reachable: bool,
    /// The error of the last hello RPC.
    pub(crate) error: Option<String>,
    /// Whether the last hello RPC failed because of a cluster secret mismatch.
    pub(crate) has_secret_mismatch: bool,
    /// Whether the last hello RPC reached an HTTP or client gRPC port instead of a peer port.
    pub(crate) is_wrong_port: bool,
    /// Whether the last hello RPC reached a node that accepts no peers without a cluster secret.
    pub(crate) requires_secret: bool,
    /// The node that responded to the last hello RPC, if its release is unsupported.
    pub(crate) unsupported: Option<UnsupportedPeer>,
}

/// A caller with a different cluster secret.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum UnauthenticatedPeer {
    /// The caller's address, which is a member's or is listed in the `peers` setting.
    Known(String),
    /// A description of an unidentified caller.
    Unknown(String),
}

/// The last handshake result of each peer address, and the callers that failed authentication.
#[derive(Debug, Default)]
pub(crate) struct PeerStatuses {
    addresses: Mutex<BTreeMap<String, PeerStatus>>,
    /// The callers with a different secret, and the time of each one's last call.
    secret_mismatches: Mutex<BTreeMap<UnauthenticatedPeer, Instant>>,
    /// The last time that a cluster secret mismatch was attributed to a member or a configured
    /// peer.
    last_identified: Mutex<Option<Instant>>,
    /// The number of calls that failed peer authentication.
    pub(crate) rejected_calls: Counter,
}

impl PeerStatuses {
    /// Records the response or error of a hello RPC to `address`.
    pub(crate) fn record_hello(
        &self,
        address: &str,
        reply: &Result<generated::HelloReply, tonic::Status>,
    ) {
        let mut addresses = self.addresses.lock();
        let peer_status = addresses.entry(address.to_owned()).or_default();
        peer_status.is_reachable = reply.is_ok();
        peer_status.error = reply.as_ref().err().map(root_cause);
        peer_status.has_secret_mismatch =
            reply.as_ref().is_err_and(|status| status.code() == tonic::Code::Unauthenticated);
        peer_status.requires_secret =
            reply.as_ref().is_err_and(|status| status.code() == tonic::Code::PermissionDenied);
        peer_status.is_wrong_port = reply.as_ref().is_err_and(wrong_port::is_cause_of);
        peer_status.unsupported =
            reply.as_ref().err().and_then(UnsupportedPeer::from_status).cloned();
        if let Ok(reply) = reply {
            peer_status.peer_info = Some(PeerInfo::from(reply));
            peer_status.awaits_instances = reply.awaits_instances;
            peer_status.applied = Revision(reply.clocks.unwrap_or_default().applied);
        }
    }

    /// Forgets all addresses except `keep`.
    pub(crate) fn retain(&self, keep: &BTreeSet<String>) {
        self.addresses.lock().retain(|address, _| keep.contains(address));
    }

    /// Returns the status of an address.
    pub(crate) fn get(&self, address: &str) -> PeerStatus {
        self.addresses.lock().get(address).cloned().unwrap_or_default()
    }

    /// Returns the node with this ID if it responded to its last hello RPC with an unsupported release.
    pub(crate) fn unsupported(&self, id: NodeId) -> Option<UnsupportedPeer> {
        let addresses = self.addresses.lock();
        addresses
            .values()
            .filter_map(|it| it.unsupported.as_ref())
            .find(|it| it.0.id == id)
            .cloned()
    }

    /// Returns a sentence, with a leading period, that names the last error of each address. It is
    /// empty if none has an error.
    pub(crate) fn describe_errors(&self, addresses: &[String]) -> String {
        let describe = |address: &String| Some(format!("{address}: {}", self.get(address).error?));
        let errors: Vec<_> = addresses.iter().filter_map(describe).collect();
        if errors.is_empty() {
            return String::new();
        }
        format!(". Last connection error ({})", errors.join("; "))
    }

    /// Returns the addresses whose last hello RPC failed.
    pub(crate) fn unreachable(&self) -> Vec<String> {
        let addresses = self.addresses.lock();
        addresses
            .iter()
            .filter(|(_, peer_status)| !peer_status.is_reachable)
            .map(|(it, _)| it.clone())
            .collect()
    }

    /// Records a call with a different cluster secret.
    pub(crate) fn record_secret_mismatch(&self, caller: UnauthenticatedPeer) {
        let mut secret_mismatches = self.secret_mismatches.lock();
        if secret_mismatches.len() < MAX_UNAUTHENTICATED || secret_mismatches.contains_key(&caller)
        {
            secret_mismatches.insert(caller, Instant::now());
        }
    }

    /// Returns the addresses of the nodes that recently rejected this node's cluster secret or
    /// presented a different one. Callers that could not be matched to a known address are returned
    /// only if no known address has a mismatch, because they are probably those same nodes.
    pub(crate) fn secret_mismatches(&self) -> BTreeSet<String> {
        let mut secret_mismatches = self.secret_mismatches.lock();
        secret_mismatches.retain(|_, at| at.elapsed() < MISMATCH_TTL);
        let addresses = self.addresses.lock();
        let mismatching =
            addresses.iter().filter(|(_, peer_status)| peer_status.has_secret_mismatch);
        let mut known: BTreeSet<_> = mismatching.map(|(address, _)| address.clone()).collect();
        let mut unknown = BTreeSet::new();
        for peer in secret_mismatches.keys().cloned() {
            match peer {
                UnauthenticatedPeer::Known(address) => known.insert(address),
                UnauthenticatedPeer::Unknown(caller) => unknown.insert(caller),
            };
        }
        let mut last_identified = self.last_identified.lock();
        if !known.is_empty() {
            *last_identified = Some(Instant::now());
            return known;
        }
        // Do not report unidentified callers shortly after a known node had a mismatch. Their calls
        // may be that node's, from before its secret was corrected.
        if last_identified.is_some_and(|last_identified| last_identified.elapsed() < MISMATCH_TTL) {
            BTreeSet::new()
        } else {
            unknown
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn secret_mismatch_is_detected_in_both_directions() {
        let statuses = PeerStatuses::default();
        let rejected = Err(tonic::Status::unauthenticated("wrong cluster secret"));
        statuses.record_hello("a:1", &rejected);
        statuses.record_secret_mismatch(UnauthenticatedPeer::Known("b:1".to_owned()));
        statuses.record_secret_mismatch(UnauthenticatedPeer::Unknown("a peer at ::1".to_owned()));
        let both = BTreeSet::from(["a:1".to_owned(), "b:1".to_owned()]);
        assert_eq!(statuses.secret_mismatches(), both);
        tokio::time::advance(MISMATCH_TTL).await;
        statuses.record_hello("a:1", &Ok(generated::HelloReply::default()));
        statuses.record_secret_mismatch(UnauthenticatedPeer::Unknown("a peer at ::1".to_owned()));
        assert_eq!(statuses.secret_mismatches().len(), 1);
        statuses.record_secret_mismatch(UnauthenticatedPeer::Known("b:1".to_owned()));
        assert_eq!(statuses.secret_mismatches().len(), 1);
        statuses.secret_mismatches.lock().remove(&UnauthenticatedPeer::Known("b:1".to_owned()));
        assert_eq!(
            statuses.secret_mismatches(),
            BTreeSet::new(),
            "the unidentified caller is attributed to b"
        );
        tokio::time::advance(MISMATCH_TTL).await;
        assert_eq!(statuses.secret_mismatches(), BTreeSet::new());
        (0..100).for_each(|at| {
            statuses.record_secret_mismatch(UnauthenticatedPeer::Unknown(format!("c:{at}")))
        });
        assert_eq!(statuses.secret_mismatches().len(), MAX_UNAUTHENTICATED);
    }

    #[test]
    fn peer_info_is_retained_while_unreachable() {
        let statuses = PeerStatuses::default();
        let reply = generated::HelloReply { node_id: 7, cluster_id: Some(9), ..Default::default() };
        statuses.record_hello("a:1", &Ok(reply));
        statuses.record_hello("a:1", &Err(tonic::Status::unavailable("gone")));
        let peer_status = statuses.get("a:1");
        assert_eq!(
            (peer_status.peer_info.map(|it| it.id), peer_status.is_reachable),
            (Some(7), false)
        );
        assert_eq!(statuses.unreachable(), ["a:1"]);
        statuses.retain(&BTreeSet::new());
        assert_eq!(statuses.get("a:1"), PeerStatus::default());
    }
}
