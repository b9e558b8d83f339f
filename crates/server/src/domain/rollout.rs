//! Rollouts: changes that wait for approval or a scheduled time, or reach clients in steps.
//!
//! - [`step`], [`progress`], [`decision`], [`effects`], [`timing`]: the state machine. These modules
//!   are pure and depend only on `quorate_core`, because the simulation compiles them too.
//! - [`strategy`]: the steps and gates, and their validation.

pub(crate) mod decision;
pub(crate) mod effects;
pub(crate) mod progress;
pub(crate) mod step;
pub(crate) mod strategy;
pub(crate) mod timing;
