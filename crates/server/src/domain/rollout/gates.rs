//! The gates of a staged rollout: checks that decide whether it advances, waits or rolls back.
//!
//! - [`report`]: the results of the gates, which [`crate::domain::policy::strategy::gate_spec`] defines.
//! - [`listeners`]: the clients that one node reports.
//! - [`sample`], [`baseline`]: the clients on all nodes, now and at the start of a step.
//! - [`roster`], [`stops`]: a config's clients over the whole rollout, and one application's losses.
//! - [`roles`]: the clients that count, as opposed to jobs and starting pods.
//! - [`canary`], [`share`]: the order in which clients join the cohort, and a fraction of them.
//! - [`delivery`], [`clients`], [`external`], [`prometheus`], [`probe`]: the verdict of each gate.
//! - [`monitor`], [`runner`]: the measurements of one step, and the leader's entry point.

pub(crate) mod baseline;
pub(super) mod canary;
mod clients;
mod delivery;
pub(super) mod external;
pub(crate) mod listeners;
pub(crate) mod monitor;
pub(super) mod probe;
mod prometheus;
pub(crate) mod report;
mod roles;
mod roster;
pub(crate) mod runner;
pub(crate) mod sample;
mod share;
mod stops;
