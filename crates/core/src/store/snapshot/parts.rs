//! The history parts of an existing snapshot: which of their entries are still live, and which parts
//! the next snapshot inherits. See `docs/decisions/incremental-snapshots.md`.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use bytes::Bytes;

use super::block::{BlockHeader, CompressedBlock};
use super::block_cipher::BlockCipher;
use super::layout::{Layout, PartPlace, open};
use super::read::history_id;
use super::section_reader::{MAX_BLOCK_BYTES, SectionReader};
use super::{BLOCK_BYTES, SnapshotFileError, State, Throttle, read_header};
use crate::encryption::{KeyFingerprint, Keys, OVERHEAD_BYTES};
use crate::failpoint;
use crate::proto;
use crate::store::HistoryEntry;
use crate::store::id_map::IdMap;
use crate::store::state::HistoryIndex;
use crate::time::LogTime;

/// Maximum number of parts of one snapshot. A transfer keeps all of them open.
pub(super) const MAX_PARTS: usize = 16;
/// Age from which a part is rewritten if it has a removed entry. The rest of a day is left for
/// noticing that, and for deleting the old file.
pub(super) const REWRITE_AGE_MS: u64 = 18 * 3_600_000;
/// A checked byte counts this many times less against the rate limit than a written one, because
/// reading adds nothing to the disk's next flush.
const CHECK_SPEEDUP: usize = 8;

/// Returns the bits of an entry's digest that the index stores. They prevent a part from being used
/// for another entry with the same ID.
pub(super) const fn short_digest(entry: &HistoryEntry) -> u32 {
    let [a, b, c, d, ..] = entry.digest().to_le_bytes();
    u32::from_le_bytes([a, b, c, d])
}

/// A part of an existing snapshot, compared with a newer history.
#[derive(Debug)]
pub(super) struct StoredPart {
    pub(super) place: PartPlace,
    /// The entries that the newer history still has.
    pub(super) entries: proto::PartEntries,
    live_weight: u64,
}

/// Returns whether a snapshot has a part that is due to be rewritten, because it is old and has an
/// entry that `state` lacks. Blocks.
///
/// # Errors
/// Returns [`SnapshotFileError`] if the snapshot's index cannot be read.
pub fn has_overdue_part(
    path: &Path,
    keys: &Keys,
    state: State,
    now: LogTime,
) -> Result<bool, SnapshotFileError> {
    Ok(read_parts(path, keys, &state.into_history())?.iter().any(|part| part.is_overdue(now)))
}

fn read_parts(
    path: &Path,
    keys: &Keys,
    history: &HistoryIndex,
) -> Result<Vec<StoredPart>, SnapshotFileError> {
    let file = open(path)?;
    let Some(layout) = Layout::read_if_incremental(&file, path)? else { return Ok(Vec::new()) };
    let parts = layout.read_index(keys)?.into_iter().zip(layout.parts);
    Ok(parts.map(|(entries, place)| StoredPart::new(place, entries, history)).collect())
}

/// Returns the parts of `previous` that have entries of `history`. An unreadable snapshot has none,
/// so that all entries are written from the state.
pub(super) fn live_parts(
    previous: Option<&Path>,
    keys: &Keys,
    history: &HistoryIndex,
) -> Vec<StoredPart> {
    let parts = previous.map(|path| read_parts(path, keys, history)).transpose();
    let parts = parts.unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot use the previous snapshot; writing the whole history");
        None
    });
    parts.into_iter().flatten().filter(|part| part.live_weight > 0).collect()
}

/// The use of the previous snapshot's parts.
#[derive(Debug, Default)]
pub(super) struct PartPlan {
    /// The parts that the new snapshot lists.
    pub(super) inherited: Vec<StoredPart>,
    /// The parts whose live entries go into the new part.
    pub(super) rewritten: Vec<StoredPart>,
}

impl PartPlan {
    /// Selects the parts of `previous` that a snapshot with this key inherits.
    pub(super) fn new(
        parts: Vec<StoredPart>,
        previous: Option<&Path>,
        key: Option<&KeyFingerprint>,
        history_weight: u64,
        now: LogTime,
    ) -> Self {
        let has_key = |path| read_header(path).is_ok_and(|header| header.key.as_ref() == key);
        let can_share = previous.is_some_and(has_key);
        // A received snapshot contains its parts, so they would be deleted with it.
        let (mut inherited, mut rewritten): (Vec<_>, Vec<_>) = parts.into_iter().partition(|it| {
            can_share && Some(it.place.path.as_path()) != previous && !it.is_overdue(now)
        });
        inherited.sort_by_key(StoredPart::dead_share);
        let mut dead: u128 = inherited.iter().map(|it| u128::from(it.dead_weight())).sum();
        while dead > u128::from(history_weight)
            && let Some(emptiest) = inherited.pop()
        {
            dead -= u128::from(emptiest.dead_weight());
            rewritten.push(emptiest);
        }
        if inherited.len() >= MAX_PARTS {
            // Merging half of them at once keeps the large parts from being copied again and again.
            inherited.sort_by_key(|part| std::cmp::Reverse(part.live_weight));
            rewritten.extend(inherited.drain(MAX_PARTS / 2..));
        }
        inherited.sort_by_key(|part| part.entries.created_ms);
        Self { inherited, rewritten }
    }

    /// Reads the inherited parts, and rewrites those that fail their checksum instead.
    ///
    /// # Errors
    /// Fails only if `throttle` does.
    pub(super) fn check_inherited(&mut self, throttle: Throttle<'_>) -> io::Result<()> {
        for part in std::mem::take(&mut self.inherited) {
            if let Err(error) = part.check(throttle)? {
                let path = part.place.path.display();
                tracing::error!(%path, %error, "snapshot part is damaged; writing its entries again");
                self.rewritten.push(part);
            } else {
                self.inherited.push(part);
            }
        }
        Ok(())
    }
}

impl StoredPart {
    fn new(place: PartPlace, mut entries: proto::PartEntries, history: &HistoryIndex) -> Self {
        let mut live_weight = 0;
        for block in &mut entries.blocks {
            let listed = block.ids.iter().zip(&block.digests);
            let live = listed.filter_map(|(&id, &digest)| {
                let entry = history.get(id).filter(|entry| short_digest(entry) == digest)?;
                live_weight += entry.weight();
                Some((id, digest))
            });
            let (ids, digests): (Vec<_>, Vec<_>) = live.unzip();
            let place = block.place.filter(|_| ids.len() == block.ids.len());
            *block = proto::BlockEntries { ids, digests, place };
        }
        entries.blocks.retain(|block| !block.ids.is_empty());
        Self { place, entries, live_weight }
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = u64> {
        self.entries.blocks.iter().flat_map(|block| block.ids.iter().copied())
    }

    /// Decompresses the whole part, and passes `take` the row of each of these entries that it has.
    pub(super) fn read_rows(
        &self,
        ids: &IdMap<()>,
        keys: &Keys,
        mut take: impl FnMut(u64, Bytes) -> io::Result<()>,
    ) -> io::Result<()> {
        let wanted: BTreeSet<_> = self.ids().filter(|id| ids.get(*id).is_some()).collect();
        if wanted.is_empty() {
            return Ok(());
        }
        let PartPlace { id, path, offset } = &self.place;
        let mut taken = Ok(());
        let read = open(path).and_then(|file| {
            let mut reader = SectionReader::new(self.place.reader(&file), path, *offset)?;
            reader.unlock(keys)?;
            reader.read_rows(|row| {
                let id = history_id(&row)?;
                if wanted.contains(&id) && taken.is_ok() {
                    taken = take(id, row);
                }
                Ok(())
            })
        });
        if read.map_err(io::Error::other)?.0 != *id {
            return Err(io::Error::other(format!("{} has been replaced", path.display())));
        }
        taken
    }

    const fn dead_weight(&self) -> u64 {
        self.entries.weight.saturating_sub(self.live_weight)
    }

    /// Returns the share of removed entries, in millionths.
    fn dead_share(&self) -> u128 {
        u128::from(self.dead_weight()) * 1_000_000 / u128::from(self.entries.weight.max(1))
    }

    fn is_overdue(&self, now: LogTime) -> bool {
        // A part from the future would otherwise keep its entries until the date has caught up.
        let age_ms = now.0.abs_diff(self.entries.created_ms);
        self.dead_weight() > 0 && age_ms >= failpoint::bound("part-age-ms", REWRITE_AGE_MS)
    }

    /// Verifies the checksum of the whole part. The outer error is that of `throttle`.
    fn check(&self, throttle: Throttle<'_>) -> io::Result<io::Result<()>> {
        let file = match open(&self.place.path) {
            Ok(file) => file,
            Err(SnapshotFileError::Io { source, .. }) => return Ok(Err(source)),
            Err(error) => return Ok(Err(io::Error::other(error))),
        };
        let mut reader = self.place.reader(&file);
        let mut buffer = vec![0; BLOCK_BYTES];
        let mut crc = 0;
        let mut bytes = 0;
        loop {
            let read = match reader.read(&mut buffer) {
                Ok(0) => break,
                Ok(read) => read,
                Err(error) => return Ok(Err(error)),
            };
            crc = crc32c::crc32c_append(crc, buffer.split_at(read).0);
            bytes += read as u64;
            throttle(read / CHECK_SPEEDUP)?;
        }
        let is_intact = crc == self.place.id.crc && bytes == self.place.id.bytes;
        Ok(is_intact.then_some(()).ok_or_else(|| io::Error::other("checksum mismatch")))
    }
}

/// An open part whose blocks are copied without decompressing them.
pub(super) struct BlockSource<'a> {
    place: &'a PartPlace,
    file: File,
    cipher: Option<BlockCipher>,
}

impl<'a> BlockSource<'a> {
    pub(super) fn open(place: &'a PartPlace, keys: &Keys) -> Result<Self, SnapshotFileError> {
        let file = open(&place.path)?;
        let mut reader = SectionReader::new(place.reader(&file), &place.path, place.offset)?;
        reader.unlock(keys)?;
        let cipher = reader.into_cipher();
        Ok(Self { place, file, cipher })
    }

    /// Reads, verifies and decrypts a block. The index's checksum also detects a replaced file.
    pub(super) fn read(&self, block: proto::BlockPlace) -> io::Result<CompressedBlock> {
        let flags = u8::try_from(block.flags).map_err(io::Error::other)?;
        let [a, b, c, d] = block.crc.to_le_bytes();
        let limit = MAX_BLOCK_BYTES + OVERHEAD_BYTES;
        let header = BlockHeader::decode(block.length, [a, b, c, d, flags], limit);
        let header = header.map_err(io::Error::other)?;
        let mut data = vec![0; header.length];
        self.file.read_exact_at(&mut data, self.place.offset.saturating_add(block.offset))?;
        header.verify(&data).map_err(io::Error::other)?;
        if let Some(cipher) = &self.cipher {
            let decrypted = cipher.decrypt_block(block.number, flags, &data, &self.place.path);
            data = decrypted.map_err(io::Error::other)?;
        }
        Ok(CompressedBlock { flags, data })
    }
}
