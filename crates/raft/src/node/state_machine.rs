//! The Raft state machine. It applies entries to the store in index order, queues change
//! notifications, and replies to proposers.
//!
//! Entries are applied in chunks. For each chunk, the state becomes readable, the changed keys are
//! queued for notification, and then proposers get their replies. The on-disk store is updated
//! last, and blocks apply only when its queue is full.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use openraft::EntryPayload;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use parking_lot::Mutex;
use quorate_core::codec::decode_proposal;
use quorate_core::command::{ChangeEvent, Command, ProposalId, Reply};
use quorate_core::failpoint;
use quorate_core::naming::Registry;
use quorate_core::store::disk::{Batch, DiskStore};
use quorate_core::store::{Apply, PreparedProposal, RowChange, State, StateHeader, Store};
use quorate_core::time::{LogTime, Revision};
use quorate_core::watch::NotifyQueue;
use tokio::time::Instant;

use super::clock::ClusterClock;
use super::version::{FEATURE_LEVEL, FLOOR_LEVEL};
use crate::encryption::keyring::Keyring;
use crate::host::Host;
use crate::integrity::store_retention::{KeepReason, StoreRetention};
use crate::membership::format;
use crate::read::applied_index::AppliedIndex;
use crate::snapshot::{RaftSnapshot, SnapshotDir, SnapshotFile};
use crate::types::{
    Entry, LogId, Record, SnapshotMeta, StoredMembership, TypeConfig, log_id, revision_of, term_of,
};
use crate::write::pending::PendingProposals;

/// The openraft node, with this crate's types.
pub(crate) type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// Maximum number of log entries applied per acquisition of the store's write lock.
const CHUNK_ENTRIES: usize = 256;
/// A chunk also ends once its entries have this size, because the on-disk store cannot split it.
const CHUNK_BYTES: usize = 512 * 1024;
/// Every node samples its state hash at the multiples of this revision, so it must not change.
const SAMPLE_REVISIONS: u64 = 4096;

/// This node's copy of the replicated state, with everything else that applying a log entry
/// updates.
#[derive(Debug)]
pub(crate) struct Replica {
    pub(crate) store: Arc<Store>,
    pub(crate) notify_queue: Arc<NotifyQueue>,
    pub(crate) pending: PendingProposals,
    pub(crate) progress: AppliedIndex,
    pub(crate) snapshots: Arc<SnapshotDir>,
    pub(crate) disk: DiskStore,
    pub(crate) retention: StoreRetention,
    pub(crate) keyring: Arc<Keyring>,
    pub(crate) host: Host,
    /// The state hashes at the latest checkpoint commands.
    pub(crate) checkpoints: Checkpoints,
    /// The state hashes at the latest multiples of `SAMPLE_REVISIONS`.
    pub(crate) samples: Checkpoints,
    pub(crate) term_starts: TermStarts,
    pub(crate) naming: Arc<Registry>,
    pub(crate) clock: Arc<ClusterClock>,
}

impl Replica {
    /// Queues a rebuild of the on-disk store, unless the old store must be kept.
    pub(crate) async fn rebuild_store(&self) -> Result<(), KeepReason> {
        self.retention.check_rebuild()?;
        self.disk.rebuild(&self.store).await;
        Ok(())
    }

    /// Returns the cluster's committed feature level, which every member supports. At least 1.
    pub(crate) fn feature_level(&self) -> u32 {
        self.store.feature_level().max(1)
    }

    /// Returns whether the cluster has the feature level that every write assumes.
    pub(crate) fn has_floor_level(&self) -> bool {
        self.store.feature_level() >= FLOOR_LEVEL
    }
}

/// The latest state hashes that this node recorded, by revision.
#[derive(Debug, Default)]
pub(crate) struct Checkpoints(Mutex<VecDeque<(Revision, [u8; 16])>>);

impl Checkpoints {
    const MAX_CHECKPOINTS: usize = 8;

    fn record(&self, state: &State) {
        let mut checkpoints = self.0.lock();
        if checkpoints.len() == Self::MAX_CHECKPOINTS {
            checkpoints.pop_front();
        }
        checkpoints.push_back((state.header().revision, state.hash()));
    }

    pub(crate) fn at(&self, revision: Revision) -> Option<[u8; 16]> {
        self.0.lock().iter().find(|(at, _)| *at == revision).map(|(_, hash)| *hash)
    }

    pub(crate) fn latest(&self) -> Option<(Revision, [u8; 16])> {
        self.0.lock().back().copied()
    }
}

/// The first entry that this process applied in each of the latest terms.
#[derive(Debug, Default)]
pub(crate) struct TermStarts(Mutex<VecDeque<LogId>>);

impl TermStarts {
    const MAX_TERMS: usize = 32;

    fn record(&self, applied: impl Iterator<Item = LogId>) {
        let mut starts = self.0.lock();
        for id in applied {
            if starts.back().is_none_or(|last| term_of(last) != term_of(&id)) {
                starts.push_back(id);
            }
        }
        let excess = starts.len().saturating_sub(Self::MAX_TERMS);
        starts.drain(..excess);
    }

    pub(crate) fn all(&self) -> VecDeque<LogId> {
        self.0.lock().clone()
    }
}

/// The implementation of openraft's state machine interface for this node's `Replica`.
#[derive(Debug)]
pub(crate) struct StateMachine(pub(crate) Arc<Replica>);

/// A log entry that was decoded before taking the store's lock.
enum PreparedEntry {
    Nothing,
    Members(Bytes),
    Apply(Box<PreparedProposal>),
}

/// Rejects a command that raises the feature level above this release's. Startup checks only the
/// snapshot and the store, so a downgraded node may first see the level in the log.
fn check_supported(command: &Command) -> io::Result<()> {
    if let Command::RaiseLevel { level } | Command::Bootstrap { level } = command
        && *level > FEATURE_LEVEL
    {
        let message = format!(
            "the Raft log raises the feature level to {level}, but this release supports levels \
             up to {FEATURE_LEVEL}: run the release that the other members run"
        );
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }
    Ok(())
}

fn prepare(store: &Store, entry: Entry) -> io::Result<(LogId, PreparedEntry)> {
    let prepared = match entry.payload {
        EntryPayload::Blank => PreparedEntry::Nothing,
        EntryPayload::Normal(Record(bytes)) => {
            let proposal = decode_proposal(bytes)
                .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
            check_supported(&proposal.command)?;
            PreparedEntry::Apply(Box::new(store.prepare(proposal)))
        }
        EntryPayload::Membership(membership) => {
            let stored = StoredMembership::new(Some(entry.log_id), membership);
            PreparedEntry::Members(format::encode_stored(&stored).into())
        }
    };
    Ok((entry.log_id, prepared))
}

/// Checks that the entries follow the applied state without a gap. A skipped entry would make this
/// replica diverge permanently.
fn check_contiguous(header: &StateHeader, prepared: &[(LogId, PreparedEntry)]) -> io::Result<()> {
    let next = header.applied.map_or(0, |(_, index)| index + 1);
    match (next..).zip(prepared).find(|(want, (id, _))| *want != id.index) {
        None => Ok(()),
        Some((want, (id, _))) => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("cannot apply entry {}: expected entry {want}", id.index),
        )),
    }
}

/// The results of applying a group of log entries under one acquisition of the store's lock.
#[derive(Default)]
struct ChunkResult {
    replies: Vec<(Option<ProposalId>, Reply)>,
    events: Vec<ChangeEvent>,
    changes: Vec<RowChange>,
    checkpoints: Vec<State>,
    sample: Option<State>,
    stamped_term: Option<u64>,
}

impl ChunkResult {
    /// Creates a result with space for this many publishes, each of which changes a config and
    /// adds and evicts a history entry.
    fn with_capacity(entries: usize) -> Self {
        Self {
            replies: Vec::with_capacity(entries),
            events: Vec::with_capacity(entries),
            changes: Vec::with_capacity(3 * entries + 3),
            ..Self::default()
        }
    }

    fn apply_entry(&mut self, store: &mut Apply<'_>, id: &LogId, prepared: PreparedEntry) {
        let revision = revision_of(id.index);
        let mut reply = (None, Reply { revision, ..Reply::default() });
        let mut is_checkpoint = false;
        match prepared {
            PreparedEntry::Nothing => {}
            PreparedEntry::Members(members) => store.set_membership(members),
            PreparedEntry::Apply(prepared_proposal) => {
                self.stamped_term = Some(term_of(id));
                let proposal = prepared_proposal.proposal();
                is_checkpoint = proposal.command == Command::Checkpoint;
                let id = proposal.id;
                let applied = store.prepared_proposal(revision, *prepared_proposal);
                reply = (Some(id), applied.reply);
                self.events.extend(applied.events);
                self.changes.extend(applied.changes);
            }
        }
        store.set_applied(term_of(id), id.index, revision);
        if is_checkpoint {
            self.checkpoints.push(store.snapshot());
        }
        if revision.0.is_multiple_of(SAMPLE_REVISIONS) {
            self.sample = Some(store.snapshot());
        }
        self.replies.push(reply);
    }
}

/// Applies the next entry to a store that no running node uses.
pub(crate) fn apply_offline(store: &Store, entry: Entry) -> io::Result<()> {
    let prepared = prepare(store, entry)?;
    let mut store = store.apply();
    check_contiguous(store.header(), std::slice::from_ref(&prepared))?;
    ChunkResult::default().apply_entry(&mut store, &prepared.0, prepared.1);
    Ok(())
}

impl StateMachine {
    async fn apply_chunk(
        &self,
        ready: &mut std::vec::IntoIter<io::Result<EntryResponder<TypeConfig>>>,
    ) -> io::Result<()> {
        let replica = &*self.0;
        let mut prepared = Vec::with_capacity(ready.len());
        let mut responders = Vec::with_capacity(ready.len());
        let mut bytes = 0;
        while bytes < CHUNK_BYTES
            && let Some(item) = ready.next()
        {
            let (entry, responder) = item?;
            if let EntryPayload::Normal(Record(payload)) = &entry.payload {
                bytes += payload.len();
            }
            prepared.push(prepare(&replica.store, entry)?);
            responders.push(responder);
        }
        replica.term_starts.record(prepared.iter().map(|(id, _)| *id));
        let mut result = ChunkResult::with_capacity(prepared.len());
        let (header, revision) = {
            let mut store = replica.store.apply();
            check_contiguous(store.header(), &prepared)?;
            for (id, prepared) in prepared {
                result.apply_entry(&mut store, &id, prepared);
            }
            replica.clock.on_applied(store.header(), result.stamped_term);
            result.changes.extend(store.origin_changes());
            (store.header_record(), store.header().revision)
        };
        let now = Instant::now();
        for event in &result.events {
            replica.notify_queue.queue(&event.key, now);
        }
        for change in &result.changes {
            if let RowChange::Kv(key, _) = change
                && let Some(service) = key.service()
            {
                replica.naming.touch(&service);
                if let Some((ip, port)) = key.override_address() {
                    replica.naming.reschedule_expiry(&service, ip, port);
                }
            }
        }
        for state in result.checkpoints {
            replica.checkpoints.record(&state);
        }
        if let Some(state) = result.sample {
            replica.samples.record(&state);
        }
        replica.progress.advance(revision);
        for ((id, reply), responder) in result.replies.into_iter().zip(responders) {
            if let Some(id) = id {
                replica.pending.applied(id, reply);
            }
            if let Some(responder) = responder {
                responder.send(reply);
            }
        }
        replica.disk.submit(Batch { changes: result.changes, header }).await;
        Ok(())
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = SnapshotFileBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        position(&self.0.store.snapshot())
    }

    async fn apply<S>(&mut self, entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + Send,
    {
        let mut groups = entries.ready_chunks(CHUNK_ENTRIES).map(Vec::into_iter);
        while let Some(mut ready) = groups.next().await {
            while ready.len() > 0 {
                self.apply_chunk(&mut ready).await?;
            }
        }
        Ok(())
    }

    /// [`crate::node::compaction`] builds the snapshots, so that a full disk is not fatal. Unless forced,
    /// this builder only hands openraft an existing snapshot.
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotFileBuilder> {
        let is_built = self.0.snapshots.current().is_some();
        (force || is_built).then(|| self.builder(force))
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotFileBuilder {
        self.builder(true)
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotFile,
    ) -> Result<(), io::Error> {
        let replica = Arc::clone(&self.0);
        let meta = meta.clone();
        let host = replica.host.clone();
        let state =
            host.run_blocking(move || replica.snapshots.install(&meta, &snapshot)).await??;
        self.install(state).await;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<RaftSnapshot>, io::Error> {
        Ok(self.0.snapshots.current())
    }
}

impl StateMachine {
    fn builder(&self, force: bool) -> SnapshotFileBuilder {
        let state = force.then(|| self.0.store.snapshot());
        let host = self.0.host.clone();
        let now = self.0.clock.date();
        SnapshotFileBuilder { state, snapshots: Arc::clone(&self.0.snapshots), host, now }
    }

    /// Replaces the state with a verified snapshot, and notifies all affected listeners and
    /// proposers.
    async fn install(&self, state: State) {
        let replica = &*self.0;
        let installed = state.clone();
        let old = replica.store.replace(state);
        replica
            .clock
            .on_applied(installed.header(), installed.header().applied.map(|(term, _)| term));
        // Comparing the watched keys and freeing the old state can be slow, so neither runs on
        // Raft's thread.
        let notify_queue = Arc::clone(&replica.notify_queue);
        let new = installed.clone();
        let compared = replica.host.run_blocking(move || {
            notify_queue.queue_watched(Instant::now(), |key| {
                old.published_versions(key) != new.published_versions(key)
            });
            drop(old);
        });
        if let Err(error) = compared.await {
            tracing::error!(%error, "failed to notify listeners after installing a snapshot");
        }
        replica.naming.touch_all();
        replica.progress.advance(installed.header().revision);
        let origin = replica.pending.origin();
        let nonce = replica.pending.nonce();
        for sequence in replica.pending.sequences() {
            if let Some(reply) = installed.cached_reply(origin, nonce, sequence) {
                let id = ProposalId { origin, nonce, sequence, floor: 0 };
                replica.pending.applied(id, reply);
            }
        }
        failpoint::point("install-replaced");
        // Rebuild the store with the snapshot's key. The snapshot was just decrypted with it.
        if let Some(key) = installed.active_key()
            && let Err(error) = replica.keyring.set_write_key(Some(key))
        {
            tracing::warn!(%error, "failed to switch to the encryption key of the installed snapshot");
        }
        if let Err(reason) = replica.rebuild_store().await {
            tracing::warn!(%reason, "cannot replace the on-disk store with the installed snapshot");
        }
    }
}

/// Returns the last applied log ID and the membership of a state.
pub(crate) fn position(state: &State) -> io::Result<(Option<LogId>, StoredMembership)> {
    let header = state.header();
    let members = if header.membership.is_empty() {
        StoredMembership::default()
    } else {
        format::decode_stored(&header.membership)?
    };
    Ok((header.applied.map(|(term, index)| log_id(term, index)), members))
}

/// A snapshot builder that returns the current snapshot, or writes one from a point-in-time state.
#[derive(Debug)]
pub(crate) struct SnapshotFileBuilder {
    state: Option<State>,
    snapshots: Arc<SnapshotDir>,
    host: Host,
    now: LogTime,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotFileBuilder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> Result<RaftSnapshot, io::Error> {
        if let Some(state) = self.state.take() {
            return build(&self.host, Arc::clone(&self.snapshots), state, self.now).await;
        }
        self.snapshots.current().ok_or_else(|| io::Error::other("this node has no snapshot"))
    }
}

/// Writes a point-in-time state to a snapshot file, concurrently with apply.
pub(crate) async fn build(
    host: &Host,
    snapshots: Arc<SnapshotDir>,
    state: State,
    now: LogTime,
) -> Result<RaftSnapshot, io::Error> {
    let inner = host.clone();
    host.run_blocking(move || {
        let (last_log_id, last_membership) = position(&state)?;
        snapshots.build(&inner, state, SnapshotMeta { last_log_id, last_membership }, now)
    })
    .await?
}

#[cfg(test)]
mod tests {
    use quorate_core::codec::encode_command;

    use super::*;

    #[test]
    fn prepare_rejects_unsupported_feature_level() {
        for (level, is_supported) in [(FEATURE_LEVEL, true), (FEATURE_LEVEL + 1, false)] {
            for command in [Command::RaiseLevel { level }, Command::Bootstrap { level }] {
                let payload = EntryPayload::Normal(Record(encode_command(&command)));
                let prepared = prepare(&Store::default(), Entry { log_id: log_id(1, 1), payload });
                assert_eq!(prepared.is_ok(), is_supported, "{command:?}");
            }
        }
    }
}
