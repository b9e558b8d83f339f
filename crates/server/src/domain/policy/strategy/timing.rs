//! The intervals and timeouts of rollouts, all derived from the setting `rollout_check_interval`.

use std::sync::OnceLock;
use std::time::Duration;

/// This process's timing. It is global because validating a policy, deep in the publish path, needs
/// the minimum bake time.
static CURRENT: OnceLock<RolloutTiming> = OnceLock::new();

/// The number of consecutive passing samples that a leader needs before it ends a step.
pub(crate) const PASSING_SAMPLES: u32 = 6;

/// The time after its completion for which a rollout can be reverted.
pub(crate) const REVERT_WINDOW_HOURS: u64 = 72;

/// The timing of rollouts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RolloutTiming {
    /// The time between two samples of a rollout's clients.
    pub interval: Duration,
}

impl RolloutTiming {
    /// Sets this process's timing. Only the first call has an effect.
    pub(crate) fn install(self) {
        CURRENT.get_or_init(|| self);
    }

    /// Returns this process's timing.
    pub(crate) fn current() -> Self {
        CURRENT.get().copied().unwrap_or(Self { interval: Duration::from_secs(5) })
    }

    /// Returns the shortest bake time, in which the passing samples just fit.
    pub(crate) fn min_bake(self) -> Duration {
        self.interval * PASSING_SAMPLES
    }

    /// Returns the time after which gates that cannot decide pause or roll back a rollout.
    pub(crate) fn unknown_timeout(self) -> Duration {
        self.interval * 60
    }

    /// Returns the time for which a new leader starts no staged rollout. Clients may still be
    /// reconnecting, and a threshold computed from a few of them would select too many.
    pub(crate) fn warm_up(self) -> Duration {
        self.interval * 2
    }
}
