//! Decides when this node has caught up: enough to serve clients after its start, and enough to
//! notify listeners after any time in which it may have missed writes. No other module sets the
//! watch index's `may_be_behind`.
//!
//! The node must apply a read index, so that it has every write that was acknowledged before.
//! Without a quorum there is none, and a starting node serves its last state after a delay. A node
//! that started empty has no such state until it has caught up once, however often it restarts.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate_core::time::Revision;
use tokio::time::{Instant, sleep};

use super::base_parts::NodeContext;
use super::data_dir_layout::CATCH_UP_MARKER;
use super::readiness::Readiness;
use super::staleness::PeerView;
use super::state_machine::Replica;
use super::tasks::NodeTasks;
use crate::membership::current_leader::Leadership;
use crate::read::read_index::ReadIndex;
use crate::types::revision_of;

/// Maximum age of a read index when a starting or stale node has applied it. After a longer
/// catch-up, the node requests another.
const MAX_INDEX_AGE: Duration = Duration::from_secs(2);
/// Time without a sign of newer data after which a node serves its last state. It covers an
/// election and several handshakes.
const LAST_STATE_DELAY: Duration = Duration::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The task that waits for this node to catch up.
pub(super) struct CatchUp {
    readiness: Arc<Readiness>,
    read_index: Arc<ReadIndex>,
    replica: Arc<Replica>,
    peers: Arc<PeerView>,
    leadership: Arc<Leadership>,
    /// The time after its last contact with a quorum for which this node counts as current.
    lease: Duration,
    tasks: Arc<NodeTasks>,
    data_dir: PathBuf,
}

impl CatchUp {
    /// Marks the data directory of a node that is empty or has a damaged log. Call it before the
    /// node accepts log entries.
    pub(super) async fn new(
        context: &NodeContext,
        readiness: &Arc<Readiness>,
        read_index: &Arc<ReadIndex>,
        peers: &Arc<PeerView>,
        data_dir: &Path,
    ) -> Self {
        context.replica.notify_queue.index().set_may_be_behind(true);
        let catch_up = Self {
            readiness: Arc::clone(readiness),
            read_index: Arc::clone(read_index),
            replica: Arc::clone(&context.replica),
            peers: Arc::clone(peers),
            leadership: Arc::clone(&context.leadership),
            lease: context.peers.timing().election_max + CHECK_INTERVAL,
            tasks: Arc::clone(&context.tasks),
            data_dir: data_dir.to_owned(),
        };
        if context.replica.store.revision() == Revision::default()
            || context.fence.watermark.is_repairing()
        {
            catch_up.change_marker(|path| File::create(path).map(drop)).await;
        } else if !data_dir.join(CATCH_UP_MARKER).exists() {
            readiness.mark_state_complete();
        }
        catch_up
    }

    pub(super) async fn run(self) {
        let had_state = self.readiness.has_state();
        tokio::select! {
            biased;
            () = self.tasks.stopped() => return,
            () = self.apply_read_index() => self.mark_current(),
            () = self.wait_without_newer_data(), if had_state => {
                tracing::warn!("no leader has confirmed this node's state; serving it anyway");
            }
        }
        if !had_state {
            self.change_marker(|path| fs::remove_file(path)).await;
        }
        self.readiness.mark_caught_up();
        self.tasks.run_until_stopped(self.stay_current()).await;
    }

    /// Renews the lease while this node keeps up with a leader, and catches up after it has not.
    async fn stay_current(&self) {
        let index = self.replica.notify_queue.index();
        loop {
            let readiness = &self.readiness;
            if index.may_be_behind() || !readiness.keeps_up() || readiness.may_miss_writes() {
                index.set_may_be_behind(true);
                tokio::select! {
                    biased;
                    () = self.wait_as_survivor() => {}
                    () = self.apply_read_index() => {}
                }
            }
            self.mark_current();
            sleep(CHECK_INTERVAL).await;
        }
    }

    fn mark_current(&self) {
        let index = self.replica.notify_queue.index();
        let remaining = self.lease.saturating_sub(self.leadership.contact_age());
        let expires = !self.peers.is_needed_for_quorum(&self.peers.stopped.current());
        index.set_current_until(expires.then(|| Instant::now() + remaining));
        index.set_may_be_behind(false);
    }

    /// Waits until this node has all that its last leader committed, and no other can commit more.
    async fn wait_as_survivor(&self) {
        // Peers that stop only later may commit writes first.
        let stopped_in_time =
            self.peers.is_needed_for_quorum(&self.peers.stopped.probe_all().await);
        let has_all =
            || stopped_in_time && self.leadership.has_had_contact() && self.readiness.lag() == 0;
        while !(self.peers.is_needed_for_quorum(&self.peers.stopped.current()) && has_all()) {
            sleep(CHECK_INTERVAL).await;
        }
    }

    async fn apply_read_index(&self) {
        loop {
            let revision = revision_of(self.read_index.get().await);
            tokio::select! {
                biased;
                () = self.wait_until_index_is_outdated() => {}
                () = self.replica.progress.wait_for(revision) => return,
            }
        }
    }

    /// Waits until a read index that has just arrived no longer shows that this node is current. For
    /// a serving follower, that is never while it stays in contact with its leader: it may take
    /// longer than `MAX_INDEX_AGE` to apply every index.
    async fn wait_until_index_is_outdated(&self) {
        let mut checked = Instant::now();
        sleep(MAX_INDEX_AGE).await;
        let mut interval = MAX_INDEX_AGE;
        loop {
            // After a pause of this process, a queued heartbeat can look like a recent contact.
            let was_paused = checked.elapsed() > interval + self.lease;
            // With `ready_without_leader`, a lagging node is not stale and keeps its listeners.
            let is_stale = self.readiness.may_miss_writes() && self.readiness.staleness().is_some();
            let is_following = self.readiness.has_caught_up()
                && !self.readiness.is_leader()
                && !is_stale
                && self.leadership.contact_age() < self.lease;
            if was_paused || !is_following {
                return;
            }
            checked = Instant::now();
            interval = CHECK_INTERVAL;
            sleep(interval).await;
        }
    }

    async fn wait_without_newer_data(&self) {
        let mut since = Instant::now();
        while since.elapsed() < LAST_STATE_DELAY {
            sleep(CHECK_INTERVAL).await;
            let is_peer_ahead = self.peers.ready_revision() > Some(self.replica.store.revision());
            if is_peer_ahead || self.readiness.lag() > 0 && self.readiness.has_leader() {
                since = Instant::now();
            }
        }
    }

    async fn change_marker(&self, change: fn(&Path) -> io::Result<()>) {
        let dir = self.data_dir.clone();
        let changed = self.tasks.host().run_blocking(move || {
            change(&dir.join(CATCH_UP_MARKER))?;
            File::open(dir)?.sync_all()
        });
        if let Ok(Err(error)) | Err(error) = changed.await {
            tracing::warn!(%error, file = CATCH_UP_MARKER, "cannot update the catch-up marker");
        }
    }
}
