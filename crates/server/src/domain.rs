//! The protocol-independent operations. Each is a function that takes a typed request and returns a
//! typed result or an error.
//!
//! - [`config`], [`naming`], [`namespace`], [`lock`]: the data that clients read and write.
//! - [`config_kind`]: the kinds of data that are stored as configs.
//! - [`ai`]: MCP servers and A2A agents.
//! - [`application`], [`client_identity`]: the grouping of listeners, and the names of clients.
//! - [`clients`]: the list of clients, and their problems.
//! - [`strategy`]: the steps and gates that a policy requires and a rollout follows.
//! - [`backup`], [`encryption`]: scheduled backups and encryption at rest.
//! - [`after_restore`]: the work that a restored cluster suspends.
//! - [`rollout`]: approved, scheduled and staged changes.
//! - [`policy`]: approvals, required strategies and freezes, which every config write must pass.
//! - [`access`]: changes to users, roles, tokens and the auth mode.
//! - [`invalidation`], [`resource_counts`], [`traffic_history`], [`cluster_health`]: the console's
//!   reloads, totals, the last hour's traffic, and the quorum.
//! - [`problems`]: the list of problems on Overview and in `quorate doctor`.
//! - [`events`], [`integrations`]: the events of watches and webhooks, and outbound requests.
//! - [`error`], [`propose`], [`kv`], [`scan_cancellation`], [`peer_query`]: the error type, replicated writes,
//!   KV records, cancellation of scans, and queries to other nodes.
//! - [`usage`]: the readers of configs and the callers of services.
//! - [`query_snapshot`]: the state that one query reads.

pub(crate) mod access;
pub(crate) mod after_restore;
pub(crate) mod ai;
pub(crate) mod application;
pub(crate) mod backup;
pub(crate) mod client_identity;
pub(crate) mod clients;
pub(crate) mod cluster_health;
pub(crate) mod config;
pub(crate) mod config_kind;
pub(crate) mod encryption;
pub(crate) mod error;
pub(crate) mod events;
pub(crate) mod integrations;
pub(crate) mod invalidation;
pub(crate) mod kv;
pub(crate) mod lock;
pub(crate) mod namespace;
pub(crate) mod naming;
pub(crate) mod peer_query;
pub(crate) mod policy;
pub(crate) mod problems;
pub(crate) mod propose;
pub(crate) mod query_snapshot;
#[cfg(test)]
mod released_queries;
#[cfg(test)]
mod released_records;
pub(crate) mod resource_counts;
pub(crate) mod rollout;
pub(crate) mod scan_cancellation;
pub(crate) mod strategy;
pub(crate) mod traffic_history;
pub(crate) mod usage;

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
