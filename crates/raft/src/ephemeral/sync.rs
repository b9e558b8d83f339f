//! Replicates the other nodes' ephemeral instances to this node, without Raft or a quorum.
//!
//! This node long-polls each peer for the changes after the version that it has. The requests also
//! carry the heartbeats that this node received for the peer's clients. A peer that responds
//! neither directly nor through another member is marked unreachable, and its clients move to the
//! node that they contact next.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join, join_all};
use parking_lot::Mutex;
use quorate_core::naming::Registry;
use quorate_core::naming::registry::node_records::{Delta, SetId};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tokio_util::sync::DropGuard;

use super::grace::{ClusterState, InstanceGrace};
use super::hang_watch;
use super::messages::{InstanceSyncError, SyncRequest};
use super::orphan_exchange::OrphanExchange;
use super::routes::{LONG_POLL_TIMEOUT, RESPONSE_SLACK, SyncRoutes};
use crate::node::base_parts::NodeContext;
use crate::node::clock::ClusterClock;
use crate::node::settings::NodeSettings;
use crate::node::tasks::NodeTasks;
use crate::peer::pool::PeerPool;
use crate::types::{Member, NodeId};

pub use super::work_assignment::WorkAssignment;

/// Interval at which the member list and instance expiry are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Replaces `CHECK_INTERVAL` until this node has synced the other nodes' instances.
const STARTUP_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Minimum interval between sync requests to a peer whose instances change constantly. One request
/// costs both nodes as much CPU time as several registrations. Syncing more often would gain
/// little, because subscribers of a constantly changing service are notified only every 100 ms.
const MIN_SYNC_INTERVAL: Duration = Duration::from_millis(50);
/// Minimum interval between attempts to reach a peer that does not respond.
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// Time without a response after which a peer is marked unreachable.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(1);
/// Timeout for fetching the peers' latest changes on demand.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
/// If the periodic check runs this much later than scheduled, the process is assumed to have been
/// paused, for example by SIGSTOP or a suspended VM.
const PAUSE_THRESHOLD: Duration = Duration::from_secs(2);
/// Time for which a node with a leader waits for its peers' instances at startup, and then again for
/// the instances in their cache files.
const INITIAL_SYNC_TIMEOUT: Duration = Duration::from_secs(3);
/// Replaces both waits while a peer responds but has not yet delivered its instances. Over a slow
/// link that takes longer, because each of the peer's orphaned record sets costs a round trip.
const INITIAL_TRANSFER_TIMEOUT: Duration = Duration::from_secs(15);
/// Time after startup at which a node that has not synced with its peers serves its cached
/// instances.
const CACHE_FALLBACK_DELAY: Duration = Duration::from_secs(10);

/// The replicator of ephemeral instances, and its sync status.
pub(crate) struct InstanceSync {
    peers: Arc<PeerPool>,
    routes: SyncRoutes,
    pub(super) registry: Arc<Registry>,
    pub(super) clock: Arc<ClusterClock>,
    pub(super) tasks: Arc<NodeTasks>,
    /// The directory of the instance cache file.
    pub(super) directory: PathBuf,
    pub(crate) grace: Arc<InstanceGrace>,
    /// Whether the initial sync has finished or timed out.
    pub(super) initial_sync: watch::Sender<bool>,
    /// Whether this node has the instances of its peers and of their cache files, or has timed out.
    is_synced: AtomicBool,
    /// The peers whose orphaned record sets this node has fetched after their initial sync.
    orphans_from: Mutex<BTreeSet<NodeId>>,
    /// The peers to which a request has timed out since their last response.
    timed_out: Mutex<BTreeSet<NodeId>>,
    /// The time of the last periodic check. After a process pause, it advances only once this node
    /// has caught up with its peers.
    last_check: watch::Sender<Instant>,
}

/// The readiness of the cluster's nodes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Availability {
    /// Whether this node knows a leader and has caught up.
    pub(crate) is_ready: bool,
    /// Whether this node takes new clients, which it can without a leader by `ready_without_leader`.
    pub(crate) takes_clients: bool,
    /// The state of the cluster, provided that this node reaches a majority.
    pub(crate) cluster: ClusterState,
}

impl InstanceSync {
    pub(crate) fn new(context: &NodeContext, settings: &NodeSettings) -> Self {
        let registry = &context.replica.naming;
        Self {
            peers: Arc::clone(&context.peers),
            routes: SyncRoutes::new(context),
            registry: Arc::clone(registry),
            clock: Arc::clone(&context.replica.clock),
            tasks: Arc::clone(&context.tasks),
            directory: settings.data_dir.clone(),
            grace: InstanceGrace::new(Arc::clone(registry), settings.orphan_protect_percent).into(),
            initial_sync: watch::Sender::new(false),
            is_synced: AtomicBool::new(false),
            orphans_from: Mutex::default(),
            timed_out: Mutex::default(),
            last_check: watch::Sender::new(Instant::now()),
        }
    }

    /// Returns whether the initial sync has finished or timed out.
    pub(crate) fn is_settled(&self) -> bool {
        *self.initial_sync.borrow()
    }

    /// Returns whether this node has synced its peers' instances and has caught up after any
    /// process pause. Loading the cache file does not count as syncing.
    pub(crate) fn is_synced(&self) -> bool {
        self.is_synced.load(Ordering::Relaxed) && self.is_current()
    }

    /// Returns whether a recent pause of this process may cause clients to disconnect.
    pub(crate) fn was_paused(&self) -> bool {
        !self.is_current() || self.grace.was_paused(Instant::now())
    }

    /// Waits until the initial sync, and the catch-up after a pause, have finished, or until the
    /// deadline.
    pub(crate) async fn initial_sync(&self, deadline: Instant) {
        let mut initial_sync = self.initial_sync.subscribe();
        drop(timeout_at(deadline, initial_sync.wait_for(|initial_sync| *initial_sync)).await);
        let mut last_check = self.last_check.subscribe();
        drop(timeout_at(deadline, last_check.wait_for(is_recent)).await);
    }

    /// Returns whether a request to a peer has timed out since that peer's last response.
    pub(crate) fn has_timed_out(&self, id: NodeId) -> bool {
        self.timed_out.lock().contains(&id)
    }

    /// Returns whether the voters to which requests have timed out are enough for a quorum.
    pub(crate) fn has_majority_timed_out(&self) -> bool {
        let timed_out = self.timed_out.lock().clone();
        if timed_out.is_empty() {
            return false;
        }
        let stored = self.peers.stored_membership();
        let voters = || stored.membership().voter_ids();
        voters().filter(|id| timed_out.contains(id)).count() > voters().count() / 2
    }

    pub(crate) fn work_assignment(&self) -> WorkAssignment {
        WorkAssignment::new(self.peers.id, self.live_nodes())
    }

    /// Returns whether this process has run without a pause, or has caught up since the last one.
    pub(crate) fn is_current(&self) -> bool {
        is_recent(&self.last_check.borrow())
    }
}

/// Returns whether the next periodic check is at most `PAUSE_THRESHOLD` late, given the time of the
/// last one.
fn is_recent(last_check: &Instant) -> bool {
    last_check.elapsed() <= CHECK_INTERVAL + PAUSE_THRESHOLD
}

impl InstanceSync {
    fn live_nodes(&self) -> Vec<NodeId> {
        let members = self.peers.members().into_iter().map(|it| it.id);
        members.filter(|id| self.registry.is_reachable(*id)).collect()
    }

    /// Runs a sync task for each peer and expires instances, until the node stops.
    pub(crate) async fn run(self: Arc<Self>, availability: impl Fn() -> Availability) {
        let started = Instant::now();
        let mut ready_since = None;
        let mut sync_tasks: BTreeMap<NodeId, DropGuard> = BTreeMap::new();
        loop {
            let is_synced = self.is_synced.load(Ordering::Relaxed);
            let pause = if is_synced { CHECK_INTERVAL } else { STARTUP_CHECK_INTERVAL };
            sleep(pause).await;
            let now = Instant::now();
            let registry = &self.registry;
            let members: BTreeMap<NodeId, Member> =
                self.peers.members().into_iter().map(|it| (it.id, it.member)).collect();
            sync_tasks.retain(|id, _| {
                let is_member = members.contains_key(id);
                if !is_member {
                    self.routes.forget(*id);
                    self.timed_out.lock().remove(id);
                    self.grace.forget_member(*id);
                    registry.mark_unreachable(*id, now);
                }
                is_member
            });
            for id in members.keys().copied().filter(|id| *id != self.peers.id) {
                sync_tasks.entry(id).or_insert_with(|| {
                    let name = format!("instance sync with {id:016x}");
                    self.tasks.per_peer(&name, Arc::clone(&self), move |it| it.follow_peer(id))
                });
            }
            let all: Vec<NodeId> = members.keys().copied().collect();
            registry.retain_members(&all, now);
            if !self.is_current() {
                // The process was paused, and its clients may have sent their heartbeats to other
                // nodes or moved there. Catch up with the peers before expiring any instance.
                let paused_at = *self.last_check.borrow();
                let has_majority_run = self.catch_up_after_pause(&all, now - paused_at).await;
                self.grace.resume(paused_at, now, has_majority_run);
            }
            let Availability { is_ready, takes_clients, cluster } = availability();
            self.grace.expire(self.cluster_state(cluster), takes_clients, now);
            self.last_check.send_replace(Instant::now());
            if self.is_synced.load(Ordering::Relaxed) {
                continue;
            }
            ready_since = if is_ready { ready_since.or(Some(now)) } else { None };
            // Require this node in the member list, which is empty just after startup.
            let has_all = all.contains(&self.peers.id) && registry.is_synced_with(&all);
            let is_receiving = all.iter().any(|id| self.is_receiving_from(*id));
            let has_waited = |timeout| {
                let timeout = if is_receiving { INITIAL_TRANSFER_TIMEOUT } else { timeout };
                ready_since.is_some_and(|since| now >= since + timeout)
            };
            let has_tried = has_all || has_waited(INITIAL_SYNC_TIMEOUT);
            if has_tried || now >= started + CACHE_FALLBACK_DELAY {
                self.settle().await;
            }
            let is_synced =
                has_tried && self.has_peer_caches() || has_waited(2 * INITIAL_SYNC_TIMEOUT);
            self.is_synced.store(is_synced, Ordering::Relaxed);
        }
    }

    /// Returns whether a peer responds, but this node still lacks some of that peer's instances.
    fn is_receiving_from(&self, id: NodeId) -> bool {
        self.routes.is_working(id) && !self.registry.is_synced_with(&[id])
    }

    /// Returns whether this node has what each reachable peer has loaded from its cache file. That
    /// file is newer than this node's own if this node stopped first.
    fn has_peer_caches(&self) -> bool {
        let live = self.live_nodes();
        let fetched = self.orphans_from.lock();
        live.iter().all(|id| *id == self.peers.id || fetched.contains(id))
    }

    async fn settle(&self) {
        if *self.initial_sync.borrow() {
            return;
        }
        // Without a peer that has been running, all nodes count as restarted.
        if self.orphans_from.lock().is_empty() {
            let now = Instant::now();
            self.grace.begin_outage(now);
            self.grace.set_restarted_at(Some(now));
        }
        self.load().await;
        self.initial_sync.send_replace(true);
    }

    /// Completes the [`Availability`] of the cluster with the peers that this node reaches.
    fn cluster_state(&self, reported: ClusterState) -> ClusterState {
        // A node that is still starting has not tried its peers yet.
        if !self.is_settled() {
            return ClusterState::Unknown;
        }
        let membership = self.peers.membership();
        let live = self.live_nodes();
        let reached = membership.voter_ids().filter(|id| live.contains(id)).count();
        let is_minority = reached <= membership.voter_ids().count() / 2;
        if is_minority {
            ClusterState::Minority
        } else if reported == ClusterState::Ready && !self.is_synced.load(Ordering::Relaxed) {
            ClusterState::Unknown
        } else {
            reported
        }
    }

    /// Fetches the peers' latest changes. Skips peers that do not respond.
    pub(crate) async fn catch_up(&self) {
        let others = self.live_nodes().into_iter().filter(|id| *id != self.peers.id);
        let all = join_all(others.map(|id| self.catch_up_with(id)));
        drop(timeout(CATCH_UP_TIMEOUT, all).await);
    }

    /// Catches up after a pause. Retries failed peers, because the pause may have broken the
    /// connections. Returns whether a peer has kept running as part of a majority.
    async fn catch_up_after_pause(&self, nodes: &[NodeId], paused_for: Duration) -> bool {
        let kept_running = async |id| {
            while !self.catch_up_with(id).await {
                sleep(STARTUP_CHECK_INTERVAL).await;
            }
            self.orphans().request(id).await.is_ok_and(|peer| peer.has_run_for(paused_for))
        };
        let others = nodes.iter().copied().filter(|id| *id != self.peers.id);
        let all = join_all(others.map(|id| timeout(CATCH_UP_TIMEOUT, kept_running(id))));
        all.await.contains(&Ok(true))
    }

    fn orphans(&self) -> OrphanExchange<'_> {
        OrphanExchange { registry: &self.registry, grace: &self.grace, routes: &self.routes }
    }

    /// Fetches a peer's latest changes. Returns whether this node's copy of the peer's records is
    /// now complete.
    async fn catch_up_with(&self, id: NodeId) -> bool {
        let registry = &self.registry;
        let request = SyncRequest::Now { known: registry.synced_version(id) };
        let Ok(payload) = self.routes.send(id, &request).await else { return false };
        // `sync_with_peer` receives the same changes, and logs them if they are malformed.
        Delta::decode(&payload).is_ok_and(|delta| registry.apply_delta(delta, Instant::now()))
    }

    /// Follows one peer for as long as it is a member.
    async fn follow_peer(self: Arc<Self>, id: NodeId) {
        let is_reachable = || self.registry.is_reachable(id);
        let watch = hang_watch::run(id, &self.peers, &self.grace, is_reachable);
        join(self.sync_with_peer(id), watch).await;
    }

    async fn sync_with_peer(&self, id: NodeId) {
        let registry = &self.registry;
        let mut last_response = Instant::now();
        let mut fetched_from = None;
        let mut is_malformed = false;
        loop {
            let sent_at = Instant::now();
            match self.fetch_changes(id, &mut fetched_from).await {
                Ok(delta) => {
                    self.timed_out.lock().remove(&id);
                    last_response = Instant::now();
                    is_malformed = false;
                    let is_complete = registry.apply_delta(delta, last_response);
                    if is_complete {
                        // Limit the request rate to a busy peer. An idle peer has already held the
                        // request for longer than this interval, so no sleep follows.
                        sleep_until(sent_at + MIN_SYNC_INTERVAL).await;
                    }
                }
                Err(reason) => {
                    if !matches!(reason, InstanceSyncError::Query(_))
                        && !std::mem::replace(&mut is_malformed, true)
                    {
                        let node = format!("{id:016x}");
                        tracing::warn!(node, error = %reason, "cannot parse a peer's instances");
                    }
                    self.routes.forget(id);
                    if sent_at.elapsed() >= RESPONSE_SLACK {
                        self.timed_out.lock().insert(id);
                    }
                    if last_response.elapsed() > UNREACHABLE_AFTER {
                        tracing::debug!(
                            node = format!("{id:016x}"),
                            why = reason.to_string(),
                            "cannot sync ephemeral instances from peer"
                        );
                        // The outage normally counts from the last response. If this process was
                        // paused, that response may be much older than the outage, so go back at
                        // most one request timeout plus `UNREACHABLE_AFTER`.
                        let now = Instant::now();
                        let earliest = now
                            .checked_sub(LONG_POLL_TIMEOUT + RESPONSE_SLACK + UNREACHABLE_AFTER)
                            .unwrap_or(now);
                        registry.mark_unreachable(id, last_response.max(earliest));
                        fetched_from = None;
                    }
                    sleep_until(sent_at + RETRY_DELAY).await;
                }
            }
        }
    }

    /// Waits for a peer's next changes. `fetched_from` is the peer's own set at the time that its
    /// orphaned sets were last fetched.
    async fn fetch_changes(
        &self,
        id: NodeId,
        fetched_from: &mut Option<SetId>,
    ) -> Result<Delta, InstanceSyncError> {
        self.routes.select(id).await?;
        let known = self.registry.synced_version(id);
        // Fetch the peer's orphaned sets at first contact, and after each outage or restart of the
        // peer, which may have sets that this node missed.
        if fetched_from.is_none_or(|fetched_from| fetched_from < known.set) {
            let fetched = self.orphans().fetch(id, || !self.is_settled()).await;
            let is_starting = matches!(fetched, Ok(None));
            *fetched_from = fetched.ok().flatten();
            self.orphans_from.lock().extend(fetched_from.map(|_| id));
            if is_starting && !self.is_synced.load(Ordering::Relaxed) {
                // This node's readiness waits for the peer's cache, so a long poll would delay it.
                sleep(STARTUP_CHECK_INTERVAL).await;
                return Ok(Delta::decode(
                    &self.routes.send(id, &SyncRequest::Now { known }).await?,
                )?);
            }
        }
        let beats = self.registry.take_pending_heartbeats(known.set);
        let is_learner = || self.peers.membership().voter_ids().all(|it| it != self.peers.id);
        let learner = (!beats.is_empty() && is_learner()).then_some(self.peers.id);
        let request = SyncRequest::Changes { known, beats, learner };
        Ok(Delta::decode(&self.routes.send(id, &request).await?)?)
    }

    /// Handles a peer's sync request.
    pub(crate) async fn handle_request(&self, request: &[u8]) -> Result<Bytes, InstanceSyncError> {
        let request = serde_json::from_slice(request)?;
        let registry = &self.registry;
        let delta = match request {
            SyncRequest::Changes { known, beats, learner } => {
                registry.apply_forwarded_heartbeats(known.set, &beats, learner, Instant::now());
                registry.wait_for_delta(known, LONG_POLL_TIMEOUT).await
            }
            SyncRequest::Now { known } => registry.wait_for_delta(known, Duration::ZERO).await,
            SyncRequest::Orphans { own } => {
                registry.observe_peer_set(own, Instant::now());
                let orphaned = self.orphans().describe(self.is_settled(), self.was_paused());
                return Ok(serde_json::to_vec(&orphaned)?.into());
            }
            SyncRequest::Part { set, since } => registry.delta_since(set, since),
            SyncRequest::Relay { to, request } => {
                return self.routes.send_directly(to, request).await;
            }
        };
        Ok(delta.map(|delta| delta.encode().into()).unwrap_or_default())
    }
}
