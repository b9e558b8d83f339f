//! Scheduled backups. The leader takes them, and every node reports on them.
//!
//! - [`status`]: the replicated result of the last attempt, and requests for an immediate backup.
//! - [`schedule`], [`retention`]: when a backup is due or overdue, and which old ones to delete.
//! - [`runner`]: the background task.
//! - [`metrics`]: the metrics.
//!
//! The destination and the schedule are node settings rather than replicated state, so that a
//! cluster that is restored for a test does not write to the production destination.

pub(crate) mod metrics;
mod retention;
pub(crate) mod runner;
pub(crate) mod schedule;
pub mod status;
