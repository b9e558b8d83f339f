//! Finds recent automatic rollbacks, their unrecovered clients, and rollouts that need a decision.

use quorate_core::model::kv::KvEntry;
use quorate_core::store::State;

use super::report::{Problem, ProblemSeverity, ProblemSubject};
use crate::auth::Caller;
use crate::domain::rollout::client_addresses;
use crate::domain::rollout::progress::{PauseReason, RolloutState};
use crate::domain::rollout::query::may_be_listed;
use crate::domain::rollout::record::Rollout;
use crate::domain::rollout::storage::{self, RolloutPhase, StoredRollout};

/// Time for which a rollback is listed, unless its configs change earlier.
const ROLLBACK_WINDOW_MS: u64 = 3_600_000;
/// Time after which a deliberate pause may have been forgotten.
const LONG_PAUSE_MS: u64 = 3_600_000;

/// Returns the problems of the rollouts that the viewer may see. Blocking.
pub(super) fn check(
    state: &State,
    viewer: &Caller,
    namespace: Option<&str>,
    now: u64,
) -> Vec<Problem> {
    let is_selected = |entry: &KvEntry| may_be_listed(entry, viewer, namespace);
    let phases = [RolloutPhase::Pending, RolloutPhase::Active].into_iter();
    let open =
        phases.flat_map(|phase| phase.entries(state)).filter(|(_, entry)| is_selected(entry));
    storage::recent_or_unrecovered(state, now.saturating_sub(ROLLBACK_WINDOW_MS), is_selected)
        .into_iter()
        .filter(|stored| stored.rollout.has_unrecovered() || !is_superseded(state, stored))
        .chain(open.filter_map(|(_, entry)| StoredRollout::decode(entry)))
        .filter(|stored| stored.rollout.is_listed_for(viewer))
        .filter_map(|stored| problem(client_addresses::shown_to(viewer, stored.rollout), now))
        .collect()
}

/// Returns whether one of the rollout's configs was published or deleted after the rollout ended.
fn is_superseded(state: &State, stored: &StoredRollout) -> bool {
    stored.rollout.updated_keys().iter().any(|key| {
        state.config(key).is_none_or(|config| config.modify_revision() > stored.phase_revision)
    })
}

fn problem(rollout: Rollout, now: u64) -> Option<Problem> {
    let Rollout { id, namespace, changes, progress, cause, updated, unrecovered, .. } = rollout;
    let state = progress.state;
    let unrecovered = unrecovered.unwrap_or_default();
    let cause = cause?;
    let change = changes.into_iter().next()?;
    let is_paused = progress.state == RolloutState::Paused;
    let decide = format!(
        "Run `quorate rollout resume {id}` or `quorate rollout abort {id}`. Until the rollout ends, \
         its configurations are locked."
    );
    let (code, condition, next_step) = if !unrecovered.is_empty() {
        let next_step = format!(
            "Restart these clients, or redeliver the content if `rollout show` offers it: {}.",
            unrecovered.join(", ")
        );
        ("rollout_unrecovered", "was rolled back, but clients have not recovered", next_step)
    } else if state == RolloutState::Pending && cause.gate.is_some() {
        let next_step = format!(
            "Repair the gate's target, or run `quorate rollout abort {id}`. If the change is the \
             repair, an administrator can run `quorate rollout resume {id}`."
        );
        ("rollout_stalled", "cannot start", next_step)
    } else if progress.state == RolloutState::RolledBack && cause.gate.is_some() {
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
    let group = change.group;
    let data_id = change.data_id;
    Some(Problem {
        code: code.to_owned(),
        severity: ProblemSeverity::Warning,
        summary: format!("Rollout {id} of {namespace}/{group}/{data_id} {condition}"),
        cause: cause.message.clone(),
        next_step,
        command: Some(format!("quorate rollout show {id}")),
        time: rollout.ended.or(Some(updated)),
        subject: ProblemSubject::Rollout {
            id,
            namespace,
            data_id,
            cause: Box::new(cause),
            state,
            unrecovered,
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::rollout::record::{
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
            rollout.progress.state = RolloutState::Paused;
            rollout.progress.pause = Some(pause);
            problem(rollout, now).map(|problem| problem.code)
        };
        assert_eq!(code(PauseReason::GateUnknown, 0).as_deref(), Some("rollout_stalled"));
        assert_eq!(code(PauseReason::User, LONG_PAUSE_MS - 1), None);
        assert_eq!(code(PauseReason::User, LONG_PAUSE_MS).as_deref(), Some("rollout_paused"));
        assert_eq!(code(PauseReason::Freeze, LONG_PAUSE_MS), None);
    }
}
