//! The `clients` gate. It watches each application of each config, and reports the worst verdict.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::model::gray::RolloutRule;
use quorate_core::naming::registry::node_records::SetId;

use super::baseline::StepBaseline;
use super::report::{GateCode, GateKind, GateReport, GateResult, GateStatus};
use super::roles::ClientRoles;
use super::roster::{ConfigRoster, RECONNECT_SAMPLES, RosterInput};
use super::sample::{ClientSample, ConfigSample, MAX_ADDRESSES};
use super::stops::{ApplicationClients, REPEATED};
use super::{canary, delivery};
use crate::domain::clients::application::Application;
use crate::domain::clients::config_client::ConfigClient;
use crate::domain::clients::runs::ContentStarts;
use crate::domain::policy::strategy::step::StepSelector;

/// Maximum number of lost addresses in a result.
const MAX_LISTED: usize = 100;

/// The step that the gates watch.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WatchedStep<'a> {
    pub(crate) rule: &'a RolloutRule,
    /// The step's selector, if it is a share of each application and the cohort can be refilled.
    pub(crate) share: Option<&'a StepSelector>,
    /// Whether a person must agree before the step reaches all clients of an application.
    pub(crate) spares_whole_applications: bool,
    /// The times at which the rollout was created and the bake time began, on the samples' clock.
    pub(crate) created_ms: u64,
    pub(crate) baking_ms: Option<u64>,
}

/// The state of the `clients` gate.
#[derive(Debug)]
pub(super) struct ClientsGate {
    max_loss_percent: usize,
    baseline: StepBaseline,
    /// One for each config, after the first sample.
    rosters: Vec<ConfigRoster>,
    previous_ms: u64,
    processes: BTreeSet<SetId>,
    /// Whether a node was missing from the previous sample for the first time.
    has_missed_node: bool,
    /// The number of samples since a node stopped.
    node_stopped_for: u64,
}

impl ClientsGate {
    pub(super) fn new(max_loss_percent: u8, baseline: StepBaseline) -> Self {
        Self {
            max_loss_percent: max_loss_percent.into(),
            processes: baseline.processes.clone(),
            previous_ms: baseline.date,
            baseline,
            rosters: Vec::new(),
            has_missed_node: false,
            node_stopped_for: RECONNECT_SAMPLES,
        }
    }

    /// Keeps the clients of the previous step's gate, unless a person has resumed the rollout since.
    pub(super) fn continue_from(&mut self, earlier: Self) {
        if self.baseline.since == earlier.baseline.since {
            *self = Self {
                baseline: std::mem::take(&mut self.baseline),
                previous_ms: self.previous_ms,
                ..earlier
            };
        }
    }

    /// Records a sample, and adds the results of the `delivery` and `clients` gates to a report.
    pub(super) fn observe(
        &mut self,
        sample: &ClientSample,
        step: WatchedStep<'_>,
        report: &mut GateReport,
    ) {
        let discarded = self.check_nodes(sample);
        if discarded.is_none() {
            self.record(sample, step);
            for (index, (config, roster)) in sample.configs.iter().zip(&self.rosters).enumerate() {
                self.judge(index, roster, self.input(sample, config, step), step, report);
            }
        }
        let (mut deliveries, findings): (Vec<_>, _) =
            report.gates.drain(..).partition(|it| it.kind == GateKind::Delivery);
        // The last of several equally severe results is the maximum.
        deliveries.push(delivery::overall(report.clients));
        report.gates.extend(deliveries.into_iter().max_by_key(GateResult::severity));
        report.gates.push(if self.max_loss_percent >= 100 {
            result(GateCode::Off, "The strategy turns this gate off.")
        } else {
            discarded.unwrap_or_else(|| self.verdict(findings, report.clients.cohort))
        });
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

    fn input<'a>(
        &self,
        sample: &'a ClientSample,
        config: &'a ConfigSample,
        step: WatchedStep<'a>,
    ) -> RosterInput<'a> {
        RosterInput {
            sample,
            config,
            rule: step.rule,
            created_ms: step.created_ms,
            since_ms: self.baseline.since.unwrap_or(self.baseline.date),
            previous_ms: self.previous_ms,
            is_node_stopped: self.node_stopped_for < RECONNECT_SAMPLES,
        }
    }

    fn record(&mut self, sample: &ClientSample, step: WatchedStep<'_>) {
        if self.baseline.date == 0 {
            self.baseline.date = sample.date;
            self.previous_ms = sample.date;
        }
        let mut rosters = std::mem::take(&mut self.rosters).into_iter();
        for (index, config) in sample.configs.iter().enumerate() {
            let input = self.input(sample, config, step);
            let groups = self.baseline.groups.iter().filter(|it| it.config == index);
            let cohort = groups.flat_map(|it| it.cohort.iter().map(move |at| (at, it)));
            let mut roster = rosters.next().unwrap_or_else(|| ConfigRoster::new(cohort, input));
            roster.record(input);
            self.rosters.push(roster);
        }
        self.previous_ms = sample.date;
    }

    /// Adds the findings about one config to a report.
    fn judge(
        &self,
        index: usize,
        roster: &ConfigRoster,
        input: RosterInput<'_>,
        step: WatchedStep<'_>,
        report: &mut GateReport,
    ) {
        let RosterInput { sample, config, since_ms, .. } = input;
        let clients = roster.clients().map(|it| &it.client);
        let roles = ClientRoles::new(sample, config.md5, since_ms, clients.clone());
        let starts = ContentStarts::new(config.md5, clients);
        report.gates.extend(check_starts(&starts, roster, input));
        for (application, runs) in roles.applications(roster.clients()) {
            let lasting = roles.lasting_listeners(&runs);
            let clients = ApplicationClients {
                sample,
                all: runs,
                failed_starts: starts.failed.clone(),
                step_ms: self.baseline.date,
                size: self.baseline.size(index, application),
                wanted: step.share.and_then(|selector| selector.share_of(lasting.len())),
                limit: self.max_loss_percent,
            };
            let delivery = delivery::evaluate(&clients, step.spares_whole_applications);
            let health = clients.evaluate();
            // An application that has a finding and has just gained a client may be recovering.
            let has_new_client = lasting.iter().any(|it| it.joined_ms == sample.date);
            report.is_progressing |= health.is_some() && has_new_client;
            for finding in delivery.into_iter().chain(health) {
                report.gates.push(finding.about(describe(application, config, sample)));
            }
            if let Some(baking_ms) = step.baking_ms {
                report.interrupted.extend(clients.interruptions(baking_ms));
            }
            // The canaries of a stopped node are likely to return.
            let missing = clients.missing_canaries();
            if missing > 0 && !input.is_node_stopped {
                let candidates = lasting.iter().filter(|it| roles.can_become_canary(it));
                let candidates = candidates.map(|it| &it.client);
                let added = canary::choose(step.rule.id(), sample, candidates, missing);
                report.refill.extend(added.into_iter().map(str::to_owned));
            }
        }
    }

    /// Returns the worst finding, with the lost addresses of all.
    fn verdict(&self, findings: Vec<GateResult>, cohort: usize) -> GateResult {
        let lost: BTreeSet<_> = findings.iter().flat_map(|it| it.lost_addresses.clone()).collect();
        let verdict = match findings.into_iter().rev().max_by_key(GateResult::severity) {
            Some(worst) if worst.status == GateStatus::Fail || worst.hold => worst,
            _ if self.node_stopped_for < RECONNECT_SAMPLES => result(
                GateCode::NodesChanged,
                "A node stopped. Waiting for its clients to reconnect.",
            ),
            Some(worst) => worst,
            None if cohort == 0 => result(GateCode::EmptyCohort, "The cohort has no clients."),
            None => {
                let limit = self.max_loss_percent;
                let message = format!(
                    "No application has lost more than {limit}% of its clients in the cohort."
                );
                result(GateCode::Healthy, message)
            }
        };
        GateResult { lost_addresses: lost.into_iter().take(MAX_LISTED).collect(), ..verdict }
    }

    /// Says how many of the running clients have started on the new content, rather than received it.
    pub(super) fn describe_starts(&self) -> String {
        let mut clients = BTreeMap::new();
        for run in self.rosters.iter().flat_map(ConfigRoster::clients) {
            let ConfigClient { identity, connection, content, .. } = &run.client;
            if !run.is_stopped && run.client.has_listened {
                let has_started =
                    run.received_ms.is_some() && content.is_some_and(|it| it.is_initial);
                clients.insert((identity, connection), has_started);
            }
        }
        let started = clients.values().filter(|it| **it).count();
        let running = clients.len() - started;
        format!(
            "Clients that received this content while running: {running}; at startup: {started}."
        )
    }
}

/// Returns a result if clients do not get through their start on the new content. That is never a
/// failure, because a new job or worker looks the same.
fn check_starts(
    starts: &ContentStarts<'_>,
    roster: &ConfigRoster,
    input: RosterInput<'_>,
) -> Option<GateResult> {
    let RosterInput { sample, config, since_ms, .. } = input;
    let addresses =
        |clients: &[&ConfigClient]| clients.iter().map(|it| it.identity.address.clone()).collect();
    let is_repeated = starts.failed_rounds() >= REPEATED;
    if is_repeated
        || starts.failed_rounds() > 1 && !starts.failed.iter().all(|it| starts.is_overtaken(it))
    {
        let message = format!(
            "{} clients read the new content and disconnected, so they may be failing at startup. \
             If they are jobs, resume the rollout.",
            starts.failed.len()
        );
        // Wait first, because the crash of a running client fails the gate instead.
        let hold = is_repeated
            && starts.failed.iter().any(|it| it.connected_ms < Some(sample.ago(RECONNECT_SAMPLES)));
        return Some(GateResult {
            hold,
            lost_addresses: addresses(&starts.failed),
            ..result(GateCode::ClientsSuspect, message)
        });
    }
    let is_worker = |it: &&ConfigClient| !it.has_registered && sample.has_started(it);
    let is_new =
        |it: &&ConfigClient| it.has_started_on(config.md5) && it.connected_ms >= Some(since_ms);
    let workers = roster.clients().map(|it| &it.client).filter(|it| is_worker(it) && !is_new(it));
    let workers: BTreeSet<_> = workers.map(ConfigClient::program).collect();
    let mut stuck = starts.pending.clone();
    stuck
        .retain(|it| is_worker(it) && !workers.contains(&it.program()) && !starts.is_overtaken(it));
    (!stuck.is_empty()).then(|| {
        let message = format!(
            "{} clients started on the new content and have not registered an instance. If they are \
             jobs or workers, resume the rollout.",
            stuck.len()
        );
        GateResult { lost_addresses: addresses(&stuck), ..result(GateCode::ClientsSuspect, message) }
    })
}

/// Names an application and its config.
fn describe(application: &Application, config: &ConfigSample, sample: &ClientSample) -> String {
    let name = application.describe(&sample.namespace);
    if sample.configs.len() > 1 { format!("{name} ({})", config.data_id) } else { name }
}

fn result(code: GateCode, message: impl Into<String>) -> GateResult {
    GateResult::new(GateKind::Clients, code, message)
}
