//! A slab allocator with small integer IDs that grows without copying and releases unused memory.
//!
//! Values are stored in chunks of [`CHUNK_LEN`]. Growth reallocates at most one chunk, and an empty
//! chunk is freed. Larger chunks are no faster and waste more memory. IDs are reused, so only a
//! value's owner may keep its ID.

/// Number of values per chunk.
pub(crate) const CHUNK_LEN: usize = 128;
const CHUNK_BITS: u32 = CHUNK_LEN.trailing_zeros();

/// A reserved ID that marks the end of a linked list or the absence of a value.
pub(crate) const NIL: u32 = u32::MAX;

#[derive(Debug)]
enum Slot<T> {
    /// A free slot. It holds the ID of the next free slot in the same chunk, or [`NIL`].
    Vacant(u32),
    Used(T),
}

#[derive(Debug)]
struct Chunk<T> {
    slots: Vec<Slot<T>>,
    /// The ID of the first slot in this chunk's free list, or `NIL`.
    vacant: u32,
    used: u32,
}

/// A chunked slab of values addressed by `u32` IDs.
#[derive(Debug)]
pub(crate) struct Slab<T> {
    chunks: Vec<Chunk<T>>,
    /// The indexes of the chunks that have free slots, each listed once. The last one is filled
    /// next.
    open: Vec<u32>,
    len: usize,
    limit: u32,
}

/// Returns the size of a slab slot for `T`, in bytes.
pub(crate) const fn slot_bytes<T>() -> usize {
    size_of::<Slot<T>>()
}

impl<T> Slab<T> {
    /// Creates an empty slab whose IDs stay below `limit`.
    pub(crate) const fn new(limit: u32) -> Self {
        Self { chunks: Vec::new(), open: Vec::new(), len: 0, limit }
    }

    /// Returns the number of values.
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    /// Returns the number of chunks, which bounds the index for [`Slab::chunk`].
    pub(crate) const fn chunks(&self) -> usize {
        self.chunks.len()
    }

    /// Iterates over the values of one chunk, with their IDs.
    pub(crate) fn chunk(&self, index: usize) -> impl Iterator<Item = (u32, &T)> {
        let first = u32::try_from(index << CHUNK_BITS).unwrap_or(NIL);
        let slots = self.chunks.get(index).map_or(&[][..], |chunk| chunk.slots.as_slice());
        (first..).zip(slots).filter_map(|(id, slot)| match slot {
            Slot::Used(value) => Some((id, value)),
            Slot::Vacant(_) => None,
        })
    }

    /// Iterates over all values, with their IDs.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u32, &T)> {
        (0..self.chunks.len()).flat_map(|index| self.chunk(index))
    }

    pub(crate) fn get(&self, id: u32) -> Option<&T> {
        match self.chunks.get((id >> CHUNK_BITS) as usize)?.slots.get(id as usize % CHUNK_LEN)? {
            Slot::Used(value) => Some(value),
            Slot::Vacant(_) => None,
        }
    }

    pub(crate) fn get_mut(&mut self, id: u32) -> Option<&mut T> {
        let chunk = self.chunks.get_mut((id >> CHUNK_BITS) as usize)?;
        match chunk.slots.get_mut(id as usize % CHUNK_LEN)? {
            Slot::Used(value) => Some(value),
            Slot::Vacant(_) => None,
        }
    }

    /// Inserts a value and returns its ID, or `None` if all IDs are in use.
    pub(crate) fn insert(&mut self, value: T) -> Option<u32> {
        let index = match self.open.last() {
            Some(index) => *index,
            None => self.add_chunk()?,
        };
        let chunk = self.chunks.get_mut(index as usize)?;
        let id = if chunk.vacant == NIL {
            let id = (index << CHUNK_BITS) | u32::try_from(chunk.slots.len()).ok()?;
            if id >= self.limit {
                return None;
            }
            chunk.slots.push(Slot::Used(value));
            id
        } else {
            let id = chunk.vacant;
            let slot = chunk.slots.get_mut(id as usize % CHUNK_LEN)?;
            if let Slot::Vacant(next) = std::mem::replace(slot, Slot::Used(value)) {
                chunk.vacant = next;
            }
            id
        };
        chunk.used += 1;
        if chunk.used as usize == CHUNK_LEN {
            self.open.pop();
        }
        self.len += 1;
        Some(id)
    }

    fn add_chunk(&mut self) -> Option<u32> {
        let index = u32::try_from(self.chunks.len()).ok()?;
        if index > self.limit >> CHUNK_BITS {
            return None;
        }
        self.chunks.push(Chunk { slots: Vec::new(), vacant: NIL, used: 0 });
        self.open.push(index);
        Some(index)
    }

    /// Removes a value and frees its ID for reuse.
    pub(crate) fn remove(&mut self, id: u32) -> Option<T> {
        let index = id >> CHUNK_BITS;
        let chunk = self.chunks.get_mut(index as usize)?;
        let slot = chunk.slots.get_mut(id as usize % CHUNK_LEN)?;
        if matches!(slot, Slot::Vacant(_)) {
            return None;
        }
        let Slot::Used(value) = std::mem::replace(slot, Slot::Vacant(chunk.vacant)) else {
            return None;
        };
        chunk.vacant = id;
        if chunk.used as usize == CHUNK_LEN {
            self.open.push(index);
        }
        chunk.used -= 1;
        self.len -= 1;
        // Free an empty chunk unless it is the only one with free slots. Keeping that one makes it
        // cheap to add and remove one value repeatedly.
        if chunk.used == 0 && self.open.len() > 1 {
            chunk.slots = Vec::new();
            chunk.vacant = NIL;
        }
        if self.len == 0 {
            self.chunks.truncate(1);
            self.chunks.shrink_to_fit();
            self.open = if self.chunks.is_empty() { Vec::new() } else { vec![0] };
        }
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    impl<T> Slab<T> {
        fn slots_with_memory(&self) -> usize {
            self.chunks.iter().map(|chunk| chunk.slots.capacity()).sum()
        }
    }

    #[test]
    fn ids_stay_below_limit_and_are_reused() {
        let mut slab = Slab::new(130);
        let ids: Vec<u32> =
            (0..130).map(|value| slab.insert(value).expect("has capacity")).collect();
        assert_eq!(slab.insert(0), None);
        assert_eq!(ids.iter().max(), Some(&129));
        assert_eq!(slab.remove(70), Some(70));
        assert_eq!((slab.remove(70), slab.get(70)), (None, None));
        assert_eq!(slab.insert(7), Some(70));
        assert_eq!((slab.insert(8), slab.get(NIL)), (None, None));
    }

    #[test]
    fn slab_frees_memory_when_values_are_removed() {
        let mut slab = Slab::new(NIL);
        let ids: Vec<u32> =
            (0..10_000).map(|value| slab.insert(value).expect("has capacity")).collect();
        for id in ids.iter().filter(|id| **id >= 100) {
            slab.remove(*id);
        }
        assert_eq!(slab.len(), 100);
        assert!(slab.slots_with_memory() <= 3 * CHUNK_LEN, "{}", slab.slots_with_memory());
        for id in ids.iter().filter(|id| **id < 100) {
            slab.remove(*id);
        }
        assert!((slab.len(), slab.chunks()) == (0, 1) && slab.slots_with_memory() <= CHUNK_LEN);
    }

    proptest! {
        #[test]
        fn slab_matches_map_model(steps in prop::collection::vec((any::<bool>(), any::<u16>()), 0..2_000)) {
            let mut slab = Slab::new(NIL);
            let mut model = BTreeMap::new();
            for (add, n) in steps {
                if add {
                    let id = slab.insert(n).expect("has capacity");
                    prop_assert_eq!(model.insert(id, n), None);
                } else if let Some(id) = model.keys().copied().nth(n as usize % (model.len() + 1)) {
                    prop_assert_eq!(slab.remove(id), model.remove(&id));
                }
            }
            let got: BTreeMap<u32, u16> = slab.iter().map(|(id, value)| (id, *value)).collect();
            prop_assert_eq!(slab.len(), model.len());
            prop_assert_eq!(got, model);
        }
    }
}
