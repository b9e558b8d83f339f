//! Decides whether a service has a problem. The functions are pure, so that a simulation can run
//! them.

use quorate_core::naming::{ChangeCause, Instance};
use serde::{Deserialize, Serialize};

/// Time for which a failed instance counts as lost after its removal.
pub(super) const LOSS_WINDOW_MS: u64 = 15 * 60_000;
/// The metadata keys of Spring Cloud and Dubbo, which deregister when they shut down.
const DEREGISTERING_FRAMEWORKS: [&str; 3] =
    ["preserved.register.source", "dubbo", "dubbo.endpoints"];

/// A change in the number of a service's instances.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Turnover {
    /// An instance was removed without being deregistered.
    Failed,
    /// Its client or an operator deregistered an instance.
    Left,
    Joined,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ServiceVerdict {
    /// Callers get no usable instance.
    Unavailable,
    /// The service has failed, and has no known callers.
    Down,
    /// Most instances have failed, and were not replaced.
    Degraded { lost: usize, remaining: usize },
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ServiceFacts<'a> {
    pub(crate) instances: &'a [Instance],
    pub(crate) is_persistent: bool,
    /// Whether the service has stored settings, so that it may never have had an instance.
    pub(crate) is_created: bool,
    pub(crate) callers: usize,
    /// The cause of the last change of an instance, if it is known.
    pub(crate) last_cause: Option<ChangeCause>,
    /// The changes with their Unix times in milliseconds, oldest first.
    pub(crate) turnover: &'a [(u64, Turnover)],
    pub(crate) has_failed_starts: bool,
    pub(crate) now_ms: u64,
}

impl ServiceFacts<'_> {
    /// Returns `None` if the service is healthy or in an intended state.
    pub(crate) fn verdict(&self) -> Option<ServiceVerdict> {
        if self.instances.iter().any(Instance::is_serving) {
            self.loss()
        } else if self.callers > 0 {
            Some(ServiceVerdict::Unavailable)
        } else {
            (self.has_failed_starts || !self.is_stopped()).then_some(ServiceVerdict::Down)
        }
    }

    /// Returns whether the service was shut down or drained, or has not been started.
    fn is_stopped(&self) -> bool {
        use ChangeCause::{ClientRequest, Deregistered, Operator, Replaced};
        let is_requested = match self.last_cause {
            Some(Deregistered | Replaced) => true,
            // An operator retires a service by deleting it, not by removing its last instance.
            Some(ClientRequest | Operator) => !self.instances.is_empty(),
            Some(_) => false,
            None => self.is_created || !self.instances.is_empty(),
        };
        // A client can get weight 0 by accident, when a heartbeat revives its instance.
        let is_drained =
            |it: &Instance| !it.enabled || it.healthy && self.last_cause != Some(ClientRequest);
        is_requested && self.instances.iter().all(is_drained)
    }

    fn loss(&self) -> Option<ServiceVerdict> {
        let recent =
            self.turnover.iter().filter(|it| self.now_ms.saturating_sub(it.0) < LOSS_WINDOW_MS);
        let removed = recent.fold(0, |lost: usize, (_, change)| match change {
            Turnover::Failed => lost + 1,
            Turnover::Joined => lost.saturating_sub(1),
            // A scale-down shows that the remaining instances are enough.
            Turnover::Left => 0,
        });
        let unhealthy = self.instances.iter().filter(|it| it.enabled && !it.healthy).count();
        let lost = removed + unhealthy;
        let remaining = self.instances.len() - unhealthy;
        let has_framework = |it: &Instance| {
            DEREGISTERING_FRAMEWORKS.iter().any(|key| it.metadata.get(key).is_some())
        };
        let is_failure = self.is_persistent
            || self.has_failed_starts
            || self.turnover.iter().any(|it| it.1 == Turnover::Left)
            || self.instances.iter().any(has_framework);
        // If an application never deregisters, its scale-down looks like a crash.
        let tolerated = if is_failure { remaining } else { 3 * remaining };
        (lost > tolerated).then_some(ServiceVerdict::Degraded { lost, remaining })
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::naming::{InstanceId, Metadata};

    use super::*;

    /// Returns instances that are serving, unhealthy, disabled or of weight zero.
    fn instances(letters: &str) -> Vec<Instance> {
        let instance = |letter| Instance {
            ip: "10.0.0.1".into(),
            port: 80,
            cluster: None,
            weight: f64::from(letter != 'z'),
            enabled: letter != 'd',
            healthy: letter != 'u',
            metadata: Metadata::default(),
            id: InstanceId::Simple,
        };
        letters.chars().map(instance).collect()
    }

    #[test]
    fn intended_state_is_a_problem_only_with_callers_or_failed_starts() {
        use ChangeCause::{ClientRequest, ConnectionClosed, Deregistered, Operator};
        for (letters, last_cause, is_down) in [
            ("", Some(Deregistered), false),
            ("dz", Some(Operator), false),
            ("d", Some(ClientRequest), false),
            ("z", Some(ClientRequest), true),
            ("u", Some(Deregistered), true),
            ("d", Some(ConnectionClosed), true),
            ("", None, true),
        ] {
            let instances = &instances(letters);
            let facts = ServiceFacts { instances, last_cause, ..ServiceFacts::default() };
            assert_eq!(facts.verdict(), is_down.then_some(ServiceVerdict::Down), "{facts:?}");
            let called = ServiceFacts { callers: 1, ..facts };
            assert_eq!(called.verdict(), Some(ServiceVerdict::Unavailable));
            assert!(ServiceFacts { has_failed_starts: true, ..facts }.verdict().is_some());
        }
    }

    #[test]
    fn loss_is_reported_unless_replaced_deliberate_or_old() {
        for (letters, changes, now_ms, is_degraded) in [
            ("s", "+++++xxxx", 0, true),
            ("s", "+++++xxxx", LOSS_WINDOW_MS, false),
            ("suuuu", "", 0, true),
            ("sdddz", "", 0, false),
            ("s", "+++++----", 0, false),
            ("s", "+-+++xx", 0, true),
            ("s", "++++xxx", 0, false),
            ("s", "++x+x+x+x+x", 0, false),
            ("s", "+++++xx--", 0, false),
        ] {
            let change = |sign| match sign {
                '+' => (0, Turnover::Joined),
                '-' => (0, Turnover::Left),
                _ => (0, Turnover::Failed),
            };
            let instances = &instances(letters);
            let turnover = &changes.chars().map(change).collect::<Vec<_>>();
            let facts = ServiceFacts { instances, turnover, now_ms, ..ServiceFacts::default() };
            assert_eq!(facts.verdict().is_some(), is_degraded, "{letters} {changes}");
        }
    }
}
