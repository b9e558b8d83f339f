//! The IDs of one config's history entries.

use std::collections::VecDeque;
use std::sync::Arc;

/// A sorted set of history entry IDs. Many configs have only one entry, which needs no allocation.
#[derive(Debug, Clone)]
pub(super) enum HistoryIds {
    One(u64),
    Many(Arc<VecDeque<u64>>),
}

impl HistoryIds {
    pub(super) fn len(&self) -> usize {
        match self {
            Self::One(_) => 1,
            Self::Many(ids) => ids.len(),
        }
    }

    /// Iterates over the IDs, oldest first.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = u64> + '_ {
        let (older, newer) = match self {
            Self::One(id) => (std::slice::from_ref(id), [].as_slice()),
            Self::Many(ids) => ids.as_slices(),
        };
        older.iter().chain(newer).copied()
    }

    /// Adds an ID that is higher than all others.
    pub(super) fn push(&mut self, id: u64) {
        match self {
            Self::One(first) => *self = Self::Many(Arc::new([*first, id].into())),
            Self::Many(ids) => Arc::make_mut(ids).push_back(id),
        }
    }

    /// Adds an ID at its sorted position.
    pub(super) fn insert(&mut self, id: u64) {
        match self {
            Self::One(other) => {
                *self = Self::Many(Arc::new([id.min(*other), id.max(*other)].into()))
            }
            Self::Many(ids) => {
                let position = ids.partition_point(|other| *other < id);
                Arc::make_mut(ids).insert(position, id);
            }
        }
    }

    /// Removes an ID. Returns the number of remaining IDs, or `None` if it was absent.
    pub(super) fn remove(&mut self, id: u64) -> Option<usize> {
        match self {
            Self::One(only) if *only == id => *self = Self::Many(Arc::default()),
            Self::One(_) => return None,
            Self::Many(ids) => {
                // The oldest entry is removed most often, and a search would touch more cache lines.
                let is_oldest = ids.front() == Some(&id);
                let position = if is_oldest { 0 } else { ids.binary_search(&id).ok()? };
                Arc::make_mut(ids).remove(position);
            }
        }
        Some(self.len())
    }
}
