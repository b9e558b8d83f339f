//! The protocol-independent operations. Each is a function that takes a typed request and returns a
//! typed result or an error.
//!
//! Each module is a layer. From bottom to top, they are [`operation`], [`events`], [`policy`],
//! [`namespace`], [`integrations`], [`lock`], [`service_records`], [`clients`], [`discovery`],
//! [`config`], [`rollout`], [`applied_records`], [`plan`], [`ai`], [`access`], [`cluster`] and
//! [`reports`]. The table in `docs/architecture.md` says what belongs in each.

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
