//! The metrics of watches and webhooks.

use std::sync::atomic::AtomicU64;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct WebhookLabels {
    webhook: String,
}

/// The gauges for consumers of the event feed.
#[derive(Debug, Default)]
pub(crate) struct EventMetrics {
    pub(crate) watch_streams: Gauge<u64, AtomicU64>,
    webhook_lag: Family<WebhookLabels, Gauge<u64, AtomicU64>>,
}

impl EventMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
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
