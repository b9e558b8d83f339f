//! Functions that create a metric and register it in one step, so that no metric is left unexported.

use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Metric, Registry};

pub(crate) type UintGauge = Gauge<u64, AtomicU64>;

/// Registers a new counter. Its exported name has the suffix `_total`.
pub(super) fn counter(registry: &mut Registry, name: &str, help: &str) -> Counter {
    register(registry, name, help, Counter::default())
}

/// Registers a new gauge.
pub(super) fn gauge(registry: &mut Registry, name: &str, help: &str) -> UintGauge {
    register(registry, name, help, UintGauge::default())
}

/// Registers `metric`, and returns a handle that updates it.
pub(super) fn register<M: Metric + Clone>(
    registry: &mut Registry,
    name: &str,
    help: &str,
    metric: M,
) -> M {
    registry.register(name, help, metric.clone());
    metric
}
