//! The gates of a staged rollout: checks that decide whether it advances, waits or rolls back.
//!
//! - [`report`]: the results of the gates, which [`crate::domain::strategy::gate_spec`] defines.
//! - [`sample`], [`instances`], [`baseline`]: the listeners and healthy instances at each client
//!   address, now and at the start of a step.
//! - [`delivery`], [`clients`], [`external`], [`prometheus`]: the verdict of each gate.
//! - [`monitor`], [`runner`]: the measurements of one step, and the leader's entry point.

pub(crate) mod baseline;
mod clients;
mod delivery;
mod external;
pub(crate) mod instances;
pub(crate) mod monitor;
mod prometheus;
pub(crate) mod report;
pub(crate) mod runner;
pub(crate) mod sample;
