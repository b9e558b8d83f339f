//! Builds snapshots one at a time, registers them with Raft, and replaces a damaged one.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use crate::log::LogHandle;
use crate::node::base_parts::NodeContext;
use crate::node::state_machine::{Raft, Replica, build};
use crate::node::tasks::NodeTasks;
use crate::peer::snapshot::transfers::SnapshotTransfers;
use crate::types::{LogId, LogIndex, log_id};

/// Maximum time to wait for a new snapshot to appear in openraft's metrics.
const SNAPSHOT_REGISTER_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time that a snapshot waits for the on-disk store, which may be rebuilding.
const STORE_SYNC_TIMEOUT: Duration = Duration::from_secs(5);

/// The builder of this node's snapshots.
pub(crate) struct Snapshotter {
    raft: Raft,
    log: LogHandle,
    replica: Arc<Replica>,
    tasks: Arc<NodeTasks>,
    transfers: Arc<SnapshotTransfers>,
    /// Held while a snapshot is built.
    lock: tokio::sync::Mutex<()>,
}

impl Snapshotter {
    pub(crate) fn new(context: &NodeContext, transfers: &Arc<SnapshotTransfers>) -> Self {
        Self {
            raft: context.raft.clone(),
            log: context.log.clone(),
            replica: Arc::clone(&context.replica),
            tasks: Arc::clone(&context.tasks),
            transfers: Arc::clone(transfers),
            lock: tokio::sync::Mutex::new(()),
        }
    }

    /// Verifies the current snapshot at startup and after each failed transfer, and replaces it if
    /// it is damaged. Raft would otherwise send the same file until the next snapshot is due.
    pub(crate) async fn repair_snapshots(self: Arc<Self>) {
        let snapshots = &self.replica.snapshots;
        let current = snapshots.current().and_then(|current| current.meta.last_log_id);
        // Startup reads only the header, unless it loads the state from the snapshot.
        if snapshots.verified() < current {
            self.replace_if_damaged().await;
        }
        loop {
            self.transfers.wait_for_failure().await;
            self.replace_if_damaged().await;
        }
    }

    /// Reads the whole current snapshot, and builds a new one if it is corrupt or missing.
    pub(super) async fn replace_if_damaged(&self) {
        if self.is_damaged().await
            && let Err(error) = self.take_snapshot().await
        {
            tracing::error!(%error, "failed to replace the damaged snapshot");
        }
    }

    /// Returns whether the current snapshot's file has been deleted or moved.
    pub(super) async fn is_file_missing(&self) -> bool {
        let host = self.tasks.host();
        let Some(current) = self.replica.snapshots.current().filter(|_| !host.is_simulated())
        else {
            return false;
        };
        let exists = host.run_blocking(move || current.snapshot.path().try_exists()).await;
        matches!(exists, Ok(Ok(false)))
    }

    /// Reads the whole current snapshot, and returns whether it is corrupt or missing.
    async fn is_damaged(&self) -> bool {
        let snapshots = Arc::clone(&self.replica.snapshots);
        let host = self.tasks.host().clone();
        let is_valid = self.tasks.host().run_blocking(move || snapshots.verify_newest(&host)).await;
        matches!(is_valid, Ok(false))
    }

    /// Builds a snapshot of the applied state, concurrently with apply, and registers it with Raft.
    /// Builds are serialized: a concurrent caller waits and then gets its own snapshot.
    ///
    /// # Errors
    /// Fails without side effects if nothing has been applied or the file cannot be written.
    pub(crate) async fn take_snapshot(&self) -> io::Result<LogIndex> {
        Ok(self.take_snapshot_with_hash().await?.0.index)
    }

    /// Like [`Self::take_snapshot`], but returns the snapshot's log ID and the hash of its state.
    pub(crate) async fn take_snapshot_with_hash(&self) -> io::Result<(LogId, [u8; 16])> {
        let _one_at_a_time = self.lock.lock().await;
        if self.log.is_missing().await {
            return Err(io::Error::other("cannot take a snapshot: the Raft log is missing"));
        }
        let state = self.replica.store.snapshot();
        let at = state.header().applied.map(|(term, index)| log_id(term, index));
        let Some(at) = at else {
            return Err(io::Error::other(
                "cannot take a snapshot: no log entry has been applied yet",
            ));
        };
        let state_hash = state.hash();
        // Without new entries, the caller gets the existing file, which may be old.
        if self.replica.snapshots.verified() < Some(at) || self.is_damaged().await {
            // A store that is behind the newest snapshot is rebuilt after a crash. That is slow but
            // safe, so the result does not matter.
            drop(timeout(STORE_SYNC_TIMEOUT, self.replica.disk.sync()).await);
            build(self.tasks.host(), Arc::clone(&self.replica.snapshots), state).await?;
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
        Ok((at, state_hash))
    }
}
