//! The measurements of one rollout step. They exist only in the leader's memory.

use std::time::Duration;

use tokio::time::Instant;

use super::baseline::StepBaseline;
use super::clients::ClientsGate;
use super::delivery;
use super::external::ExternalGate;
use super::report::{GateKind, GateReport, GateResult};
use super::sample::{ClientSample, CohortPredicate};
use crate::domain::strategy::gate_spec::{DEFAULT_MAX_LOSS_PERCENT, GateSpec};

/// The state of all gates during one step. Dropping it cancels its requests.
#[derive(Debug)]
pub(crate) struct GateMonitor {
    pub(super) namespace: String,
    pub(super) baseline: StepBaseline,
    pub(super) external: Vec<(GateSpec, ExternalGate)>,
    max_loss_percent: u8,
    clients: ClientsGate,
    previous: ClientSample,
}

impl GateMonitor {
    /// Creates the monitor for a step of a rollout in `namespace`.
    pub(crate) fn new(namespace: &str, gates: &[GateSpec], baseline: StepBaseline) -> Self {
        let (mut max_loss_percent, mut external) = (DEFAULT_MAX_LOSS_PERCENT, Vec::new());
        for gate in gates {
            let state = match gate {
                GateSpec::Clients { max_loss_percent: limit } => {
                    max_loss_percent = *limit;
                    continue;
                }
                GateSpec::Prometheus { endpoint, .. } => {
                    ExternalGate::new(GateKind::Prometheus, endpoint)
                }
                GateSpec::Http { endpoint, .. } => ExternalGate::new(GateKind::Http, endpoint),
            };
            external.push((gate.clone(), state));
        }
        Self {
            namespace: namespace.to_owned(),
            clients: ClientsGate::new(max_loss_percent, &baseline),
            baseline,
            external,
            max_loss_percent,
            previous: ClientSample::default(),
        }
    }

    /// Replaces the addresses to which the placeholders of a pending rollout's queries expand.
    pub(crate) fn set_planned_baseline(&mut self, baseline: StepBaseline) {
        self.baseline = baseline;
    }

    /// Records a sample and returns the results of all gates.
    pub(super) fn record(
        &mut self,
        sample: ClientSample,
        selects: &CohortPredicate<'_>,
        interval: Duration,
    ) -> GateReport {
        // If the step began with an empty cohort, watch the first clients that join it.
        if self.baseline.cohort.is_empty() {
            let baseline = StepBaseline::new(&sample, selects);
            if !baseline.cohort.is_empty() {
                self.clients = ClientsGate::new(self.max_loss_percent, &baseline);
                self.baseline = baseline;
            }
        }
        let health = self.clients.observe(&sample, Instant::now(), interval);
        let mut listening = sample.clone();
        listening.add_polls_of(&self.previous);
        self.previous = sample;
        let clients = delivery::count(&listening, selects);
        let mut gates = vec![delivery::evaluate(clients), health];
        gates.extend(self.external_results());
        GateReport { gates, clients }
    }

    pub(super) fn external_results(&mut self) -> Vec<GateResult> {
        self.external.iter_mut().map(|(_, gate)| gate.result()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::report::GateStatus;
    use super::*;

    fn record(monitor: &mut GateMonitor, addresses: &[&str]) -> GateReport {
        let sample = ClientSample::of_polls(addresses);
        monitor.record(sample, &|address| address == "canary", Duration::from_secs(5))
    }

    #[test]
    fn client_that_exits_before_delivery_fails_the_step() {
        let before = ClientSample::of_polls(["canary", "other"]);
        let mut monitor =
            GateMonitor::new("", &[], StepBaseline::new(&before, &|it| it == "canary"));
        let reports = [(); 3].map(|()| record(&mut monitor, &["other"]));
        assert!(reports.iter().all(|report| !report.is_delivered()));
        assert_eq!(reports[2].status(), GateStatus::Fail);
        assert_eq!(reports[2].blocking().unwrap().lost_addresses, ["canary"]);
    }

    #[test]
    fn client_that_joins_an_empty_cohort_is_watched() {
        let mut monitor = GateMonitor::new("", &[], StepBaseline::default());
        assert_eq!(record(&mut monitor, &["other"]).status(), GateStatus::Unknown);
        assert_eq!(record(&mut monitor, &["canary", "other"]).status(), GateStatus::Pass);
        let reports = [(); 3].map(|()| record(&mut monitor, &["other"]));
        assert!(reports[0].is_delivered(), "the client may be between two long polls");
        assert!(!reports[1].is_delivered());
        assert_eq!(reports[2].status(), GateStatus::Fail);
    }
}
