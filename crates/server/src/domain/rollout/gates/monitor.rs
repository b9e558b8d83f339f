//! The measurements of one rollout step. They exist only in the leader's memory.

use super::baseline::StepBaseline;
use super::clients::ClientsGate;
pub(crate) use super::clients::WatchedStep;
use super::delivery;
use super::external::{CountingMode, ExternalGate};
use super::report::{GateKind, GateReport, GateResult, GateStatus};
use super::sample::ClientSample;
use crate::domain::policy::strategy::gate_spec::{DEFAULT_MAX_LOSS_PERCENT, GateSpec};

/// The state of all gates during one step. Dropping it cancels its requests.
#[derive(Debug)]
pub(crate) struct GateMonitor {
    pub(super) namespace: String,
    pub(super) mode: CountingMode,
    pub(crate) external: Vec<(GateSpec, ExternalGate)>,
    clients: ClientsGate,
    previous: ClientSample,
    /// The latest sample, with the HTTP clients of the one before it.
    pub(crate) listening: ClientSample,
}

impl GateMonitor {
    /// Creates the monitor for a step of a rollout in `namespace`.
    pub(crate) fn new(
        namespace: &str,
        gates: &[GateSpec],
        baseline: StepBaseline,
        mode: CountingMode,
    ) -> Self {
        let mut max_loss_percent = DEFAULT_MAX_LOSS_PERCENT;
        let mut external = Vec::new();
        for gate in gates {
            let kind = match gate {
                GateSpec::Clients { max_loss_percent: limit } => {
                    max_loss_percent = *limit;
                    continue;
                }
                GateSpec::Prometheus { .. } => GateKind::Prometheus,
                GateSpec::Http { .. } => GateKind::Http,
                GateSpec::Probe { .. } => GateKind::Probe,
            };
            external.push((gate.clone(), ExternalGate::new(kind, gate.endpoint(), mode)));
        }
        Self {
            namespace: namespace.to_owned(),
            mode,
            external,
            clients: ClientsGate::new(max_loss_percent, baseline),
            previous: ClientSample::default(),
            listening: ClientSample::default(),
        }
    }

    /// Records a sample, and returns the results of the `delivery` and `clients` gates.
    pub(crate) fn record(&mut self, sample: ClientSample, step: WatchedStep<'_>) -> GateReport {
        self.listening = sample.clone();
        self.listening.add_polls_of(&self.previous);
        let clients = delivery::count(&self.listening, step.rule);
        let mut report = GateReport { clients, ..GateReport::default() };
        self.clients.observe(&sample, step, &mut report);
        self.previous = sample;
        report
    }

    /// Keeps the clients that the previous step's monitor has seen.
    pub(crate) fn continue_from(&mut self, earlier: Self) {
        self.clients.continue_from(earlier.clients);
    }

    /// Says how many clients have started on the new content.
    pub(crate) fn describe_starts(&self) -> String {
        self.clients.describe_starts()
    }

    /// Completes a report with the results of the external gates.
    pub(crate) fn add_external(&mut self, report: &mut GateReport) {
        let results = self.external_results();
        report.is_progressing &= results.iter().all(|gate| gate.status == GateStatus::Pass);
        report.gates.extend(results);
    }

    pub(crate) fn external_results(&mut self) -> Vec<GateResult> {
        self.external.iter_mut().map(|(_, gate)| gate.result()).collect()
    }

    /// Discards the good measurements of the external gates, because the cohort has changed.
    pub(crate) fn restart_external(&mut self) {
        self.external.iter_mut().for_each(|(_, gate)| gate.restart());
    }

    /// Returns the bad measurements since the last call.
    pub(crate) fn take_notes(&mut self) -> Vec<String> {
        self.external.iter_mut().flat_map(|(_, gate)| std::mem::take(&mut gate.notes)).collect()
    }
}
