//! The schedule and recent results of this node's health checks.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use quorate_core::model::kv::{KvKey, Table};
use quorate_core::naming::{Instance, ServiceKey};
use quorate_core::store::{KvSnapshot, State};
use quorate_raft::ephemeral::sync::WorkAssignment;
use tokio::time::Instant;

use super::failure::{CheckFailure, FailedCheck};
use crate::domain::discovery::switches::CheckIntervals;

/// The result of one health check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CheckResult {
    Healthy,
    /// A failure that may be transient, such as a timeout. Several in a row mark the instance
    /// unhealthy.
    SoftFailure,
    /// A definite failure, such as a refused connection. It marks the instance unhealthy at once.
    HardFailure,
    /// This node could not run the check, so the instance's health is unknown.
    Skipped,
}

impl From<Result<(), CheckFailure>> for CheckResult {
    fn from(outcome: Result<(), CheckFailure>) -> Self {
        match outcome {
            Ok(()) => Self::Healthy,
            Err(
                CheckFailure::Dns
                | CheckFailure::ConnectionFailed
                | CheckFailure::Timeout
                | CheckFailure::NoResponse
                | CheckFailure::HttpStatus(302 | 503),
            ) => Self::SoftFailure,
            Err(
                CheckFailure::ConnectionRefused
                | CheckFailure::HttpStatus(_)
                | CheckFailure::MysqlError,
            ) => Self::HardFailure,
            Err(CheckFailure::NotAllowed | CheckFailure::LocalResources) => Self::Skipped,
        }
    }
}

/// The health check state of one instance.
#[derive(Debug)]
pub(super) struct CheckState {
    due: Instant,
    is_running: bool,
    /// Length of the current streak: positive for successes, negative for failures.
    streak: i64,
    /// Delay before the next check, in milliseconds. It grows with the response time.
    pub(super) delay_ms: u64,
    /// Whether the warning about a disallowed address has been logged.
    pub(super) has_warned: bool,
    /// The last failure since the instance was found healthy.
    pub(super) last_failure: Option<FailedCheck>,
}

impl CheckState {
    const fn new(due: Instant) -> Self {
        Self {
            due,
            is_running: false,
            streak: 0,
            delay_ms: 2000,
            has_warned: false,
            last_failure: None,
        }
    }

    /// Records a check's result and adapts the check interval. Returns the instance's health after
    /// a hard failure or `times` successes or failures in a row, and otherwise `None`.
    pub(super) fn record(
        &mut self,
        result: CheckResult,
        elapsed: Duration,
        intervals: &CheckIntervals,
        times: u32,
    ) -> Option<bool> {
        let took_ms = match result {
            CheckResult::Healthy => u64::try_from(elapsed.as_millis()).unwrap_or(intervals.max),
            CheckResult::SoftFailure => self.delay_ms.saturating_mul(2),
            CheckResult::HardFailure => intervals.max,
            CheckResult::Skipped => return None,
        };
        let old = self.delay_ms as f32;
        let new = took_ms as f32;
        let next = Duration::from_secs_f32(
            (intervals.factor * old + (1.0 - intervals.factor) * new).clamp(0.0, 600_000.0)
                / 1000.0,
        );
        let min = intervals.min.min(intervals.max);
        self.delay_ms = u64::try_from(next.as_millis()).unwrap_or(min).clamp(min, intervals.max);
        self.streak = match result {
            CheckResult::Healthy => self.streak.max(0) + 1,
            CheckResult::SoftFailure | CheckResult::HardFailure | CheckResult::Skipped => {
                self.streak.min(0) - 1
            }
        };
        let is_enough = self.streak.unsigned_abs() >= u64::from(times.max(1));
        (is_enough || result == CheckResult::HardFailure).then_some(result == CheckResult::Healthy)
    }
}

/// The health checks of this node, by the instance's KV key.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    checks: HashMap<Arc<str>, CheckState>,
    /// Instances with no check in flight, ordered by due time.
    waiting: BTreeSet<(Instant, Arc<str>)>,
    /// The KV snapshot, and the assignment of instances to nodes, that the schedule was built from.
    /// The schedule is rebuilt when either changes.
    built_from: Option<(KvSnapshot, WorkAssignment)>,
}

impl Schedule {
    /// Returns the instances whose check is due, most overdue first, and marks them as running.
    /// [`Self::complete`] schedules the next check of each.
    pub(super) fn take_due(
        &mut self,
        state: &State,
        assignment: WorkAssignment,
        now: Instant,
        at_most: usize,
    ) -> Vec<(Arc<str>, ServiceKey, Instance)> {
        let is_same = |(cells, previous): &(KvSnapshot, WorkAssignment)| {
            state.is_kv_unchanged_since(cells) && *previous == assignment
        };
        if !self.built_from.as_ref().is_some_and(is_same) {
            self.rebuild(state, &assignment, now);
            self.built_from = Some((state.kv_entries(), assignment));
        }
        let mut taken = Vec::new();
        while taken.len() < at_most
            && self.waiting.first().is_some_and(|(due, _)| *due <= now)
            && let Some((_, name)) = self.waiting.pop_first()
        {
            let key = KvKey { table: Table::Instance, name };
            let Some(entry) = state.kv_entry(&key) else { continue };
            // A malformed record is skipped until the schedule is rebuilt.
            if let (Some(service), Ok(instance)) =
                (key.service(), serde_json::from_slice(&entry.value))
                && let Some(check) = self.checks.get_mut(&key.name)
            {
                check.is_running = true;
                taken.push((key.name, service, instance));
            }
        }
        taken
    }

    /// Returns an instance's last failed check, if this node checks it.
    pub(crate) fn last_failure(&self, key: &KvKey) -> Option<FailedCheck> {
        self.checks.get(&key.name)?.last_failure
    }

    /// Drops the KV snapshot that the schedule was built from, so that it is not retained while
    /// health checks are disabled.
    pub(super) fn pause(&mut self) {
        self.built_from = None;
    }

    /// Rebuilds the schedule, dropping instances that were removed or reassigned to another node.
    fn rebuild(&mut self, state: &State, assignment: &WorkAssignment, now: Instant) {
        let mut before = std::mem::take(&mut self.checks);
        self.waiting.clear();
        for (KvKey { name, .. }, _) in state.kv_entries_with_prefix(Table::Instance, "") {
            if !assignment.contains(name) {
                continue;
            }
            let check =
                before.remove(name).unwrap_or_else(|| CheckState::new(now + initial_delay(name)));
            if !check.is_running {
                self.waiting.insert((check.due, Arc::clone(name)));
            }
            self.checks.insert(Arc::clone(name), check);
        }
    }

    /// Completes a check and schedules the next. Returns `None` if the instance was removed or
    /// reassigned.
    pub(super) fn complete<T>(
        &mut self,
        name: &Arc<str>,
        update: impl FnOnce(&mut CheckState) -> T,
    ) -> Option<T> {
        // Ignore the result if the instance was removed and registered again during the check: the
        // new registration is already scheduled.
        let check = self.checks.get_mut(name).filter(|check| check.is_running)?;
        let noted = update(check);
        check.is_running = false;
        check.due = Instant::now() + Duration::from_millis(check.delay_ms);
        self.waiting.insert((check.due, Arc::clone(name)));
        Some(noted)
    }
}

/// Returns the delay before an instance's first check: 2 to 7 s, as in Nacos. The minimum helps
/// instances that register just before they open their port, and the jitter spreads the checks out.
fn initial_delay(name: &str) -> Duration {
    let spread = name.bytes().fold(0_u64, |sum, byte| (sum * 31 + u64::from(byte)) % 5000);
    Duration::from_millis(2000 + spread)
}

#[cfg(test)]
mod tests {
    use quorate_core::command::{Command, Proposal, ProposalId};
    use quorate_core::model::kv::{KvOp, Mutation, Precondition};
    use quorate_core::time::{Revision, Timestamp};

    use crate::domain::service_records::instance_key;

    use super::*;

    /// Registers or removes the instance with this port.
    fn change(state: &mut State, port: u16, exists: bool) -> Arc<str> {
        let service = ServiceKey::new("public", "G", "s").unwrap();
        let key = instance_key(&service, "10.0.0.1", port);
        let known = r#""weight":1.0,"enabled":true,"healthy":true"#;
        let value = format!(r#"{{"ip":"10.0.0.1","port":{port},{known}}}"#).into();
        let mutation =
            if exists { Mutation::Put { value, ttl_ms: None } } else { Mutation::Delete };
        let name = Arc::clone(&key.name);
        let command =
            Command::KvTransaction(vec![KvOp { key, precondition: Precondition::Any, mutation }]);
        let revision = Revision(state.header().revision.0 + 1);
        let id = ProposalId::default();
        state.apply(revision, &Proposal { id, time: Timestamp::at(1000), command });
        name
    }

    #[test]
    fn instances_are_checked_when_due() {
        let mut state = State::default();
        let mut schedule = Schedule::default();
        let names = [80, 81].map(|port| change(&mut state, port, true));
        let start = Instant::now();
        let after = |seconds| start + Duration::from_secs(seconds);
        let take = |schedule: &mut Schedule, state: &State, now, at_most| {
            let taken = schedule.take_due(state, WorkAssignment::new(1, vec![1]), now, at_most);
            taken.into_iter().map(|(name, ..)| name).collect::<Vec<_>>()
        };
        assert!(take(&mut schedule, &state, after(1), 9).is_empty(), "the first check is delayed");
        let first = take(&mut schedule, &state, after(8), 1);
        let second = take(&mut schedule, &state, after(8), 9);
        let mut both = [first, second].concat();
        both.sort();
        assert_eq!(both, names);
        assert!(take(&mut schedule, &state, after(60), 9).is_empty(), "both are being checked");
        assert!(schedule.complete(&names[0], |check| check.delay_ms = 5000).is_some());
        assert!(take(&mut schedule, &state, after(4), 9).is_empty());
        change(&mut state, 81, false);
        assert_eq!(take(&mut schedule, &state, after(60), 9), [Arc::clone(&names[0])]);
        assert!(schedule.complete(&names[1], |_| ()).is_none(), "the instance was removed");
        change(&mut state, 81, true);
        assert!(
            take(&mut schedule, &state, after(60), 9).is_empty(),
            "a re-registered instance waits for its first check"
        );
        assert!(
            schedule.complete(&names[1], |_| ()).is_none(),
            "the check belongs to the earlier registration"
        );
        let again = take(&mut schedule, &state, after(120), 9);
        assert_eq!(again, [Arc::clone(&names[1])], "the other instance is still being checked");
        schedule.complete(&names[1], |_| ());
        schedule.complete(&names[0], |_| ());
        let taken = schedule.take_due(&state, WorkAssignment::new(1, vec![2]), after(600), 9);
        assert!(taken.is_empty(), "the instances are assigned to another node");
    }

    #[test]
    fn health_changes_after_consecutive_results() {
        let intervals = CheckIntervals { max: 5000, min: 1000, factor: 0.75 };
        let mut check = CheckState::new(Instant::now());
        let mut note = |result| check.record(result, Duration::from_millis(1), &intervals, 3);
        let actual: Vec<_> = [
            CheckResult::SoftFailure,
            CheckResult::Skipped,
            CheckResult::SoftFailure,
            CheckResult::Healthy,
            CheckResult::SoftFailure,
            CheckResult::SoftFailure,
            CheckResult::SoftFailure,
            CheckResult::Healthy,
            CheckResult::Healthy,
            CheckResult::Healthy,
            CheckResult::HardFailure,
        ]
        .map(&mut note)
        .into();
        let no = None;
        let ill = Some(false);
        let well = Some(true);
        assert_eq!(actual, [no, no, no, no, no, no, ill, no, no, well, ill]);
        assert!((1000..=5000).contains(&check.delay_ms));
    }
}
