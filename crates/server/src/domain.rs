//! The protocol-independent operations. Each is a function that takes a typed request and returns a
//! typed result or an error.
//!
//! - [`config`]: configuration management.
//! - [`discovery`]: services and their instances, which Nacos calls naming.
//! - [`safe_changes`]: policies, rollouts, events and webhooks.
//! - [`applications`]: the clients, their usage and their problems.
//! - [`access`]: changes to users, roles, tokens and the auth mode.
//! - [`ai`], [`lock`], [`namespace`]: MCP servers and A2A agents, distributed locks, and namespaces.
//! - [`cluster`]: backups, encryption at rest, health and current problems.
//! - [`operation`]: the errors, replicated writes and peer queries that all of them use.

pub mod access;
pub mod ai;
pub mod clients;
pub mod cluster;
pub mod config;
pub mod discovery;
pub mod events;
pub mod integrations;
pub(crate) mod lock;
pub(crate) mod namespace;
pub mod operation;
pub mod policy;
#[cfg(test)]
mod released_queries;
#[cfg(test)]
mod released_records;
pub mod reports;
pub mod rollout;
pub mod service_records;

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
