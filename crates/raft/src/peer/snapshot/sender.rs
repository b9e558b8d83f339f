//! The sending side of a snapshot transfer. It sends one chunk at a time, from the offset that the
//! peer reports.

use std::fs::File;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use quorate_core::files::read_part;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};

use super::underway::{Hold, PATIENCE};
use super::{Prefix, wire};
use crate::host::Host;
use crate::peer::codec::vote_in;
use crate::types::Vote;

/// The peer's pending response to one chunk.
pub(super) type Put = BoxFuture<'static, Result<wire::SnapshotHeld, Status>>;

/// The initial, minimum and maximum chunk sizes. The size adapts so that a chunk takes up to about
/// a second, because a slow link must also carry other calls.
const FIRST_BYTES: usize = 128 << 10;
const LEAST_BYTES: usize = 16 << 10;
const MOST_BYTES: usize = 4 << 20;
/// The chunk size doubles after a call faster than `QUICK`, and halves after one slower than
/// `SLOW`.
const QUICK: Duration = Duration::from_millis(250);
const SLOW: Duration = Duration::from_secs(1);
/// Timeout of one chunk.
const PART_LIMIT: Duration = Duration::from_secs(30);
/// Initial backoff before resending a chunk. It doubles up to `LONGEST_PAUSE`.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// Bounds of the pause after the peer reports a full disk. The pause is normally the shortest,
/// because the next write may need the peer for a quorum, and a peer without space rejects the first
/// part. Earlier releases instead accept parts until the disk is full and then discard them. When
/// that happens repeatedly, the pause lasts as long as the discarded parts took to send.
const MIN_FULL_PAUSE: Duration = Duration::from_millis(250);
const MAX_FULL_PAUSE: Duration = Duration::from_secs(30);

/// The state of one outgoing transfer.
pub(super) struct Sender<'a> {
    host: &'a Host,
    file: Arc<File>,
    head: wire::SnapshotHead,
    hold: &'a Hold,
    /// The prefix of this file that the peer is believed to have.
    held: Prefix,
    /// Whether the peer has confirmed `held` since the last failed call.
    is_sure: bool,
    part_bytes: usize,
}

impl<'a> Sender<'a> {
    pub(super) fn new(
        host: &'a Host,
        file: Arc<File>,
        head: wire::SnapshotHead,
        hold: &'a Hold,
    ) -> Self {
        let (held, is_sure, part_bytes) = (Prefix::default(), false, FIRST_BYTES);
        Self { host, file, head, hold, held, is_sure, part_bytes }
    }

    /// Sends the snapshot, waits until it is installed, and returns the peer's vote. Fails after
    /// [`PATIENCE`] without progress, which also limits the installation.
    ///
    /// # Errors
    /// `Unimplemented` if the peer does not support chunked transfers. Any other status means that
    /// the transfer stalled or the received file was corrupt.
    pub(super) async fn run(
        &mut self,
        mut put: impl FnMut(wire::SnapshotPut) -> Put,
    ) -> Result<Vote, Status> {
        let (mut moved, mut pause) = (Instant::now(), FIRST_PAUSE);
        let (mut transfer_time, mut has_discarded) = (Duration::ZERO, false);
        loop {
            if self.hold.is_outrun() {
                return Err(Status::aborted(
                    "the snapshot is outdated: the log was purged past it",
                ));
            }
            let (message, expected) = self.next().await?;
            let (before, is_question) = (self.held.bytes, !self.is_sure);
            let (sent, asked) = (message.bytes.len(), Instant::now());
            let told = timeout(PART_LIMIT, put(message)).await;
            let told = told.unwrap_or_else(|_| {
                Err(Status::deadline_exceeded("timed out sending a snapshot chunk"))
            });
            let why = match told {
                Ok(wire::SnapshotHeld { vote: Some(vote), .. }) => return Ok(vote_in(Some(vote))?),
                Ok(told) => {
                    self.note(&told, expected).await?;
                    self.adapt(sent, asked.elapsed());
                    if self.held.bytes > before {
                        (moved, pause) = (Instant::now(), FIRST_PAUSE);
                        transfer_time += asked.elapsed();
                        self.hold.moved();
                    }
                    if is_question || self.held.bytes > before {
                        continue;
                    }
                    Status::deadline_exceeded(
                        "timed out waiting for the peer to install the snapshot",
                    )
                }
                Err(status) if is_final(status.code()) => return Err(status),
                Err(status) => {
                    tracing::debug!(%status, held = self.held.bytes, "failed to send a snapshot chunk");
                    self.is_sure = false;
                    if status.code() == Code::ResourceExhausted {
                        let wasted = std::mem::take(&mut transfer_time);
                        pause = if has_discarded { wasted } else { Duration::ZERO }
                            .clamp(MIN_FULL_PAUSE, MAX_FULL_PAUSE);
                        has_discarded |= !wasted.is_zero();
                    }
                    self.part_bytes = (self.part_bytes / 2).max(LEAST_BYTES);
                    status
                }
            };
            if moved.elapsed() > PATIENCE {
                return Err(why);
            }
            sleep(pause).await;
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
    }

    /// Returns the next message and the prefix that the peer should have afterward. The message is
    /// a query if the peer's prefix is unconfirmed, and otherwise the next chunk or the end marker.
    async fn next(&self) -> io::Result<(wire::SnapshotPut, Prefix)> {
        let head = Some(self.head.clone());
        if !self.is_sure {
            return Ok((wire::SnapshotPut { head, ..Default::default() }, self.held));
        }
        let (file, held, length) = (Arc::clone(&self.file), self.held, self.part_bytes);
        let read = self.host.blocking(move || read_part(&file, held.bytes, length));
        let bytes = read.await??;
        let after = held.and(&bytes);
        Ok((wire::SnapshotPut { head, offset: Some(held.bytes), bytes }, after))
    }

    /// Resumes from the peer's prefix if it matches this file, and otherwise restarts.
    async fn note(&mut self, told: &wire::SnapshotHeld, expected: Prefix) -> io::Result<()> {
        let told = Prefix { bytes: told.bytes, checksum: told.checksum };
        let is_same = told == expected || {
            let known = if told.bytes < self.held.bytes { Prefix::default() } else { self.held };
            let file = Arc::clone(&self.file);
            let own = self.host.blocking(move || known.up_to(&file, told.bytes)).await??;
            own == told
        };
        if !self.is_sure && is_same && told.bytes > 0 {
            tracing::info!(offset = told.bytes, "resuming the snapshot transfer");
        }
        (self.held, self.is_sure) = (if is_same { told } else { Prefix::default() }, true);
        Ok(())
    }

    fn adapt(&mut self, sent: usize, took: Duration) {
        if sent == self.part_bytes && took < QUICK {
            self.part_bytes = (sent * 2).min(MOST_BYTES);
        } else if took > SLOW {
            self.part_bytes = (self.part_bytes / 2).max(LEAST_BYTES);
        }
    }
}

/// Returns whether a retry would fail in the same way.
const fn is_final(code: Code) -> bool {
    matches!(code, Code::Unimplemented | Code::DataLoss | Code::InvalidArgument)
}
