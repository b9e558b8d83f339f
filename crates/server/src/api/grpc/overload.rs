//! Decides how to answer a request that a rate limit or a full capacity rejects.

use std::time::Duration;

/// Nacos's error code for such a rejection.
pub(super) const OVER_THRESHOLD: u64 = 503;
/// Delay of the response, which keeps clients from retrying in a tight loop. It is as long as the
/// window of the rate limits.
pub const THROTTLE: Duration = Duration::from_secs(1);

/// The type of the response to a rejected request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RejectionFormat {
    /// The request's own response type, with an error code.
    Typed,
    /// The generic `ErrorResponse`.
    Generic,
}

/// Returns the format for naming requests. The Go SDK repeats a request after an `ErrorResponse`. It takes a
/// typed one as final, and would neither register nor subscribe again until its next reconnect.
#[must_use]
pub const fn naming_rejection() -> RejectionFormat {
    RejectionFormat::Generic
}
