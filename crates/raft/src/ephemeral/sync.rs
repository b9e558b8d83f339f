//! Replicates the other nodes' ephemeral instances to this node, without Raft or a quorum.
//!
//! This node long-polls each peer for the changes after the version that it has. The requests also
//! carry the heartbeats that this node received for the peer's clients. A peer that responds
//! neither directly nor through another member is marked unreachable, and its clients move to the
//! node that they contact next.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use parking_lot::Mutex;
use quorate_core::naming::Registry;
use quorate_core::naming::registry::node_records::{Delta, SetId};
use quorate_core::naming::registry::orphans::OrphanPolicy;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tokio_util::sync::DropGuard;

use super::messages::{InstanceSyncError, OrphanedSets, SyncRequest};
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
/// For this long after a process pause, a disconnect is attributed to the pause, because clients
/// are still abandoning the requests that stalled during it.
const POST_PAUSE_WINDOW: Duration = Duration::from_secs(5);
/// Time for which a node with a leader waits for its peers' instances at startup.
const INITIAL_SYNC_TIMEOUT: Duration = Duration::from_secs(3);
/// Time after startup at which a node that has not synced with its peers serves its cached
/// instances.
const CACHE_FALLBACK_DELAY: Duration = Duration::from_secs(10);
/// Time after which an unreachable node's instances are removed, unless their clients appear on
/// another node. It allows for nacos-sdk-python, which tries to register again only every 30 s and
/// skips the attempt if it has not reconnected by then.
const ORPHAN_GRACE: Duration = Duration::from_secs(45);
/// Time after which all of an unreachable node's instances are removed, including those kept beyond
/// `ORPHAN_GRACE` because their service would lose too many. Nacos uses the same limit.
const MAX_ORPHAN_RETENTION: Duration = Duration::from_secs(180);

/// The replicator of ephemeral instances, and its sync status.
pub(crate) struct InstanceSync {
    peers: Arc<PeerPool>,
    routes: SyncRoutes,
    pub(super) registry: Arc<Registry>,
    pub(super) clock: Arc<ClusterClock>,
    pub(super) tasks: Arc<NodeTasks>,
    /// The directory of the instance cache file.
    pub(super) directory: PathBuf,
    orphan_protect_percent: usize,
    /// Whether the initial sync has finished or timed out.
    pub(super) initial_sync: watch::Sender<bool>,
    /// Whether this node has synced with all peers, or has been ready for `INITIAL_SYNC_TIMEOUT`.
    is_synced: AtomicBool,
    /// Whether this node has fetched the orphaned record sets of a peer that had finished its
    /// initial sync, which shows that the cluster kept running while this node was down.
    has_peer_orphans: AtomicBool,
    retained_orphans: AtomicUsize,
    /// The peers to which a request has timed out since their last response.
    timed_out: Mutex<BTreeSet<NodeId>>,
    /// The time of the last periodic check. After a process pause, it advances only once this node
    /// has caught up with its peers.
    last_check: watch::Sender<Instant>,
    /// The last pause of this process.
    last_pause: Mutex<Option<ProcessPause>>,
}

/// A period during which this process was paused.
#[derive(Debug, Clone, Copy)]
struct ProcessPause {
    /// The end of the grace period of the clients that disconnected because of the pause.
    grace_until: Instant,
    /// The time at which the process was found running again.
    ended: Instant,
}

impl InstanceSync {
    pub(crate) fn new(context: &NodeContext, settings: &NodeSettings) -> Self {
        Self {
            peers: Arc::clone(&context.peers),
            routes: SyncRoutes::new(context),
            registry: Arc::clone(&context.replica.naming),
            clock: Arc::clone(&context.replica.clock),
            tasks: Arc::clone(&context.tasks),
            directory: settings.data_dir.clone(),
            orphan_protect_percent: settings.orphan_protect_percent,
            initial_sync: watch::Sender::new(false),
            is_synced: AtomicBool::new(false),
            has_peer_orphans: AtomicBool::new(false),
            retained_orphans: AtomicUsize::new(0),
            timed_out: Mutex::default(),
            last_check: watch::Sender::new(Instant::now()),
            last_pause: Mutex::new(None),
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

    /// Returns how long to retain a disconnected client's instances: zero, except after a process
    /// pause. See [`crate::node::Node::disconnect_grace`].
    pub(crate) fn grace(&self) -> Duration {
        if !self.is_current() {
            // The peers have not been asked yet.
            return STARTUP_CHECK_INTERVAL;
        }
        let pause = self.last_pause.lock().filter(|it| it.ended.elapsed() < POST_PAUSE_WINDOW);
        pause.map_or(Duration::ZERO, |it| it.grace_until.saturating_duration_since(Instant::now()))
    }

    /// Waits until the initial sync, and the catch-up after a pause, have finished, or until the
    /// deadline.
    pub(crate) async fn initial_sync(&self, deadline: Instant) {
        let mut initial_sync = self.initial_sync.subscribe();
        drop(timeout_at(deadline, initial_sync.wait_for(|initial_sync| *initial_sync)).await);
        let mut last_check = self.last_check.subscribe();
        drop(timeout_at(deadline, last_check.wait_for(is_recent)).await);
    }

    /// Returns the number of instances that are kept beyond the grace period although their node is
    /// unreachable, because removing them would take away too large a share of their service.
    pub(crate) fn retained_orphans(&self) -> usize {
        self.retained_orphans.load(Ordering::Relaxed)
    }

    /// Returns whether a request to a peer has timed out since that peer's last response.
    pub(crate) fn has_timed_out(&self, id: NodeId) -> bool {
        self.timed_out.lock().contains(&id)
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
    pub(crate) async fn run(self: Arc<Self>, is_ready: impl Fn() -> bool) {
        let (started, mut ready_since) = (Instant::now(), None);
        let mut sync_tasks: BTreeMap<NodeId, DropGuard> = BTreeMap::new();
        loop {
            let is_synced = self.is_synced.load(Ordering::Relaxed);
            let pause = if is_synced { CHECK_INTERVAL } else { STARTUP_CHECK_INTERVAL };
            sleep(pause).await;
            let (now, registry) = (Instant::now(), &self.registry);
            let members: BTreeMap<NodeId, Member> =
                self.peers.members().into_iter().map(|it| (it.id, it.member)).collect();
            sync_tasks.retain(|id, _| {
                let is_member = members.contains_key(id);
                if !is_member {
                    self.routes.forget(*id);
                    self.timed_out.lock().remove(id);
                    registry.mark_unreachable(*id, now);
                }
                is_member
            });
            for id in members.keys().copied().filter(|id| *id != self.peers.id) {
                sync_tasks.entry(id).or_insert_with(|| {
                    let name = format!("instance sync with {id:016x}");
                    self.tasks.per_peer(&name, Arc::clone(&self), move |it| it.sync_with_peer(id))
                });
            }
            let all: Vec<NodeId> = members.keys().copied().collect();
            registry.retain_members(&all, now);
            if !self.is_current() {
                // The process was paused, and its clients may have sent their heartbeats to other
                // nodes or moved there. Catch up with the peers before expiring any instance.
                let paused_at = *self.last_check.borrow();
                // If a majority kept running, it has counted the grace period from the start of the
                // pause. Otherwise, the clients had nowhere to register until now.
                let since = if self.catch_up_after_pause(&all).await { paused_at } else { now };
                let grace_until = since + ORPHAN_GRACE;
                self.last_pause.lock().replace(ProcessPause { grace_until, ended: now });
                registry.compensate_pause(paused_at.elapsed(), Instant::now());
            }
            self.expire(now);
            self.last_check.send_replace(Instant::now());
            if self.is_synced.load(Ordering::Relaxed) {
                continue;
            }
            ready_since = if is_ready() { ready_since.or(Some(now)) } else { None };
            // Require this node in the member list, which is empty just after startup.
            let has_all = all.contains(&self.peers.id) && registry.is_synced_with(&all);
            let is_synced =
                has_all || ready_since.is_some_and(|since| now >= since + INITIAL_SYNC_TIMEOUT);
            if is_synced || now >= started + CACHE_FALLBACK_DELAY {
                self.settle().await;
            }
            self.is_synced.store(is_synced, Ordering::Relaxed);
        }
    }

    async fn settle(&self) {
        if *self.initial_sync.borrow() {
            return;
        }
        // If peers kept running, the age of the cache file counts toward expiry.
        let has_peer_orphans = self.has_peer_orphans.load(Ordering::SeqCst);
        self.load(has_peer_orphans.then_some(MAX_ORPHAN_RETENTION)).await;
        self.initial_sync.send_replace(true);
    }

    /// Expires instances, including those of unreachable nodes.
    fn expire(&self, now: Instant) {
        let registry = &self.registry;
        let (membership, live) = (self.peers.membership(), self.live_nodes());
        let reached = membership.voter_ids().filter(|id| live.contains(id)).count();
        // A node that is still starting has not tried its peers yet.
        let is_minority = self.is_settled() && reached <= membership.voter_ids().count() / 2;
        registry.set_minority(is_minority);
        if is_minority {
            // This node cannot tell a dead client from one that uses the other nodes.
            registry.retain_until(now + ORPHAN_GRACE);
        }
        registry.expire_instances(now);
        let policy = OrphanPolicy {
            grace: ORPHAN_GRACE,
            protect_percent: self.orphan_protect_percent,
            max_retention: MAX_ORPHAN_RETENTION,
        };
        let retained_orphans = registry.sweep_orphans(now, &policy);
        self.retained_orphans.store(retained_orphans, Ordering::Relaxed);
    }

    /// Fetches the peers' latest changes. Skips peers that do not respond.
    pub(crate) async fn catch_up(&self) {
        let others = self.live_nodes().into_iter().filter(|id| *id != self.peers.id);
        let all = join_all(others.map(|id| self.catch_up_with(id)));
        drop(timeout(CATCH_UP_TIMEOUT, all).await);
    }

    /// Catches up after a pause. Retries failed peers, because the pause may have broken the
    /// connections. Returns whether a peer has kept running as part of a majority.
    async fn catch_up_after_pause(&self, nodes: &[NodeId]) -> bool {
        let kept_running = async |id| {
            while !self.catch_up_with(id).await {
                sleep(STARTUP_CHECK_INTERVAL).await;
            }
            let peer = self.orphaned_sets(id).await;
            peer.is_ok_and(|it| !it.was_paused && it.retained_ms.unwrap_or_default() == 0)
        };
        let others = nodes.iter().copied().filter(|id| *id != self.peers.id);
        let all = join_all(others.map(|id| timeout(CATCH_UP_TIMEOUT, kept_running(id))));
        all.await.contains(&Ok(true))
    }

    async fn orphaned_sets(&self, id: NodeId) -> Result<OrphanedSets, InstanceSyncError> {
        let request = SyncRequest::Orphans { own: self.registry.local_set() };
        Ok(serde_json::from_slice(&self.routes.send(id, &request).await?)?)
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

    /// Syncs with one peer for as long as it is a member.
    async fn sync_with_peer(self: Arc<Self>, id: NodeId) {
        let registry = &self.registry;
        let mut last_response = Instant::now();
        let (mut fetched_from, mut is_malformed) = (None, false);
        loop {
            let sent_at = Instant::now();
            match self.fetch_changes(id, &mut fetched_from).await {
                Ok(delta) => {
                    self.timed_out.lock().remove(&id);
                    (last_response, is_malformed) = (Instant::now(), false);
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
            *fetched_from = self.fetch_orphaned_sets(id).await.ok().flatten();
        }
        let beats = self.registry.take_pending_heartbeats(known.set);
        Ok(Delta::decode(&self.routes.send(id, &SyncRequest::Changes { known, beats }).await?)?)
    }

    /// Fetches the orphaned record sets that a peer has copies of, such as this node's set from
    /// before its restart. Returns the ID of the peer's current set, or `None` if the peer has not
    /// finished its initial sync and must be queried again.
    async fn fetch_orphaned_sets(&self, id: NodeId) -> Result<Option<SetId>, InstanceSyncError> {
        let OrphanedSets { own, is_settled, sets, live, retained_ms, .. } =
            self.orphaned_sets(id).await?;
        if let Some(retained_ms) = retained_ms.filter(|_| !self.is_settled()) {
            // This node's start may end an outage, during which no client could change its owner.
            let retained_for = Duration::from_millis(retained_ms).min(ORPHAN_GRACE);
            self.registry.retain_until(Instant::now() + retained_for);
        }
        let retains_all = !self.registry.retained_for(Instant::now()).is_zero();
        // The owner of a live set may have failed a moment ago, before this node could reach it.
        let unreached = live.into_iter().filter(|set| !self.registry.is_reachable(set.node));
        let unreached: Vec<_> = unreached.map(|set| (set, 0)).collect();
        // Fetch all sets before applying any. A client that moved has left one and is in another.
        let mut parts = Vec::new();
        for (set, orphaned_ms) in sets.into_iter().chain(unreached) {
            if !retains_all && Duration::from_millis(orphaned_ms) >= MAX_ORPHAN_RETENTION {
                // A minority kept this set, which the majority has already removed.
                continue;
            }
            let since = Instant::now().checked_sub(Duration::from_millis(orphaned_ms));
            let mut from = Some(0);
            while let Some(since_version) = from {
                let request = SyncRequest::Part { set, since: since_version };
                let payload = self.routes.send(id, &request).await?;
                if payload.is_empty() {
                    break;
                }
                let payload = Delta::decode(&payload)?;
                from = payload.upto();
                parts.push((payload, since.unwrap_or_else(Instant::now)));
            }
        }
        for (part, since) in parts {
            self.registry.restore_orphaned(part, since);
        }
        if is_settled {
            self.has_peer_orphans.store(true, Ordering::SeqCst);
        }
        Ok(is_settled.then_some(own))
    }

    /// Handles a peer's sync request.
    pub(crate) async fn handle_request(&self, request: &[u8]) -> Result<Bytes, InstanceSyncError> {
        let request = serde_json::from_slice(request)?;
        let registry = &self.registry;
        let delta = match request {
            SyncRequest::Changes { known, beats } => {
                registry.apply_forwarded_heartbeats(known.set, &beats, Instant::now());
                registry.wait_for_delta(known, LONG_POLL_TIMEOUT).await
            }
            SyncRequest::Now { known } => registry.wait_for_delta(known, Duration::ZERO).await,
            SyncRequest::Orphans { own } => {
                registry.observe_peer_set(own, Instant::now());
                let ago = |since: Instant| since.elapsed().as_millis();
                let ago = |since| u64::try_from(ago(since)).unwrap_or(u64::MAX);
                let known = registry.peer_sets().into_iter();
                let live = known.clone().filter(|it| it.1.is_none()).map(|it| it.0).collect();
                let sets = known.filter_map(|(set, since)| Some((set, ago(since?)))).collect();
                let is_settled = *self.initial_sync.borrow();
                let orphaned = serde_json::to_vec(&OrphanedSets {
                    own: registry.local_set(),
                    is_settled,
                    sets,
                    live,
                    retained_ms: registry.retained_for(Instant::now()).as_millis().try_into().ok(),
                    was_paused: !self.grace().is_zero(),
                });
                return Ok(Bytes::from(orphaned?));
            }
            SyncRequest::Part { set, since } => registry.delta_since(set, since),
            SyncRequest::Relay { to, request } => {
                return self.routes.send_directly(to, request).await;
            }
        };
        Ok(delta.map(|delta| delta.encode().into()).unwrap_or_default())
    }
}
