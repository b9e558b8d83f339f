//! Defines `NodeContext`, the shared components from which a node's other components are
//! constructed.

use std::sync::Arc;

use super::alarms::Alarms;
use super::identity_store::IdentityStore;
use super::state_machine::{Raft, Replica};
use super::tasks::NodeTasks;
use crate::integrity::fence::Fence;
use crate::log::LogHandle;
use crate::membership::conflict::state::ConflictState;
use crate::membership::current_leader::Leadership;
use crate::membership::handshake::state::Handshakes;
use crate::membership::handshake_results::PeerStatuses;
use crate::peer::gate::PeerGate;
use crate::peer::pool::PeerPool;

/// The components that most others in a node depend on. Each constructor clones only the fields
/// that it needs.
#[derive(Clone)]
pub(crate) struct NodeContext {
    pub(crate) raft: Raft,
    pub(crate) log: LogHandle,
    pub(crate) fence: Arc<Fence>,
    pub(crate) replica: Arc<Replica>,
    pub(crate) identity: Arc<IdentityStore>,
    pub(crate) peers: Arc<PeerPool>,
    pub(crate) gate: Arc<PeerGate>,
    pub(crate) peer_statuses: Arc<PeerStatuses>,
    pub(crate) handshakes: Arc<Handshakes>,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) conflict: Arc<ConflictState>,
    pub(crate) alarms: Arc<Alarms>,
    pub(crate) tasks: Arc<NodeTasks>,
}
