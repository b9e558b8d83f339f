//! Trims the config history. The leader periodically removes history entries that exceed the age,
//! count or size limits. It uses a replicated command, so that all replicas remove the same
//! entries.

mod size_limit;

use std::sync::Arc;
use std::time::Duration;

use quorate_core::command::{Command, TrimHistory};
use quorate_core::model::history;
use quorate_core::time::{LogTime, MAX_SKEW_MS, to_millis};
use tokio::time::Instant;

use super::alarms::Alarms;
use super::base_parts::NodeContext;
use super::readiness::Readiness;
use super::state_machine::Replica;
use crate::membership::current_leader::Leadership;
use crate::peer::pool::PeerPool;
use crate::write::propose::Proposer;

const TRIM_INTERVAL: Duration = Duration::from_mins(1);
/// Maximum number of history entries that one trim command removes.
const TRIM_BATCH: u32 = 1000;
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for which the wall clock must not have jumped before history entries expire by age. Entries
/// removed because of a wrong clock cannot be recovered.
const MIN_STABLE_CLOCK: Duration = Duration::from_hours(1);

/// History retention limits. Only the leader's values are used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HistoryRetention {
    /// The maximum age of a config history entry.
    pub max_age: Duration,
    /// The maximum number of entries per config, at most [`history::MAX_VERSIONS`].
    pub versions: u32,
}

impl Default for HistoryRetention {
    fn default() -> Self {
        let versions = u32::try_from(history::MAX_VERSIONS).unwrap_or(u32::MAX);
        Self { max_age: Duration::from_hours(30 * 24), versions }
    }
}

/// The task that trims the history.
#[derive(Clone)]
pub(crate) struct HistoryTrimmer {
    replica: Arc<Replica>,
    leadership: Arc<Leadership>,
    proposer: Arc<Proposer>,
    readiness: Arc<Readiness>,
    peers: Arc<PeerPool>,
    alarms: Arc<Alarms>,
}

impl HistoryTrimmer {
    pub(crate) fn new(
        context: &NodeContext,
        proposer: &Arc<Proposer>,
        readiness: &Arc<Readiness>,
    ) -> Self {
        Self {
            replica: Arc::clone(&context.replica),
            leadership: Arc::clone(&context.leadership),
            proposer: Arc::clone(proposer),
            readiness: Arc::clone(readiness),
            peers: Arc::clone(&context.peers),
            alarms: Arc::clone(&context.alarms),
        }
    }

    /// Enforces the retention limits whenever this node leads. Runs on every node.
    pub(crate) async fn run(self, retention: HistoryRetention) {
        tokio::join!(self.trim_by_age_and_count(retention), self.trim_by_size());
    }

    async fn trim_by_age_and_count(&self, retention: HistoryRetention) {
        let mut detector = ClockJumpDetector::new(self.replica.clock.date());
        loop {
            tokio::time::sleep(TRIM_INTERVAL).await;
            let date = self.replica.clock.date();
            let is_stable = detector.observe(date) >= MIN_STABLE_CLOCK.min(retention.max_age);
            let max_age = to_millis(retention.max_age);
            let before = LogTime(if is_stable { date.0.saturating_sub(max_age) } else { 0 });
            let trim = TrimHistory { before, versions: retention.versions, limit: TRIM_BATCH };
            while self.leadership.is_leader() && self.trim_once(trim).await {}
        }
    }

    /// Proposes the removal of one batch of history entries. Returns whether more may remain.
    async fn trim_once(&self, trim: TrimHistory) -> bool {
        if !self.replica.store.would_trim(trim) {
            return false;
        }
        self.remove(Command::TrimHistory(trim)).await >= Some(u64::from(TRIM_BATCH))
    }

    /// Proposes a command, and returns the number of entries that it removed, or `None` on failure.
    async fn remove(&self, command: Command) -> Option<u64> {
        match self.proposer.propose(command, Instant::now() + PROPOSE_TIMEOUT).await {
            Ok(reply) => {
                tracing::debug!(records = reply.version, "trimmed the history");
                Some(reply.version)
            }
            Err(error) => {
                tracing::warn!(%error, "failed to trim the history");
                None
            }
        }
    }
}

/// A detector of wall-clock jumps, which compares the wall clock with the monotonic clock.
struct ClockJumpDetector {
    last_date: LogTime,
    last_observed: Instant,
    since: Instant,
}

impl ClockJumpDetector {
    fn new(date: LogTime) -> Self {
        let now = Instant::now();
        Self { last_date: date, last_observed: now, since: now }
    }

    /// Records the current date, and returns the time since the last jump.
    fn observe(&mut self, date: LogTime) -> Duration {
        let elapsed_ms = to_millis(self.last_observed.elapsed());
        let now = Instant::now();
        if self.last_date.0.saturating_add(elapsed_ms).abs_diff(date.0) > MAX_SKEW_MS {
            self.since = now;
        }
        self.last_date = date;
        self.last_observed = now;
        now - self.since
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn clock_jump_resets_stable_time() {
        let mut detector = ClockJumpDetector::new(LogTime(1000));
        let mut stable_secs = Vec::new();
        for date in [61_000, 121_010, 999_181_000, 999_241_000, 301_000, 361_000] {
            tokio::time::advance(Duration::from_mins(1)).await;
            stable_secs.push(detector.observe(LogTime(date)).as_secs());
        }
        assert_eq!(stable_secs, [60, 120, 0, 60, 0, 60]);
    }
}
