//! The log's implementation of openraft's storage interface.

use std::io;
use std::sync::Arc;

use openraft::EntryPayload;
use openraft::LogState;
use openraft::OptionalSend;
use openraft::storage::{IOFlushed, RaftLogStorage};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::queue::{LogOperation, QueueReservation};
use super::reader::LogReader;
use super::record::{MAX_PAYLOAD_BYTES, RECORD_HEADER_BYTES};
use super::{LogError, SharedLog, WriterThread};
use crate::types::{Entry, LogId, Record, TypeConfig, Vote};

/// Bytes of queue capacity that each entry takes in addition to its payload.
const ENTRY_COST: usize = 64;

/// The Raft log of this node, as openraft writes it. `get_log_reader` creates concurrent readers.
#[derive(Debug)]
pub struct LogStore {
    pub(super) shared: Arc<SharedLog>,
    pub(super) _running: Arc<WriterThread>,
}

impl LogStore {
    /// Reserves queue capacity. If the log has failed, returns that failure.
    async fn reserve(&self, bytes: usize) -> io::Result<QueueReservation<'_>> {
        let reserve = self.shared.queue.reserve(bytes).await;
        drop(self.shared.state()?);
        Ok(reserve?)
    }

    /// Removes the entries after `after`. The returned receiver resolves when the truncation is
    /// durable.
    pub(super) async fn queue_truncation(
        &self,
        after: Option<LogId>,
    ) -> io::Result<oneshot::Receiver<io::Result<()>>> {
        let (done, durable) = oneshot::channel();
        let reserve = self.reserve(RECORD_HEADER_BYTES).await?;
        self.shared.state()?.truncate_after(after);
        reserve.push(LogOperation::TruncateAfter(after, done))?;
        Ok(durable)
    }

    /// Truncates entries that conflict with the applied state: those at or after its index, but of
    /// an earlier term. An earlier release could leave such a tail after a power loss during a
    /// snapshot install, and Raft does not start with one.
    ///
    /// # Errors
    /// Fails like [`RaftLogStorage::truncate_after`].
    pub(crate) async fn truncate_conflicting(&mut self, applied: Option<LogId>) -> io::Result<()> {
        let last = self.shared.state()?.last;
        let is_behind = |last: LogId| applied.is_some_and(|applied| last.index >= applied.index);
        if last >= applied || !last.is_some_and(is_behind) {
            return Ok(());
        }
        tracing::warn!(
            ?last,
            ?applied,
            "truncated Raft log entries that conflict with the snapshot"
        );
        // Remove the whole log, because the applied state already includes all its valid entries.
        self.truncate_after(None).await
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let state = self.shared.state()?;
        Ok(LogState { last_purged_log_id: state.purged, last_log_id: state.last })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        LogReader::new(Arc::clone(&self.shared))
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let started = Instant::now();
        let (done, durable) = oneshot::channel();
        self.reserve(RECORD_HEADER_BYTES).await?.push(LogOperation::Vote(*vote, done))?;
        durable.await.map_err(|_| LogError::Stopped)??;
        self.shared.latency.lock().record_vote(started);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        let reserve = self.reserve(RECORD_HEADER_BYTES).await?;
        self.shared.state()?.committed = committed;
        Ok(reserve.push(LogOperation::Committed(committed))?)
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.shared.state()?.committed)
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let bytes = check(&entries)?;
        let reserve = self.reserve(bytes).await?;
        // No await from here on: readers see the entries if and only if they are queued.
        let mut state = self.shared.state()?;
        if let Some(first) = entries.first().map(|entry| entry.log_id.index)
            && !state.accepts(first)
        {
            let next = state.next_index();
            return Err(invalid(format!(
                "cannot append entry {first}: the next log index is {next}"
            )));
        }
        for entry in &entries {
            state.append(entry.clone());
        }
        Ok(reserve.push(LogOperation::Append(entries, callback))?)
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        // Wait for durability: Raft may next install a snapshot or vote for a shorter log, which
        // both depend on this truncation.
        self.queue_truncation(last_log_id).await?.await.map_err(|_| LogError::Stopped)?
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        let reserve = self.reserve(RECORD_HEADER_BYTES).await?;
        self.shared.state()?.purge(log_id);
        Ok(reserve.push(LogOperation::Purge(log_id))?)
    }
}

/// Checks that the entries are contiguous, and returns their queue cost in bytes.
fn check(entries: &[Entry]) -> io::Result<usize> {
    let mut bytes = 0;
    let mut next = None;
    for entry in entries {
        let index = entry.log_id.index;
        if next.is_some_and(|next| next != index) {
            return Err(invalid(format!(
                "cannot append entry {index}: the batch is not contiguous"
            )));
        }
        next = Some(index + 1);
        let content = match &entry.payload {
            EntryPayload::Normal(Record(content)) => content.len(),
            EntryPayload::Blank | EntryPayload::Membership(_) => ENTRY_COST,
        };
        if content >= MAX_PAYLOAD_BYTES {
            return Err(invalid(format!("cannot append an entry of {content} bytes: too large")));
        }
        bytes += content + ENTRY_COST;
    }
    Ok(bytes)
}

fn invalid(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, message)
}
