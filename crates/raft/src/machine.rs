//! The Raft state machine. It applies entries to the store in index order, queues change
//! notifications, and replies to proposers.
//!
//! The order within a chunk is fixed: the state becomes readable, the changed keys are queued for
//! notification, and then proposers get their replies. The on-disk store is updated last, and
//! blocks apply only when its queue is full.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use openraft::EntryPayload;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use parking_lot::Mutex;
use quorate_core::command::{ChangeEvent, Command, ProposalId, Reply};
use quorate_core::crash;
use quorate_core::naming::Registry;
use quorate_core::record::decode_proposal;
use quorate_core::store::disk::{Batch, Disk};
use quorate_core::store::{Apply, Drafted, RowChange, State, Store};
use quorate_core::time::Revision;
use quorate_core::watch::AnnounceQueue;
use tokio::time::Instant;

use crate::clock::{Clock, StampedEntry};
use crate::host::Host;
use crate::members;
use crate::pending::OpenProposals;
use crate::progress::Progress;
use crate::snapshot::{RaftSnapshot, SnapshotDir, SnapshotFile};
use crate::types::{
    Entry, LogId, Record, SnapshotMeta, StoredMembership, TypeConfig, log_id, revision_of, term_of,
};

/// The openraft node, with this crate's types.
pub(crate) type Raft = openraft::Raft<TypeConfig, Machine>;

/// Maximum number of entries applied under one lock acquisition.
const CHUNK_ENTRIES: usize = 256;

/// The state that apply updates, shared with readers and waiters.
#[derive(Debug)]
pub(crate) struct Replica {
    pub(crate) store: Arc<Store>,
    pub(crate) announce: Arc<AnnounceQueue>,
    pub(crate) pending: OpenProposals,
    pub(crate) progress: Progress,
    pub(crate) snapshots: Arc<SnapshotDir>,
    pub(crate) disk: Disk,
    pub(crate) host: Host,
    pub(crate) checkpoints: Checkpoints,
    pub(crate) naming: Arc<Registry>,
    pub(crate) clock: Arc<Clock>,
}

/// The newest checkpoints of this replica: revision and state hash.
#[derive(Debug, Default)]
pub(crate) struct Checkpoints(Mutex<VecDeque<(Revision, [u8; 16])>>);

impl Checkpoints {
    const KEPT: usize = 8;

    fn keep(&self, state: &State) {
        let mut kept = self.0.lock();
        if kept.len() == Self::KEPT {
            kept.pop_front();
        }
        kept.push_back((state.header().revision, state.hash()));
    }

    pub(crate) fn at(&self, revision: Revision) -> Option<[u8; 16]> {
        self.0.lock().iter().find(|(at, _)| *at == revision).map(|(_, hash)| *hash)
    }
}

/// openraft's state machine.
#[derive(Debug)]
pub(crate) struct Machine(pub(crate) Arc<Replica>);

/// A log entry that was decoded before taking the store's lock.
enum Prepared {
    Nothing,
    Members(Bytes),
    Apply(Box<Drafted>),
}

fn prepare(store: &Store, entry: Entry) -> io::Result<(LogId, Prepared)> {
    let prepared = match entry.payload {
        EntryPayload::Blank => Prepared::Nothing,
        EntryPayload::Normal(Record(bytes)) => {
            let proposal = decode_proposal(bytes)
                .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
            Prepared::Apply(Box::new(store.draft(proposal)))
        }
        EntryPayload::Membership(membership) => {
            let stored = StoredMembership::new(Some(entry.log_id), membership);
            Prepared::Members(members::encode_stored(&stored).into())
        }
    };
    Ok((entry.log_id, prepared))
}

/// Checks that the entries follow the applied state without a gap. A skipped entry would make this
/// replica diverge permanently.
fn in_order(applied: Option<(u64, u64)>, prepared: &[(LogId, Prepared)]) -> io::Result<()> {
    let next = applied.map_or(0, |(_, index)| index + 1);
    match (next..).zip(prepared).find(|(want, (id, _))| *want != id.index) {
        None => Ok(()),
        Some((want, (id, _))) => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("cannot apply entry {}: expected entry {want}", id.index),
        )),
    }
}

/// The results of applying one chunk.
#[derive(Default)]
struct Done {
    replies: Vec<(Option<ProposalId>, Reply)>,
    events: Vec<ChangeEvent>,
    changes: Vec<RowChange>,
    checkpoints: Vec<State>,
    last_stamped: Option<StampedEntry>,
}

impl Done {
    fn take(&mut self, store: &mut Apply<'_>, id: &LogId, prepared: Prepared) {
        let revision = revision_of(id.index);
        let mut reply = (None, Reply { revision, ..Reply::default() });
        let mut is_checkpoint = false;
        match prepared {
            Prepared::Nothing => {}
            Prepared::Members(members) => store.set_membership(members),
            Prepared::Apply(drafted) => {
                self.last_stamped = Some(StampedEntry { term: term_of(id), revision });
                let proposal = drafted.proposal();
                is_checkpoint = proposal.command == Command::Checkpoint;
                let id = proposal.id;
                let applied = store.drafted(revision, *drafted);
                reply = (Some(id), applied.reply);
                self.events.extend(applied.events);
                self.changes.extend(applied.changes);
            }
        }
        store.mark(term_of(id), id.index, revision);
        if is_checkpoint {
            self.checkpoints.push(store.freeze());
        }
        self.replies.push(reply);
    }
}

impl Machine {
    async fn apply_chunk(
        &self,
        chunk: Vec<io::Result<EntryResponder<TypeConfig>>>,
    ) -> io::Result<()> {
        let applied = &*self.0;
        let mut prepared = Vec::with_capacity(chunk.len());
        let mut responders = Vec::with_capacity(chunk.len());
        for item in chunk {
            let (entry, responder) = item?;
            prepared.push(prepare(&applied.store, entry)?);
            responders.push(responder);
        }
        let mut done = Done::default();
        let (header, revision) = {
            let mut store = applied.store.apply();
            in_order(store.header().applied, &prepared)?;
            for (id, prepared) in prepared {
                done.take(&mut store, &id, prepared);
            }
            applied.clock.applied(store.header(), done.last_stamped);
            done.changes.extend(store.origin_changes());
            (store.header_record(), store.header().revision)
        };
        let now = Instant::now();
        for event in &done.events {
            applied.announce.queue(&event.key, now);
        }
        for change in &done.changes {
            if let RowChange::Cell(key, _) = change
                && let Some(service) = key.service()
            {
                applied.naming.touch(&service);
                if let Some((ip, port)) = key.overlaid() {
                    applied.naming.reconsider(&service, ip, port);
                }
            }
        }
        for state in done.checkpoints {
            applied.checkpoints.keep(&state);
        }
        applied.progress.advance(revision);
        for ((id, reply), responder) in done.replies.into_iter().zip(responders) {
            if let Some(id) = id {
                applied.pending.applied(id, reply);
            }
            if let Some(responder) = responder {
                responder.send(reply);
            }
        }
        applied.disk.submit(Batch { changes: done.changes, header }).await;
        Ok(())
    }
}

impl RaftStateMachine<TypeConfig> for Machine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        position(&self.0.store.freeze())
    }

    async fn apply<S>(&mut self, entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + Send,
    {
        let mut chunks = entries.ready_chunks(CHUNK_ENTRIES);
        while let Some(chunk) = chunks.next().await {
            self.apply_chunk(chunk).await?;
        }
        Ok(())
    }

    /// [`crate::maintain`] builds the snapshots, so that a full disk is not fatal. Unless forced,
    /// this builder only hands openraft an existing snapshot.
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        let is_built = self.0.snapshots.current().is_some();
        (force || is_built).then(|| self.builder(force))
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        self.builder(true)
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotFile,
    ) -> Result<(), io::Error> {
        let applied = Arc::clone(&self.0);
        let meta = meta.clone();
        let host = applied.host.clone();
        let state = host.blocking(move || applied.snapshots.install(&meta, &snapshot)).await??;
        self.install(state).await;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<RaftSnapshot>, io::Error> {
        Ok(self.0.snapshots.current())
    }
}

impl Machine {
    fn builder(&self, force: bool) -> Builder {
        let state = force.then(|| self.0.store.freeze());
        let host = self.0.host.clone();
        Builder { state, snapshots: Arc::clone(&self.0.snapshots), host }
    }

    /// Replaces the state with a verified snapshot, and notifies all affected listeners and
    /// proposers.
    async fn install(&self, state: State) {
        let applied = &*self.0;
        let fresh = state.clone();
        let old = applied.store.replace(state);
        applied.clock.installed(fresh.header());
        // Comparing the watched keys and freeing the old state can be slow, so neither runs on
        // Raft's thread.
        let (announce, new) = (Arc::clone(&applied.announce), fresh.clone());
        let compared = applied.host.blocking(move || {
            announce.queue_watched(Instant::now(), |key| old.standing(key) != new.standing(key));
            drop(old);
        });
        if let Err(error) = compared.await {
            tracing::error!(%error, "failed to notify listeners after installing a snapshot");
        }
        applied.naming.touch_all();
        applied.progress.advance(fresh.header().revision);
        let (origin, nonce) = (applied.pending.origin(), applied.pending.nonce());
        for sequence in applied.pending.sequences() {
            if let Some(reply) = fresh.kept_reply(origin, nonce, sequence) {
                let id = ProposalId { origin, nonce, sequence, floor: 0 };
                applied.pending.applied(id, reply);
            }
        }
        crash::point("install-replaced");
        applied.disk.rebuild(&applied.store).await;
    }
}

/// Returns the last applied log ID and the membership of a state.
pub(crate) fn position(state: &State) -> io::Result<(Option<LogId>, StoredMembership)> {
    let header = state.header();
    let members = if header.membership.is_empty() {
        StoredMembership::default()
    } else {
        members::decode_stored(&header.membership)?
    };
    Ok((header.applied.map(|(term, index)| log_id(term, index)), members))
}

/// A snapshot builder that returns the current snapshot, or writes one from a point-in-time state.
#[derive(Debug)]
pub(crate) struct Builder {
    state: Option<State>,
    snapshots: Arc<SnapshotDir>,
    host: Host,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> Result<RaftSnapshot, io::Error> {
        if let Some(state) = self.state.take() {
            return build(&self.host, Arc::clone(&self.snapshots), state).await;
        }
        self.snapshots.current().ok_or_else(|| io::Error::other("this node has no snapshot"))
    }
}

/// Writes a point-in-time state to a snapshot file, concurrently with apply.
pub(crate) async fn build(
    host: &Host,
    snapshots: Arc<SnapshotDir>,
    state: State,
) -> Result<RaftSnapshot, io::Error> {
    let inner = host.clone();
    host.blocking(move || {
        let (last_log_id, last_membership) = position(&state)?;
        snapshots.build(&inner, &state, SnapshotMeta { last_log_id, last_membership })
    })
    .await?
}
