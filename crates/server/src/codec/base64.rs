//! Base64 encoding and lenient decoding.

use base64::engine::general_purpose::{GeneralPurpose, NO_PAD, STANDARD, URL_SAFE_NO_PAD};
use base64::{Engine as _, alphabet};

const LENIENT: GeneralPurpose =
    GeneralPurpose::new(&alphabet::STANDARD, NO_PAD.with_decode_allow_trailing_bits(true));

/// Decodes Base64 with any amount of padding, ignoring leftover bits. Returns `None` for a character
/// outside the alphabet.
pub fn decode(text: &str) -> Option<Vec<u8>> {
    let text = text.trim().trim_end_matches('=');
    if text.len() % 4 != 1 {
        return LENIENT.decode(text).ok();
    }
    // The library rejects a last character that completes no byte, but a Nacos token key may have
    // any length. Complete the byte, and then discard it.
    let mut bytes = LENIENT.decode(format!("{text}A")).ok()?;
    bytes.pop();
    Some(bytes)
}

/// Encodes bytes as padded Base64.
pub fn encode(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

/// Encodes bytes as URL-safe Base64 without padding (RFC 4648 §5).
pub(crate) fn encode_url_safe(bytes: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decoding_ignores_padding_and_leftover_bits() {
        for (text, plain) in
            [("Zg", "f"), (" Zg=\n", "f"), ("Zh====", "f"), ("Zm9v/", "foo"), ("Z", "")]
        {
            assert_eq!(decode(text).as_deref(), Some(plain.as_bytes()), "{text}");
        }
        for invalid in ["Zm9v!", "Zg==Zg", "Zm8=A", "Zm 9v", "-_", "é"] {
            assert_eq!(decode(invalid), None, "{invalid}");
        }
    }

    /// Uses the test vectors in section 10 of RFC 4648 (Base64), and the start of the example in
    /// appendix B of RFC 7636 (PKCE).
    #[test]
    fn encoding_matches_rfc_vectors() {
        for (plain, text) in [
            ("", ""),
            ("f", "Zg=="),
            ("fo", "Zm8="),
            ("foo", "Zm9v"),
            ("foob", "Zm9vYg=="),
            ("fooba", "Zm9vYmE="),
            ("foobar", "Zm9vYmFy"),
        ] {
            assert_eq!(encode(plain.as_bytes()), text);
            assert_eq!(decode(text).as_deref(), Some(plain.as_bytes()));
        }
        let bytes = [116, 24, 223, 180, 151, 153, 224, 37, 79, 250, 96, 125, 216, 173, 187, 186];
        assert_eq!(encode_url_safe(&bytes), "dBjftJeZ4CVP-mB92K27ug");
    }
}
