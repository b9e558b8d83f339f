//! Key IDs, key fingerprints and the header of an encrypted file.
//!
//! ```text
//! key ID 32 (ASCII, zero-padded) | check value 16 | salt 32 | crc32c u32 (little-endian)
//! ```

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

const MAX_ID_BYTES: usize = 32;

/// The name of an encryption key. It is safe in file names and URLs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct KeyId(String);

/// A string that is not a valid key ID. The message omits the string, which may be a misplaced key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "a key ID must have 1 to {MAX_ID_BYTES} ASCII letters, digits, dots, hyphens or underscores, \
     and start with a letter or digit"
)]
pub struct InvalidKeyId;

impl KeyId {
    /// Returns the ID as a string.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for KeyId {
    type Error = InvalidKeyId;

    fn try_from(id: String) -> Result<Self, InvalidKeyId> {
        let is_valid = id.len() <= MAX_ID_BYTES
            && id.starts_with(|first: char| first.is_ascii_alphanumeric())
            && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        if is_valid { Ok(Self(id)) } else { Err(InvalidKeyId) }
    }
}

impl FromStr for KeyId {
    type Err = InvalidKeyId;

    fn from_str(id: &str) -> Result<Self, InvalidKeyId> {
        Self::try_from(id.to_owned())
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// The public identity of a key. It reveals nothing about the key itself.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeyFingerprint {
    /// The key's ID in the key file.
    pub id: KeyId,
    /// A value derived from the key, which distinguishes different keys with the same ID.
    pub check: [u8; 16],
}

impl KeyFingerprint {
    /// Encodes the ID and the check value.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = self.id.0.clone().into_bytes();
        bytes.resize(MAX_ID_BYTES, 0);
        bytes.extend_from_slice(&self.check);
        bytes
    }

    /// Decodes the result of [`Self::encode`]. Returns `None` if it is malformed.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (id, check) = bytes.split_at_checked(MAX_ID_BYTES)?;
        let id = str::from_utf8(id).ok()?.trim_end_matches('\0').parse().ok()?;
        Some(Self { id, check: check.try_into().ok()? })
    }
}

/// The header of an encrypted file, from which the file's key is derived.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EncryptionHeader {
    /// The key from which the file's key is derived.
    pub key: KeyFingerprint,
    /// The file's random salt.
    pub salt: [u8; 32],
}

impl EncryptionHeader {
    /// Size of the encoded header.
    pub const BYTES: usize = MAX_ID_BYTES + 16 + 32 + 4;

    /// Encodes the header.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = self.key.encode();
        bytes.extend_from_slice(&self.salt);
        let crc = crc32c::crc32c(&bytes);
        bytes.extend_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Decodes the header at the start of `bytes`. Returns `None` if it is truncated or corrupt.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (checked, crc) = bytes.get(..Self::BYTES)?.split_last_chunk::<4>()?;
        if u32::from_le_bytes(*crc) != crc32c::crc32c(checked) {
            return None;
        }
        let (key, salt) = checked.split_last_chunk::<32>()?;
        Some(Self { key: KeyFingerprint::decode(key)?, salt: *salt })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_round_trips_and_detects_every_flipped_bit() {
        for id in ["k", "2026-12.a_b", &"x".repeat(MAX_ID_BYTES)] {
            let key = KeyFingerprint { id: id.parse().unwrap(), check: [7; 16] };
            let header = EncryptionHeader { key, salt: [9; 32] };
            let bytes = header.encode();
            assert_eq!(bytes.len(), EncryptionHeader::BYTES);
            assert_eq!(EncryptionHeader::decode(&bytes), Some(header));
            for bit in 0..bytes.len() * 8 {
                let mut bytes = bytes.clone();
                bytes[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(EncryptionHeader::decode(&bytes), None, "bit {bit}");
            }
        }
    }

    #[test]
    fn key_id_rejects_unsafe_names() {
        for id in ["", "-a", ".", "a/b", "a b", "a\0", "é", &"x".repeat(MAX_ID_BYTES + 1)] {
            assert_eq!(id.parse::<KeyId>(), Err(InvalidKeyId), "{id:?}");
        }
    }
}
