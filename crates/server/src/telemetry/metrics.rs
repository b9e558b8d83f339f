//! The server's Prometheus metrics. The raft crate adds its own to the same registry.
//!
//! Long file: it is the single list of metric names and labels.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use hyper::StatusCode;
use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use quorate_core::naming::registry::ServiceCounts;

use super::event_metrics::EventMetrics;
use super::logging::DROPPED_LINES;

pub(crate) type UintGauge = Gauge<u64, AtomicU64>;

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

/// The server's metrics.
#[derive(Debug)]
pub(crate) struct Metrics {
    publish_seconds: Histogram,
    publish: OutcomeCounters,
    get: OutcomeCounters,
    remove: OutcomeCounters,
    listen: OutcomeCounters,
    naming_requests: OutcomeCounters,
    other: OutcomeCounters,
    polls: Family<PollLabels, Counter>,
    in_advance: Counter,
    /// Open HTTP connections.
    pub(crate) connections: UintGauge,
    /// HTTP connections rejected at the connection limit.
    pub(crate) connections_rejected: Counter,
    /// Requests rejected by a rate limit.
    pub(crate) rate_limited: Counter,
    /// Failed fetches of OIDC signing keys.
    pub(crate) issuer_failures: Counter,
    /// Password hash verifications.
    pub(crate) password_checks: Counter,
    pub(crate) login_blocks: Counter,
    /// Client connections that used TLS.
    pub(crate) tls_connections: Counter,
    /// Plaintext connections from other hosts while a certificate is configured.
    pub(crate) plain_connections: Counter,
    /// Pushes sent to gRPC clients.
    pub(crate) pushes_sent: Counter,
    /// Pushes acknowledged by gRPC clients.
    pub(crate) pushes_acknowledged: Counter,
    /// Pushes rejected by gRPC clients or not acknowledged in time.
    pub(crate) pushes_lost: Counter,
    /// gRPC connections closed because the client stopped responding.
    pub(crate) connections_timed_out: Counter,
    /// gRPC connections rejected at a connection limit.
    pub(crate) grpc_rejected: Counter,
    pub(crate) grpc_moved: Counter,
    grpc_connections: UintGauge,
    grpc_watches: UintGauge,
    grpc_waiting: UintGauge,
    /// Requests that panicked, which also closes their connections.
    pub(crate) panics: Counter,
    held_polls: UintGauge,
    poll_keys: UintGauge,
    body_bytes: UintGauge,
    naming: NamingGauges,
    pub(crate) udp: UdpCounters,
    pub(crate) events: EventMetrics,
    /// DNS responses sent.
    pub(crate) dns_responses: Counter,
    /// 1 if access control is enforced.
    pub(crate) auth: UintGauge,
    /// Dropped audit events.
    pub(crate) audit_dropped: Counter,
}

/// Counters for UDP pushes of instance lists to 1.x clients.
#[derive(Debug, Default)]
pub(crate) struct UdpCounters {
    /// Pushes sent, including retries.
    pub(crate) sent: Counter,
    pub(crate) acknowledged: Counter,
    /// Pushes abandoned after two unacknowledged attempts.
    pub(crate) lost: Counter,
}

/// Service discovery gauges, sampled every second.
#[derive(Debug, Default)]
struct NamingGauges {
    services: UintGauge,
    records: UintGauge,
    own: UintGauge,
    orphaned: UintGauge,
    retained: UintGauge,
    subscribers: UintGauge,
}

impl Metrics {
    /// Registers all metrics with the prefix `quorate_`. `registry` must not have a prefix.
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let registry = registry.sub_registry_with_prefix("quorate");
        let requests = Family::<RequestLabels, Counter>::default();
        registry.register(
            "requests",
            "Completed HTTP requests by operation and result",
            requests.clone(),
        );
        let counters_for = |operation| {
            let counter = |response| {
                requests.get_or_create_owned(&RequestLabels { operation, answer: response })
            };
            OutcomeCounters {
                done: counter(RequestOutcome::Done),
                not_found: counter(RequestOutcome::NotFound),
                rejected: counter(RequestOutcome::Refused),
                failed: counter(RequestOutcome::Failed),
                unavailable: counter(RequestOutcome::Unavailable),
            }
        };
        let polls = Family::<PollLabels, Counter>::default();
        let metrics = Self {
            // The buckets range from 0.25 ms to 8 s.
            publish_seconds: Histogram::new(exponential_buckets(0.000_25, 2.0, 16)),
            publish: counters_for(Operation::Publish),
            get: counters_for(Operation::Get),
            remove: counters_for(Operation::Remove),
            listen: counters_for(Operation::Listen),
            naming_requests: counters_for(Operation::Naming),
            other: counters_for(Operation::Other),
            in_advance: polls.get_or_create_owned(&PollLabels { answer: PollOutcome::InAdvance }),
            polls,
            connections: UintGauge::default(),
            connections_rejected: Counter::default(),
            rate_limited: Counter::default(),
            issuer_failures: Counter::default(),
            password_checks: Counter::default(),
            login_blocks: Counter::default(),
            tls_connections: Counter::default(),
            plain_connections: Counter::default(),
            pushes_sent: Counter::default(),
            pushes_acknowledged: Counter::default(),
            pushes_lost: Counter::default(),
            connections_timed_out: Counter::default(),
            grpc_rejected: Counter::default(),
            grpc_moved: Counter::default(),
            grpc_connections: UintGauge::default(),
            grpc_watches: UintGauge::default(),
            grpc_waiting: UintGauge::default(),
            panics: Counter::default(),
            held_polls: UintGauge::default(),
            poll_keys: UintGauge::default(),
            body_bytes: UintGauge::default(),
            naming: NamingGauges::default(),
            udp: UdpCounters::default(),
            events: EventMetrics::default(),
            dns_responses: Counter::default(),
            auth: UintGauge::default(),
            audit_dropped: Counter::default(),
        };
        metrics.register_rest(registry);
        metrics
    }

    fn register_rest(&self, registry: &mut Registry) {
        registry.register(
            "publish_seconds",
            "Publish latency, from the last byte of the request to the response",
            self.publish_seconds.clone(),
        );
        registry.register("polls", "Completed config polls by result", self.polls.clone());
        registry.register("held_polls", "Long polls currently waiting", self.held_polls.clone());
        registry.register(
            "watch_index_listeners",
            "Keys watched by waiting long polls",
            self.poll_keys.clone(),
        );
        registry.register(
            "body_in_flight_bytes",
            "Size of the request bodies in memory",
            self.body_bytes.clone(),
        );
        registry.register("http_connections", "Open HTTP connections", self.connections.clone());
        registry.register(
            "http_connections_refused",
            "HTTP connections rejected at the connection limit",
            self.connections_rejected.clone(),
        );
        registry.register(
            "requests_over_rate",
            "Requests rejected by the per-user or per-address rate limit",
            self.rate_limited.clone(),
        );
        registry.register(
            "issuer_failures",
            "Failed attempts to fetch an OIDC provider's signing keys",
            self.issuer_failures.clone(),
        );
        registry.register(
            "password_checks",
            "Password hash verifications, excluding cached results",
            self.password_checks.clone(),
        );
        registry.register(
            "login_blocks",
            "Times that failed logins blocked a user name for a client address",
            self.login_blocks.clone(),
        );
        registry.register(
            "tls_connections",
            "Client connections that used TLS",
            self.tls_connections.clone(),
        );
        registry.register(
            "plain_connections",
            "Plaintext connections from other hosts while a certificate is configured",
            self.plain_connections.clone(),
        );
        self.register_grpc(registry);
        self.naming.register(registry);
        self.udp.register(registry);
        self.events.register(registry);
        registry.register("dns_answers", "DNS responses sent", self.dns_responses.clone());
        registry.register(
            "auth_enabled",
            "1 if access control is enforced, 0 in the off and observe modes",
            self.auth.clone(),
        );
        registry.register(
            "audit_lost",
            "Audit events dropped because the audit log could not be written or its queue was \
             full",
            self.audit_dropped.clone(),
        );
        registry.register(
            "log_lines_dropped",
            "Log lines dropped because the output stalled or failed",
            DROPPED_LINES.clone(),
        );
        registry.register("http_panics", "Requests that ended in a panic", self.panics.clone());
    }

    fn register_grpc(&self, registry: &mut Registry) {
        registry.register(
            "grpc_connections",
            "Open gRPC connections",
            self.grpc_connections.clone(),
        );
        registry.register(
            "grpc_watches",
            "Keys watched by gRPC clients",
            self.grpc_watches.clone(),
        );
        registry.register(
            "grpc_pushes_waiting",
            "Change notifications that are queued or not yet acknowledged",
            self.grpc_waiting.clone(),
        );
        registry.register(
            "grpc_pushes_sent",
            "Pushes sent to gRPC clients",
            self.pushes_sent.clone(),
        );
        registry.register(
            "grpc_pushes_acknowledged",
            "Pushes acknowledged by gRPC clients",
            self.pushes_acknowledged.clone(),
        );
        registry.register(
            "grpc_pushes_lost",
            "Pushes rejected by gRPC clients or not acknowledged in time",
            self.pushes_lost.clone(),
        );
        registry.register(
            "grpc_connections_refused",
            "gRPC connections rejected at the total or per-address connection limit",
            self.grpc_rejected.clone(),
        );
        registry.register(
            "grpc_connections_moved",
            "gRPC connections closed or reset so that the client uses another node",
            self.grpc_moved.clone(),
        );
        registry.register(
            "grpc_connections_given_up",
            "gRPC connections closed because the client stopped responding",
            self.connections_timed_out.clone(),
        );
    }

    /// Returns the number of open HTTP and gRPC connections. The gRPC count is the last sample.
    pub(crate) fn open_connections(&self) -> usize {
        let open = self.connections.get().saturating_add(self.grpc_connections.get());
        usize::try_from(open).unwrap_or(usize::MAX)
    }

    /// Returns the number of completed HTTP requests.
    pub(crate) fn completed_requests(&self) -> u64 {
        let Self { publish, get, remove, listen, naming_requests, other, .. } = self;
        let counters = [publish, get, remove, listen, naming_requests, other]
            .into_iter()
            .flat_map(|it| [&it.done, &it.not_found, &it.rejected, &it.failed, &it.unavailable]);
        counters.map(Counter::get).sum()
    }

    /// Updates the sampled gRPC gauges.
    pub(crate) fn sample_grpc(&self, connections: usize, watches: usize, waiting: usize) {
        set(&self.grpc_connections, connections);
        set(&self.grpc_watches, watches);
        set(&self.grpc_waiting, waiting);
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
            Operation::Publish => &self.publish,
            Operation::Get => &self.get,
            Operation::Remove => &self.remove,
            Operation::Listen => &self.listen,
            Operation::Naming => &self.naming_requests,
            Operation::Other => &self.other,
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
            self.in_advance.inc();
        } else {
            self.polls.get_or_create(&PollLabels { answer: outcome }).inc();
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

impl NamingGauges {
    fn register(&self, registry: &mut Registry) {
        let Self { services, records, own, orphaned, retained, subscribers } = self;
        registry.register(
            "naming_services",
            "Services that have ephemeral instances, or had any in the last minute",
            services.clone(),
        );
        registry.register(
            "naming_records",
            "Ephemeral instance registrations known to this node",
            records.clone(),
        );
        registry.register(
            "naming_records_own",
            "Ephemeral instance registrations made by this node's clients",
            own.clone(),
        );
        registry.register(
            "naming_records_silent",
            "Ephemeral instance registrations made on unreachable nodes, served in their last \
             known state",
            orphaned.clone(),
        );
        registry.register(
            "naming_held_back",
            "Instances retained although their node has been unreachable beyond the expiry \
             timeout",
            retained.clone(),
        );
        registry.register(
            "naming_subscribers",
            "Service subscriptions on this node",
            subscribers.clone(),
        );
    }
}

impl UdpCounters {
    fn register(&self, registry: &mut Registry) {
        let Self { sent, acknowledged, lost } = self;
        registry.register(
            "naming_udp_sent",
            "UDP pushes sent to 1.x clients, including retries",
            sent.clone(),
        );
        registry.register(
            "naming_udp_acknowledged",
            "UDP pushes acknowledged by 1.x clients",
            acknowledged.clone(),
        );
        registry.register(
            "naming_udp_lost",
            "UDP pushes abandoned after two unacknowledged attempts",
            lost.clone(),
        );
    }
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
