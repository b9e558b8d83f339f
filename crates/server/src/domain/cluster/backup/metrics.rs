//! The metrics of scheduled backups. They come from the replicated status, so they are the same on
//! every node and survive restarts and leader changes.

use std::fmt;
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use quorate_raft::node::Node;

use super::status::BackupStatus;
use crate::settings::BackupSettings;

#[derive(Debug)]
struct BackupMetrics {
    node: Node,
    interval: Duration,
}

/// Registers the metrics. A node without `backup_url` has none.
pub(crate) fn register(registry: &mut Registry, node: &Node, settings: Option<&BackupSettings>) {
    if let Some(BackupSettings { interval, .. }) = settings {
        let metrics = BackupMetrics { node: node.clone(), interval: *interval };
        registry.register_collector(Box::new(metrics));
    }
}

impl Collector for BackupMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        // A node that is still copying the state would report that no backup exists.
        if !self.node.has_state() {
            return Ok(());
        }
        let status = BackupStatus::read(&self.node);
        let last = status.last_success.unwrap_or_default();
        for (name, help, value) in [
            (
                "quorate_backup_last_success_timestamp_seconds",
                "Unix time of the cluster's last verified scheduled backup, or 0",
                last.time / 1000,
            ),
            (
                "quorate_backup_last_size_bytes",
                "Size of the cluster's last verified scheduled backup",
                last.size_bytes,
            ),
            (
                "quorate_backup_interval_seconds",
                "Interval between scheduled backups",
                self.interval.as_secs(),
            ),
        ] {
            let gauge = ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX));
            gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)?;
        }
        let failures = ConstCounter::new(status.total_failures);
        failures.encode(encoder.encode_descriptor(
            "quorate_backup_failures",
            "Failed attempts of the cluster to take a scheduled backup",
            None,
            failures.metric_type(),
        )?)
    }
}
