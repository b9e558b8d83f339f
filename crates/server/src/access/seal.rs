//! Encryption of third-party secrets in the replicated state. The key is derived from the cluster
//! secret, which is not part of any snapshot or backup.

use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use aws_lc_rs::hmac;

use crate::text::base64;

fn key(secret: &str) -> Option<RandomizedNonceKey> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    RandomizedNonceKey::new(&AES_256_GCM, hmac::sign(&key, b"seal").as_ref()).ok()
}

/// Encrypts `text`. `about` is associated data that decryption must supply again.
pub(super) fn seal(secret: &str, about: &str, text: &str) -> Option<String> {
    let mut bytes = text.as_bytes().to_vec();
    let nonce = key(secret)?.seal_in_place_append_tag(Aad::from(about.as_bytes()), &mut bytes);
    let sealed = [&nonce.ok()?.as_ref()[..], &bytes].concat();
    Some(base64::encoded(&sealed))
}

/// Decrypts a value that was encrypted with one of `secrets`.
pub(super) fn open(secrets: &[String], about: &str, sealed: &str) -> Option<String> {
    let bytes = base64::decoded(sealed)?;
    let (nonce, sealed) = bytes.split_first_chunk::<NONCE_LEN>()?;
    secrets.iter().find_map(|secret| {
        let (nonce, mut sealed) = (Nonce::assume_unique_for_key(*nonce), sealed.to_vec());
        let opened = key(secret)?.open_in_place(nonce, Aad::from(about.as_bytes()), &mut sealed);
        String::from_utf8(opened.ok()?.to_vec()).ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_open_with_the_secret_and_beside_what_they_are_about() {
        let secrets = ["new", "old"].map(str::to_owned);
        let sealed = seal("old", "ada", "a token").unwrap();
        assert!(!sealed.contains("token") && sealed != seal("old", "ada", "a token").unwrap());
        assert_eq!(open(&secrets, "ada", &sealed).as_deref(), Some("a token"));
        assert_eq!(open(&secrets, "bob", &sealed), None);
        assert_eq!(open(&secrets[..1], "ada", &sealed), None);
        for wrong in ["", "AAAA", "?", sealed.get(..20).unwrap()] {
            assert_eq!(open(&secrets, "ada", wrong), None, "{wrong}");
        }
    }
}
