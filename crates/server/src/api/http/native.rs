//! Handlers of Quorate's own HTTP API, `/quorate/v1`.
//!
//! - [`pipeline`]: the steps that all routes share, and the request and result of a handler.
//! - [`queries`]: read-only queries for the console and the CLI.
//! - [`changes`], [`locks`]: atomic changes, rollback and locks.
//! - [`rollouts`]: approved, scheduled and staged changes.
//! - [`policy`], [`emergency`]: namespace policies, freezes and the emergency bypass.
//! - [`access`], [`oidc_login`], [`audit`]: access control, OIDC login and the audit log.
//! - [`watch`], [`integrations`]: the event stream, endpoints and webhooks.
//! - [`mcp`]: tool diffs and small updates of MCP servers. [`agent_endpoints`]: an agent's live endpoints.
//! - [`cluster`]: status, membership and backups.

pub(super) mod access;
pub(super) mod agent_endpoints;
pub(super) mod audit;
pub(super) mod changes;
pub(crate) mod cluster;
mod emergency;
pub(super) mod integrations;
pub(super) mod local_only;
pub(super) mod locks;
pub(super) mod mcp;
pub(crate) mod oidc_login;
pub(super) mod openapi;
pub(super) mod pipeline;
pub(super) mod policy;
pub(super) mod queries;
pub(super) mod rollouts;
pub(super) mod session;
pub(super) mod watch;
mod write_query;
