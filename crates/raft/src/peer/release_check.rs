//! Rejects peers that run a release before [`OLDEST_SUPPORTED_RELEASE`].
//!
//! A handshake or a join request names the peer's release. After an unsupported one, this node
//! neither makes nor accepts any other call of that node ID, until a handshake names a supported
//! release. The rejection is always a gRPC error, so the peer takes this node for unreachable. A
//! rejection in the hello response would stop the peer, and one upgraded node would stop its cluster.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::sync::Arc;

use parking_lot::Mutex;
use tonic::Status;

use crate::node::alarms::Alarm;
use crate::node::version::{FLOOR_LEVEL, OLDEST_SUPPORTED_RELEASE, RELEASE, is_supported_release};
use crate::types::NodeId;

/// Maximum number of remembered peers. The next handshake records a forgotten one again.
const MAX_PEERS: usize = 64;

/// The release that a peer reports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PeerRelease {
    pub(crate) id: NodeId,
    pub(crate) address: String,
    /// Empty for the first releases, which do not report it.
    pub(crate) release: String,
    pub(crate) feature_level: u32,
}

/// A peer whose release is too old.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.alarm())]
pub(crate) struct UnsupportedPeer(pub(crate) PeerRelease);

impl UnsupportedPeer {
    /// Returns the peer's release, as operators see it.
    pub(crate) fn release(&self) -> &str {
        if self.0.release.is_empty() { "0.2.0 or earlier" } else { &self.0.release }
    }

    pub(crate) fn alarm(&self) -> Alarm {
        let address = &self.0.address;
        let release = self.release();
        let mut condition = format!(
            "the node at {address} runs release {release}, which release {RELEASE} does not accept \
             as a peer"
        );
        if self.0.feature_level < FLOOR_LEVEL {
            condition += ". If it is a member, writes fail on upgraded nodes until it is stopped";
        }
        let remedy = format!(
            "upgrade all nodes to {OLDEST_SUPPORTED_RELEASE} before you upgrade any further, or stop \
             all nodes and upgrade them together (docs/operations/upgrades.md)"
        );
        Alarm::new(condition, remedy)
    }

    /// Returns the peer if this node's own check has failed a call with `status`.
    pub(crate) fn from_status(status: &Status) -> Option<&Self> {
        status.source()?.downcast_ref()
    }
}

impl From<UnsupportedPeer> for Status {
    fn from(peer: UnsupportedPeer) -> Self {
        let mut status = Self::failed_precondition(peer.to_string());
        status.set_source(Arc::new(peer));
        status
    }
}

/// The peers whose last reported release is too old.
#[derive(Debug, Default)]
pub(crate) struct ReleaseCheck(Mutex<BTreeMap<NodeId, UnsupportedPeer>>);

impl ReleaseCheck {
    /// Records a peer's release, and checks that it is supported.
    pub(crate) fn admit(&self, peer: PeerRelease) -> Result<(), UnsupportedPeer> {
        let mut unsupported = self.0.lock();
        unsupported.remove(&peer.id);
        if is_supported_release(&peer.release) {
            return Ok(());
        }
        if unsupported.len() >= MAX_PEERS {
            unsupported.pop_first();
        }
        Err(unsupported.entry(peer.id).or_insert(UnsupportedPeer(peer)).clone())
    }

    /// Checks that a node's last reported release, if any, is supported.
    pub(crate) fn check(&self, id: NodeId) -> Result<(), UnsupportedPeer> {
        self.0.lock().get(&id).cloned().map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(id: NodeId, release: &str) -> PeerRelease {
        let address = "b:7848".to_owned();
        PeerRelease { id, address, release: release.to_owned(), feature_level: 11 }
    }

    #[test]
    fn peer_is_rejected_until_it_reports_a_supported_release() {
        let releases = ReleaseCheck::default();
        let status = Status::from(releases.admit(peer(1, "0.7.0")).unwrap_err());
        assert_eq!(UnsupportedPeer::from_status(&status), releases.check(1).err().as_ref());
        assert!(status.message().contains("b:7848 runs release 0.7.0"), "{status}");
        assert_eq!(releases.check(2), Ok(()));
        assert_eq!(releases.admit(peer(1, OLDEST_SUPPORTED_RELEASE)), Ok(()));
        assert_eq!(releases.check(1), Ok(()));
    }

    #[test]
    fn remembered_peers_are_bounded() {
        let releases = ReleaseCheck::default();
        assert!((0..1000).all(|id| releases.admit(peer(id, "")).is_err()));
        assert_eq!(releases.0.lock().len(), MAX_PEERS);
    }
}
