//! The `delivery` gate, which passes once most of each application's cohort has the new content.
//! It never fails.

use std::collections::BTreeMap;

use quorate_core::model::gray::RolloutRule;

use super::report::{ClientsByVersion, GateCode, GateKind, GateResult, GateStatus};
use super::sample::ClientSample;
use super::stops::ApplicationClients;
use crate::domain::rollout::address_phrase::AddressPhrase;

/// The share of the cohort that must have the new content.
const MIN_DELIVERED_PERCENT: usize = 90;

/// Counts the addresses in a sample. An address is updated once all its selected listeners are.
pub(super) fn count(sample: &ClientSample, rule: &RolloutRule) -> ClientsByVersion {
    let mut outdated = BTreeMap::<&str, Option<usize>>::new();
    for (address, listeners) in sample.listeners() {
        let most = outdated.entry(address).or_default();
        *most = listeners.outdated_in(rule, address).max(*most);
    }
    let total = outdated.len();
    let cohort = outdated.values().flatten().count();
    let updated = outdated.values().filter(|it| **it == Some(0)).count();
    ClientsByVersion { total, cohort, updated, previous: total - updated }
}

/// Returns the gate's result for all applications together.
pub(super) fn overall(
    ClientsByVersion { total, cohort, updated, .. }: ClientsByVersion,
) -> GateResult {
    if total == 0 {
        result(GateCode::NoListeners, "No client is listening to the configurations.".to_owned())
    } else if cohort == 0 {
        let message = format!("The step selects none of the {total} listening clients.");
        result(GateCode::EmptyCohort, message)
    } else {
        progress(updated, cohort)
    }
}

/// Returns the gate's result for one application, unless it passes. With `is_spared`, a person must
/// agree before the step reaches all of its clients.
pub(super) fn evaluate(clients: &ApplicationClients<'_>, is_spared: bool) -> Option<GateResult> {
    if let cohort @ 1.. = clients.cohort() {
        let updated = clients.listening().filter(|it| it.is_delivered).count();
        return Some(progress(updated, cohort)).filter(|it| it.status != GateStatus::Pass);
    }
    let wanted = clients.wanted.filter(|it| *it > 0)?;
    let present = clients.listening().count();
    let address = &clients.listening().next()?.client.identity.address;
    let is_shared = clients.listening().all(|it| it.client.identity.address == *address);
    let is_untested = clients.all.iter().all(|it| it.received_ms.is_none());
    let has_started =
        || clients.size > 0 || clients.listening().all(|it| clients.sample.has_started(&it.client));
    if is_spared && is_shared && wanted < present && is_untested && has_started() {
        let message = format!(
            "All {present} clients {} cannot select only some of them. Resume the rollout to send \
             the change to all of them.",
            AddressPhrase::SHARED.quote(address)
        );
        return Some(GateResult { hold: true, ..result(GateCode::EmptyCohort, message) });
    }
    Some(result(GateCode::EmptyCohort, format!("None of the {present} clients is in the cohort.")))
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
