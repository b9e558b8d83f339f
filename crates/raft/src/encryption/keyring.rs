//! The encryption keys of a process.

use std::fmt;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_core::encryption::{
    DecryptFailure, EncryptionHeader, FileKind, KeyFingerprint, KeyId, KeyProvider, Keys,
    RecordCipher,
};

use super::cipher::{AesGcmCipher, check_value};
use super::report::{KeyReport, RewriteProgress};
use crate::host::Host;

/// A key from the key file.
#[derive(Clone)]
pub struct EncryptionKey {
    fingerprint: KeyFingerprint,
    secret: [u8; 32],
}

impl fmt::Debug for EncryptionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EncryptionKey").field("id", &self.fingerprint.id).finish_non_exhaustive()
    }
}

impl EncryptionKey {
    /// Creates a key.
    #[must_use]
    pub fn new(id: KeyId, secret: [u8; 32]) -> Self {
        Self { fingerprint: KeyFingerprint { id, check: check_value(&secret) }, secret }
    }

    /// Returns the key's public identity.
    #[must_use]
    pub const fn fingerprint(&self) -> &KeyFingerprint {
        &self.fingerprint
    }
}

/// The keys of a node or an offline command. The default has none.
#[derive(Debug, Default)]
pub struct Keyring {
    host: Host,
    state: Mutex<KeyringState>,
}

#[derive(Debug, Default)]
struct KeyringState {
    /// The keys in the key file, in its order.
    available: Vec<EncryptionKey>,
    /// The keys that this process has used. They stay usable if they are removed from the key file
    /// too early, so that the mistake raises an alarm instead of stopping the log.
    used: Vec<EncryptionKey>,
    /// Always one of `used`.
    write_key: Option<KeyFingerprint>,
    key_file_error: Option<String>,
    progress: RewriteProgress,
}

impl KeyringState {
    fn use_key(&mut self, key: &KeyFingerprint) -> Result<[u8; 32], DecryptFailure> {
        if let Some(used) = self.used.iter().find(|used| used.fingerprint == *key) {
            return Ok(used.secret);
        }
        match self.available.iter().find(|available| available.fingerprint.id == key.id) {
            Some(available) if available.fingerprint == *key => {
                self.used.push(available.clone());
                Ok(available.secret)
            }
            Some(_) => Err(DecryptFailure::WrongKey(key.id.clone())),
            None => Err(DecryptFailure::MissingKey(key.id.clone())),
        }
    }
}

impl Keyring {
    /// Creates a keyring with the keys of a key file. `host` provides the salts and nonces. The
    /// first key is the write key, until a node replaces it with that of its data.
    #[must_use]
    pub fn new(available: Vec<EncryptionKey>, host: Host) -> Arc<Self> {
        let first = available.first().cloned();
        let write_key = first.as_ref().map(|key| key.fingerprint.clone());
        let used = Vec::from_iter(first);
        let state = KeyringState { available, used, write_key, ..KeyringState::default() };
        Arc::new(Self { host, state: Mutex::new(state) })
    }

    /// Returns the handle through which storage code uses the keys.
    #[must_use]
    pub fn keys(self: &Arc<Self>) -> Keys {
        Keys::new(Arc::<Self>::clone(self))
    }

    /// Replaces the keys after the key file was reloaded.
    pub fn reload(&self, available: Vec<EncryptionKey>) {
        let mut state = self.state.lock();
        state.available = available;
        state.key_file_error = None;
    }

    /// Records that the key file could not be reloaded. The current keys stay in use.
    pub fn set_key_file_error(&self, error: String) {
        self.state.lock().key_file_error = Some(error);
    }

    /// Returns the first key of the key file, or `None` if there is no key file.
    pub(crate) fn first_key(&self) -> Option<KeyFingerprint> {
        self.state.lock().available.first().map(|key| key.fingerprint.clone())
    }

    /// Checks that files with `key` can be decrypted.
    pub(crate) fn check(&self, key: &KeyFingerprint) -> Result<(), DecryptFailure> {
        self.state.lock().use_key(key).map(drop)
    }

    /// Sets the key for new log segments and new sled directories.
    pub(crate) fn set_write_key(&self, key: Option<KeyFingerprint>) -> Result<(), DecryptFailure> {
        let mut state = self.state.lock();
        if let Some(key) = &key {
            state.use_key(key)?;
        }
        state.write_key = key;
        Ok(())
    }

    /// Records the progress that this node reports.
    pub(crate) fn set_progress(&self, progress: RewriteProgress) {
        self.state.lock().progress = progress;
    }

    /// Returns this node's report for its peers.
    pub(crate) fn report(&self) -> KeyReport {
        let state = self.state.lock();
        KeyReport {
            available: state.available.iter().map(|key| key.fingerprint.clone()).collect(),
            key_file_error: state.key_file_error.clone(),
            write_key: state.write_key.clone(),
            progress: state.progress.clone(),
        }
    }
}

impl KeyProvider for Keyring {
    fn write_key(&self) -> Option<KeyFingerprint> {
        self.state.lock().write_key.clone()
    }

    fn salt(&self) -> io::Result<[u8; 32]> {
        let mut salt = [0; 32];
        self.host.fill_random(&mut salt)?;
        Ok(salt)
    }

    fn cipher(
        &self,
        kind: FileKind,
        header: &EncryptionHeader,
    ) -> Result<Arc<dyn RecordCipher>, DecryptFailure> {
        let secret = self.state.lock().use_key(&header.key)?;
        Ok(Arc::new(AesGcmCipher::new(&secret, kind, &header.salt, self.host.clone())))
    }
}
