//! Snapshot transfer to another node. Each chunk is a separate call, so an interrupted transfer
//! resumes from the bytes that the peer has. Only the time without progress is limited, not the
//! total duration.

mod install;
pub(crate) mod receiver;
mod sender;
mod stream;
pub(crate) mod underway;

use std::fs::File;
use std::io;
use std::sync::Arc;

use futures_util::FutureExt;
use openraft::errors::{NetworkError, ReplicationClosed, StreamingError, Unreachable};
use openraft::raft::SnapshotResponse;
use quorate_core::files::read_part;
use quorate_core::removal;
use tonic::{Code, Status};

use self::sender::{Put, Sender};
pub(super) use self::stream::receive;
use super::codec::{Garbled, id_in, id_out, vote_out};
use super::{Link, STRANGER, wire};
use crate::members;
use crate::snapshot::RaftSnapshot;
use crate::types::{SnapshotMeta, TypeConfig, Vote};

type Failure = StreamingError<TypeConfig>;

/// Size of each read when computing the checksum of a file prefix.
const COMPARED_BYTES: usize = 1 << 20;

fn network(error: impl ToString) -> Failure {
    StreamingError::Network(NetworkError::from_string(error))
}

/// Returns the snapshot metadata that is sent ahead of the data.
fn head_out(vote: &Vote, snapshot: &RaftSnapshot) -> wire::SnapshotHead {
    wire::SnapshotHead {
        vote: Some(vote_out(vote)),
        last_log_id: snapshot.meta.last_log_id.as_ref().map(id_out),
        membership: members::encode_stored(&snapshot.meta.last_membership).into(),
        size_bytes: snapshot.snapshot.size_bytes(),
    }
}

fn meta_in(head: &wire::SnapshotHead) -> Result<SnapshotMeta, Garbled> {
    Ok(SnapshotMeta {
        last_log_id: head.last_log_id.map(id_in),
        last_membership: members::decode_stored(&head.membership)
            .map_err(|_| Garbled("membership"))?,
    })
}

/// The length and checksum of a file prefix.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Prefix {
    bytes: u64,
    /// The CRC-32C of the prefix.
    checksum: u32,
}

impl Prefix {
    /// Returns the prefix extended by `next`.
    fn and(self, next: &[u8]) -> Self {
        let checksum = crc32c::crc32c_append(self.checksum, next);
        Self { bytes: self.bytes + next.len() as u64, checksum }
    }

    /// Extends the prefix by reading `file` up to offset `end` or its end. Blocking.
    fn up_to(mut self, file: &File, end: u64) -> io::Result<Self> {
        while self.bytes < end {
            let left = usize::try_from(end - self.bytes).unwrap_or(usize::MAX);
            let part = read_part(file, self.bytes, left.min(COMPARED_BYTES))?;
            if part.is_empty() {
                break;
            }
            self = self.and(&part);
        }
        Ok(self)
    }
}

/// Sends a snapshot and waits until the peer has installed it.
pub(super) async fn send(
    link: &mut Link,
    vote: Vote,
    snapshot: RaftSnapshot,
    cancel: impl Future<Output = ReplicationClosed>,
) -> Result<SnapshotResponse<TypeConfig>, Failure> {
    let host = link.network.credentials.host.clone();
    let head = head_out(&vote, &snapshot);
    let index = snapshot.meta.last_log_id.as_ref().map_or(0, |id| id.index);
    let node = format!("{:016x}", link.target);
    tracing::info!(node, index, size_bytes = head.size_bytes, "sending a snapshot");
    let sending = async {
        let hold = link.network.underway.begin(link.target, index, head.size_bytes);
        let path = snapshot.snapshot.path().to_owned();
        // The open file stays intact until the transfer ends, even if the snapshot is discarded.
        let file = Arc::new(host.blocking(move || removal::open(&path)).await??);
        let mut sender = Sender::new(&host, Arc::clone(&file), head.clone(), &hold);
        match sender.run(|message| put(link, message)).await {
            Err(status) if status.code() == Code::Unimplemented => {
                let client =
                    link.client().map_err(|error| Status::unavailable(error.to_string()))?;
                stream::send(client, &host, file, head, &hold).await
            }
            sent => sent,
        }
    };
    let sent = tokio::select! {
        biased;
        closed = cancel => return Err(StreamingError::Closed(closed)),
        sent = sending => sent,
    };
    if sent.as_ref().is_err_and(|status| status.code() == Code::Aborted) {
        // The snapshot became outdated while the peer could not take it. The link did not fail, so
        // the newer snapshot must not wait for a backoff.
        link.failures = 0;
    }
    let vote = sent.map_err(|status: Status| {
        tracing::info!(node, index, why = status.message(), "snapshot transfer aborted");
        if status.code() == Code::Unavailable {
            StreamingError::Unreachable(Unreachable::from_string(status))
        } else {
            network(status)
        }
    })?;
    tracing::info!(node, index, "snapshot transfer completed");
    Ok(SnapshotResponse::new(vote))
}

/// Sends one chunk to the peer's current address.
fn put(link: &mut Link, message: wire::SnapshotPut) -> Put {
    let (client, introduce) = (link.client(), Arc::clone(&link.network.introduce));
    async move {
        let mut client = client.map_err(|error| Status::unavailable(error.to_string()))?;
        let told = client.put_snapshot(message).await;
        told.map(tonic::Response::into_inner).inspect_err(|status| {
            if status.message() == STRANGER {
                introduce.notify_one();
            }
        })
    }
    .boxed()
}

#[cfg(test)]
mod tests;
