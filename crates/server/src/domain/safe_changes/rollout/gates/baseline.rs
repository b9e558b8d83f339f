//! The state of the clients just before a rollout step, against which later samples are compared.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_core::model::gray::RolloutRule;
use quorate_core::naming::registry::node_records::SetId;
use serde::{Deserialize, Serialize};

use super::canary::is_deploying;
use super::member::AddressPresence;
use super::sample::ClientSample;
use crate::domain::applications::application::Application;

/// Maximum number of addresses that a baseline lists for the cohort, and for the control group.
const MAX_LISTED: usize = 1000;

/// The number of listeners, summed over all configs, and of healthy instances at one address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Footprint {
    listeners: usize,
    instances: usize,
}

/// One application's clients of one config at the start of a step.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ApplicationBaseline {
    /// The index of the config in a sample.
    pub(super) config: usize,
    pub(super) application: Application,
    pub(super) cohort: BTreeMap<String, AddressPresence>,
    pub(super) control: BTreeMap<String, AddressPresence>,
    /// The number of clients in the cohort, including those that are not listed.
    pub(super) cohort_clients: usize,
    /// The number of clients on both sides, without the surge of a rolling deployment.
    pub(super) steady_clients: usize,
    /// Whether the application has more addresses than are listed.
    pub(super) is_partial: bool,
    /// See [`is_deploying`].
    pub(super) is_deploying: bool,
}

/// The clients at the start of a step. It is replicated, so that a new leader can continue.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct StepBaseline {
    /// The addresses that the step selects, and the others. Release 0.3 knows only these two.
    cohort: BTreeMap<String, Footprint>,
    control: BTreeMap<String, Footprint>,
    /// The node processes that responded.
    pub(super) processes: BTreeSet<SetId>,
    /// `None` if release 0.3 wrote the baseline, or if the clients have yet to be selected.
    #[serde(default)]
    pub(super) applications: Option<Vec<ApplicationBaseline>>,
    /// The time of the sample, in Unix milliseconds.
    #[serde(default)]
    pub(super) date: u64,
    /// The addresses at which failed starts are accepted, because a person has seen them.
    #[serde(default)]
    pub(super) accepted_readers: BTreeSet<String>,
}

impl StepBaseline {
    /// Divides a sample into the cohort and the control group. Take the sample before the step
    /// begins, or it lacks the clients that exit as soon as they receive the new content.
    pub(crate) fn new(sample: &ClientSample, rule: &RolloutRule, interval: Duration) -> Self {
        let selected = sample.cohort(rule);
        let footprints = |addresses: &BTreeSet<&str>| {
            let footprint = |address: &&str| {
                let listeners = sample.configs.iter().filter_map(|it| it.listeners.get(*address));
                let instances = sample.instances.healthy.get(*address).copied().unwrap_or_default();
                let listeners = listeners.map(|it| it.all).sum();
                ((*address).to_owned(), Footprint { listeners, instances })
            };
            spread(addresses.iter(), MAX_LISTED).map(footprint).collect()
        };
        Self {
            cohort: footprints(&selected),
            control: footprints(&(&sample.addresses() - &selected)),
            processes: sample.processes.clone(),
            applications: Some(applications(sample, rule, interval)),
            date: sample.date,
            accepted_readers: BTreeSet::new(),
        }
    }

    /// Accepts the failed starts of a sample, and those that an earlier baseline accepts.
    pub(crate) fn accept_readers(&mut self, sample: Option<&ClientSample>, earlier: &Self) {
        let configs = sample.iter().flat_map(|sample| &sample.configs);
        let readers = configs.flat_map(|config| config.failed_starts.keys());
        let readers = readers.chain(&earlier.accepted_readers);
        self.accepted_readers = readers.take(MAX_LISTED).cloned().collect();
    }

    /// Keeps each application's size from the `earlier` baseline if it has grown by at most a
    /// quarter, the default surge of Kubernetes. The extra pods replace others that stop later.
    pub(crate) fn discount_surge(&mut self, earlier: &Self) {
        for now in self.applications.iter_mut().flatten() {
            let mut all = earlier.applications.iter().flatten();
            let same = all.find(|it| it.config == now.config && it.application == now.application);
            let Some(before) = same.map(|it| it.steady_clients) else { continue };
            if (before..=before + before.div_ceil(4)).contains(&now.steady_clients) {
                now.steady_clients = before;
                now.cohort_clients = now.cohort_clients.min(before);
            }
        }
    }

    /// Marks the unnamed clients as pods that are shutting down if all of them belonged to a
    /// service when the `earlier` baseline was taken, or did not exist.
    pub(crate) fn mark_deregistered(&mut self, earlier: &Self) {
        let (Some(all), Some(earlier)) = (&mut self.applications, &earlier.applications) else {
            return;
        };
        for unnamed in all.iter_mut().filter(|it| it.application == Application::Unnamed) {
            let before = || earlier.iter().filter(|it| it.config == unnamed.config);
            let was_unnamed = before().any(|it| {
                let mut addresses = unnamed.cohort.keys().chain(unnamed.control.keys());
                let is_listed = |at| it.cohort.contains_key(at) || it.control.contains_key(at);
                it.application == Application::Unnamed
                    && (it.is_partial || addresses.any(is_listed))
            });
            let had_services = before().any(|it| matches!(it.application, Application::Service(_)));
            unnamed.is_deploying |= had_services && !was_unnamed;
        }
    }

    /// Iterates over the listed addresses of the cohort.
    pub(crate) fn cohort(&self) -> impl Iterator<Item = &String> {
        self.cohort.keys()
    }

    /// Returns the applications. If the baseline has none, they are those of `sample`, and one
    /// more for the addresses that the cohort has lost since.
    pub(super) fn applications_or_current(
        &self,
        sample: &ClientSample,
        rule: &RolloutRule,
        interval: Duration,
    ) -> Vec<ApplicationBaseline> {
        if let Some(applications) = &self.applications {
            return applications.clone();
        }
        let (mut all, present) = (applications(sample, rule, interval), sample.addresses());
        let lost = self.cohort().filter(|address| !present.contains(address.as_str()));
        let presence = AddressPresence { clients: 1, listeners: 1, ..AddressPresence::default() };
        let cohort: BTreeMap<_, _> = lost.map(|address| (address.clone(), presence)).collect();
        if !cohort.is_empty() {
            all.push(ApplicationBaseline {
                config: 0,
                application: Application::Unnamed,
                cohort_clients: cohort.len(),
                steady_clients: cohort.len(),
                cohort,
                control: BTreeMap::new(),
                is_partial: false,
                is_deploying: false,
            });
        }
        all
    }
}

fn applications(
    sample: &ClientSample,
    rule: &RolloutRule,
    interval: Duration,
) -> Vec<ApplicationBaseline> {
    let count: usize = sample.configs.iter().map(|config| config.applications.len()).sum();
    let (listed, mut all) = ((MAX_LISTED / count.max(1)).max(1), Vec::new());
    for (index, config) in sample.configs.iter().enumerate() {
        let is_deploying = is_deploying(config, sample.date, interval);
        let is_selected = |address: &String| {
            config.listeners.get(address).is_some_and(|it| it.outdated_in(rule, address).is_some())
        };
        for (application, addresses) in &config.applications {
            let presence = |it: &String| AddressPresence::of(sample, config, application, it);
            let (cohort, control): (Vec<_>, Vec<_>) =
                addresses.keys().partition(|address| is_selected(address));
            let list = |side: &[&String]| {
                spread(side.iter(), listed).map(|it| (String::clone(it), presence(it))).collect()
            };
            all.push(ApplicationBaseline {
                config: index,
                application: application.clone(),
                cohort_clients: cohort.iter().map(|address| presence(address).clients).sum(),
                steady_clients: addresses.values().sum(),
                is_partial: cohort.len().max(control.len()) > listed,
                cohort: list(&cohort),
                control: list(&control),
                is_deploying,
            });
        }
    }
    all.truncate(MAX_LISTED);
    all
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
    use super::*;

    #[test]
    fn spread_selects_at_most_the_limit_from_the_whole_range() {
        assert_eq!(spread(0..10, 4).collect::<Vec<_>>(), [0, 3, 5, 8]);
        assert_eq!(spread(0..3, 4).count(), 3);
        assert_eq!(spread(0..10_001, 1000).count(), 1000);
    }
}
