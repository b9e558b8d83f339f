//! How a call ends: well, or with a code of gRPC. Failures of requests are answers like any other;
//! these codes are for calls that do not get as far.

use std::fmt::Write as _;

/// Longest text of a status that is sent.
const MAX_TEXT: usize = 1024;

/// Codes of gRPC, as far as they are used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum GrpcCode {
    PermissionDenied = 7,
    ResourceExhausted = 8,
    Unimplemented = 12,
    Internal = 13,
    Unavailable = 14,
}

/// Why a call ends without an answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Status {
    pub(super) code: GrpcCode,
    pub(super) message: String,
}

impl Status {
    pub(super) fn new(code: GrpcCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// The text as a field of a head may have it: other than printable ASCII in percent-encoding.
    pub(super) fn encoded(&self) -> String {
        let mut text = String::new();
        for byte in self.message.bytes().take(MAX_TEXT) {
            match byte {
                b' '..=b'~' if byte != b'%' => text.push(char::from(byte)),
                // Into memory: it cannot fail.
                _ => drop(write!(text, "%{byte:02X}")),
            }
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_fits_into_a_head() {
        let encoded = |text: &str| Status::new(GrpcCode::Internal, text).encoded();
        assert_eq!(encoded("50% of é\n"), "50%25 of %C3%A9%0A");
        assert_eq!(encoded(&"é".repeat(9000)).len(), 3 * MAX_TEXT);
    }
}
