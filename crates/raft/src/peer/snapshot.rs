//! Snapshot transfer to another node. Each chunk is a separate call, so an interrupted transfer
//! resumes from the bytes that the peer has. Only the time without progress is limited, not the
//! total duration.

pub(crate) mod install;
pub(crate) mod receiver;
mod sender;
pub(crate) mod transfers;

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use openraft::errors::{NetworkError, ReplicationClosed, StreamingError, Unreachable};
use openraft::raft::SnapshotResponse;
use tonic::{Code, Status};

use self::sender::{PutFuture, SnapshotSender};
use super::codec::{MalformedMessage, log_id_from_wire, log_id_to_wire, vote_to_wire};
use super::{HANDSHAKE_REQUIRED, PeerConnection, generated};
use crate::membership::format;
use crate::snapshot::RaftSnapshot;
use crate::types::{SnapshotMeta, TypeConfig, Vote};

type TransferError = StreamingError<TypeConfig>;

/// Size of each read when computing the checksum of a file prefix.
const CHECKSUM_READ_BYTES: usize = 1 << 20;

fn network(error: impl ToString) -> TransferError {
    StreamingError::Network(NetworkError::from_string(error))
}

/// Returns the snapshot metadata that is sent ahead of the data.
fn header_to_wire(vote: &Vote, snapshot: &RaftSnapshot) -> generated::SnapshotHead {
    generated::SnapshotHead {
        vote: Some(vote_to_wire(vote)),
        last_log_id: snapshot.meta.last_log_id.as_ref().map(log_id_to_wire),
        membership: format::encode_stored(&snapshot.meta.last_membership).into(),
        size_bytes: snapshot.snapshot.size_bytes(),
    }
}

fn meta_from_wire(header: &generated::SnapshotHead) -> Result<SnapshotMeta, MalformedMessage> {
    Ok(SnapshotMeta {
        last_log_id: header.last_log_id.map(log_id_from_wire),
        last_membership: format::decode_stored(&header.membership)
            .map_err(|_| MalformedMessage("membership"))?,
    })
}

/// The length and checksum of the first bytes of a snapshot file. The sender and receiver compare
/// them to resume a transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Prefix {
    bytes: u64,
    /// The CRC-32C of the prefix.
    checksum: u32,
}

impl Prefix {
    /// Returns the length and checksum after appending the bytes `next`.
    fn extended_by(self, next: &[u8]) -> Self {
        let checksum = crc32c::crc32c_append(self.checksum, next);
        Self { bytes: self.bytes + next.len() as u64, checksum }
    }

    /// Extends the length and checksum up to offset `end`, or to the end of the data if that comes
    /// first. `read` gets an offset and a length. Blocking.
    fn extended_to(
        mut self,
        read: impl Fn(u64, usize) -> io::Result<Bytes>,
        end: u64,
    ) -> io::Result<Self> {
        while self.bytes < end {
            let remaining = usize::try_from(end - self.bytes).unwrap_or(usize::MAX);
            let chunk = read(self.bytes, remaining.min(CHECKSUM_READ_BYTES))?;
            if chunk.is_empty() {
                break;
            }
            self = self.extended_by(&chunk);
        }
        Ok(self)
    }
}

/// Sends a snapshot and waits until the peer has installed it.
pub(super) async fn send(
    connection: &mut PeerConnection,
    vote: Vote,
    snapshot: RaftSnapshot,
    cancel: impl Future<Output = ReplicationClosed>,
) -> Result<SnapshotResponse<TypeConfig>, TransferError> {
    let host = connection.network.credentials.host.clone();
    let header = header_to_wire(&vote, &snapshot);
    let index = snapshot.meta.last_log_id.as_ref().map_or(0, |id| id.index);
    let node = format!("{:016x}", connection.target);
    tracing::info!(node, index, size_bytes = header.size_bytes, "sending a snapshot");
    let sending = async {
        let hold = connection.network.snapshot_transfers.begin(
            connection.target,
            index,
            header.size_bytes,
        );
        let stored = snapshot.snapshot.clone();
        let file = Arc::new(host.run_blocking(move || stored.open()).await??);
        let mut sender = SnapshotSender::new(&host, file, header.clone(), &hold);
        sender.run(|message| put_chunk(connection, message)).await
    };
    let sent = tokio::select! {
        biased;
        closed = cancel => return Err(StreamingError::Closed(closed)),
        sent = sending => sent,
    };
    match &sent {
        // The log was purged past this snapshot during the transfer. The connection did not fail,
        // so send the newer snapshot without a backoff.
        Err(status) if status.code() == Code::Aborted => connection.failures = 0,
        Err(_) => connection.network.snapshot_transfers.report_failure(),
        Ok(_) => {}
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
fn put_chunk(connection: &mut PeerConnection, message: generated::SnapshotPut) -> PutFuture {
    let client = connection.client();
    let hello_needed = Arc::clone(&connection.network.hello_needed);
    async move {
        let mut client = client.map_err(|error| Status::unavailable(error.to_string()))?;
        let response = client.put_snapshot(message).await;
        response.map(tonic::Response::into_inner).inspect_err(|status| {
            if status.message() == HANDSHAKE_REQUIRED {
                hello_needed.notify_one();
            }
        })
    }
    .boxed()
}

#[cfg(test)]
mod tests;
