//! Encoding of snapshot blocks.

use std::io;

use super::corruption::SnapshotCorruption;

const RAW: u8 = 0;
const ZSTD: u8 = 1;

/// The length, checksum and flags of a block, not yet verified.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct BlockHeader {
    pub(super) length: usize,
    crc: u32,
    flags: u8,
}

fn block_crc(length: u32, flags: u8, data: &[u8]) -> u32 {
    let crc = crc32c::crc32c(&length.to_le_bytes());
    crc32c::crc32c_append(crc32c::crc32c_append(crc, &[flags]), data)
}

/// Appends a block to `out`, compressed if that makes it smaller.
pub(super) fn encode(
    data: &[u8],
    zstd: &mut zstd::bulk::Compressor<'_>,
    out: &mut Vec<u8>,
) -> io::Result<()> {
    let compressed = zstd.compress(data)?;
    let (flags, data) =
        if compressed.len() < data.len() { (ZSTD, &*compressed) } else { (RAW, data) };
    let length = u32::try_from(data.len()).map_err(io::Error::other)?;
    out.extend_from_slice(&length.to_le_bytes());
    out.extend_from_slice(&block_crc(length, flags, data).to_le_bytes());
    out.push(flags);
    out.extend_from_slice(data);
    Ok(())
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
        if flags != RAW && flags != ZSTD {
            return Err(SnapshotCorruption::BlockFlags);
        }
        Ok(Self { length, crc: u32::from_le_bytes([a, b, c, d]), flags })
    }

    /// Verifies a block's checksum and decompresses it to at most `limit` bytes.
    pub(super) fn verify_and_decompress(
        self,
        data: Vec<u8>,
        zstd: &mut zstd::bulk::Decompressor<'_>,
        limit: usize,
    ) -> Result<Vec<u8>, SnapshotCorruption> {
        let length = u32::try_from(data.len()).map_err(|_| SnapshotCorruption::BlockLength)?;
        if self.crc != block_crc(length, self.flags, &data) {
            return Err(SnapshotCorruption::BlockChecksum);
        }
        if self.flags == RAW {
            return Ok(data);
        }
        zstd.decompress(&data, limit).map_err(|_| SnapshotCorruption::Decompression)
    }
}
