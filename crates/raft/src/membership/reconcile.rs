//! The leader's automatic membership reconciliation. It completes interrupted changes, updates
//! changed addresses, promotes learners that have caught up, replaces voters that lost their disk,
//! and raises the feature level. It takes one step at a time, each based on the committed
//! membership.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::ChangeMembers;
use quorate_core::command::Command;
use quorate_core::model::kv::AUTH_LEVEL;
use quorate_core::time::Revision;
use tokio::time::Instant;

use super::change::ChangeOutcome;
use crate::node::alarms::{Alarm, AlarmKind};
use crate::node::state::NodeState;
use crate::node::version::FEATURE_LEVEL;
use crate::types::{Member, NodeId, StoredMembership};

const RECONCILE_INTERVAL: Duration = Duration::from_millis(500);
const RAISE_TIMEOUT: Duration = Duration::from_secs(5);
/// A step that keeps failing for this long raises an alarm.
const ALARM_DELAY: Duration = Duration::from_secs(15);

/// Settings of [`NodeState::reconcile_membership`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReconcileSettings {
    /// Whether to replace a lost voter with the empty node at its address.
    pub(crate) auto_replace: bool,
    /// Time for which the voter must be unreachable first.
    pub(crate) replace_after: Duration,
}

/// One reconciliation step.
struct ReconcileStep {
    change: ChangeMembers<NodeId, Member>,
    /// A description of the change, for the log.
    description: String,
    /// The voter that the step removes permanently.
    removed: Option<NodeId>,
}

impl ReconcileStep {
    const fn new(change: ChangeMembers<NodeId, Member>, description: String) -> Self {
        Self { change, description, removed: None }
    }
}

impl NodeState {
    /// Reconciles the membership whenever this node leads. Runs on every node.
    pub(crate) async fn reconcile_membership(self: Arc<Self>, settings: ReconcileSettings) {
        let mut led_since: Option<Instant> = None;
        let mut leaders = self.leader.subscribe();
        leaders.mark_changed();
        loop {
            tokio::select! {
                biased;
                () = self.stop.cancelled() => return,
                // A new leader starts immediately, so that a new cluster gets its feature level
                // without delay.
                changed = leaders.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(RECONCILE_INTERVAL) => {}
            }
            if !self.is_leader() {
                led_since = None;
                continue;
            }
            let led_since = *led_since.get_or_insert_with(Instant::now);
            // An operator's change takes priority.
            let Ok(_guard) = self.membership_lock.try_lock() else { continue };
            let members = self.stored_membership();
            let failed = match self.next_step(&members, settings, led_since).await {
                Some(step) => self.apply_step(step, &members).await,
                None => self.raise_level(&members).await,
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
        let outcome = self.commit(change, false, members, description.clone()).await;
        self.retire(&outcome, removed.into_iter().collect()).await;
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
        settings: ReconcileSettings,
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
        for (id, member) in learners {
            if member.stays_learner || !self.is_caught_up(*id) || self.is_unreachable(*id) {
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
                Some(old) if settings.auto_replace => {
                    let unreachable_for = self.since_last_ack(old).min(led_since.elapsed());
                    if unreachable_for < settings.replace_after {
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
                    Some((reported, _)) if !reported.peer.is_empty() => reported,
                    _ => continue,
                }
            };
            let reported = Member { stays_learner: stored.stays_learner, ..reported };
            if reported == *stored {
                continue;
            }
            let is_reachable = *id == self.id
                || self.hello(&reported.peer).await.is_ok_and(|reply| reply.node_id == *id);
            if is_reachable {
                // A membership restored from a backup has no addresses.
                let description = if stored.peer.is_empty() {
                    format!("set the address of {id:016x} to {reported}")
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
        let live = voters.iter().filter(|voter| !self.is_unreachable(**voter)).count() + 1;
        (live > voters.len().div_ceil(2)).then(|| {
            let description = format!("promoted learner {id:016x} to voter");
            ReconcileStep::new(ChangeMembers::AddVoterIds(BTreeSet::from([id])), description)
        })
    }

    /// Returns a step that replaces a voter, but only if all other voters are reachable and caught
    /// up. Two of three voters are never replaced automatically.
    fn replacement(
        &self,
        old: NodeId,
        new: NodeId,
        voters: &BTreeSet<NodeId>,
    ) -> Option<ReconcileStep> {
        let others_are_healthy = voters.iter().filter(|voter| **voter != old).all(|voter| {
            *voter == self.id || (!self.is_unreachable(*voter) && self.is_caught_up(*voter))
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

    /// Raises the cluster's feature level to the highest one that all members support. Returns an
    /// error message if that fails.
    async fn raise_level(&self, members: &StoredMembership) -> Option<String> {
        let common = self.common_level(members.membership().nodes().map(|(id, _)| *id));
        if common <= self.feature_level() {
            return None;
        }
        let is_new = self.replica.store.is_new_cluster() && self.was_created_with_auth().await;
        let raise = if is_new && common >= AUTH_LEVEL {
            Command::Bootstrap { level: common }
        } else {
            Command::RaiseLevel { level: common }
        };
        match self.propose(raise, Instant::now() + RAISE_TIMEOUT).await {
            Ok(_) => {
                tracing::info!(level = common, "raised the feature level");
                None
            }
            Err(error) => Some(format!(
                "cannot raise the feature level to {common}, so newer features stay unavailable: \
                 {error}"
            )),
        }
    }

    /// Returns whether a release with access control created the data directory.
    pub(crate) async fn was_created_with_auth(&self) -> bool {
        self.identity.lock().await.created_at_level() >= AUTH_LEVEL
    }

    /// Returns the highest feature level that all `nodes` support. A node without a handshake
    /// counts as level 1.
    fn common_level(&self, nodes: impl Iterator<Item = NodeId>) -> u32 {
        let level = |id| {
            if id == self.id {
                FEATURE_LEVEL
            } else {
                self.peers.incarnations.member(id).map_or(1, |handshaken| handshaken.1)
            }
        };
        nodes.map(level).min().unwrap_or(1)
    }

    /// Waits until the cluster has committed a feature level, unless a member is known not to
    /// support it. A new cluster raises its level shortly after all handshakes complete.
    pub(crate) async fn wait_for_level(&self, required: u32, deadline: Instant) -> bool {
        let progress = &self.replica.progress;
        while self.feature_level() < required {
            let members = self.peers.others().into_iter();
            let mut handshaken = members.filter_map(|(id, ..)| self.peers.incarnations.member(id));
            if handshaken.any(|(_, level)| level < required) {
                return false;
            }
            let next = Revision(progress.applied().0 + 1);
            if self.feature_level() < required
                && tokio::time::timeout_at(deadline, progress.wait_for(next)).await.is_err()
            {
                return false;
            }
        }
        true
    }

    /// Returns the cluster's committed feature level, which every member supports. At least 1.
    pub(crate) fn feature_level(&self) -> u32 {
        self.replica.store.feature_level().max(1)
    }
}
