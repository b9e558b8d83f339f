//! The actions that users take on an existing rollout, and the permission that each needs.

use quorate_core::command::{ChangeItem, Command, ExpectedRevision, Remove, WriteSource};
use quorate_core::key::GroupKey;
use quorate_core::model::policy::is_policy_key;
use quorate_core::store::State;
use quorate_core::time::Revision;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::access::{counted_approvals, is_own_proposal};
use super::decision::StartDecision;
use super::decision_context::{decision_context, outdated_reason, start_decision};
use super::error::RolloutError;
use super::progress::{PauseReason, RolloutState, Transition};
use super::record::{
    Approval, CauseCode, PlannedChange, PlannedOperation, Rollout, RolloutCause, RolloutWaiver,
    UserAndTime,
};
use super::status::RolloutStatus;
use super::storage::{self, StoredRollout};
use super::update::{MAX_REACHED, RolloutUpdate, expected_policy};
use crate::auth::{Action, Administer, Allowed, Caller, Review, Write};
use crate::domain::config::rollback::{self, RollbackTarget, UndoOptions};
use crate::domain::operation::error::{OperationError, Subject};
use crate::domain::operation::propose::{
    WriteMode, compare_and_set, predict_reply, reply_to_result,
};
use crate::domain::operation::query_snapshot::QuerySnapshot;
use crate::domain::policy::stored::NamespacePolicy;
use crate::domain::policy::strategy::gate_spec::GateSpec;
use crate::domain::policy::strategy::timing::REVERT_WINDOW_HOURS;
use crate::domain::rollout::redelivery::listening_addresses;

/// Maximum number of approvals that a record stores.
const MAX_APPROVALS: usize = 100;

/// An action on an existing rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "RolloutActionKind"))]
pub enum RolloutAction {
    Approve,
    Reject,
    Pause,
    Resume,
    /// Cancels a pending rollout, or rolls back one that has started.
    Abort,
    /// Restores the configs as they were before a completed rollout.
    Revert,
    /// Skips the remaining steps.
    Promote,
}

impl RolloutAction {
    const ALL: [Self; 7] = [
        Self::Approve,
        Self::Reject,
        Self::Pause,
        Self::Resume,
        Self::Abort,
        Self::Revert,
        Self::Promote,
    ];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Approve => "approve",
            Self::Reject => "reject",
            Self::Pause => "pause",
            Self::Resume => "resume",
            Self::Abort => "abort",
            Self::Revert => "revert",
            Self::Promote => "promote",
        }
    }
}

/// A caller's view of the cluster, in which it takes actions.
#[derive(Clone, Copy)]
pub(crate) struct ActionContext<'a> {
    pub(crate) node: &'a Node,
    pub(crate) state: &'a State,
    pub(crate) caller: &'a Caller,
}

impl<'c> ActionContext<'c> {
    pub(crate) const fn new(
        node: &'c Node,
        snapshot: &'c QuerySnapshot,
        caller: &'c Caller,
    ) -> Self {
        Self { node, state: &snapshot.state, caller }
    }

    /// Calls `read` with the caller's view of this node's current state.
    pub(crate) fn with_current<T>(
        node: &Node,
        caller: &Caller,
        read: impl FnOnce(ActionContext<'_>) -> T,
    ) -> T {
        read(ActionContext { node, state: &node.store().snapshot(), caller })
    }

    /// Returns a rollout. Access is not checked here.
    ///
    /// # Errors
    /// [`RolloutError::NotFound`].
    pub(crate) fn find(self, id: u64) -> Result<StoredRollout, RolloutError> {
        StoredRollout::find(self.state, id).ok_or(RolloutError::NotFound(id))
    }

    /// Returns the actions that the caller may take on a rollout now.
    pub(crate) fn available(self, stored: &StoredRollout) -> Vec<RolloutAction> {
        let source = WriteSource::default();
        let is_available = |action: &RolloutAction| {
            self.is_permitted(*action, &stored.rollout)
                && matches!(self.plan(*action, stored, &source, &[]), Ok(Some(_)))
        };
        RolloutAction::ALL.into_iter().filter(is_available).collect()
    }

    /// Returns whether the caller has the permission that an action needs.
    pub(super) fn is_permitted(self, action: RolloutAction, rollout: &Rollout) -> bool {
        let permission = self.permission(action, rollout);
        rollout.is_granted_by_name(self.caller, permission)
            || self.withdraws_proposal(action, rollout)
            || rollout.keys().iter().all(|key| self.caller.can(key, permission))
    }

    /// Returns whether the action is the only one that the author of a proposal may take without `a`.
    fn withdraws_proposal(self, action: RolloutAction, rollout: &Rollout) -> bool {
        action == RolloutAction::Abort && is_own_proposal(self.state, rollout, self.caller)
    }

    /// Returns whether a pending rollout waits only for its external gates.
    fn awaits_first_check(self, rollout: &Rollout) -> bool {
        rollout.progress.state == RolloutState::Pending
            && rollout.strategy.gates.iter().any(GateSpec::is_external)
            && !rollout.waivers.contains(&RolloutWaiver::FirstCheck)
            && start_decision(self.node, self.state, rollout) == StartDecision::Start
    }

    /// Returns the permission that an action needs on each of the rollout's keys.
    fn permission(self, action: RolloutAction, rollout: &Rollout) -> Action {
        let skips_required_steps = || {
            let policy = NamespacePolicy::load(self.state, &rollout.namespace);
            let required = policy.requirements(&rollout.keys(), rollout.updated);
            !required.is_ok_and(|required| required.strategy.is_none())
        };
        match action {
            RolloutAction::Approve | RolloutAction::Reject => Action::Review,
            RolloutAction::Promote if skips_required_steps() => Action::Administer,
            RolloutAction::Resume if self.awaits_first_check(rollout) => Action::Administer,
            RolloutAction::Promote
            | RolloutAction::Pause
            | RolloutAction::Resume
            | RolloutAction::Abort
            | RolloutAction::Revert => Action::Write,
        }
    }

    fn authorize(self, action: RolloutAction, rollout: &Rollout) -> Result<(), RolloutError> {
        let permission = self.permission(action, rollout);
        let keys = rollout.keys();
        if rollout.is_granted_by_name(self.caller, permission)
            || self.withdraws_proposal(action, rollout)
        {
            return Ok(());
        }
        if permission == Action::Review {
            // A reviewer also needs permission to view the changes.
            for key in &keys {
                self.caller.authorize_masked(key.clone())?;
            }
            self.caller.authorize_all::<Review, _>(keys)?;
        } else if permission == Action::Administer {
            let allowed = self.caller.authorize_all::<Administer, _>(keys);
            allowed.map_err(|denied| RolloutError::Denied(denied.redacted_administer()))?;
        } else if keys.iter().all(|key| self.caller.can_list_masked(key)) {
            // The caller can see the keys, so name the one that is denied, and its permission.
            self.caller.authorize_all::<Write, _>(keys).map_err(RolloutError::Denied)?;
        } else {
            self.caller.authorize_all::<Write, _>(keys)?;
        }
        Ok(())
    }

    /// Returns the update that an action makes, or `None` if it has already been made.
    pub(super) fn plan<'a>(
        self,
        action: RolloutAction,
        stored: &'a StoredRollout,
        source: &'a WriteSource,
        reached: &[String],
    ) -> Result<Option<RolloutUpdate<'a>>, RolloutError> {
        let rollout = &stored.rollout;
        let state = rollout.progress.state;
        let reject =
            |reason| RolloutError::State { action: action.as_str(), id: rollout.id, reason };
        let wrong_state = || reject(format!("its state is {state}"));
        let context = decision_context(self.node, self.state, rollout);
        let mut update = RolloutUpdate::new(stored, &source.user, context.date);
        update.reached = reached.to_vec();
        let cause = |code, verb: &str| Some(RolloutCause::new(code, describe(verb, source)));
        let (transition, cause) = match action {
            RolloutAction::Approve => {
                let person = self.caller.as_reviewer(rollout.person.as_ref())?;
                let counted = counted_approvals(self.state, rollout);
                let is_by_administrator = rollout.is_proposal
                    && state == RolloutState::Pending
                    && rollout.is_administered_by(self.caller);
                // A reviewer who has gained `a` since approving can approve again.
                let is_repeated = |it: &&Approval| {
                    it.person.id == person.id && (it.is_by_administrator || !is_by_administrator)
                };
                if counted.iter().any(is_repeated) {
                    return Ok(None);
                }
                if state != RolloutState::Pending {
                    return Err(wrong_state());
                }
                if let Some(reason) = outdated_reason(self.state, rollout) {
                    return Err(reject(reason));
                }
                if rollout.approvals.len() >= MAX_APPROVALS {
                    return Err(reject(format!("it already has {MAX_APPROVALS} approvals")));
                }
                update.approval =
                    Some(Approval { person, time: context.date, is_by_administrator });
                update.record_transition("approved", "approved", source.note.clone());
                return Ok(Some(update));
            }
            RolloutAction::Revert => {
                revert_obstacle(self.state, stored, context.date)
                    .map(reject)
                    .map_or(Ok(()), Err)?;
                let user = source.user.clone();
                let time = context.date;
                update.after.reverted = Some(UserAndTime { user, time });
                let mut note = if reached.is_empty() {
                    source.note.clone()
                } else {
                    describe("Reverted", source)
                };
                update.advise_restart(&mut note);
                update.record_transition("reverted", "reverted", note);
                return Ok(Some(update));
            }
            RolloutAction::Resume if self.awaits_first_check(rollout) => {
                update.after.waivers.insert(RolloutWaiver::FirstCheck);
                update.after.cause = None;
                update.note("resumed", describe("The gates' first check was waived", source));
                return Ok(Some(update));
            }
            RolloutAction::Resume | RolloutAction::Promote
                if context.is_frozen && state.is_active() =>
            {
                return Err(reject("the namespace is frozen; wait, or abort it".to_owned()));
            }
            RolloutAction::Promote if !state.is_active() => return Err(wrong_state()),
            RolloutAction::Promote => {
                (Transition::End(RolloutState::Completed), cause(CauseCode::Promoted, "Promoted"))
            }
            RolloutAction::Resume => (Transition::Resume { cluster: context.cluster }, None),
            RolloutAction::Pause => {
                (Transition::Pause(PauseReason::User), cause(CauseCode::User, "Paused"))
            }
            RolloutAction::Reject => {
                self.caller.as_reviewer(rollout.person.as_ref())?;
                (Transition::End(RolloutState::Rejected), cause(CauseCode::Rejected, "Rejected"))
            }
            RolloutAction::Abort => {
                let has_started = state.is_active();
                let end =
                    if has_started { RolloutState::RolledBack } else { RolloutState::Cancelled };
                (Transition::End(end), cause(CauseCode::Aborted, "Aborted"))
            }
        };
        update.transition(transition, cause).map(Some).ok_or_else(wrong_state)
    }
}

/// Returns a sentence such as `Aborted by alice: wrong port.`
fn describe(verb: &str, WriteSource { user, note, .. }: &WriteSource) -> String {
    let user = if user.is_empty() { "a user" } else { user };
    if note.is_empty() { format!("{verb} by {user}.") } else { format!("{verb} by {user}: {note}") }
}

/// Returns the clients to which a rollout has sent its content.
async fn reached_clients(node: &Node, status: &RolloutStatus, id: u64) -> Vec<String> {
    let state = node.store().snapshot();
    let Some(stored) = StoredRollout::find(&state, id) else { return Vec::new() };
    if stored.completed_revision().is_some() {
        return listening_addresses(node, stored.rollout.updated_keys()).await;
    }
    let live = status.gates(node, &stored.rollout).await;
    if !live.cohort.is_empty() {
        return live.cohort;
    }
    storage::baseline(&state, id).cohort().take(MAX_REACHED).cloned().collect()
}

/// Returns the reason a rollout cannot be reverted, if there is one.
fn revert_obstacle(state: &State, stored: &StoredRollout, date: u64) -> Option<String> {
    const NEW_CHANGE: &str = "publish the previous content as a new change";
    let rollout = &stored.rollout;
    if stored.completed_revision().is_none() {
        let state = rollout.progress.state;
        let abort = format!("; to stop it, run `quorate rollout abort {}`", rollout.id);
        let advice = if state.has_ended() { "" } else { &abort };
        return Some(format!("its state is {state}, not completed{advice}"));
    }
    let age_ms = date.saturating_sub(rollout.ended.unwrap_or_default());
    let has_changed = |(key, change): &(&GroupKey, &PlannedChange)| {
        let published = stored.published_revision(change);
        match state.config(key) {
            Some(entry) => Some(entry.modify_revision()) != published,
            None => change.operation == PlannedOperation::Update,
        }
    };
    let keys = rollout.keys();
    if rollout.reverted.is_some() {
        Some("it has already been reverted".to_owned())
    } else if keys.iter().any(is_policy_key) {
        // Otherwise one person could undo an approved policy.
        Some(format!("it changed the namespace's policy; {NEW_CHANGE}"))
    } else if age_ms > REVERT_WINDOW_HOURS * 60 * 60 * 1000 {
        Some(format!("it completed more than {REVERT_WINDOW_HOURS} hours ago; {NEW_CHANGE}"))
    } else {
        let changed = keys.iter().zip(&rollout.changes).find(has_changed)?.0.parts().join("/");
        Some(format!("config {changed} has changed since; {NEW_CHANGE}"))
    }
}

/// A user's request for an action.
pub(crate) struct ActionRequest<'a> {
    pub(crate) id: u64,
    pub(crate) action: RolloutAction,
    pub(crate) caller: &'a Caller,
    /// The user, with the reason for the action as the note.
    pub(crate) source: WriteSource,
    /// Whether an approval lets the rollout complete at its start if it has no listeners.
    pub(crate) skips_steps: bool,
    /// For a revert, as in [`UndoOptions`].
    pub(crate) keeps_gray_withdrawn: bool,
}

/// Authorizes and takes an action. Returns the revision that has its result.
///
/// # Errors
/// [`RolloutError`]. Nothing changes, unless the error reports an unknown outcome.
pub(crate) async fn take_action(
    node: &Node,
    status: &RolloutStatus,
    request: &ActionRequest<'_>,
    mode: WriteMode,
    deadline: Instant,
) -> Result<Revision, RolloutError> {
    let &ActionRequest { id, action, caller, ref source, skips_steps, .. } = request;
    if skips_steps && action != RolloutAction::Approve {
        return Err(RolloutError::invalid("skipSteps", "applies only to an approval"));
    }
    // Catch up with the leader, so that an outdated record does not reject the action.
    node.read_barrier(deadline).await.map_err(OperationError::Read)?;
    let inverse = match action {
        RolloutAction::Revert => inverse_changes(node, request, deadline).await?,
        RolloutAction::Approve
        | RolloutAction::Reject
        | RolloutAction::Pause
        | RolloutAction::Resume
        | RolloutAction::Abort
        | RolloutAction::Promote => Vec::new(),
    };
    let is_undo =
        matches!(action, RolloutAction::Abort | RolloutAction::Revert) && mode == WriteMode::Commit;
    let started = Instant::now();
    let reached = if is_undo { reached_clients(node, status, id).await } else { Vec::new() };
    // A silent node must not use up the time for the write.
    let deadline = deadline + started.elapsed();
    let decide = |state: &State| -> Result<_, RolloutError> {
        let context = ActionContext { node, state, caller };
        let stored = context.find(id)?;
        context.authorize(action, &stored.rollout)?;
        let Some(mut update) = context.plan(action, &stored, source, &reached)? else {
            let Rollout { waivers, progress, .. } = &stored.rollout;
            let is_settled =
                progress.state.has_ended() || waivers.contains(&RolloutWaiver::NoListeners);
            if skips_steps && !is_settled {
                let reason = "you have already approved it, and its steps apply".to_owned();
                return Err(RolloutError::State { action: action.as_str(), id, reason });
            }
            return Ok((None, None));
        };
        update.skips_steps = skips_steps;
        let after = update.after.clone();
        let mut transaction = update.into_transaction(state)?;
        if action == RolloutAction::Revert {
            let current = |key: GroupKey| {
                let revision = state.config(&key).map(|entry| entry.modify_revision());
                ExpectedRevision { key, revision }
            };
            transaction.policies = vec![expected_policy(state, &after.namespace)];
            transaction.expected = after.keys().into_iter().map(current).collect();
            transaction.changes.clone_from(&inverse);
        }
        let command = Command::Transaction(Box::new(transaction));
        if mode == WriteMode::DryRun {
            let subject = Subject::Rollout(id);
            reply_to_result(predict_reply(node, &subject, &command)?, subject)?;
            return Ok((None, None));
        }
        Ok((Some(command), Some((stored.rollout, after))))
    };
    let (update, revision) = compare_and_set(node, Subject::Rollout(id), deadline, decide).await?;
    if let Some((before, after)) = update {
        status.record_update(&before, &after);
    }
    Ok(revision)
}

/// Returns the changes that undo a completed rollout, from the history. They skip the policy and
/// validation, because nothing may block a recovery.
pub(super) async fn inverse_changes(
    node: &Node,
    request: &ActionRequest<'_>,
    deadline: Instant,
) -> Result<Vec<ChangeItem>, RolloutError> {
    let &ActionRequest { id, action, caller, ref source, keeps_gray_withdrawn, .. } = request;
    let state = node.store().snapshot();
    let context = ActionContext { node, state: &state, caller };
    let stored = context.find(id)?;
    context.authorize(action, &stored.rollout)?;
    context.plan(action, &stored, source, &[])?;
    let target = RollbackTarget::Revision(stored.phase_revision);
    let records = rollback::find(node, target, deadline).await?;
    let records = if stored.rollout.is_granted_by_name(caller, Action::Write) {
        Allowed::unchecked(records)
    } else {
        caller.authorize_all(records)?
    };
    let reject = |reason: &str| RolloutError::State {
        action: action.as_str(),
        id,
        reason: format!("{reason}; publish the previous content as a new change"),
    };
    let options = UndoOptions { target, force: false, skipped: 0, keeps_gray_withdrawn, source };
    match rollback::build(node, records, options).await {
        Ok(mut items) => {
            // A staged rollout creates configs at its start, so its last revision lacks them.
            if stored.rollout.creation_revision.is_some() {
                let created = stored.rollout.keys_with(PlannedOperation::Create);
                let remove = |key| ChangeItem::Remove(Remove::new(key, source.clone()));
                items.extend(created.into_iter().map(remove));
            }
            Ok(items)
        }
        Err(OperationError::CasMismatch { .. }) => Err(reject("a config has changed since")),
        Err(OperationError::NotFound { .. }) => Err(reject("its history has been trimmed")),
        Err(error) => Err(error.into()),
    }
}
