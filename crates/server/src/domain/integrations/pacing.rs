//! Decides when the next request to a receiver may be sent: backoff, `Retry-After` and rate limits.

use std::collections::HashMap;
use std::time::{Duration, UNIX_EPOCH};

use parking_lot::Mutex;
use tokio::time::Instant;

const MIN_RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_mins(5);
/// The longest `Retry-After` that is honored, so that a wrong value cannot stop a webhook for good.
const MAX_RETRY_AFTER: Duration = Duration::from_hours(1);

/// Returns the delay after this many consecutive failures. The upper bound doubles with each
/// failure, and `jitter` selects a delay between half of it and all of it.
pub(super) fn retry_delay(failures: u32, jitter: u8) -> Duration {
    let factor = 2_u32.saturating_pow(failures.saturating_sub(1));
    let half = MIN_RETRY_DELAY.saturating_mul(factor).min(MAX_RETRY_DELAY) / 2;
    (half + half * u32::from(jitter) / u32::from(u8::MAX)).max(MIN_RETRY_DELAY)
}

/// Returns the delay that a `Retry-After` header requests, or `None` if it is malformed.
pub(super) fn parse_retry_after(value: &str, now_ms: u64) -> Option<Duration> {
    let delay = if !value.is_empty() && value.bytes().all(|it| it.is_ascii_digit()) {
        // Digits fail to parse only if they overflow.
        value.parse().map_or(MAX_RETRY_AFTER, Duration::from_secs)
    } else {
        let date = httpdate::parse_http_date(value).ok()?.duration_since(UNIX_EPOCH).ok()?;
        date.saturating_sub(Duration::from_millis(now_ms))
    };
    Some(delay.min(MAX_RETRY_AFTER))
}

/// The earliest time of the next chat message to each endpoint. A rate limit belongs to the bot, so
/// the webhooks of one endpoint share it.
#[derive(Default)]
pub(super) struct EndpointPacer(Mutex<HashMap<String, Instant>>);

impl EndpointPacer {
    /// Reserves an endpoint's next free `interval`, and returns its start. Webhooks thus take turns.
    pub(super) fn reserve(&self, name: &str, interval: Duration) -> Instant {
        let now = Instant::now();
        let mut reserved = self.0.lock();
        reserved.retain(|_, until| *until > now);
        let until = reserved.entry(name.to_owned()).or_insert(now);
        std::mem::replace(until, *until + interval)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_delay_grows_from_one_second_to_five_minutes() {
        let range = |failures| [0, u8::MAX].map(|jitter| retry_delay(failures, jitter).as_secs());
        let expected = [[1, 1], [1, 2], [4, 8], [150, 300], [150, 300]];
        assert_eq!([1, 2, 4, 10, u32::MAX].map(range), expected);
    }

    #[test]
    fn retry_after_accepts_seconds_and_dates_up_to_one_hour() {
        // Tue, 14 Nov 2023 22:13:20 GMT
        let now_ms = 1_700_000_000_000;
        for (value, seconds) in [
            ("60", Some(60)),
            ("86400", Some(3600)),
            ("99999999999999999999999", Some(3600)),
            ("Tue, 14 Nov 2023 22:15:20 GMT", Some(120)),
            ("Tuesday, 14-Nov-23 22:15:20 GMT", Some(120)),
            ("Tue Nov 14 22:15:20 2023", Some(120)),
            ("Mon, 13 Nov 2023 22:15:20 GMT", Some(0)),
            ("Fri, 31 Dec 9999 23:59:59 GMT", Some(3600)),
            ("Sat, 01 Jan 10000 00:00:00 GMT", None),
            ("Wed, 31 Dec 1969 23:59:59 GMT", None),
            ("", None),
            ("-1", None),
            ("soon", None),
        ] {
            let expected = seconds.map(Duration::from_secs);
            assert_eq!(parse_retry_after(value, now_ms), expected, "{value}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn pacer_spaces_messages_per_endpoint() {
        let pacer = EndpointPacer::default();
        let interval = Duration::from_secs(3);
        let wait = |name| (pacer.reserve(name, interval) - Instant::now()).as_secs();
        assert_eq!(["a", "b", "a", "a"].map(wait), [0, 0, 3, 6]);
        tokio::time::advance(4 * interval).await;
        assert_eq!(wait("a"), 0);
    }
}
