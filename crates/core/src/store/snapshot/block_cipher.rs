//! Encryption of snapshot blocks. Each block is bound to the file's headers and to its position, so
//! that blocks cannot be replaced, reordered or dropped.

use std::io;
use std::path::Path;

use crate::encryption::{EncryptionError, FileCipher};

/// The cipher of one snapshot file. It counts the blocks that it has handled.
#[derive(Debug)]
pub(super) struct BlockCipher {
    cipher: FileCipher,
    /// The encryption header and the data of the header block.
    headers: Vec<u8>,
    next_block: u64,
}

impl BlockCipher {
    /// Creates the cipher for the blocks that follow the header block, whose data is `header`.
    pub(super) fn new(cipher: FileCipher, header: &[u8]) -> Self {
        let headers = [cipher.header().encode().as_slice(), header].concat();
        Self { cipher, headers, next_block: 0 }
    }

    fn aad(&self, number: u64, flags: u8) -> Vec<u8> {
        [self.headers.as_slice(), &number.to_le_bytes(), &[flags]].concat()
    }

    /// Encrypts the next block.
    pub(super) fn encrypt(&mut self, flags: u8, data: &[u8]) -> io::Result<Vec<u8>> {
        let aad = self.aad(self.next_block, flags);
        self.next_block += 1;
        self.cipher.encrypt(&aad, data)
    }

    /// Decrypts the next block of the file at `path`.
    pub(super) fn decrypt(
        &mut self,
        flags: u8,
        data: &[u8],
        path: &Path,
    ) -> Result<Vec<u8>, EncryptionError> {
        let number = self.next_block;
        self.next_block += 1;
        self.decrypt_block(number, flags, data, path)
    }

    /// Decrypts the block that follows `number` other blocks of rows in the file at `path`.
    pub(super) fn decrypt_block(
        &self,
        number: u64,
        flags: u8,
        data: &[u8],
        path: &Path,
    ) -> Result<Vec<u8>, EncryptionError> {
        self.cipher.decrypt(&self.aad(number, flags), data, path)
    }
}
