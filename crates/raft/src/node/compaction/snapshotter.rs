//! Builds snapshots one at a time, and registers them with Raft.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::store::State;
use tokio::time::timeout;

use crate::node::base_parts::NodeContext;
use crate::node::state_machine::{Raft, Replica, build};
use crate::node::tasks::NodeTasks;
use crate::types::{LogId, LogIndex, log_id};

/// Maximum time to wait for a new snapshot to appear in openraft's metrics.
const SNAPSHOT_REGISTER_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time that a snapshot waits for the on-disk store, which may be rebuilding.
const STORE_SYNC_TIMEOUT: Duration = Duration::from_secs(5);

/// The builder of this node's snapshots.
pub(crate) struct Snapshotter {
    raft: Raft,
    replica: Arc<Replica>,
    tasks: Arc<NodeTasks>,
    /// Held while a snapshot is built.
    lock: tokio::sync::Mutex<()>,
}

impl Snapshotter {
    pub(crate) fn new(context: &NodeContext) -> Self {
        Self {
            raft: context.raft.clone(),
            replica: Arc::clone(&context.replica),
            tasks: Arc::clone(&context.tasks),
            lock: tokio::sync::Mutex::new(()),
        }
    }

    /// Verifies the whole current snapshot, because startup read only its header. Builds a new
    /// snapshot if the file is corrupt.
    pub(crate) async fn verify_snapshot(self: Arc<Self>) {
        let (snapshots, host) = (Arc::clone(&self.replica.snapshots), self.tasks.host().clone());
        let is_valid = self.tasks.host().run_blocking(move || snapshots.verify_newest(&host)).await;
        if matches!(is_valid, Ok(false))
            && let Err(error) = self.take_snapshot().await
        {
            tracing::error!(%error, "failed to replace the corrupt snapshot; it remains until the next snapshot");
        }
    }

    /// Builds a snapshot of the applied state, concurrently with apply, and registers it with Raft.
    /// Builds are serialized: a concurrent caller waits and then gets its own snapshot.
    ///
    /// # Errors
    /// Fails without side effects if nothing has been applied or the file cannot be written.
    pub(crate) async fn take_snapshot(&self) -> io::Result<LogIndex> {
        Ok(self.take_snapshot_with_state().await?.0.index)
    }

    /// Like [`Self::take_snapshot`], but returns the snapshot's log ID and the state that it holds.
    pub(crate) async fn take_snapshot_with_state(&self) -> io::Result<(LogId, State)> {
        let _one_at_a_time = self.lock.lock().await;
        let state = self.replica.store.snapshot();
        let at = state.header().applied.map(|(term, index)| log_id(term, index));
        let Some(at) = at else {
            return Err(io::Error::other(
                "cannot take a snapshot: no log entry has been applied yet",
            ));
        };
        if self.replica.snapshots.verified() < Some(at) {
            // A store that is behind the newest snapshot is rebuilt after a crash. That is slow but
            // safe, so the result does not matter.
            drop(timeout(STORE_SYNC_TIMEOUT, self.replica.disk.sync()).await);
            build(self.tasks.host(), Arc::clone(&self.replica.snapshots), state.clone()).await?;
            self.raft.trigger().snapshot().await.map_err(io::Error::other)?;
            // Wait until Raft has registered the snapshot, which it does asynchronously, so that
            // the caller sees it in the node's status.
            let is_registered = |metrics: &openraft::RaftMetrics<_>| metrics.snapshot >= Some(at);
            let registered = self
                .raft
                .wait(Some(SNAPSHOT_REGISTER_TIMEOUT))
                .metrics(is_registered, "snapshot")
                .await;
            if registered.is_err() {
                tracing::warn!(
                    index = at.index,
                    "timed out waiting for Raft to register the snapshot"
                );
            }
        }
        Ok((at, state))
    }
}
