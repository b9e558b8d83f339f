//! Finds recent automatic rollbacks, and paused rollouts that need a decision.

use std::cmp::Reverse;

use quorate_core::store::State;

use super::report::{Problem, ProblemSeverity, ProblemSubject};
use crate::auth::Caller;
use crate::domain::safe_changes::rollout::progress::{PauseReason, RolloutState};
use crate::domain::safe_changes::rollout::record::Rollout;
use crate::domain::safe_changes::rollout::storage::{RolloutPhase, StoredRollout};

/// Time for which a rollback is listed, unless its configs change earlier.
const ROLLBACK_WINDOW_MS: u64 = 3_600_000;
/// Time after which a deliberate pause may have been forgotten.
const LONG_PAUSE_MS: u64 = 3_600_000;

/// Returns the problems of the rollouts that the viewer may see. Blocking.
pub(super) fn check(state: &State, viewer: &Caller, now: u64) -> Vec<Problem> {
    // Sort before decoding, so that old records cost nothing.
    let mut ended: Vec<_> = RolloutPhase::Ended.entries(state).map(|(_, entry)| entry).collect();
    ended.sort_unstable_by_key(|entry| Reverse(entry.create_revision));
    let is_recent = |time: u64| now.saturating_sub(time) < ROLLBACK_WINDOW_MS;
    ended
        .into_iter()
        .filter_map(|entry| StoredRollout::decode(entry))
        .take_while(|stored| stored.rollout.ended.is_none_or(is_recent))
        .filter(|stored| !is_superseded(state, stored))
        .chain(RolloutPhase::Active.rollouts(state))
        .filter(|stored| stored.rollout.is_listed_for(viewer))
        .filter_map(|stored| problem(stored.rollout, now))
        .collect()
}

/// Returns whether one of the rollout's configs was published or deleted after the rollout ended.
fn is_superseded(state: &State, stored: &StoredRollout) -> bool {
    stored.rollout.updated_keys().iter().any(|key| {
        state.config(key).is_none_or(|config| config.modify_revision() > stored.phase_revision)
    })
}

fn problem(rollout: Rollout, now: u64) -> Option<Problem> {
    let Rollout { id, namespace, changes, progress, cause, updated, .. } = rollout;
    let (cause, change) = (cause?, changes.into_iter().next()?);
    let is_paused = progress.state == RolloutState::Paused;
    let decide = format!(
        "Run `quorate rollout resume {id}` or `quorate rollout abort {id}`. Until the rollout ends, \
         its configurations are locked."
    );
    let (code, condition, next_step) = if progress.state == RolloutState::RolledBack
        && cause.gate.is_some()
    {
        let next_step = "Check that the clients have recovered, then publish a corrected change.";
        ("rollout_rolled_back", "was rolled back", next_step.to_owned())
    } else if is_paused && progress.pause == Some(PauseReason::GateUnknown) {
        ("rollout_stalled", "is paused by a gate", decide)
    } else if is_paused
        && matches!(progress.pause, Some(PauseReason::User | PauseReason::ManualStep))
        && now.saturating_sub(updated) >= LONG_PAUSE_MS
    {
        ("rollout_paused", "has been paused for over an hour", decide)
    } else {
        return None;
    };
    let (group, data_id) = (change.group, change.data_id);
    Some(Problem {
        code: code.to_owned(),
        severity: ProblemSeverity::Warning,
        summary: format!("Rollout {id} of {namespace}/{group}/{data_id} {condition}"),
        cause: cause.message.clone(),
        next_step,
        command: Some(format!("quorate rollout show {id}")),
        time: Some(updated),
        subject: ProblemSubject::Rollout { id, namespace, data_id, cause: Box::new(cause) },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::safe_changes::rollout::record::{
        CauseCode, PlannedChange, PlannedOperation, RolloutCause,
    };

    #[test]
    fn pause_is_a_problem_if_unplanned_or_long() {
        let code = |pause, now| {
            let change = PlannedChange {
                group: "G".to_owned(),
                data_id: "app".to_owned(),
                operation: PlannedOperation::Update,
                r#type: "text".to_owned(),
                base_revision: Some(1),
            };
            let cause = Some(RolloutCause::new(CauseCode::User, "Paused."));
            let mut rollout = Rollout { changes: vec![change], cause, ..Rollout::default() };
            (rollout.progress.state, rollout.progress.pause) = (RolloutState::Paused, Some(pause));
            problem(rollout, now).map(|problem| problem.code)
        };
        assert_eq!(code(PauseReason::GateUnknown, 0).as_deref(), Some("rollout_stalled"));
        assert_eq!(code(PauseReason::User, LONG_PAUSE_MS - 1), None);
        assert_eq!(code(PauseReason::User, LONG_PAUSE_MS).as_deref(), Some("rollout_paused"));
        assert_eq!(code(PauseReason::Freeze, LONG_PAUSE_MS), None);
    }
}
