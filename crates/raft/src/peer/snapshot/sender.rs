//! The sending side of a snapshot transfer. It sends one chunk at a time, from the offset that the
//! peer reports.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};

use super::Prefix;
use super::transfers::{LogRetentionGuard, STALL_TIMEOUT};
use crate::host::Host;
use crate::peer::codec::vote_from_wire;
use crate::peer::generated;
use crate::snapshot::file::OpenSnapshot;
use crate::types::Vote;

/// The peer's pending response to one chunk.
pub(super) type PutFuture = BoxFuture<'static, Result<generated::SnapshotHeld, Status>>;

/// The bounds of the chunk size. It starts at the minimum and adapts so that a chunk occupies the
/// link only briefly, because a slow link must also carry other calls.
const MIN_CHUNK_BYTES: usize = 16 << 10;
const MAX_CHUNK_BYTES: usize = 4 << 20;
/// The bounds of the time that a chunk's bytes should add to a call.
const MIN_SEND_TIME: Duration = Duration::from_millis(250);
const MAX_SEND_TIME: Duration = Duration::from_secs(1);
/// Timeout of one chunk.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
/// Initial backoff before resending a chunk. It doubles up to `MAX_BACKOFF`.
const INITIAL_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// Bounds of the pause after the peer reports a full disk. The minimum normally applies: the next
/// write may need the peer for a quorum, and a retry is cheap because a peer without space rejects
/// the first chunk. A peer whose disk fills up during the transfer discards its chunks. When that
/// happens repeatedly, the pause lasts as long as the discarded chunks took to send.
const MIN_FULL_PAUSE: Duration = Duration::from_millis(250);
const MAX_FULL_PAUSE: Duration = Duration::from_secs(30);

/// The state of one outgoing transfer.
pub(super) struct SnapshotSender<'a> {
    host: &'a Host,
    file: Arc<OpenSnapshot>,
    header: generated::SnapshotHead,
    hold: &'a LogRetentionGuard,
    /// The length and checksum of the bytes of this snapshot that the receiver is believed to have.
    peer_prefix: Prefix,
    /// Whether the peer has confirmed `peer_prefix` since the last failed call.
    is_confirmed: bool,
    chunk_bytes: usize,
    /// The duration of a call with the smallest chunk: mostly the round trip and the peer's fsync.
    overhead: Duration,
}

impl<'a> SnapshotSender<'a> {
    pub(super) fn new(
        host: &'a Host,
        file: Arc<OpenSnapshot>,
        header: generated::SnapshotHead,
        hold: &'a LogRetentionGuard,
    ) -> Self {
        let peer_prefix = Prefix::default();
        let is_confirmed = false;
        let chunk_bytes = MIN_CHUNK_BYTES;
        Self {
            host,
            file,
            header,
            hold,
            peer_prefix,
            is_confirmed,
            chunk_bytes,
            overhead: Duration::ZERO,
        }
    }

    /// Sends the snapshot, waits until it is installed, and returns the peer's vote. Fails after
    /// [`STALL_TIMEOUT`] without progress, which also limits the installation.
    ///
    /// # Errors
    /// The transfer stalled, or the sent or the received file was damaged.
    pub(super) async fn run(
        &mut self,
        mut put: impl FnMut(generated::SnapshotPut) -> PutFuture,
    ) -> Result<Vote, Status> {
        let mut last_progress = Instant::now();
        let mut pause = INITIAL_BACKOFF;
        let mut transfer_time = Duration::ZERO;
        let mut has_discarded = false;
        loop {
            if self.hold.is_outdated() {
                return Err(Status::aborted(
                    "the snapshot is outdated: the log was purged past it",
                ));
            }
            let (message, expected) = self.next().await?;
            let before = self.peer_prefix.bytes;
            let is_query = !self.is_confirmed;
            let sent = message.bytes.len();
            let sent_at = Instant::now();
            let response = timeout(CHUNK_TIMEOUT, put(message)).await;
            let response = response.unwrap_or_else(|_| {
                Err(Status::deadline_exceeded("timed out sending a snapshot chunk"))
            });
            let error = match response {
                Ok(generated::SnapshotHeld { vote: Some(vote), .. }) => {
                    return Ok(vote_from_wire(Some(vote))?);
                }
                Ok(response) => {
                    self.update_peer_prefix(&response, expected).await?;
                    self.adapt_chunk_size(sent, sent_at.elapsed());
                    if self.peer_prefix.bytes > before {
                        last_progress = Instant::now();
                        pause = INITIAL_BACKOFF;
                        transfer_time += sent_at.elapsed();
                        self.hold.record_progress();
                    }
                    if is_query || self.peer_prefix.bytes > before {
                        continue;
                    }
                    Status::deadline_exceeded(
                        "timed out waiting for the peer to install the snapshot",
                    )
                }
                Err(status) if is_permanent(status.code()) => return Err(status),
                Err(status) => {
                    tracing::debug!(%status, held = self.peer_prefix.bytes, "failed to send a snapshot chunk");
                    self.is_confirmed = false;
                    if status.code() == Code::ResourceExhausted {
                        let wasted = std::mem::take(&mut transfer_time);
                        pause = if has_discarded { wasted } else { Duration::ZERO }
                            .clamp(MIN_FULL_PAUSE, MAX_FULL_PAUSE);
                        has_discarded |= !wasted.is_zero();
                    }
                    self.chunk_bytes = (self.chunk_bytes / 2).max(MIN_CHUNK_BYTES);
                    status
                }
            };
            if last_progress.elapsed() > STALL_TIMEOUT {
                return Err(error);
            }
            sleep(pause).await;
            pause = (pause * 2).min(MAX_BACKOFF);
        }
    }

    /// Returns the next message, and the length and checksum that the receiver should report after
    /// it. While `peer_prefix` is unconfirmed, the message only queries the receiver's offset.
    /// Otherwise it carries the next chunk, which is empty at the end of the file.
    async fn next(&self) -> io::Result<(generated::SnapshotPut, Prefix)> {
        let header = Some(self.header.clone());
        if !self.is_confirmed {
            return Ok((
                generated::SnapshotPut { head: header, ..Default::default() },
                self.peer_prefix,
            ));
        }
        let file = Arc::clone(&self.file);
        let peer_prefix = self.peer_prefix;
        let remaining = self.header.size_bytes.saturating_sub(peer_prefix.bytes);
        let length = usize::try_from(remaining).unwrap_or(usize::MAX).min(self.chunk_bytes);
        let read = self.host.run_blocking(move || file.read(peer_prefix.bytes, length));
        let bytes = read.await??;
        // The peer would wait for the missing end. A check before the transfer is not sufficient,
        // because the file stays open while the peer is down.
        if bytes.len() < length {
            let message = "the snapshot file has been truncated";
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, message));
        }
        let after = peer_prefix.extended_by(&bytes);
        Ok((generated::SnapshotPut { head: header, offset: Some(peer_prefix.bytes), bytes }, after))
    }

    /// Continues after the bytes that the receiver reports if their checksum matches this file.
    /// Otherwise restarts the transfer at offset 0.
    async fn update_peer_prefix(
        &mut self,
        response: &generated::SnapshotHeld,
        expected: Prefix,
    ) -> io::Result<()> {
        let response = Prefix { bytes: response.bytes, checksum: response.checksum };
        let is_same = response == expected || {
            let known = if response.bytes < self.peer_prefix.bytes {
                Prefix::default()
            } else {
                self.peer_prefix
            };
            let file = Arc::clone(&self.file);
            let extend =
                move || known.extended_to(|at, bytes| file.read(at, bytes), response.bytes);
            let own = self.host.run_blocking(extend).await??;
            own == response
        };
        if !self.is_confirmed && is_same && response.bytes > 0 {
            tracing::info!(offset = response.bytes, "resuming the snapshot transfer");
        }
        self.peer_prefix = if is_same { response } else { Prefix::default() };
        self.is_confirmed = true;
        Ok(())
    }

    /// Adapts the chunk size to the time that the bytes took. A smaller chunk cannot reduce the
    /// overhead, so that part of a call does not count.
    fn adapt_chunk_size(&mut self, sent: usize, elapsed: Duration) {
        if sent != self.chunk_bytes {
            return;
        }
        self.overhead = if sent == MIN_CHUNK_BYTES { elapsed } else { self.overhead.min(elapsed) };
        let target = self.overhead.clamp(MIN_SEND_TIME, MAX_SEND_TIME);
        if elapsed < (self.overhead + target).min(CHUNK_TIMEOUT / 4) {
            self.chunk_bytes = (sent * 2).min(MAX_CHUNK_BYTES);
        } else if elapsed > self.overhead + target * 4 {
            self.chunk_bytes = (self.chunk_bytes / 2).max(MIN_CHUNK_BYTES);
        }
    }
}

/// Returns whether a retry would fail in the same way.
const fn is_permanent(code: Code) -> bool {
    matches!(code, Code::DataLoss | Code::InvalidArgument)
}
