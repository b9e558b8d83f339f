//! The parts that operations of every subject are built from.
//!
//! - [`error`], [`naming_error`], [`policy_violation`]: the error types.
//! - [`config_kind`], [`registry_document`], [`dubbo`]: the kinds of data that are stored as configs.
//! - [`rule_patterns`]: the checks that validation, masking and policy rules share.
//! - [`propose`], [`kv`]: replicated writes, and conditional writes of KV records.
//! - [`query_snapshot`], [`scan_cancellation`]: the state that one query reads, and the cancellation
//!   of scans. [`key_ranges`]: the keys that it visits.
//! - [`paging`], [`page_timer`]: the pages of a list, and the time limit of a page that parses documents.
//! - [`config_name`]: the name of a config in JSON.
//! - [`peer_query`]: queries to other nodes.
//! - [`turns`]: the order in which namespaces share a limited list.

pub mod config_kind;
pub(crate) mod config_name;
pub mod dubbo;
pub(crate) mod error;
pub(crate) mod key_ranges;
pub(crate) mod kv;
pub(crate) mod naming_error;
pub(crate) mod page_timer;
pub(crate) mod paging;
pub(crate) mod peer_query;
pub(crate) mod policy_violation;
pub(crate) mod propose;
pub(crate) mod query_snapshot;
pub mod registry_document;
pub mod rule_patterns;
pub(crate) mod scan_cancellation;
pub(crate) mod turns;
