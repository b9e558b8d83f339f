//! Operations on MCP servers.
//!
//! - [`query`], [`list`]: reads. [`save`], [`update`], [`delete`]: writes.
//! - [`specification`]: validation of a client's specifications.
//! - [`server_json`]: the official `server.json` format.
//! - [`layout`], [`model`]: the keys and contents of the stored documents.
//! - [`remote`], [`direct`], [`direct_sync`]: references to services, and fixed endpoints.

pub(crate) mod delete;
mod direct;
pub(crate) mod direct_sync;
pub(super) mod layout;
pub mod list;
pub(crate) mod model;
pub(crate) mod query;
mod remote;
pub(crate) mod save;
pub mod server_json;
pub(crate) mod specification;
pub(crate) mod update;
