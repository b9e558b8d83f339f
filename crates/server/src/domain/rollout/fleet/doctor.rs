//! The verdicts of `doctor` on a simulated fleet.

use std::time::Duration;

use quorate_core::naming::{ChangeCause, Instance, InstanceId, Metadata};

use super::items::NEW;
use super::pods::{PodPhase, SimulatedFleet};
use super::scenario::OBSERVED_SINCE;
use crate::domain::clients::config_client::EndKind;
use crate::domain::discovery::failed_starts::{StartPeriod, failing_starts};
use crate::domain::discovery::verdict::{ServiceFacts, Turnover};

impl SimulatedFleet {
    /// Returns whether `doctor` reports a job, or a service that has at least half of its pods.
    /// This verdict uses the registry's events, and no processes.
    pub(super) fn has_false_alarm(&self) -> bool {
        let instance = Instance {
            ip: "10.0.0.1".into(),
            port: 80,
            cluster: None,
            weight: 1.0,
            enabled: true,
            healthy: true,
            metadata: Metadata::default(),
            id: InstanceId::Simple,
        };
        self.desired.iter().enumerate().any(|(service, &desired)| {
            let changes =
                self.turnover.iter().filter(|it| it.1 == service).map(|&(at, _, end)| match end {
                    None => ((at, Turnover::Joined), ChangeCause::ClientRequest),
                    Some(EndKind::Deregistered) => {
                        ((at, Turnover::Left), ChangeCause::Deregistered)
                    }
                    Some(_) => ((at, Turnover::Failed), ChangeCause::ConnectionClosed),
                });
            let (turnover, mut causes): (Vec<_>, Vec<_>) = changes.unzip();
            let running = self
                .pods
                .iter()
                .filter(|it| it.service == service && it.phase == PodPhase::Running)
                .count();
            let facts = ServiceFacts {
                instances: &vec![instance.clone(); running],
                callers: desired,
                last_cause: causes.pop(),
                turnover: &turnover,
                now_ms: self.now * 1000,
                ..ServiceFacts::default()
            };
            !turnover.is_empty() && 2 * running >= desired && facts.verdict().is_some()
        })
    }

    /// Returns whether `doctor` blames the content that was published at `changed` for failed starts.
    pub(super) fn has_failing_starts(&mut self, changed: u64) -> bool {
        let started = self.nodes.restarted_at().max(OBSERVED_SINCE);
        let [changed_ms, observed_since_ms, now_ms] =
            [changed, started, self.now].map(|it| it * 1000);
        let period = StartPeriod { changed_ms, previous_changed_ms: 0, observed_since_ms, now_ms };
        let configs = self.sample(Duration::ZERO).configs;
        configs.iter().any(|it| !failing_starts(*NEW, period, &it.clients).is_empty())
    }
}
