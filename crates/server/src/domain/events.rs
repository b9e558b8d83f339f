//! The event feed that watches and webhooks read. It is ordered by revision and is the same on every
//! node, because it is derived from the replicated state when it is read.
//!
//! - [`cursor`], [`event`]: positions in the feed, and the JSON of an event.
//! - [`ring`]: the stored rollout, policy and service events. Config changes come from the history.
//! - [`filter`], [`reader`]: select events, and read them after a cursor.
//! - [`watch`]: a client's watch, with its heartbeats and permission checks.
//! - [`authors`], [`wait`]: look up who made a config change, and wait for new events.
//! - [`retention`]: selects the events and ended rollouts to remove.
//!
//! [`invalidation`] is a second, lossy feed, which tells the console what to reload.

pub(crate) mod authors;
pub(crate) mod cursor;
pub mod event;
pub(crate) mod filter;
pub(crate) mod invalidation;
pub(crate) mod reader;
pub(crate) mod retention;
pub(crate) mod ring;
#[cfg(test)]
mod tests;
pub(crate) mod wait;
pub(crate) mod watch;
