//! Rollouts: changes that wait for approval or a scheduled time, or reach clients in steps.
//!
//! - [`progress`], [`decision`], [`effects`]: the state machine. These modules are pure, so that the
//!   simulation can run them.
//! - [`selection`], [`watch`]: the clients of a step, and the decisions on their samples.
//! - [`gates`]: the checks that decide whether a rollout advances.
//! - [`record`], [`storage`], [`update`]: the replicated record, its KV entries, and the transaction
//!   that changes it.
//! - [`unstaged`]: the creations and removals of a staged rollout.
//! - [`create`], [`actions`], [`query`], [`error`]: the operations for users.
//! - [`admission`], [`open`], [`warnings`]: the limits, duplicates and warnings of a new rollout.
//! - [`controller`], [`starter`], [`driver`], [`decision_context`]: the leader's background task.
//! - [`access`], [`affected`]: the current permissions of authors and reviewers, and the rollouts
//!   that a change of access or of a policy would affect.
//! - [`proposal`]: the changes to the group `QUORATE` that a user without `a` may request.
//! - [`client_addresses`], [`address_phrase`]: the addresses that a masked reader does not see.
//! - [`outlook`]: the predictions about a pending rollout.
//! - [`origin`]: the rollout that made a change in the history.
//! - [`undo`]: the rollout whose revert can stand in for a rollback.
//! - [`unfreeze`]: the early end of a freeze, which may need approval.
//! - [`recovery`], [`redelivery`]: the clients after a rollback, and a second delivery to them.
//! - [`status`]: gate results, metrics and the alarm.

pub(crate) mod access;
pub mod actions;
mod address_phrase;
pub(crate) mod admission;
pub mod affected;
pub(crate) mod client_addresses;
pub(crate) mod controller;
pub(crate) mod create;
pub(crate) mod decision;
pub(crate) mod decision_context;
mod driver;
pub(crate) mod effects;
pub(crate) mod error;
#[cfg(test)]
mod fleet;
pub(crate) mod gates;
pub(crate) mod open;
pub(crate) mod origin;
pub(crate) mod outlook;
pub mod progress;
pub(crate) mod proposal;
pub mod query;
pub mod record;
pub(crate) mod recovery;
pub mod redelivery;
mod selection;
mod starter;
pub(crate) mod status;
pub(crate) mod storage;
#[cfg(test)]
mod tests;
pub(crate) mod undo;
pub(crate) mod unfreeze;
mod unstaged;
mod update;
pub(crate) mod warnings;
mod watch;
