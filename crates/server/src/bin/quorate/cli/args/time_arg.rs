//! The value of every flag that takes a point in time.

use quorate::codec::time::{self, InvalidTime, ZonedTime};
use quorate::platform::clock;

/// Converts the value to Unix milliseconds.
pub(in crate::cli) fn unix_ms(text: &str) -> Result<u64, InvalidTime> {
    time::parse(text, clock::unix_ms()).map(ZonedTime::unix_ms)
}

/// Converts the value to RFC 3339. A value in that format keeps its spelling.
pub(in crate::cli) fn rfc3339(text: &str) -> Result<String, InvalidTime> {
    match time::rfc3339_ms(text) {
        Some(_) => Ok(text.to_owned()),
        None => time::parse(text, clock::unix_ms()).map(ZonedTime::to_rfc3339),
    }
}

/// Checks an age or a time. It is sent as written, so that the server's clock measures an age.
pub(in crate::cli) fn since(text: &str) -> Result<String, InvalidTime> {
    time::parse_since(text, clock::unix_ms()).map(|_| text.to_owned())
}
