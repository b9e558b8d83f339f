//! The protocol-independent operations. Each is a function that takes a typed request and returns a
//! typed result or a [`OperationError`](crate::failure::OperationError).

pub(crate) mod access;
pub(crate) mod audit;
pub(crate) mod bulk;
pub(crate) mod capacity;
pub(crate) mod catalog;
pub(crate) mod changes;
pub(crate) mod clients;
pub(crate) mod config;
pub(crate) mod counts;
pub(crate) mod dry_run;
pub(crate) mod edit;
pub(crate) mod fetched;
pub(crate) mod history;
pub(crate) mod import;
pub(crate) mod issuers;
pub(crate) mod judging;
pub(crate) mod lines;
pub(crate) mod listen;
pub(crate) mod listeners;
pub(crate) mod lock;
pub(crate) mod logins;
pub(crate) mod mistyped;
pub(crate) mod namespace;
pub(crate) mod naming;
pub(crate) mod news;
pub(crate) mod requests;
pub(crate) mod rewrite;
pub(crate) mod search;
pub(crate) mod upkeep;
pub(crate) mod validation;
pub(crate) mod waited;

/// A slice of a list, selected by offset.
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
        let (total, end) = (all.len(), skip.saturating_add(max));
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
        let (total, first) = (all.len(), number.saturating_sub(1).saturating_mul(size));
        let items = all.into_iter().skip(first).take(size).collect();
        Self { total, number, size, items }
    }

    /// Returns the number of pages.
    pub(crate) const fn pages(&self) -> usize {
        self.total.div_ceil(if self.size == 0 { 1 } else { self.size })
    }
}
