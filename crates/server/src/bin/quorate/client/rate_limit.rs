//! Waits and sends a request again while the server limits the request rate.

use std::sync::Once;
use std::time::Duration;

use anyhow::Result;

use super::{ApiClient, ApiResponse, OutgoingRequest};
use crate::terminal::output::print_error;

/// Maximum total time that one request waits for a rate limit.
const MAX_RATE_LIMIT_WAIT: Duration = Duration::from_secs(60);

/// Minimum time between two attempts. It is the window in which a node counts requests.
const MIN_DELAY: Duration = Duration::from_secs(1);

impl ApiClient {
    /// Sends a request, and repeats it after each rejection by a rate limit. That is safe for a write,
    /// because a node applies the limit before it runs a handler. Returns the last rejection if the
    /// wait would exceed [`MAX_RATE_LIMIT_WAIT`].
    pub(super) async fn send_within_rate_limit(
        &self,
        outgoing: &OutgoingRequest<'_>,
    ) -> Result<ApiResponse> {
        static NOTE: Once = Once::new();
        let mut waited = Duration::ZERO;
        loop {
            let response = self.send_with_failover(outgoing).await?;
            let Some(delay) = next_delay(&response, waited) else { return Ok(response) };
            NOTE.call_once(|| print_error("note: waiting for the server's request rate limit"));
            tokio::time::sleep(delay).await;
            waited += delay;
        }
    }
}

/// Returns the time to wait before the next attempt, or `None` if the response is final. A quota also
/// has the status 429, but never a `Retry-After` header.
fn next_delay(response: &ApiResponse, waited: Duration) -> Option<Duration> {
    let is_limited =
        response.status == 429 && response.error_code.as_deref() == Some("rate_limited");
    let delay = response.retry_after.filter(|_| is_limited)?.max(MIN_DELAY);
    (waited.saturating_add(delay) <= MAX_RATE_LIMIT_WAIT).then_some(delay)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delay(status: u16, code: &str, retry_after: Option<u64>, waited: u64) -> Option<u64> {
        let response = ApiResponse {
            status,
            error_code: Some(code.to_owned()),
            retry_after: retry_after.map(Duration::from_secs),
            ..ApiResponse::default()
        };
        next_delay(&response, Duration::from_secs(waited)).map(|it| it.as_secs())
    }

    #[test]
    fn only_a_rate_limit_is_retried() {
        assert_eq!(delay(429, "rate_limited", Some(3), 0), Some(3));
        assert_eq!(delay(429, "rate_limited", None, 0), None);
        assert_eq!(delay(429, "quota_exceeded", Some(1), 0), None);
        assert_eq!(delay(503, "outcome_unknown", Some(1), 0), None);
        assert_eq!(delay(403, "invalid_credentials", Some(1), 0), None);
    }

    #[test]
    fn wait_is_bounded_whatever_the_server_requests() {
        assert_eq!(delay(429, "rate_limited", Some(0), 59), Some(1));
        assert_eq!(delay(429, "rate_limited", Some(0), 60), None);
        assert_eq!(delay(429, "rate_limited", Some(u64::MAX), 1), None);
    }
}
