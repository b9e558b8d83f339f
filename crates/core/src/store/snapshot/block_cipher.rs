//! Encryption of snapshot blocks. Each block is bound to the file's headers and to its position, so
//! that blocks cannot be replaced, reordered or dropped.

use std::io;
use std::path::Path;

use crate::encryption::{EncryptionError, FileCipher};

/// The cipher of one snapshot file. It handles the blocks in order.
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

    fn next_aad(&mut self, flags: u8) -> Vec<u8> {
        let number = self.next_block.to_le_bytes();
        self.next_block += 1;
        [self.headers.as_slice(), &number, &[flags]].concat()
    }

    /// Encrypts the next block.
    pub(super) fn encrypt(&mut self, flags: u8, data: &[u8]) -> io::Result<Vec<u8>> {
        let aad = self.next_aad(flags);
        self.cipher.encrypt(&aad, data)
    }

    /// Decrypts the next block of the file at `path`.
    pub(super) fn decrypt(
        &mut self,
        flags: u8,
        data: &[u8],
        path: &Path,
    ) -> Result<Vec<u8>, EncryptionError> {
        let aad = self.next_aad(flags);
        self.cipher.decrypt(&aad, data, path)
    }
}
