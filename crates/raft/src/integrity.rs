//! Keeps a node whose data is damaged or has diverged from harming its cluster and its clients.
//!
//! - `fence`: decides what such a node may still do.
//! - `advice`: words the remedy for lost data.
//! - `store_retention`: decides whether an on-disk store may be deleted.
//! - `kept_stores`: deletes or reports the stores that were moved aside.
//! - `log_repair`: follows the repair of a damaged log.
//! - `hash_monitor`: compares this node's state hash with those of the other members.

pub(crate) mod advice;
pub(crate) mod fence;
pub(crate) mod hash_monitor;
pub(crate) mod kept_stores;
pub(crate) mod log_repair;
pub(crate) mod store_retention;
