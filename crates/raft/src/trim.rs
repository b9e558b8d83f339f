//! History retention. The leader periodically removes entries that exceed the age, count or size
//! limits. It does so with a replicated command, so that all replicas remove the same entries.

use std::sync::Arc;
use std::time::Duration;

use quorate_core::command::{Command, TrimHistory};
use quorate_core::kind::history;
use quorate_core::time::{LogTime, SKEW_MS};
use tokio::time::Instant;

use crate::inner::Inner;

const LOOK_EVERY: Duration = Duration::from_mins(1);
/// Interval at which the leader compares the history's size with its limit.
const SIZE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of entries removed by one command, which is applied in one step.
const AT_ONCE: u32 = 1000;
const LIMIT: Duration = Duration::from_secs(5);
/// Time without a clock jump that is required before entries expire by age. Entries removed because
/// of a wrong clock cannot be recovered.
const EVEN: Duration = Duration::from_hours(1);

/// History retention limits. Only the leader's values are used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HistoryBounds {
    /// The maximum age of an entry.
    pub keep: Duration,
    /// The maximum number of entries per config, at most [`history::MAX_VERSIONS`].
    pub versions: u32,
}

impl Default for HistoryBounds {
    fn default() -> Self {
        let versions = u32::try_from(history::MAX_VERSIONS).unwrap_or(u32::MAX);
        Self { keep: Duration::from_hours(30 * 24), versions }
    }
}

impl Inner {
    /// Enforces the retention limits whenever this node leads. Runs on every node.
    pub(crate) async fn trim(self: Arc<Self>, bounds: HistoryBounds) {
        tokio::join!(self.trim_by_age_and_count(bounds), self.trim_by_size());
    }

    /// Enforces the part of [`history::MAX_BYTES`] that apply does not count. It uses a command that
    /// released versions also apply, so that a mixed-version cluster stays consistent.
    async fn trim_by_size(&self) {
        loop {
            tokio::select! {
                biased;
                () = self.stop.cancelled() => return,
                () = tokio::time::sleep(SIZE_CHECK_INTERVAL) => {}
            }
            let store = &self.applied.store;
            let excess = || store.look(|state| state.history_excess(history::MAX_BYTES, AT_ONCE));
            while let Some(trim) = excess()
                && self.leads()
                && self.trim_once(trim).await
            {}
        }
    }

    async fn trim_by_age_and_count(&self, bounds: HistoryBounds) {
        let mut pace = Pace::new(self.applied.clock.date());
        loop {
            tokio::select! {
                biased;
                () = self.stop.cancelled() => return,
                () = tokio::time::sleep(LOOK_EVERY) => {}
            }
            let date = self.applied.clock.date();
            let is_even = pace.look(date) >= EVEN.min(bounds.keep);
            let keep = u64::try_from(bounds.keep.as_millis()).unwrap_or(u64::MAX);
            let before = LogTime(if is_even { date.0.saturating_sub(keep) } else { 0 });
            let trim = TrimHistory { before, versions: bounds.versions, limit: AT_ONCE };
            while self.leads() && self.trim_once(trim).await {}
        }
    }

    /// Removes one batch of entries. Returns whether more may remain.
    async fn trim_once(&self, trim: TrimHistory) -> bool {
        if self.feature_level() < history::LEVEL || !self.applied.store.would_trim(trim) {
            return false;
        }
        match self.propose(Command::TrimHistory(trim), Instant::now() + LIMIT).await {
            Ok(reply) => {
                tracing::debug!(records = reply.version, "trimmed the history");
                reply.version >= u64::from(AT_ONCE)
            }
            Err(error) => {
                tracing::warn!(%error, "failed to trim the history");
                false
            }
        }
    }
}

/// A detector of jumps in the date.
struct Pace {
    last: (LogTime, Instant),
    since: Instant,
}

impl Pace {
    fn new(date: LogTime) -> Self {
        let now = Instant::now();
        Self { last: (date, now), since: now }
    }

    /// Records the current date, and returns the time since the last jump.
    fn look(&mut self, date: LogTime) -> Duration {
        let (last, at) = self.last;
        let passed = u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX);
        let now = Instant::now();
        if last.0.saturating_add(passed).abs_diff(date.0) > SKEW_MS {
            self.since = now;
        }
        self.last = (date, now);
        now - self.since
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_date_that_jumped_counts_for_nothing_at_first() {
        let mut pace = Pace::new(LogTime(1000));
        let mut looks = Vec::new();
        for date in [61_000, 121_010, 999_181_000, 999_241_000, 301_000, 361_000] {
            tokio::time::advance(Duration::from_mins(1)).await;
            looks.push(pace.look(LogTime(date)).as_secs());
        }
        assert_eq!(looks, [60, 120, 0, 60, 0, 60]);
    }
}
