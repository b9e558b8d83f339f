//! Builds the one transaction that records a change to a rollout, with its effects and its event.

use quorate_core::command::{ExpectedPolicy, Transaction};
use quorate_core::model::kv::{KvOp, Precondition};
use quorate_core::store::State;

use super::address_phrase::AddressPhrase;
use super::effects::{RolloutContents, needs_contents};
use super::error::RolloutError;
use super::gates::baseline::StepBaseline;
use super::gates::report::GateCode;
use super::progress::{PauseReason, RolloutState, Transition};
use super::record::{
    Approval, PlannedOperation, Rollout, RolloutCause, RolloutWaiver, TimelineEntry,
};
use super::selection::StepSelection;
use super::storage::{self, RolloutPhase, StoredRollout};
use super::{access, unstaged};
use crate::domain::config::applied::AppliedWrite;
use crate::domain::events::ring::{self, NewEvent};
use crate::domain::operation::kv;
use crate::domain::policy::{ended_periods, freeze_end};

/// Maximum length of a rollout's timeline. The oldest entries after the first are dropped.
const MAX_TIMELINE_ENTRIES: usize = 100;

/// Maximum number of clients that a rollback lists as needing a restart.
pub(super) const MAX_REACHED: usize = 100;

/// A change that the controller has decided on.
#[derive(Debug, Default)]
pub(super) struct DecidedTransition {
    pub(super) transition: Option<Transition>,
    pub(super) cause: Option<RolloutCause>,
    /// The baseline of a newly selected cohort.
    pub(super) baseline: Option<StepBaseline>,
    /// The new value of [`Rollout::selected`].
    pub(super) selected: Option<Vec<String>>,
    /// The timeline's text about the selection or the completion.
    pub(super) detail: String,
    /// The bad measurements to add to the timeline.
    pub(super) notes: Vec<String>,
    /// See [`RolloutUpdate::reached`].
    pub(super) reached: Vec<String>,
    pub(super) added_keys: Option<usize>,
    /// The new value of [`Rollout::unrecovered`].
    pub(super) unrecovered: Option<Vec<String>>,
}

impl DecidedTransition {
    pub(super) fn new(transition: Transition, cause: Option<RolloutCause>) -> Self {
        Self { transition: Some(transition), cause, ..Self::default() }
    }

    /// Returns the transition to a selection for `step`, which is the current or the next step.
    /// Returns `None` if the current step still has no clients.
    pub(super) fn select(rollout: &Rollout, step: usize, selection: StepSelection) -> Option<Self> {
        let StepSelection { cohort, selected, baseline, listeners } = selection;
        let mut detail = String::new();
        let transition = if step > rollout.progress.step {
            detail = format!("Client addresses in the cohort: {}.", cohort.clients);
            if listeners > cohort.clients {
                detail += &format!(" They are shared by {listeners} clients.");
            }
            Transition::Step(cohort)
        } else if cohort.clients > 0 {
            Transition::Reselect(cohort)
        } else {
            return None;
        };
        let baseline = Some(baseline);
        let selected = Some(selected);
        Some(Self { baseline, selected, detail, ..Self::new(transition, None) })
    }
}

/// A change to a rollout that has not been proposed yet.
#[derive(Debug)]
pub(super) struct RolloutUpdate<'a> {
    before: &'a StoredRollout,
    pub(super) after: Rollout,
    /// The user who makes the change. Empty for the controller.
    user: &'a str,
    event: Option<NewEvent>,
    pub(super) baseline: Option<StepBaseline>,
    /// The first clients that have received the new content, in case of a rollback.
    pub(super) reached: Vec<String>,
    /// The approval that the update adds, and whether its reviewer waives the steps.
    pub(super) approval: Option<Approval>,
    pub(super) skips_steps: bool,
    /// See [`DecidedTransition::detail`].
    detail: String,
}

fn append(rollout: &mut Rollout, entry: TimelineEntry) {
    if rollout.timeline.len() >= MAX_TIMELINE_ENTRIES {
        rollout.timeline.remove(1);
    }
    rollout.timeline.push(entry);
}

/// Appends an entry to a rollout's timeline, and returns the event `rollout.<kind>` for it.
pub(super) fn record_event(rollout: &mut Rollout, entry: TimelineEntry, kind: &str) -> NewEvent {
    let event = NewEvent {
        kind: format!("rollout.{kind}"),
        actor: entry.user.clone(),
        namespace: rollout.namespace.clone(),
        rollout: Some(rollout.id),
        keys: rollout.keys(),
        step: entry.step.and_then(|step| u32::try_from(step).ok()),
        reason: Some(entry.message.clone()).filter(|message| !message.is_empty()),
    };
    append(rollout, entry);
    event
}

impl<'a> RolloutUpdate<'a> {
    /// Starts an update that `user` makes at the Unix time `date`.
    pub(super) fn new(before: &'a StoredRollout, user: &'a str, date: u64) -> Self {
        let after = Rollout { updated: date, ..before.rollout.clone() };
        Self {
            before,
            after,
            user,
            event: None,
            baseline: None,
            reached: Vec::new(),
            approval: None,
            skips_steps: false,
            detail: String::new(),
        }
    }

    /// Makes the controller's change. Returns `None` if the rollout's state does not allow it.
    pub(super) fn decided(mut self, decided: DecidedTransition) -> Option<Self> {
        for note in decided.notes {
            self.note("measurement", note);
        }
        self.baseline = decided.baseline;
        self.reached = decided.reached;
        self.detail = decided.detail;
        self.after.added_keys = decided.added_keys.unwrap_or(self.after.added_keys);
        if let Some(selected) = decided.selected {
            self.after.selected = selected;
        }
        if let Some(transition) = decided.transition {
            return self.transition(transition, decided.cause);
        }
        if let Some(clients) = decided.unrecovered {
            let (name, message) = if clients.is_empty() {
                ("recovered", "The reached clients are healthy or have stopped.".to_owned())
            } else {
                (
                    "unrecovered",
                    format!("These clients {}", AddressPhrase::UNHEALTHY.list(&clients)),
                )
            };
            self.record_transition(name, name, message);
            self.after.unrecovered = Some(clients);
        } else if let Some(cause) = decided.cause {
            self.record_transition("stalled", "stalled", cause.message.clone());
            self.after.cause = Some(cause);
        }
        Some(self)
    }

    fn entry(&self, name: &str, message: String) -> TimelineEntry {
        let event = name.to_owned();
        let user = self.user.to_owned();
        TimelineEntry { time: self.after.updated, event, user, step: self.after.step(), message }
    }

    /// Records `name` in the timeline only.
    pub(super) fn note(&mut self, name: &str, message: String) {
        let entry = self.entry(name, message);
        append(&mut self.after, entry);
    }

    /// Records `name` in the timeline, and as the event `rollout.<kind>`.
    pub(super) fn record_transition(&mut self, name: &str, kind: &str, message: String) {
        let entry = self.entry(name, message);
        self.event = Some(record_event(&mut self.after, entry, kind));
    }

    /// Appends the clients that may need a restart to the message of a rollback or revert.
    pub(super) fn advise_restart(&self, message: &mut String) {
        let reason = match self.after.added_keys {
            _ if self.reached.is_empty() => return,
            0 => "These clients received the change and".to_owned(),
            count => format!(
                "The rollback removes {count} key{}. Spring and other frameworks can keep a removed \
                 value, so these clients",
                if count == 1 { "" } else { "s" }
            ),
        };
        let period = if message.ends_with('.') { "" } else { "." };
        *message += &format!("{period} {reason} {}", AddressPhrase::RESTART.list(&self.reached));
    }

    /// Records the check that a person overrules by resuming a paused rollout.
    fn waive(&mut self) {
        let gate = self.before.rollout.cause.as_ref().and_then(|cause| cause.gate.as_ref());
        self.after.waivers.extend(gate.and_then(|gate| {
            let is_shared = gate.code == GateCode::EmptyCohort && gate.hold;
            let is_unheard = gate.code == GateCode::NoListeners;
            let shared = is_shared.then_some(RolloutWaiver::SharedAddress);
            shared.or(is_unheard.then_some(RolloutWaiver::NoListeners))
        }));
    }

    /// Makes a transition. Returns `None` if the rollout's state does not allow it.
    pub(super) fn transition(
        mut self,
        transition: Transition,
        mut cause: Option<RolloutCause>,
    ) -> Option<Self> {
        let before = self.after.progress;
        let date = self.after.updated;
        let steps = &self.after.strategy.steps;
        let progress = before.after(transition, steps.len())?;
        let bake_ms = steps.get(progress.step.wrapping_sub(1)).map_or(0, |step| step.bake_ms);
        self.after.progress = progress;
        self.after.bake_ends = progress.baking_since.map(|_| date.saturating_add(bake_ms));
        self.after.had_clients |= before.cohort.clients > 0;
        // A reviewer's waiver outlasts the start, unless the first step finds clients.
        if before.state != RolloutState::Pending || progress.cohort.clients > 0 {
            self.after.waivers.remove(&RolloutWaiver::NoListeners);
        }
        if let Some(cause) = cause.as_mut().filter(|_| progress.state == RolloutState::RolledBack) {
            self.advise_restart(&mut cause.message);
            cause.restart_addresses = std::mem::take(&mut self.reached);
        }
        let detail = std::mem::take(&mut self.detail);
        let message = cause.as_ref().map_or(&detail, |cause| &cause.message).clone();
        self.after.cause = cause;
        let state = progress.state.as_str();
        match transition {
            Transition::Step(_) => {
                self.after.step_started = Some(date);
                let name = if before.state == RolloutState::Pending { state } else { "step" };
                self.record_transition(name, name, detail);
            }
            Transition::Reselect(_) if !detail.is_empty() => self.note("reselected", detail),
            Transition::Reselect(_) | Transition::StartBake(_) => {}
            Transition::Pause(_) => self.record_transition(state, state, message),
            Transition::Resume { .. } => {
                // Only a person who has seen the gate's finding accepts the stops so far.
                let is_accepted = before.pause == Some(PauseReason::GateUnknown)
                    || before.cluster != progress.cluster;
                if is_accepted && progress.state.is_active() {
                    self.baseline = Some(StepBaseline::default());
                }
                self.waive();
                self.record_transition("resumed", state, message);
            }
            Transition::End(_) => {
                self.after.ended = Some(date);
                self.after.selected = Vec::new();
                self.after.applied = Vec::new();
                self.record_transition(state, state, message);
            }
        }
        Some(self)
    }

    /// Returns the transaction. It expects the record that the update is based on, so of two
    /// concurrent updates only one succeeds. `state` is the state on which it was decided.
    ///
    /// # Errors
    /// [`RolloutError::Unreadable`] if the transition publishes contents that are missing.
    pub(super) fn into_transaction(mut self, state: &State) -> Result<Transaction, RolloutError> {
        let before = &self.before.rollout.progress;
        let after = &self.after.progress;
        let id = self.after.id;
        let keys = self.after.updated_keys();
        let publishes = needs_contents(before.state, after.state);
        let items = if publishes { storage::contents(state, id) } else { Some(Vec::new()) };
        let (items, others) =
            unstaged::split(&self.after, items.ok_or(RolloutError::Unreadable(id))?);
        let steps = &self.after.strategy.steps;
        let selected = [&*self.before.rollout.selected, &self.after.selected];
        let contents = RolloutContents { id, steps, keys: &keys, selected, items: &items };
        let mut transaction = contents.transaction(before, after);
        if publishes {
            transaction.expected = self.after.base_revisions();
        }
        unstaged::extend(&mut transaction, &self.after, before.state, others, self.user);
        // An abort or rollback does not depend on the policy, but apply requires its revision in
        // order to remove the created configs.
        if publishes || !after.state.has_ended() || !transaction.changes.is_empty() {
            transaction.policies.push(expected_policy(state, &self.after.namespace));
        }
        if publishes
            && before.state.is_active()
            && !self.after.keys_with(PlannedOperation::Create).is_empty()
        {
            self.after.creation_revision = Some(self.before.phase_revision.0);
        }
        // A revision has only one event, and the end of a freeze is the more specific one.
        if let Some(event) = self.event.as_mut().filter(|_| publishes && self.after.ends_freeze) {
            event.kind = freeze_end::EVENT.to_owned();
            event.actor.clone_from(&self.after.author);
            event.reason = Some(self.after.reason.clone()).filter(|reason| !reason.is_empty());
        }
        let was_pending = before.state == RolloutState::Pending;
        let is_pending = after.state == RolloutState::Pending;
        if was_pending {
            self.settle_approvals(state);
        }
        transaction.kv = self.record_writes(state.header().cluster.feature_level);
        if publishes && self.after.progress.state == RolloutState::Completed {
            transaction.kv.extend(self.before.rollout.applied.iter().map(AppliedWrite::to_kv));
        }
        if publishes {
            let Rollout { namespace, ended_periods: periods, updated, .. } = &self.after;
            transaction.kv.extend(ended_periods::add(state, namespace, periods, *updated));
        }
        if was_pending && (publishes || is_pending) {
            transaction.kv.extend(access::preconditions(state, &self.after));
        }
        transaction.kv.extend(self.event.map(ring::append));
        Ok(transaction)
    }

    /// Drops the approvals of a pending rollout that can never count again, and adds the new one.
    fn settle_approvals(&mut self, state: &State) {
        let before = &self.before.rollout;
        let kept = if self.after.progress.state == RolloutState::Pending {
            access::retained_approvals(state, before)
        } else {
            access::counted_approvals(state, before)
        };
        // The record does not say who waived the steps, so it may be a dropped reviewer.
        if kept.len() < before.approvals.len() {
            self.after.waivers.remove(&RolloutWaiver::NoListeners);
        }
        self.after.approvals = kept.into_iter().cloned().collect();
        if let Some(approval) = self.approval.take() {
            // A reviewer has one approval, even if the earlier one does not count now.
            self.after.approvals.retain(|it| it.person.id != approval.person.id);
            self.after.approvals.push(approval);
            self.after.waivers.extend(self.skips_steps.then_some(RolloutWaiver::NoListeners));
        }
    }

    fn record_writes(&self, feature_level: u32) -> Vec<KvOp> {
        let id = self.after.id;
        let state = self.after.progress.state;
        let revision = self.before.revision;
        let from = RolloutPhase::from_state(self.before.rollout.progress.state);
        let to = RolloutPhase::from_state(state);
        let mut writes = if from == to {
            vec![kv::put(to.key(id), &self.after, Some(revision))]
        } else {
            let precondition = Precondition::Written(revision);
            let removal = KvOp { precondition, ..storage::delete(from.key(id)) };
            vec![removal, kv::put(to.key(id), &self.after, None)]
        };
        if let Some(baseline) = &self.baseline {
            let write = kv::put(storage::baseline_key(id), baseline, None);
            writes.push(KvOp { precondition: Precondition::Any, ..write });
        }
        if state.has_ended() {
            writes.push(storage::delete(storage::baseline_key(id)));
        }
        if state.has_ended() && !storage::keeps_contents(state, feature_level) {
            writes.push(storage::delete(storage::contents_key(id)));
        }
        writes
    }
}

/// Returns the precondition that a namespace's policy is still the one in `state`.
pub(super) fn expected_policy(state: &State, namespace: &str) -> ExpectedPolicy {
    ExpectedPolicy { namespace: namespace.to_owned(), revision: state.policy_revision(namespace) }
}
