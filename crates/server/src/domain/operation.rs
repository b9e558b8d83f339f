//! The parts that operations of every subject are built from.
//!
//! - [`error`]: the error type.
//! - [`propose`], [`kv`]: replicated writes, and conditional writes of KV records.
//! - [`query_snapshot`], [`scan_cancellation`]: the state that one query reads, and the cancellation
//!   of scans.
//! - [`page_timer`]: the time limit of a page that parses documents.
//! - [`config_name`]: the name of a config in JSON.
//! - [`peer_query`]: queries to other nodes.
//! - [`turns`]: the order in which namespaces share a limited list.

pub(crate) mod config_name;
pub(crate) mod error;
pub(crate) mod kv;
pub(crate) mod page_timer;
pub(crate) mod peer_query;
pub(crate) mod propose;
pub(crate) mod query_snapshot;
pub(crate) mod scan_cancellation;
pub(crate) mod turns;
