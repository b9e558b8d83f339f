//! The commands for rollouts, events and webhooks, and the checks that precede a change.
//!
//! - [`submit`]: the one path by which commands change configurations.
//! - [`rollout`]: `quorate rollout`, and the flags that make a change through a rollout.
//! - [`open_rollouts`]: checks a command against the open rollouts.
//! - [`redelivery`]: the advice that follows a rollback.
//! - [`integrations`]: `quorate endpoint`, `webhook` and `watch`.

pub(super) mod integrations;
pub(super) mod open_rollouts;
pub(super) mod redelivery;
pub(super) mod rollout;
pub(super) mod submit;
