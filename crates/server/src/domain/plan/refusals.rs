//! Collects the errors that a direct write would get. A write stops at its first.

use std::slice;

use quorate_core::command::{ChangeItem, Command, ExpectedRevision, Transaction};
use quorate_core::model::policy::is_policy_key;
use tokio::time::Instant;

use super::{Planner, undone_entry};
use crate::domain::config::masking::rejection::without_details;
use crate::domain::config::propose::rehearse;
use crate::domain::config::{atomic_changes, capacity};
use crate::domain::operation::error::{ExceededCapacity, OperationError, Subject};
use crate::domain::operation::policy_violation::{ActiveFreeze, DirectWrite, PolicyViolation};
use crate::domain::policy::enforce::{PolicyOverride, check_change};
use crate::domain::policy::stored::NamespacePolicy;
use crate::domain::rollout::proposal::approvals_to_propose;

/// An error that a write would get.
#[derive(Debug)]
pub(crate) struct PredictedError {
    /// The position of the change, starting at 1, or 0 for the whole request.
    pub(crate) part: u64,
    pub(crate) error: OperationError,
}

impl From<OperationError> for PredictedError {
    fn from(error: OperationError) -> Self {
        Self { part: error.part(), error }
    }
}

/// The most that the policies require of any change.
#[derive(Debug, Default)]
pub(crate) struct PolicyDemands {
    pub(crate) approvals: u32,
    pub(crate) strategy: Option<String>,
    pub(crate) freeze: Option<ActiveFreeze>,
}

impl Planner<'_> {
    /// Returns the errors in the order in which a write checks for them, so that the first is the one
    /// that it would return.
    ///
    /// # Errors
    /// This node cannot make a check.
    pub(crate) async fn refusals(
        &self,
        expected: Vec<ExpectedRevision>,
        exceptions: PolicyOverride<'_>,
        deadline: Instant,
    ) -> Result<Vec<PredictedError>, OperationError> {
        let started = Instant::now();
        let mut found = Vec::new();
        if !exceptions.is_recovery {
            self.check_contents(&mut found).await?;
            self.check_capacity(&mut found).await;
        }
        for (part, item) in (1..).zip(&self.items) {
            let error = check_change(self.node, item, exceptions).err();
            found.extend(error.map(|error| PredictedError { part, error }));
        }
        // The policies have been checked, and must not hide a failed precondition or a limit.
        let unprotected = PolicyOverride { emergency: None, ends_freeze: true, is_recovery: true };
        let changes = self.items.clone();
        let subject = Subject::Changes(changes.len());
        let transaction = Transaction { expected, changes, ..Transaction::default() };
        let command = Command::Transaction(Box::new(transaction));
        let deadline = deadline + started.elapsed();
        match rehearse(self.node, subject, command, unprotected, deadline).await {
            Ok(_) | Err(OperationError::InRollout { .. }) => {}
            Err(error @ (OperationError::Read(_) | OperationError::PolicyChanged)) => {
                return Err(error);
            }
            Err(error) => found.push(error.into()),
        }
        for (part, item) in (1..).zip(&self.items) {
            let Some(rollout) = self.state.rollout_of(item.key()) else { continue };
            found.push(PredictedError { part, error: OperationError::InRollout { rollout } });
        }
        Ok(found)
    }

    async fn check_contents(&self, found: &mut Vec<PredictedError>) -> Result<(), OperationError> {
        for (part, item) in (1..).zip(&self.items) {
            let ChangeItem::Publish(publish) = item else { continue };
            let error = match atomic_changes::check_content(self.node, publish).await {
                Ok(()) => continue,
                Err(error @ OperationError::Invalid { .. }) => error,
                Err(error) => return Err(error),
            };
            let is_hidden = undone_entry(item).is_some() && !self.may_read(item.key());
            let error = if is_hidden { without_details(error) } else { error };
            found.push(PredictedError { part, error });
        }
        Ok(())
    }

    async fn check_capacity(&self, found: &mut Vec<PredictedError>) {
        let is_size = |error: &OperationError| {
            matches!(error, OperationError::OverCapacity { limit: ExceededCapacity::Size, .. })
        };
        let Err(error) = capacity::check(self.node, &capacity::parts(&self.items)).await else {
            return;
        };
        if !is_size(&error) {
            found.push(error.into());
            return;
        }
        // Unchanged content passes the size limit, so the result would test a guess.
        for (part, item) in (1..).zip(&self.items) {
            if !self.may_read(item.key()) {
                continue;
            }
            let checked = capacity::check(self.node, &capacity::parts(slice::from_ref(item))).await;
            found.extend(checked.err().filter(is_size).map(|error| PredictedError { part, error }));
        }
    }

    /// Returns the need for approval of each change that the caller may make only as a proposal.
    pub(crate) fn proposals(&self) -> Vec<PredictedError> {
        let proposal = |(part, item): (u64, &ChangeItem)| {
            let approvals = approvals_to_propose(&self.state, self.caller, item.key())?;
            let key = item.key().clone();
            let violation =
                PolicyViolation::ApprovalRequired { key, approvals, write: DirectWrite::Config };
            let error = OperationError::Policy { part, violation: Box::new(violation) };
            Some(PredictedError { part, error })
        };
        (1..).zip(&self.items).filter_map(proposal).collect()
    }

    /// Returns what the policies require of a rollout with these changes.
    pub(crate) fn policy_demands(&self) -> PolicyDemands {
        let now_ms = self.node.date().0;
        let mut demands = PolicyDemands::default();
        for item in &self.items {
            let policy = NamespacePolicy::load(&self.state, item.key().namespace());
            let Ok(mut required) = policy.requirements([item.key()], now_ms) else { continue };
            if let ChangeItem::Publish(publish) = item
                && is_policy_key(&publish.key)
            {
                required.approvals = policy.approvals_to_publish(&publish.content, now_ms);
            }
            let freezes = demands.freeze.into_iter().chain(required.freeze);
            demands = PolicyDemands {
                approvals: demands.approvals.max(required.approvals),
                strategy: demands.strategy.or(required.strategy),
                freeze: freezes.max_by_key(|it| it.until_ms),
            };
        }
        demands
    }
}
