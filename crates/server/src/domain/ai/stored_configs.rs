//! The registry's documents as ordinary configs. Publishes, imports and restores call these modules,
//! so they import nothing else of the AI registry.
//!
//! - [`registry_check`]: rejects a write that would leave a document unreadable.
//! - [`registry_gaps`]: finds the servers and agents that a write leaves incomplete.

pub mod registry_check;
pub mod registry_gaps;
