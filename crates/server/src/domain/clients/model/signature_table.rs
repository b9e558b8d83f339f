//! The signatures of all open connections, side by side in memory.
//!
//! A query compares 64 consecutive bytes per connection, and reads only the connections that match.
//! A connection takes the table's lock when it opens and when it is dropped. In between, it updates
//! its entry without a lock. Entries are reused, so the connection limit bounds the table.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::domain::clients::signature::{ChannelSignature, SharedSignature};

/// Number of entries in one allocation, which then has 16 KiB.
const BLOCK_ENTRIES: usize = 256;
/// The channel ID of an entry that no connection uses.
const UNUSED: u64 = 0;

#[derive(Debug, Default)]
pub(super) struct SignatureEntry {
    id: AtomicU64,
    pub(super) signature: SharedSignature,
    /// The login keys at the connection's reported address, and at that of its socket.
    pub(super) logins: [AtomicU64; 2],
}

type EntryBlock = Arc<[SignatureEntry]>;

#[derive(Debug, Default)]
struct EntryBlocks {
    blocks: Vec<EntryBlock>,
    /// Number of entries that have ever been used.
    len: usize,
    /// The positions of the entries that can be reused.
    free: Vec<usize>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct SignatureTable(Arc<Mutex<EntryBlocks>>);

impl SignatureTable {
    /// Adds an empty entry for a channel ID.
    pub(super) fn insert(&self, id: u64) -> SignatureSlot {
        let mut all = self.0.lock();
        let position = all.free.pop().unwrap_or(all.len);
        all.len = all.len.max(position + 1);
        let known = all.blocks.get(position / BLOCK_ENTRIES).cloned();
        let block = known.unwrap_or_else(|| {
            let block: EntryBlock = (0..BLOCK_ENTRIES).map(|_| SignatureEntry::default()).collect();
            all.blocks.push(Arc::clone(&block));
            block
        });
        drop(all);
        let slot = SignatureSlot { table: self.clone(), block, position };
        slot.id.store(id, Ordering::Relaxed);
        slot
    }

    /// Iterates over the channel IDs of the selected signatures. It holds no lock, and calls `select`
    /// only as it advances.
    pub(crate) fn select<F: Fn(&ChannelSignature) -> bool>(
        &self,
        select: F,
    ) -> impl Iterator<Item = u64> + use<F> {
        let blocks = self.0.lock().blocks.clone();
        (0..blocks.len() * BLOCK_ENTRIES).filter_map(move |position| {
            let entry = blocks.get(position / BLOCK_ENTRIES)?.get(position % BLOCK_ENTRIES)?;
            let id = entry.id.load(Ordering::Relaxed);
            (id != UNUSED && select(&entry.signature.load())).then_some(id)
        })
    }

    /// Visits the keys of the logins that the connections can have followed.
    pub(super) fn visit_logins(&self, visit: impl FnMut(u64)) {
        let blocks = self.0.lock().blocks.clone();
        let entries = blocks.iter().flat_map(|block| block.iter());
        let used = entries.filter(|it| it.id.load(Ordering::Relaxed) != UNUSED);
        used.flat_map(|it| &it.logins).map(|key| key.load(Ordering::Relaxed)).for_each(visit);
    }
}

/// A connection's entry in the table. Dropping the slot removes the entry.
#[derive(Debug)]
pub(super) struct SignatureSlot {
    table: SignatureTable,
    block: EntryBlock,
    position: usize,
}

impl Deref for SignatureSlot {
    type Target = SignatureEntry;

    #[expect(clippy::indexing_slicing, reason = "the index is a remainder of the length")]
    fn deref(&self) -> &SignatureEntry {
        &self.block[self.position % BLOCK_ENTRIES]
    }
}

impl Drop for SignatureSlot {
    fn drop(&mut self) {
        self.id.store(UNUSED, Ordering::Relaxed);
        self.signature.clear();
        self.logins.iter().for_each(|key| key.store(0, Ordering::Relaxed));
        self.table.0.lock().free.push(self.position);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::clients::signature::{NameBits, namespace_hash};

    fn users_of(table: &SignatureTable, namespace: &str) -> Vec<u64> {
        table.select(|it| it.may_use(|hash| hash == namespace_hash(namespace))).collect()
    }

    #[test]
    fn select_finds_connections_in_every_block() {
        let table = SignatureTable::default();
        let slots: Vec<_> = (1..=1000).map(|id| table.insert(id)).collect();
        for position in [0, 255, 256, 999] {
            slots[position].signature.add_item("small", "a");
        }
        slots[1].signature.add_item("large", "a");
        assert_eq!(users_of(&table, "small"), [1, 256, 257, 1000]);
        assert_eq!(table.select(|_| true).count(), 1000);
    }

    #[test]
    fn entry_is_cleared_and_reused_after_its_connection() {
        let table = SignatureTable::default();
        for id in 1..=1000 {
            let slot = table.insert(id);
            assert_eq!(slot.signature.load().names, NameBits::default());
            assert!(users_of(&table, "small").is_empty());
            table.visit_logins(|key| assert_eq!(key, 0));
            slot.signature.add_item("small", "a");
            slot.logins[0].store(7, Ordering::Relaxed);
            assert_eq!(users_of(&table, "small"), [id]);
        }
        assert_eq!(table.select(|_| true).count(), 0);
        assert_eq!(table.0.lock().blocks.len(), 1);
    }
}
