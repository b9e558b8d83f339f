//! Encoding of snapshot blocks.

use std::io;

use super::block_cipher::BlockCipher;
use super::corruption::SnapshotCorruption;

const RAW: u8 = 0;
const ZSTD: u8 = 1;
/// The flags of the empty block that ends the blocks of an encrypted file.
const LAST: u8 = 2;

/// The length, checksum and flags of a block, not yet verified.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct BlockHeader {
    pub(super) length: usize,
    pub(super) crc: u32,
    pub(super) flags: u8,
}

fn block_crc(length: u32, flags: u8, data: &[u8]) -> u32 {
    let crc = crc32c::crc32c(&length.to_le_bytes());
    crc32c::crc32c_append(crc32c::crc32c_append(crc, &[flags]), data)
}

/// The data of a block before encryption.
pub(super) struct CompressedBlock {
    pub(super) flags: u8,
    pub(super) data: Vec<u8>,
}

impl CompressedBlock {
    /// Compresses `data`, unless that would not make it smaller.
    pub(super) fn new(data: &[u8], zstd: &mut zstd::bulk::Compressor<'_>) -> io::Result<Self> {
        let compressed = zstd.compress(data)?;
        Ok(if compressed.len() < data.len() {
            Self { flags: ZSTD, data: compressed }
        } else {
            Self { flags: RAW, data: data.to_vec() }
        })
    }

    /// Appends the block to `out`, encrypted if there is a cipher.
    pub(super) fn encode(
        &self,
        cipher: Option<&mut BlockCipher>,
        out: &mut Vec<u8>,
    ) -> io::Result<BlockHeader> {
        match cipher {
            Some(cipher) => frame(self.flags, &cipher.encrypt(self.flags, &self.data)?, out),
            None => frame(self.flags, &self.data, out),
        }
    }
}

/// Appends the block that ends the blocks of an encrypted file.
pub(super) fn encode_last(cipher: &mut BlockCipher, out: &mut Vec<u8>) -> io::Result<()> {
    frame(LAST, &cipher.encrypt(LAST, &[])?, out).map(drop)
}

fn frame(flags: u8, data: &[u8], out: &mut Vec<u8>) -> io::Result<BlockHeader> {
    let length = u32::try_from(data.len()).map_err(io::Error::other)?;
    let crc = block_crc(length, flags, data);
    out.extend_from_slice(&length.to_le_bytes());
    out.extend_from_slice(&crc.to_le_bytes());
    out.push(flags);
    out.extend_from_slice(data);
    Ok(BlockHeader { length: data.len(), crc, flags })
}

impl BlockHeader {
    /// Decodes a block header from its `length` and `rest`, which holds the checksum and flags.
    /// Rejects a length above `limit`, so that a corrupt one cannot cause a huge allocation.
    pub(super) fn decode(
        length: u32,
        rest: [u8; 5],
        limit: usize,
    ) -> Result<Self, SnapshotCorruption> {
        let [a, b, c, d, flags] = rest;
        let length = usize::try_from(length).map_err(|_| SnapshotCorruption::BlockLength)?;
        if length > limit {
            return Err(SnapshotCorruption::BlockLength);
        }
        if flags > LAST {
            return Err(SnapshotCorruption::BlockFlags);
        }
        Ok(Self { length, crc: u32::from_le_bytes([a, b, c, d]), flags })
    }

    /// Returns whether this block ends the blocks of an encrypted file.
    pub(super) const fn is_last(self) -> bool {
        self.flags == LAST
    }

    /// Verifies the checksum of a block's stored data.
    pub(super) fn verify(self, data: &[u8]) -> Result<(), SnapshotCorruption> {
        let length = u32::try_from(data.len()).map_err(|_| SnapshotCorruption::BlockLength)?;
        if self.crc != block_crc(length, self.flags, data) {
            return Err(SnapshotCorruption::BlockChecksum);
        }
        Ok(())
    }

    /// Decompresses a block's plaintext to at most `limit` bytes.
    pub(super) fn decompress(
        self,
        data: Vec<u8>,
        zstd: &mut zstd::bulk::Decompressor<'_>,
        limit: usize,
    ) -> Result<Vec<u8>, SnapshotCorruption> {
        match self.flags {
            RAW => Ok(data),
            ZSTD => zstd.decompress(&data, limit).map_err(|_| SnapshotCorruption::Decompression),
            _ => Err(SnapshotCorruption::BlockFlags),
        }
    }
}
