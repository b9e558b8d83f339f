//! The receiving side of a snapshot transfer. It assembles one snapshot at a time in a file that
//! survives broken connections and restarts. The complete file is verified before it is installed,
//! and a partial file is deleted after an hour without activity.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_core::failpoint;
use quorate_core::file_io::read_range;
use quorate_core::file_io::slow_delete::discard;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::Status;

use super::{Prefix, meta_from_wire};
use crate::peer::codec::{MalformedMessage, vote_from_wire};
use crate::peer::generated;
use crate::snapshot::SnapshotDir;
use crate::types::{LogId, SnapshotMeta, Vote};

/// Time for which a partial file is retained without activity.
const PARTIAL_FILE_TTL: Duration = Duration::from_hours(1);

/// Time without activity after which a partial file with an outdated encryption key is deleted.
const OUTDATED_FILE_TTL: Duration = Duration::from_secs(5);

/// The result of an installation, once it has finished: this node's vote, or the error.
type Installed = Option<Result<Vote, Status>>;

/// The receiver of this node's incoming snapshot.
#[derive(Debug)]
pub(crate) struct SnapshotReceiver {
    path: PathBuf,
    slot: Mutex<ReceiverState>,
}

#[derive(Debug)]
struct ReceiverState {
    phase: ReceivePhase,
    /// The time of the last message from a sender, or of process startup.
    last_activity: Instant,
}

#[derive(Debug)]
enum ReceivePhase {
    /// The partial snapshot file is not open, but an earlier process may have left one on disk.
    Unopened,
    Partial(Partial),
    Complete(Installing),
}

/// A partially received snapshot file.
#[derive(Debug)]
struct Partial {
    file: File,
    received: Prefix,
    /// The term of the latest leader that sent a message.
    term: u64,
}

/// A snapshot that is being installed.
#[derive(Debug, Clone)]
pub(super) struct Installing {
    position: Option<LogId>,
    /// The sender's vote. Raft accepts or rejects the snapshot for this vote only.
    vote: Vote,
    pub(super) received: Prefix,
    pub(super) outcome: watch::Receiver<Installed>,
}

/// A decoded message of a snapshot transfer.
#[derive(Debug, Clone)]
pub(super) struct SnapshotChunk {
    pub(super) vote: Vote,
    pub(super) meta: SnapshotMeta,
    size_bytes: u64,
    offset: Option<u64>,
    bytes: Bytes,
}

/// The receiver's next step after it has handled one message of a snapshot transfer.
#[derive(Debug)]
pub(super) enum ReceiveAction {
    /// Respond with the length and checksum of the bytes received so far.
    Acknowledge(Prefix),
    /// Install the snapshot, which is complete.
    Install(watch::Sender<Installed>, Installing),
    /// Wait for the installation in progress.
    Await(Installing),
}

fn is_disk_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

pub(super) fn storage_error_status(error: &io::Error) -> Status {
    let text = format!("cannot store the snapshot: {error}");
    if is_disk_full(error) { Status::resource_exhausted(text) } else { Status::internal(text) }
}

impl Partial {
    fn open(path: &Path) -> io::Result<Self> {
        let file =
            File::options().read(true).write(true).create(true).truncate(false).open(path)?;
        let received =
            Prefix::default().extended_to(|at, length| read_range(&file, at, length), u64::MAX)?;
        Ok(Self { file, received, term: 0 })
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, self.received.bytes)?;
        // Flush each chunk, so that the final sync is short.
        self.file.sync_data()?;
        self.received = self.received.extended_by(bytes);
        failpoint::point("install-chunk-written");
        Ok(())
    }

    /// Fails if the file system reports less free space than the snapshot needs. Failing before the
    /// transfer lets the leader retry often without resending data, and keeps a partial snapshot
    /// from filling the disk that the log also uses.
    fn check_space(&self, size_bytes: u64) -> io::Result<()> {
        // Skip the check if the file system reports no usable size. A write then detects a full
        // disk.
        let stats = rustix::fs::fstatvfs(&self.file).ok().filter(|stats| stats.f_blocks > 0);
        let Some(stats) = stats else { return Ok(()) };
        // Count the file system's reserved blocks as free if the owner is root, which may use
        // them.
        let blocks = if self.file.metadata()?.uid() == 0 { stats.f_bfree } else { stats.f_bavail };
        let free = blocks.saturating_mul(stats.f_frsize);
        if free < size_bytes {
            let text = format!("it needs {size_bytes} bytes and the disk has {free} bytes free");
            return Err(io::Error::new(io::ErrorKind::StorageFull, text));
        }
        Ok(())
    }

    /// Appends a chunk that starts where the received bytes end, and restarts the file if `offset`
    /// is 0. Ignores a chunk at any other offset.
    fn receive_chunk(&mut self, path: &Path, offset: u64, chunk: &SnapshotChunk) -> io::Result<()> {
        if offset == 0 {
            if self.received.bytes > 0 {
                discard(path)?;
                *self = Self { term: self.term, ..Self::open(path)? };
            }
            self.check_space(chunk.size_bytes)?;
        }
        if offset != self.received.bytes {
            return Ok(());
        }
        let written = self.write(&chunk.bytes);
        if written.is_err() {
            self.file.set_len(self.received.bytes)?;
        }
        written
    }
}

impl SnapshotReceiver {
    pub(crate) fn new(dir: &SnapshotDir) -> Self {
        let slot = ReceiverState { phase: ReceivePhase::Unopened, last_activity: Instant::now() };
        Self { path: dir.partial(), slot: Mutex::new(slot) }
    }

    /// Stores a message's chunk, if any, and returns the next step. Blocking.
    pub(super) fn receive_chunk(&self, message: &SnapshotChunk) -> Result<ReceiveAction, Status> {
        // Do not wait for the lock. An earlier call that the sender gave up on may still hold it
        // while it writes its chunk.
        let slot = self.slot.try_lock();
        let mut slot =
            slot.ok_or_else(|| Status::unavailable("another snapshot chunk is being written"))?;
        slot.last_activity = Instant::now();
        if let ReceivePhase::Complete(installing) = &slot.phase {
            if installing.position == message.meta.last_log_id && installing.vote == message.vote {
                return Ok(ReceiveAction::Await(installing.clone()));
            }
            if !installing.has_ended() {
                return Err(Status::unavailable("another snapshot is being installed"));
            }
            slot.phase = ReceivePhase::Unopened;
        }
        let mut partial = match std::mem::replace(&mut slot.phase, ReceivePhase::Unopened) {
            ReceivePhase::Partial(partial) => partial,
            ReceivePhase::Unopened | ReceivePhase::Complete(_) => {
                Partial::open(&self.path).map_err(|error| storage_error_status(&error))?
            }
        };
        let term = message.vote.leader_id.term;
        if term < partial.term {
            slot.phase = ReceivePhase::Partial(partial);
            return Err(Status::unavailable("a leader of a later term is sending a snapshot"));
        }
        partial.term = term;
        if let Some(offset) = message.offset.filter(|_| !message.bytes.is_empty()) {
            let result = partial.receive_chunk(&self.path, offset, message);
            if result.as_ref().is_err_and(is_disk_full) && partial.received.bytes > 0 {
                // The disk is full. Delete the partial snapshot, because the Raft log needs the
                // space more.
                discard(&self.path).map_err(|error| storage_error_status(&error))?;
            }
            result.map_err(|error| storage_error_status(&error))?;
        }
        let received = partial.received;
        // The sender ends the transfer with an empty chunk at the end of the file, after it has
        // verified the checksum of all bytes received here.
        let is_end = message.bytes.is_empty() && message.offset == Some(message.size_bytes);
        if !is_end || received.bytes != message.size_bytes {
            slot.phase = ReceivePhase::Partial(partial);
            return Ok(ReceiveAction::Acknowledge(received));
        }
        let (outcome_sender, outcome) = watch::channel(None);
        let installing = Installing {
            position: message.meta.last_log_id,
            vote: message.vote,
            received,
            outcome,
        };
        slot.phase = ReceivePhase::Complete(installing.clone());
        Ok(ReceiveAction::Install(outcome_sender, installing))
    }

    /// Forgets an installation whose result the sender has received.
    pub(super) fn end(&self, ended: &Installing) {
        let mut slot = self.slot.lock();
        if let ReceivePhase::Complete(installing) = &slot.phase
            && installing.outcome.same_channel(&ended.outcome)
        {
            slot.phase = ReceivePhase::Unopened;
        }
    }

    /// Returns whether no sender has been active for `PARTIAL_FILE_TTL`, so that a partial snapshot
    /// file, if any, can be deleted.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.slot.try_lock().is_some_and(|slot| slot.is_idle_for(PARTIAL_FILE_TTL))
    }

    /// Deletes an abandoned partial file. Blocking.
    pub(crate) fn delete_abandoned(&self) {
        self.delete_if_idle_for(PARTIAL_FILE_TTL);
    }

    /// Deletes a partial file with an outdated encryption key, unless it is in use. Blocking.
    pub(crate) fn delete_idle(&self) {
        self.delete_if_idle_for(OUTDATED_FILE_TTL);
    }

    fn delete_if_idle_for(&self, ttl: Duration) {
        let mut slot = self.slot.lock();
        if !slot.is_idle_for(ttl) {
            return;
        }
        slot.phase = ReceivePhase::Unopened;
        slot.last_activity = Instant::now();
        if !self.path.exists() {
            return;
        }
        match discard(&self.path) {
            Ok(()) => {
                tracing::info!("deleted an abandoned partial snapshot")
            }
            Err(error) => tracing::warn!(%error, "failed to delete an abandoned partial snapshot"),
        }
    }
}

impl ReceiverState {
    fn is_idle_for(&self, ttl: Duration) -> bool {
        let is_busy =
            matches!(&self.phase, ReceivePhase::Complete(installing) if !installing.has_ended());
        !is_busy && self.last_activity.elapsed() > ttl
    }
}

impl Installing {
    fn has_ended(&self) -> bool {
        self.outcome.borrow().is_some() || self.outcome.has_changed().is_err()
    }
}

impl TryFrom<generated::SnapshotPut> for SnapshotChunk {
    type Error = MalformedMessage;

    fn try_from(put: generated::SnapshotPut) -> Result<Self, MalformedMessage> {
        let generated::SnapshotPut { head: header, offset, bytes } = put;
        let header = header.ok_or(MalformedMessage("snapshot header"))?;
        let vote = vote_from_wire(header.vote)?;
        let meta = meta_from_wire(&header)?;
        Ok(Self { vote, meta, size_bytes: header.size_bytes, offset, bytes })
    }
}
