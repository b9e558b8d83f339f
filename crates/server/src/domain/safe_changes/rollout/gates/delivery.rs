//! The `delivery` gate, which passes once most of each application's cohort has the new content.
//! It never fails.

use std::collections::BTreeMap;

use quorate_core::model::gray::RolloutRule;

use super::clients::{ClientsGate, WatchedStep, describe};
use super::group::ApplicationGroup;
use super::report::{ClientsByVersion, GateCode, GateKind, GateResult, GateStatus};
use super::sample::ClientSample;

/// The share of the cohort that must have the new content.
const MIN_DELIVERED_PERCENT: usize = 90;

/// Counts the addresses in a sample. An address is updated once all its selected listeners are.
pub(super) fn count(sample: &ClientSample, rule: &RolloutRule) -> ClientsByVersion {
    let mut outdated = BTreeMap::<&str, Option<usize>>::new();
    for (address, listeners) in sample.listeners() {
        let most = outdated.entry(address).or_default();
        *most = listeners.outdated_in(rule, address).max(*most);
    }
    let (total, cohort) = (outdated.len(), outdated.values().flatten().count());
    let updated = outdated.values().filter(|it| **it == Some(0)).count();
    ClientsByVersion { total, cohort, updated, previous: total - updated }
}

/// Returns the gate's result. `clients` are the counts of `sample`.
pub(super) fn evaluate(
    clients: ClientsByVersion,
    gate: &ClientsGate,
    sample: &ClientSample,
    step: WatchedStep<'_>,
) -> GateResult {
    let ClientsByVersion { total, cohort, updated, .. } = clients;
    let overall = if total == 0 {
        result(GateCode::NoListeners, "No client is listening to the configurations.".to_owned())
    } else if cohort == 0 {
        let message = format!("The step selects none of the {total} listening clients.");
        result(GateCode::EmptyCohort, message)
    } else {
        progress(updated, cohort)
    };
    let applications = gate.groups.values().filter_map(|group| {
        let finding = evaluate_application(group, sample, step)?;
        (finding.status != GateStatus::Pass).then(|| finding.about(describe(group, sample)))
    });
    // The last of several equally severe results is the maximum.
    applications.chain([overall.clone()]).max_by_key(GateResult::severity).unwrap_or(overall)
}

fn evaluate_application(
    group: &ApplicationGroup,
    sample: &ClientSample,
    step: WatchedStep<'_>,
) -> Option<GateResult> {
    let config = sample.configs.get(group.config)?;
    let (mut cohort, mut updated) = (0, 0);
    for (address, member) in group.cohort() {
        let outdated =
            config.listeners.get(address).and_then(|it| it.outdated_in(step.rule, address));
        cohort += member.listening();
        updated += if outdated == Some(0) { member.listening() } else { 0 };
    }
    if cohort > 0 {
        return Some(progress(updated, cohort));
    }
    let (present, selector) = (group.present(), step.share?);
    let mut addresses = group.members.iter().filter(|(_, member)| member.listening() > 0);
    if let (Some((address, _)), None) = (addresses.next(), addresses.next())
        && step.spares_whole_applications
        && selector.share_of(present).is_some_and(|wanted| wanted < present)
        && group.lacks_canary()
        && !group.is_in_transit
    {
        let message = format!(
            "All {present} clients share the address {address:?}, so the step cannot select only \
             some of them. Resume the rollout to send the change to all of them."
        );
        return Some(GateResult { hold: true, ..result(GateCode::EmptyCohort, message) });
    }
    let is_missing = group.lacks_canary() || present > 0 && group.has_lost_canary();
    is_missing.then(|| {
        result(GateCode::EmptyCohort, format!("None of the {present} clients is in the cohort."))
    })
}

fn progress(updated: usize, cohort: usize) -> GateResult {
    let progress = format!("{updated} of {cohort} clients in the cohort have the new content");
    if updated * 100 < cohort * MIN_DELIVERED_PERCENT {
        result(GateCode::Delivering, format!("{progress}; {MIN_DELIVERED_PERCENT}% are required."))
    } else {
        result(GateCode::Delivered, format!("{progress}."))
    }
}

fn result(code: GateCode, message: String) -> GateResult {
    GateResult::new(GateKind::Delivery, code, message)
}
