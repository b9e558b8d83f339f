//! The node as its program has it: what it says of itself, and how it stops. Starting is [`crate::start`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use quorate_core::naming::Registry;
use quorate_core::poll::PollService;
use quorate_core::store::Store;
use quorate_core::subscribe::Subscribers;
use quorate_core::time::SteadyTime;
use quorate_core::watch::{AnnounceQueue, WatchIndex};
use tokio::time::Instant;

use crate::ask::Answerer;
use crate::inner::Inner;
use crate::instances::Duties;
use crate::problem::{About, Problem};
use crate::release::{FEATURE_LEVEL, RELEASE};
use crate::status::{MemberStatus, Role, Status};
use crate::types::{Member, NodeId};

pub use crate::peer::MAX_COMMAND_BYTES;

/// How long clients must have all connections until an operator is told.
const FULL_FOR: Duration = Duration::from_secs(5);
/// Longest that Raft may take to end by itself.
const RAFT_STOP_LIMIT: Duration = Duration::from_secs(2);

/// A handle to this node. Clones are cheap and refer to the same node.
#[derive(Debug, Clone)]
pub struct Node {
    pub(crate) inner: Arc<Inner>,
}

impl Node {
    /// This node's copy of the state.
    #[must_use]
    pub fn store(&self) -> &Arc<Store> {
        &self.inner.applied.store
    }

    /// The long polls that this node holds.
    #[must_use]
    pub fn polls(&self) -> &Arc<PollService> {
        &self.inner.polls
    }

    /// The connections that listen at this node.
    #[must_use]
    pub fn subscribers(&self) -> &Subscribers {
        &self.inner.subscribers
    }

    /// Who waits for which key.
    #[must_use]
    pub fn watch_index(&self) -> &Arc<WatchIndex> {
        &self.inner.index
    }

    /// The changed keys that are being announced.
    #[must_use]
    pub fn announce_queue(&self) -> &Arc<AnnounceQueue> {
        &self.inner.applied.announce
    }

    /// The ephemeral instances of services, as this node knows them.
    #[must_use]
    pub fn naming(&self) -> &Arc<Registry> {
        &self.inner.applied.naming
    }

    /// Steady time: what a leader would stamp an entry with now.
    #[must_use]
    pub fn steady_time(&self) -> SteadyTime {
        self.inner.applied.clock.steady()
    }

    /// This node's id.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.inner.id
    }

    /// All members by id, this one among them.
    #[must_use]
    pub fn members(&self) -> Vec<(NodeId, Member)> {
        self.inner.peers.members().into_iter().map(|(id, member, _)| (id, member)).collect()
    }

    /// The same, once Raft has read them or has founded the cluster; none when it ends before.
    pub async fn first_members(&self) -> Vec<(NodeId, Member)> {
        let mut metrics = self.inner.raft.server_metrics();
        loop {
            let members = self.members();
            if !members.is_empty() || metrics.changed().await.is_err() {
                return members;
            }
        }
    }

    /// Whether this node serves: knows a leader and is close to it, and knows the other nodes'
    /// instances. Cheap: for probes.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        let is_ready = self.inner.is_ready() && self.inner.instances.is_informed();
        if is_ready {
            self.inner.was_ready.store(true, Ordering::Relaxed);
        }
        is_ready
    }

    /// Whether what it has was the cluster's state once. One that began empty has to catch up first: until then it
    /// would deny what there is.
    #[must_use]
    pub fn has_state(&self) -> bool {
        self.inner.has_state()
    }

    /// Whether it was so once since its start: then it goes on without a leader, too.
    #[must_use]
    pub fn has_started(&self) -> bool {
        (self.inner.was_ready.load(Ordering::Relaxed) && self.inner.decision.may_serve())
            || self.is_ready()
    }

    /// What an operator must act on, as far as this node can tell.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        self.inner.problems.all()
    }

    /// Says how many connections clients have if those are all that they can have; `None`: there are more.
    pub fn note_connections(&self, taken: Option<usize>) {
        let problem = taken.map(|count| {
            Problem::new(
                format!(
                    "connection limit reached: all {count} client connections are in use, so new \
                     connections are rejected"
                ),
                "raise the open file limit (ulimit -n), or add a node",
            )
        });
        self.inner.problems.set(About::Connections, problem, FULL_FOR);
    }

    /// Resolves when this node can serve no more, with the reason: its log or store failed, or
    /// it must not go on as this node.
    pub async fn failed(&self) -> String {
        // They end with raft, and change rarely: the others do with every write.
        let mut metrics = self.inner.raft.server_metrics();
        let mut refused = self.inner.introductions.refused();
        loop {
            if let Some(why) = refused.borrow_and_update().clone() {
                return why;
            }
            tokio::select! {
                biased;
                changed = metrics.changed() => if changed.is_err() {
                    let ended = self.inner.raft.metrics().borrow_watched().running_state.clone();
                    return ended.err().map_or("Raft stopped".to_owned(), |why| why.to_string());
                },
                changed = refused.changed() => if changed.is_err() {
                    return "the node stopped".to_owned();
                },
            }
        }
    }

    /// This node's view of itself and its cluster. It copies what it looks at, O(members).
    #[must_use]
    pub fn status(&self) -> Status {
        let inner = &*self.inner;
        let metrics = inner.raft.metrics().borrow_watched().clone();
        // Cloned, not borrowed: `is_ready` below looks at it again, and a second borrow by one
        // thread waits for ever when a change of leader waits between the two.
        let leader = inner.leader.borrow().clone();
        let reachable = inner.introductions.reachable();
        let voters: BTreeSet<_> = metrics.membership_config.membership().voter_ids().collect();
        let has_majority = inner.has_majority();
        let leader = leader.filter(|leader| leader.id != inner.id || has_majority);
        let role = match metrics.state {
            ServerState::Leader if has_majority => Role::Leader,
            ServerState::Leader => Role::Candidate,
            ServerState::Candidate => Role::Candidate,
            ServerState::Learner if !voters.contains(&inner.id) => Role::Learner,
            ServerState::Learner | ServerState::Follower | ServerState::Shutdown => Role::Follower,
        };
        let matching = |id: NodeId| {
            if id == inner.id {
                return metrics.last_log_index;
            }
            metrics.replication.as_ref()?.get(&id)?.as_ref().map(|matching| matching.index)
        };
        let all = inner.peers.members();
        let members = all.iter().cloned().map(|(id, member, is_voter)| {
            let (release, feature_level) = if id == inner.id {
                (Some(RELEASE.to_owned()), Some(FEATURE_LEVEL))
            } else {
                inner.peers.met.release(id)
            };
            MemberStatus {
                id,
                is_voter,
                is_reachable: id == inner.id || reachable.contains(&id),
                round_trip: inner.peers.round_trips.get(id),
                matching_index: matching(id),
                waits: if is_voter { None } else { Some(waits(id, &member, &all)) },
                release,
                feature_level,
                member,
            }
        });
        Status {
            id: inner.id,
            me: inner.myself.me.clone(),
            cluster_id: inner.peers.cluster.get().copied(),
            role,
            term: metrics.current_term,
            // The vote is noted later than the term.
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
            fingerprint: inner.applied.store.fingerprint(),
            feature_level: inner.feature_level(),
            is_ready: self.is_ready(),
            waits_for: inner.waits_for(),
            problems: inner.problems.all(),
        }
    }

    /// What every member can apply, as the cluster has agreed; at least 1.
    #[must_use]
    pub fn feature_level(&self) -> u32 {
        self.inner.feature_level()
    }

    /// Whether this node's data directory was made by a release that knows who may do what. Otherwise its
    /// cluster is no new one.
    pub async fn is_made_lately(&self) -> bool {
        self.inner.is_made_lately().await
    }

    /// Whether the cluster is at a feature level, or comes to it by the deadline. It is not waited
    /// for where a member is not known to be able to apply it.
    pub async fn reach_level(&self, wanted: u32, deadline: Instant) -> bool {
        self.inner.reach_level(wanted, deadline).await
    }

    /// Whether this node knows the other nodes' ephemeral instances: not at once after its start.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.inner.instances.is_settled()
    }

    /// Whether this node knows what the others did lately: not when its process was stopped and goes
    /// on. What happened to its clients meanwhile is not to be told before it does.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.inner.instances.is_current()
    }

    /// How long instances of a client that is gone stay: it may have gone because this process was
    /// stopped, and then it has as much time to register again as the clients of a lost node, from the
    /// beginning of the stop.
    #[must_use]
    pub fn grace(&self) -> Duration {
        self.inner.instances.grace()
    }

    /// Waits until this node knows the other nodes' instances, or until the deadline.
    pub async fn settled(&self, deadline: Instant) {
        self.inner.instances.settled(deadline).await;
    }

    /// Writes what is known of ephemeral instances to the data directory: when the node stops, before
    /// its clients leave.
    pub async fn save_instances(&self) {
        self.inner.instances.save().await;
    }

    /// Fetches what the other nodes have of instances at this moment: before something is called
    /// unknown that may have been registered just now. Those that do not answer are left out.
    pub async fn catch_up_with_instances(&self) {
        self.inner.instances.catch_up().await;
    }

    /// Instances that are kept although their node is long lost, because they are so many.
    #[must_use]
    pub fn held_back(&self) -> usize {
        self.inner.instances.held_back()
    }

    /// What this node takes care of as things are now.
    #[must_use]
    pub fn duties(&self) -> Duties {
        self.inner.instances.duties()
    }

    /// Sets who answers what other nodes ask this one. Once; a second call changes nothing.
    pub fn answer_with(&self, answerer: Arc<dyn Answerer>) {
        self.inner.answers.come_from(answerer);
    }

    /// Asks this node itself.
    ///
    /// # Errors
    /// Why there is no answer.
    pub async fn ask_here(&self, question: Bytes) -> Result<Bytes, String> {
        self.inner.answers.to(question).await
    }

    /// Asks all other members the same, and waits for each until the deadline.
    pub async fn ask_others(
        &self,
        question: &Bytes,
        deadline: Instant,
    ) -> Vec<(NodeId, Result<Bytes, String>)> {
        self.inner.peers.ask_all(question, deadline).await
    }

    /// Builds a snapshot of what this node has applied. The index it covers.
    ///
    /// # Errors
    /// When nothing was applied yet, or it cannot be written.
    pub async fn take_snapshot(&self) -> std::io::Result<crate::types::LogIndex> {
        self.inner.take_snapshot().await
    }

    /// Hands leadership to another voter, if this node leads and there is one. Reads and writes go
    /// on here: writes are forwarded.
    pub async fn hand_over(&self) {
        self.inner.hand_over_leadership(None).await;
    }

    /// Stops: ends held polls, stops Raft, writes everything out. At most a few seconds. The
    /// runtime of Raft ends with it.
    pub async fn stop(&self) {
        let inner = &*self.inner;
        inner.polls.close();
        inner.applied.announce.close();
        inner.stop.cancel();
        inner.applied.snapshots.stop();
        let log = inner.log.clone();
        let ended = tokio::time::timeout(RAFT_STOP_LIMIT, inner.raft.shutdown()).await;
        if !matches!(ended, Ok(Ok(()))) {
            // It may wait for a disk that has no room; ending the log ends that wait.
            tracing::warn!("Raft did not shut down cleanly; closing the log");
        }
        inner.tasks.close();
        inner.tasks.wait().await;
        inner.applied.disk.close().await;
        // An error means that the thread panicked: it has ended all the same.
        drop(inner.host().blocking(move || log.shutdown()).await);
        if let Some(runtime) = inner.runtime.lock().take() {
            runtime.shutdown_background();
        }
    }
}

/// What a learner waits for.
fn waits(id: NodeId, learner: &Member, members: &[(NodeId, Member, bool)]) -> String {
    let place = members.iter().find(|(_, held, votes)| *votes && held.peer == learner.peer);
    match place {
        Some((old, ..)) => format!(
            "has the address of voter {old:016x}; if that node lost its disk, run: quorate \
             cluster replace {old:016x} {id:016x}"
        ),
        None if learner.stays_learner => {
            "added as a learner; not promoted automatically".to_owned()
        }
        None => "becomes a voter after catching up".to_owned(),
    }
}
