//! Reads the cluster secret and the Nacos token key from their files.

use std::fmt;

use super::error::SettingPathError;
use crate::auth::NacosTokenKey;
use crate::codec::hex_and_address::hex;
use crate::codec::text_encoding;

/// The secret that all nodes share. `Debug` redacts it.
#[derive(Clone)]
pub struct ClusterSecret(Vec<u8>);

impl ClusterSecret {
    /// Returns the secret in hexadecimal, as sent in request headers.
    pub fn header_text(&self) -> String {
        hex(&self.0)
    }

    /// Returns whether the secret starts with a byte order mark. The mark is part of the secret,
    /// which is bytes rather than text.
    pub(crate) fn has_byte_order_mark(&self) -> bool {
        encoding_rs::Encoding::for_bom(&self.0).is_some()
    }

    /// Returns the secret if it is text, rather than random bytes.
    pub(crate) fn as_text(&self) -> Option<&str> {
        std::str::from_utf8(&self.0).ok()
    }

    /// Like [`Self::read`], but returns `None` if the file does not exist.
    ///
    /// # Errors
    /// The file exists and is invalid.
    pub(crate) fn read_if_exists(path: &str) -> Result<Option<Self>, SettingPathError> {
        if std::path::Path::new(path).exists() { Self::read(path).map(Some) } else { Ok(None) }
    }

    /// Reads the secret from a file, without trailing line breaks.
    ///
    /// # Errors
    /// The file is unreadable or the secret is too short.
    pub fn read(path: &str) -> Result<Self, SettingPathError> {
        const MIN_BYTES: usize = 16;
        // Check the file type first, because opening a named pipe would block.
        let metadata =
            std::fs::metadata(path).map_err(|error| SettingPathError::io(path, error))?;
        if !metadata.is_file() {
            return Err(SettingPathError::NotFile(path.to_owned()));
        }
        let mut secret = std::fs::read(path).map_err(|error| SettingPathError::io(path, error))?;
        while secret.last().is_some_and(|byte| b"\r\n".contains(byte)) {
            secret.truncate(secret.len() - 1);
        }
        if secret.len() < MIN_BYTES {
            let found = secret.len();
            return Err(SettingPathError::ShortSecret {
                path: path.to_owned(),
                found,
                min: MIN_BYTES,
            });
        }
        Ok(Self(secret))
    }
}

/// Reads the token signing key of a Nacos cluster.
///
/// # Errors
/// The file is unreadable or the key is invalid.
pub(super) fn token_key(path: &str) -> Result<NacosTokenKey, SettingPathError> {
    let bytes = std::fs::read(path).map_err(|error| SettingPathError::io(path, error))?;
    let text = text_encoding::text(path.as_ref(), &bytes)?;
    NacosTokenKey::parse(&text)
        .map_err(|cause| SettingPathError::TokenKey { path: path.to_owned(), cause })
}

impl fmt::Debug for ClusterSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterSecret(..)")
    }
}
