//! The lowest layer of a node's parts, from which the other parts are constructed.

use std::sync::Arc;

use super::alarms::Alarms;
use super::identity_store::IdentityStore;
use super::state_machine::{Raft, Replica};
use super::tasks::NodeTasks;
use crate::log::LogHandle;
use crate::membership::conflict::state::ConflictState;
use crate::membership::current_leader::Leadership;
use crate::membership::handshake::state::Handshakes;
use crate::membership::handshake_results::PeerStatuses;
use crate::peer::pool::PeerPool;

/// The parts that most other parts depend on. A constructor clones the ones that its part needs;
/// no part keeps the whole context.
pub(crate) struct NodeContext {
    pub(crate) raft: Raft,
    pub(crate) log: LogHandle,
    pub(crate) replica: Arc<Replica>,
    pub(crate) identity: Arc<IdentityStore>,
    pub(crate) peers: Arc<PeerPool>,
    pub(crate) peer_statuses: Arc<PeerStatuses>,
    pub(crate) handshakes: Arc<Handshakes>,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) conflict: Arc<ConflictState>,
    pub(crate) alarms: Arc<Alarms>,
    pub(crate) tasks: Arc<NodeTasks>,
}
