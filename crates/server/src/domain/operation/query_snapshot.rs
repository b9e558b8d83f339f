//! The state that one query reads.

use quorate_core::store::State;
use quorate_core::time::Revision;
use quorate_raft::node::Node;

/// A snapshot of the state. A protocol handler can read only its revision, and passes it to the
/// operations, which check access.
#[derive(Clone)]
pub(crate) struct QuerySnapshot {
    pub(in crate::domain) state: State,
}

impl QuerySnapshot {
    pub(crate) fn take(node: &Node) -> Self {
        Self { state: node.store().snapshot() }
    }

    pub(crate) fn revision(&self) -> Revision {
        self.state.header().revision
    }
}
