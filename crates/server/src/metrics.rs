//! The server's Prometheus metrics. The raft crate adds its own to the same registry.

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

pub(crate) type Level = Gauge<u64, AtomicU64>;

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

/// The `answer` label of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, EncodeLabelValue)]
enum RequestOutcome {
    Done,
    NotFound,
    Refused,
    Failed,
    Unavailable,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct AnswerLabels {
    operation: Operation,
    answer: RequestOutcome,
}

/// The `answer` label of a poll.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, EncodeLabelValue)]
pub(crate) enum PollAnswer {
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
    /// A short poll.
    Short,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct PollLabels {
    answer: PollAnswer,
}

/// The counters of one operation, resolved in advance to avoid label lookups.
#[derive(Debug)]
struct OutcomeCounters {
    done: Counter,
    not_found: Counter,
    refused: Counter,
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
    of_naming: OutcomeCounters,
    other: OutcomeCounters,
    polls: Family<PollLabels, Counter>,
    in_advance: Counter,
    /// Open HTTP connections.
    pub(crate) connections: Level,
    /// HTTP connections rejected at the connection limit.
    pub(crate) connections_refused: Counter,
    /// Requests rejected by a rate limit.
    pub(crate) over_rate: Counter,
    /// Failed fetches of OIDC signing keys.
    pub(crate) issuer_failures: Counter,
    /// Password hash verifications.
    pub(crate) password_checks: Counter,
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
    pub(crate) connections_given_up: Counter,
    /// gRPC connections rejected at a connection limit.
    pub(crate) grpc_refused: Counter,
    grpc_connections: Level,
    grpc_watches: Level,
    grpc_waiting: Level,
    /// Requests that panicked, which also closes their connections.
    pub(crate) panics: Counter,
    held_polls: Level,
    poll_keys: Level,
    body_bytes: Level,
    naming: NamingLevels,
    pub(crate) udp: UdpCounters,
    /// DNS responses sent.
    pub(crate) dns_answers: Counter,
    /// 1 if access control is enforced.
    pub(crate) auth: Level,
    /// Dropped audit events.
    pub(crate) audit_lost: Counter,
}

/// Counters for UDP pushes of instance lists to 1.x clients.
#[derive(Debug, Default)]
pub(crate) struct UdpCounters {
    /// Includes retries.
    pub(crate) sent: Counter,
    pub(crate) acknowledged: Counter,
    /// Pushes abandoned after two unacknowledged attempts.
    pub(crate) lost: Counter,
}

/// Service discovery gauges, sampled every second.
#[derive(Debug, Default)]
struct NamingLevels {
    services: Level,
    records: Level,
    own: Level,
    silent: Level,
    held_back: Level,
    subscribers: Level,
}

impl Metrics {
    /// Registers all metrics with the prefix `quorate_`. `registry` must not have a prefix.
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let registry = registry.sub_registry_with_prefix("quorate");
        let answers = Family::<AnswerLabels, Counter>::default();
        registry.register(
            "requests",
            "Completed HTTP requests by operation and result",
            answers.clone(),
        );
        let of = |operation| {
            let counter = |answer| answers.get_or_create_owned(&AnswerLabels { operation, answer });
            OutcomeCounters {
                done: counter(RequestOutcome::Done),
                not_found: counter(RequestOutcome::NotFound),
                refused: counter(RequestOutcome::Refused),
                failed: counter(RequestOutcome::Failed),
                unavailable: counter(RequestOutcome::Unavailable),
            }
        };
        let polls = Family::<PollLabels, Counter>::default();
        let metrics = Self {
            // 0.25 ms to 8 s.
            publish_seconds: Histogram::new(exponential_buckets(0.000_25, 2.0, 16)),
            publish: of(Operation::Publish),
            get: of(Operation::Get),
            remove: of(Operation::Remove),
            listen: of(Operation::Listen),
            of_naming: of(Operation::Naming),
            other: of(Operation::Other),
            in_advance: polls.get_or_create_owned(&PollLabels { answer: PollAnswer::InAdvance }),
            polls,
            connections: Level::default(),
            connections_refused: Counter::default(),
            over_rate: Counter::default(),
            issuer_failures: Counter::default(),
            password_checks: Counter::default(),
            tls_connections: Counter::default(),
            plain_connections: Counter::default(),
            pushes_sent: Counter::default(),
            pushes_acknowledged: Counter::default(),
            pushes_lost: Counter::default(),
            connections_given_up: Counter::default(),
            grpc_refused: Counter::default(),
            grpc_connections: Level::default(),
            grpc_watches: Level::default(),
            grpc_waiting: Level::default(),
            panics: Counter::default(),
            held_polls: Level::default(),
            poll_keys: Level::default(),
            body_bytes: Level::default(),
            naming: NamingLevels::default(),
            udp: UdpCounters::default(),
            dns_answers: Counter::default(),
            auth: Level::default(),
            audit_lost: Counter::default(),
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
            self.connections_refused.clone(),
        );
        registry.register(
            "requests_over_rate",
            "Requests rejected by the per-user or per-address rate limit",
            self.over_rate.clone(),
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
        registry.register("dns_answers", "DNS responses sent", self.dns_answers.clone());
        registry.register(
            "auth_enabled",
            "1 if access control is enforced, 0 in the off and observe modes",
            self.auth.clone(),
        );
        registry.register(
            "audit_lost",
            "Audit events dropped because the audit log could not be written or its queue was \
             full",
            self.audit_lost.clone(),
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
            self.grpc_refused.clone(),
        );
        registry.register(
            "grpc_connections_given_up",
            "gRPC connections closed because the client stopped responding",
            self.connections_given_up.clone(),
        );
    }

    /// Returns the number of client connections. The gRPC part is from the last sample.
    pub(crate) fn open_connections(&self) -> usize {
        let open = self.connections.get().saturating_add(self.grpc_connections.get());
        usize::try_from(open).unwrap_or(usize::MAX)
    }

    /// Updates the sampled gRPC gauges.
    pub(crate) fn sample_grpc(&self, connections: usize, watches: usize, waiting: usize) {
        let set = |level: &Level, value: usize| {
            level.set(u64::try_from(value).unwrap_or(u64::MAX));
        };
        set(&self.grpc_connections, connections);
        set(&self.grpc_watches, watches);
        set(&self.grpc_waiting, waiting);
    }

    /// Updates the sampled service discovery gauges.
    pub(crate) fn sample_naming(
        &self,
        counts: &ServiceCounts,
        subscribers: usize,
        held_back: usize,
    ) {
        let set = |level: &Level, value: usize| {
            level.set(u64::try_from(value).unwrap_or(u64::MAX));
        };
        let ServiceCounts { services, records, own, silent } = *counts;
        set(&self.naming.services, services);
        set(&self.naming.records, records);
        set(&self.naming.own, own);
        set(&self.naming.silent, silent);
        set(&self.naming.held_back, held_back);
        set(&self.naming.subscribers, subscribers);
    }

    /// Counts a response.
    pub(crate) fn answered(&self, operation: Operation, status: StatusCode) {
        let answers = match operation {
            Operation::Publish => &self.publish,
            Operation::Get => &self.get,
            Operation::Remove => &self.remove,
            Operation::Listen => &self.listen,
            Operation::Naming => &self.of_naming,
            Operation::Other => &self.other,
        };
        let counter = match status.as_u16() {
            0..400 => &answers.done,
            404 => &answers.not_found,
            503 => &answers.unavailable,
            400..500 => &answers.refused,
            _ => &answers.failed,
        };
        counter.inc();
    }

    /// Records the latency of a publish.
    pub(crate) fn published(&self, took: Duration) {
        self.publish_seconds.observe(took.as_secs_f64());
    }

    /// Counts a completed poll.
    pub(crate) fn polled(&self, answer: PollAnswer) {
        if answer == PollAnswer::InAdvance {
            // One change can end thousands of polls, so skip the label lookup.
            self.in_advance.inc();
        } else {
            self.polls.get_or_create(&PollLabels { answer }).inc();
        }
    }

    /// Updates the gauges that are sampled at each scrape.
    pub(crate) fn sample(&self, held_polls: usize, poll_keys: usize, body_bytes: usize) {
        let set = |level: &Level, value: usize| {
            level.set(u64::try_from(value).unwrap_or(u64::MAX));
        };
        set(&self.held_polls, held_polls);
        set(&self.poll_keys, poll_keys);
        set(&self.body_bytes, body_bytes);
    }
}

impl NamingLevels {
    fn register(&self, registry: &mut Registry) {
        let Self { services, records, own, silent, held_back, subscribers } = self;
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
            silent.clone(),
        );
        registry.register(
            "naming_held_back",
            "Instances retained although their node has been unreachable beyond the expiry \
             timeout",
            held_back.clone(),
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
            metrics.answered(Operation::Get, StatusCode::from_u16(status).unwrap());
        }
        metrics.polled(PollAnswer::InAdvance);
        metrics.published(Duration::from_millis(3));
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
}
