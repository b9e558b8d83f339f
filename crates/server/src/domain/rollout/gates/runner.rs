//! Takes the measurements of all rollouts on the leader: queries the nodes and calls endpoints.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_raft::node::Node;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout_at};

use super::external::{Measurement, measure_status};
use super::instances::{InstanceCounts, count_by_ip};
use super::monitor::GateMonitor;
use super::prometheus::{self, ValueBounds};
use super::report::{GateCode, GateReport, GateResult};
use super::sample::{ClientSample, CohortPredicate, SampleScope};
use crate::domain::integrations::Integrations;
use crate::domain::integrations::error::OutboundError;
use crate::domain::peer_query::{PeerQuery, query_all, query_all_counting_failures};
use crate::domain::strategy::gate_spec::GateSpec;

/// Timeout for the nodes to report their clients.
const PEER_TIMEOUT: Duration = Duration::from_secs(3);
/// The number of sample intervals between two measurements of an external gate.
const EXTERNAL_INTERVALS: u32 = 6;

/// The leader's source of gate results.
pub(crate) struct GateRunner {
    node: Node,
    integrations: Arc<Integrations>,
    /// The time between two samples of a rollout.
    interval: Duration,
    /// The latest instance counts and their time. They take a scan of all services, so the rollouts
    /// share them. The lock is held during the scan.
    instances: Mutex<Option<(Instant, Arc<InstanceCounts>)>>,
}

impl GateRunner {
    pub(crate) fn new(node: Node, integrations: Arc<Integrations>, interval: Duration) -> Self {
        Self { node, integrations, interval, instances: Mutex::default() }
    }

    /// Samples the clients for a step's threshold and baseline. Call it before the step begins. It
    /// samples three times, to find the HTTP clients that are between two long polls.
    pub(crate) async fn sample_for_step(&self, scope: &SampleScope) -> ClientSample {
        let mut merged = self.sample(scope).await;
        for _ in 0..2 {
            // Each further sample would wait for the unreachable node again.
            if merged.unreachable_nodes() > 0 {
                break;
            }
            sleep(self.interval / 20).await;
            let mut sample = self.sample(scope).await;
            sample.add_polls_of(&merged);
            merged = sample;
        }
        merged
    }

    /// Takes a sample and returns the results of all gates. Call it once per interval, also while
    /// the rollout is paused. A slow endpoint delays it by at most a fifth of the interval.
    pub(crate) async fn observe(
        &self,
        monitor: &mut GateMonitor,
        scope: &SampleScope,
        selects: &CohortPredicate<'_>,
    ) -> GateReport {
        self.start_external(monitor);
        let responses = join_all(monitor.external.iter_mut().map(|(_, gate)| gate.finished()));
        let responses = timeout_at(Instant::now() + self.interval / 5, responses);
        let (sample, _) = tokio::join!(self.sample(scope), responses);
        monitor.record(sample, selects, self.interval)
    }

    /// Returns the results of the external gates only, for a rollout that has not started. Never
    /// waits, so the first results are unknown.
    pub(crate) fn observe_external(&self, monitor: &mut GateMonitor) -> Vec<GateResult> {
        let results = monitor.external_results();
        self.start_external(monitor);
        results
    }

    /// Returns whether a query with placeholders is due. A pending rollout has no baseline, so the
    /// caller must then supply that of the first step ([`GateMonitor::set_planned_baseline`]).
    pub(crate) fn needs_addresses(&self, monitor: &mut GateMonitor) -> bool {
        monitor.external.iter_mut().any(|(spec, gate)| {
            matches!(spec, GateSpec::Prometheus { query, .. } if prometheus::has_placeholders(query))
                && gate.is_due(self.external_period())
        })
    }

    fn external_period(&self) -> Duration {
        // Half an interval less, so that jitter does not defer a measurement to the next sample.
        self.interval * EXTERNAL_INTERVALS - self.interval / 2
    }

    fn start_external(&self, monitor: &mut GateMonitor) {
        let period = self.external_period();
        let GateMonitor { namespace, baseline, external, .. } = monitor;
        for (spec, gate) in external {
            gate.start_if_due(period, || {
                let mut spec = spec.clone();
                if let GateSpec::Prometheus { query, .. } = &mut spec {
                    *query = prometheus::expand(query, baseline);
                }
                let (integrations, namespace) = (Arc::clone(&self.integrations), namespace.clone());
                async move {
                    measure(&integrations, &namespace, &spec).await.unwrap_or_else(|error| {
                        let message = format!("The request failed: {error}.");
                        Measurement::new(GateCode::RequestFailed, message)
                    })
                }
            });
        }
    }

    async fn sample(&self, scope: &SampleScope) -> ClientSample {
        let keys = scope.keys.iter().map(|(key, md5)| (key.as_str().to_owned(), md5.to_string()));
        let query =
            PeerQuery::RolloutListeners { keys: keys.collect(), labels: scope.labels.clone() };
        let deadline = Instant::now() + PEER_TIMEOUT;
        let listeners = query_all_counting_failures(&self.node, query, Some(deadline));
        let ((responses, unreachable), instances) = tokio::join!(listeners, self.instances());
        ClientSample::new(responses, unreachable, instances)
    }

    async fn instances(&self) -> Arc<InstanceCounts> {
        let mut cached = self.instances.lock().await;
        if let Some((_, counts)) =
            cached.as_ref().filter(|(at, _)| at.elapsed() < self.interval / 4)
        {
            return Arc::clone(counts);
        }
        let (node, deadline) = (self.node.clone(), Instant::now() + PEER_TIMEOUT);
        let by_ip = spawn_blocking(move || count_by_ip(&node));
        let by_connection: Vec<InstanceCounts> =
            query_all(&self.node, PeerQuery::InstancesByConnection, Some(deadline)).await;
        // Counts without any responding node make the `clients` gate discard the sample.
        let Ok(mut counts) = by_ip.await else { return Arc::default() };
        by_connection.into_iter().for_each(|more| counts.add(more));
        let counts = Arc::new(counts);
        *cached = Some((Instant::now(), Arc::clone(&counts)));
        counts
    }
}

/// Sends the request of an external gate. A query's placeholders must be expanded.
async fn measure(
    integrations: &Integrations,
    namespace: &str,
    spec: &GateSpec,
) -> Result<Measurement, OutboundError> {
    match spec {
        GateSpec::Prometheus { endpoint, query, min, max } => {
            let form = [("query", query.as_str())];
            let response =
                integrations.post_form(endpoint, namespace, "/api/v1/query", &form).await?;
            let (status, bounds) = (response.status.as_u16(), ValueBounds { min: *min, max: *max });
            Ok(prometheus::measure(status, &response.body().await?, bounds))
        }
        GateSpec::Http { endpoint, path } => {
            let response = integrations.get(endpoint, namespace, path, &[]).await?;
            Ok(measure_status(response.status.as_u16()))
        }
        GateSpec::Clients { .. } => {
            Ok(Measurement::new(GateCode::Off, "The gate calls no endpoint."))
        }
    }
}
