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

/// What happens to a snapshot that already includes the last applied entry.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Existing {
    KeepIfIntact,
    Replace,
}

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
        // Startup reads only the header, unless it loads the state from the snapshot.
        if snapshots.verified() < snapshots.current_id() {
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

    /// Returns whether a file of the current snapshot has been deleted or moved.
    pub(super) async fn is_file_missing(&self) -> bool {
        let host = self.tasks.host();
        let Some(current) = self.replica.snapshots.current().filter(|_| !host.is_simulated())
        else {
            return false;
        };
        let lacks_file = host.run_blocking(move || current.snapshot.lacks_file()).await;
        matches!(lacks_file, Ok(true))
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
        self.snapshot(Existing::KeepIfIntact).await
    }

    /// Rewrites the current snapshot's overdue parts, and discards an older snapshot that has one.
    /// `previous` is the current snapshot's log ID after the previous call. If it has changed, the next
    /// snapshot is likely to replace the older one anyway.
    pub(super) async fn expire_parts(&self, previous: Option<LogId>) -> io::Result<()> {
        let Some(current) = self.replica.snapshots.current_id() else { return Ok(()) };
        let replica = Arc::clone(&self.replica);
        let check = move || {
            replica.snapshots.retry_pruning();
            replica.snapshots.overdue(&replica.store.snapshot(), replica.clock.date())
        };
        let overdue = self.tasks.host().run_blocking(check).await??;
        if overdue.contains(&current) {
            self.snapshot(Existing::Replace).await?;
        }
        if previous == Some(current) && overdue.iter().any(|id| *id < current) {
            self.discard_superseded().await?;
        }
        Ok(())
    }

    /// Discards all older snapshots with their parts, once the current one has proved to be intact.
    pub(crate) async fn discard_superseded(&self) -> io::Result<()> {
        if self.is_damaged().await {
            self.take_snapshot().await?;
        }
        let snapshots = Arc::clone(&self.replica.snapshots);
        self.tasks.host().run_blocking(move || snapshots.discard_superseded()).await?
    }

    async fn snapshot(&self, existing: Existing) -> io::Result<LogIndex> {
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
        let snapshots = Arc::clone(&self.replica.snapshots);
        let is_outdated = existing == Existing::Replace
            || snapshots.verified() < Some(at)
            || snapshots.failures().count > 0;
        if !is_outdated && !self.is_damaged().await {
            return Ok(at.index);
        }
        // A store that is behind the newest snapshot is rebuilt after a crash. That is slow but
        // safe, so the result does not matter.
        drop(timeout(STORE_SYNC_TIMEOUT, self.replica.disk.sync()).await);
        build(self.tasks.host(), snapshots, state, self.replica.clock.date()).await?;
        self.raft.trigger().snapshot().await.map_err(io::Error::other)?;
        // Wait until Raft has registered the snapshot, which it does asynchronously, so that the
        // caller sees it in the node's status.
        let is_registered = |metrics: &openraft::RaftMetrics<_>| metrics.snapshot >= Some(at);
        let wait = self.raft.wait(Some(SNAPSHOT_REGISTER_TIMEOUT));
        if wait.metrics(is_registered, "snapshot").await.is_err() {
            tracing::warn!(index = at.index, "timed out waiting for Raft to register the snapshot");
        }
        Ok(at.index)
    }
}
