//! The failures of a delivery, and the reaction to each.

use std::time::Duration;

use hyper::StatusCode;

use super::chat_response::{ChatError, ChatErrorKind};
use super::error::OutboundError;
use super::webhook_api::DeliveryCause;

/// The delay after a chat service's rate limit error without `Retry-After`. The limits are per minute.
const RATE_LIMIT_DELAY: Duration = Duration::from_mins(1);

/// The reason an event was not delivered.
#[derive(Debug, thiserror::Error)]
pub(super) enum DeliveryError {
    #[error(transparent)]
    Outbound(#[from] OutboundError),
    #[error("the receiver responded with status {}", .status.as_u16())]
    Status { status: StatusCode, retry_after: Option<Duration> },
    #[error("{error}")]
    Chat { error: ChatError, retry_after: Option<Duration> },
}

/// The reaction to a failed delivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DeliveryRecovery {
    /// Sends the event again, after the backoff and at least this delay.
    Retry(Duration),
    /// Continues with the next event.
    Discard,
    /// Keeps the event until the webhook is resumed.
    Disable,
}

impl DeliveryError {
    pub(super) fn to_cause(&self) -> DeliveryCause {
        let (code, response) = match self {
            Self::Outbound(error) => (error.code(), None),
            Self::Status { status, .. } => ("status", Some(status.as_u16().to_string())),
            Self::Chat { error, .. } => {
                let code = match error.kind {
                    ChatErrorKind::Temporary => "chat_unavailable",
                    ChatErrorKind::RateLimit => "chat_rate_limit",
                    ChatErrorKind::Message => "chat_message",
                    ChatErrorKind::Bot => "chat_bot",
                    ChatErrorKind::Unknown => "chat_unexpected",
                };
                (code, Some(error.response.clone()))
            }
        };
        DeliveryCause { code: code.to_owned(), response }
    }

    pub(super) fn recovery(&self) -> DeliveryRecovery {
        use DeliveryRecovery::{Disable, Discard, Retry};
        match self {
            Self::Outbound(_) => Retry(Duration::ZERO),
            Self::Status { status: StatusCode::GONE, .. } => Disable,
            Self::Status { retry_after, .. } => Retry(retry_after.unwrap_or_default()),
            Self::Chat { error, retry_after } => match error.kind {
                ChatErrorKind::Message => Discard,
                ChatErrorKind::Bot => Disable,
                ChatErrorKind::RateLimit => Retry(retry_after.unwrap_or(RATE_LIMIT_DELAY)),
                // The services have rate limits with undocumented codes.
                ChatErrorKind::Temporary | ChatErrorKind::Unknown => {
                    Retry(retry_after.unwrap_or_default())
                }
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::integrations::chat::ChatService;
    use crate::domain::integrations::chat_response::check_chat_response;

    fn chat_error(status: StatusCode, body: &str, retry_after: Option<Duration>) -> DeliveryError {
        let error = check_chat_response(ChatService::WeCom, status, body.as_bytes()).unwrap_err();
        DeliveryError::Chat { error, retry_after }
    }

    #[test]
    fn unknown_errors_are_retried() {
        let retry = DeliveryRecovery::Retry(Duration::ZERO);
        assert_eq!(chat_error(StatusCode::OK, r#"{"errcode":7}"#, None).recovery(), retry);
        assert_eq!(chat_error(StatusCode::BAD_GATEWAY, "", None).recovery(), retry);
        let standard = DeliveryError::Status { status: StatusCode::BAD_REQUEST, retry_after: None };
        assert_eq!(standard.recovery(), retry);
    }

    #[test]
    fn rate_limit_waits_a_minute_unless_retry_after_is_set() {
        let body = r#"{"errcode":45009}"#;
        let requested = Duration::from_secs(7);
        for (header, delay) in [(None, RATE_LIMIT_DELAY), (Some(requested), requested)] {
            let recovery = chat_error(StatusCode::OK, body, header).recovery();
            assert_eq!(recovery, DeliveryRecovery::Retry(delay));
        }
    }
}
