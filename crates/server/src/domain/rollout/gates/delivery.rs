//! The `delivery` gate, which passes once most of the cohort has the new content. It never fails.

use super::report::{ClientsByVersion, GateCode, GateKind, GateResult};
use super::sample::{ClientSample, CohortPredicate};

/// The share of the cohort that must have the new content.
const MIN_DELIVERED_PERCENT: usize = 90;

/// Counts the addresses in a sample. An address is updated once all its selected listeners are.
pub(super) fn count(sample: &ClientSample, selects: &CohortPredicate<'_>) -> ClientsByVersion {
    let (total, mut cohort, mut updated) = (sample.listeners.len(), 0, 0);
    for (address, listeners) in &sample.listeners {
        let outdated =
            selects(address).then_some(listeners.outdated).or(listeners.labeled_outdated);
        cohort += usize::from(outdated.is_some());
        updated += usize::from(outdated == Some(0));
    }
    ClientsByVersion { total, cohort, updated, previous: total - updated }
}

/// Returns the gate's result for these counts.
pub(super) fn evaluate(clients: ClientsByVersion) -> GateResult {
    let ClientsByVersion { total, cohort, updated, .. } = clients;
    let progress = format!("{updated} of {cohort} clients in the cohort have the new content");
    let (code, message) = if total == 0 {
        (GateCode::NoListeners, "No client is listening to the configurations.".to_owned())
    } else if cohort == 0 {
        (GateCode::EmptyCohort, format!("The step selects none of the {total} listening clients."))
    } else if updated * 100 < cohort * MIN_DELIVERED_PERCENT {
        (GateCode::Delivering, format!("{progress}; {MIN_DELIVERED_PERCENT}% are required."))
    } else {
        (GateCode::Delivered, format!("{progress}."))
    };
    GateResult::new(GateKind::Delivery, code, message)
}

#[cfg(test)]
mod tests {
    use super::super::report::GateStatus;
    use super::super::sample::ListenersAt;
    use super::*;

    #[test]
    fn delivery_requires_90_percent_of_a_nonempty_cohort() {
        for (cohort, updated, status) in [
            (0, 0, GateStatus::Unknown),
            (1, 0, GateStatus::Unknown),
            (1, 1, GateStatus::Pass),
            (9, 8, GateStatus::Unknown),
            (10, 9, GateStatus::Pass),
        ] {
            let clients = ClientsByVersion { total: 20, cohort, updated, previous: 20 - updated };
            assert_eq!(evaluate(clients).status, status, "{updated} of {cohort}");
        }
    }

    #[test]
    fn count_ignores_unlabeled_process_at_a_labeled_address() {
        let mut sample = ClientSample::of_polls(["control", "selected"]);
        let shared =
            ListenersAt { all: 2, outdated: 1, labeled_outdated: Some(0), connected_ms: Some(1) };
        sample.listeners.insert("shared".to_owned(), shared);
        let clients = count(&sample, &|address| address == "selected");
        assert_eq!(clients, ClientsByVersion { total: 3, cohort: 2, updated: 2, previous: 1 });
        assert_eq!(count(&sample, &|address| address == "shared").updated, 0);
    }
}
