//! Selects the clients of a step, so that each application of each config has its share.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::gates::baseline::StepBaseline;
use super::gates::canary::{self, CanaryCandidate};
use super::gates::sample::{ClientSample, ConfigSample};
use super::progress::CohortSelection;
use super::record::{Rollout, RolloutWaiver};
use crate::domain::applications::application::Application;
use crate::domain::safe_changes::strategy::step::{StepSelector, cohort_rule};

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
    /// Whether every node keeps [`Rollout::selected`]. If not, the cohort is a range of buckets.
    pub(super) can_name: bool,
    pub(super) interval: Duration,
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
    let SelectionContext { sample, earlier, can_name, interval } = context;
    let (id, steps) = (rollout.id, &rollout.strategy.steps);
    let selector = &steps.get(step.checked_sub(1)?)?.selector;
    let mut threshold = rollout.progress.cohort.threshold;
    let with = |threshold| named_shares(rollout, step, selector, threshold, context);
    let mut selected = if can_name { with(threshold) } else { rollout.selected.clone() };
    if !can_name || selector.share_of(0).is_none() || selected.len() > MAX_NAMED {
        threshold = selector.threshold(id, threshold, sample.addresses().into_iter());
        selected = if can_name { with(threshold) } else { selected };
        selected.truncate(MAX_SELECTED);
    }
    let rule = cohort_rule(id, steps, step, threshold, &selected);
    let mut baseline = StepBaseline::new(sample, &rule, interval);
    let is_resumed = step == rollout.progress.step;
    baseline.accept_readers(is_resumed.then_some(sample), earlier);
    baseline.mark_deregistered(earlier);
    baseline.discount_surge(earlier);
    let cohort = sample.cohort(&rule);
    let listeners = sample.configs.iter().filter(|it| !it.is_created).map(|config| {
        cohort.iter().filter_map(|it| config.listeners.get(*it)).map(|it| it.all).sum::<usize>()
    });
    let listeners = listeners.max().unwrap_or_default();
    let cohort = CohortSelection { threshold, clients: cohort.len() };
    Some(StepSelection { cohort, selected, baseline, listeners })
}

/// One application of one config, with its number of clients at each address.
struct ApplicationShare<'a> {
    config: &'a ConfigSample,
    application: &'a Application,
    addresses: &'a BTreeMap<String, usize>,
    total: usize,
    wanted: usize,
}

/// Returns the rollout's selected addresses, followed by those that give each application its share.
fn named_shares(
    rollout: &Rollout,
    step: usize,
    selector: &StepSelector,
    threshold: Option<u64>,
    SelectionContext { sample, interval, .. }: SelectionContext<'_>,
) -> Vec<String> {
    let mut shares = Vec::new();
    for config in sample.configs.iter().filter(|config| !config.is_created) {
        for (application, addresses) in &config.applications {
            // The gates add such a client to the cohort if it stays.
            if *application == Application::Unnamed
                && canary::is_deploying(config, sample.date, interval)
            {
                continue;
            }
            let total = addresses.values().sum();
            let wanted = selector.share_of(total).unwrap_or_default();
            shares.push(ApplicationShare { config, application, addresses, total, wanted });
        }
    }
    // An address that a small application needs also counts for the large ones that share it.
    shares.sort_by_key(|share| share.total);
    let whole = shares.iter().filter(|it| it.addresses.len() == 1 && it.wanted < it.total);
    let whole = whole.filter(|_| spares_whole_applications(rollout, step));
    let spared: BTreeSet<_> = whole.flat_map(|share| share.addresses.keys()).collect();
    let rule = cohort_rule(rollout.id, &rollout.strategy.steps, step, threshold, &rollout.selected);
    let (since, mut added) = (canary::recent_since(sample.date, interval), BTreeSet::new());
    let mut selected = rollout.selected.clone();
    for share in &shares {
        let (mut missing, mut candidates) = (share.wanted, Vec::new());
        for (address, &clients) in share.addresses {
            let Some(listeners) = share.config.listeners.get(address) else { continue };
            if listeners.outdated_in(&rule, address).is_some() || added.contains(address.as_str()) {
                missing = missing.saturating_sub(clients);
            } else if !spared.contains(address) {
                let is_registered =
                    sample.instances_of(share.application, address).next().is_some();
                let is_recent = listeners.connected_ms.is_some_and(|at| at >= since);
                candidates.push(CanaryCandidate { address, clients, is_registered, is_recent });
            }
        }
        for address in canary::choose(rollout.id, candidates, missing) {
            added.insert(address);
            selected.push(address.to_owned());
        }
    }
    selected
}
