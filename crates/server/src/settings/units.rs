//! Parses sizes such as `64MiB`, durations such as `100ms`, counts, booleans and lists.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::error::ValueError;
use crate::codec::time;

const KIB: u64 = 1024;
const MIB: u64 = 1024 * KIB;
const GIB: u64 = 1024 * MIB;

/// Parses a size in bytes: an integer with an optional unit `B`, `KiB`, `MiB` or `GiB`.
///
/// # Errors
/// The value is malformed or outside `allowed`.
pub(crate) fn size_bytes(text: &str, allowed: &RangeInclusive<u64>) -> Result<u64, ValueError> {
    let invalid = || {
        let min = format_size(*allowed.start());
        let max = format_size(*allowed.end());
        ValueError::Size { text: text.to_owned(), min, max }
    };
    let (number, unit) = number_and_unit(text).ok_or_else(invalid)?;
    let factor = match unit {
        "" | "B" => 1,
        "KiB" => KIB,
        "MiB" => MIB,
        "GiB" => GIB,
        _ => return Err(invalid()),
    };
    number.checked_mul(factor).filter(|bytes| allowed.contains(bytes)).ok_or_else(invalid)
}

/// Parses a duration such as `100ms` or `1h30m`. A number without a unit is in seconds.
///
/// # Errors
/// The value is malformed or outside `allowed`.
pub fn duration(text: &str, allowed: &RangeInclusive<Duration>) -> Result<Duration, ValueError> {
    let invalid = || {
        let min = format_duration(*allowed.start());
        let max = format_duration(*allowed.end());
        ValueError::Duration { text: text.to_owned(), min, max }
    };
    let milliseconds = match number_and_unit(text) {
        Some((seconds, "")) => seconds.checked_mul(1000),
        _ => time::duration_ms(text),
    };
    milliseconds.map(Duration::from_millis).filter(|it| allowed.contains(it)).ok_or_else(invalid)
}

/// Returns whether a duration has at most one unit, which a stored policy requires.
pub(crate) fn has_single_unit(duration: &str) -> bool {
    matches!(number_and_unit(duration), Some((_, "" | "ms" | "s" | "m" | "h" | "d")))
}

/// Parses an integer within `allowed`.
///
/// # Errors
/// The value is malformed or outside `allowed`.
pub(crate) fn count(text: &str, allowed: &RangeInclusive<usize>) -> Result<usize, ValueError> {
    let invalid =
        || ValueError::Count { text: text.to_owned(), min: *allowed.start(), max: *allowed.end() };
    let (number, unit) = number_and_unit(text).ok_or_else(invalid)?;
    let number = usize::try_from(number).ok().filter(|_| unit.is_empty());
    number.filter(|it| allowed.contains(it)).ok_or_else(invalid)
}

/// Parses `true`, `false`, `1` or `0`.
///
/// # Errors
/// The value is none of these.
pub(crate) fn parse_bool(text: &str) -> Result<bool, ValueError> {
    match text.trim() {
        "true" | "1" => Ok(true),
        "false" | "0" => Ok(false),
        _ => Err(ValueError::unexpected(text, "true or false")),
    }
}

/// Splits a list whose items are separated by commas or whitespace.
pub(super) fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').flat_map(str::split_whitespace)
}

fn number_and_unit(text: &str) -> Option<(u64, &str)> {
    let text = text.trim();
    let end = text.find(|character: char| !character.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at_checked(end)?;
    Some((number.parse().ok()?, unit.trim_start()))
}

fn format_size(bytes: u64) -> String {
    for (factor, unit) in [(GIB, "GiB"), (MIB, "MiB"), (KIB, "KiB")] {
        if bytes >= factor && bytes.is_multiple_of(factor) {
            return format!("{}{unit}", bytes / factor);
        }
    }
    format!("{bytes}B")
}

/// Formats a duration in the largest unit that divides it, such as `5m`.
pub fn format_duration(duration: Duration) -> String {
    let milliseconds = duration.as_millis();
    for (factor, unit) in [(3_600_000, "h"), (60_000, "m"), (1000, "s")] {
        if milliseconds >= factor && milliseconds.is_multiple_of(factor) {
            return format!("{}{unit}", milliseconds / factor);
        }
    }
    format!("{milliseconds}ms")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_parses_units_within_range() {
        let read = |text| size_bytes(text, &(KIB..=2 * GIB));
        assert_eq!(read("1024"), Ok(1024));
        assert_eq!(read("2048B"), Ok(2048));
        assert_eq!(read("64 MiB"), Ok(64 * MIB));
        assert_eq!(read("2GiB"), Ok(2 * GIB));
        for invalid in
            ["", "1", "3GiB", "64MB", "64mib", "-1", "1.5MiB", "MiB", "99999999999999GiB", "é"]
        {
            let expected =
                format!("{invalid:?}: expected a size from 1KiB to 2GiB, such as 512KiB or 64MiB");
            assert_eq!(read(invalid).unwrap_err().to_string(), expected);
        }
    }

    #[test]
    fn duration_parses_units_within_range() {
        let read = |text| duration(text, &(Duration::from_millis(5)..=Duration::from_hours(1)));
        assert_eq!(read("5"), Ok(Duration::from_secs(5)));
        assert_eq!(read("100ms"), Ok(Duration::from_millis(100)));
        assert_eq!(read("5s"), Ok(Duration::from_secs(5)));
        assert_eq!(read("1m30s"), Ok(Duration::from_secs(90)));
        assert_eq!(read("2m"), Ok(Duration::from_mins(2)));
        assert_eq!(read("1h"), Ok(Duration::from_hours(1)));
        for invalid in
            ["", "4ms", "61m", "1m30", "1h1s", "1.5s", "s", "-1s", "18446744073709551615h"]
        {
            let expected = format!(
                "{invalid:?}: expected a duration from 5ms to 1h, with units (ms, s, m, h or d)"
            );
            assert_eq!(read(invalid).unwrap_err().to_string(), expected);
        }
    }

    #[test]
    fn counts_and_booleans_reject_invalid_values() {
        assert_eq!(count("7", &(0..=7)), Ok(7));
        for invalid in ["8", "", "-1", "7s"] {
            let expected = format!("{invalid:?}: expected an integer from 0 to 7");
            assert_eq!(count(invalid, &(0..=7)).unwrap_err().to_string(), expected);
        }
        assert_eq!((parse_bool("true"), parse_bool("1")), (Ok(true), Ok(true)));
        assert_eq!((parse_bool("false"), parse_bool("0")), (Ok(false), Ok(false)));
        assert_eq!(parse_bool("yes").unwrap_err().to_string(), "\"yes\": expected true or false");
    }
}
