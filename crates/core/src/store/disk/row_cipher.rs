//! Encryption of sled's rows. A directory keeps one file key for its lifetime, so changing the key
//! takes a rebuild.

use std::borrow::Cow;
use std::path::Path;

use super::StorageError;
use super::history::HistoryKeys;
use super::rows::{ENCRYPTED_CHUNKED_FORMAT, ENCRYPTED_FORMAT, FORMAT, FORMAT_KEY};
use crate::encryption::{EncryptionHeader, FileCipher, FileKind, Keys};

/// The sled key of the encryption header.
const ENCRYPTION_HEADER_KEY: &[u8] = b"e";
/// The sled key of the number of rows that were encrypted with the directory's file key.
const COUNT_KEY: &[u8] = b"w";
/// Maximum number of rows encrypted with one file key. NIST SP 800-38D allows 2^32 with random
/// nonces. The margin covers rows whose count was lost in a crash.
const MAX_ENCRYPTED_ROWS: u64 = 1 << 31;

/// The cipher of one sled directory. It passes the rows of an unencrypted directory through.
pub(super) struct RowCipher {
    cipher: Option<FileCipher>,
    encrypted_rows: u64,
}

impl RowCipher {
    /// Creates the cipher of a new directory, with the current write key.
    pub(super) fn create(keys: &Keys) -> Result<Self, StorageError> {
        let cipher = keys.create(FileKind::Store, keys.write_key().as_ref())?;
        Ok(Self { cipher, encrypted_rows: 0 })
    }

    /// Returns the cipher of the existing database in `dir`.
    pub(super) fn open(db: &sled::Db, dir: &Path, keys: &Keys) -> Result<Self, StorageError> {
        let format = db.get(FORMAT_KEY)?;
        let is_format = |version: u32| format.as_deref() == Some(version.to_be_bytes().as_slice());
        if !is_format(ENCRYPTED_FORMAT) && !is_format(ENCRYPTED_CHUNKED_FORMAT) {
            return Ok(Self { cipher: None, encrypted_rows: 0 });
        }
        let header = db.get(ENCRYPTION_HEADER_KEY)?;
        let header = header.and_then(|header| EncryptionHeader::decode(&header));
        let count = db.get(COUNT_KEY)?.and_then(|count| <[u8; 8]>::try_from(&*count).ok());
        let (Some(header), Some(count)) = (header, count) else {
            return Err(StorageError::Malformed("encryption header"));
        };
        let cipher = keys.open(FileKind::Store, header, dir)?;
        Ok(Self { cipher: Some(cipher), encrypted_rows: u64::from_be_bytes(count) })
    }

    /// Returns the keys of the directory's history files. They use the same key as sled, so that
    /// their headers show which key a directory needs without opening sled, which would write.
    pub(super) fn history_keys(&self, keys: &Keys) -> HistoryKeys {
        let key = self.cipher.as_ref().map(|cipher| cipher.header().key.clone());
        HistoryKeys { keys: keys.clone(), key }
    }

    /// Adds the format version and the encryption metadata to `batch`.
    pub(super) fn put_metadata(&self, batch: &mut sled::Batch) {
        let format = if self.cipher.is_some() { ENCRYPTED_FORMAT } else { FORMAT };
        batch.insert(FORMAT_KEY, &format.to_be_bytes());
        if let Some(cipher) = &self.cipher {
            batch.insert(ENCRYPTION_HEADER_KEY, cipher.header().encode());
            batch.insert(COUNT_KEY, &self.encrypted_rows.to_be_bytes());
        }
    }

    /// Returns whether a sled key holds encryption metadata instead of a row.
    pub(super) fn is_metadata(&self, entry: &[u8]) -> bool {
        self.cipher.is_some() && (entry == ENCRYPTION_HEADER_KEY || entry == COUNT_KEY)
    }

    /// Returns the bytes to store for `row` at sled key `entry`.
    pub(super) fn encrypt<'a>(
        &mut self,
        entry: &[u8],
        row: &'a [u8],
    ) -> Result<Cow<'a, [u8]>, StorageError> {
        let Some(cipher) = &self.cipher else { return Ok(Cow::Borrowed(row)) };
        if self.encrypted_rows >= MAX_ENCRYPTED_ROWS {
            return Err(StorageError::FileKeyExhausted);
        }
        self.encrypted_rows += 1;
        Ok(Cow::Owned(cipher.encrypt(entry, row)?))
    }

    /// Returns the row whose stored bytes are at sled key `entry` in `dir`.
    pub(super) fn decrypt<'a>(
        &self,
        entry: &[u8],
        stored: &'a [u8],
        dir: &Path,
    ) -> Result<Cow<'a, [u8]>, StorageError> {
        match &self.cipher {
            Some(cipher) => Ok(cipher.decrypt(entry, stored, dir)?.into()),
            None => Ok(stored.into()),
        }
    }
}
