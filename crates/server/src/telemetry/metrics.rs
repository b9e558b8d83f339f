//! The server's Prometheus metrics. The raft crate adds its own to the same registry.
//!
//! Long file: it is the single list of metric names and labels.

use std::time::Duration;

use hyper::StatusCode;
use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use quorate_core::naming::registry::ServiceCounts;

use super::event_metrics::EventMetrics;
use super::logging::DROPPED_LINES;
use super::registration::{UintGauge, counter, gauge, register};

/// The `operation` label of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, EncodeLabelValue)]
pub(crate) enum Operation {
    Publish,
    Get,
    Remove,
    /// A long or short poll.
    Listen,
    /// Any service discovery request.
    Naming,
    /// Probes, metrics, cluster administration and unknown paths.
    Other,
}

/// The outcome of a request, exported as the `answer` label.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, EncodeLabelValue)]
enum RequestOutcome {
    Done,
    NotFound,
    Refused,
    Failed,
    Unavailable,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RequestLabels {
    operation: Operation,
    answer: RequestOutcome,
}

/// The outcome of a config poll, exported as the `answer` label.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, EncodeLabelValue)]
pub(crate) enum PollOutcome {
    /// Returned immediately with changed keys.
    Instant,
    /// Returned immediately without changes.
    NoHangup,
    /// A key changed while the poll was held.
    InAdvance,
    /// The poll timed out.
    Timeout,
    /// The fixed polling interval ended.
    Fixed,
    /// The server is shutting down.
    Closed,
    /// Rejected at the limit of held polls.
    Refused,
    /// A short poll, which is never held.
    Short,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct PollLabels {
    answer: PollOutcome,
}

/// The counters of one operation, resolved in advance to avoid label lookups.
#[derive(Debug)]
struct OutcomeCounters {
    done: Counter,
    not_found: Counter,
    rejected: Counter,
    failed: Counter,
    unavailable: Counter,
}

impl OutcomeCounters {
    fn new(requests: &Family<RequestLabels, Counter>, operation: Operation) -> Self {
        let counter_for =
            |answer| requests.get_or_create_owned(&RequestLabels { operation, answer });
        Self {
            done: counter_for(RequestOutcome::Done),
            not_found: counter_for(RequestOutcome::NotFound),
            rejected: counter_for(RequestOutcome::Refused),
            failed: counter_for(RequestOutcome::Failed),
            unavailable: counter_for(RequestOutcome::Unavailable),
        }
    }
}

/// The completed HTTP requests of each operation.
#[derive(Debug)]
struct RequestCounters {
    publish: OutcomeCounters,
    get: OutcomeCounters,
    remove: OutcomeCounters,
    listen: OutcomeCounters,
    naming: OutcomeCounters,
    other: OutcomeCounters,
}

impl RequestCounters {
    fn register(registry: &mut Registry) -> Self {
        let requests = register(
            registry,
            "requests",
            "Completed HTTP requests by operation and result",
            Family::default(),
        );
        Self {
            publish: OutcomeCounters::new(&requests, Operation::Publish),
            get: OutcomeCounters::new(&requests, Operation::Get),
            remove: OutcomeCounters::new(&requests, Operation::Remove),
            listen: OutcomeCounters::new(&requests, Operation::Listen),
            naming: OutcomeCounters::new(&requests, Operation::Naming),
            other: OutcomeCounters::new(&requests, Operation::Other),
        }
    }
}

/// The completed config polls.
#[derive(Debug)]
struct PollCounters {
    by_outcome: Family<PollLabels, Counter>,
    /// The counter of [`PollOutcome::InAdvance`] in `by_outcome`.
    in_advance: Counter,
}

impl PollCounters {
    fn register(registry: &mut Registry) -> Self {
        let by_outcome: Family<PollLabels, Counter> =
            register(registry, "polls", "Completed config polls by result", Family::default());
        let in_advance =
            by_outcome.get_or_create_owned(&PollLabels { answer: PollOutcome::InAdvance });
        Self { by_outcome, in_advance }
    }
}

/// The metrics of gRPC connections and their pushes.
#[derive(Debug)]
pub(crate) struct GrpcMetrics {
    connections: UintGauge,
    watches: UintGauge,
    pushes_waiting: UintGauge,
    pub(crate) pushes_sent: Counter,
    pub(crate) pushes_acknowledged: Counter,
    pub(crate) pushes_lost: Counter,
    pub(crate) connections_rejected: Counter,
    pub(crate) connections_moved: Counter,
    pub(crate) connections_timed_out: Counter,
}

impl GrpcMetrics {
    fn register(registry: &mut Registry) -> Self {
        Self {
            connections: gauge(registry, "grpc_connections", "Open gRPC connections"),
            watches: gauge(registry, "grpc_watches", "Keys watched by gRPC clients"),
            pushes_waiting: gauge(
                registry,
                "grpc_pushes_waiting",
                "Change notifications that are queued or not yet acknowledged",
            ),
            pushes_sent: counter(registry, "grpc_pushes_sent", "Pushes sent to gRPC clients"),
            pushes_acknowledged: counter(
                registry,
                "grpc_pushes_acknowledged",
                "Pushes acknowledged by gRPC clients",
            ),
            pushes_lost: counter(
                registry,
                "grpc_pushes_lost",
                "Pushes rejected by gRPC clients or not acknowledged in time",
            ),
            connections_rejected: counter(
                registry,
                "grpc_connections_refused",
                "gRPC connections rejected at the total or per-address connection limit",
            ),
            connections_moved: counter(
                registry,
                "grpc_connections_moved",
                "gRPC connections closed or reset so that the client uses another node",
            ),
            connections_timed_out: counter(
                registry,
                "grpc_connections_given_up",
                "gRPC connections closed because the client stopped responding",
            ),
        }
    }
}

/// Service discovery gauges, sampled every second.
#[derive(Debug)]
struct NamingGauges {
    services: UintGauge,
    records: UintGauge,
    own: UintGauge,
    orphaned: UintGauge,
    retained: UintGauge,
    subscribers: UintGauge,
}

impl NamingGauges {
    fn register(registry: &mut Registry) -> Self {
        Self {
            services: gauge(
                registry,
                "naming_services",
                "Services that have ephemeral instances, or had any in the last minute",
            ),
            records: gauge(
                registry,
                "naming_records",
                "Ephemeral instance registrations known to this node",
            ),
            own: gauge(
                registry,
                "naming_records_own",
                "Ephemeral instance registrations made by this node's clients",
            ),
            orphaned: gauge(
                registry,
                "naming_records_silent",
                "Ephemeral instance registrations made on unreachable nodes, served in their last \
                 known state",
            ),
            retained: gauge(
                registry,
                "naming_held_back",
                "Instances retained although their node has been unreachable beyond the expiry \
                 timeout",
            ),
            subscribers: gauge(
                registry,
                "naming_subscribers",
                "Service subscriptions on this node",
            ),
        }
    }
}

/// Counters for UDP pushes of instance lists to 1.x clients.
#[derive(Debug)]
pub(crate) struct UdpCounters {
    pub(crate) sent: Counter,
    pub(crate) acknowledged: Counter,
    pub(crate) lost: Counter,
}

impl UdpCounters {
    fn register(registry: &mut Registry) -> Self {
        Self {
            sent: counter(
                registry,
                "naming_udp_sent",
                "UDP pushes sent to 1.x clients, including retries",
            ),
            acknowledged: counter(
                registry,
                "naming_udp_acknowledged",
                "UDP pushes acknowledged by 1.x clients",
            ),
            lost: counter(
                registry,
                "naming_udp_lost",
                "UDP pushes abandoned after two unacknowledged attempts",
            ),
        }
    }
}

/// The server's metrics. The help texts in [`Self::register`] describe the fields.
#[derive(Debug)]
pub(crate) struct Metrics {
    requests: RequestCounters,
    publish_seconds: Histogram,
    polls: PollCounters,
    held_polls: UintGauge,
    poll_keys: UintGauge,
    body_bytes: UintGauge,
    pub(crate) connections: UintGauge,
    pub(crate) connections_rejected: Counter,
    pub(crate) rate_limited: Counter,
    pub(crate) issuer_failures: Counter,
    pub(crate) password_checks: Counter,
    pub(crate) login_blocks: Counter,
    pub(crate) tls_connections: Counter,
    pub(crate) plain_connections: Counter,
    pub(crate) grpc: GrpcMetrics,
    naming: NamingGauges,
    pub(crate) udp: UdpCounters,
    pub(crate) events: EventMetrics,
    pub(crate) dns_responses: Counter,
    pub(crate) auth: UintGauge,
    pub(crate) audit_dropped: Counter,
    pub(crate) panics: Counter,
}

impl Metrics {
    /// Registers all metrics with the prefix `quorate_`. `registry` must not have a prefix.
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let registry = registry.sub_registry_with_prefix("quorate");
        register(
            registry,
            "log_lines_dropped",
            "Log lines dropped because the output stalled or failed",
            DROPPED_LINES.clone(),
        );
        Self {
            requests: RequestCounters::register(registry),
            publish_seconds: register(
                registry,
                "publish_seconds",
                "Publish latency, from the last byte of the request to the response",
                // The buckets range from 0.25 ms to 8 s.
                Histogram::new(exponential_buckets(0.000_25, 2.0, 16)),
            ),
            polls: PollCounters::register(registry),
            held_polls: gauge(registry, "held_polls", "Long polls currently waiting"),
            poll_keys: gauge(
                registry,
                "watch_index_listeners",
                "Keys watched by waiting long polls",
            ),
            body_bytes: gauge(
                registry,
                "body_in_flight_bytes",
                "Size of the request bodies in memory",
            ),
            connections: gauge(registry, "http_connections", "Open HTTP connections"),
            connections_rejected: counter(
                registry,
                "http_connections_refused",
                "HTTP connections rejected at the connection limit",
            ),
            rate_limited: counter(
                registry,
                "requests_over_rate",
                "Requests rejected by the per-user or per-address rate limit",
            ),
            issuer_failures: counter(
                registry,
                "issuer_failures",
                "Failed attempts to fetch an OIDC provider's signing keys",
            ),
            password_checks: counter(
                registry,
                "password_checks",
                "Password hash verifications, excluding cached results",
            ),
            login_blocks: counter(
                registry,
                "login_blocks",
                "Times that failed logins blocked a user name for a client address",
            ),
            tls_connections: counter(
                registry,
                "tls_connections",
                "Client connections that used TLS",
            ),
            plain_connections: counter(
                registry,
                "plain_connections",
                "Plaintext connections from other hosts while a certificate is configured",
            ),
            grpc: GrpcMetrics::register(registry),
            naming: NamingGauges::register(registry),
            udp: UdpCounters::register(registry),
            events: EventMetrics::register(registry),
            dns_responses: counter(registry, "dns_answers", "DNS responses sent"),
            auth: gauge(
                registry,
                "auth_enabled",
                "1 if access control is enforced, 0 in the off and observe modes",
            ),
            audit_dropped: counter(
                registry,
                "audit_lost",
                "Audit events dropped because the audit log could not be written or its queue was \
                 full",
            ),
            panics: counter(registry, "http_panics", "Requests that ended in a panic"),
        }
    }

    /// Returns the number of open HTTP and gRPC connections. The gRPC count is the last sample.
    pub(crate) fn open_connections(&self) -> usize {
        let open = self.connections.get().saturating_add(self.grpc.connections.get());
        usize::try_from(open).unwrap_or(usize::MAX)
    }

    /// Returns the number of completed HTTP requests.
    pub(crate) fn completed_requests(&self) -> u64 {
        let RequestCounters { publish, get, remove, listen, naming, other } = &self.requests;
        let counters = [publish, get, remove, listen, naming, other]
            .into_iter()
            .flat_map(|it| [&it.done, &it.not_found, &it.rejected, &it.failed, &it.unavailable]);
        counters.map(Counter::get).sum()
    }

    /// Updates the sampled gRPC gauges.
    pub(crate) fn sample_grpc(&self, connections: usize, watches: usize, waiting: usize) {
        set(&self.grpc.connections, connections);
        set(&self.grpc.watches, watches);
        set(&self.grpc.pushes_waiting, waiting);
    }

    /// Updates the sampled service discovery gauges.
    pub(crate) fn sample_naming(
        &self,
        counts: &ServiceCounts,
        subscribers: usize,
        retained: usize,
    ) {
        let ServiceCounts { services, records, own, orphaned } = *counts;
        set(&self.naming.services, services);
        set(&self.naming.records, records);
        set(&self.naming.own, own);
        set(&self.naming.orphaned, orphaned);
        set(&self.naming.retained, retained);
        set(&self.naming.subscribers, subscribers);
    }

    /// Counts a response.
    pub(crate) fn record_response(&self, operation: Operation, status: StatusCode) {
        let counters = match operation {
            Operation::Publish => &self.requests.publish,
            Operation::Get => &self.requests.get,
            Operation::Remove => &self.requests.remove,
            Operation::Listen => &self.requests.listen,
            Operation::Naming => &self.requests.naming,
            Operation::Other => &self.requests.other,
        };
        let counter = match status.as_u16() {
            0..400 => &counters.done,
            404 => &counters.not_found,
            503 => &counters.unavailable,
            400..500 => &counters.rejected,
            _ => &counters.failed,
        };
        counter.inc();
    }

    /// Records the latency of a publish.
    pub(crate) fn record_publish(&self, elapsed: Duration) {
        self.publish_seconds.observe(elapsed.as_secs_f64());
    }

    /// Counts a completed poll.
    pub(crate) fn record_poll(&self, outcome: PollOutcome) {
        if outcome == PollOutcome::InAdvance {
            // Use the cached counter, not a label lookup: one change can end thousands of polls.
            self.polls.in_advance.inc();
        } else {
            self.polls.by_outcome.get_or_create(&PollLabels { answer: outcome }).inc();
        }
    }

    /// Updates the gauges that are sampled at each scrape.
    pub(crate) fn sample(&self, held_polls: usize, poll_keys: usize, body_bytes: usize) {
        set(&self.held_polls, held_polls);
        set(&self.poll_keys, poll_keys);
        set(&self.body_bytes, body_bytes);
    }
}

fn set(gauge: &UintGauge, value: usize) {
    gauge.set(u64::try_from(value).unwrap_or(u64::MAX));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_has_prefix_and_labels() {
        let mut registry = Registry::default();
        let metrics = Metrics::register(&mut registry);
        for status in [200, 204, 404, 400, 413, 500, 501, 503] {
            metrics.record_response(Operation::Get, StatusCode::from_u16(status).unwrap());
        }
        metrics.record_poll(PollOutcome::InAdvance);
        metrics.record_publish(Duration::from_millis(3));
        metrics.sample(7, 8, 9);
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
        for line in [
            "quorate_requests_total{operation=\"Get\",answer=\"Done\"} 2",
            "quorate_requests_total{operation=\"Get\",answer=\"NotFound\"} 1",
            "quorate_requests_total{operation=\"Get\",answer=\"Refused\"} 2",
            "quorate_requests_total{operation=\"Get\",answer=\"Failed\"} 2",
            "quorate_requests_total{operation=\"Get\",answer=\"Unavailable\"} 1",
            "quorate_polls_total{answer=\"InAdvance\"} 1",
            "quorate_held_polls 7",
            "quorate_watch_index_listeners 8",
            "quorate_body_in_flight_bytes 9",
            "quorate_publish_seconds_count 1",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} in {text}");
        }
    }

    #[test]
    fn poll_outcomes_keep_released_labels() {
        let mut registry = Registry::default();
        let metrics = Metrics::register(&mut registry);
        for (outcome, label) in [
            (PollOutcome::Instant, "Instant"),
            (PollOutcome::NoHangup, "NoHangup"),
            (PollOutcome::InAdvance, "InAdvance"),
            (PollOutcome::Timeout, "Timeout"),
            (PollOutcome::Fixed, "Fixed"),
            (PollOutcome::Closed, "Closed"),
            (PollOutcome::Refused, "Refused"),
            (PollOutcome::Short, "Short"),
        ] {
            metrics.record_poll(outcome);
            let mut text = String::new();
            prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
            let line = format!("quorate_polls_total{{answer=\"{label}\"}} 1");
            assert!(text.lines().any(|found| found == line), "{line} in {text}");
        }
    }
}
