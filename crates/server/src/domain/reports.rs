//! The answers that join several subjects. No other part of `domain` depends on them.
//!
//! - [`holdings`]: the version of each config that a process holds. [`held_version`]: its content.
//! - [`clients`]: the list of clients, and their problems.
//! - [`known_clients`], [`callers`]: the running clients of one config, and the callers of a service.
//! - [`reach`], [`received_keys`]: the applications that a change does not reach, and their keys.
//! - [`replacement`]: the plan that replaces a value in configs, gray releases and rollouts.
//! - [`problems`]: the problems on Overview and in `quorate doctor`.

pub(crate) mod callers;
pub mod clients;
mod held_version;
pub(crate) mod holdings;
pub mod known_clients;
pub(crate) mod problems;
pub mod reach;
pub mod received_keys;
pub mod replacement;
