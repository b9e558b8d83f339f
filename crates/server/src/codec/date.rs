//! Formats Unix times in milliseconds as UTC dates.

/// The calendar fields of a timestamp.
struct Civil {
    year: u64,
    month: u64,
    day: u64,
    weekday: u64,
    second_of_day: u64,
}

/// Converts to the proleptic Gregorian calendar, using 400-year eras that begin in March.
const fn civil(unix_ms: u64) -> Civil {
    let days = unix_ms / 86_400_000;
    let shifted = days + 719_468;
    let (era, day_of_era) = (shifted / 146_097, shifted % 146_097);
    let year_of_era =
        (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let month_from_march = (5 * day_of_year + 2) / 153;
    let (month, carried) =
        if month_from_march < 10 { (month_from_march + 3, 0) } else { (month_from_march - 9, 1) };
    Civil {
        year: era * 400 + year_of_era + carried,
        month,
        day: day_of_year - (153 * month_from_march + 2) / 5 + 1,
        weekday: (days + 4) % 7,
        second_of_day: unix_ms % 86_400_000 / 1000,
    }
}

/// Writes each `(offset, width, value)` into a template. It avoids allocation because every config
/// read formats a date.
fn fill_digits<const N: usize>(mut text: [u8; N], numbers: &[(usize, usize, u64)]) -> [u8; N] {
    for (at, width, number) in numbers {
        let mut number = *number;
        for digit in text.iter_mut().skip(*at).take(*width).rev() {
            *digit = b'0' + u8::try_from(number % 10).unwrap_or_default();
            number /= 10;
        }
    }
    text
}

/// Formats a time for `Last-Modified`: `Tue, 14 Nov 2023 22:13:20 GMT`.
pub(crate) fn rfc1123(unix_ms: u64) -> [u8; 29] {
    const DAYS: &[u8] = b"SunMonTueWedThuFriSat";
    const MONTHS: &[u8] = b"JanFebMarAprMayJunJulAugSepOctNovDec";
    let Civil { year, month, day, weekday, second_of_day } = civil(unix_ms);
    let mut text = *b"___, __ ___ ____ __:__:__ GMT";
    for (at, all, index) in [(0, DAYS, weekday), (8, MONTHS, month - 1)] {
        let name = all.iter().skip(usize::try_from(index).unwrap_or_default() * 3);
        text.iter_mut().skip(at).take(3).zip(name).for_each(|(into, character)| *into = *character);
    }
    let [hour, minute, second] = clock(second_of_day);
    fill_digits(
        text,
        &[(5, 2, day), (12, 4, year), (17, 2, hour), (20, 2, minute), (23, 2, second)],
    )
}

const fn clock(second_of_day: u64) -> [u64; 3] {
    [second_of_day / 3600, second_of_day / 60 % 60, second_of_day % 60]
}

/// Formats a time as in Nacos's JSON: `2023-11-14T22:13:20.123+00:00`.
pub(crate) fn iso8601(unix_ms: u64) -> String {
    let Civil { year, month, day, weekday: _, second_of_day } = civil(unix_ms);
    let [hour, minute, second] = clock(second_of_day);
    let date = [(0, 4, year), (5, 2, month), (8, 2, day)];
    let time = [(11, 2, hour), (14, 2, minute), (17, 2, second), (20, 3, unix_ms % 1000)];
    let text = fill_digits(fill_digits(*b"____-__-__T__:__:__.___+00:00", &date), &time);
    text.iter().copied().map(char::from).collect()
}

/// Formats a time for file names: `20231114221320`.
pub(crate) fn compact(unix_ms: u64) -> String {
    let Civil { year, month, day, weekday: _, second_of_day } = civil(unix_ms);
    let [hour, minute, second] = clock(second_of_day);
    let date = [(0, 4, year), (4, 2, month), (6, 2, day)];
    let time = [(8, 2, hour), (10, 2, minute), (12, 2, second)];
    fill_digits(fill_digits(*b"______________", &date), &time)
        .iter()
        .copied()
        .map(char::from)
        .collect()
}

/// Converts a time to a ZIP timestamp. An out-of-range time becomes the earliest valid one.
pub(crate) fn zip_time(unix_ms: u64) -> zip::DateTime {
    let Civil { year, month, day, weekday: _, second_of_day } = civil(unix_ms);
    let small = |number: u64| u8::try_from(number).unwrap_or_default();
    let [hour, minute, second] = clock(second_of_day);
    zip::DateTime::from_date_and_time(
        u16::try_from(year).unwrap_or_default(),
        small(month),
        small(day),
        small(hour),
        small(minute),
        small(second),
    )
    .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_match_known_timestamps() {
        for (unix_ms, header, json) in [
            (0, "Thu, 01 Jan 1970 00:00:00 GMT", "1970-01-01T00:00:00.000+00:00"),
            (951_782_399_999, "Mon, 28 Feb 2000 23:59:59 GMT", "2000-02-28T23:59:59.999+00:00"),
            (951_782_400_000, "Tue, 29 Feb 2000 00:00:00 GMT", "2000-02-29T00:00:00.000+00:00"),
            (1_700_000_000_123, "Tue, 14 Nov 2023 22:13:20 GMT", "2023-11-14T22:13:20.123+00:00"),
            (1_735_689_599_000, "Tue, 31 Dec 2024 23:59:59 GMT", "2024-12-31T23:59:59.000+00:00"),
            (4_107_542_400_000, "Mon, 01 Mar 2100 00:00:00 GMT", "2100-03-01T00:00:00.000+00:00"),
        ] {
            assert_eq!(rfc1123(unix_ms), header.as_bytes());
            assert_eq!(iso8601(unix_ms), json);
        }
    }
}
