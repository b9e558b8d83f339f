//! Parses points in time and durations.
//!
//! [`parse`] reads what a user types. Requests and stored documents allow only the subset that
//! [`rfc3339_ms`] reads, because it means the same on every node and at any time.

use chrono::{DateTime, FixedOffset, SecondsFormat};

/// The reason a time cannot be understood.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidTime {
    #[error("the time has no time zone: add Z for UTC or an offset, as in \"{0} +08:00\"")]
    NoTimeZone(String),
    #[error(
        "expected a time such as \"2026-03-01 14:30 +08:00\", 2026-03-01T06:30:00Z or \"90m ago\""
    )]
    Unknown,
}

/// A time from 1970 on, with the UTC offset in which it was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ZonedTime(DateTime<FixedOffset>);

impl ZonedTime {
    fn new(time: DateTime<FixedOffset>) -> Option<Self> {
        (time.timestamp_millis() >= 0).then_some(Self(time))
    }

    pub fn unix_ms(self) -> u64 {
        self.0.timestamp_millis().unsigned_abs()
    }

    pub fn to_rfc3339(self) -> String {
        self.0.to_rfc3339_opts(SecondsFormat::AutoSi, true)
    }
}

/// Parses a date and time with a time zone, or an age such as `90m ago`.
///
/// # Errors
/// The text is not a time in a supported form.
pub fn parse(text: &str, now_ms: u64) -> Result<ZonedTime, InvalidTime> {
    let text = text.trim();
    let time = match text.strip_suffix("ago") {
        Some(age) => relative(age, now_ms),
        None => absolute(text),
    };
    time.ok_or_else(|| match absolute(&format!("{text}Z")) {
        Some(_) => InvalidTime::NoTimeZone(text.to_owned()),
        None => InvalidTime::Unknown,
    })
}

/// Like [`parse`], for the start of a period, where an age needs no `ago`.
///
/// # Errors
/// The text is not a time in a supported form.
pub fn parse_since(text: &str, now_ms: u64) -> Result<ZonedTime, InvalidTime> {
    relative(text, now_ms).map_or_else(|| parse(text, now_ms), Ok)
}

/// Parses an RFC 3339 time into Unix milliseconds.
pub fn rfc3339_ms(text: &str) -> Option<u64> {
    rfc3339(text).map(ZonedTime::unix_ms)
}

fn rfc3339(text: &str) -> Option<ZonedTime> {
    ZonedTime::new(DateTime::parse_from_rfc3339(text).ok()?)
}

/// Parses a date and time with a UTC offset, `Z` or `UTC`. The seconds are optional. Names such as
/// `CST` are not accepted, because they stand for several offsets.
fn absolute(text: &str) -> Option<ZonedTime> {
    if let Some(time) = rfc3339(text) {
        return Some(time);
    }
    let text = text.to_ascii_uppercase();
    let utc = text.strip_suffix("UTC").or_else(|| text.strip_suffix('Z'));
    let text =
        utc.map_or_else(|| text.clone(), |time| format!("{time}+00:00")).replacen('T', " ", 1);
    let formats = ["%Y-%m-%d %H:%M:%S%.f %#z", "%Y-%m-%d %H:%M %#z"];
    ZonedTime::new(formats.iter().find_map(|format| DateTime::parse_from_str(&text, format).ok())?)
}

fn relative(age: &str, now_ms: u64) -> Option<ZonedTime> {
    let unix_ms = i64::try_from(now_ms.checked_sub(duration_ms(age)?)?).ok()?;
    ZonedTime::new(DateTime::from_timestamp_millis(unix_ms)?.fixed_offset())
}

/// Parses a duration such as `90m`, `1h30m` or `2 hours` into milliseconds.
pub fn duration_ms(text: &str) -> Option<u64> {
    let mut rest = text.trim();
    let mut total = None::<u64>;
    while !rest.is_empty() {
        let (number, after) = rest.split_at_checked(rest.find(|it: char| !it.is_ascii_digit())?)?;
        let end = after.find(|it: char| it.is_ascii_digit()).unwrap_or(after.len());
        let (unit, after) = after.split_at_checked(end)?;
        let unit_ms: u64 = match unit.trim() {
            "ms" => 1,
            "s" | "sec" | "second" | "seconds" => 1000,
            "m" | "min" | "minute" | "minutes" => 60_000,
            "h" | "hour" | "hours" => 3_600_000,
            "d" | "day" | "days" => 86_400_000,
            _ => return None,
        };
        let part = unit_ms.checked_mul(number.parse().ok()?)?;
        rest = after;
        total = Some(total.unwrap_or_default().checked_add(part)?);
    }
    total
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-03-01T06:30:00Z.
    const TIME: u64 = 1_772_346_600_000;

    #[test]
    fn parse_accepts_zoned_times_and_ages() {
        for text in [
            "2026-03-01T06:30:00Z",
            " 2026-03-01T14:30:00+08:00\n",
            "2026-03-01T06:30:00.000+00:00",
            "2026-03-01 06:30:00.000999999999-00:00",
            "2026-03-01T06:29:60Z",
            "2026-03-01t06:30z",
            "2026-03-01 06:30 UTC",
            "2026-03-01 14:30 +08:00",
            "2026-03-01 14:30:00+0800",
            "2026-03-01 01:30 -05",
            "90m ago",
            "1h30m ago",
            "1 hour 30 minutes ago",
        ] {
            let time = parse(text, TIME + 5_400_000).expect(text);
            assert_eq!(time.unix_ms(), TIME, "{text}");
            assert_eq!(rfc3339_ms(&time.to_rfc3339()), Some(TIME), "{text}");
        }
    }

    #[test]
    fn parse_rejects_ambiguous_and_out_of_range_times() {
        for text in ["2026-03-01 14:30", "2026-03-01T14:30:00"] {
            assert_eq!(parse(text, TIME), Err(InvalidTime::NoTimeZone(text.into())));
        }
        for text in [
            "",
            "4711",
            "14:30",
            "2026-03-01",
            "2026-03-01 14:30 CST",
            "1969-12-31T23:59:59Z",
            "90m",
            "ago",
            "9 ago",
            "99999d ago",
        ] {
            assert_eq!(parse(text, TIME), Err(InvalidTime::Unknown), "{text}");
        }
    }

    #[test]
    fn stored_times_are_limited_to_rfc3339() {
        for text in ["2026-03-01 14:30 +08:00", "90m ago"] {
            assert_eq!(rfc3339_ms(text), None, "{text}");
        }
    }
}
