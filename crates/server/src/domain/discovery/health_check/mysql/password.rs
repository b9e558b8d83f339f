//! MySQL's authentication methods `mysql_native_password` and `caching_sha2_password`.

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY as SHA1, SHA256, digest};
use aws_lc_rs::rsa::{OAEP_SHA1_MGF1SHA1, OaepPublicEncryptingKey, PublicEncryptingKey};
use rustls::pki_types::SubjectPublicKeyInfoDer;
use rustls::pki_types::pem::PemObject;

pub(super) const NATIVE: &[u8] = b"mysql_native_password";
const CACHING_SHA2: &[u8] = b"caching_sha2_password";

/// Returns the response to a challenge. It is empty for any other method, so a server cannot
/// request the password as plaintext.
pub(super) fn scramble(method: &[u8], password: &str, challenge: &[u8]) -> Vec<u8> {
    let algorithm = match method {
        NATIVE if !password.is_empty() => &SHA1,
        CACHING_SHA2 if !password.is_empty() => &SHA256,
        _ => return Vec::new(),
    };
    let hash = digest(algorithm, password.as_bytes());
    let stored = digest(algorithm, hash.as_ref());
    let parts =
        if method == NATIVE { [challenge, stored.as_ref()] } else { [stored.as_ref(), challenge] };
    xor(hash.as_ref(), digest(algorithm, &parts.concat()).as_ref())
}

/// Encrypts the password with the RSA key (PEM) of a server that has not cached its hash.
pub(super) fn encrypt(key: &[u8], password: &str, challenge: &[u8]) -> Option<Vec<u8>> {
    let key = SubjectPublicKeyInfoDer::from_pem_slice(key).ok()?;
    let key = OaepPublicEncryptingKey::new(PublicEncryptingKey::from_der(&key).ok()?).ok()?;
    let plaintext = xor(&[password.as_bytes(), &[0]].concat(), challenge);
    let mut ciphertext = vec![0; key.ciphertext_size()];
    key.encrypt(&OAEP_SHA1_MGF1SHA1, &plaintext, &mut ciphertext, None).ok()?;
    Some(ciphertext)
}

fn xor(bytes: &[u8], mask: &[u8]) -> Vec<u8> {
    bytes.iter().zip(mask.iter().cycle()).map(|(byte, mask)| byte ^ mask).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scramble_supports_only_hashing_methods() {
        for (method, expected) in [
            (NATIVE, "0f8b9033e0897c0a8338ebe3dea9010dda47ab56"),
            (CACHING_SHA2, "51ecd6dedbd34d5445c0a190d4f51acf0d23b94db66c91f3f789faa9193751cd"),
            (b"mysql_clear_password", ""),
        ] {
            let response = scramble(method, "secret", b"12345678901234567890");
            assert_eq!(data_encoding::HEXLOWER.encode(&response), expected);
        }
    }
}
