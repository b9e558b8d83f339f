//! The gates of a staged rollout: checks that decide whether it advances, waits or rolls back.
//!
//! - [`report`]: the results of the gates, which [`crate::domain::safe_changes::strategy::gate_spec`] defines.
//! - [`listeners`], [`instances`], [`failed_starts`]: the clients that one node reports.
//! - [`sample`], [`baseline`]: the clients on all nodes, now and at the start of a step.
//! - [`member`], [`group`], [`tally`]: the history of one address and of one application.
//! - [`canary`]: the order in which an application's clients join the cohort.
//! - [`delivery`], [`clients`], [`external`], [`prometheus`], [`probe`]: the verdict of each gate.
//! - [`monitor`], [`runner`]: the measurements of one step, and the leader's entry point.

pub(crate) mod baseline;
pub(super) mod canary;
mod clients;
mod delivery;
pub(super) mod external;
pub(crate) mod failed_starts;
mod group;
pub(crate) mod instances;
pub(crate) mod listeners;
mod member;
pub(crate) mod monitor;
mod probe;
mod prometheus;
pub(crate) mod report;
pub(crate) mod runner;
pub(crate) mod sample;
mod tally;
