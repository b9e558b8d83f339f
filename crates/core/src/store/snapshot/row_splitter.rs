//! Splits the data of snapshot blocks into rows.

use bytes::Bytes;

use super::MAX_ROW_BYTES;
use super::corruption::SnapshotCorruption;

/// The position within a sequence of rows.
#[derive(Default)]
pub(super) struct RowSplitter {
    /// The start of a row that continues in the next block, including its length prefix.
    pub(super) partial: Vec<u8>,
    pub(super) count: u64,
}

impl RowSplitter {
    pub(super) fn feed(
        &mut self,
        data: &[u8],
        take: &mut impl FnMut(Bytes) -> Result<(), SnapshotCorruption>,
    ) -> Result<(), SnapshotCorruption> {
        let mut rest = data;
        while !self.partial.is_empty() {
            // Read byte by byte until the length prefix is complete, then take the rest of the row
            // at once.
            let missing = match row_bounds(&self.partial)? {
                Some((start, length)) => (start + length).saturating_sub(self.partial.len()),
                None => 1,
            };
            let Some((more, remainder)) = rest.split_at_checked(missing) else {
                self.partial.extend_from_slice(rest);
                return Ok(());
            };
            self.partial.extend_from_slice(more);
            rest = remainder;
            if let Some((start, length)) = row_bounds(&self.partial)?
                && self.partial.len() == start + length
            {
                let row = std::mem::take(&mut self.partial);
                self.take(Bytes::from(row).split_off(start), take)?;
            }
        }
        while let Some((start, length)) = row_bounds(rest)?
            && let Some((framed, remainder)) = rest.split_at_checked(start + length)
        {
            let row = framed.get(start..).unwrap_or_default();
            self.take(Bytes::copy_from_slice(row), take)?;
            rest = remainder;
        }
        self.partial.extend_from_slice(rest);
        Ok(())
    }

    fn take(
        &mut self,
        row: Bytes,
        take: &mut impl FnMut(Bytes) -> Result<(), SnapshotCorruption>,
    ) -> Result<(), SnapshotCorruption> {
        self.count += 1;
        take(row)
    }
}

/// Parses the length prefix at the start of `bytes`. Returns the row's offset and length, or `None`
/// if the prefix is incomplete.
fn row_bounds(bytes: &[u8]) -> Result<Option<(usize, usize)>, SnapshotCorruption> {
    // A row's length is below 2^28, so its varint has at most four bytes.
    let mut length = 0;
    for (index, byte) in bytes.iter().take(4).enumerate() {
        length |= usize::from(byte & 0x7f) << (7 * index);
        if byte & 0x80 == 0 {
            if length > MAX_ROW_BYTES {
                return Err(SnapshotCorruption::RowLength);
            }
            return Ok(Some((index + 1, length)));
        }
    }
    if bytes.len() >= 4 { Err(SnapshotCorruption::RowLength) } else { Ok(None) }
}
