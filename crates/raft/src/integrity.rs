//! Keeps a node whose data is damaged or has diverged from harming its cluster and its clients.
//!
//! - `fence`: decides what such a node may still do.
//! - `log_repair`: follows the repair of a damaged log.
//! - `hash_monitor`: compares this node's state hash with those of the other members.

pub(crate) mod fence;
pub(crate) mod hash_monitor;
pub(crate) mod log_repair;
