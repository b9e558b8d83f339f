//! Writes rows: the small ones to sled, and the large ones to the row files, with their locations in
//! sled.

use super::StorageError;
use super::merged_batch::MAX_KEYS;
use super::row_files::RowFiles;
use super::rows::{self, Body, EXTENT_KEY, EntryValue, MAX_INLINE_BYTES, Totals};
use crate::failpoint;

/// The row files, and the totals of all rows that were added to batches.
#[derive(Debug)]
pub(super) struct RowWriter {
    pub(super) files: RowFiles,
    pub(super) totals: Totals,
}

impl RowWriter {
    /// Adds to `batch` a write of `row` at sled key `entry`, or a deletion if `row` is `None`. A
    /// batch may change each key only once.
    pub(super) fn put(
        &mut self,
        db: &sled::Db,
        batch: &mut sled::Batch,
        entry: &[u8],
        row: Option<&[u8]>,
    ) -> Result<(), StorageError> {
        // The write loads the same tree node, so reading the old value costs no extra I/O.
        if let Some(old) = db.get(entry)? {
            let EntryValue { crc, body } = EntryValue::decode(&old)?;
            self.totals.subtract(entry, crc);
            match body {
                Body::Inline(_) => {}
                Body::InFile(location) => self.files.release(location),
                Body::Chunked { chunks, .. } => {
                    (0..chunks).for_each(|index| batch.remove(rows::chunk_key(entry, index)));
                }
            }
        }
        let Some(row) = row else {
            batch.remove(entry);
            return Ok(());
        };
        let crc = rows::entry_crc(entry, row);
        self.totals.add(entry, crc);
        let body = if row.len() <= MAX_INLINE_BYTES {
            Body::Inline(row)
        } else {
            Body::InFile(self.files.append(entry, row)?)
        };
        batch.insert(entry, EntryValue { crc, body }.encode());
        Ok(())
    }

    /// Makes the records that `batch` refers to durable, and then applies it.
    pub(super) fn apply(
        &mut self,
        db: &sled::Db,
        mut batch: sled::Batch,
    ) -> Result<(), StorageError> {
        batch.insert(EXTENT_KEY, self.files.commit()?.encode());
        Ok(db.apply_batch(batch)?)
    }

    /// Reads about `budget` bytes of the oldest row file, and copies its live records to the newest.
    /// Returns true at the end of the file. A copy changes no row, so the state header stays valid.
    pub(super) fn compact_oldest(
        &mut self,
        db: &sled::Db,
        budget: &mut u64,
    ) -> Result<bool, StorageError> {
        let Some(mut reader) = self.files.read_oldest()? else { return Ok(false) };
        let mut batch = sled::Batch::default();
        let mut row = Vec::new();
        let mut copied_rows = 0;
        while *budget > 0
            && let Some(location) = reader.next()?
        {
            *budget = budget.saturating_sub(location.bytes.into());
            let Some(value) = db.get(reader.key())? else { continue };
            let EntryValue { crc, body } = EntryValue::decode(&value)?;
            if body != Body::InFile(location) {
                continue;
            }
            reader.read_row(crc, &mut row)?;
            self.files.release(location);
            let body = Body::InFile(self.files.append(reader.key(), &row)?);
            batch.insert(reader.key(), EntryValue { crc, body }.encode());
            copied_rows += 1;
            if copied_rows % MAX_KEYS == 0 {
                self.apply(db, std::mem::take(&mut batch))?;
            }
        }
        self.apply(db, batch)?;
        self.files.mark_compacted(&reader);
        failpoint::point("rows-copied");
        Ok(reader.is_at_end())
    }
}
