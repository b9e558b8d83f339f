//! Key derivation with HKDF-SHA256, and AES-256-GCM with a random nonce for each record.

use std::fmt;
use std::io;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use parking_lot::Mutex;
use quorate_core::encryption::{FileKind, RecordCipher};

use crate::host::Host;

/// Number of nonces fetched from the operating system with one system call.
const NONCES_PER_FETCH: usize = 256;

fn hkdf(secret: &[u8; 32], salt: &[u8], info: &[&[u8]]) -> [u8; 32] {
    let mut output = [0; 32];
    let prk = Salt::new(HKDF_SHA256, salt).extract(secret);
    prk.expand(info, HKDF_SHA256)
        .and_then(|okm| okm.fill(&mut output))
        .expect("the output of HKDF-SHA256 can be as long as one hash");
    output
}

/// Returns the check value of a key.
pub(super) fn check_value(secret: &[u8; 32]) -> [u8; 16] {
    // RFC 5869 defines an absent salt as a hash-sized string of zeros.
    let derived = hkdf(secret, &[0; 32], &[b"quorate key check v1"]);
    let mut check = [0; 16];
    check.copy_from_slice(derived.split_at(16).0);
    check
}

/// The cipher of one file.
pub(super) struct AesGcmCipher {
    key: LessSafeKey,
    host: Host,
    /// Random nonces that were not used yet. Each is removed when it is used.
    nonces: Mutex<Vec<[u8; NONCE_LEN]>>,
}

impl fmt::Debug for AesGcmCipher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AesGcmCipher").finish_non_exhaustive()
    }
}

impl AesGcmCipher {
    /// Derives the key of the file with this type and salt.
    pub(super) fn new(secret: &[u8; 32], kind: FileKind, salt: &[u8; 32], host: Host) -> Self {
        let kind: &[u8] = match kind {
            FileKind::Log => b"log",
            FileKind::Snapshot => b"snapshot",
            FileKind::Store => b"store",
            FileKind::History => b"history",
        };
        let file_key = hkdf(secret, salt, &[b"quorate file key v1 ", kind]);
        let key = UnboundKey::new(&AES_256_GCM, &file_key).expect("an AES-256 key has 32 bytes");
        Self { key: LessSafeKey::new(key), host, nonces: Mutex::default() }
    }

    fn next_nonce(&self) -> io::Result<[u8; NONCE_LEN]> {
        let mut nonces = self.nonces.lock();
        loop {
            if let Some(nonce) = nonces.pop() {
                return Ok(nonce);
            }
            let mut fetched = vec![[0; NONCE_LEN]; NONCES_PER_FETCH];
            self.host.fill_random(fetched.as_flattened_mut())?;
            *nonces = fetched;
        }
    }
}

impl RecordCipher for AesGcmCipher {
    fn encrypt(&self, aad: &[u8], parts: &[&[u8]], out: &mut Vec<u8>) -> io::Result<()> {
        let nonce = self.next_nonce()?;
        let start = out.len();
        out.extend_from_slice(&nonce);
        for part in parts {
            out.extend_from_slice(part);
        }
        let (_, plaintext) = out.split_at_mut(start + NONCE_LEN);
        let nonce = Nonce::assume_unique_for_key(nonce);
        match self.key.seal_in_place_separate_tag(nonce, Aad::from(aad), plaintext) {
            Ok(tag) => {
                out.extend_from_slice(tag.as_ref());
                Ok(())
            }
            Err(_) => {
                out.truncate(start);
                Err(io::Error::other("AES-GCM encryption failed"))
            }
        }
    }

    fn decrypt(&self, aad: &[u8], record: &[u8]) -> Option<Vec<u8>> {
        let (nonce, ciphertext) = record.split_first_chunk::<NONCE_LEN>()?;
        let mut data = ciphertext.to_vec();
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let length = self.key.open_in_place(nonce, Aad::from(aad), &mut data).ok()?.len();
        data.truncate(length);
        Some(data)
    }
}
