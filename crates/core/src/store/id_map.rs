//! An ordered map for mostly consecutive IDs, such as those of history entries.
//!
//! A B-tree stores every key, and ascending insertion leaves its nodes half empty, which costs
//! about 40 bytes per entry. This map stores one key per block of 64 IDs.

use std::ops::RangeBounds;
use std::sync::Arc;

use imbl::OrdMap;

const BLOCK_IDS: u64 = u64::BITS as u64;

/// The values of 64 consecutive IDs.
#[derive(Debug, Clone)]
struct IdBlock<V> {
    /// One bit for each ID that has a value.
    present: u64,
    values: Vec<V>,
}

const fn bit(id: u64) -> u64 {
    1 << (id % BLOCK_IDS)
}

impl<V> IdBlock<V> {
    /// Returns the number of values whose ID is below `id`.
    const fn rank(&self, id: u64) -> usize {
        (self.present & (bit(id) - 1)).count_ones() as usize
    }
}

/// A map from IDs to values. A clone is O(1) and independent.
#[derive(Debug, Clone)]
pub(super) struct IdMap<V> {
    blocks: OrdMap<u64, Arc<IdBlock<V>>>,
    len: usize,
}

impl<V> Default for IdMap<V> {
    fn default() -> Self {
        Self { blocks: OrdMap::new(), len: 0 }
    }
}

impl<V: Clone> IdMap<V> {
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, id: u64) -> Option<&V> {
        let block = self.blocks.get(&(id / BLOCK_IDS)).filter(|it| it.present & bit(id) != 0)?;
        block.values.get(block.rank(id))
    }

    /// Inserts a value, and returns the one that it replaces.
    pub(super) fn insert(&mut self, id: u64, value: V) -> Option<V> {
        let empty = || Arc::new(IdBlock { present: 0, values: Vec::new() });
        let block = Arc::make_mut(self.blocks.entry(id / BLOCK_IDS).or_insert_with(empty));
        let rank = block.rank(id);
        if block.present & bit(id) != 0 {
            return block.values.get_mut(rank).map(|old| std::mem::replace(old, value));
        }
        block.present |= bit(id);
        block.values.insert(rank, value);
        self.len += 1;
        None
    }

    pub(super) fn remove(&mut self, id: u64) -> Option<V> {
        let block =
            self.blocks.get_mut(&(id / BLOCK_IDS)).filter(|it| it.present & bit(id) != 0)?;
        let block = Arc::make_mut(block);
        block.present &= !bit(id);
        let value = block.values.remove(block.rank(id));
        if block.values.is_empty() {
            self.blocks.remove(&(id / BLOCK_IDS));
        } else if block.values.len() <= block.values.capacity() / 2 {
            block.values.shrink_to_fit();
        }
        self.len -= 1;
        Some(value)
    }

    /// Iterates over all values, in the order of their IDs.
    pub(super) fn values(&self) -> impl DoubleEndedIterator<Item = &V> {
        self.values_of_blocks(..)
    }

    /// Iterates over the values with an ID below `id`.
    pub(super) fn values_before(&self, id: u64) -> impl DoubleEndedIterator<Item = &V> {
        self.values_of_blocks(..id / BLOCK_IDS).chain(self.split_block(id).0)
    }

    /// Iterates over the values with an ID of `id` or higher.
    pub(super) fn values_from(&self, id: u64) -> impl Iterator<Item = &V> {
        self.split_block(id).1.iter().chain(self.values_of_blocks(id / BLOCK_IDS + 1..))
    }

    fn values_of_blocks(
        &self,
        blocks: impl RangeBounds<u64>,
    ) -> impl DoubleEndedIterator<Item = &V> {
        self.blocks.range(blocks).flat_map(|(_, block)| &block.values)
    }

    /// Splits the block of `id` into the values below that ID and the rest.
    fn split_block(&self, id: u64) -> (&[V], &[V]) {
        let block = self.blocks.get(&(id / BLOCK_IDS));
        block.map(|block| block.values.split_at(block.rank(id))).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::IdMap;

    fn id() -> impl Strategy<Value = u64> {
        prop_oneof![0..130_u64, 0..5000_u64, u64::MAX - 2..=u64::MAX]
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 32, ..ProptestConfig::default() })]
        #[test]
        fn map_and_its_clones_match_a_btree(
            steps in prop::collection::vec((id(), any::<Option<u16>>(), id()), 0..400),
        ) {
            let mut map = IdMap::default();
            let mut model = BTreeMap::new();
            for (id, value, probe) in steps {
                let old_map = map.clone();
                let old_model = model.clone();
                match value {
                    Some(value) => prop_assert_eq!(map.insert(id, value), model.insert(id, value)),
                    None => prop_assert_eq!(map.remove(id), model.remove(&id)),
                }
                prop_assert!(old_map.values().eq(old_model.values()));
                prop_assert_eq!((map.len(), map.get(probe)), (model.len(), model.get(&probe)));
                let before = model.range(..probe).rev();
                let from = model.range(probe..);
                prop_assert!(map.values_before(probe).rev().eq(before.map(|(_, value)| value)));
                prop_assert!(map.values_from(probe).eq(from.map(|(_, value)| value)));
            }
        }
    }

    #[test]
    fn removal_frees_memory() {
        let mut map = IdMap::default();
        for id in 0..640 {
            map.insert(id, id);
        }
        for id in 1..640 {
            map.remove(id);
        }
        assert!(map.blocks.values().map(|block| block.values.capacity()).eq([1]));
    }
}
