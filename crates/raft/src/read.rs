//! Reads with a consistency requirement: linearizable, or at a minimum revision.
//!
//! - [`read_index`]: gets a read index from the leader.
//! - [`leader_check`]: confirms leadership with a quorum.
//! - [`applied_index`]: waits until this node has applied an index.

pub(crate) mod applied_index;
pub(crate) mod leader_check;
pub(crate) mod read_index;

use quorate_core::time::Revision;
use tokio::time::Instant;

use crate::error::ReadError;
use crate::node::Node;
use crate::types::revision_of;

impl Node {
    /// Waits until this node's state is at least as new as every write that was acknowledged
    /// anywhere before this call (read index, Raft dissertation §6.4).
    ///
    /// # Errors
    /// [`ReadError`] if no leader confirms the read index, or this node does not catch up, before
    /// the deadline.
    pub async fn read_barrier(&self, deadline: Instant) -> Result<(), ReadError> {
        let started = Instant::now();
        let inner = &self.inner;
        let index = tokio::select! {
            biased;
            () = inner.stop.cancelled() => return Err(ReadError::Stopped),
            result = tokio::time::timeout_at(deadline, inner.read_index.get()) => {
                result.map_err(|_| ReadError::NoLeader { waited: started.elapsed() })?
            }
        };
        self.wait_revision(revision_of(index), deadline).await
    }

    /// Waits until this node has applied a revision.
    ///
    /// # Errors
    /// [`ReadError::Behind`] at the deadline.
    pub async fn wait_revision(
        &self,
        revision: Revision,
        deadline: Instant,
    ) -> Result<(), ReadError> {
        let started = Instant::now();
        let progress = &self.inner.replica.progress;
        tokio::select! {
            biased;
            reached = tokio::time::timeout_at(deadline, progress.wait_for(revision)) => {
                reached.map_err(|_| ReadError::Behind {
                    requested: revision.0,
                    applied: progress.applied().0,
                    waited: started.elapsed(),
                })
            }
            () = self.inner.stop.cancelled() => Err(ReadError::Stopped),
        }
    }
}
