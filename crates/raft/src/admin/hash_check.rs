//! Consistency check that compares the state hashes of all members at one revision.

use std::time::Duration;

use quorate_core::command::Command;
use quorate_core::time::Revision;
use tokio::time::Instant;

use crate::error::{PeerQueryError, ProposeError};
use crate::integrity::fence::Fence;
use crate::node::base_parts::NodeContext;
use crate::node::state_machine::Replica;
use crate::peer::generated;
use crate::peer::pool::{ClusterMember, PeerPool};
use crate::types::{Member, NodeId};
use crate::write::propose::Proposer;

/// Maximum time that a member waits to apply the revision at which the hashes are compared.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// One member's result in a state hash comparison.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MemberHash {
    /// The member's state hash.
    Hash([u8; 16]),
    /// The member did not apply the revision in time. Holds its applied revision.
    Behind(Revision),
    /// The member passed the revision without recording a hash, because it installed a snapshot or
    /// restarted.
    Skipped,
    /// The request to the member failed with this error.
    Unreachable(String),
}

/// The results of all members at one revision.
#[derive(Debug, Clone)]
pub struct HashComparison {
    /// The compared revision.
    pub revision: Revision,
    /// Each member with its result.
    pub members: Vec<(NodeId, Member, MemberHash)>,
}

/// Proposes a checkpoint command, which makes each member record its state hash at the command's
/// revision, and collects those hashes.
pub(crate) async fn compare(
    proposer: &Proposer,
    NodeContext { peers, replica, fence, .. }: &NodeContext,
    deadline: Instant,
) -> Result<HashComparison, ProposeError> {
    let revision = proposer.propose(Command::Checkpoint, deadline).await?.revision;
    let pending = peers.members().into_iter().map(|it| async move {
        let reply = if it.id == peers.id {
            Ok(replica.fingerprint_at(revision, fence).await)
        } else {
            peers.fetch_fingerprint(&it, revision).await
        };
        (it.id, it.member, MemberHash::from_reply(reply, revision))
    });
    let members = futures_util::future::join_all(pending).await;
    Ok(HashComparison { revision, members })
}

impl MemberHash {
    fn from_reply(
        reply: Result<generated::FingerprintReply, PeerQueryError>,
        revision: Revision,
    ) -> Self {
        match reply {
            Err(error) => Self::Unreachable(error.to_string()),
            Ok(reply) => match <[u8; 16]>::try_from(&*reply.hash) {
                Ok(hash) => Self::Hash(hash),
                Err(_) if reply.applied < revision.0 => Self::Behind(Revision(reply.applied)),
                Err(_) => Self::Skipped,
            },
        }
    }
}

impl PeerPool {
    /// Requests a member's state hash at a revision.
    pub(crate) async fn fetch_fingerprint(
        &self,
        ClusterMember { id, member, .. }: &ClusterMember,
        revision: Revision,
    ) -> Result<generated::FingerprintReply, PeerQueryError> {
        let mut client = self.client_for(*id, member)?;
        let pending = client.fingerprint(generated::FingerprintRequest { revision: revision.0 });
        let reply = tokio::time::timeout(CATCH_UP_TIMEOUT * 2, pending).await;
        Ok(reply.map_err(|_| PeerQueryError::TimedOut)??.into_inner())
    }
}

impl Replica {
    /// Waits until this node has applied `revision`, and returns its state hash there. The hash is
    /// empty after a timeout, or if the node passed the revision without recording one. A diverged
    /// node applies no more entries, so it returns its final hash, which matches no other.
    pub(crate) async fn fingerprint_at(
        &self,
        revision: Revision,
        fence: &Fence,
    ) -> generated::FingerprintReply {
        let is_diverged = fence.divergence().is_some();
        if !is_diverged {
            // After a timeout, the response reports the applied revision instead of a hash.
            drop(tokio::time::timeout(CATCH_UP_TIMEOUT, self.progress.wait_for(revision)).await);
        }
        let current = self.store.fingerprint();
        let hash = (current.revision == revision || is_diverged)
            .then_some(current.hash)
            .or_else(|| self.checkpoints.at(revision))
            .or_else(|| self.samples.at(revision));
        generated::FingerprintReply {
            revision: revision.0,
            hash: hash.map_or_else(Default::default, |hash| hash.to_vec().into()),
            applied: current.revision.0,
            is_diverged,
        }
    }
}
