//! The rules that a config change must pass, its staged delivery, and the events that report it.
//!
//! - [`policy`]: approvals, required strategies and freezes, which every config write must pass.
//! - [`strategy`]: the steps and gates that a policy requires and a rollout follows.
//! - [`rollout`]: approved, scheduled and staged changes.
//! - [`events`], [`integrations`]: the events of watches and webhooks, and outbound requests.
//! - `retention`: selects the events and ended rollouts to remove.

pub mod rollout;
