//! Replicates the other nodes' ephemeral instances to this node, without Raft or a quorum.
//!
//! This node long-polls each peer for the changes after the version that it has. The requests also
//! carry the heartbeats that this node received for the peer's clients. A peer that responds
//! neither directly nor through another member is marked unreachable, and its clients move to the
//! node that they contact next.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join, join_all};
use quorate_core::naming::Registry;
use quorate_core::naming::registry::node_records::Delta;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::DropGuard;

use super::grace::{ClusterState, InstanceGrace};
use super::hang_watch;
use super::messages::{InstanceSyncError, SyncRequest};
use super::orphan_exchange::OrphanExchange;
use super::peer_sync::{PeerResponses, PeerSync};
use super::routes::{LONG_POLL_TIMEOUT, SyncRoutes};
use super::wait::{InstanceWait, WaitSample, WaitStatus};
use crate::error::ReadError;
use crate::node::alarms::{Alarm, AlarmKind, Alarms};
use crate::node::base_parts::NodeContext;
use crate::node::clock::ClusterClock;
use crate::node::settings::NodeSettings;
use crate::node::tasks::NodeTasks;
use crate::peer::pool::PeerPool;
use crate::types::{Member, NodeId};

pub use super::work_assignment::WorkAssignment;

/// Interval at which the member list and instance expiry are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Replaces `CHECK_INTERVAL` while this node waits for its peers' instances.
const WAIT_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Timeout for fetching the peers' latest changes on demand.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
/// If the periodic check runs this much later than scheduled, the process is assumed to have been
/// paused, for example by SIGSTOP or a suspended VM.
const PAUSE_THRESHOLD: Duration = Duration::from_secs(2);
/// Time for which a read waits for incomplete lists. The SDKs allow a request 3 s, including its
/// retry on another node.
const READ_HOLD: Duration = Duration::from_secs(1);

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
    pub(crate) wait: Arc<InstanceWait>,
    alarms: Arc<Alarms>,
    responses: PeerResponses,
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
    /// Whether this node has caught up once, or has fallen back to its last state.
    pub(crate) has_caught_up: bool,
    /// Whether another node is ready and waits for no instances.
    pub(crate) has_ready_peer: bool,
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
            wait: Arc::default(),
            alarms: Arc::clone(&context.alarms),
            responses: PeerResponses::default(),
            last_check: watch::Sender::new(Instant::now()),
        }
    }

    /// Returns whether this node has loaded its cache file, which ends its initial sync.
    pub(crate) fn is_settled(&self) -> bool {
        self.wait.status().is_settled
    }

    /// Returns whether a recent pause of this process may cause clients to disconnect.
    pub(crate) fn was_paused(&self) -> bool {
        !self.is_current() || self.grace.was_paused(Instant::now())
    }

    /// Waits briefly for complete lists, and until the deadline for the catch-up after a pause.
    pub(crate) async fn wait_for_lists(&self, deadline: Instant) -> Result<(), ReadError> {
        if self.wait.status().has_lists && self.is_current() {
            return Ok(());
        }
        let mut last_check = self.last_check.subscribe();
        drop(timeout_at(deadline, last_check.wait_for(is_recent)).await);
        let hold_end = deadline.min(Instant::now() + READ_HOLD);
        timeout_at(hold_end, self.wait.until_served()).await.map_err(|_| ReadError::IncompleteLists)
    }

    /// Returns whether a request to a peer has timed out since that peer's last response.
    pub(crate) fn has_timed_out(&self, id: NodeId) -> bool {
        self.responses.timed_out.lock().contains(&id)
    }

    /// Returns whether the voters to which requests have timed out are enough for a quorum.
    pub(crate) fn has_majority_timed_out(&self) -> bool {
        let timed_out = self.responses.timed_out.lock().clone();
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
        let mut sync_tasks: BTreeMap<NodeId, DropGuard> = BTreeMap::new();
        let mut checked_at = Instant::now();
        loop {
            let WaitStatus { has_synced, is_idle, .. } = self.wait.status();
            sleep(if is_idle { CHECK_INTERVAL } else { WAIT_CHECK_INTERVAL }).await;
            let now = Instant::now();
            let members: BTreeMap<NodeId, Member> =
                self.peers.members().into_iter().map(|it| (it.id, it.member)).collect();
            self.follow_members(&members, &mut sync_tasks, now);
            let last_check = *self.last_check.borrow();
            if !self.is_current() {
                // The process was paused, and its clients may have sent their heartbeats to other
                // nodes or moved there. Catch up with the peers before expiring any instance.
                let all: Vec<NodeId> = members.keys().copied().collect();
                let has_majority_run = self.catch_up_after_pause(&all, now - last_check).await;
                self.grace.resume(last_check, now, has_majority_run);
            }
            let availability = availability();
            if !has_synced || now >= last_check + CHECK_INTERVAL {
                let cluster = self.cluster_state(availability.cluster);
                self.grace.expire(cluster, availability.takes_clients, now);
                self.last_check.send_replace(Instant::now());
            }
            // A pause of this process must not use up the wait.
            let elapsed = (now - checked_at).min(CHECK_INTERVAL);
            checked_at = now;
            self.check_wait(&members, availability, elapsed).await;
        }
    }

    /// Starts a sync task for each new member, and stops those of former members.
    fn follow_members(
        self: &Arc<Self>,
        members: &BTreeMap<NodeId, Member>,
        sync_tasks: &mut BTreeMap<NodeId, DropGuard>,
        now: Instant,
    ) {
        sync_tasks.retain(|id, _| {
            let is_member = members.contains_key(id);
            if !is_member {
                self.routes.forget(*id);
                self.responses.timed_out.lock().remove(id);
                self.alarms.set(AlarmKind::InstanceTransfer(*id), None, Duration::ZERO);
                self.grace.forget_member(*id);
                self.registry.mark_unreachable(*id, now);
            }
            is_member
        });
        for id in members.keys().copied().filter(|id| *id != self.peers.id) {
            sync_tasks.entry(id).or_insert_with(|| {
                let name = format!("instance sync with {id:016x}");
                self.tasks.per_peer(&name, Arc::clone(self), move |it| it.follow_peer(id))
            });
        }
        let all: Vec<NodeId> = members.keys().copied().collect();
        self.registry.retain_members(&all, now);
    }

    /// Advances the wait for the peers' instances, loads the cache file when it is due, and reports
    /// the transfers that have stalled.
    async fn check_wait(
        &self,
        members: &BTreeMap<NodeId, Member>,
        Availability { is_ready, has_caught_up, has_ready_peer, .. }: Availability,
        elapsed: Duration,
    ) {
        let others = || members.iter().filter(|(id, _)| **id != self.peers.id);
        let sample = WaitSample {
            elapsed,
            peers: others().map(|(id, _)| (*id, self.routes.responds(*id))).collect(),
            is_member: members.contains_key(&self.peers.id),
            is_ready,
            has_caught_up,
            has_ready_peer,
        };
        if self.wait.check(&sample) {
            self.settle().await;
        }
        for (id, member) in others() {
            let alarm = self.wait.is_stalled(*id).then(|| {
                let local = &self.peers.local.member;
                let condition = format!(
                    "instance transfer stalled: {member} responds, but has not delivered its \
                     instances to {local}, whose instance lists may lack them"
                );
                Alarm::new(condition, "check the link between the two nodes, and both logs")
            });
            self.alarms.set(AlarmKind::InstanceTransfer(*id), alarm, Duration::ZERO);
        }
    }

    async fn settle(&self) {
        // Without a peer that has been running, all nodes count as restarted.
        if !self.responses.has_settled_peer.load(Ordering::Relaxed) {
            let now = Instant::now();
            self.grace.begin_outage(now);
            self.grace.set_restarted_at(Some(now));
        }
        self.load().await;
        self.wait.mark_settled();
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
        } else if reported == ClusterState::Ready && !self.wait.status().has_synced {
            ClusterState::Unknown
        } else {
            reported
        }
    }

    /// Fetches the peers' latest changes. Skips peers that do not respond, or are still sending the
    /// instances that this node waits for.
    pub(crate) async fn catch_up(&self) {
        let mut others = self.live_nodes();
        others.retain(|id| *id != self.peers.id);
        if !self.wait.status().has_lists {
            others.retain(|id| !self.wait.is_waiting_for(*id));
        }
        let all = join_all(others.into_iter().map(|id| self.catch_up_with(id)));
        drop(timeout(CATCH_UP_TIMEOUT, all).await);
    }

    /// Catches up after a pause. Retries failed peers, because the pause may have broken the
    /// connections. Returns whether a peer has kept running as part of a majority.
    async fn catch_up_after_pause(&self, nodes: &[NodeId], paused_for: Duration) -> bool {
        let kept_running = async |id| {
            while !self.catch_up_with(id).await {
                sleep(WAIT_CHECK_INTERVAL).await;
            }
            self.orphans().request(id).await.is_ok_and(|peer| peer.has_run_for(paused_for))
        };
        let others = nodes.iter().copied().filter(|id| *id != self.peers.id);
        let all = join_all(others.map(|id| timeout(CATCH_UP_TIMEOUT, kept_running(id))));
        all.await.contains(&Ok(true))
    }

    fn orphans(&self) -> OrphanExchange<'_> {
        let Self { registry, grace, routes, wait, .. } = self;
        OrphanExchange { registry, grace, routes, wait }
    }

    /// Fetches a peer's latest changes. Returns whether this node's copy of the peer's records is
    /// now complete.
    async fn catch_up_with(&self, id: NodeId) -> bool {
        let registry = &self.registry;
        let request = SyncRequest::Now { known: registry.synced_version(id) };
        let Ok(payload) = self.routes.send(id, &request).await else { return false };
        // [`PeerSync`] receives the same changes, and logs them if they are malformed.
        Delta::decode(&payload).is_ok_and(|delta| registry.apply_delta(delta, Instant::now()))
    }

    /// Follows one peer for as long as it is a member.
    async fn follow_peer(self: Arc<Self>, id: NodeId) {
        let is_reachable = || self.registry.is_reachable(id);
        let watch = hang_watch::run(id, &self.peers, &self.grace, is_reachable);
        let sync = PeerSync {
            id,
            peers: &self.peers,
            exchange: self.orphans(),
            responses: &self.responses,
        };
        join(sync.run(), watch).await;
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
            SyncRequest::Heartbeats { set, beats, learner } => {
                registry.apply_forwarded_heartbeats(set, &beats, learner, Instant::now());
                None
            }
            SyncRequest::Orphans { own } => {
                registry.observe_peer_set(own, Instant::now());
                let orphaned = self.orphans().describe(self.is_settled(), self.was_paused());
                return Ok(serde_json::to_vec(&orphaned)?.into());
            }
            SyncRequest::Part { set, since } => registry.delta_since(set, since),
            SyncRequest::Relay { to, request } => {
                return self.routes.send_directly(to, request, drop).await;
            }
        };
        Ok(delta.map(|delta| delta.encode().into()).unwrap_or_default())
    }
}
