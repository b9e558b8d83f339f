//! The legacy snapshot transfer in a single streaming call, used by releases before feature level
//! 6.

use std::fs::File;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use quorate_core::files::read_part;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::underway::{Hold, PATIENCE};
use super::{meta_in, wire};
use crate::host::Host;
use crate::peer::Client;
use crate::peer::codec::vote_in;
use crate::snapshot::{Incoming, RaftSnapshot, SnapshotDir};
use crate::types::Vote;

/// Small enough for each chunk to arrive within ten seconds of the previous one, even over a slow
/// link.
const CHUNK_BYTES: usize = 128 << 10;
/// Chunks read ahead of the network.
const CHUNKS_AHEAD: usize = 4;
/// Timeout for receiving the next chunk.
const CHUNK_DEADLINE: Duration = Duration::from_mins(1);

/// Sends a snapshot, waits until the peer has installed it, and returns the peer's vote.
pub(super) async fn send(
    mut client: Client,
    host: &Host,
    file: Arc<File>,
    head: wire::SnapshotHead,
    hold: &Hold,
) -> Result<Vote, Status> {
    let (parts, queue) = mpsc::channel(CHUNKS_AHEAD);
    let reading = read_file(host, file, head, parts, hold);
    let answer = client.snapshot(ReceiverStream::new(queue));
    tokio::pin!(answer);
    let reply = tokio::select! {
        biased;
        // An early response is a rejection.
        reply = &mut answer => reply?,
        read = reading => {
            read?;
            let late = |_| Status::deadline_exceeded("timed out waiting for the peer to install the snapshot");
            timeout(PATIENCE, answer).await.map_err(late)??
        }
    };
    Ok(vote_in(reply.into_inner().vote)?)
}

/// Reads the file into the queue, some chunks ahead of the network.
async fn read_file(
    host: &Host,
    file: Arc<File>,
    head: wire::SnapshotHead,
    parts: mpsc::Sender<wire::SnapshotPart>,
    hold: &Hold,
) -> Result<(), Status> {
    let mut part = wire::snapshot_part::Part::Head(head);
    let mut offset = 0;
    loop {
        match timeout(PATIENCE, parts.send(wire::SnapshotPart { part: Some(part) })).await {
            Ok(Ok(())) => hold.moved(),
            // The peer rejected the call or disconnected. The call's result has the reason.
            Ok(Err(_)) => return Ok(()),
            Err(_) => return Err(Status::deadline_exceeded("timed out sending a snapshot chunk")),
        }
        let file = Arc::clone(&file);
        let chunk = host.blocking(move || read_part(&file, offset, CHUNK_BYTES)).await??;
        if chunk.is_empty() {
            return Ok(());
        }
        offset += chunk.len() as u64;
        part = wire::snapshot_part::Part::Chunk(chunk);
    }
}

/// Receives a snapshot into a temporary file and verifies it.
pub(in crate::peer) async fn receive(
    mut parts: tonic::Streaming<wire::SnapshotPart>,
    host: &Host,
    dir: &SnapshotDir,
) -> Result<(Vote, RaftSnapshot), Status> {
    let head = match next(&mut parts).await? {
        Some(wire::snapshot_part::Part::Head(head)) => head,
        _ => {
            return Err(Status::invalid_argument(
                "the snapshot stream does not start with a header",
            ));
        }
    };
    let (vote, meta) = (vote_in(head.vote)?, meta_in(&head)?);
    let failed = |error: io::Error| Status::internal(error.to_string());
    let position = meta.last_log_id;
    let mut incoming = Incoming::create(dir).map_err(failed)?;
    while let Some(part) = next(&mut parts).await? {
        let wire::snapshot_part::Part::Chunk(chunk) = part else {
            return Err(Status::invalid_argument("duplicate header in the snapshot stream"));
        };
        let written = host.blocking(move || incoming.write(&chunk)).await;
        incoming = written.flatten().map_err(failed)?;
    }
    if incoming.size_bytes() != head.size_bytes {
        return Err(Status::data_loss("the snapshot size does not match its header"));
    }
    let finished = host.blocking(move || incoming.finish(position)).await;
    Ok((vote, RaftSnapshot { meta, snapshot: finished.flatten().map_err(failed)? }))
}

async fn next(
    parts: &mut tonic::Streaming<wire::SnapshotPart>,
) -> Result<Option<wire::snapshot_part::Part>, Status> {
    match timeout(CHUNK_DEADLINE, parts.next()).await {
        Ok(Some(part)) => Ok(part?.part),
        Ok(None) => Ok(None),
        Err(_) => Err(Status::deadline_exceeded("timed out waiting for a snapshot chunk")),
    }
}
