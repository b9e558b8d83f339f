//! The commands of the AI registry.
//!
//! - [`mcp`], [`agent_card`]: MCP servers and the cards of A2A agents.
//! - [`registry`], [`masking`]: the input files, responses and masking that both share.

pub(super) mod agent_card;
pub(super) mod masking;
pub(super) mod mcp;
pub(super) mod registry;
