//! Encryption of third-party secrets in the replicated state. The key is derived from the cluster
//! secret, which is not part of any snapshot or backup.

use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use aws_lc_rs::hmac;

use crate::codec::base64;

fn key(secret: &str) -> Option<RandomizedNonceKey> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    RandomizedNonceKey::new(&AES_256_GCM, hmac::sign(&key, b"seal").as_ref()).ok()
}

/// Encrypts `text` with AES-256-GCM and returns the nonce and ciphertext in Base64. Decryption
/// succeeds only with the same `associated_data`.
pub(crate) fn encrypt(secret: &str, associated_data: &str, text: &str) -> Option<String> {
    let mut bytes = text.as_bytes().to_vec();
    let nonce =
        key(secret)?.seal_in_place_append_tag(Aad::from(associated_data.as_bytes()), &mut bytes);
    let ciphertext = [&nonce.ok()?.as_ref()[..], &bytes].concat();
    Some(base64::encode(&ciphertext))
}

/// Decrypts a value that was encrypted with one of `secrets`.
pub(crate) fn decrypt(
    secrets: &[String],
    associated_data: &str,
    ciphertext: &str,
) -> Option<String> {
    let bytes = base64::decode(ciphertext)?;
    let (nonce, ciphertext) = bytes.split_first_chunk::<NONCE_LEN>()?;
    secrets.iter().find_map(|secret| {
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let mut ciphertext = ciphertext.to_vec();
        let opened = key(secret)?.open_in_place(
            nonce,
            Aad::from(associated_data.as_bytes()),
            &mut ciphertext,
        );
        String::from_utf8(opened.ok()?.to_vec()).ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decrypt_requires_same_secret_and_associated_data() {
        let secrets = ["new", "old"].map(str::to_owned);
        let ciphertext = encrypt("old", "ada", "a token").unwrap();
        assert!(
            !ciphertext.contains("token")
                && ciphertext != encrypt("old", "ada", "a token").unwrap()
        );
        assert_eq!(decrypt(&secrets, "ada", &ciphertext).as_deref(), Some("a token"));
        assert_eq!(decrypt(&secrets, "bob", &ciphertext), None);
        assert_eq!(decrypt(&secrets[..1], "ada", &ciphertext), None);
        for wrong in ["", "AAAA", "?", ciphertext.get(..20).unwrap()] {
            assert_eq!(decrypt(&secrets, "ada", wrong), None, "{wrong}");
        }
    }
}
