//! The protocol-independent operations. Each is a function that takes a typed request and returns a
//! typed result or an error.
//!
//! Each module is a layer. Put new code in the module of its subject. If it needs a later layer, it
//! belongs in that layer, and if it only reads several subjects, in [`reports`].
//!
//! From bottom to top:
//!
//! - [`operation`]: what every operation uses, such as errors, replicated writes and peer queries.
//! - [`events`]: the events that watches and webhooks deliver, and the console's reload notices.
//! - [`policy`]: approvals, freezes and rollout strategies. Permissions are in [`crate::auth`].
//! - [`namespace`]: the list and the changes of namespaces.
//! - [`integrations`]: endpoints, webhooks and chat messages.
//! - [`lock`]: distributed locks.
//! - [`service_records`]: the stored settings, persistent instances and overrides of services.
//! - [`clients`]: the application and process behind each connection, and the usage records.
//! - [`discovery`]: registrations, health checks, subscriptions and outages (Nacos's "naming").
//! - [`config`]: all code that reads, writes or checks configs, which includes setting a freeze.
//! - [`rollout`]: approved, scheduled and staged changes, and their gates.
//! - [`applied_records`]: the records of what `quorate apply` last wrote.
//! - [`plan`]: a change's diffs, mistakes and refusals, which the CLI and the console only print.
//! - [`ai`]: the registry of MCP servers and agents.
//! - [`access`]: changes to users, roles, tokens and the auth mode.
//! - [`cluster`]: backups, encryption at rest, quorum health and capacity alarms.
//! - [`reports`]: answers that join several subjects, such as the client list and current problems.

pub mod access;
pub mod ai;
pub(crate) mod applied_records;
pub mod clients;
pub mod cluster;
pub mod config;
pub mod discovery;
pub mod events;
pub mod integrations;
pub(crate) mod lock;
pub(crate) mod namespace;
pub mod operation;
pub mod plan;
pub mod policy;
pub mod reports;
pub mod rollout;
pub mod service_records;
