//! Freeze windows: dated or weekly periods in which a policy blocks changes.

use std::ops::Range;

use chrono::Weekday;

use super::ended_periods::FreezePeriod;
use crate::domain::operation::policy_violation::ActiveFreeze;

const MINUTE_MS: u64 = 60_000;
const DAY_MINUTES: u64 = 24 * 60;
const WEEK_MS: u64 = 7 * DAY_MINUTES * MINUTE_MS;
/// The time from Monday 00:00 to the Unix epoch, which was a Thursday.
const EPOCH_IN_WEEK_MS: u64 = 3 * DAY_MINUTES * MINUTE_MS;
/// Maximum number of adjoining windows that are merged. Weekly windows can cover all time.
const MAX_MERGED_WINDOWS: usize = 200;

/// A freeze in a policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Freeze {
    pub window: FreezeWindow,
    pub(crate) reason: String,
}

/// The time that a freeze covers. It includes the start and excludes the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FreezeWindow {
    /// One period, in Unix milliseconds.
    Dated { from_ms: u64, until_ms: u64 },
    /// A period in every week. It starts `start_ms` after Monday 00:00 UTC.
    Weekly { start_ms: u64, length_ms: u64 },
}

impl FreezeWindow {
    /// Parses a weekly window such as `Fri 18:00-Mon 08:00`, in a time zone that is `offset_minutes`
    /// ahead of UTC. Returns `None` if the text is malformed or the window is empty.
    pub(super) fn parse_weekly(text: &str, offset_minutes: i64) -> Option<Self> {
        let (start, end) = text.split_once('-')?;
        let start = time_in_week_ms(start)?;
        let end = time_in_week_ms(end)?;
        let length_ms = (end + WEEK_MS - start) % WEEK_MS;
        let start_ms = (start + WEEK_MS).checked_add_signed(-offset_minutes * 60_000)? % WEEK_MS;
        (length_ms > 0).then_some(Self::Weekly { start_ms, length_ms })
    }

    /// Returns the end of the window if it covers `now_ms`.
    fn end_after(self, now_ms: u64) -> Option<u64> {
        match self {
            Self::Dated { from_ms, until_ms } => {
                (from_ms..until_ms).contains(&now_ms).then_some(until_ms)
            }
            Self::Weekly { start_ms, length_ms } => {
                let elapsed = (now_ms % WEEK_MS + EPOCH_IN_WEEK_MS + WEEK_MS - start_ms) % WEEK_MS;
                (elapsed < length_ms).then(|| now_ms.saturating_add(length_ms - elapsed))
            }
        }
    }

    /// Returns the period of a weekly window that covers `now_ms`.
    pub(crate) fn period_at(self, now_ms: u64) -> Option<FreezePeriod> {
        let Self::Weekly { length_ms, .. } = self else { return None };
        let until = self.end_after(now_ms)?;
        Some(FreezePeriod { from: until.saturating_sub(length_ms), until })
    }

    /// Returns whether this is a weekly window whose period at `now_ms` is one of `ended`.
    pub(super) fn is_ended(self, ended: &[FreezePeriod], now_ms: u64) -> bool {
        self.period_at(now_ms).is_some_and(|period| ended.contains(&period))
    }

    /// Returns the rest of a dated window, or of a weekly window that is in effect.
    pub(super) fn remaining(self, now_ms: u64) -> Option<Range<u64>> {
        let start = match self {
            Self::Dated { from_ms, .. } => from_ms.max(now_ms),
            Self::Weekly { .. } => now_ms,
        };
        Some(start..self.end_after(start)?)
    }

    /// Returns whether the window is in effect at `now_ms`.
    pub fn covers(self, now_ms: u64) -> bool {
        self.end_after(now_ms).is_some()
    }

    /// Returns whether the window will never be in effect again.
    pub const fn is_over(self, now_ms: u64) -> bool {
        matches!(self, Self::Dated { until_ms, .. } if until_ms <= now_ms)
    }
}

/// Returns the freeze in effect at `now_ms`, apart from the `ended` periods. Its end includes
/// overlapping and adjoining freezes.
pub(crate) fn active(
    freezes: &[Freeze],
    ended: &[FreezePeriod],
    now_ms: u64,
) -> Option<ActiveFreeze> {
    let longest_at = |time_ms: u64| {
        let in_force = freezes.iter().filter(|it| !it.window.is_ended(ended, time_ms));
        let covering = in_force.filter_map(|it| Some((it.window.end_after(time_ms)?, it)));
        covering.max_by_key(|(end, _)| *end)
    };
    let (first_end, freeze) = longest_at(now_ms)?;
    let ends = std::iter::successors(Some(first_end), |end| Some(longest_at(*end)?.0));
    let until_ms = ends.take(MAX_MERGED_WINDOWS).last()?;
    Some(ActiveFreeze { reason: freeze.reason.clone(), until_ms })
}

/// Parses an offset such as `+08:00` into minutes ahead of UTC.
pub(super) fn parse_utc_offset(text: &str) -> Option<i64> {
    let (sign, time) = text.split_at_checked(1)?;
    let minutes = i64::try_from(minutes_of_day(time).filter(|it| *it <= 14 * 60)?).ok()?;
    match sign {
        "+" => Some(minutes),
        "-" => Some(-minutes),
        _ => None,
    }
}

/// Parses a time such as `Fri 18:00` into milliseconds since Monday 00:00.
fn time_in_week_ms(text: &str) -> Option<u64> {
    let (day, time) = text.trim().split_once(' ')?;
    let day = u64::from(day.parse::<Weekday>().ok()?.num_days_from_monday());
    Some((day * DAY_MINUTES + minutes_of_day(time.trim())?) * MINUTE_MS)
}

/// Parses `HH:MM`, from 00:00 to 24:00.
fn minutes_of_day(text: &str) -> Option<u64> {
    let two_digits = |text: &str| {
        let is_valid = text.len() == 2 && text.bytes().all(|byte| byte.is_ascii_digit());
        text.parse::<u64>().ok().filter(|_| is_valid)
    };
    let (hours, minutes) = text.split_once(':')?;
    let total = two_digits(hours)? * 60 + two_digits(minutes).filter(|it| *it < 60)?;
    (total <= DAY_MINUTES).then_some(total)
}

#[cfg(test)]
mod tests {
    use chrono::DateTime;

    use super::*;

    fn ms(time: &str) -> u64 {
        DateTime::parse_from_rfc3339(time).unwrap().timestamp_millis().try_into().unwrap()
    }

    fn weekly(text: &str, offset: &str) -> Freeze {
        let window = FreezeWindow::parse_weekly(text, parse_utc_offset(offset).unwrap()).unwrap();
        Freeze { window, reason: text.to_owned() }
    }

    fn until(freezes: &[Freeze], now: &str) -> Option<u64> {
        active(freezes, &[], ms(now)).map(|it| it.until_ms)
    }

    /// 5 February 2027 is a Friday.
    #[test]
    fn weekly_window_includes_start_and_excludes_end_in_its_offset() {
        for offset in ["+08:00", "-09:30", "+00:00", "+14:00"] {
            let freezes = [weekly("Fri 18:00-Mon 08:00", offset)];
            let end = Some(ms(&format!("2027-02-08T08:00:00{offset}")));
            for (now, expected) in [
                ("05T17:59:59.999", None),
                ("05T18:00:00", end),
                ("07T23:59:59", end),
                ("08T07:59:59.999", end),
                ("08T08:00:00", None),
                ("10T12:00:00", None),
            ] {
                assert_eq!(until(&freezes, &format!("2027-02-{now}{offset}")), expected, "{now}");
            }
        }
        let weekend = [weekly("saturday 00:00 - Sun 24:00", "+00:00")];
        assert_eq!(until(&weekend, "2027-02-06T00:00:00Z"), Some(ms("2027-02-08T00:00:00Z")));
    }

    #[test]
    fn adjoining_windows_are_merged() {
        let from_ms = ms("2027-02-08T08:00:00Z");
        let until_ms = ms("2027-02-10T00:00:00Z");
        let holiday =
            Freeze { window: FreezeWindow::Dated { from_ms, until_ms }, reason: "x".to_owned() };
        let freezes = [holiday, weekly("Fri 18:00-Mon 08:00", "+00:00")];
        let found = active(&freezes, &[], ms("2027-02-06T00:00:00Z")).unwrap();
        assert_eq!((&*found.reason, found.until_ms), ("Fri 18:00-Mon 08:00", until_ms));
        assert_eq!(active(&freezes, &[], until_ms), None);
        let always = ["Mon 00:00-Thu 00:00", "Thu 00:00-Mon 00:00"].map(|it| weekly(it, "+00:00"));
        assert!(until(&always, "2027-02-06T00:00:00Z") > Some(ms("2028-02-06T00:00:00Z")));
    }

    #[test]
    fn ended_period_exempts_only_its_own_week_and_window() {
        let weekend = weekly("Fri 18:00-Mon 08:00", "+00:00");
        let ended = [weekend.window.period_at(ms("2027-02-05T20:00:00Z")).unwrap()];
        let freezes = [weekend, weekly("Sun 02:00-Sun 04:00", "+00:00")];
        for (now, expected) in [
            ("05T20:00", None),
            ("07T03:00", Some("07T04:00")),
            ("08T07:59", None),
            ("12T18:00", Some("15T08:00")),
        ] {
            let time = |text: &str| ms(&format!("2027-02-{text}:00Z"));
            let found = active(&freezes, &ended, time(now)).map(|it| it.until_ms);
            assert_eq!(found, expected.map(time), "{now}");
        }
        let extended = [weekly("Fri 18:00-Mon 09:00", "+00:00")];
        assert!(active(&extended, &ended, ms("2027-02-06T00:00:00Z")).is_some());
    }

    #[test]
    fn malformed_windows_and_offsets_are_rejected() {
        for text in [
            "",
            "Fri 18:00",
            "Fri-Mon",
            "Fri 18:00-Fri 18:00",
            "Mon 00:00-Sun 24:00",
            "Fri 24:01-Mon 08:00",
            "Fri 18:60-Mon 08:00",
            "Fri +8:00-Mon 08:00",
            "周五 18:00-周一 08:00",
        ] {
            assert_eq!(FreezeWindow::parse_weekly(text, 0), None, "{text}");
        }
        for text in ["", "08:00", "+8", "+15:00", "UTC", "−08:00"] {
            assert_eq!(parse_utc_offset(text), None, "{text}");
        }
    }
}
