//! Reports the effects of a direct write on pending rollouts.

use quorate::api::native_types::plan::PlannedAction;
use quorate::domain::rollout::progress::RolloutState;

use super::findings::{CommandMistake, SortedFindings};
use super::report::Verdict;
use crate::cli::context::CommandContext;
use crate::client::resource_name::ResourceName;

/// Adds the rollouts that the write would end. Unless that `is_accepted`, it is a mistake to end one
/// that would start by itself. Any other still needs a reviewer, whose approval then fails.
pub(super) fn add_ended(
    findings: &mut SortedFindings,
    ctx: &CommandContext,
    verdict: &Verdict,
    is_accepted: bool,
) {
    let mut handled = verdict.aborted.clone();
    for config in &verdict.plan.changes {
        for rollout in config.rollouts.iter().filter(|it| it.state == RolloutState::Pending) {
            let id = rollout.id;
            if !handled.insert(id) {
                continue;
            }
            let name = ResourceName::from(&config.name);
            let cause =
                format!("pending rollout {id} also changes {name}, and would end as conflicted");
            let abort = ctx.command(&format!("rollout abort {id}"));
            let advice = format!("Wait for it, abort it with `{abort}`, or pass --force");
            let is_mistake = rollout.will_start && config.action != PlannedAction::Unchanged;
            findings.add(&CommandMistake { name, cause, advice }, is_accepted || !is_mistake);
        }
    }
}

/// Adds the rollouts that a change of the policy would start without the approvals that they lack.
pub(super) fn add_unapproved(
    findings: &mut SortedFindings,
    ctx: &CommandContext,
    verdict: &Verdict,
    is_accepted: bool,
) {
    for config in &verdict.plan.changes {
        for id in &config.unapproved_rollouts {
            let (rollout, step) = match id {
                Some(id) if verdict.aborted.contains(id) => continue,
                Some(id) => {
                    let abort = ctx.command(&format!("rollout abort {id}"));
                    (format!("rollout {id}"), format!("Abort it with `{abort}`"))
                }
                None => ("a rollout that you cannot see".to_owned(), "Have it aborted".to_owned()),
            };
            let name = ResourceName::from(&config.name);
            let cause =
                format!("{name}: {rollout} would start without the approvals that it lacks");
            let advice = format!("{step}, or pass --force");
            findings.add(&CommandMistake { name, cause, advice }, is_accepted);
        }
    }
}
