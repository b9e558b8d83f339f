//! The metrics of watches, webhooks and service events.

use std::sync::atomic::AtomicU64;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct WebhookLabels {
    webhook: String,
}

/// The metrics of events and their consumers.
#[derive(Debug, Default)]
pub(crate) struct EventMetrics {
    pub(crate) watch_streams: Gauge<u64, AtomicU64>,
    pub(crate) services_down: Gauge<u64, AtomicU64>,
    pub(crate) timeline_dropped: Counter,
    webhook_lag: Family<WebhookLabels, Gauge<u64, AtomicU64>>,
}

impl EventMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register(
            "naming_services_down",
            "Services that have lost their instances, or have none that is healthy and enabled",
            self.services_down.clone(),
        );
        registry.register(
            "naming_events_dropped",
            "Instance changes that exceeded the rate limit of the service timeline",
            self.timeline_dropped.clone(),
        );
        registry.register("watch_streams", "Open watch streams", self.watch_streams.clone());
        registry.register(
            "webhook_lag_seconds",
            "Age of the oldest event that a webhook has not accepted",
            self.webhook_lag.clone(),
        );
    }

    pub(crate) fn set_webhook_lag(&self, name: &str, seconds: u64) {
        self.webhook_lag.get_or_create(&WebhookLabels { webhook: name.to_owned() }).set(seconds);
    }

    pub(crate) fn remove_webhook(&self, name: &str) {
        self.webhook_lag.remove(&WebhookLabels { webhook: name.to_owned() });
    }
}
