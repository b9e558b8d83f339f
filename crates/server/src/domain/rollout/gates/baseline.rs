//! The state of the clients just before a rollout step, against which later samples are compared.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::naming::registry::node_records::SetId;
use serde::{Deserialize, Serialize};

use super::sample::{ClientSample, CohortPredicate};

/// Maximum number of addresses in each group of a baseline.
const MAX_GROUP_SIZE: usize = 1000;

/// The number of listeners and healthy instances at one address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Footprint {
    pub(super) listeners: usize,
    pub(super) instances: usize,
}

/// The footprints of a group of clients, by address.
pub(super) type ClientGroup = BTreeMap<String, Footprint>;

/// The clients at the start of a step. It is replicated, so that a new leader can continue.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct StepBaseline {
    /// The clients that the step selects.
    pub(super) cohort: ClientGroup,
    /// The clients that keep the previous content.
    pub(super) control: ClientGroup,
    /// The node processes that responded.
    pub(super) processes: BTreeSet<SetId>,
}

impl StepBaseline {
    /// Divides a sample into the cohort and the control group. Take the sample before the step
    /// begins, or it lacks the clients that exit as soon as they receive the new content.
    pub(crate) fn new(sample: &ClientSample, selects: &CohortPredicate<'_>) -> Self {
        let (cohort, control): (Vec<_>, Vec<_>) =
            sample.addresses().partition(|address| sample.is_labeled(address) || selects(address));
        Self {
            cohort: spread(sample, &cohort),
            control: spread(sample, &control),
            processes: sample.processes.clone(),
        }
    }
}

/// Selects up to [`MAX_GROUP_SIZE`] addresses at even distances, so that all subnets take part.
fn spread(sample: &ClientSample, addresses: &[&str]) -> ClientGroup {
    let size = addresses.len().min(MAX_GROUP_SIZE);
    let footprint = |index: usize| {
        let address = *addresses.get(index * addresses.len() / size)?;
        let listeners = sample.listeners.get(address)?.all;
        Some((address.to_owned(), Footprint { listeners, instances: sample.instances.at(address) }))
    };
    (0..size).filter_map(footprint).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn baseline_bounds_and_spreads_each_group() {
        let mut sample = ClientSample::of_polls((0..10_000).map(|number| format!("{number:04}")));
        sample.listeners.get_mut("0001").unwrap().labeled_outdated = Some(0);
        let baseline = StepBaseline::new(&sample, &|address| address == "0007");
        assert_eq!(baseline.cohort.keys().collect::<Vec<_>>(), ["0001", "0007"]);
        assert_eq!(baseline.control.len(), 1000);
        assert!(baseline.control.keys().any(|address| address.starts_with("99")));
        let stored = serde_json::to_vec(&baseline).unwrap();
        assert_eq!(serde_json::from_slice::<StepBaseline>(&stored).unwrap(), baseline);
    }
}
