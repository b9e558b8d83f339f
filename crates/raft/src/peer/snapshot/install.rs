//! Handles the chunks of an incoming snapshot, and installs it when it is complete.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;
use tonic::Status;

use super::Prefix;
use super::receiver::{ReceiveAction, SnapshotChunk, SnapshotReceiver, storage_error_status};
use crate::integrity::fence::Fence;
use crate::node::base_parts::NodeContext;
use crate::node::state_machine::{Raft, Replica};
use crate::node::tasks::NodeTasks;
use crate::peer::codec::vote_to_wire;
use crate::peer::generated;
use crate::snapshot::RaftSnapshot;
use crate::types::{SnapshotMeta, Vote};

/// Maximum time that a call waits for the snapshot to be installed. After that, it responds without
/// a result and the sender polls again.
const INSTALL_WAIT: Duration = Duration::from_secs(5);

fn response(received_prefix: Prefix, vote: Option<Vote>) -> generated::SnapshotHeld {
    let Prefix { bytes, checksum } = received_prefix;
    generated::SnapshotHeld { bytes, checksum, vote: vote.as_ref().map(vote_to_wire) }
}

/// The installer of snapshots from the leader.
pub(crate) struct SnapshotInstaller {
    raft: Raft,
    fence: Arc<Fence>,
    replica: Arc<Replica>,
    tasks: Arc<NodeTasks>,
    snapshot_receiver: Arc<SnapshotReceiver>,
}

impl SnapshotInstaller {
    pub(crate) fn new(context: &NodeContext, snapshot_receiver: &Arc<SnapshotReceiver>) -> Self {
        Self {
            raft: context.raft.clone(),
            fence: Arc::clone(&context.fence),
            replica: Arc::clone(&context.replica),
            tasks: Arc::clone(&context.tasks),
            snapshot_receiver: Arc::clone(snapshot_receiver),
        }
    }

    /// Stores one chunk of an incoming snapshot, or installs the snapshot if it is complete. The
    /// response reports the bytes received so far and, after the installation, this node's vote.
    pub(crate) async fn handle_chunk(
        self: &Arc<Self>,
        put: generated::SnapshotPut,
    ) -> Result<generated::SnapshotHeld, Status> {
        let message = SnapshotChunk::try_from(put)?;
        self.fence.check_leader(&message.vote, message.meta.last_log_id)?;
        let receiver = Arc::clone(&self.snapshot_receiver);
        let chunk = message.clone();
        let next = self
            .tasks
            .host()
            .run_blocking(move || receiver.receive_chunk(&chunk))
            .await
            .map_err(|error| storage_error_status(&error))??;
        let mut installing = match next {
            ReceiveAction::Acknowledge(received_prefix) => {
                return Ok(response(received_prefix, None));
            }
            ReceiveAction::Await(installing) => installing,
            ReceiveAction::Install(outcome_sender, installing) => {
                // Install in a separate task, because the sender may cancel this call and poll
                // again.
                let installer = Arc::clone(self);
                let SnapshotChunk { vote, meta, .. } = message;
                let install = async move {
                    let installed = installer.install_received(vote, meta);
                    if let Some(outcome) = installer.tasks.run_until_stopped(installed).await {
                        outcome_sender.send_replace(Some(outcome));
                    }
                };
                self.tasks.spawn(&tokio::runtime::Handle::current(), install);
                installing
            }
        };
        let outcome =
            match timeout(INSTALL_WAIT, installing.outcome.wait_for(Option::is_some)).await {
                Err(_) => return Ok(response(installing.received, None)),
                Ok(Ok(outcome)) => outcome.clone(),
                Ok(Err(_)) => None,
            };
        self.snapshot_receiver.end(&installing);
        let stopped = || Err(Status::unavailable("the node is stopping"));
        Ok(response(installing.received, Some(outcome.unwrap_or_else(stopped)?)))
    }

    async fn install_received(&self, vote: Vote, meta: SnapshotMeta) -> Result<Vote, Status> {
        let snapshots = Arc::clone(&self.replica.snapshots);
        let position = meta.last_log_id;
        let received = self.tasks.host().run_blocking(move || snapshots.received(position)).await;
        let snapshot = received.flatten().map_err(|error| {
            if error.kind() == io::ErrorKind::InvalidData {
                Status::data_loss(error.to_string())
            } else {
                storage_error_status(&error)
            }
        })?;
        let installed = self.raft.install_full_snapshot(vote, RaftSnapshot { meta, snapshot });
        let stopped = |error| Status::unavailable(format!("Raft stopped: {error}"));
        Ok(installed.await.map_err(stopped)?.vote)
    }
}
