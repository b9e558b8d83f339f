//! Encryption of a segment's entry records. Control records hold no content and stay unencrypted.

use std::borrow::Cow;
use std::io;
use std::path::Path;

use quorate_core::encryption::{
    EncryptionError, EncryptionHeader, FileCipher, FileKind, Keys, OVERHEAD_BYTES,
};

use super::record::{BLANK_PAYLOAD, PendingRecord, RecordHeader, RecordKind};

/// The encryption of one segment.
#[derive(Debug)]
pub(super) enum SegmentEncryption {
    Plaintext,
    /// The segment is encrypted, and its key was not loaded. Only its checksums can be verified.
    Locked(EncryptionHeader),
    Unlocked(FileCipher),
}

/// Returns the data that binds an entry's payload to its segment and its position in the log.
fn aad(sequence: u64, kind: RecordKind, index: u64, term: u64) -> Vec<u8> {
    let sequence = sequence.to_le_bytes();
    [sequence.as_slice(), &[kind.number()], &index.to_le_bytes(), &term.to_le_bytes()].concat()
}

impl SegmentEncryption {
    /// Creates the encryption of a new segment, with the current write key.
    pub(super) fn create(keys: &Keys) -> io::Result<Self> {
        let cipher = keys.create(FileKind::Log, keys.write_key().as_ref())?;
        Ok(cipher.map_or(Self::Plaintext, Self::Unlocked))
    }

    /// Loads the key of the segment at `path`.
    pub(super) fn unlock(&mut self, keys: &Keys, path: &Path) -> Result<(), EncryptionError> {
        if let Self::Locked(header) = self {
            *self = Self::Unlocked(keys.open(FileKind::Log, header.clone(), path)?);
        }
        Ok(())
    }

    /// Returns the encryption header, or `None` if the segment is not encrypted.
    pub(super) const fn header(&self) -> Option<&EncryptionHeader> {
        match self {
            Self::Plaintext => None,
            Self::Locked(header) => Some(header),
            Self::Unlocked(cipher) => Some(cipher.header()),
        }
    }

    /// Returns the bytes that encryption adds to a record of this type.
    pub(super) fn overhead(&self, kind: RecordKind) -> usize {
        if kind == RecordKind::Entry && self.header().is_some() { OVERHEAD_BYTES } else { 0 }
    }

    /// Returns the encrypted form of a record for segment `sequence`, or `None` if the record is
    /// stored as it is.
    pub(super) fn encrypt(
        &self,
        sequence: u64,
        record: &PendingRecord<'_>,
    ) -> io::Result<Option<PendingRecord<'static>>> {
        match self {
            Self::Unlocked(cipher) if record.kind == RecordKind::Entry => {
                let aad = aad(sequence, record.kind, record.index, record.term);
                let mut payload = Vec::with_capacity(record.payload_bytes() + OVERHEAD_BYTES);
                cipher.encrypt_into(&aad, &record.payload_parts(), &mut payload)?;
                Ok(Some(record.with_payload(payload)))
            }
            Self::Plaintext | Self::Unlocked(_) => Ok(None),
            Self::Locked(_) => Err(io::Error::other("the segment's encryption key is not loaded")),
        }
    }

    /// Returns the plaintext of a record of segment `sequence`, whose checksum is valid. In a
    /// locked segment, every entry reads as a blank one.
    pub(super) fn decrypt<'a>(
        &self,
        sequence: u64,
        header: &RecordHeader,
        payload: &'a [u8],
        path: &Path,
    ) -> Result<Cow<'a, [u8]>, EncryptionError> {
        match self {
            Self::Unlocked(cipher) if header.kind == RecordKind::Entry => {
                let aad = aad(sequence, header.kind, header.index, header.term);
                cipher.decrypt(&aad, payload, path).map(Cow::Owned)
            }
            Self::Locked(_) if header.kind == RecordKind::Entry => Ok(Cow::Borrowed(BLANK_PAYLOAD)),
            Self::Plaintext | Self::Locked(_) | Self::Unlocked(_) => Ok(Cow::Borrowed(payload)),
        }
    }
}
