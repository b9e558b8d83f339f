//! The parts of a list that one response returns.

/// A range of items from a list response, selected by offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListSlice<T> {
    /// Length of the whole list.
    pub(crate) total: usize,
    pub(crate) items: Vec<T>,
    /// Offset of the next slice, or `None` at the end.
    pub(crate) next: Option<usize>,
}

impl<T> ListSlice<T> {
    /// Selects up to `max` items after skipping `skip`.
    pub(crate) fn select(all: Vec<T>, skip: usize, max: usize) -> Self {
        let total = all.len();
        let end = skip.saturating_add(max);
        let items = all.into_iter().skip(skip).take(max).collect();
        Self { total, items, next: (end < total).then_some(end) }
    }

    /// Converts each item.
    pub(crate) fn map<U>(self, make: impl FnMut(T) -> U) -> ListSlice<U> {
        let Self { total, items, next } = self;
        ListSlice { total, items: items.into_iter().map(make).collect(), next }
    }
}

/// A numbered page of a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Page<T> {
    /// Length of the whole list.
    pub(crate) total: usize,
    /// The page number, starting at 1.
    pub(crate) number: usize,
    /// Maximum number of items per page.
    pub(crate) size: usize,
    pub(crate) items: Vec<T>,
}

impl<T> Page<T> {
    /// Selects one page of a list.
    pub(crate) fn select(all: Vec<T>, number: usize, size: usize) -> Self {
        let total = all.len();
        let first = number.saturating_sub(1).saturating_mul(size);
        let items = all.into_iter().skip(first).take(size).collect();
        Self { total, number, size, items }
    }

    /// Returns the number of pages.
    pub(crate) const fn pages(&self) -> usize {
        self.total.div_ceil(if self.size == 0 { 1 } else { self.size })
    }
}
