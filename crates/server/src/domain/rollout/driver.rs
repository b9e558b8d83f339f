//! The controller's access to the cluster: it selects a step's clients and commits transitions.

use std::sync::Arc;
use std::time::Duration;

use quorate_core::command::{ChangeItem, Command};
use quorate_core::model::gray::RolloutRule;
use quorate_core::store::State;
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::error::RolloutError;
use super::gates::runner::GateRunner;
use super::gates::sample::{ClientSample, SampleScope};
use super::progress::Transition;
use super::record::Rollout;
use super::selection::{self, SelectionContext, StepSelection};
use super::status::RolloutStatus;
use super::storage::{self, StoredRollout};
use super::update::{DecidedTransition, RolloutUpdate};
use crate::domain::operation::error::{OperationError, Subject};
use crate::domain::operation::propose::{is_conflict, propose};
use crate::domain::policy::strategy::step::cohort_rule;

/// The released log target, which operators' filters name.
const LOG_TARGET: &str = "quorate::domain::rollout::driver";
/// Timeout of a write. The next check repeats a transition that failed.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum number of created configs whose listeners the gates watch.
const MAX_WATCHED_CREATIONS: usize = 100;

/// The parts that the controller's tasks share.
pub(super) struct RolloutDriver {
    pub(super) node: Node,
    pub(super) runner: GateRunner,
    pub(super) status: Arc<RolloutStatus>,
}

/// Returns the listeners that matter for a rollout under `rule`.
pub(super) fn sample_scope(
    state: &State,
    rollout: &Rollout,
    rule: &RolloutRule,
) -> Result<SampleScope, RolloutError> {
    let items = storage::contents(state, rollout.id).ok_or(RolloutError::Unreadable(rollout.id))?;
    let updated = rollout.updated_keys();
    let published = items.into_iter().filter_map(|item| match item {
        ChangeItem::Publish(publish) => Some((publish.key, publish.md5)),
        ChangeItem::Remove(_) => None,
    });
    let (mut keys, created): (Vec<_>, Vec<_>) =
        published.partition(|(key, _)| updated.contains(key));
    keys.extend(created.into_iter().take(MAX_WATCHED_CREATIONS));
    Ok(SampleScope { keys, updates: updated.len(), labels: rule.labels().to_vec() })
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
    ) -> Result<(StepSelection, ClientSample), RolloutError> {
        let rule = cohort_rule(rollout.id, &rollout.strategy.steps, step, None, &[]);
        let sample = self.runner.sample_for_step(&sample_scope(state, rollout, &rule)?).await;
        let context =
            SelectionContext { sample: &sample, earlier: &storage::baseline(state, rollout.id) };
        let selection = selection::select(rollout, step, context);
        Ok((selection.ok_or(RolloutError::Unreadable(rollout.id))?, sample))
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
                tracing::debug!(target: LOG_TARGET, id, %error, "rollout transition superseded");
            }
            Err(error) => tracing::warn!(
                target: LOG_TARGET, id, %error, "cannot advance a rollout"
            ),
        }
    }

    async fn try_commit(
        &self,
        state: &State,
        stored: &StoredRollout,
        decided: DecidedTransition,
    ) -> Result<(), RolloutError> {
        let update = RolloutUpdate::new(stored, "", self.node.date().0);
        let Some(update) = update.decided(decided) else { return Ok(()) };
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
            tracing::warn!(target: LOG_TARGET, %error, "cannot remove old rollouts");
        }
    }

    async fn write(&self, id: u64, command: Command) -> Result<(), OperationError> {
        let deadline = Instant::now() + WRITE_TIMEOUT;
        propose(&self.node, Subject::Rollout(id), command, deadline).await.map(drop)
    }
}
