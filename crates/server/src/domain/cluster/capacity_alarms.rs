//! The alarms for resources that all namespaces share.

use std::sync::Arc;
use std::time::Duration;

use quorate_core::capacity::{CapacityPool, CapacityReport};
use quorate_raft::node::Node;
use quorate_raft::node::alarms::Alarm;

const INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the alarms of these pools current.
pub(crate) async fn run(node: Node, pools: Vec<Arc<CapacityPool>>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        for pool in &pools {
            set(&node, pool.resource(), pool.observe(INTERVAL));
        }
    }
}

fn set(node: &Node, resource: &'static str, report: Option<CapacityReport>) {
    let alarm = report.map(|report| Alarm {
        condition: format!(
            "the capacity for {resource} is {}% full. {}",
            report.percent,
            report.describe_tenants()
        ),
        remedy: "stop the application whose usage keeps growing, or raise the limit (see \
                 docs/reference/limits.md)"
            .to_owned(),
    });
    node.set_capacity_alarm(resource, alarm);
}
