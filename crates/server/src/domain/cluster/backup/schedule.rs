//! Decides when the next backup is due, and when backups are overdue. Times are Unix times in
//! milliseconds.

use std::time::Duration;

use quorate_core::time::to_millis;
use quorate_raft::node::alarms::Alarm;

use super::status::BackupStatus;
use crate::codec::date;
use crate::settings::BackupSettings;

/// Delay after the first failure. It doubles with each further one.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(5);
const MAX_RETRY_DELAY: Duration = Duration::from_mins(15);
/// A recorded time that is further in the future than this came from a wrong clock.
const MAX_CLOCK_SKEW_MS: u64 = 60_000;
/// Time allowed for an election in addition to two intervals. It matters only for short intervals.
const OVERDUE_MARGIN: Duration = Duration::from_secs(5);
/// Time that a starting cluster has to catch up on a backup that became due while it was down.
const STARTUP_GRACE: Duration = Duration::from_mins(5);
/// Failures after which a destination that has never worked raises the alarm.
const FAILURES_BEFORE_ALARM: u32 = 3;

/// Returns the time at which the next attempt is due. It is at most `now` if one is due.
pub(crate) fn next_run(status: &BackupStatus, settings: &BackupSettings, now: u64) -> u64 {
    let (since, delay) = match &status.last_failure {
        // Count from the start of the attempt, so that its duration does not shift the schedule.
        None => (status.attempt.time, settings.interval),
        Some(failure) => {
            let factor = 2_u32.saturating_pow(status.consecutive_failures.saturating_sub(1));
            let delay = MIN_RETRY_DELAY.saturating_mul(factor).min(MAX_RETRY_DELAY);
            (failure.time, delay.min(settings.interval))
        }
    };
    let is_due_now = status.is_requested
        || status.attempt.destination != settings.location.url("")
        || since > now.saturating_add(MAX_CLOCK_SKEW_MS);
    if is_due_now { now } else { since.saturating_add(to_millis(delay)) }
}

/// Returns the alarm if no backup has succeeded for two intervals. `uptime` is that of this node.
///
/// The alarm names neither the destination nor the error, because health probes show it to anonymous
/// callers.
pub(super) fn alarm(
    status: &BackupStatus,
    settings: &BackupSettings,
    now: u64,
    uptime: Duration,
) -> Option<Alarm> {
    let limit = settings.interval * 2 + OVERDUE_MARGIN;
    let keeps_failing = status.consecutive_failures >= FAILURES_BEFORE_ALARM;
    let condition = match &status.last_success {
        Some(last) => {
            let has_had_time = keeps_failing || uptime >= limit.min(STARTUP_GRACE);
            let is_overdue = has_had_time && now.saturating_sub(last.time) > to_millis(limit);
            is_overdue.then(|| format!("the last one succeeded at {}", date::iso8601(last.time)))?
        }
        None => (keeps_failing || uptime > limit).then(|| "none has succeeded yet".to_owned())?,
    };
    let remedy = if status.last_failure.is_some() {
        "run `quorate backup ls` to see the error"
    } else {
        "check that the cluster has a leader, and that every voter runs this release and has \
         backup_url set"
    };
    Some(Alarm {
        condition: format!("scheduled backups are overdue ({condition})"),
        remedy: remedy.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::super::status::{BackupAttempt, FailedBackup, VerifiedBackup};
    use super::*;
    use crate::platform::backup_storage::location::StorageLocation;
    use crate::platform::backup_storage::s3_options::S3Options;

    const HOUR: u64 = 3_600_000;
    const START: u64 = 100 * HOUR;

    fn settings(url: &str) -> BackupSettings {
        BackupSettings {
            location: StorageLocation::parse(url).unwrap(),
            s3: S3Options::default(),
            interval: Duration::from_hours(1),
            keep: 1,
            keep_daily: 0,
            allows_plaintext: false,
        }
    }

    fn attempt(revision: u64) -> BackupAttempt {
        BackupAttempt { time: START, revision, destination: "file:///a".to_owned() }
    }

    fn succeeded() -> BackupStatus {
        let mut status = BackupStatus::default();
        status.add_success(&attempt(1), &VerifiedBackup { time: START, ..Default::default() });
        status
    }

    fn with_failures(mut status: BackupStatus, count: u64) -> BackupStatus {
        for revision in 0..count {
            let failure = FailedBackup { time: START, ..Default::default() };
            status.add_failure(&attempt(2 + revision), &failure);
        }
        status
    }

    #[test]
    fn next_run_follows_interval_unless_due_now() {
        let same = settings("/a");
        let now = START + 7;
        assert_eq!(next_run(&succeeded(), &same, now), START + HOUR);
        assert_eq!(next_run(&BackupStatus::default(), &same, now), now);
        assert_eq!(next_run(&succeeded(), &settings("/b"), now), now, "new destination");
        assert_eq!(next_run(&succeeded(), &same, HOUR), HOUR, "the clock was set back");
        let mut requested = succeeded();
        requested.is_requested = true;
        assert_eq!(next_run(&requested, &same, now), now);
    }

    #[test]
    fn next_run_backs_off_after_failures() {
        for (failures, seconds) in [(1, 5), (2, 10), (5, 80), (9, 900), (200, 900)] {
            let next = next_run(&with_failures(succeeded(), failures), &settings("/a"), START);
            assert_eq!(next, START + seconds * 1000, "{failures}");
        }
    }

    #[test]
    fn alarm_needs_two_missed_intervals_or_unusable_destination() {
        let long = Duration::from_hours(9);
        let short = Duration::from_secs(20);
        let never = BackupStatus::default;
        for (status, hours, uptime, is_raised) in [
            (with_failures(succeeded(), 9), 2, long, false),
            (succeeded(), 3, long, true),
            (succeeded(), 3, short, false),
            (with_failures(succeeded(), 3), 3, short, true),
            (never(), 0, short, false),
            (never(), 0, long, true),
            (with_failures(never(), 2), 0, short, false),
            (with_failures(never(), 3), 0, short, true),
        ] {
            let raised = alarm(&status, &settings("/a"), START + hours * HOUR, uptime);
            assert_eq!(raised.is_some(), is_raised, "{status:?} {hours} {uptime:?}");
        }
    }
}
