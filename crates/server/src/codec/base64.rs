//! Base64 encoding and lenient decoding.

const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/// Decodes Base64 with or without padding, ignoring leftover bits. Returns `None` for a character
/// outside the alphabet.
pub(crate) fn decode(text: &str) -> Option<Vec<u8>> {
    let (mut bytes, mut bits, mut count) = (Vec::new(), 0_u32, 0);
    for character in text.trim().trim_end_matches('=').bytes() {
        let value = ALPHABET.iter().position(|known| *known == character)?;
        bits = bits << 6 | u32::try_from(value).ok()?;
        count += 6;
        if count >= 8 {
            count -= 8;
            bytes.push(u8::try_from(bits >> count & 0xff).ok()?);
        }
    }
    Some(bytes)
}

/// Encodes bytes as padded Base64.
pub(crate) fn encode(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len().div_ceil(3) * 4);
    for part in bytes.chunks(3) {
        let bits = (0..3)
            .fold(0, |bits, at| bits << 8 | usize::from(part.get(at).copied().unwrap_or_default()));
        let letters = (0..4).map(|at| ALPHABET.get(bits >> (18 - 6 * at) & 63).copied());
        text.extend(letters.take(part.len() + 1).flatten().map(char::from));
        text.extend(std::iter::repeat_n('=', 3 - part.len()));
    }
    text
}

/// Encodes bytes as URL-safe Base64 without padding (RFC 4648 §5).
pub(crate) fn encode_url_safe(bytes: &[u8]) -> String {
    encode(bytes).trim_end_matches('=').replace('+', "-").replace('/', "_")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// RFC 4648 §10, and the example of RFC 7636 B.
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
