//! The state of rollouts that is not replicated: the leader's latest gate results, the metrics and
//! the alarm.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use quorate_core::store::State;
use quorate_raft::node::Node;
use quorate_raft::node::alarms::Alarm;
use serde::{Deserialize, Serialize};

use super::gates::report::{ClientsByVersion, GateResult};
use super::progress::{PauseReason, RolloutState};
use super::record::Rollout;
use super::storage::RolloutPhase;
use crate::domain::operation::peer_query::{PeerMethod, PeerQuery};

/// The released log target, which operators' filters name.
const LOG_TARGET: &str = "quorate::domain::rollout::status";

/// Returns the gate measurements for a rollout ID, which only the leader has.
pub(crate) const ROLLOUT_GATES: PeerMethod<u64, Option<LiveGates>> =
    PeerMethod::new(PeerQuery::RolloutGates, Duration::from_secs(1));

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RolloutStateLabels {
    state: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RolloutOutcomeLabels {
    outcome: &'static str,
}

/// The leader's latest measurements of one rollout.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct LiveGates {
    /// The step that was measured, or 0 before the start.
    pub(crate) step: usize,
    pub(crate) gates: Vec<GateResult>,
    /// `None` before the start.
    pub(crate) clients: Option<ClientsByVersion>,
    /// The first addresses in the cohort, from the second sample of a step on.
    pub(crate) cohort: Vec<String>,
}

/// This node's measurements and metrics of rollouts.
#[derive(Debug, Default)]
pub(crate) struct RolloutStatus {
    /// Empty unless this node is the leader.
    gates: Mutex<BTreeMap<u64, LiveGates>>,
    open: Family<RolloutStateLabels, Gauge>,
    ended: Family<RolloutOutcomeLabels, Counter>,
}

impl RolloutStatus {
    pub(crate) fn register(registry: &mut Registry) -> Arc<Self> {
        let status = Self::default();
        // A counter must exist at 0, or `increase` misses its first increment.
        for state in RolloutState::ALL {
            if state.has_ended() {
                let labels = RolloutOutcomeLabels { outcome: state.as_str() };
                status.ended.get_or_create(&labels).inc_by(0);
            } else {
                status.set_count(state, 0);
            }
        }
        let registry = registry.sub_registry_with_prefix("quorate");
        registry.register(
            "rollouts",
            "Rollouts that have not ended, by state",
            status.open.clone(),
        );
        registry.register(
            "rollouts_ended",
            "Rollouts that this node ended, by final state",
            status.ended.clone(),
        );
        Arc::new(status)
    }

    fn set_count(&self, state: RolloutState, count: usize) {
        let labels = RolloutStateLabels { state: state.as_str() };
        self.open.get_or_create(&labels).set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    /// Logs and counts an update that this node has committed.
    pub(super) fn record_update(&self, before: &Rollout, after: &Rollout) {
        let id = after.id;
        let state = after.progress.state;
        let step = after.progress.step;
        if (before.progress.state, before.progress.step) == (state, step) {
            return;
        }
        let cause = after.cause.as_ref().map(|cause| cause.message.as_str());
        if state == RolloutState::RolledBack {
            tracing::warn!(
                target: LOG_TARGET, id, namespace = after.namespace, step, cause,
                "rollout rolled back"
            );
        } else {
            tracing::info!(
                target: LOG_TARGET, id, namespace = after.namespace, %state, step, cause,
                "rollout changed"
            );
        }
        if state.has_ended() {
            self.ended.get_or_create(&RolloutOutcomeLabels { outcome: state.as_str() }).inc();
        }
    }

    /// Updates the gauges and the alarm from the replicated state, and drops obsolete gate results.
    pub(super) fn refresh(&self, node: &Node, state: &State) {
        let active: Vec<Rollout> =
            RolloutPhase::Active.rollouts(state).map(|it| it.rollout).collect();
        let paused = active.iter().filter(|it| it.progress.state == RolloutState::Paused).count();
        self.set_count(RolloutState::Pending, RolloutPhase::Pending.entries(state).count());
        self.set_count(RolloutState::Running, active.len() - paused);
        self.set_count(RolloutState::Paused, paused);
        let stalled =
            active.iter().filter(|it| it.progress.pause == Some(PauseReason::GateUnknown));
        let stalled: Vec<String> = stalled.map(|rollout| rollout.id.to_string()).collect();
        node.set_rollout_alarm((!stalled.is_empty()).then(|| Alarm {
            condition: format!(
                "rollout {} paused because a gate cannot decide, and its configs stay locked",
                stalled.join(", ")
            ),
            remedy: "run `quorate rollout show ID`, then resume or abort it".to_owned(),
        }));
        let is_leader = node.is_leader();
        self.gates.lock().retain(|id, _| {
            let is_in = |phase: RolloutPhase| state.kv_entry(&phase.key(*id)).is_some();
            is_leader && (is_in(RolloutPhase::Pending) || is_in(RolloutPhase::Active))
        });
    }

    pub(super) fn set_gates(&self, id: u64, gates: LiveGates) {
        self.gates.lock().insert(id, gates);
    }

    /// Returns this node's latest measurements of a rollout.
    pub(crate) fn local_gates(&self, id: u64) -> Option<LiveGates> {
        self.gates.lock().get(&id).cloned()
    }

    /// Returns the leader's latest measurements of a rollout's current step. They are empty if
    /// there are none, or the leader does not respond.
    pub(crate) async fn gates(&self, node: &Node, rollout: &Rollout) -> LiveGates {
        let found: Vec<Option<LiveGates>> = if rollout.progress.state.has_ended() {
            Vec::new()
        } else if node.is_leader() {
            vec![self.local_gates(rollout.id)]
        } else {
            ROLLOUT_GATES.query_all(node, rollout.id).await.responses
        };
        found.into_iter().flatten().find(|it| it.step == rollout.progress.step).unwrap_or_default()
    }
}
