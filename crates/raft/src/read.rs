//! Reads with a consistency requirement: linearizable, or at a minimum revision.
//!
//! - [`read_index`]: gets a read index from the leader.
//! - [`leader_check`]: confirms leadership with a quorum.
//! - [`applied_index`]: waits until this node has applied an index.

pub(crate) mod applied_index;
pub(crate) mod leader_check;
pub(crate) mod read_index;

use std::sync::Arc;

use quorate_core::time::Revision;
use tokio::time::Instant;

use self::read_index::ReadIndex;
use crate::error::ReadError;
use crate::node::base_parts::NodeContext;
use crate::node::state_machine::Replica;
use crate::node::tasks::NodeTasks;
use crate::types::revision_of;

/// Delays a local read until this node's state is new enough for the requested consistency.
#[derive(Clone)]
pub(crate) struct ConsistentReader {
    replica: Arc<Replica>,
    tasks: Arc<NodeTasks>,
    read_index: Arc<ReadIndex>,
}

impl ConsistentReader {
    pub(crate) fn new(context: &NodeContext, read_index: &Arc<ReadIndex>) -> Self {
        Self {
            replica: Arc::clone(&context.replica),
            tasks: Arc::clone(&context.tasks),
            read_index: Arc::clone(read_index),
        }
    }

    /// Waits until this node has applied every write that any node acknowledged before this call,
    /// so that a local read is linearizable. It uses Raft's ReadIndex protocol.
    pub(crate) async fn read_barrier(&self, deadline: Instant) -> Result<(), ReadError> {
        let started = Instant::now();
        let index = tokio::select! {
            biased;
            () = self.tasks.stopped() => return Err(ReadError::Stopped),
            result = tokio::time::timeout_at(deadline, self.read_index.get()) => {
                result.map_err(|_| ReadError::NoLeader { waited: started.elapsed() })?
            }
        };
        self.wait_revision(revision_of(index), deadline).await
    }

    /// Waits until this node has applied a revision.
    pub(crate) async fn wait_revision(
        &self,
        revision: Revision,
        deadline: Instant,
    ) -> Result<(), ReadError> {
        let started = Instant::now();
        let progress = &self.replica.progress;
        tokio::select! {
            biased;
            reached = tokio::time::timeout_at(deadline, progress.wait_for(revision)) => {
                reached.map_err(|_| ReadError::Behind {
                    requested: revision.0,
                    applied: progress.applied().0,
                    waited: started.elapsed(),
                })
            }
            () = self.tasks.stopped() => Err(ReadError::Stopped),
        }
    }
}
