//! Sends and receives a snapshot in a single streaming call, for peers whose release predates
//! feature level 6.

use std::fs::File;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use quorate_core::file_io::read_range;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::meta_from_wire;
use super::transfers::{LogRetentionGuard, STALL_TIMEOUT};
use crate::host::Host;
use crate::peer::codec::vote_from_wire;
use crate::peer::{Client, generated};
use crate::snapshot::{IncomingSnapshot, RaftSnapshot, SnapshotDir};
use crate::types::Vote;

/// Size of a snapshot chunk. It is small enough for each chunk to arrive within ten seconds of the
/// previous one, even over a slow link.
const CHUNK_BYTES: usize = 128 << 10;
/// Maximum number of chunks that are read from the file but not yet sent.
const CHUNKS_AHEAD: usize = 4;
/// Timeout for receiving the next chunk.
const CHUNK_TIMEOUT: Duration = Duration::from_mins(1);

/// Sends a snapshot, waits until the peer has installed it, and returns the peer's vote.
pub(super) async fn send(
    mut client: Client,
    host: &Host,
    file: Arc<File>,
    header: generated::SnapshotHead,
    hold: &LogRetentionGuard,
) -> Result<Vote, Status> {
    let (parts, queue) = mpsc::channel(CHUNKS_AHEAD);
    let reading = read_file(host, file, header, parts, hold);
    let response = client.snapshot(ReceiverStream::new(queue));
    tokio::pin!(response);
    let reply = tokio::select! {
        biased;
        // A response before the whole file was sent means that the peer rejected the snapshot.
        reply = &mut response => reply?,
        read = reading => {
            read?;
            let timed_out = |_| Status::deadline_exceeded("timed out waiting for the peer to install the snapshot");
            timeout(STALL_TIMEOUT, response).await.map_err(timed_out)??
        }
    };
    Ok(vote_from_wire(reply.into_inner().vote)?)
}

/// Sends the snapshot's metadata and then the file's chunks to the channel `parts`, which feeds the
/// streaming call.
async fn read_file(
    host: &Host,
    file: Arc<File>,
    header: generated::SnapshotHead,
    parts: mpsc::Sender<generated::SnapshotPart>,
    hold: &LogRetentionGuard,
) -> Result<(), Status> {
    let mut part = generated::snapshot_part::Part::Head(header);
    let mut offset = 0;
    loop {
        match timeout(STALL_TIMEOUT, parts.send(generated::SnapshotPart { part: Some(part) })).await
        {
            Ok(Ok(())) => hold.last_progress(),
            // The peer rejected the call or disconnected. The call's result has the reason.
            Ok(Err(_)) => return Ok(()),
            Err(_) => return Err(Status::deadline_exceeded("timed out sending a snapshot chunk")),
        }
        let file = Arc::clone(&file);
        let chunk = host.run_blocking(move || read_range(&file, offset, CHUNK_BYTES)).await??;
        if chunk.is_empty() {
            return Ok(());
        }
        offset += chunk.len() as u64;
        part = generated::snapshot_part::Part::Chunk(chunk);
    }
}

/// Receives a snapshot into a temporary file and verifies it.
pub(in crate::peer) async fn receive(
    mut parts: tonic::Streaming<generated::SnapshotPart>,
    host: &Host,
    dir: &SnapshotDir,
) -> Result<(Vote, RaftSnapshot), Status> {
    let header = match next(&mut parts).await? {
        Some(generated::snapshot_part::Part::Head(header)) => header,
        _ => {
            return Err(Status::invalid_argument(
                "the snapshot stream does not start with a header",
            ));
        }
    };
    let vote = vote_from_wire(header.vote)?;
    let meta = meta_from_wire(&header)?;
    let failed = |error: io::Error| Status::internal(error.to_string());
    let position = meta.last_log_id;
    let mut incoming = IncomingSnapshot::create(dir).map_err(failed)?;
    while let Some(part) = next(&mut parts).await? {
        let generated::snapshot_part::Part::Chunk(chunk) = part else {
            return Err(Status::invalid_argument("duplicate header in the snapshot stream"));
        };
        let written = host.run_blocking(move || incoming.write(&chunk)).await;
        incoming = written.flatten().map_err(failed)?;
    }
    if incoming.size_bytes() != header.size_bytes {
        return Err(Status::data_loss("the snapshot size does not match its header"));
    }
    let finished = host.run_blocking(move || incoming.finish(position)).await;
    Ok((vote, RaftSnapshot { meta, snapshot: finished.flatten().map_err(failed)? }))
}

async fn next(
    parts: &mut tonic::Streaming<generated::SnapshotPart>,
) -> Result<Option<generated::snapshot_part::Part>, Status> {
    match timeout(CHUNK_TIMEOUT, parts.next()).await {
        Ok(Some(part)) => Ok(part?.part),
        Ok(None) => Ok(None),
        Err(_) => Err(Status::deadline_exceeded("timed out waiting for a snapshot chunk")),
    }
}
