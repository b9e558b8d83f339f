//! The clients just before a rollout step.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::model::gray::RolloutRule;
use quorate_core::naming::registry::node_records::SetId;
use serde::{Deserialize, Serialize};

use super::sample::ClientSample;
use crate::domain::clients::application::Application;

/// Maximum number of addresses in each list of a baseline.
const MAX_LISTED: usize = 1000;

/// Two counts that nothing uses. Release 0.8.0 cannot read a baseline without them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Footprint {
    listeners: usize,
    instances: usize,
}

/// One application's listeners of one config at the start of a step.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct ApplicationBaseline {
    /// The index of the config in a sample.
    pub(super) config: usize,
    pub(super) application: Application,
    /// The number of clients, without the surge of a rolling deployment.
    pub(super) size: usize,
    /// Whether every client has an instance.
    pub(super) registers: bool,
    /// The address of each client in the cohort.
    pub(super) cohort: Vec<String>,
}

/// The clients at the start of a step. It is replicated, so that a new leader can continue.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct StepBaseline {
    /// The addresses that the step selects.
    cohort: BTreeMap<String, Footprint>,
    /// The node processes that responded.
    pub(super) processes: BTreeSet<SetId>,
    /// Empty in the baselines that release 0.4 and earlier stored.
    pub(super) groups: Vec<ApplicationBaseline>,
    /// The time of the sample in Unix milliseconds, or 0 if the clients have yet to be selected.
    pub(super) date: u64,
    /// The time at which the rollout started, or at which a person last resumed it.
    pub(super) since: Option<u64>,
}

impl StepBaseline {
    /// Records the cohort and the applications of a sample. Take the sample before the step
    /// begins, or it lacks the HTTP clients that exit as soon as they receive the new content.
    pub(crate) fn new(sample: &ClientSample, rule: &RolloutRule, earlier: &Self) -> Self {
        let mut groups = Vec::new();
        for (index, config) in sample.configs.iter().enumerate() {
            for (application, clients) in sample.applications(config) {
                // Kubernetes adds up to a quarter during a deployment, and stops as many later.
                let before = earlier.size(index, application);
                let is_surge = (before..=before + before.div_ceil(4)).contains(&clients.len());
                let cohort = clients.iter().filter(|it| config.outdated_at(it, rule).is_some());
                groups.push(ApplicationBaseline {
                    config: index,
                    application: application.clone(),
                    registers: clients.iter().all(|it| !it.instances.is_empty()),
                    size: if is_surge { before } else { clients.len() },
                    cohort: cohort.map(|it| it.identity.address.clone()).collect(),
                });
            }
        }
        groups.truncate(MAX_LISTED);
        let each = MAX_LISTED / groups.len().max(1);
        for group in &mut groups {
            group.cohort = spread(group.cohort.drain(..), each).collect();
        }
        let selected = spread(sample.cohort(rule).into_iter(), MAX_LISTED);
        Self {
            cohort: selected.map(|at| (at.to_owned(), Footprint::default())).collect(),
            processes: sample.processes.clone(),
            groups,
            date: sample.date,
            since: earlier.since.or(Some(sample.date)),
        }
    }

    /// Returns the number of clients that an application had.
    pub(super) fn size(&self, config: usize, application: &Application) -> usize {
        let mut groups = self.groups.iter();
        groups
            .find(|it| it.config == config && it.application == *application)
            .map_or(0, |it| it.size)
    }

    /// Iterates over the listed addresses of the cohort.
    pub(crate) fn cohort(&self) -> impl Iterator<Item = &String> {
        self.cohort.keys()
    }
}

/// Selects up to `limit` items at even distances, so that all subnets take part.
pub(super) fn spread<T>(
    items: impl ExactSizeIterator<Item = T>,
    limit: usize,
) -> impl Iterator<Item = T> {
    let total = items.len();
    items.enumerate().filter(move |(index, _)| index * limit % total < limit).map(|(_, item)| item)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn spread_selects_at_most_the_limit_from_the_whole_range() {
        assert_eq!(spread(0..10, 4).collect::<Vec<_>>(), [0, 3, 5, 8]);
        assert_eq!(spread(0..3, 4).count(), 3);
        assert_eq!(spread(0..10_001, 1000).count(), 1000);
    }

    #[test]
    fn stored_baseline_keeps_cohort_with_required_counts() {
        let cohort = json!({"10.0.0.1": {"listeners": 2, "instances": 1}});
        let control = json!({"10.0.0.2": {"listeners": 1, "instances": 0}});
        let stored = json!({"cohort": cohort, "control": control, "processes": []});
        let baseline: StepBaseline = serde_json::from_value(stored).unwrap();
        assert_eq!(Vec::from_iter(baseline.cohort()), ["10.0.0.1"]);
        assert_eq!(json!(baseline)["cohort"], cohort);
    }
}
