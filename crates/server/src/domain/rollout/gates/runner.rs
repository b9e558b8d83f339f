//! Takes the measurements of all rollouts on the leader: queries the nodes and calls endpoints.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{StreamExt as _, stream};
use quorate_core::model::gray::RolloutRule;
use quorate_raft::node::Node;
use tokio::time::{Instant, sleep, timeout_at};

use super::external::{Measurement, measure_status};
use super::monitor::GateMonitor;
use super::probe::{self, ProbeOutcome, ProbePlan, ProbeTarget};
use super::prometheus::{self, ValueBounds};
use super::report::GateCode;
use super::sample::{ClientSample, ConfigSample, NodeSample, SampleScope};
use crate::domain::clients::model;
use crate::domain::integrations::Integrations;
use crate::domain::integrations::error::OutboundError;
use crate::domain::integrations::instance_probe::InstanceProbeError;
use crate::domain::operation::peer_query::{PeerMethod, PeerQuery, RolloutListenersParams};
use crate::domain::policy::strategy::gate_spec::GateSpec;
use crate::platform::clock;

/// Samples a node's listeners of the configs in a rollout.
pub(crate) const ROLLOUT_LISTENERS: PeerMethod<RolloutListenersParams, NodeSample> =
    PeerMethod::new(PeerQuery::RolloutListeners, Duration::from_secs(3));

/// The number of sample intervals between two measurements of a gate that calls an endpoint.
pub(crate) const EXTERNAL_INTERVALS: u32 = 6;
/// The same for a `probe` gate.
pub(crate) const PROBE_INTERVALS: u32 = 2;
/// Maximum number of concurrent requests of one `probe` gate.
const MAX_PROBES_IN_FLIGHT: usize = 32;

/// The leader's source of gate results.
pub(crate) struct GateRunner {
    node: Node,
    integrations: Arc<Integrations>,
    /// The time between two samples of a rollout.
    interval: Duration,
}

impl GateRunner {
    pub(crate) fn new(node: Node, integrations: Arc<Integrations>, interval: Duration) -> Self {
        Self { node, integrations, interval }
    }

    /// Samples the clients for a step's threshold and baseline. Call it before the step begins. It
    /// samples three times, to find the HTTP clients that are between two long polls.
    pub(crate) async fn sample_for_step(&self, scope: &SampleScope) -> ClientSample {
        let (mut merged, mut is_complete) = self.sample_nodes(scope).await;
        for _ in 0..2 {
            // Each further sample would wait for the unreachable node again.
            if !is_complete {
                break;
            }
            sleep(self.interval / 20).await;
            let earlier = merged;
            (merged, is_complete) = self.sample_nodes(scope).await;
            merged.add_polls_of(&earlier);
        }
        merged
    }

    /// Samples the clients on all nodes.
    pub(crate) async fn sample(&self, scope: &SampleScope) -> ClientSample {
        self.sample_nodes(scope).await.0
    }

    /// Starts the external measurements that are due, and waits for a fifth of the interval at
    /// most. Call it after each sample, also while the rollout is paused.
    pub(crate) async fn measure(&self, monitor: &mut GateMonitor, rule: &RolloutRule) {
        self.start_external(monitor, rule);
        let responses = join_all(monitor.external.iter_mut().map(|(_, gate)| gate.finished()));
        // A later sample collects a slow response.
        drop(timeout_at(Instant::now() + self.interval / 5, responses).await);
    }

    /// Returns whether the measurement of an external gate is due.
    pub(crate) fn is_due(&self, monitor: &mut GateMonitor) -> bool {
        monitor.external.iter_mut().any(|(spec, gate)| gate.is_due(self.period(spec)))
    }

    fn period(&self, spec: &GateSpec) -> Duration {
        let is_probe = matches!(spec, GateSpec::Probe { .. });
        let intervals = if is_probe { PROBE_INTERVALS } else { EXTERNAL_INTERVALS };
        // Half an interval less, so that jitter does not defer a measurement to the next sample.
        self.interval * intervals - self.interval / 2
    }

    /// Starts the measurements that are due, on the clients of the monitor's latest sample.
    pub(crate) fn start_external(&self, monitor: &mut GateMonitor, rule: &RolloutRule) {
        let GateMonitor { namespace, mode, external, listening, .. } = monitor;
        for (spec, gate) in external {
            gate.start_if_due(self.period(spec), || {
                let mut spec = spec.clone();
                let mut plan = ProbePlan::default();
                match &mut spec {
                    GateSpec::Prometheus { query, .. } => {
                        let cohort = listening.cohort(rule);
                        *query =
                            prometheus::expand(query, &cohort, &(&listening.addresses() - &cohort));
                    }
                    GateSpec::Probe { port, .. } => {
                        plan = probe::plan(listening, rule, *port, *mode)
                    }
                    GateSpec::Http { .. } | GateSpec::Clients { .. } => {}
                }
                let integrations = Arc::clone(&self.integrations);
                let namespace = namespace.clone();
                async move {
                    measure(&integrations, &namespace, &spec, &plan).await.unwrap_or_else(|error| {
                        let message = format!("The request failed: {error}.");
                        Measurement::new(GateCode::RequestFailed, message)
                    })
                }
            });
        }
    }

    /// Returns a sample, and whether all nodes responded.
    async fn sample_nodes(&self, scope: &SampleScope) -> (ClientSample, bool) {
        // One query for each config, because a node sums the listeners of the configs in a query.
        let listeners = join_all(scope.keys.iter().map(|(key, md5)| {
            let keys = vec![(key.as_str().to_owned(), md5.to_string())];
            let params = RolloutListenersParams { keys, labels: scope.labels.clone() };
            ROLLOUT_LISTENERS.query_all(&self.node, params)
        }));
        let keys: Vec<_> = scope.keys.iter().map(|(key, _)| key.clone()).collect();
        let (responses, clients) = tokio::join!(listeners, model::clients_of(&self.node, &keys));
        let namespace = keys.first().map_or("", |key| key.namespace());
        let mut sample = ClientSample::new(namespace, clock::unix_ms(), self.interval);
        let is_complete = responses.iter().all(|it| it.silent_nodes == 0);
        let is_consistent =
            responses.iter().zip(&clients).all(|(it, found)| found.silent_nodes <= it.silent_nodes);
        let configs = scope.keys.iter().enumerate().zip(responses.into_iter().zip(clients));
        for ((index, (key, md5)), (listeners, clients)) in configs {
            let previous = self.node.store().md5(key).filter(|_| index < scope.updates);
            let config = ConfigSample::new(key.data_id(), *md5, previous);
            sample.add_config(config, listeners.responses, clients);
        }
        // A sample without any responding node makes the `clients` gate discard it.
        sample.processes.retain(|_| is_consistent);
        (sample, is_complete)
    }
}

/// Sends the request of an external gate. A query's placeholders must be expanded.
async fn measure(
    integrations: &Integrations,
    namespace: &str,
    spec: &GateSpec,
    plan: &ProbePlan,
) -> Result<Measurement, OutboundError> {
    match spec {
        GateSpec::Prometheus { endpoint, query, min, max } => {
            let form = [("query", query.as_str())];
            let response =
                integrations.post_form(endpoint, namespace, "/api/v1/query", &form).await?;
            let status = response.status.as_u16();
            let bounds = ValueBounds { min: *min, max: *max };
            Ok(prometheus::measure(status, &response.body().await?, bounds))
        }
        GateSpec::Http { endpoint, path } => {
            let response = integrations.get(endpoint, namespace, path, &[]).await?;
            Ok(measure_status(response.status.as_u16()))
        }
        GateSpec::Probe { path, .. } => {
            let requests: Vec<_> =
                plan.targets.iter().map(|target| send_probe(integrations, target, path)).collect();
            let outcomes: Vec<_> =
                stream::iter(requests).buffered(MAX_PROBES_IN_FLIGHT).collect().await;
            Ok(probe::measure(plan, &outcomes))
        }
        GateSpec::Clients { .. } => {
            Ok(Measurement::new(GateCode::Off, "The gate calls no endpoint."))
        }
    }
}

async fn send_probe(integrations: &Integrations, target: &ProbeTarget, path: &str) -> ProbeOutcome {
    match integrations.probe_instance(&target.ip, target.port, path).await {
        Ok(status) if status.is_success() => ProbeOutcome::Healthy,
        Ok(status) => ProbeOutcome::Unhealthy(format!("returned status {}", status.as_u16())),
        Err(error @ InstanceProbeError::Request(_)) => ProbeOutcome::Unhealthy(error.to_string()),
        Err(error) => ProbeOutcome::NotSent(error.to_string()),
    }
}
