//! The AI registry: MCP servers and A2A agents.

mod agents;
mod approval;
mod availability;
mod fixture;
mod latest_deletion;
mod mcp_command;
mod mcp_concurrency;
mod mcp_endpoints;
mod mcp_fixed_address;
mod mcp_limits;
mod mcp_model;
mod mcp_native;
mod mcp_storage;
mod mcp_versions;
mod nacos_documents;
mod permissions;
pub(crate) mod registry_api;
mod samples;
mod standard_files;
mod transfer;
