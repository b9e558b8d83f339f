//! The schedule and recent results of this node's health checks.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use quorate_core::kind::cell::{CellKey, Table};
use quorate_core::naming::{Instance, ServiceKey};
use quorate_core::store::{CellsSeen, State};
use quorate_raft::instances::Duties;
use tokio::time::Instant;

use crate::operations::naming::switches::Pace;

/// The result of one health check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ProbeResult {
    Well,
    /// A soft failure. Several in a row mark the instance unhealthy.
    Ill,
    /// A hard failure, which marks the instance unhealthy at once.
    Down,
    /// This node could not run the check, so the instance's health is unknown.
    NotAsked,
}

/// The health check state of one instance.
#[derive(Debug)]
pub(super) struct Probe {
    due: Instant,
    is_running: bool,
    /// Length of the current streak: positive for successes, negative for failures.
    agreed: i64,
    /// Delay before the next check, in milliseconds. It grows with the response time.
    pub(super) pause_ms: u64,
    /// Whether the warning about a disallowed address has been logged.
    pub(super) is_told: bool,
}

impl Probe {
    const fn new(due: Instant) -> Self {
        Self { due, is_running: false, agreed: 0, pause_ms: 2000, is_told: false }
    }

    /// Records a result. Returns the instance's health once the results are conclusive.
    pub(super) fn note(
        &mut self,
        answer: ProbeResult,
        took: Duration,
        (pace, times): (&Pace, u32),
    ) -> Option<bool> {
        let took_ms = match answer {
            ProbeResult::Well => u64::try_from(took.as_millis()).unwrap_or(pace.max),
            ProbeResult::Ill => self.pause_ms.saturating_mul(2),
            ProbeResult::Down => pace.max,
            ProbeResult::NotAsked => return None,
        };
        #[expect(
            clippy::cast_precision_loss,
            reason = "the values are a few thousand milliseconds"
        )]
        let (old, new) = (self.pause_ms as f32, took_ms as f32);
        let next = Duration::from_secs_f32(
            (pace.factor * old + (1.0 - pace.factor) * new).clamp(0.0, 600_000.0) / 1000.0,
        );
        let least = pace.min.min(pace.max);
        self.pause_ms = u64::try_from(next.as_millis()).unwrap_or(least).clamp(least, pace.max);
        self.agreed = match answer {
            ProbeResult::Well => self.agreed.max(0) + 1,
            ProbeResult::Ill | ProbeResult::Down | ProbeResult::NotAsked => self.agreed.min(0) - 1,
        };
        let is_enough = self.agreed.unsigned_abs() >= u64::from(times.max(1));
        (is_enough || answer == ProbeResult::Down).then_some(answer == ProbeResult::Well)
    }
}

/// The health checks of this node, by the instance's KV key.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    probes: HashMap<Arc<str>, Probe>,
    /// Instances with no check in flight, ordered by due time.
    waiting: BTreeSet<(Instant, Arc<str>)>,
    /// The KV snapshot and work assignment that the schedule reflects. It is rebuilt when either
    /// changes.
    read: Option<(CellsSeen, Duties)>,
}

impl Schedule {
    /// Returns the instances that are due, most overdue first. [`Self::end`] schedules each again.
    pub(super) fn take(
        &mut self,
        state: &State,
        duties: Duties,
        now: Instant,
        at_most: usize,
    ) -> Vec<(Arc<str>, ServiceKey, Instance)> {
        let is_same =
            |(cells, mine): &(CellsSeen, Duties)| state.has_cells_of(cells) && *mine == duties;
        if !self.read.as_ref().is_some_and(is_same) {
            self.read_anew(state, &duties, now);
            self.read = Some((state.cells(), duties));
        }
        let mut taken = Vec::new();
        while taken.len() < at_most
            && self.waiting.first().is_some_and(|(due, _)| *due <= now)
            && let Some((_, name)) = self.waiting.pop_first()
        {
            let key = CellKey { table: Table::Instance, name };
            let Some(cell) = state.cell(&key) else { continue };
            // A malformed record is skipped until the schedule is rebuilt.
            if let (Some(service), Ok(instance)) =
                (key.service(), serde_json::from_slice(&cell.value))
                && let Some(probe) = self.probes.get_mut(&key.name)
            {
                probe.is_running = true;
                taken.push((key.name, service, instance));
            }
        }
        taken
    }

    /// Releases the KV snapshot while health checks are disabled.
    pub(super) fn pause(&mut self) {
        self.read = None;
    }

    /// Rebuilds the schedule, dropping instances that were removed or reassigned to another node.
    fn read_anew(&mut self, state: &State, duties: &Duties, now: Instant) {
        let mut before = std::mem::take(&mut self.probes);
        self.waiting.clear();
        for (CellKey { name, .. }, _) in state.cells_under(Table::Instance, "") {
            if !duties.include(name) {
                continue;
            }
            let probe = before.remove(name).unwrap_or_else(|| Probe::new(now + first_after(name)));
            if !probe.is_running {
                self.waiting.insert((probe.due, Arc::clone(name)));
            }
            self.probes.insert(Arc::clone(name), probe);
        }
    }

    /// Completes a check and schedules the next. Returns `None` if the instance was removed or
    /// reassigned.
    pub(super) fn end<T>(
        &mut self,
        name: &Arc<str>,
        note: impl FnOnce(&mut Probe) -> T,
    ) -> Option<T> {
        // An instance that was registered again during the check is already scheduled.
        let probe = self.probes.get_mut(name).filter(|probe| probe.is_running)?;
        let noted = note(probe);
        probe.is_running = false;
        probe.due = Instant::now() + Duration::from_millis(probe.pause_ms);
        self.waiting.insert((probe.due, Arc::clone(name)));
        Some(noted)
    }
}

/// Returns the delay before an instance's first check: 2 to 7 s, as in Nacos. Some instances
/// register just before they listen, and the jitter spreads the checks out.
fn first_after(name: &str) -> Duration {
    let spread = name.bytes().fold(0_u64, |sum, byte| (sum * 31 + u64::from(byte)) % 5000);
    Duration::from_millis(2000 + spread)
}

#[cfg(test)]
mod tests {
    use quorate_core::command::{Command, Proposal, ProposalId};
    use quorate_core::kind::cell::{CellWrite, Expected, Fate};
    use quorate_core::time::{Revision, Stamp};

    use crate::operations::naming::agreed::instance_cell;

    use super::*;

    /// Registers or removes the instance with this port.
    fn change(state: &mut State, port: u16, is_there: bool) -> Arc<str> {
        let service = ServiceKey::new("public", "G", "s").unwrap();
        let key = instance_cell(&service, "10.0.0.1", port);
        let known = r#""weight":1.0,"enabled":true,"healthy":true"#;
        let value = format!(r#"{{"ip":"10.0.0.1","port":{port},{known}}}"#).into();
        let fate = if is_there { Fate::Put { value, lifetime_ms: None } } else { Fate::Removed };
        let name = Arc::clone(&key.name);
        let command = Command::WriteCells(vec![CellWrite { key, expected: Expected::Any, fate }]);
        let revision = Revision(state.header().revision.0 + 1);
        let id = ProposalId::default();
        state.apply(revision, &Proposal { id, time: Stamp::at(1000), command });
        name
    }

    #[test]
    fn each_instance_is_taken_when_its_time_has_come() {
        let (mut state, mut schedule) = (State::default(), Schedule::default());
        let names = [80, 81].map(|port| change(&mut state, port, true));
        let start = Instant::now();
        let after = |seconds| start + Duration::from_secs(seconds);
        let take = |schedule: &mut Schedule, state: &State, now, at_most| {
            let taken = schedule.take(state, Duties::new(1, vec![1]), now, at_most);
            taken.into_iter().map(|(name, ..)| name).collect::<Vec<_>>()
        };
        assert!(take(&mut schedule, &state, after(1), 9).is_empty(), "the first check is delayed");
        let first = take(&mut schedule, &state, after(8), 1);
        let second = take(&mut schedule, &state, after(8), 9);
        let mut both = [first, second].concat();
        both.sort();
        assert_eq!(both, names);
        assert!(take(&mut schedule, &state, after(60), 9).is_empty(), "both are being checked");
        assert!(schedule.end(&names[0], |probe| probe.pause_ms = 5000).is_some());
        assert!(take(&mut schedule, &state, after(4), 9).is_empty());
        change(&mut state, 81, false);
        assert_eq!(take(&mut schedule, &state, after(60), 9), [Arc::clone(&names[0])]);
        assert!(schedule.end(&names[1], |_| ()).is_none(), "the instance was removed");
        change(&mut state, 81, true);
        assert!(
            take(&mut schedule, &state, after(60), 9).is_empty(),
            "a re-registered instance waits for its first check"
        );
        assert!(
            schedule.end(&names[1], |_| ()).is_none(),
            "the check belongs to the earlier registration"
        );
        let again = take(&mut schedule, &state, after(120), 9);
        assert_eq!(again, [Arc::clone(&names[1])], "the other instance is still being checked");
        schedule.end(&names[1], |_| ());
        schedule.end(&names[0], |_| ());
        let taken = schedule.take(&state, Duties::new(1, vec![2]), after(600), 9);
        assert!(taken.is_empty(), "the instances are assigned to another node");
    }

    #[test]
    fn health_changes_when_enough_answers_agree() {
        let pace = Pace { max: 5000, min: 1000, factor: 0.75 };
        let mut probe = Probe::new(Instant::now());
        let mut note = |answer| probe.note(answer, Duration::from_millis(1), (&pace, 3));
        let got: Vec<_> = [
            ProbeResult::Ill,
            ProbeResult::NotAsked,
            ProbeResult::Ill,
            ProbeResult::Well,
            ProbeResult::Ill,
            ProbeResult::Ill,
            ProbeResult::Ill,
            ProbeResult::Well,
            ProbeResult::Well,
            ProbeResult::Well,
            ProbeResult::Down,
        ]
        .map(&mut note)
        .into();
        let (no, ill, well) = (None, Some(false), Some(true));
        assert_eq!(got, [no, no, no, no, no, no, ill, no, no, well, ill]);
        assert!((1000..=5000).contains(&probe.pause_ms));
    }
}
