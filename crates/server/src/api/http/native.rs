//! Handlers of Quorate's own HTTP API, `/quorate/v1`.
//!
//! - [`pipeline`]: the steps that all routes share, and the request and result of a handler.
//! - [`configs`], [`services`], [`service_settings`], [`locks`], [`ai`]: the kinds of data.
//! - [`changes`]: atomic changes, rollback and point-in-time restore.
//! - [`rollouts`]: approved, scheduled and staged changes.
//! - [`policy`]: namespace policies, freezes and the emergency bypass.
//! - [`clients`]: clients, and their use of configs and services.
//! - [`events`]: the long poll, the event stream, endpoints and webhooks.
//! - [`access`]: access control, logins and the audit log.
//! - [`cluster`]: status, membership, backups and encryption.
//! - [`openapi`]: the description of these routes.

pub(super) mod access;
pub(super) mod ai;
pub(super) mod changes;
pub(super) mod clients;
pub(crate) mod cluster;
pub(super) mod configs;
pub(super) mod events;
pub(super) mod locks;
pub(super) mod openapi;
pub(super) mod pipeline;
pub(super) mod policy;
pub(super) mod rollouts;
pub(super) mod service_settings;
pub(super) mod services;
