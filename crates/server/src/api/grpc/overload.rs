//! Decides how to answer a request that is rejected temporarily, as by a rate limit.

use std::time::Duration;

/// Nacos's error code for a rate limit, a full capacity or an unavailable node.
pub(super) const OVER_THRESHOLD: u64 = 503;
/// Delay of the response, which keeps clients from retrying in a tight loop. It is as long as the
/// window of the rate limits.
pub const THROTTLE: Duration = Duration::from_secs(1);

/// Returns whether an error code says that a retry can succeed. The others are answers, such as
/// 300 for a missing config and 403 for a denial.
pub(super) const fn is_temporary(code: u64) -> bool {
    // 301 is a connection that has closed, and 500 a node that cannot serve the request now.
    matches!(code, 301 | 500 | OVER_THRESHOLD)
}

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
