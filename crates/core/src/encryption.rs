//! The interface to encryption at rest (docs/decisions/encryption-at-rest.md). The raft crate
//! provides the cipher and the randomness; this crate only decides which bytes are encrypted.

mod header;

use std::fmt::Debug;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use self::header::{EncryptionHeader, InvalidKeyId, KeyFingerprint, KeyId};

/// Bytes that encryption adds to a record: the nonce and the authentication tag.
pub const OVERHEAD_BYTES: usize = 12 + 16;

/// The type of an encrypted file. Each type derives a different file key from the same salt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileKind {
    /// A segment of the Raft log.
    Log,
    /// A snapshot or a backup.
    Snapshot,
    /// The sled database.
    Store,
    /// A history file.
    History,
}

/// The reason why a file cannot be decrypted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecryptFailure {
    /// No key has the ID.
    #[error(
        "encryption key \"{0}\" is missing: set encryption_key_file (--encryption-key-file) to a \
         file that contains it"
    )]
    MissingKey(KeyId),
    /// The key with the ID has another check value.
    #[error(
        "encryption key \"{0}\" in the key file is wrong: it is not the key that the data was \
         encrypted with; put the original key back"
    )]
    WrongKey(KeyId),
    /// A record has a valid checksum but an invalid authentication tag.
    #[error(
        "a record fails authentication with encryption key \"{0}\", so the file was modified; \
         use another copy of the data"
    )]
    Modified(KeyId),
}

/// A file that cannot be decrypted. Unlike corruption, this is never repaired automatically.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot decrypt {}: {failure}", path.display())]
pub struct EncryptionError {
    /// The file.
    pub path: PathBuf,
    /// The reason.
    pub failure: DecryptFailure,
}

/// An authenticated cipher with the key of one file.
pub trait RecordCipher: Debug + Send + Sync {
    /// Encrypts the concatenation of `parts` with a new nonce, and appends the record to `out`. The
    /// record is [`OVERHEAD_BYTES`] longer than the plaintext.
    ///
    /// # Errors
    /// Fails if no random nonce is available. `out` is then unchanged.
    fn encrypt(&self, aad: &[u8], parts: &[&[u8]], out: &mut Vec<u8>) -> io::Result<()>;

    /// Returns the plaintext of a record, or `None` if the record or `aad` fails authentication.
    fn decrypt(&self, aad: &[u8], record: &[u8]) -> Option<Vec<u8>>;
}

/// A source of keys and salts.
pub trait KeyProvider: Debug + Send + Sync {
    /// Returns the key for new log segments and new sled directories, or `None` for plaintext.
    fn write_key(&self) -> Option<KeyFingerprint>;

    /// Returns a new random salt.
    ///
    /// # Errors
    /// Fails if the random number generator is unavailable.
    fn salt(&self) -> io::Result<[u8; 32]>;

    /// Derives the cipher of the file with this header.
    ///
    /// # Errors
    /// Fails if the header's key is missing or wrong.
    fn cipher(
        &self,
        kind: FileKind,
        header: &EncryptionHeader,
    ) -> Result<Arc<dyn RecordCipher>, DecryptFailure>;
}

/// The encryption keys that are available to this process. The default has none.
#[derive(Debug, Clone, Default)]
pub struct Keys {
    provider: Option<Arc<dyn KeyProvider>>,
    /// A write key that replaces the provider's.
    write_key: Option<KeyFingerprint>,
}

impl Keys {
    /// Creates a handle to the keys of `provider`.
    #[must_use]
    pub fn new(provider: Arc<dyn KeyProvider>) -> Self {
        Self { provider: Some(provider), write_key: None }
    }

    /// Returns the same keys with this write key, unless it is `None`.
    #[must_use]
    pub fn with_write_key(&self, write_key: Option<KeyFingerprint>) -> Self {
        Self { provider: self.provider.clone(), write_key }
    }

    /// Returns the key for new log segments and new sled directories, or `None` for plaintext.
    #[must_use]
    pub fn write_key(&self) -> Option<KeyFingerprint> {
        self.write_key.clone().or_else(|| self.provider.as_ref()?.write_key())
    }

    /// Creates the cipher of a new file, with a new salt. Returns `None` if `key` is `None`.
    ///
    /// # Errors
    /// Fails if `key` is missing or wrong, or if the random number generator is unavailable.
    pub fn create(
        &self,
        kind: FileKind,
        key: Option<&KeyFingerprint>,
    ) -> io::Result<Option<FileCipher>> {
        let Some(key) = key else { return Ok(None) };
        let provider = self.provider(key).map_err(io::Error::other)?;
        let header = EncryptionHeader { key: key.clone(), salt: provider.salt()? };
        let cipher = provider.cipher(kind, &header).map_err(io::Error::other)?;
        Ok(Some(FileCipher { header, cipher }))
    }

    /// Returns the cipher of the existing file at `path`, which has this header.
    ///
    /// # Errors
    /// Fails if the header's key is missing or wrong.
    pub fn open(
        &self,
        kind: FileKind,
        header: EncryptionHeader,
        path: &Path,
    ) -> Result<FileCipher, EncryptionError> {
        match self.provider(&header.key).and_then(|provider| provider.cipher(kind, &header)) {
            Ok(cipher) => Ok(FileCipher { header, cipher }),
            Err(failure) => Err(EncryptionError { path: path.to_owned(), failure }),
        }
    }

    fn provider(&self, key: &KeyFingerprint) -> Result<&dyn KeyProvider, DecryptFailure> {
        match &self.provider {
            Some(provider) => Ok(provider.as_ref()),
            None => Err(DecryptFailure::MissingKey(key.id.clone())),
        }
    }
}

/// The cipher of one file, with the header that the file stores.
#[derive(Debug, Clone)]
pub struct FileCipher {
    header: EncryptionHeader,
    cipher: Arc<dyn RecordCipher>,
}

impl FileCipher {
    /// Returns the file's encryption header.
    #[must_use]
    pub const fn header(&self) -> &EncryptionHeader {
        &self.header
    }

    /// Encrypts the concatenation of `parts`, and appends the record to `out`.
    ///
    /// # Errors
    /// Fails like [`RecordCipher::encrypt`].
    pub fn encrypt_into(&self, aad: &[u8], parts: &[&[u8]], out: &mut Vec<u8>) -> io::Result<()> {
        self.cipher.encrypt(aad, parts, out)
    }

    /// Returns `plaintext` as an encrypted record.
    ///
    /// # Errors
    /// Fails like [`RecordCipher::encrypt`].
    pub fn encrypt(&self, aad: &[u8], plaintext: &[u8]) -> io::Result<Vec<u8>> {
        let mut record = Vec::with_capacity(plaintext.len() + OVERHEAD_BYTES);
        self.encrypt_into(aad, &[plaintext], &mut record)?;
        Ok(record)
    }

    /// Decrypts a record of the file at `path`.
    ///
    /// # Errors
    /// Fails if the record or `aad` fails authentication.
    pub fn decrypt(
        &self,
        aad: &[u8],
        record: &[u8],
        path: &Path,
    ) -> Result<Vec<u8>, EncryptionError> {
        self.cipher.decrypt(aad, record).ok_or_else(|| EncryptionError {
            path: path.to_owned(),
            failure: DecryptFailure::Modified(self.header.key.id.clone()),
        })
    }
}
