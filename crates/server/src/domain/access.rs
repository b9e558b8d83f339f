//! Administration of access control. [`crate::auth`] enforces the result.
//!
//! - [`users`], [`roles`], [`issuers`], [`mode`]: users, tokens, roles, OIDC providers and the auth mode.
//! - [`affected_clients`], [`withdrawal`]: the clients and rollouts that a revocation would affect.
//! - [`offboarding`]: the tokens that a removed or disabled user created for others.
//! - [`activity`]: the denials and credential uses on each node.
//! - [`name_rules`]: the rules for user and role names.
//! - [`transaction`], [`audit`]: commit a change with its audit record, and query the audit log.
//! - [`import`], [`typo_warnings`]: import from Nacos, and warnings about likely mistakes.
//! - [`logout`]: ends a console session on all nodes.
//! - [`oidc_refresh`], [`maintenance`]: background tasks.

pub(crate) mod activity;
pub mod affected_clients;
pub mod audit;
pub mod import;
pub(crate) mod issuers;
pub(crate) mod logout;
pub(crate) mod maintenance;
pub mod mode;
pub mod name_rules;
mod offboarding;
pub(crate) mod oidc_refresh;
pub(crate) mod roles;
pub(crate) mod transaction;
pub(crate) mod typo_warnings;
pub(crate) mod users;
pub(crate) mod withdrawal;
