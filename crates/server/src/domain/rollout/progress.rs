//! The state machine of a rollout: its states and the transitions between them.

use std::fmt;

use quorate_core::time::MonotonicTime;
use serde::{Deserialize, Serialize};

/// The state of a rollout.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum RolloutState {
    /// Waiting for approvals, its scheduled time or the end of a freeze.
    #[default]
    Pending,
    Running,
    Paused,
    /// The changes are published.
    Completed,
    /// A gate failed, or a user aborted the rollout after its start.
    RolledBack,
    Rejected,
    /// A user aborted the rollout before its start.
    Cancelled,
    Expired,
    /// A config or the policy changed before the start.
    Conflicted,
}

impl RolloutState {
    pub(crate) const ALL: [Self; 9] = [
        Self::Pending,
        Self::Running,
        Self::Paused,
        Self::Completed,
        Self::RolledBack,
        Self::Rejected,
        Self::Cancelled,
        Self::Expired,
        Self::Conflicted,
    ];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Completed => "completed",
            Self::RolledBack => "rolled_back",
            Self::Rejected => "rejected",
            Self::Cancelled => "cancelled",
            Self::Expired => "expired",
            Self::Conflicted => "conflicted",
        }
    }

    /// Returns whether a cohort receives the rollout's content, and its keys are locked.
    pub const fn is_active(self) -> bool {
        matches!(self, Self::Running | Self::Paused)
    }

    /// Returns whether the state is terminal.
    pub const fn has_ended(self) -> bool {
        !matches!(self, Self::Pending | Self::Running | Self::Paused)
    }
}

impl fmt::Display for RolloutState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The reason a rollout is paused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PauseReason {
    User,
    ManualStep,
    /// The only pause that ends by itself.
    Freeze,
    GateUnknown,
    /// The cluster was restored from a backup.
    Restored,
}

/// The result of selecting a step's clients.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CohortSelection {
    /// The highest bucket in the cohort.
    pub threshold: Option<u64>,
    /// The number of client addresses in the cohort at the time of the selection. While it is 0,
    /// the leader selects again.
    pub clients: usize,
}

/// A change of a rollout's progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transition {
    /// Enters the first or the next step.
    Step(CohortSelection),
    /// Selects the current step's clients again, or adds to them.
    Reselect(CohortSelection),
    /// Starts the step's bake time, because the cohort has the content.
    StartBake(MonotonicTime),
    Pause(PauseReason),
    /// Ends a pause, and adopts the rollout into the cluster with this ID.
    Resume {
        cluster: u64,
    },
    /// Enters a terminal state.
    End(RolloutState),
}

/// The part of a rollout that transitions change.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RolloutProgress {
    pub state: RolloutState,
    /// The ID of the cluster that may advance the rollout. A restored cluster has a new ID.
    pub cluster: u64,
    /// The current step, starting at 1, or 0 before the start.
    pub step: usize,
    pub cohort: CohortSelection,
    /// The start of the bake time, in monotonic cluster time.
    pub baking_since: Option<u64>,
    pub pause: Option<PauseReason>,
    /// The last manual step that a person has resumed.
    pub confirmed_step: usize,
    /// Increases with each transition after which earlier samples no longer count.
    pub attempt: u64,
}

impl RolloutProgress {
    /// Returns the progress after a transition, or `None` if the state does not allow it. `steps`
    /// is the number of steps in the strategy.
    pub fn after(self, transition: Transition, steps: usize) -> Option<Self> {
        let is_pending = self.state == RolloutState::Pending;
        let is_running = self.state == RolloutState::Running;
        let restarted = Self {
            state: RolloutState::Running,
            baking_since: None,
            pause: None,
            attempt: self.attempt + 1,
            ..self
        };
        let widened = |cohort: CohortSelection| CohortSelection {
            threshold: cohort.threshold.max(self.cohort.threshold),
            ..cohort
        };
        match transition {
            Transition::Step(cohort) => ((is_pending || is_running) && self.step < steps)
                .then_some(Self { step: self.step + 1, cohort: widened(cohort), ..restarted }),
            Transition::Reselect(cohort) => {
                is_running.then_some(Self { cohort: widened(cohort), ..restarted })
            }
            Transition::StartBake(now) => {
                is_running.then_some(Self { baking_since: Some(now.0), ..self })
            }
            // Another reason replaces a freeze, so that the rollout stays paused when it ends.
            Transition::Pause(reason) => (is_running || self.pause == Some(PauseReason::Freeze))
                .then_some(Self { state: RolloutState::Paused, pause: Some(reason), ..restarted }),
            Transition::Resume { cluster } if is_pending => {
                (cluster != self.cluster).then_some(Self { cluster, ..self })
            }
            Transition::Resume { cluster } => {
                let is_confirmation = self.pause == Some(PauseReason::ManualStep);
                // A person who resumes accepts the clients as they are, so they are selected again.
                let is_automatic =
                    self.pause == Some(PauseReason::Freeze) && cluster == self.cluster;
                let clients = if is_automatic { self.cohort.clients } else { 0 };
                (self.state == RolloutState::Paused).then_some(Self {
                    cluster,
                    cohort: CohortSelection { clients, ..self.cohort },
                    confirmed_step: if is_confirmation { self.step } else { self.confirmed_step },
                    ..restarted
                })
            }
            Transition::End(state) => {
                let is_allowed = match state {
                    RolloutState::Pending | RolloutState::Running | RolloutState::Paused => false,
                    RolloutState::Completed => self.state.is_active() || is_pending && steps == 0,
                    RolloutState::RolledBack => self.state.is_active(),
                    RolloutState::Rejected
                    | RolloutState::Cancelled
                    | RolloutState::Expired
                    | RolloutState::Conflicted => is_pending,
                };
                is_allowed.then_some(Self { state, ..restarted })
            }
        }
    }
}
