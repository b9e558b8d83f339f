//! Records this node's traffic during the last hour, sampled from the metrics and the config
//! history.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_raft::node::Node;
use serde::Serialize;
use tokio::time::{MissedTickBehavior, interval};

use crate::platform::clock;
use crate::telemetry::metrics::Metrics;

/// Time between two traffic samples, in milliseconds.
pub(crate) const INTERVAL_MS: u64 = 10_000;
/// Maximum number of stored traffic samples, which cover one hour.
const MAX_POINTS: usize = 360;

/// The traffic of one interval.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct TrafficPoint {
    /// Unix time in milliseconds at the end of the interval.
    time: u64,
    /// HTTP requests that this node completed.
    http_requests: u64,
    /// Config changes in the whole cluster, including deletions.
    publishes: u64,
    /// Open HTTP and gRPC connections to this node.
    connections: usize,
}

/// The most recent points, oldest first.
#[derive(Debug, Default)]
pub(crate) struct TrafficSeries(Mutex<VecDeque<TrafficPoint>>);

impl TrafficSeries {
    pub(crate) fn points(&self) -> Vec<TrafficPoint> {
        self.0.lock().iter().copied().collect()
    }

    fn push(&self, point: TrafficPoint) {
        let mut points = self.0.lock();
        if points.len() == MAX_POINTS {
            points.pop_front();
        }
        points.push_back(point);
    }
}

/// The cumulative counters at one moment.
struct TrafficTotals {
    http_requests: u64,
    /// The ID of the newest history entry. Every config change writes one entry and IDs are
    /// sequential, so the difference between two IDs is the number of changes.
    history_id: Option<u64>,
    history_count: u64,
    /// Whether the node had caught up. If not, the entries that it applies next may be old changes,
    /// which must not count as traffic.
    is_ready: bool,
}

impl TrafficTotals {
    fn read(node: &Node, metrics: &Metrics) -> Self {
        let is_ready = node.is_ready();
        let state = node.store().snapshot();
        let history_id = state.all_history().next_back().map(|entry| entry.id);
        let history_count = state.history_count() as u64;
        Self { http_requests: metrics.completed_requests(), history_id, history_count, is_ready }
    }

    fn publishes_since(&self, before: &Self) -> u64 {
        match (before.history_id, self.history_id) {
            (None, _) if before.is_ready => self.history_count,
            (Some(before_id), Some(id)) if before.is_ready => id.saturating_sub(before_id),
            _ => 0,
        }
    }
}

/// Records a traffic sample at every interval, once the node has finished starting.
pub(crate) async fn run_sampling(node: Node, metrics: Arc<Metrics>, series: Arc<TrafficSeries>) {
    let mut startup = interval(Duration::from_millis(100));
    while !node.has_started() {
        startup.tick().await;
    }
    let mut ticks = interval(Duration::from_millis(INTERVAL_MS));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // The first tick completes immediately.
    ticks.tick().await;
    let mut before = TrafficTotals::read(&node, &metrics);
    loop {
        ticks.tick().await;
        let now = TrafficTotals::read(&node, &metrics);
        series.push(TrafficPoint {
            time: clock::unix_ms(),
            http_requests: now.http_requests.saturating_sub(before.http_requests),
            publishes: now.publishes_since(&before),
            connections: metrics.open_connections(),
        });
        before = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_keeps_only_last_hour() {
        let series = TrafficSeries::default();
        for time in 0..400 {
            series.push(TrafficPoint { time, http_requests: 0, publishes: 0, connections: 0 });
        }
        let times: Vec<u64> = series.points().iter().map(|point| point.time).collect();
        assert_eq!(times, (40..400).collect::<Vec<_>>());
    }

    #[test]
    fn publishes_exclude_catch_up() {
        let totals = |history_id, is_ready| TrafficTotals {
            http_requests: 0,
            history_id,
            history_count: 2,
            is_ready,
        };
        let now = totals(Some(100), true);
        assert_eq!(now.publishes_since(&totals(Some(90), true)), 10);
        assert_eq!(now.publishes_since(&totals(None, true)), 2, "the history was empty");
        assert_eq!(now.publishes_since(&totals(Some(90), false)), 0);
    }
}
