//! The controller's access to the cluster: it selects a step's clients and commits transitions.

use std::sync::Arc;
use std::time::Duration;

use quorate_core::command::{ChangeItem, Command};
use quorate_core::model::gray::RolloutRule;
use quorate_core::store::State;
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::error::RolloutError;
use super::gates::baseline::StepBaseline;
use super::gates::runner::GateRunner;
use super::gates::sample::SampleScope;
use super::progress::{CohortSelection, Transition};
use super::record::{Rollout, RolloutCause};
use super::status::RolloutStatus;
use super::storage::{self, StoredRollout};
use super::update::RolloutUpdate;
use crate::domain::error::{OperationError, Subject};
use crate::domain::propose::{is_conflict, propose};
use crate::domain::strategy::step::cohort_rule;

/// Timeout of a write. The next check repeats a transition that failed.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// A transition that the controller has decided on.
#[derive(Debug)]
pub(super) struct DecidedTransition {
    pub(super) transition: Transition,
    pub(super) cause: Option<RolloutCause>,
    /// The baseline of a newly selected cohort.
    pub(super) baseline: Option<StepBaseline>,
}

impl DecidedTransition {
    pub(super) const fn new(transition: Transition, cause: Option<RolloutCause>) -> Self {
        Self { transition, cause, baseline: None }
    }
}

/// The parts that the controller's tasks share.
pub(super) struct RolloutDriver {
    pub(super) node: Node,
    pub(super) runner: GateRunner,
    pub(super) status: Arc<RolloutStatus>,
}

/// Returns the listeners that matter for a rollout under `rule`.
pub(super) fn sample_scope(state: &State, rule: &RolloutRule) -> Result<SampleScope, RolloutError> {
    let items = storage::contents(state, rule.id()).ok_or(RolloutError::Unreadable(rule.id()))?;
    let keys = items.into_iter().filter_map(|item| match item {
        ChangeItem::Publish(publish) => Some((publish.key, publish.md5)),
        ChangeItem::Remove(_) => None,
    });
    Ok(SampleScope { keys: keys.collect(), labels: rule.labels().to_vec() })
}

impl RolloutDriver {
    pub(super) fn is_leading(&self) -> bool {
        self.node.is_leader() && self.node.may_serve()
    }

    /// Selects the cohort of a step, counted from 1, among the listeners on all nodes. The baseline
    /// is taken before the step begins, so it includes a client that the content kills at once.
    pub(super) async fn select(
        &self,
        state: &State,
        rollout: &Rollout,
        step: usize,
    ) -> Result<(CohortSelection, StepBaseline), RolloutError> {
        let (id, steps) = (rollout.id, &rollout.strategy.steps);
        let selector = steps.get(step.wrapping_sub(1)).map(|step| &step.selector);
        let selector = selector.ok_or(RolloutError::Unreadable(id))?;
        let scope = sample_scope(state, &cohort_rule(id, steps, step, None))?;
        let sample = self.runner.sample_for_step(&scope).await;
        let threshold =
            selector.threshold(id, rollout.progress.cohort.threshold, sample.addresses());
        let rule = cohort_rule(id, steps, step, threshold);
        let selects = |address: &str| rule.selects_address(address);
        let clients = sample.addresses().filter(|it| sample.is_labeled(it) || selects(it)).count();
        Ok((CohortSelection { threshold, clients }, StepBaseline::new(&sample, &selects)))
    }

    /// Returns the transition into a rollout's first or next step.
    pub(super) async fn next_step(
        &self,
        state: &State,
        rollout: &Rollout,
    ) -> Result<DecidedTransition, RolloutError> {
        let (cohort, baseline) = self.select(state, rollout, rollout.progress.step + 1).await?;
        let transition = Transition::Step(cohort);
        Ok(DecidedTransition { transition, cause: None, baseline: Some(baseline) })
    }

    /// Returns the transition that starts the bake time of a rollout's current step.
    pub(super) async fn start_bake(&self, rollout: &Rollout) -> Result<Transition, OperationError> {
        let subject = Subject::Rollout(rollout.id);
        let now = self.node.commit_time(Instant::now() + WRITE_TIMEOUT).await;
        now.map(Transition::StartBake).map_err(|cause| OperationError::Propose { subject, cause })
    }

    /// Commits a transition that was decided on `state`, or logs why that failed.
    pub(super) async fn commit(
        &self,
        state: &State,
        stored: &StoredRollout,
        decided: Result<Option<DecidedTransition>, RolloutError>,
    ) {
        let result = match decided {
            Ok(None) => return,
            Ok(Some(decided)) => self.try_commit(state, stored, decided).await,
            Err(error) => Err(error),
        };
        let id = stored.rollout.id;
        match result {
            Ok(()) => {}
            // Another update came first, or this node is no longer the leader.
            Err(RolloutError::Failed(error)) if is_conflict(&error) || !self.is_leading() => {
                tracing::debug!(id, %error, "rollout transition superseded");
            }
            Err(error) => tracing::warn!(id, %error, "cannot advance a rollout"),
        }
    }

    async fn try_commit(
        &self,
        state: &State,
        stored: &StoredRollout,
        DecidedTransition { transition, cause, baseline }: DecidedTransition,
    ) -> Result<(), RolloutError> {
        let mut update = RolloutUpdate::new(stored, "", self.node.date().0);
        update.baseline = baseline;
        let Some(update) = update.transition(transition, cause) else { return Ok(()) };
        let after = update.after.clone();
        let command = Command::Transaction(Box::new(update.into_transaction(state)?));
        self.write(after.id, command).await?;
        self.status.record_update(&stored.rollout, &after);
        Ok(())
    }

    /// Removes the ended rollouts that exceed the retention limits.
    pub(super) async fn evict(&self, state: &State) {
        let writes = storage::evictions(state);
        if !writes.is_empty()
            && let Err(error) = self.write(0, Command::KvTransaction(writes)).await
        {
            tracing::warn!(%error, "cannot remove old rollouts");
        }
    }

    async fn write(&self, id: u64, command: Command) -> Result<(), OperationError> {
        let deadline = Instant::now() + WRITE_TIMEOUT;
        propose(&self.node, Subject::Rollout(id), command, deadline).await.map(drop)
    }
}
