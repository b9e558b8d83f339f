//! Reuse of the previous snapshot's history blocks.
//!
//! The history is usually the largest part of a snapshot, and its entries never change. A block
//! whose entries all still exist is therefore copied instead of read and compressed again.
//!
//! The index of these blocks exists only in the memory of the process that wrote the file. The new
//! file is complete and has the usual format. A block that cannot be read or verified is encoded
//! again from the state.

use std::fs::File;
use std::io;
use std::ops::RangeInclusive;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use super::block::{BlockHeader, CompressedBlock};
use super::block_cipher::BlockCipher;
use crate::store::HistoryEntry;
use crate::store::state::HistoryIndex;

/// A snapshot file that this process wrote.
#[derive(Debug)]
pub struct PreviousSnapshot {
    /// The file's current path.
    pub path: PathBuf,
    /// The file's history blocks.
    pub blocks: HistoryBlocks,
}

/// The index of the reusable blocks of a snapshot file.
#[derive(Debug, Default)]
pub struct HistoryBlocks {
    /// The blocks in the order of their entries' IDs.
    pub(super) blocks: Vec<HistoryBlock>,
    pub(super) cipher: Option<BlockCipher>,
}

/// A block that holds only whole history entries.
#[derive(Debug)]
pub(super) struct HistoryBlock {
    pub(super) entries: HistoryRange,
    pub(super) location: BlockLocation,
}

/// The place of a block in its file.
#[derive(Debug)]
pub(super) struct BlockLocation {
    /// The number of preceding blocks of rows.
    pub(super) number: u64,
    /// The offset of the block's data.
    pub(super) offset: u64,
    /// The header as it was written. Its checksum also detects a file that was replaced.
    pub(super) header: BlockHeader,
}

/// A summary of consecutive history entries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct HistoryRange {
    pub(super) ids: RangeInclusive<u64>,
    pub(super) count: u64,
    digest_sum: u128,
}

impl HistoryRange {
    pub(super) const fn new(entry: &HistoryEntry) -> Self {
        Self { ids: entry.id..=entry.id, count: 1, digest_sum: entry.digest() }
    }

    /// Extends the range by the next entry.
    pub(super) const fn push(&mut self, entry: &HistoryEntry) {
        self.ids = *self.ids.start()..=entry.id;
        self.count += 1;
        self.digest_sum = self.digest_sum.wrapping_add(entry.digest());
    }

    /// Returns whether `history` has exactly these entries within the range's IDs.
    fn is_unchanged_in(&self, history: &HistoryIndex) -> bool {
        let following = history.from(*self.ids.start());
        let mut entries = following.take_while(|entry| self.ids.contains(&entry.id));
        let Some(first) = entries.next() else { return false };
        let mut current = Self::new(first);
        entries.for_each(|entry| current.push(entry));
        current == *self
    }
}

impl PreviousSnapshot {
    /// Returns the block that starts with the entry `id`, if its entries are unchanged in `history`
    /// and it passes verification. Blocks.
    pub(super) fn unchanged_block(
        &self,
        id: u64,
        history: &HistoryIndex,
    ) -> Option<(HistoryRange, CompressedBlock)> {
        let blocks = &self.blocks.blocks;
        let position = blocks.binary_search_by_key(&id, |block| *block.entries.ids.start()).ok()?;
        let block = blocks.get(position).filter(|block| block.entries.is_unchanged_in(history))?;
        match self.read(&block.location) {
            Ok(compressed) => Some((block.entries.clone(), compressed)),
            Err(error) => {
                // The file may have been deleted after a newer snapshot was installed.
                let path = self.path.display();
                tracing::debug!(%path, %error, "cannot reuse a block of the previous snapshot");
                None
            }
        }
    }

    /// Reads, verifies and decrypts a block.
    fn read(&self, location: &BlockLocation) -> io::Result<CompressedBlock> {
        let BlockLocation { number, offset, header } = *location;
        let mut data = vec![0; header.length];
        File::open(&self.path)?.read_exact_at(&mut data, offset)?;
        header.verify(&data).map_err(io::Error::other)?;
        if let Some(cipher) = &self.blocks.cipher {
            let decrypted = cipher.decrypt_block(number, header.flags, &data, &self.path);
            data = decrypted.map_err(io::Error::other)?;
        }
        Ok(CompressedBlock { flags: header.flags, data })
    }
}

#[cfg(test)]
mod tests;
