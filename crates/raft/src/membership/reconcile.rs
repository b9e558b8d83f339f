//! The leader's automatic membership reconciliation. It completes interrupted changes, updates
//! changed addresses, promotes learners that have caught up, replaces voters that lost their disk,
//! and raises the feature level. It takes one step at a time, each based on the committed
//! membership.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::ChangeMembers;
use tokio::time::Instant;

use super::change::MembershipChanger;
use super::change_request::ChangeOutcome;
use super::current_leader::Leadership;
use super::handshake::Handshaker;
use super::handshake::state::{Handshakes, LocalNode};
use super::level_raiser::LevelRaiser;
use super::progress::MemberProgress;
use crate::node::alarms::{Alarm, AlarmKind, Alarms};
use crate::node::base_parts::NodeContext;
use crate::node::settings::NodeSettings;
use crate::peer::pool::PeerPool;
use crate::types::{Member, NodeId, StoredMembership};

const RECONCILE_INTERVAL: Duration = Duration::from_millis(500);
/// Time for which an automatic membership change must keep failing before an alarm is raised.
const ALARM_DELAY: Duration = Duration::from_secs(15);

/// One reconciliation step.
struct ReconcileStep {
    change: ChangeMembers<NodeId, Member>,
    /// A description of the membership change, for log messages and alarms.
    description: String,
    /// The voter that the step removes permanently.
    removed: Option<NodeId>,
}

impl ReconcileStep {
    const fn new(change: ChangeMembers<NodeId, Member>, description: String) -> Self {
        Self { change, description, removed: None }
    }
}

/// The task that reconciles the membership.
pub(crate) struct Reconciler {
    id: NodeId,
    local: Arc<LocalNode>,
    peers: Arc<PeerPool>,
    leadership: Arc<Leadership>,
    alarms: Arc<Alarms>,
    handshaker: Arc<Handshaker>,
    handshakes: Arc<Handshakes>,
    changer: Arc<MembershipChanger>,
    levels: LevelRaiser,
    progress: MemberProgress,
    /// Whether to replace a lost voter with the empty node at its address.
    auto_replace: bool,
    /// Time for which a voter must be unreachable before it is replaced automatically.
    replace_after: Duration,
}

impl Reconciler {
    pub(crate) fn new(
        context: &NodeContext,
        handshaker: &Arc<Handshaker>,
        changer: &Arc<MembershipChanger>,
        levels: LevelRaiser,
        settings: &NodeSettings,
    ) -> Self {
        Self {
            id: context.peers.id,
            local: Arc::clone(&context.peers.local),
            peers: Arc::clone(&context.peers),
            leadership: Arc::clone(&context.leadership),
            alarms: Arc::clone(&context.alarms),
            handshaker: Arc::clone(handshaker),
            handshakes: Arc::clone(&context.handshakes),
            changer: Arc::clone(changer),
            levels,
            progress: MemberProgress::new(context),
            auto_replace: settings.auto_replace,
            replace_after: settings.auto_replace_after,
        }
    }

    /// Reconciles the membership whenever this node leads. Runs on every node.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut led_since: Option<Instant> = None;
        let mut leaders = self.leadership.subscribe();
        leaders.mark_changed();
        loop {
            tokio::select! {
                biased;
                // A new leader starts immediately, so that a new cluster gets its feature level
                // without delay.
                changed = leaders.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(RECONCILE_INTERVAL) => {}
            }
            // Other alarms report the causes of a failure: no leader, no quorum or a full disk.
            if let Err(error) = self.levels.raise_to_floor().await {
                tracing::debug!(%error, "failed to reach the lowest supported feature level");
            }
            if !self.leadership.is_leader() {
                led_since = None;
                continue;
            }
            let led_since = *led_since.get_or_insert_with(Instant::now);
            // Skip this round if an operator's membership change is in progress.
            let Some(_guard) = self.changer.try_lock() else { continue };
            let members = self.peers.stored_membership();
            let failed = match self.next_step(&members, led_since).await {
                Some(step) => self.apply_step(step, &members).await,
                None => {
                    let raised = self.levels.raise_as_leader(Instant::now() + RECONCILE_INTERVAL);
                    raised.await.err().map(|error| error.to_string())
                }
            };
            let remedy = "check that all members are reachable and have disk space; the leader retries \
                 automatically";
            let alarm = failed.map(|condition| Alarm::new(condition, remedy));
            self.alarms.set(AlarmKind::MembershipChange, alarm, ALARM_DELAY);
        }
    }

    /// Executes a step. Returns an error message if it failed.
    async fn apply_step(&self, step: ReconcileStep, members: &StoredMembership) -> Option<String> {
        let ReconcileStep { change, description, removed } = step;
        let outcome = self.changer.commit(change, false, members, description.clone()).await;
        self.changer.retire(&outcome, removed.into_iter().collect()).await;
        match outcome {
            ChangeOutcome::Rejected(reason) | ChangeOutcome::Unknown(reason) => {
                Some(format!("membership change failed (intended result: {description}): {reason}"))
            }
            ChangeOutcome::Applied(_) | ChangeOutcome::NotLeader => None,
        }
    }

    async fn next_step(
        &self,
        members: &StoredMembership,
        led_since: Instant,
    ) -> Option<ReconcileStep> {
        if members.membership().get_joint_config().len() > 1 {
            let no_op = ChangeMembers::AddVoterIds(BTreeSet::new());
            return Some(ReconcileStep::new(
                no_op,
                "completed an interrupted membership change".to_owned(),
            ));
        }
        if let Some(step) = self.update_moved_member(members).await {
            return Some(step);
        }
        let voters: BTreeSet<_> = members.membership().voter_ids().collect();
        let learners = members.membership().nodes().filter(|(id, _)| !voters.contains(id));
        // A voter without a handshake would make the status report a lost quorum.
        let reachable = self.handshakes.reachable();
        for (id, member) in learners {
            if member.stays_learner
                || !reachable.contains(id)
                || !self.progress.is_caught_up(*id)
                || self.progress.is_unreachable(*id)
            {
                continue;
            }
            let same_address = voters.iter().copied().find(|voter| {
                members
                    .membership()
                    .get_node(voter)
                    .is_some_and(|stored| stored.peer == member.peer)
            });
            let step = match same_address {
                None => self.promotion(*id, &voters),
                Some(old) if self.auto_replace => {
                    let unreachable_for =
                        self.progress.since_last_ack(old).min(led_since.elapsed());
                    if unreachable_for < self.replace_after {
                        continue;
                    }
                    self.replacement(old, *id, &voters)
                }
                Some(_) => None,
            };
            if step.is_some() {
                return step;
            }
        }
        None
    }

    /// Returns a step that updates a member whose reported addresses have changed, after confirming
    /// that it responds there.
    async fn update_moved_member(&self, members: &StoredMembership) -> Option<ReconcileStep> {
        for (id, stored) in members.membership().nodes() {
            let reported = if *id == self.id {
                self.local.member.clone()
            } else {
                match self.peers.incarnations.member(*id) {
                    Some(reported) if !reported.peer.is_empty() => reported,
                    _ => continue,
                }
            };
            let reported = Member { stays_learner: stored.stays_learner, ..reported };
            if reported == *stored {
                continue;
            }
            let is_reachable = *id == self.id
                || self
                    .handshaker
                    .hello(&reported.peer)
                    .await
                    .is_ok_and(|reply| reply.node_id == *id);
            if is_reachable {
                // The stored address is empty after a restore from a backup, so do not report a
                // move.
                let description = if stored.peer.is_empty() {
                    format!("set the address of {id:016x} to {reported}")
                } else if stored.peer == reported.peer {
                    format!("updated the client addresses of {id:016x}")
                } else {
                    format!("{id:016x} moved from {stored} to {reported}")
                };
                let change = ChangeMembers::SetNodes(BTreeMap::from([(*id, reported)]));
                return Some(ReconcileStep::new(change, description));
            }
        }
        None
    }

    fn promotion(&self, id: NodeId, voters: &BTreeSet<NodeId>) -> Option<ReconcileStep> {
        let live = voters.iter().filter(|voter| !self.progress.is_unreachable(**voter)).count() + 1;
        (live > voters.len().div_ceil(2)).then(|| {
            let description = format!("promoted learner {id:016x} to voter");
            ReconcileStep::new(ChangeMembers::AddVoterIds(BTreeSet::from([id])), description)
        })
    }

    /// Returns a step that replaces the voter `old` with the learner `new`, but only if all other
    /// voters are reachable and caught up. If two voters are lost, neither is replaced
    /// automatically.
    fn replacement(
        &self,
        old: NodeId,
        new: NodeId,
        voters: &BTreeSet<NodeId>,
    ) -> Option<ReconcileStep> {
        let others_are_healthy = voters.iter().filter(|voter| **voter != old).all(|voter| {
            *voter == self.id
                || (!self.progress.is_unreachable(*voter) && self.progress.is_caught_up(*voter))
        });
        others_are_healthy.then(|| {
            let change = ChangeMembers::Batch(vec![
                ChangeMembers::AddVoterIds(BTreeSet::from([new])),
                ChangeMembers::RemoveVoters(BTreeSet::from([old])),
            ]);
            let description =
                format!("replaced voter {old:016x}, which lost its data, with {new:016x}");
            ReconcileStep { change, description, removed: Some(old) }
        })
    }
}
