//! Reads and reloads the file of keys for encryption at rest. It has one `ID BASE64` per line.
//! Errors never quote a line, because it may contain a key.

use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use quorate_core::encryption::{InvalidKeyId, KeyId};
use quorate_raft::encryption::keyring::{EncryptionKey, Keyring};
use quorate_raft::host::Host;

use crate::codec::text_encoding::decode_unicode;
use crate::platform::blocking;

const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of keys. Every handshake reports all their IDs.
pub const MAX_KEYS: usize = 100;
const MAX_FILE_BYTES: u64 = 1 << 20;

/// An unusable key file.
#[derive(Debug, thiserror::Error)]
#[error("{}: {problem}", path.display())]
pub struct KeyFileError {
    path: PathBuf,
    problem: KeyFileProblem,
}

#[derive(Debug, thiserror::Error)]
enum KeyFileProblem {
    #[error("{0}")]
    Io(io::Error),
    #[error("not a file, or larger than 1 MiB")]
    NotFile,
    #[error("not a text file: write keys with `quorate encryption keygen`")]
    NotText,
    #[error("the file has no key: add one with `quorate encryption keygen`")]
    Empty,
    #[error("the file has more than {MAX_KEYS} keys: remove those that nothing needs")]
    TooManyKeys,
    #[error("line {0}: {1}")]
    Line(usize, KeyLineProblem),
}

#[derive(Debug, thiserror::Error)]
enum KeyLineProblem {
    #[error("expected a key ID, a space and a Base64 key, as `quorate encryption keygen` prints")]
    Fields,
    #[error(transparent)]
    Id(#[from] InvalidKeyId),
    #[error("key \"{0}\" is not valid Base64")]
    NotBase64(KeyId),
    #[error("key \"{0}\" has {1} bytes after Base64 decoding; 32 are required")]
    Length(KeyId, usize),
    #[error("the key ID \"{0}\" is used twice")]
    DuplicateId(KeyId),
    #[error("key \"{0}\" is a copy of an earlier key: generate a new one")]
    DuplicateKey(KeyId),
}

/// Returns the key file line for a key.
pub fn format_key(id: &KeyId, secret: &[u8; 32]) -> String {
    format!("{id} {}\n", STANDARD.encode(secret))
}

fn parse_line(line: &str) -> Result<EncryptionKey, KeyLineProblem> {
    let [id, encoded] = line.split_whitespace().collect::<Vec<_>>()[..] else {
        return Err(KeyLineProblem::Fields);
    };
    let id: KeyId = id.parse()?;
    let Ok(secret) = STANDARD_NO_PAD.decode(encoded.trim_end_matches('=')) else {
        return Err(KeyLineProblem::NotBase64(id));
    };
    match <[u8; 32]>::try_from(secret.as_slice()) {
        Ok(secret) => Ok(EncryptionKey::new(id, secret)),
        Err(_) => Err(KeyLineProblem::Length(id, secret.len())),
    }
}

fn parse(bytes: &[u8]) -> Result<Vec<EncryptionKey>, KeyFileProblem> {
    let text = decode_unicode(bytes).map_err(|_| KeyFileProblem::NotText)?;
    let mut keys = Vec::new();
    let mut ids = BTreeSet::new();
    let mut checks = BTreeSet::new();
    for (number, line) in (1..).zip(text.lines()) {
        let line = line.split('#').next().unwrap_or_default();
        if line.trim().is_empty() {
            continue;
        }
        let invalid = |problem| KeyFileProblem::Line(number, problem);
        let key = parse_line(line).map_err(invalid)?;
        let id = key.fingerprint().id.clone();
        if !ids.insert(id.clone()) {
            return Err(invalid(KeyLineProblem::DuplicateId(id)));
        }
        if !checks.insert(key.fingerprint().check) {
            return Err(invalid(KeyLineProblem::DuplicateKey(id)));
        }
        keys.push(key);
    }
    match keys.len() {
        0 => Err(KeyFileProblem::Empty),
        1..=MAX_KEYS => Ok(keys),
        _ => Err(KeyFileProblem::TooManyKeys),
    }
}

/// Reads the keys in a key file. Blocking.
///
/// # Errors
/// The file is unreadable, malformed or has no key.
pub fn read_keys(path: &Path) -> Result<Vec<EncryptionKey>, KeyFileError> {
    let read = || {
        // Check the file type first, because opening a named pipe would block.
        let metadata = std::fs::metadata(path).map_err(KeyFileProblem::Io)?;
        if !metadata.is_file() || metadata.len() > MAX_FILE_BYTES {
            return Err(KeyFileProblem::NotFile);
        }
        parse(&std::fs::read(path).map_err(KeyFileProblem::Io)?)
    };
    read().map_err(|problem| KeyFileError { path: path.to_owned(), problem })
}

/// A key file and the keys last read from it.
#[derive(Debug, Clone)]
pub struct KeyFile {
    pub(crate) path: PathBuf,
    pub keyring: Arc<Keyring>,
}

impl KeyFile {
    /// Reads a key file. Blocking.
    ///
    /// # Errors
    /// Fails like [`read_keys`].
    pub fn load(path: &Path) -> Result<Self, KeyFileError> {
        Ok(Self { path: path.to_owned(), keyring: Keyring::new(read_keys(path)?, Host::default()) })
    }

    /// Reloads the file periodically. While it is invalid, the current keys stay in use.
    pub(crate) async fn reload_periodically(self) {
        let path = self.path.display().to_string();
        let file = self.path.clone();
        let metadata = blocking::run(move || file.metadata()).await;
        if metadata.is_ok_and(|metadata| metadata.permissions().mode() & 0o004 != 0) {
            tracing::warn!(path, "the encryption key file is readable by all users; run chmod 600");
        }
        let mut last = None;
        loop {
            let file = self.path.clone();
            let read = blocking::run(move || read_keys(&file)).await;
            let ids = |keys: &Vec<EncryptionKey>| {
                let ids: Vec<_> = keys.iter().map(|key| key.fingerprint().id.as_str()).collect();
                ids.join(",")
            };
            let outcome = read.as_ref().map(ids).map_err(ToString::to_string);
            match read {
                Ok(keys) => self.keyring.reload(keys),
                Err(error) => self.keyring.set_key_file_error(error.to_string()),
            }
            match &outcome {
                _ if last.as_ref() == Some(&outcome) => {}
                Ok(keys) => tracing::info!(path, keys = %keys, "encryption keys loaded"),
                Err(error) => {
                    tracing::warn!(%error, "cannot reload the encryption key file; keeping the current keys");
                }
            }
            last = Some(outcome);
            tokio::time::sleep(RELOAD_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(byte: u8) -> String {
        STANDARD.encode([byte; 32])
    }

    #[test]
    fn key_file_is_accepted_as_editors_save_it() {
        let a = encoded(1);
        let b = encoded(2);
        let plain = format!("k1 {a}\nk2 {b}");
        let utf16 = "\u{feff}".encode_utf16().chain(plain.encode_utf16());
        let fingerprints = |bytes: Vec<u8>| -> Vec<_> {
            parse(&bytes).unwrap().iter().map(|key| key.fingerprint().clone()).collect()
        };
        let expected = fingerprints(plain.clone().into_bytes());
        assert_eq!(expected.iter().map(|key| key.id.as_str()).collect::<Vec<_>>(), ["k1", "k2"]);
        for bytes in [
            format!("\u{feff}k1 {a}\r\n\r\nk2 {b}\r\n").into_bytes(),
            format!("# keys\n  k1\t{a}  # 2026\nk2   {}\n\n", b.trim_end_matches('=')).into_bytes(),
            utf16.flat_map(u16::to_le_bytes).collect(),
        ] {
            assert_eq!(fingerprints(bytes), expected);
        }
    }

    #[test]
    fn key_file_error_names_line_without_quoting_key() {
        let a = encoded(1);
        let b = encoded(2);
        for (text, expected) in [
            ("# none\n".to_owned(), "has no key"),
            ("\0\u{1}".to_owned(), "not a text file"),
            (format!("\n{a}"), "line 2: expected a key ID, a space"),
            (format!("k1 {a}k2 {b}"), "line 1: expected a key ID"),
            (format!("{a} k1"), "line 1: a key ID must have"),
            (format!("k1 \"{a}\""), "key \"k1\" is not valid Base64"),
            (format!("k1 {}", "ab".repeat(32)), "has 48 bytes"),
            (format!("k1 {a}\nk1 {b}"), "line 2: the key ID \"k1\" is used twice"),
            (format!("k1 {a}\nk2 {a}"), "key \"k2\" is a copy"),
        ] {
            let error = parse(text.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(expected) && !error.contains("AQEBAQEB"), "{error}");
        }
    }
}
