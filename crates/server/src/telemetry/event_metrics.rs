//! The metrics of watches, webhooks and service events.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

use super::registration::{UintGauge, counter, gauge, register};

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct WebhookLabels {
    webhook: String,
}

/// The metrics of events and their consumers.
#[derive(Debug)]
pub(crate) struct EventMetrics {
    pub(crate) watch_streams: UintGauge,
    pub(crate) services_down: UintGauge,
    pub(crate) timeline_dropped: Counter,
    webhook_lag: Family<WebhookLabels, UintGauge>,
}

impl EventMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        Self {
            services_down: gauge(
                registry,
                "naming_services_down",
                "Services that have lost their instances, or have none that is healthy and enabled",
            ),
            timeline_dropped: counter(
                registry,
                "naming_events_dropped",
                "Instance changes that exceeded the rate limit of the service timeline",
            ),
            watch_streams: gauge(registry, "watch_streams", "Open watch streams"),
            webhook_lag: register(
                registry,
                "webhook_lag_seconds",
                "Age of the oldest event that a webhook has not accepted",
                Family::default(),
            ),
        }
    }

    pub(crate) fn set_webhook_lag(&self, name: &str, seconds: u64) {
        self.webhook_lag.get_or_create(&WebhookLabels { webhook: name.to_owned() }).set(seconds);
    }

    pub(crate) fn remove_webhook(&self, name: &str) {
        self.webhook_lag.remove(&WebhookLabels { webhook: name.to_owned() });
    }
}
