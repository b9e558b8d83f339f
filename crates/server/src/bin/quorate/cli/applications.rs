//! The commands that show which applications use the cluster.
//!
//! - [`clients`]: `quorate client`.
//! - [`usage`]: the readers of a configuration and the callers of a service.

pub(super) mod clients;
pub(super) mod usage;
