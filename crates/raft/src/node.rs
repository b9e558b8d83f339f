//! The public handle of a Raft node: access to its state, status queries and shutdown.
//!
//! - [`startup`], `start_error`, `recovery`, [`identity`], [`data_dir_layout`]: open the data
//!   directory and start the node.
//! - [`settings`], `timing`, `version`: settings, timeouts and feature levels.
//! - `assembly`, `base_parts`, `operations`: create and connect the node's components, and delegate
//!   to them.
//! - `tasks`, `identity_store`, `readiness`, `notifications`: components that belong to no other
//!   module.
//! - [`supervisor`]: starts and watches the background tasks, also those of the server.
//! - `catch_up`, `staleness`, `stopped_peers`, `serving`: when the node starts to serve, when it is
//!   current, and when clients must leave.
//! - `state_machine`, `clock`: the apply path and the cluster time.
//! - `compaction`, [`history_retention`], `identity_watch`: background maintenance.
//! - [`status`], [`alarms`], `metrics`, [`connection_limit`]: reports and the connection limit.

pub mod alarms;
mod assembly;
pub(crate) mod base_parts;
mod catch_up;
pub(crate) mod clock;
pub(crate) mod compaction;
pub mod connection_limit;
pub mod data_dir_layout;
mod encryption_operations;
mod feature_level_operations;
pub mod history_retention;
pub mod identity;
pub(crate) mod identity_store;
mod identity_watch;
mod metrics;
mod notifications;
mod operations;
pub(crate) mod readiness;
pub(crate) mod recovery;
mod serving;
pub mod settings;
mod staleness;
pub(crate) mod start_error;
pub mod startup;
pub(crate) mod state_machine;
pub mod status;
mod stopped_peers;
pub mod supervisor;
pub(crate) mod tasks;
pub(crate) mod timing;
pub(crate) mod version;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use quorate_core::long_poll::PollService;
use quorate_core::naming::{ChangeCause, ClientId, Registry, ServiceKey};
use quorate_core::store::Store;
use quorate_core::subscribe::Subscribers;
use quorate_core::time::MonotonicTime;
use quorate_core::watch::{NotifyQueue, WatchIndex};
use tokio::time::{Instant, timeout_at};

use self::alarms::{Alarm, AlarmKind};
use self::assembly::NodeState;
use self::base_parts::NodeContext;
use self::status::{MemberStatus, Role, Status};
use self::supervisor::Supervisor;
use self::version::{FEATURE_LEVEL, RELEASE};
use crate::ephemeral::grace::Disconnect;
use crate::ephemeral::sync::WorkAssignment;
use crate::error::PeerQueryError;
use crate::membership::feature_level::wait_for_level;
use crate::peer::pool::ClusterMember;
use crate::peer::query::PeerQueryHandler;
use crate::types::{Member, NodeId};

pub use self::readiness::Staleness;
pub use crate::integrity::advice::RECOVERY_ADVICE;
pub use crate::peer::MAX_COMMAND_BYTES;

/// Time for which the client connection limit must be exhausted before it raises an alarm.
const CONNECTION_ALARM_DELAY: Duration = Duration::from_secs(5);
/// Timeout for the graceful shutdown of Raft and the tasks.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// A handle to this node. Clones are cheap and refer to the same node.
#[derive(Debug, Clone)]
pub struct Node {
    inner: Arc<NodeState>,
}

impl Node {
    /// Returns this node's replica of the state.
    #[must_use]
    pub fn store(&self) -> &Arc<Store> {
        &self.inner.context.replica.store
    }

    /// Returns the service that holds this node's long polls.
    #[must_use]
    pub fn polls(&self) -> &Arc<PollService> {
        self.inner.notifications.polls()
    }

    /// Returns the connections that listen for changes on this node.
    #[must_use]
    pub fn subscribers(&self) -> &Subscribers {
        self.inner.notifications.subscribers()
    }

    /// Returns the index of listeners by key.
    #[must_use]
    pub fn watch_index(&self) -> &Arc<WatchIndex> {
        self.inner.notifications.index()
    }

    /// Returns the queue of changed keys whose listeners are being notified.
    #[must_use]
    pub fn notify_queue(&self) -> &Arc<NotifyQueue> {
        &self.inner.context.replica.notify_queue
    }

    /// Returns this node's registry of ephemeral instances.
    #[must_use]
    pub fn naming(&self) -> &Arc<Registry> {
        &self.inner.context.replica.naming
    }

    /// Returns the current monotonic cluster time, which a leader would put in a new entry.
    #[must_use]
    pub fn monotonic_time(&self) -> MonotonicTime {
        self.inner.context.replica.clock.monotonic()
    }

    /// Returns this node's ID.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.inner.context.peers.id
    }

    /// Returns all members, including this node, ordered by ID.
    #[must_use]
    pub fn members(&self) -> Vec<(NodeId, Member)> {
        self.inner.context.peers.members().into_iter().map(|it| (it.id, it.member)).collect()
    }

    /// Waits until Raft has loaded or bootstrapped the membership, and returns it. Returns an empty
    /// list if Raft stops first.
    pub async fn wait_for_members(&self) -> Vec<(NodeId, Member)> {
        let mut metrics = self.inner.context.raft.server_metrics();
        loop {
            let members = self.members();
            if !members.is_empty() || metrics.changed().await.is_err() {
                return members;
            }
        }
    }

    /// Returns a sentence, with a leading period, that names the last connection error of each
    /// unreachable member. It is empty if there is none.
    #[must_use]
    pub fn describe_connection_errors(&self) -> String {
        let NodeContext { peers, peer_statuses, .. } = &self.inner.context;
        let others = peers.others().into_iter().map(|it| peers.address_of(it.id, &it.member.peer));
        peer_statuses.describe_errors(&others.collect::<Vec<_>>())
    }

    /// Returns this node's active alarms.
    #[must_use]
    pub fn alarms(&self) -> Vec<Alarm> {
        self.inner.context.alarms.active()
    }

    /// Returns this node's active alarms, keyed by their kind.
    #[must_use]
    pub fn alarms_by_kind(&self) -> BTreeMap<AlarmKind, Alarm> {
        self.inner.context.alarms.active_by_kind()
    }

    /// Updates the connection limit alarm. `in_use` is the number of client connections if the limit
    /// is reached, and otherwise `None`.
    pub fn set_connection_alarm(&self, in_use: Option<usize>) {
        let alarm = in_use.map(|count| {
            Alarm::new(
                format!(
                    "connection limit reached: all {count} client connections are in use, so new \
                     connections replace those without an authorized request"
                ),
                "raise the open file limit (ulimit -n) or the memory limit, or add a node",
            )
        });
        self.inner.context.alarms.set(AlarmKind::Connections, alarm, CONNECTION_ALARM_DELAY);
    }

    /// Creates a group of tasks on the current runtime, which the caller stops before this node.
    #[must_use]
    pub fn task_group(&self) -> Supervisor {
        self.inner.context.tasks.supervisor.new_group()
    }

    /// Resolves with the reason when this node fails permanently: its log, its store or an essential
    /// task failed, or the cluster rejected its identity or contradicts its committed entries.
    pub async fn failed(&self) -> String {
        let NodeContext { raft, handshakes, fence, tasks, .. } = &self.inner.context;
        // Watch openraft's vote only to learn when Raft stops, which closes the channel. It rarely
        // changes, whereas the metrics would wake this task on every write.
        let mut vote = raft.watch_vote_progress();
        let mut rejection = handshakes.rejection();
        loop {
            if let Some(reason) = rejection.borrow_and_update().clone() {
                return reason;
            }
            tokio::select! {
                biased;
                reason = fence.contradicted() => return reason,
                name = tasks.supervisor.failed() => return format!("task {name:?} panicked"),
                changed = vote.changed() => if changed.is_err() {
                    let ended = raft.metrics().borrow_watched().running_state.clone();
                    return ended.err().map_or("Raft stopped".to_owned(), |reason| reason.to_string());
                },
                changed = rejection.changed() => if changed.is_err() {
                    return "the node stopped".to_owned();
                },
            }
        }
    }

    /// Returns this node's view of itself and its cluster. The cost is linear in the number of
    /// members.
    #[must_use]
    pub fn status(&self) -> Status {
        let context = &self.inner.context;
        let local_id = self.id();
        let metrics = context.raft.metrics().borrow_watched().clone();
        // Clone instead of borrowing. `is_ready` below borrows the leader again, and a second
        // borrow on one thread deadlocks if a leader change is waiting between the two.
        let leader = context.leadership.current().clone();
        let reachable = context.handshakes.reachable();
        let voters: BTreeSet<_> = metrics.membership_config.membership().voter_ids().collect();
        let has_majority = context.leadership.has_majority();
        let leader = leader.filter(|leader| leader.id != local_id || has_majority);
        let role = match metrics.state {
            ServerState::Leader if has_majority => Role::Leader,
            ServerState::Leader => Role::Candidate,
            ServerState::Candidate => Role::Candidate,
            ServerState::Learner if !voters.contains(&local_id) => Role::Learner,
            ServerState::Learner | ServerState::Follower | ServerState::Shutdown => Role::Follower,
        };
        let matching = |id: NodeId| {
            if id == local_id {
                return metrics.last_log_index;
            }
            metrics.replication.as_ref()?.get(&id)?.as_ref().map(|matching| matching.index)
        };
        let all = context.peers.members();
        let members = all.iter().cloned().map(|ClusterMember { id, member, is_voter }| {
            let (release, feature_level) = if id == local_id {
                (Some(RELEASE.to_owned()), Some(FEATURE_LEVEL))
            } else if let Some(peer) = context.peer_statuses.unsupported(id) {
                (Some(peer.release().to_owned()), Some(peer.0.feature_level.max(1)))
            } else {
                context.peers.incarnations.release(id)
            };
            MemberStatus {
                id,
                is_voter,
                is_reachable: id == local_id || reachable.contains(&id),
                round_trip: context.peers.round_trips.get(id),
                matching_index: matching(id),
                learner_reason: if is_voter {
                    None
                } else {
                    Some(learner_reason(id, &member, &all))
                },
                release,
                feature_level,
                member,
            }
        });
        Status {
            id: local_id,
            local_member: context.peers.local.member.clone(),
            cluster_id: context.peers.cluster.get().copied(),
            role,
            term: metrics.current_term,
            // The vote in the metrics can lag behind the term, so ignore a vote of an earlier term.
            voted_for: Some(metrics.vote.leader_id)
                .filter(|id| id.term > 0 && id.term == metrics.current_term)
                .map(|id| id.voted_for),
            leader: leader.filter(|leader| leader.term == metrics.current_term).map(|l| l.id),
            members: members.collect(),
            last_index: metrics.last_log_index,
            commit_index: metrics.local_committed.map(|id| id.index),
            applied_index: metrics.last_applied.map(|id| id.index),
            snapshot_index: metrics.snapshot.map(|id| id.index),
            purged_index: metrics.purged.map(|id| id.index),
            fingerprint: context.replica.store.fingerprint(),
            feature_level: context.replica.feature_level(),
            is_ready: self.is_ready(),
            awaited_peers: if all.is_empty() {
                context.peer_statuses.unreachable()
            } else {
                Vec::new()
            },
            alarms: context.alarms.active(),
        }
    }

    /// Returns the cluster's committed feature level, which every member supports. At least 1.
    #[must_use]
    pub fn feature_level(&self) -> u32 {
        self.inner.context.replica.feature_level()
    }

    /// Returns whether a release with access control created this data directory. If not, the
    /// cluster does not count as new when access control is initialized.
    pub fn was_created_with_auth(&self) -> bool {
        self.inner.context.identity.was_created_with_auth()
    }

    /// Waits until the cluster reaches a feature level, and returns whether it did by the deadline.
    /// Returns early if a member is known to hold the level or not to support it.
    pub async fn wait_for_level(&self, required: u32, deadline: Instant) -> bool {
        let NodeContext { peers, replica, .. } = &self.inner.context;
        wait_for_level(peers, replica, required, deadline).await
    }

    /// Returns whether the initial sync of ephemeral instances has finished or timed out.
    #[must_use]
    pub fn is_initial_sync_done(&self) -> bool {
        self.inner.instances.is_settled()
    }

    /// Returns whether this node is up to date with its peers' ephemeral instances. False after a
    /// process pause, until it has caught up. Until then, changes to this node's clients, such as
    /// disconnects during the pause, must not be published.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.inner.instances.is_current()
    }

    /// Returns whether a recent pause of this process may cause clients to disconnect.
    #[must_use]
    pub fn was_paused(&self) -> bool {
        self.inner.instances.was_paused()
    }

    /// Removes a disconnected client's instances of a service, now or after their
    /// [grace period](crate::ephemeral::grace). The timeline then reports `cause`. `last_request` is
    /// the time of the client's last request on the connection.
    pub fn end_registration(
        &self,
        service: &ServiceKey,
        client: &ClientId,
        how: Disconnect,
        cause: ChangeCause,
        last_request: Instant,
    ) {
        let instances = &self.inner.instances;
        instances.grace.disconnect(
            service,
            client,
            how,
            cause,
            last_request,
            instances.is_current(),
        );
    }

    /// Writes the ephemeral instance cache file. Called at shutdown, before the clients disconnect.
    pub async fn save_instances(&self) {
        self.inner.instances.save().await;
    }

    /// Fetches the peers' latest instances, skipping peers that do not respond. Called before
    /// reporting as missing an instance that may have just been registered.
    pub async fn catch_up_with_instances(&self) {
        self.inner.instances.catch_up().await;
    }

    /// Returns the number of instances that are kept beyond the grace period although their node is
    /// unreachable, because removing them would take away too large a share of their service.
    #[must_use]
    pub fn retained_orphans(&self) -> usize {
        self.inner.instances.grace.held_back()
    }

    /// Returns this node's current share of the background work, such as health checks, that the
    /// live nodes divide among themselves.
    #[must_use]
    pub fn work_assignment(&self) -> WorkAssignment {
        self.inner.instances.work_assignment()
    }

    /// Registers the handler for queries from other nodes. Later calls have no effect.
    pub fn set_query_handler(&self, handler: Arc<dyn PeerQueryHandler>) {
        self.inner.queries.set_handler(handler);
    }

    /// Runs the handler for queries from other nodes on this node itself, without a network call.
    ///
    /// # Errors
    /// Returns the handler's error, or an error if no handler is registered.
    pub async fn query_local(&self, query: Bytes) -> Result<Bytes, PeerQueryError> {
        self.inner.queries.handle_query(query).await
    }

    /// Sends a query to every other member and waits for each response until the deadline.
    pub async fn query_peers(
        &self,
        query: &Bytes,
        deadline: Instant,
    ) -> Vec<(NodeId, Result<Bytes, PeerQueryError>)> {
        self.inner.context.peers.query_all(query, deadline).await
    }

    /// Builds a snapshot of the applied state, and returns the index of its last entry.
    ///
    /// # Errors
    /// Fails if nothing has been applied yet or the file cannot be written.
    pub async fn take_snapshot(&self) -> std::io::Result<crate::types::LogIndex> {
        self.inner.snapshotter.take_snapshot().await
    }

    /// Transfers leadership to another voter, if this node leads and one is available. This node
    /// keeps serving reads, and forwards writes.
    pub async fn transfer_leadership(&self) {
        self.inner.transfer.run(None).await;
    }

    /// Stops the node within a few seconds: ends pending long polls, stops Raft and its runtime,
    /// and flushes all data.
    pub async fn stop(&self) {
        let context = &self.inner.context;
        self.polls().close();
        context.replica.notify_queue.close();
        context.tasks.supervisor.stop();
        context.replica.snapshots.stop();
        let log = context.log.clone();
        let deadline = Instant::now() + SHUTDOWN_TIMEOUT;
        let ended = timeout_at(deadline, context.raft.shutdown()).await;
        if !matches!(ended, Ok(Ok(()))) {
            // Raft may be waiting for a full disk. Closing the log ends that wait.
            tracing::warn!("Raft did not shut down cleanly; closing the log");
        }
        if timeout_at(deadline, context.tasks.supervisor.wait()).await.is_err() {
            tracing::warn!("background tasks did not stop in time; closing the store");
        }
        context.replica.disk.close().await;
        // Ignore an error: it means that the shutdown panicked, and nothing more can be done.
        drop(context.tasks.host().run_blocking(move || log.shutdown()).await);
        context.tasks.shut_down_runtime();
    }
}

/// Describes why a learner is not a voter.
fn learner_reason(id: NodeId, learner: &Member, members: &[ClusterMember]) -> String {
    let same_address = members.iter().find(|it| it.is_voter && it.member.peer == learner.peer);
    match same_address {
        Some(ClusterMember { id: old, .. }) => format!(
            "has the address of voter {old:016x}; if that node lost its disk, run: quorate \
             cluster replace {old:016x} {id:016x}"
        ),
        None if learner.stays_learner => {
            "added as a learner; not promoted automatically".to_owned()
        }
        None => "becomes a voter after catching up".to_owned(),
    }
}
