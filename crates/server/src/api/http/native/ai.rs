//! Quorate's own routes for the AI registry: [`mcp`] for MCP servers, and [`agent_endpoints`] for
//! agents.

pub(crate) mod agent_endpoints;
pub(crate) mod mcp;
