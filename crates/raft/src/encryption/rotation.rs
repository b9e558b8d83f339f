//! Collects the members' key reports, and changes the active key once every member has it.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_core::command::Outcome;
use quorate_core::encryption::{KeyFingerprint, KeyId, KeyProvider};
use quorate_core::model::kv::Precondition;
use quorate_core::store::{State, activate_key};
use quorate_core::time::Revision;
use tokio::time::Instant;

use super::report::{KeyReport, UnusableKey};
use crate::error::ProposeError;
use crate::membership::handshake::Handshaker;
use crate::node::base_parts::NodeContext;
use crate::node::state_machine::Replica;
use crate::peer::pool::{ClusterMember, PeerPool};
use crate::types::{Member, NodeId};
use crate::write::propose::Proposer;

/// Time for which a rotation waits for a key to appear, because nodes reload their key files only
/// periodically.
const KEY_RELOAD_WAIT: Duration = Duration::from_secs(2);
const KEY_RELOAD_POLL: Duration = Duration::from_millis(200);
/// Timeout of the proposal that activates a new cluster's first key.
const ACTIVATION_TIMEOUT: Duration = Duration::from_secs(5);

/// A member did not respond, so its keys are unknown. The text follows the member's name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("is unreachable: start it, or remove it from the cluster")]
pub struct ReportError;

/// The keys of one member.
#[derive(Debug, Clone)]
pub struct MemberKeys {
    /// The member's ID.
    pub id: NodeId,
    /// The member's addresses.
    pub member: Member,
    /// The member's report.
    pub report: Result<KeyReport, ReportError>,
}

/// A failure to change the active key.
#[derive(Debug, thiserror::Error)]
pub enum RotationError {
    /// A member's keys are unknown. Nothing was changed.
    #[error("cannot check the keys of all members: node {node} {reason}")]
    UnknownKeys {
        /// The member's ID and address.
        node: String,
        /// The reason.
        reason: ReportError,
    },
    /// A member cannot use the key. Nothing was changed.
    #[error("cannot activate the key: node {node} {reason}")]
    KeyUnusable {
        /// The member's ID and address.
        node: String,
        /// The reason.
        reason: UnusableKey,
    },
    /// The cluster rejected the write. Nothing was changed.
    #[error("cannot activate the key: the cluster rejected the write ({0:?})")]
    Rejected(Outcome),
    /// The write failed, or its outcome is unknown.
    #[error(transparent)]
    Propose(#[from] ProposeError),
}

/// The component that changes the cluster's active key.
pub(crate) struct KeyRotator {
    replica: Arc<Replica>,
    peers: Arc<PeerPool>,
    handshaker: Arc<Handshaker>,
    proposer: Arc<Proposer>,
}

impl KeyRotator {
    pub(crate) fn new(
        context: &NodeContext,
        handshaker: &Arc<Handshaker>,
        proposer: &Arc<Proposer>,
    ) -> Self {
        Self {
            replica: Arc::clone(&context.replica),
            peers: Arc::clone(&context.peers),
            handshaker: Arc::clone(handshaker),
            proposer: Arc::clone(proposer),
        }
    }

    /// Returns the current report of every member, including this node, ordered by ID.
    pub(crate) async fn member_keys(&self) -> Vec<MemberKeys> {
        let members = self.peers.members().into_iter();
        join_all(members.map(|ClusterMember { id, member, .. }| async move {
            let report = self.report_of(id, &member).await;
            MemberKeys { id, member, report }
        }))
        .await
    }

    async fn report_of(&self, id: NodeId, member: &Member) -> Result<KeyReport, ReportError> {
        if id == self.peers.id {
            return Ok(self.replica.keyring.report());
        }
        match self.handshaker.hello(&self.peers.address_of(id, &member.peer)).await {
            Ok(reply) if reply.node_id == id => Ok(KeyReport::decode(&reply.key_report)),
            Ok(_) | Err(_) => Err(ReportError),
        }
    }

    /// Makes the key with this ID the active one, and returns the revision of the change. The
    /// caller has checked that this node's membership is current.
    pub(crate) async fn rotate(
        &self,
        id: &KeyId,
        deadline: Instant,
    ) -> Result<Revision, RotationError> {
        let reload_deadline = Instant::now() + KEY_RELOAD_WAIT;
        let key = loop {
            match self.common_key(id, &self.member_keys().await) {
                Err(RotationError::KeyUnusable { .. }) if Instant::now() < reload_deadline => {
                    tokio::time::sleep(KEY_RELOAD_POLL).await;
                }
                checked => break checked?,
            }
        };
        self.activate(&key, Precondition::Any, deadline).await
    }

    /// Activates this node's write key if no key is active and every member started encrypted, as
    /// in a new cluster whose nodes all have a key file.
    pub(super) async fn activate_initial_key(&self) -> Result<(), RotationError> {
        let Some(key) = self.replica.keyring.write_key() else { return Ok(()) };
        let members = self.member_keys().await;
        let is_encrypted =
            |member: &MemberKeys| member.report.as_ref().is_ok_and(|it| it.write_key.is_some());
        if members.iter().all(is_encrypted) && self.active_key().is_none() {
            let key = self.common_key(&key.id, &members)?;
            self.activate(&key, Precondition::Absent, Instant::now() + ACTIVATION_TIMEOUT).await?;
        }
        Ok(())
    }

    /// Returns the active key in this node's state.
    pub(crate) fn active_key(&self) -> Option<KeyFingerprint> {
        self.replica.store.with_state(State::active_key)
    }

    /// Returns this node's key with this ID, provided that all `members` have the same one.
    fn common_key(
        &self,
        id: &KeyId,
        members: &[MemberKeys],
    ) -> Result<KeyFingerprint, RotationError> {
        let name = |id: NodeId, member: &Member| format!("{id:016x} at {}", member.http);
        let own = self.replica.keyring.report();
        let Some(key) = own.available.into_iter().find(|key| key.id == *id) else {
            let missing = || UnusableKey::Missing(id.clone());
            return Err(RotationError::KeyUnusable {
                node: name(self.peers.id, &self.peers.local.member),
                reason: own.key_file_error.map_or_else(missing, UnusableKey::InvalidFile),
            });
        };
        for MemberKeys { id, member, report } in members {
            let node = name(*id, member);
            match report.as_ref().map(|report| report.check_key(&key)) {
                Ok(Ok(())) => {}
                Ok(Err(reason)) => return Err(RotationError::KeyUnusable { node, reason }),
                Err(reason) => {
                    return Err(RotationError::UnknownKeys { node, reason: reason.clone() });
                }
            }
        }
        Ok(key)
    }

    async fn activate(
        &self,
        key: &KeyFingerprint,
        precondition: Precondition,
        deadline: Instant,
    ) -> Result<Revision, RotationError> {
        let reply = self.proposer.propose(activate_key(key, precondition), deadline).await?;
        if reply.outcome != Outcome::Done {
            return Err(RotationError::Rejected(reply.outcome));
        }
        tracing::info!(key = %key.id, "activated an encryption key");
        Ok(reply.revision)
    }
}
