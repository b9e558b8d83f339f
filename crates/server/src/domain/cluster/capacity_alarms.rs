//! The alarms for resources that all namespaces share.

use std::sync::Arc;
use std::time::Duration;

use quorate_core::capacity::{CapacityPool, CapacityReport};
use quorate_raft::node::Node;
use quorate_raft::node::alarms::Alarm;
use tokio::time::Instant;

use crate::domain::rollout::admission;

const INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the alarms of these pools, the instance registry and the pending rollouts current.
pub(crate) async fn run(node: Node, pools: Vec<Arc<CapacityPool>>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        for pool in &pools {
            set(&node, pool.resource(), pool.observe(INTERVAL), "");
        }
        let instances = node.naming().observe_budget(node.data_limits().instance_bytes, INTERVAL);
        set(&node, "ephemeral instances", instances, &node.limit_source(|it| it.instance_bytes));
        set(&node, "pending rollouts", admission::report(&node.store().snapshot()), "");
        if let Err(error) = node.save_quota_levels(Instant::now() + INTERVAL).await {
            tracing::debug!(%error, "cannot save the data quota's levels; will retry");
        }
    }
}

fn set(node: &Node, resource: &'static str, report: Option<CapacityReport>, limit_source: &str) {
    let alarm = report.map(|report| Alarm {
        condition: format!(
            "the capacity for {resource} is {}% full{limit_source}. {}",
            report.percent,
            report.describe_tenants()
        ),
        remedy: "find the application whose usage keeps growing with `quorate client list`, and \
                 stop it, or raise the limit (see docs/reference/limits.md)"
            .to_owned(),
    });
    node.set_capacity_alarm(resource, alarm);
}
