//! HMAC signatures for operator requests. They prove knowledge of the cluster secret without
//! sending it.

use std::collections::HashMap;

use aws_lc_rs::{digest, hmac};
use parking_lot::Mutex;

use super::tokens::{RandomError, random_id};
use crate::codec::hex_and_address::hex;
use crate::platform::clock;

/// The authentication scheme that starts the `Authorization` header of a signed request.
pub(crate) const SCHEME: &str = "Quorate ";
/// Maximum difference between a signature's timestamp and this node's clock, in milliseconds. It is
/// therefore also the lifetime of a signature.
const MAX_CLOCK_SKEW_MS: u64 = 60_000;
/// Maximum number of nonces kept for replay protection.
const MAX_NONCES: usize = 100_000;

/// The parts of a request that the signature covers.
#[derive(Debug, Clone, Copy)]
pub struct SignedRequest<'a> {
    pub method: &'a str,
    /// The path, including the query.
    pub path: &'a str,
    pub body: &'a [u8],
}

fn signing_input(request: &SignedRequest<'_>, time_ms: u64, nonce: &str) -> Vec<u8> {
    let SignedRequest { method, path, body } = request;
    let mut text = format!("{method}\n{path}\n{time_ms}\n{nonce}\n").into_bytes();
    text.extend_from_slice(digest::digest(&digest::SHA256, body).as_ref());
    text
}

/// Returns the `Authorization` header value for a request.
///
/// # Errors
/// The system random number generator failed.
pub fn sign(secret: &[u8], request: &SignedRequest<'_>) -> Result<String, RandomError> {
    let time_ms = clock::unix_ms();
    let nonce = random_id()?;
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret);
    let tag = hmac::sign(&key, &signing_input(request, time_ms, &nonce));
    Ok(format!("{SCHEME}{time_ms}.{nonce}.{}", hex(tag.as_ref())))
}

/// The nonces of recently accepted requests, with their timestamps.
#[derive(Debug, Default)]
pub(in crate::auth) struct NonceCache(Mutex<HashMap<Box<str>, u64>>);

impl NonceCache {
    /// Returns whether a signature is valid for `secret`, recent, and not a replay. `signature` is the
    /// header value after the scheme.
    pub(in crate::auth) fn verify(
        &self,
        secret: &[u8],
        request: &SignedRequest<'_>,
        signature: &str,
    ) -> bool {
        let [time, nonce, tag] = signature.split('.').collect::<Vec<_>>()[..] else { return false };
        let Ok(time_ms) = time.parse::<u64>() else { return false };
        // A command on this host signs with the system clock, even if the cluster outvotes it.
        let clocks = [clock::unix_ms(), clock::system_ms()];
        let is_recent = |at: u64| clocks.iter().any(|now| now.abs_diff(at) <= MAX_CLOCK_SKEW_MS);
        let key = hmac::Key::new(hmac::HMAC_SHA256, secret);
        let expected = hex(hmac::sign(&key, &signing_input(request, time_ms, nonce)).as_ref());
        let is_signed =
            aws_lc_rs::constant_time::verify_slices_are_equal(expected.as_bytes(), tag.as_bytes());
        if secret.is_empty() || is_signed.is_err() || !is_recent(time_ms) {
            return false;
        }
        let mut seen = self.0.lock();
        if seen.len() >= MAX_NONCES {
            seen.retain(|_, at| is_recent(*at));
        }
        seen.len() < MAX_NONCES && seen.insert(nonce.into(), time_ms).is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signature_rejects_replay_and_modification() {
        let request = SignedRequest { method: "POST", path: "/a?b=c", body: b"body" };
        let signature = sign(b"secret", &request).unwrap();
        let signature = signature.strip_prefix(SCHEME).unwrap();
        let signed = NonceCache::default();
        for other in [
            SignedRequest { method: "GET", ..request },
            SignedRequest { path: "/a?b=d", ..request },
            SignedRequest { body: b"", ..request },
        ] {
            assert!(!signed.verify(b"secret", &other, signature));
        }
        assert!(!signed.verify(b"other", &request, signature));
        assert!(signed.verify(b"secret", &request, signature));
        assert!(!signed.verify(b"secret", &request, signature), "a replay is rejected");
        let old = format!("1.a.{}", hex(b""));
        assert!(!signed.verify(b"secret", &request, &old) && !signed.verify(b"", &request, ""));
    }
}
