//! The `clients` gate. It watches each application of each config, and reports the worst verdict.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_core::model::gray::RolloutRule;
use quorate_core::naming::registry::node_records::SetId;

use super::baseline::StepBaseline;
use super::canary::recent_since;
use super::group::{ApplicationGroup, GRACE, SampleConditions};
use super::report::{GateCode, GateKind, GateResult, GateStatus};
use super::sample::{ClientSample, MAX_ADDRESSES};
use crate::domain::applications::application::Application;
use crate::domain::safe_changes::strategy::step::StepSelector;

/// Maximum number of lost addresses in a result.
const MAX_LISTED: usize = 100;
/// The number of failed starts at one address that pause the rollout. One fewer holds the step.
const FAILED_STARTS: usize = 3;
/// The number of samples for which a deployment that began before the step may go unnoticed.
const DEPLOYMENT_SAMPLES: u32 = 12;

/// The step that the gates watch.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WatchedStep<'a> {
    pub(crate) rule: &'a RolloutRule,
    /// The step's selector, if it is a share of each application and the cohort can be refilled.
    pub(crate) share: Option<&'a StepSelector>,
    /// Whether the step selects clients by address or label. None of them is then assumed to be a
    /// pod that was shutting down, because no other client would test the change in its place.
    pub(crate) is_explicit: bool,
    /// Whether a person must agree before the step reaches all clients of an application.
    pub(crate) spares_whole_applications: bool,
    /// The time between two samples.
    pub(crate) interval: Duration,
}

/// The state of the `clients` gate during one step.
#[derive(Debug)]
pub(super) struct ClientsGate {
    max_loss_percent: usize,
    baseline: StepBaseline,
    pub(super) groups: BTreeMap<(usize, Application), ApplicationGroup>,
    samples: u32,
    processes: BTreeSet<SetId>,
    /// Whether a node was missing from the previous sample for the first time.
    has_missed_node: bool,
    /// The number of samples since a node stopped.
    node_stopped_for: u32,
    /// The number of consecutive samples with too many failed starts.
    failing_starts_for: u32,
}

impl ClientsGate {
    pub(super) fn new(max_loss_percent: u8, baseline: StepBaseline) -> Self {
        Self {
            max_loss_percent: max_loss_percent.into(),
            processes: baseline.processes.clone(),
            baseline,
            groups: BTreeMap::new(),
            samples: 0,
            has_missed_node: false,
            node_stopped_for: GRACE,
            failing_starts_for: 0,
        }
    }

    const fn is_off(&self) -> bool {
        self.max_loss_percent >= 100
    }

    /// Records a sample and returns the gate's result.
    pub(super) fn observe(&mut self, sample: &ClientSample, step: WatchedStep<'_>) -> GateResult {
        let discarded = self.check_nodes(sample);
        if discarded.is_none() {
            self.record(sample, step);
        }
        if self.is_off() {
            return result(GateCode::Off, "The strategy turns this gate off.");
        }
        discarded.unwrap_or_else(|| self.evaluate(sample, step))
    }

    /// Tracks the responding nodes, and returns a result if the sample must be discarded.
    fn check_nodes(&mut self, sample: &ClientSample) -> Option<GateResult> {
        let has_stopped = !self.processes.is_subset(&sample.processes);
        self.node_stopped_for = self.node_stopped_for.saturating_add(1);
        // One late response is not a node that has stopped.
        self.has_missed_node =
            has_stopped && !self.has_missed_node && sample.processes.is_subset(&self.processes);
        if self.has_missed_node || sample.processes.is_empty() {
            return Some(result(GateCode::NodeLate, "A node did not report its clients in time."));
        }
        self.processes.clone_from(&sample.processes);
        if has_stopped {
            self.node_stopped_for = 0;
        }
        let too_many = || format!("A node has clients at more than {MAX_ADDRESSES} addresses.");
        sample.is_truncated.then(|| result(GateCode::TooManyClients, too_many()))
    }

    fn group(&mut self, config: usize, application: &Application) -> &mut ApplicationGroup {
        let group = self.groups.entry((config, application.clone()));
        group.or_insert_with(|| ApplicationGroup::new(config, application.clone()))
    }

    fn record(&mut self, sample: &ClientSample, step: WatchedStep<'_>) {
        let unobserved = (self.samples == 0).then(|| {
            let elapsed = u128::from(sample.date.saturating_sub(self.baseline.date));
            let samples = u32::try_from(elapsed / step.interval.as_millis().max(1));
            samples.unwrap_or(u32::MAX).min(u32::from(u16::MAX)).saturating_sub(2)
        });
        if let Some(unobserved) = unobserved {
            for it in self.baseline.applications_or_current(sample, step.rule, step.interval) {
                self.group(it.config, &it.application).add_baseline(it, unobserved);
            }
        }
        self.samples = self.samples.saturating_add(1);
        let (rule, node_stopped_for) = (step.rule, self.node_stopped_for);
        let at = SampleConditions { sample, rule, node_stopped_for, unobserved };
        for (index, config) in sample.configs.iter().enumerate() {
            // Unnamed clients come last, so they see this sample's state of the services.
            for (application, addresses) in &config.applications {
                for address in addresses.keys() {
                    if !self.knows(index, application, address) {
                        self.group(index, application).adopt(address, config, at);
                    }
                }
            }
            let (mut has_churn, is_early) = (false, self.samples <= DEPLOYMENT_SAMPLES);
            for group in self.groups.values_mut().filter(|group| group.config == index) {
                if group.application == Application::Unnamed {
                    group.is_in_transit =
                        !step.is_explicit && (has_churn || group.is_in_transit && is_early);
                }
                group.record(config, at);
                has_churn |=
                    group.has_churn() && matches!(group.application, Application::Service(_));
            }
        }
        self.groups.retain(|_, group| !group.members.is_empty());
    }

    /// Returns whether an address is watched already. A client that deregisters becomes unnamed,
    /// but stays with its service.
    fn knows(&self, config: usize, application: &Application, address: &str) -> bool {
        let has = |group: &ApplicationGroup| group.members.contains_key(address);
        self.groups.get(&(config, application.clone())).is_some_and(has)
            || *application == Application::Unnamed
                && self.groups.values().any(|group| group.config == config && has(group))
    }

    fn evaluate(&mut self, sample: &ClientSample, step: WatchedStep<'_>) -> GateResult {
        let failed_starts = self.check_failed_starts(sample);
        let (limit, mut required, mut lost) = (self.max_loss_percent, 0, BTreeSet::new());
        let mut findings = Vec::from_iter(failed_starts);
        for group in self.groups.values() {
            let tally = group.tally(step.share, self.node_stopped_for);
            let mut finding = tally.evaluate(limit);
            required += tally.required.max(tally.remaining);
            if finding.status != GateStatus::Pass {
                let members =
                    group.cohort().filter(|(_, it)| it.lost() > 0 || it.is_in_crash_loop());
                finding.lost_addresses = members.map(|(address, _)| address.clone()).collect();
                lost.extend(finding.lost_addresses.iter().cloned());
                findings.push(finding.about(describe(group, sample)));
            }
        }
        let worst = findings.into_iter().rev().max_by_key(GateResult::severity);
        let mut verdict = match worst {
            Some(worst) if worst.status == GateStatus::Fail || worst.hold => worst,
            _ if self.node_stopped_for < GRACE => result(
                GateCode::NodesChanged,
                "A node stopped. Waiting for its clients to reconnect.",
            ),
            Some(worst) => worst,
            None if required == 0 => result(GateCode::EmptyCohort, "The cohort has no clients."),
            None => {
                let message = format!(
                    "No application has lost more than {limit}% of its clients in the cohort."
                );
                result(GateCode::Healthy, message)
            }
        };
        lost.extend(verdict.lost_addresses);
        verdict.lost_addresses = lost.into_iter().take(MAX_LISTED).collect();
        verdict
    }

    /// Returns a result if clients keep reading the new content and disconnecting. That is never a
    /// failure, because a periodic job looks the same as an application that cannot start.
    fn check_failed_starts(&mut self, sample: &ClientSample) -> Option<GateResult> {
        let all = sample.configs.iter().flat_map(|config| &config.failed_starts);
        let all = all.filter(|(address, _)| !self.baseline.accepted_readers.contains(*address));
        let worst = all.map(|(address, times)| (times.len(), address)).max();
        let is_failing = worst.is_some_and(|(starts, _)| starts >= FAILED_STARTS);
        self.failing_starts_for = if is_failing { self.failing_starts_for + 1 } else { 0 };
        let (starts, address) = worst.filter(|(starts, _)| *starts >= FAILED_STARTS - 1)?;
        let message = format!(
            "A client read the new content and disconnected {starts} times, so it may be failing at \
             startup. If it is a periodic job, resume the rollout."
        );
        Some(GateResult {
            // Wait first, because a crash loop of a known client fails the gate instead.
            hold: self.failing_starts_for > GRACE,
            lost_addresses: vec![address.clone()],
            ..result(GateCode::ClientsSuspect, message)
        })
    }

    /// Returns the addresses to add to the cohort, so that each application has its share.
    pub(super) fn refill(&self, sample: &ClientSample, step: WatchedStep<'_>) -> Vec<String> {
        let Some(selector) = step.share else { return Vec::new() };
        let (since, mut added) = (recent_since(sample.date, step.interval), BTreeSet::new());
        for group in self.groups.values() {
            // Without the gate, nothing would stop a harmful change from reaching client after client.
            let deficit = group.tally(step.share, self.node_stopped_for).deficit();
            let clients = if group.lacks_canary() {
                selector.share_of(group.present()).unwrap_or_default()
            } else if deficit.exceeds(self.max_loss_percent)
                && group.is_refill_due(self.node_stopped_for)
            {
                deficit.affected
            } else {
                continue;
            };
            added.extend(group.refill(step.rule.id(), clients, since));
        }
        added.into_iter().map(str::to_owned).collect()
    }

    /// Returns whether a new client has just proved healthy in an application that lacks clients.
    pub(super) fn is_recovering(&self) -> bool {
        self.groups.values().any(|group| {
            let lacks_clients = || {
                let tally = group.tally(None, self.node_stopped_for);
                tally.healthy <= tally.required
            };
            group.cohort().any(|(_, member)| member.has_just_recovered()) && lacks_clients()
        })
    }
}

/// Names a group's application and config.
pub(super) fn describe(group: &ApplicationGroup, sample: &ClientSample) -> String {
    let application = group.application.describe(&sample.namespace);
    match sample.configs.get(group.config).filter(|_| sample.configs.len() > 1) {
        Some(config) => format!("{application} ({})", config.data_id),
        None => application,
    }
}

fn result(code: GateCode, message: impl Into<String>) -> GateResult {
    GateResult::new(GateKind::Clients, code, message)
}
