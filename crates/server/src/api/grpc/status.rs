//! gRPC status codes. A failed Nacos request gets a normal response, so these codes are only for
//! calls that fail before reaching a handler.

use percent_encoding::{AsciiSet, CONTROLS, percent_encode};

/// Maximum length of a status message in bytes, before encoding.
const MAX_TEXT: usize = 1024;

/// The gRPC status codes in use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum GrpcCode {
    PermissionDenied = 7,
    ResourceExhausted = 8,
    Unimplemented = 12,
    Internal = 13,
    Unavailable = 14,
}

/// The error status of a call that ends without a response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Status {
    pub(super) code: GrpcCode,
    pub(super) message: String,
}

impl Status {
    pub(super) fn new(code: GrpcCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// Encodes the message for `grpc-message`, percent-encoding all but printable ASCII.
    pub(super) fn encoded(&self) -> String {
        const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');
        let bytes = self.message.as_bytes();
        percent_encode(bytes.get(..MAX_TEXT).unwrap_or(bytes), ESCAPED).to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_message_is_encoded_and_truncated() {
        let encoded = |text: &str| Status::new(GrpcCode::Internal, text).encoded();
        assert_eq!(encoded("50% of é\n"), "50%25 of %C3%A9%0A");
        assert_eq!(encoded(&"é".repeat(9000)).len(), 3 * MAX_TEXT);
    }
}
