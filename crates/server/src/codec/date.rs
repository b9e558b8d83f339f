//! Formats Unix times in milliseconds as UTC dates.

use chrono::{DateTime, Datelike, Month, SecondsFormat, Timelike, Utc};

/// The last millisecond of the year 9999. Later times are clamped to it, because all formats have a
/// four-digit year.
const MAX_UNIX_MS: i64 = 253_402_300_799_999;

fn utc(unix_ms: u64) -> DateTime<Utc> {
    let unix_ms = i64::try_from(unix_ms).unwrap_or(i64::MAX).min(MAX_UNIX_MS);
    DateTime::from_timestamp_millis(unix_ms).unwrap_or_default()
}

fn narrow(field: u32) -> u8 {
    u8::try_from(field).unwrap_or_default()
}

/// Returns the last two decimal digits of a number.
fn two_digits(number: u32) -> [u8; 2] {
    [b'0' + narrow(number / 10 % 10), b'0' + narrow(number % 10)]
}

/// Formats a time for `Last-Modified`: `Tue, 14 Nov 2023 22:13:20 GMT`. Every config read calls
/// this, so it avoids `httpdate` and chrono's formatter, which cost at least twice as much.
pub(crate) fn rfc1123(unix_ms: u64) -> [u8; 29] {
    const WEEKDAYS: [&str; 7] = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];
    let time = utc(unix_ms).naive_utc();
    let weekday = WEEKDAYS.get(time.weekday().num_days_from_monday() as usize).unwrap_or(&"");
    let month = Month::try_from(narrow(time.month())).map_or("", |month| month.name());
    let year = time.year().unsigned_abs();
    let mut text = *b"WWW, DD MMM YYYY hh:mm:ss GMT";
    let mut put = |offset: usize, field: &[u8]| {
        if let Some(target) = text.get_mut(offset..offset + field.len()) {
            target.copy_from_slice(field);
        }
    };
    put(0, weekday.as_bytes());
    put(5, &two_digits(time.day()));
    put(8, month.as_bytes().get(..3).unwrap_or_default());
    put(12, &two_digits(year / 100));
    put(14, &two_digits(year));
    put(17, &two_digits(time.hour()));
    put(20, &two_digits(time.minute()));
    put(23, &two_digits(time.second()));
    text
}

/// Formats a time as in Nacos's JSON: `2023-11-14T22:13:20.123+00:00`.
pub fn iso8601(unix_ms: u64) -> String {
    utc(unix_ms).to_rfc3339_opts(SecondsFormat::Millis, false)
}

/// Formats a time as in the release dates of the AI registry: `2023-11-14T22:13:20Z`.
pub fn iso8601_seconds(unix_ms: u64) -> String {
    utc(unix_ms).to_rfc3339_opts(SecondsFormat::Secs, true)
}

/// Formats a time for file names: `20231114221320`.
pub(crate) fn compact(unix_ms: u64) -> String {
    utc(unix_ms).format("%Y%m%d%H%M%S").to_string()
}

/// Converts a time to a ZIP timestamp. An out-of-range time becomes the earliest valid one.
pub fn zip_time(unix_ms: u64) -> zip::DateTime {
    let time = utc(unix_ms);
    zip::DateTime::from_date_and_time(
        u16::try_from(time.year()).unwrap_or_default(),
        narrow(time.month()),
        narrow(time.day()),
        narrow(time.hour()),
        narrow(time.minute()),
        narrow(time.second()),
    )
    .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_times_match_known_timestamp() {
        assert_eq!(compact(1_700_000_000_123), "20231114221320");
        let expected = zip::DateTime::from_date_and_time(2023, 11, 14, 22, 13, 20).unwrap();
        assert_eq!(zip_time(1_700_000_000_123), expected);
        assert_eq!(zip_time(0), zip::DateTime::default());
    }

    #[test]
    fn dates_match_known_timestamps() {
        for (unix_ms, header, json) in [
            (0, "Thu, 01 Jan 1970 00:00:00 GMT", "1970-01-01T00:00:00.000+00:00"),
            (951_782_399_999, "Mon, 28 Feb 2000 23:59:59 GMT", "2000-02-28T23:59:59.999+00:00"),
            (951_782_400_000, "Tue, 29 Feb 2000 00:00:00 GMT", "2000-02-29T00:00:00.000+00:00"),
            (1_700_000_000_123, "Tue, 14 Nov 2023 22:13:20 GMT", "2023-11-14T22:13:20.123+00:00"),
            (1_735_689_599_000, "Tue, 31 Dec 2024 23:59:59 GMT", "2024-12-31T23:59:59.000+00:00"),
            (4_107_542_400_000, "Mon, 01 Mar 2100 00:00:00 GMT", "2100-03-01T00:00:00.000+00:00"),
            (u64::MAX, "Fri, 31 Dec 9999 23:59:59 GMT", "9999-12-31T23:59:59.999+00:00"),
        ] {
            assert_eq!(rfc1123(unix_ms), header.as_bytes());
            assert_eq!(iso8601(unix_ms), json);
        }
    }
}
