//! Encrypts request headers and signing secrets with a key derived from the cluster secret.

use super::error::IntegrationError;
use crate::auth::records::encryption;

/// The cluster secrets, with the primary one first. A ciphertext is bound to its `context`, which
/// names its record, so it cannot be moved to another.
pub(super) struct SecretCipher(Vec<String>);

impl SecretCipher {
    pub(super) const fn new(secrets: Vec<String>) -> Self {
        Self(secrets)
    }

    pub(super) fn encrypt(&self, context: &str, text: &str) -> Result<String, IntegrationError> {
        let encrypted = self.0.first().and_then(|it| encryption::encrypt(it, context, text));
        encrypted.ok_or(IntegrationError::Random)
    }

    pub(super) fn decrypt(&self, context: &str, ciphertext: &str) -> Option<String> {
        encryption::decrypt(&self.0, context, ciphertext)
    }

    /// Returns whether a second cluster secret is configured.
    pub(super) const fn is_rotating(&self) -> bool {
        self.0.len() > 1
    }

    /// Encrypts a value again if only the other cluster secret decrypts it. Returns whether it did.
    pub(super) fn refresh(&self, context: &str, ciphertext: &mut String) -> bool {
        let primary = self.0.get(..1).unwrap_or_default();
        if encryption::decrypt(primary, context, ciphertext).is_some() {
            return false;
        }
        let text = self.decrypt(context, ciphertext);
        let Some(fresh) = text.and_then(|text| self.encrypt(context, &text).ok()) else {
            return false;
        };
        *ciphertext = fresh;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refresh_moves_ciphertext_to_primary_secret_once() {
        let cipher = |secrets: &str| SecretCipher(secrets.split(' ').map(str::to_owned).collect());
        let mut ciphertext = cipher("old").encrypt("a", "text").unwrap();
        for secrets in ["old new", "new"] {
            assert!(!cipher(secrets).refresh("a", &mut ciphertext), "{secrets}");
        }
        assert!(cipher("new old").refresh("a", &mut ciphertext));
        assert!(!cipher("new old").refresh("a", &mut ciphertext));
        assert_eq!(cipher("new").decrypt("a", &ciphertext).as_deref(), Some("text"));
    }
}
