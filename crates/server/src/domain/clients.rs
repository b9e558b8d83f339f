//! The applications that use the cluster: who they are, and what they read.
//!
//! - [`model`]: the processes behind all connections and requests. Every feature uses it.
//! - [`application`], [`client_identity`], [`config_client`], [`item`], [`finding`]: its terms.
//! - [`sdk`], [`frameworks`], [`spelling`]: the names that clients send.
//! - [`signature`]: the filters by which a query skips most clients.
//! - [`runs`]: routine ends and failed starts.
//! - [`usage`]: the readers of configs and services.

pub(crate) mod application;
pub mod client_identity;
pub mod config_client;
pub(crate) mod finding;
pub(crate) mod frameworks;
pub(crate) mod item;
pub(crate) mod model;
pub(crate) mod runs;
pub(crate) mod sdk;
pub(crate) mod signature;
pub mod spelling;
pub mod usage;
