//! Handlers of the Nacos-compatible HTTP API.
//!
//! - [`config`], [`naming`]: configurations and service discovery.
//! - [`admin`]: administration of configurations and namespaces.
//! - [`mcp`], [`agent`], [`ai_request`]: the AI registry.
//! - [`login`], [`users`]: logins, users, roles and permissions.
//! - [`cluster_nodes`], [`legacy_raft`], [`raft_ops`]: cluster status and Raft operations.
//! - [`prometheus_sd`]: service discovery for Prometheus.
//! - [`param_check`], [`envelope`]: parameter validation and the response formats.

pub(super) mod admin;
pub(super) mod agent;
pub(super) mod ai_request;
pub(super) mod cluster_nodes;
pub(crate) mod config;
pub(super) mod envelope;
pub(super) mod legacy_raft;
pub(super) mod login;
pub(super) mod mcp;
pub(super) mod naming;
mod param_check;
pub(super) mod prometheus_sd;
pub(super) mod raft_ops;
pub(super) mod users;
