//! The AI registry: MCP servers and A2A agents. They are stored as ordinary configs in Nacos's
//! layout, and their endpoints are instances in the naming registry.
//!
//! - [`mcp`]: the operations on MCP servers. [`name_index`]: their IDs by name.
//! - [`agent`]: the operations on A2A agents.
//! - [`registry`], [`changes`]: atomic writes of several documents.
//! - [`documents`], [`listing`], [`instances`]: JSON documents, list queries and endpoints.
//! - [`tool_diff`]: the differences between the tools of two versions.
//! - [`catalog`]: the servers in the format of the official MCP Registry API.
//! - [`error`]: the error type, with Nacos's codes.

pub mod agent;
pub mod catalog;
pub(crate) mod changes;
pub(crate) mod documents;
pub(crate) mod error;
pub(crate) mod instances;
pub(crate) mod listing;
pub mod mcp;
mod name_index;
pub(crate) mod registry;
pub mod tool_diff;
