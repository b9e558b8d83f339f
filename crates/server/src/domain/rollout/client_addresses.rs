//! Masks the client addresses in a rollout. As in a config's list of listeners, seeing them requires
//! read permission.

use super::address_phrase::mask_message;
use super::gates::report::GateResult;
use super::record::Rollout;
use crate::auth::{Action, Caller};
use crate::domain::config::masking::view::PLACEHOLDER;
use crate::domain::policy::strategy::step::StepSelector;

fn may_see(caller: &Caller, rollout: &Rollout) -> bool {
    rollout.keys().iter().all(|key| caller.can(key, Action::Read))
}

/// Returns a rollout as the caller may see it. The result is only for display.
pub(crate) fn shown_to(caller: &Caller, mut rollout: Rollout) -> Rollout {
    if may_see(caller, &rollout) {
        return rollout;
    }
    for step in &mut rollout.strategy.steps {
        if let StepSelector::Addresses(addresses) = &mut step.selector {
            // A reviewer needs the size of the step.
            addresses.fill(PLACEHOLDER.to_owned());
        }
    }
    if let Some(cause) = &mut rollout.cause {
        mask_message(&mut cause.message);
        mask_list(&mut cause.restart_addresses);
        cause.gate.iter_mut().for_each(mask_gate);
    }
    mask_list(&mut rollout.selected);
    rollout.unrecovered.iter_mut().for_each(mask_list);
    for entry in &mut rollout.timeline {
        mask_message(&mut entry.message);
    }
    rollout
}

/// Returns the results of a rollout's gates as the caller may see them.
pub(crate) fn gates_shown_to(
    caller: &Caller,
    rollout: &Rollout,
    mut gates: Vec<GateResult>,
) -> Vec<GateResult> {
    if !may_see(caller, rollout) {
        gates.iter_mut().for_each(mask_gate);
    }
    gates
}

fn mask_gate(gate: &mut GateResult) {
    mask_message(&mut gate.message);
    mask_list(&mut gate.lost_addresses);
}

/// Leaves one placeholder, because an empty list would say that no client is affected.
fn mask_list(addresses: &mut Vec<String>) {
    addresses.truncate(1);
    addresses.fill(PLACEHOLDER.to_owned());
}
