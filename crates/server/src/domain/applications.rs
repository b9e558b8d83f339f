//! The applications that use the cluster: who they are, what they read, and their problems.
//!
//! - [`model`]: the processes behind all connections and requests. Every feature uses it.
//! - [`application`], [`client_identity`], [`config_client`], [`item`], [`finding`]: its terms.
//! - [`sdk`], [`frameworks`], [`spelling`]: the names that clients send.
//! - [`clients`]: the list of clients, and their problems.
//! - [`usage`]: the readers of configs and the callers of services.

pub(crate) mod application;
pub mod client_identity;
pub mod clients;
pub mod config_client;
mod finding;
pub(crate) mod frameworks;
pub(crate) mod item;
pub(crate) mod model;
pub(crate) mod runs;
mod sdk;
mod spelling;
pub mod usage;
