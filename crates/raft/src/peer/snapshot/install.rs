//! Handles the chunks of an incoming snapshot, and installs it when it is complete.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;
use tonic::Status;

use super::receiver::{Next, SentPart, refused};
use super::{Prefix, wire};
use crate::inner::Inner;
use crate::peer::codec::vote_out;
use crate::snapshot::RaftSnapshot;
use crate::types::{SnapshotMeta, Vote};

/// Maximum time that a response waits for the installation. The sender then polls again.
const WAIT: Duration = Duration::from_secs(5);

fn answer(held: Prefix, vote: Option<Vote>) -> wire::SnapshotHeld {
    let Prefix { bytes, checksum } = held;
    wire::SnapshotHeld { bytes, checksum, vote: vote.as_ref().map(vote_out) }
}

impl Inner {
    /// Handles one message of a snapshot transfer.
    pub(crate) async fn take_snapshot_part(
        self: &Arc<Self>,
        put: wire::SnapshotPut,
    ) -> Result<wire::SnapshotHeld, Status> {
        let message = SentPart::try_from(put)?;
        let (receiver, taken) = (Arc::clone(&self.receiver), message.clone());
        let next = self
            .host()
            .blocking(move || receiver.take(&taken))
            .await
            .map_err(|error| refused(&error))??;
        let mut whole = match next {
            Next::Held(held) => return Ok(answer(held, None)),
            Next::Await(whole) => whole,
            Next::Install(tell, whole) => {
                // Install in a separate task, because the sender may cancel this call and poll
                // again.
                let (inner, SentPart { vote, meta, .. }) = (Arc::clone(self), message);
                let install = async move {
                    let installed = inner.install_received(vote, meta);
                    if let Some(outcome) = inner.stop.run_until_cancelled(installed).await {
                        tell.send_replace(Some(outcome));
                    }
                };
                self.host().spawn(&self.tasks, &tokio::runtime::Handle::current(), install);
                whole
            }
        };
        let outcome = match timeout(WAIT, whole.outcome.wait_for(Option::is_some)).await {
            Err(_) => return Ok(answer(whole.held, None)),
            Ok(Ok(outcome)) => outcome.clone(),
            Ok(Err(_)) => None,
        };
        self.receiver.end(&whole);
        let stopped = || Err(Status::unavailable("the node is stopping"));
        Ok(answer(whole.held, Some(outcome.unwrap_or_else(stopped)?)))
    }

    async fn install_received(&self, vote: Vote, meta: SnapshotMeta) -> Result<Vote, Status> {
        let (snapshots, position) = (Arc::clone(&self.applied.snapshots), meta.last_log_id);
        let received = self.host().blocking(move || snapshots.received(position)).await;
        let snapshot = received.flatten().map_err(|error| {
            if error.kind() == io::ErrorKind::InvalidData {
                Status::data_loss(error.to_string())
            } else {
                refused(&error)
            }
        })?;
        let installed = self.raft.install_full_snapshot(vote, RaftSnapshot { meta, snapshot });
        let stopped = |error| Status::unavailable(format!("Raft stopped: {error}"));
        Ok(installed.await.map_err(stopped)?.vote)
    }
}
