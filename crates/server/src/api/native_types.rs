//! The JSON bodies of Quorate's own HTTP API that both the server and the CLI use.
//!
//! Fields are serialized in the order of their declaration. A missing field of a response takes its
//! default and an unknown field is ignored, so that the CLI works with servers of other releases.
//!
//! A page of a list is generic over its row, so that the CLI can also keep each row's original JSON.

pub(crate) mod access;
pub(crate) mod backup;
pub(crate) mod cluster;
pub(crate) mod config;
pub(crate) mod encryption;
pub(crate) mod mcp;
pub(crate) mod policy;
pub(crate) mod promotion;
pub(crate) mod restore;
pub(crate) mod rollout;
pub(crate) mod service;
pub(crate) mod usage;
