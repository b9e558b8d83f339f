//! The data model. Each module defines one kind of replicated data: its types, its apply logic, and
//! its row encoding for the disk and snapshots.
//!
//! A new kind needs a module here, variants in [`crate::command::Command`], and arms in the two
//! matches in [`crate::store`] that dispatch commands and rows.

mod client_labels;
pub mod cluster;
pub mod config;
pub mod dedup;
pub mod gray;
pub mod history;
pub mod kv;
pub mod label_expression;
pub mod namespace;
pub mod policy;
pub mod transaction;
