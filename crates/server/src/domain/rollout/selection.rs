//! Selects the clients of a step, so that each application of each config has its share.

use std::collections::BTreeSet;

use super::gates::baseline::StepBaseline;
use super::gates::canary;
use super::gates::sample::{ClientSample, ConfigSample};
use super::progress::CohortSelection;
use super::record::{Rollout, RolloutWaiver};
use crate::domain::clients::config_client::ConfigClient;
use crate::domain::policy::strategy::step::{StepSelector, cohort_rule};

/// Maximum number of addresses that a step selects by name. A larger cohort is a range of buckets.
const MAX_NAMED: usize = 1000;
/// Maximum number of addresses that a rollout selects by name, including those that it adds later.
pub(super) const MAX_SELECTED: usize = 2 * MAX_NAMED;

/// The clients of a step.
#[derive(Debug)]
pub(super) struct StepSelection {
    pub(super) cohort: CohortSelection,
    /// The new value of [`Rollout::selected`].
    pub(super) selected: Vec<String>,
    pub(super) baseline: StepBaseline,
    /// The highest number of listeners that one config has in the cohort.
    pub(super) listeners: usize,
}

/// The circumstances of a selection.
#[derive(Debug, Clone, Copy)]
pub(super) struct SelectionContext<'a> {
    /// The clients just before the step.
    pub(super) sample: &'a ClientSample,
    /// The baseline that the selection replaces.
    pub(super) earlier: &'a StepBaseline,
}

/// Returns whether a step, counted from 1, must not reach all clients of an application that has
/// several.
pub(super) fn spares_whole_applications(rollout: &Rollout, step: usize) -> bool {
    step == 1 && !rollout.waivers.contains(&RolloutWaiver::SharedAddress)
}

/// Selects the cohort of a step, counted from 1. Returns `None` if there is no such step.
pub(super) fn select(
    rollout: &Rollout,
    step: usize,
    context: SelectionContext<'_>,
) -> Option<StepSelection> {
    let SelectionContext { sample, earlier } = context;
    let id = rollout.id;
    let steps = &rollout.strategy.steps;
    let selector = &steps.get(step.checked_sub(1)?)?.selector;
    let mut threshold = rollout.progress.cohort.threshold;
    let with = |threshold| named_shares(rollout, step, selector, threshold, sample);
    let mut selected = with(threshold);
    if selector.share_of(0).is_none() || selected.len() > MAX_NAMED {
        threshold = selector.threshold(id, threshold, sample.addresses().into_iter());
        selected = with(threshold);
        selected.truncate(MAX_SELECTED);
    }
    let rule = cohort_rule(id, steps, step, threshold, &selected);
    let baseline = StepBaseline::new(sample, &rule, earlier);
    let cohort = sample.cohort(&rule);
    let listeners = sample.configs.iter().filter(|it| !it.is_created).map(|config| {
        cohort.iter().filter_map(|it| config.listeners.get(*it)).map(|it| it.all).sum::<usize>()
    });
    let listeners = listeners.max().unwrap_or_default();
    let cohort = CohortSelection { threshold, clients: cohort.len() };
    Some(StepSelection { cohort, selected, baseline, listeners })
}

/// One application of one config.
struct ApplicationShare<'a> {
    config: &'a ConfigSample,
    clients: Vec<&'a ConfigClient>,
    wanted: usize,
}

/// Returns the rollout's selected addresses, followed by those that give each application its share.
fn named_shares(
    rollout: &Rollout,
    step: usize,
    selector: &StepSelector,
    threshold: Option<u64>,
    sample: &ClientSample,
) -> Vec<String> {
    let mut shares = Vec::new();
    let mut spared = BTreeSet::new();
    for config in sample.configs.iter().filter(|config| !config.is_created) {
        for clients in sample.applications(config).into_values() {
            let wanted = selector.share_of(clients.len()).unwrap_or_default();
            let addresses: BTreeSet<_> = clients.iter().map(|it| &it.identity.address).collect();
            if addresses.len() == 1
                && wanted < clients.len()
                && spares_whole_applications(rollout, step)
            {
                spared.extend(addresses);
            }
            shares.push(ApplicationShare { config, clients, wanted });
        }
    }
    // An address that a small application needs also counts for the large ones that share it.
    shares.sort_by_key(|share| share.clients.len());
    let rule = cohort_rule(rollout.id, &rollout.strategy.steps, step, threshold, &rollout.selected);
    let mut selected = rollout.selected.clone();
    let mut added = BTreeSet::new();
    for ApplicationShare { config, clients, wanted } in shares {
        let (cohort, control): (Vec<_>, Vec<_>) = clients.into_iter().partition(|it| {
            config.outdated_at(it, &rule).is_some() || added.contains(it.identity.address.as_str())
        });
        let candidates = control.into_iter().filter(|it| !spared.contains(&it.identity.address));
        for address in
            canary::choose(rollout.id, sample, candidates, wanted.saturating_sub(cohort.len()))
        {
            added.insert(address);
            selected.push(address.to_owned());
        }
    }
    selected
}
