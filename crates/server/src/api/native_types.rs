//! The JSON bodies of Quorate's own HTTP API that both the server and the CLI use.
//!
//! Fields are serialized in the order of their declaration. A missing field of a response takes its
//! default and an unknown field is ignored, so that the CLI works with servers of other releases.
//!
//! A page of a list is generic over its row, so that the CLI can also keep each row's original JSON.

pub mod access;
pub mod applied;
pub mod backup;
pub mod batch_read;
pub mod cluster;
pub mod config;
pub mod encryption;
pub mod integrations;
pub mod mcp;
pub mod plan;
pub mod policy;
pub mod promotion;
pub mod reach;
pub mod replacement;
pub mod restore;
pub mod rollout;
pub mod search;
pub mod service;
pub mod usage;
