//! Signing secrets and signatures, as specified by Standard Webhooks 1.0.0.

use aws_lc_rs::{hmac, rand};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::error::IntegrationError;

const PREFIX: &str = "whsec_";
/// The range of key sizes in bytes that the specification allows.
const KEY_BYTES: std::ops::RangeInclusive<usize> = 24..=64;

/// Returns a new secret with a random 256-bit key.
pub(super) fn generate_secret() -> Result<String, IntegrationError> {
    let mut key = [0; 32];
    rand::fill(&mut key).map_err(|_| IntegrationError::Random)?;
    Ok(format!("{PREFIX}{}", STANDARD.encode(key)))
}

/// Returns the key of a secret.
pub(super) fn parse_secret(secret: &str) -> Result<hmac::Key, IntegrationError> {
    let key = secret.strip_prefix(PREFIX).and_then(|text| STANDARD.decode(text).ok());
    let key = key.filter(|key| KEY_BYTES.contains(&key.len()));
    let reason = "expected whsec_ followed by 24 to 64 bytes in Base64";
    let key = key.ok_or(IntegrationError::Invalid { field: "secret", reason })?;
    Ok(hmac::Key::new(hmac::HMAC_SHA256, &key))
}

/// Returns the value of the `webhook-signature` header, with one signature per key.
pub(super) fn sign(keys: &[hmac::Key], id: &str, timestamp: &str, body: &[u8]) -> String {
    let message = [id.as_bytes(), b".", timestamp.as_bytes(), b".", body].concat();
    let signature = |key: &hmac::Key| format!("v1,{}", STANDARD.encode(hmac::sign(key, &message)));
    keys.iter().map(signature).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Uses the test vector of the Standard Webhooks libraries.
    #[test]
    fn signature_matches_reference_vector() {
        let key = parse_secret("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").unwrap();
        let id = "msg_p5jXN8AQM9LWM0D4loKWxJek";
        let body = br#"{"test": 2432232314}"#;
        let expected = "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=";
        let header = sign(&[key.clone(), key], id, "1614265330", body);
        assert_eq!(header, format!("{expected} {expected}"));
    }

    #[test]
    fn secret_needs_prefix_and_key_size() {
        assert!(parse_secret(&generate_secret().unwrap()).is_ok());
        for secret in ["MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "whsec_c2hvcnQ=", "whsec_?"] {
            assert!(parse_secret(secret).is_err(), "{secret}");
        }
    }
}
