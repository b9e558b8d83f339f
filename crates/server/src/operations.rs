//! What clients can do, one function each, whatever the dialect they speak: a typed request in,
//! a typed answer or a [`Failure`](crate::failure::Failure) out.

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

/// A part of a list that begins anywhere in it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListPart<T> {
    /// Of the whole list.
    pub(crate) total: usize,
    pub(crate) items: Vec<T>,
    /// Where the next part begins; `None`: there is none.
    pub(crate) next: Option<usize>,
}

impl<T> ListPart<T> {
    /// So many items behind those that are passed over.
    pub(crate) fn of(all: Vec<T>, skip: usize, most: usize) -> Self {
        let (total, end) = (all.len(), skip.saturating_add(most));
        let items = all.into_iter().skip(skip).take(most).collect();
        Self { total, items, next: (end < total).then_some(end) }
    }

    /// The same of what is made of the items.
    pub(crate) fn map<U>(self, make: impl FnMut(T) -> U) -> ListPart<U> {
        let Self { total, items, next } = self;
        ListPart { total, items: items.into_iter().map(make).collect(), next }
    }
}

/// A part of a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Page<T> {
    /// Of the whole list.
    pub(crate) total: usize,
    /// From 1.
    pub(crate) number: usize,
    /// Most items of a page.
    pub(crate) size: usize,
    pub(crate) items: Vec<T>,
}

impl<T> Page<T> {
    /// One page of a list.
    pub(crate) fn of(all: Vec<T>, number: usize, size: usize) -> Self {
        let (total, first) = (all.len(), number.saturating_sub(1).saturating_mul(size));
        let items = all.into_iter().skip(first).take(size).collect();
        Self { total, number, size, items }
    }

    /// How many pages the list has.
    pub(crate) const fn pages(&self) -> usize {
        self.total.div_ceil(if self.size == 0 { 1 } else { self.size })
    }
}
