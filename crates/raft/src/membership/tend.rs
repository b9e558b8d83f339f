//! The leader's automatic membership reconciliation. It completes interrupted changes, updates
//! changed addresses, promotes learners that have caught up, replaces voters that lost their disk,
//! and raises the feature level. It takes one step at a time, each based on the committed
//! membership.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::ChangeMembers;
use quorate_core::command::Command;
use quorate_core::kind::cell::ACCESS_LEVEL;
use quorate_core::time::Revision;
use tokio::time::Instant;

use super::change::ChangeOutcome;
use crate::inner::Inner;
use crate::problem::{About, Problem};
use crate::release::FEATURE_LEVEL;
use crate::types::{Member, NodeId, StoredMembership};

const LOOK_EVERY: Duration = Duration::from_millis(500);
const RAISE_LIMIT: Duration = Duration::from_secs(5);
/// A step that keeps failing for this long raises an alarm.
const TRIED: Duration = Duration::from_secs(15);

/// Settings of [`Inner::tend`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Tending {
    /// Whether to replace a lost voter with the empty node at its address.
    pub(crate) auto_replace: bool,
    /// Time for which the voter must be unreachable first.
    pub(crate) replace_after: Duration,
}

/// One reconciliation step.
struct Step {
    change: ChangeMembers<NodeId, Member>,
    /// A description of the change, for the log.
    text: String,
    /// The voter that the step removes permanently.
    gone: Option<NodeId>,
}

impl Step {
    const fn new(change: ChangeMembers<NodeId, Member>, text: String) -> Self {
        Self { change, text, gone: None }
    }
}

impl Inner {
    /// Reconciles the membership whenever this node leads. Runs on every node.
    pub(crate) async fn tend(self: Arc<Self>, settings: Tending) {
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
                () = tokio::time::sleep(LOOK_EVERY) => {}
            }
            if !self.leads() {
                led_since = None;
                continue;
            }
            let led_since = *led_since.get_or_insert_with(Instant::now);
            // An operator's change takes priority.
            let Ok(_turn) = self.changing.try_lock() else { continue };
            let members = self.stored_membership();
            let failed = match self.next_step(&members, settings, led_since).await {
                Some(step) => self.make(step, &members).await,
                None => self.raise_level(&members).await,
            };
            let todo = "check that all members are reachable and have disk space; the leader retries \
                 automatically";
            let problem = failed.map(|what| Problem::new(what, todo));
            self.problems.set(About::Change, problem, TRIED);
        }
    }

    /// Executes a step. Returns an error message if it failed.
    async fn make(&self, step: Step, members: &StoredMembership) -> Option<String> {
        let Step { change, text, gone } = step;
        let done = self.commit(change, false, members, text.clone()).await;
        self.retire(&done, gone.into_iter().collect()).await;
        match done {
            ChangeOutcome::Refused(why) | ChangeOutcome::Failed(why) => {
                Some(format!("membership change failed (intended result: {text}): {why}"))
            }
            ChangeOutcome::Made(_) | ChangeOutcome::Moved => None,
        }
    }

    async fn next_step(
        &self,
        members: &StoredMembership,
        settings: Tending,
        led_since: Instant,
    ) -> Option<Step> {
        if members.membership().get_joint_config().len() > 1 {
            let nobody = ChangeMembers::AddVoterIds(BTreeSet::new());
            return Some(Step::new(
                nobody,
                "completed an interrupted membership change".to_owned(),
            ));
        }
        if let Some(step) = self.follow_moved(members).await {
            return Some(step);
        }
        let voters: BTreeSet<_> = members.membership().voter_ids().collect();
        let learners = members.membership().nodes().filter(|(id, _)| !voters.contains(id));
        for (id, member) in learners {
            if member.stays_learner || !self.is_caught_up(*id) || self.is_silent(*id) {
                continue;
            }
            let place = voters.iter().copied().find(|voter| {
                members.membership().get_node(voter).is_some_and(|held| held.peer == member.peer)
            });
            let step = match place {
                None => self.promotion(*id, &voters),
                Some(old) if settings.auto_replace => {
                    let silence = self.silence(old).min(led_since.elapsed());
                    if silence < settings.replace_after {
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
    async fn follow_moved(&self, members: &StoredMembership) -> Option<Step> {
        for (id, held) in members.membership().nodes() {
            let told = if *id == self.id {
                self.myself.me.clone()
            } else {
                match self.peers.met.member(*id) {
                    Some((told, _)) if !told.peer.is_empty() => told,
                    _ => continue,
                }
            };
            let told = Member { stays_learner: held.stays_learner, ..told };
            if told == *held {
                continue;
            }
            let is_there = *id == self.id
                || self.hello(&told.peer).await.is_ok_and(|reply| reply.node_id == *id);
            if is_there {
                // A membership restored from a backup has no addresses.
                let text = if held.peer.is_empty() {
                    format!("set the address of {id:016x} to {told}")
                } else {
                    format!("{id:016x} moved from {held} to {told}")
                };
                let change = ChangeMembers::SetNodes(BTreeMap::from([(*id, told)]));
                return Some(Step::new(change, text));
            }
        }
        None
    }

    fn promotion(&self, id: NodeId, voters: &BTreeSet<NodeId>) -> Option<Step> {
        let live = voters.iter().filter(|voter| !self.is_silent(**voter)).count() + 1;
        (live > voters.len().div_ceil(2)).then(|| {
            let text = format!("promoted learner {id:016x} to voter");
            Step::new(ChangeMembers::AddVoterIds(BTreeSet::from([id])), text)
        })
    }

    /// Returns a step that replaces a voter, but only if all other voters are reachable and caught
    /// up. Two of three voters are never replaced automatically.
    fn replacement(&self, old: NodeId, new: NodeId, voters: &BTreeSet<NodeId>) -> Option<Step> {
        let others_are_well = voters.iter().filter(|voter| **voter != old).all(|voter| {
            *voter == self.id || (!self.is_silent(*voter) && self.is_caught_up(*voter))
        });
        others_are_well.then(|| {
            let change = ChangeMembers::Batch(vec![
                ChangeMembers::AddVoterIds(BTreeSet::from([new])),
                ChangeMembers::RemoveVoters(BTreeSet::from([old])),
            ]);
            let text = format!("replaced voter {old:016x}, which lost its data, with {new:016x}");
            Step { change, text, gone: Some(old) }
        })
    }

    /// Raises the cluster's feature level to the highest one that all members support. Returns an
    /// error message if that fails.
    async fn raise_level(&self, members: &StoredMembership) -> Option<String> {
        let common = self.common_level(members.membership().nodes().map(|(id, _)| *id));
        if common <= self.feature_level() {
            return None;
        }
        let is_new = self.applied.store.has_just_begun() && self.is_made_lately().await;
        let raise = if is_new && common >= ACCESS_LEVEL {
            Command::Found { level: common }
        } else {
            Command::Raise { level: common }
        };
        match self.propose(raise, Instant::now() + RAISE_LIMIT).await {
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
    pub(crate) async fn is_made_lately(&self) -> bool {
        self.identity.lock().await.made_at() >= ACCESS_LEVEL
    }

    /// Returns the highest feature level that all `nodes` support. A node without a handshake
    /// counts as level 1.
    fn common_level(&self, nodes: impl Iterator<Item = NodeId>) -> u32 {
        let level = |id| {
            if id == self.id {
                FEATURE_LEVEL
            } else {
                self.peers.met.member(id).map_or(1, |met| met.1)
            }
        };
        nodes.map(level).min().unwrap_or(1)
    }

    /// Waits until the cluster has committed a feature level, unless a member is known not to
    /// support it. A new cluster raises its level shortly after all handshakes complete.
    pub(crate) async fn reach_level(&self, wanted: u32, deadline: Instant) -> bool {
        let progress = &self.applied.progress;
        while self.feature_level() < wanted {
            let members = self.peers.others().into_iter();
            let mut met = members.filter_map(|(id, ..)| self.peers.met.member(id));
            if met.any(|(_, level)| level < wanted) {
                return false;
            }
            let next = Revision(progress.applied().0 + 1);
            if self.feature_level() < wanted
                && tokio::time::timeout_at(deadline, progress.reached(next)).await.is_err()
            {
                return false;
            }
        }
        true
    }

    /// Returns the cluster's committed feature level, which every member supports. At least 1.
    pub(crate) fn feature_level(&self) -> u32 {
        self.applied.store.feature_level().max(1)
    }
}
