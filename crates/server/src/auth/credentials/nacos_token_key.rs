//! The token signing key of a Nacos cluster, in the format of Nacos's settings. It lets migrating
//! clients keep using their tokens. Quorate never signs with it.

use std::collections::BTreeSet;
use std::fmt;
use std::slice::from_ref;

use super::tokens::{self, Claims, SigningKey};
use crate::codec::base64;

/// Minimum key length, as in Nacos.
const MIN_KEY_BYTES: usize = 32;
/// Minimum number of distinct byte values in a key. A key with fewer could be brute-forced.
const MIN_DISTINCT_BYTES: usize = 8;
/// Fragments of the keys published in Nacos's code, settings, examples and documentation. A key
/// that contains one, as written or Base64-decoded, is rejected: anyone could forge tokens with it.
const PUBLISHED_KEYS: &[&str] = &[
    // Nacos's default key up to 2.2.0, in various lengths, and "ThisIsMyCustomSecretKey012345678".
    "SecretKey0",
    "SecretKeyncnc",
    "1234567890asdfghjklz",
    "463hrretwehyerjyjrutkekj356j65474",
    "dPMHMPczVPsIono4LTiMMAQHxiC2qrliX3aCuy0iTL8Nhr80",
];

/// The reason a Nacos token key is rejected. Each message continues a sentence that starts with the
/// name of the key file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TokenKeyError {
    #[error("contains whitespace; the file must contain only the key")]
    Whitespace,
    #[error("contains a key of {0} bytes; at least {MIN_KEY_BYTES} are required")]
    TooShort(usize),
    #[error(
        "contains a publicly known or easily guessed key, which would allow forged tokens; remove \
         this setting and let clients log in again"
    )]
    Guessable,
}

/// A validated Nacos signing key.
#[derive(Clone)]
pub(crate) struct NacosTokenKey(SigningKey);

impl fmt::Debug for NacosTokenKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NacosTokenKey(..)")
    }
}

impl NacosTokenKey {
    /// Parses the value of `nacos.core.auth.plugin.nacos.token.secret.key`, or the whole property
    /// line.
    ///
    /// # Errors
    /// The key is malformed, too short or publicly known.
    pub(crate) fn parse(text: &str) -> Result<Self, TokenKeyError> {
        let text = text.trim();
        let is_name = |name: &str| {
            let name = name.trim();
            name.ends_with("token.secret.key") || name == "NACOS_AUTH_TOKEN"
        };
        let text = match text.split_once('=') {
            Some((name, value)) if is_name(name) => value.trim(),
            _ => text,
        };
        if text.contains(char::is_whitespace) {
            return Err(TokenKeyError::Whitespace);
        }
        // Like Nacos up to 2.1, use the raw bytes of a key that is not valid Base64.
        let key = base64::decode(text).unwrap_or_else(|| text.as_bytes().to_vec());
        if key.len() < MIN_KEY_BYTES {
            return Err(TokenKeyError::TooShort(key.len()));
        }
        let plain = String::from_utf8_lossy(&key);
        let is_published =
            PUBLISHED_KEYS.iter().any(|part| text.contains(part) || plain.contains(part));
        if is_published || key.iter().collect::<BTreeSet<_>>().len() < MIN_DISTINCT_BYTES {
            return Err(TokenKeyError::Guessable);
        }
        Ok(Self(key.into()))
    }

    /// Verifies a token that the Nacos cluster issued.
    ///
    /// # Errors
    /// Nacos's error text for the rejection.
    pub(in crate::auth) fn verify(&self, token: &str, now: u64) -> Result<Claims, &'static str> {
        tokens::verify(from_ref(&self.0), token, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Covers every key that has appeared in Nacos's repositories, in any release.
    #[test]
    fn published_keys_are_rejected() {
        for key in [
            "SecretKey012345678901234567890123456789012345678901234567890123456789",
            "SecretKey01234567890123456789012345678901234567890",
            "SecretKey0123567890234567890123456789012345678901234567890123456789",
            "SecretKey012345678901234567890120124568aa9012345",
            "SecretKey0123$567890$234567890123456789012345678901234567890123456789",
            "SecretKey012345678901234567SecretKey0123456789012345678901289012",
            "key12345key12345key12345SecretKey012345678901234567890123456789012345678901234567890123456789",
            "VGhpc0lzTXlDdXN0b21TZWNyZXRLZXkwMTIzNDU2Nzg=",
            "VGhpc0lzTXlDdXN0b21TZWNyZXRLZXkwMTIzNDU2Nzg",
            "U2VjcmV0S2V5MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5",
            "U2VjcmV0S2V5bmNuY25jbmNuY25jbmNuY25jbmNuY25jbmNuY25jbmNuY25jbmNuY25jbmNuY25jbmNuY25jbmNuY25jCg==",
            "1234567890asdfghjklz1234567890asdfghjklz1234567890",
            "NDYzaHJyZXR3ZWh5ZXJqeWpydXRrZWtqMzU2ajY1NDc0",
            "ZFBNSE1QY3pWUHNJb25vNExUaU1NQVFIeGlDMnFybGlYM2FDdXkwaVRMOE5ocjgwCg==",
            "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA",
        ] {
            for text in
                [key.to_owned(), format!("nacos.core.auth.plugin.nacos.token.secret.key={key}\n")]
            {
                assert!(
                    NacosTokenKey::parse(&text).unwrap_err().to_string().contains("publicly known"),
                    "{text}"
                );
            }
        }
        for short in ["", "c2hvcnQ=", "MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5MA=="] {
            assert!(
                NacosTokenKey::parse(short).unwrap_err().to_string().contains("at least 32"),
                "{short}"
            );
        }
        assert!(
            NacosTokenKey::parse("# the key\nabc")
                .unwrap_err()
                .to_string()
                .contains("only the key")
        );
    }

    /// Covers both ways in which Nacos reads a key: as Base64 and as raw bytes.
    #[test]
    fn key_parsing_matches_nacos() {
        let key = "bW9yZSB0aGFuIDMyIGJ5dGVzIG9mIGEgY2x1c3RlcidzIG93biBrZXk=";
        let plain = "more than 32 bytes of a cluster's own key".as_bytes().to_vec();
        let claims = Claims { sub: "ada".to_owned(), exp: 9, cid: String::new() };
        let token = SigningKey::from(plain).sign(&claims).unwrap();
        for written in [key.to_owned(), format!(" {key}\r\n"), format!("NACOS_AUTH_TOKEN={key}")] {
            let read = NacosTokenKey::parse(&written).unwrap().verify(&token, 9);
            assert_eq!(read, Ok(claims.clone()), "{written}");
        }
        // The punctuation makes this invalid Base64.
        let own = "our-own.key!of:more,than;32(letters)";
        let token = SigningKey::from(own.as_bytes().to_vec()).sign(&claims).unwrap();
        assert_eq!(NacosTokenKey::parse(own).unwrap().verify(&token, 9), Ok(claims));
        assert_eq!(
            NacosTokenKey::parse(key).unwrap().verify(&token, 9),
            Err(tokens::INVALID_SIGNATURE)
        );
    }
}
