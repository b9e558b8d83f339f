//! Finds the webhooks and rollouts that a restored cluster suspends, and raises an alarm until an
//! operator has resumed or removed them.

use std::time::Duration;

use quorate_core::store::State;
use quorate_raft::node::Node;
use quorate_raft::node::alarms::Alarm;

use crate::domain::integrations::webhook;
use crate::domain::rollout::storage::RolloutPhase;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The webhooks and open rollouts that another cluster created.
pub struct SuspendedWork {
    pub webhooks: Vec<String>,
    pub rollouts: Vec<u64>,
}

impl SuspendedWork {
    /// Returns the work in `state` that the cluster with this ID does not perform.
    pub fn find(state: &State, cluster: u64) -> Self {
        let open = [RolloutPhase::Pending, RolloutPhase::Active].map(|phase| phase.rollouts(state));
        let waiting =
            open.into_iter().flatten().filter(|it| it.rollout.progress.cluster != cluster);
        let rollouts = waiting.map(|it| it.rollout.id).collect();
        Self { webhooks: webhook::suspended_names(state, cluster), rollouts }
    }

    /// Returns the alarm. It has only counts, because health probes show it to anonymous callers.
    fn alarm(&self) -> Option<Alarm> {
        let kinds = [
            (self.webhooks.len(), "webhook", "NAME", "delete"),
            (self.rollouts.len(), "rollout", "ID", "abort"),
        ];
        let texts = kinds.iter().filter(|(count, ..)| *count > 0).map(|(count, kind, id, end)| {
            let verb = if *count == 1 { " is" } else { "s are" };
            let remedy = format!(
                "see `quorate {kind} ls`, then run `quorate {kind} resume {id}` or {end} the {kind}"
            );
            (format!("{count} {kind}{verb} suspended"), remedy)
        });
        let (conditions, remedies): (Vec<_>, Vec<_>) = texts.unzip();
        (!conditions.is_empty()).then(|| Alarm {
            condition: format!("the cluster was restored, and {}", conditions.join(" and ")),
            remedy: remedies.join("; "),
        })
    }
}

/// Keeps the alarm current. Ends once nothing is suspended, because only a restore suspends work.
pub(crate) async fn run_alarm(node: Node) {
    loop {
        if let Some(cluster) = node.cluster_id() {
            let is_current = node.is_ready();
            let alarm = SuspendedWork::find(&node.store().snapshot(), cluster).alarm();
            let is_done = is_current && alarm.is_none();
            node.set_restore_alarm(alarm);
            if is_done {
                return;
            }
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}
