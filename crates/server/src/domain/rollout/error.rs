//! Errors of the operations on rollouts.

use super::progress::RolloutState;
use crate::auth::Denied;
use crate::auth::authorization::reviewer::ReviewError;
use crate::domain::operation::error::OperationError;
use crate::domain::operation::policy_violation::PolicyViolation;

/// The reason an operation on a rollout failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RolloutError {
    #[error("rollout {0} not found; run `quorate rollout ls` to list the rollouts")]
    NotFound(u64),
    /// A field of the request is invalid.
    #[error("invalid {field}: {reason}")]
    Invalid { field: String, reason: String },
    /// The request has another strategy than the policy requires.
    #[error("invalid strategy: the namespace's policy requires the strategy {name:?}")]
    StrategyRequired { namespace: String, name: String },
    /// An open rollout changes one of the same configs.
    #[error(
        "config {config} is in rollout {id} ({state}), whose changes, strategy or schedule may \
         differ; wait for it to end, or abort it with `quorate rollout abort {id}`"
    )]
    Overlap { config: String, id: u64, state: RolloutState },
    /// The rollout's state does not allow the action.
    #[error("cannot {action} rollout {id}: {reason}")]
    State { action: &'static str, id: u64, reason: String },
    /// The request contradicts an earlier one, or could never succeed in this cluster.
    #[error("{0}")]
    Conflict(String),
    /// The cluster has reached a limit on pending rollouts.
    #[error("cannot create the rollout: {0}; abort pending rollouts that are no longer needed")]
    Limit(String),
    #[error("the stored data of rollout {0} cannot be read; abort it and create it again")]
    Unreadable(u64),
    #[error(transparent)]
    Review(#[from] ReviewError),
    #[error("{0}")]
    Denied(Denied),
    #[error(transparent)]
    Failed(#[from] OperationError),
}

impl RolloutError {
    pub(crate) fn invalid(field: impl Into<String>, reason: impl Into<String>) -> Self {
        Self::Invalid { field: field.into(), reason: reason.into() }
    }
}

impl From<Denied> for RolloutError {
    /// Hides the key, which the caller did not name and may not be allowed to see.
    fn from(denied: Denied) -> Self {
        Self::Denied(denied.redacted())
    }
}

impl From<PolicyViolation> for RolloutError {
    fn from(violation: PolicyViolation) -> Self {
        Self::Failed(violation.into())
    }
}
