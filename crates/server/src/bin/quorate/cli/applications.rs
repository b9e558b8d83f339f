//! The commands that show which applications use the cluster.
//!
//! - [`clients`]: `quorate client`.
//! - [`known_clients`]: `quorate config listeners`.
//! - [`usage`]: the readers of a configuration and the callers of a service.
//! - [`keys`], [`reach`]: the keys of a client, and the notes on a change.

pub(super) mod clients;
mod keys;
pub(super) mod known_clients;
pub(super) mod reach;
pub(super) mod usage;
